//! The first HTTP request on a WebSocket port: an upgrade (RFC 6455 §4.2), or a plain request of a browser or health check, which
//! gets a proper status. Paths are compared as in Cowboy, the web server of EMQ X 4.4.

use config::Deflate;
use httparse::{Header, Status};
use tungstenite::handshake::derive_accept_key;

use super::relay::{PROXY_HEADERS, Relay, is_loopback_origin};
use super::{AllowedOrigins, InnerProtocol, WebSocketRules, deflate};

/// Maximum length of a request's headers, and their maximum number.
const HEAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 124;
/// Versions with the frame format of RFC 6455.
const VERSIONS: [&str; 3] = ["13", "8", "7"];

/// The result of parsing the bytes of an HTTP request that have arrived so far.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum UpgradeOutcome {
    /// The request is incomplete.
    Incomplete,
    /// The connection becomes a WebSocket after this response. `request` is the length of the request.
    Upgrade { request: usize, response: Vec<u8>, relay: Relay, compression: Option<Deflate> },
    /// The connection is closed after this response.
    Refusal { status: u16, response: Vec<u8> },
}

/// A refused request: status, additional header, and an explanation for the user.
#[derive(Debug)]
struct Refusal(u16, &'static str, &'static str);

/// Returns whether the HTTP request may be complete, looking only at the input after the first `seen` bytes. This avoids
/// parsing a request again for each byte that arrives.
pub(super) fn may_be_complete(bytes: &[u8], seen: usize) -> bool {
    let fresh = &bytes[seen.saturating_sub(2)..];
    seen == 0
        || bytes.len() >= HEAD_BYTES_MAX
        || fresh.windows(2).any(|two| two == b"\n\n")
        || fresh.windows(3).any(|three| three == b"\n\r\n")
}

/// Answers the request at the front of `bytes`.
pub(super) fn answer_request(bytes: &[u8], rules: &WebSocketRules) -> UpgradeOutcome {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let outcome = match request.parse(bytes) {
        Ok(Status::Partial) if bytes.len() < HEAD_BYTES_MAX => return UpgradeOutcome::Incomplete,
        Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
            Err(Refusal(431, "", "The headers of the request are too large."))
        }
        Ok(Status::Complete(length)) => accept_upgrade(&request, rules).map(|accepted| (length, accepted)),
        Err(_) => Err(Refusal(400, "", "This is no HTTP request. MQTT without WebSocket has a port of its own.")),
    };
    match outcome {
        Ok((length, (response, compression))) => {
            UpgradeOutcome::Upgrade { request: length, response, relay: read_relay(&request, rules), compression }
        }
        Err(refusal) => {
            let response = refusal.response(rules.content, request.method == Some("HEAD"));
            UpgradeOutcome::Refusal { status: refusal.0, response }
        }
    }
}

impl Refusal {
    fn response(&self, content: InnerProtocol, is_head: bool) -> Vec<u8> {
        let Refusal(status, header, why) = *self;
        let why = &match content {
            InnerProtocol::Mqtt => why.to_owned(),
            InnerProtocol::Stomp => why.replace("MQTT", "STOMP").replace("mqtt", "v12.stomp"),
        };
        let words = match status {
            400 => "Bad Request",
            403 => "Forbidden",
            404 => "Not Found",
            405 => "Method Not Allowed",
            426 => "Upgrade Required",
            _ => "Request Header Fields Too Large",
        };
        let body = if is_head { "" } else { why };
        let length = why.len() + 1;
        let end = if is_head { "" } else { "\n" };
        format!(
            "HTTP/1.1 {status} {words}\r\n{header}connection: close\r\ncontent-type: text/plain\r\ncontent-length: {length}\r\n\r\n{body}{end}"
        )
        .into_bytes()
    }
}

/// Returns the response that upgrades the connection, and the compression that it announces.
fn accept_upgrade(
    request: &httparse::Request<'_, '_>,
    rules: &WebSocketRules,
) -> Result<(Vec<u8>, Option<Deflate>), Refusal> {
    let path = target_path(request.path.unwrap_or_default());
    let is_same = rules.path == "*" || path == rules.path || {
        let wanted = normalized_segments(path).ok_or(Refusal(400, "", "The path of the request is malformed."))?;
        normalized_segments(&rules.path).is_some_and(|ours| ours == wanted)
    };
    if !is_same {
        return Err(Refusal(404, "", "There is nothing here. MQTT over WebSocket has another path."));
    }
    let method = request.method.unwrap_or_default();
    if !matches!(method, "GET" | "HEAD") {
        return Err(Refusal(405, "allow: GET\r\n", "This is a port for MQTT over WebSocket."));
    }
    if !rules.origins.as_ref().is_none_or(|origins| is_origin_allowed(origins, request)) {
        return Err(Refusal(403, "", "Pages of this origin may not connect."));
    }
    let offered: Vec<&str> = header_list_items(request, "sec-websocket-protocol").collect();
    let chosen = rules.subprotocols.iter().find(|known| offered.contains(&known.as_str()));
    if chosen.is_none() && (rules.subprotocol_required || !offered.is_empty()) {
        return Err(Refusal(400, "", "MQTT over WebSocket needs the header Sec-WebSocket-Protocol: mqtt."));
    }
    let has = |name, wanted: &str| header_list_items(request, name).any(|word| word.eq_ignore_ascii_case(wanted));
    if request.version != Some(1) {
        return Err(Refusal(400, "", "WebSocket needs HTTP/1.1. For nginx: proxy_http_version 1.1."));
    }
    if !has("connection", "upgrade") || !has("upgrade", "websocket") || method == "HEAD" {
        let headers = "upgrade: websocket\r\n";
        return Err(Refusal(426, headers, "This is a port for MQTT over WebSocket."));
    }
    match header(request, "sec-websocket-version") {
        None => return Err(Refusal(400, "", "The header Sec-WebSocket-Version is missing.")),
        Some(version) if VERSIONS.contains(&version) => {}
        Some(_) => {
            let headers = "upgrade: websocket\r\nsec-websocket-version: 13, 8, 7\r\n";
            return Err(Refusal(426, headers, "This version of WebSocket is not supported."));
        }
    }
    let key = header(request, "sec-websocket-key").filter(|key| !key.is_empty());
    let key = key.ok_or(Refusal(400, "", "The header Sec-WebSocket-Key is missing."))?;
    let accept = derive_accept_key(key.as_bytes());
    let protocol = chosen.map_or(String::new(), |word| format!("sec-websocket-protocol: {word}\r\n"));
    let offers = header_list_items(request, "sec-websocket-extensions");
    let (compression, extension) = rules.compression.and_then(|ours| deflate::negotiate(ours, offers)).unzip();
    let extension = extension.map_or(String::new(), |value| format!("sec-websocket-extensions: {value}\r\n"));
    let response = format!(
        "HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-accept: {accept}\r\n{protocol}{extension}\r\n"
    );
    Ok((response.into_bytes(), compression))
}

/// Returns the path of a request target, which may be an absolute URL.
fn target_path(target: &str) -> &str {
    let target = target.split(['?', '#']).next().unwrap_or_default();
    match target.split_once("://") {
        Some((scheme, rest)) if !scheme.contains('/') => rest.find('/').map_or("/", |at| &rest[at..]),
        _ => target,
    }
}

/// Returns the decoded segments of a path, without `.` and `..`. A slash at the end is ignored. `None` if the path is malformed.
fn normalized_segments(path: &str) -> Option<Vec<Vec<u8>>> {
    let path = path.strip_prefix('/')?;
    let path = path.strip_suffix('/').unwrap_or(path);
    let mut found = Vec::new();
    for segment in path.split('/').filter(|_| !path.is_empty()) {
        match config::percent::decode_strict(segment)? {
            dot if dot == b"." => {}
            dots if dots == b".." => drop(found.pop()),
            segment => found.push(segment),
        }
    }
    Some(found)
}

fn is_origin_allowed(origins: &AllowedOrigins, request: &httparse::Request<'_, '_>) -> bool {
    match header_values(request, "origin").next() {
        None => origins.absence,
        Some(origin) => origins.allowed.iter().any(|allowed| allowed.as_bytes() == origin),
    }
}

fn header_values<'a>(request: &'a httparse::Request<'_, '_>, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let is_meant = move |header: &&Header<'_>| header.name.eq_ignore_ascii_case(name);
    request.headers.iter().filter(is_meant).map(|header| header.value)
}

fn header<'a>(request: &'a httparse::Request<'_, '_>, name: &'a str) -> Option<&'a str> {
    std::str::from_utf8(header_values(request, name).next()?).ok().map(str::trim)
}

/// Returns the elements of a header that is a list and may occur several times.
fn header_list_items<'a>(request: &'a httparse::Request<'_, '_>, name: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = header_values(request, name).filter_map(|value| std::str::from_utf8(value).ok());
    lines.flat_map(|line| line.split(',')).map(str::trim).filter(|word| !word.is_empty())
}

fn read_relay(request: &httparse::Request<'_, '_>, rules: &WebSocketRules) -> Relay {
    let has = |name| header_values(request, name).next().is_some();
    let is_local = |origin| std::str::from_utf8(origin).is_ok_and(is_loopback_origin);
    // A line that is not UTF-8 stays in the list as an unknown hop. Otherwise the line before it would count in its place.
    let lines = header_values(request, &rules.address_header).map(|line| std::str::from_utf8(line).unwrap_or_default());
    Relay {
        is_proxied: PROXY_HEADERS.into_iter().any(has) || has(&rules.address_header),
        hops: lines.flat_map(|line| line.split(',')).map(|hop| hop.trim().parse().ok()).collect(),
        port: header_list_items(request, &rules.port_header).next().and_then(|port| port.parse().ok()),
        is_foreign_page: !header_values(request, "origin").all(is_local),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub const UPGRADE: &str = "connection: keep-alive, Upgrade\r\nupgrade: WebSocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-protocol: mqtt\r\n";

    pub fn rules() -> WebSocketRules {
        WebSocketRules {
            path: "/mqtt".into(),
            subprotocols: vec!["mqtt".into(), "mqtt-v3".into()],
            subprotocol_required: true,
            message_bytes_max: 1 << 20,
            origins: None,
            address_header: "X-Forwarded-For".into(),
            port_header: "X-Forwarded-Port".into(),
            proxies: config::TrustedProxies::default(),
            compression: None,
            content: InnerProtocol::Mqtt,
        }
    }

    /// Returns the status of the response to a request line with further headers.
    fn status(rules: &WebSocketRules, line: &str, headers: &str) -> u16 {
        let request = format!("{line}\r\nhost: x\r\n{headers}\r\n");
        for cut in 0..request.len() {
            let early = answer_request(&request.as_bytes()[..cut], rules);
            assert!(!matches!(early, UpgradeOutcome::Upgrade { .. }), "{line} cut at {cut}");
        }
        match answer_request(request.as_bytes(), rules) {
            UpgradeOutcome::Incomplete => 0,
            UpgradeOutcome::Upgrade { request: length, .. } => {
                assert_eq!(length, request.len());
                101
            }
            UpgradeOutcome::Refusal { status, response } => {
                let text = String::from_utf8(response).unwrap();
                let (head, body) = text.split_once("\r\n\r\n").unwrap();
                assert!(head.starts_with(&format!("HTTP/1.1 {status} ")) && head.contains("connection: close"));
                assert_eq!(body.is_empty(), line.starts_with("HEAD "), "{line}");
                assert!(body.is_empty() || head.contains(&format!("content-length: {}", body.len())), "{text}");
                status
            }
        }
    }

    #[test]
    fn an_asterisk_admits_any_path() {
        let any = WebSocketRules { path: "*".into(), ..rules() };
        for path in ["/", "/mqtt", "/a/b?c=d"] {
            assert_eq!(status(&any, &format!("GET {path} HTTP/1.1"), UPGRADE), 101, "{path}");
        }
    }

    #[test]
    fn the_example_of_the_rfc_is_accepted() {
        let request = format!("GET /mqtt HTTP/1.1\r\n{UPGRADE}X-forwarded-FOR: 10.1.2.3, 10.0.0.1\r\n\r\n\x01\0");
        let UpgradeOutcome::Upgrade { request: length, response, relay, .. } =
            answer_request(request.as_bytes(), &rules())
        else {
            panic!("refused");
        };
        let response = String::from_utf8(response).unwrap();
        assert!(response.contains("sec-websocket-accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"), "{response}");
        assert!(response.contains("sec-websocket-protocol: mqtt\r\n"));
        assert_eq!((length, relay.hops), (request.len() - 2, vec!["10.1.2.3".parse().ok(), "10.0.0.1".parse().ok()]));
    }

    #[test]
    fn requests_that_are_no_valid_upgrade_get_a_fitting_status() {
        let protocol = "sec-websocket-protocol: mqtt\r\n";
        let old = UPGRADE.replace("version: 13", "version: 8");
        let unknown = UPGRADE.replace("version: 13", "version: 99");
        let cases = [
            ("GET /mqtt HTTP/1.1", UPGRADE, 101),
            ("GET http://x:8083/mqtt?a=b HTTP/1.1", UPGRADE, 101),
            ("GET /mqtt HTTP/1.1", &old, 101),
            ("GET /mqtt HTTP/1.1", &unknown, 426),
            ("GET /mqtt HTTP/1.1", "", 400),
            ("GET /mqtt HTTP/1.1", protocol, 426),
            ("HEAD /mqtt HTTP/1.1", protocol, 426),
            ("GET /mqtt HTTP/1.0", "", 400),
            ("GET /mqtt HTTP/1.0", UPGRADE, 400),
            ("GET / HTTP/1.1", "", 404),
            ("GET / HTTP/1.0", "", 404),
            ("HEAD / HTTP/1.0", "", 404),
            ("GET /mqtts HTTP/1.1", UPGRADE, 404),
            ("POST /mqtt HTTP/1.1", "content-length: 3\r\n", 405),
            ("OPTIONS /mqtt HTTP/1.1", "", 405),
            ("OPTIONS * HTTP/1.1", "", 400),
            ("GET /%zz HTTP/1.1", "", 400),
            ("nonsense", "", 400),
            ("PRI * HTTP/2.0", "", 400),
        ];
        for (line, headers, expected) in cases {
            assert_eq!(status(&rules(), line, headers), expected, "{line} {headers}");
        }
        let free = WebSocketRules { subprotocol_required: false, ..rules() };
        assert_eq!(status(&free, "GET /mqtt HTTP/1.1", ""), 426);
        let origins = Some(AllowedOrigins { allowed: vec!["https://a".into()], absence: false });
        let strict = WebSocketRules { origins, ..rules() };
        assert_eq!(status(&strict, "GET /mqtt HTTP/1.1", UPGRADE), 403);
        assert_eq!(status(&strict, "GET /mqtt HTTP/1.1", &format!("{UPGRADE}origin: https://a\r\n")), 101);
        assert!(matches!(answer_request(b"\x10\x0c\0\x04MQTT", &free), UpgradeOutcome::Refusal { status: 400, .. }));
        let endless = format!("GET /mqtt HTTP/1.1\r\nx: {}", "y".repeat(HEAD_BYTES_MAX));
        assert!(matches!(answer_request(endless.as_bytes(), &free), UpgradeOutcome::Refusal { status: 431, .. }));
    }

    #[test]
    fn paths_are_compared_as_in_cowboy() {
        for same in ["/mqtt/", "/%6dqtt", "/mq%74t", "/./mqtt", "/a/../mqtt", "/../mqtt", "/mqtt?x=/"] {
            assert_eq!(status(&rules(), &format!("GET {same} HTTP/1.1"), UPGRADE), 101, "{same}");
        }
        for other in ["//mqtt", "/mqtt//", "/MQTT", "/mqtt/x", "/mqtt%2F", "/", "/mqt"] {
            assert_eq!(status(&rules(), &format!("GET {other} HTTP/1.1"), UPGRADE), 404, "{other}");
        }
        let nested = WebSocketRules { path: "/a/b/".into(), ..rules() };
        assert_eq!(status(&nested, "GET /a/b HTTP/1.1", UPGRADE), 101);
        let root = WebSocketRules { path: "/".into(), ..rules() };
        assert_eq!(status(&root, "GET / HTTP/1.1", UPGRADE), 101);
    }
}
