//! A request as the data of a record. It lacks all that the URL of the resource says, so waiting records follow a corrected URL, and its
//! password is never on disk.
//!
//! The data is a byte for the format, a byte of flags, the method, a blank, the end of the path, and all that follows `HTTP/1.1`.

use std::io::Write;

use base64::prelude::{BASE64_STANDARD, Engine};
use net::http::pipelined::Endpoint;
use rules::{Escape, Template};

/// Format 1 of this sink.
const FORMAT: u8 = b'H';
/// Flags for headers that replace those of the URL.
const HAS_HOST: u8 = 1;
const HAS_AUTHORIZATION: u8 = 2;
/// Headers that the sink decides. Settings for 4.4 may have them, so they are ignored and not refused.
const IGNORED: [&str; 9] = [
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The method and the constant headers of requests.
#[derive(Clone)]
pub struct Head {
    method: String,
    flags: u8,
    headers: Vec<u8>,
}

impl Head {
    /// # Errors
    /// A header that a request cannot have.
    pub fn new<'a>(
        method: &str,
        headers: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Head, String> {
        let mut head = Head { method: method.to_owned(), flags: 0, headers: Vec::new() };
        for (name, value) in headers {
            let name = name.to_ascii_lowercase();
            if !head.takes(name.as_bytes()) {
                continue;
            }
            if name != "host" && (name.contains("${") || Template::new(&name, Escape::HeaderName).is_err()) {
                return Err(format!("{name:?} cannot be the name of a header"));
            }
            if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
                return Err(format!("the header {name} has a control character"));
            }
            head.flags |= flag(name.as_bytes());
            head.headers.extend(format!("{name}: {value}\r\n").bytes());
        }
        Ok(head)
    }

    /// Appends the data of a record for the URL itself.
    pub fn encode(&self, body: &[u8], out: &mut Vec<u8>) {
        self.begin(out);
        self.end_path(out);
        let start = out.len();
        out.extend_from_slice(body);
        self.end(start, out);
    }

    /// Adds the headers to the data of a record that a head without them has written.
    pub(super) fn complete(&self, data: &[u8], out: &mut Vec<u8>) {
        let Some(Request { flags, method, target, rest }) = Request::parse(data) else {
            return out.extend_from_slice(data);
        };
        append(
            out,
            [
                &[FORMAT, flags | self.flags],
                method,
                target,
                b"\r\n",
                &self.headers,
                rest.get(2..).unwrap_or_default(),
            ],
        );
    }

    pub(super) fn has_body(&self) -> bool {
        !matches!(&*self.method, "GET" | "DELETE")
    }

    pub(super) fn takes(&self, name: &[u8]) -> bool {
        IGNORED.iter().all(|ignored| ignored.as_bytes() != name)
            && (self.has_body() || name != b"content-type")
    }

    /// Announces a header with a constant name, which the caller writes.
    pub(super) fn announce(&mut self, name: &str) {
        self.flags |= flag(name.as_bytes());
    }

    /// The end of the path may follow.
    pub(super) fn begin(&self, out: &mut Vec<u8>) {
        append(out, [&[FORMAT, self.flags], self.method.as_bytes(), b" "]);
    }

    /// More headers may follow, and then the body.
    pub(super) fn end_path(&self, out: &mut Vec<u8>) {
        append(out, [b"\r\n", &self.headers]);
    }

    /// Ends the head in front of the body, whose length is known only now.
    pub(super) fn end(&self, body_start: usize, out: &mut Vec<u8>) {
        let length = out.len() - body_start;
        if self.has_body() {
            write!(out, "content-length: {length}\r\n\r\n").expect("a vector takes all bytes");
            out[body_start..].rotate_left(length);
        } else {
            out.truncate(body_start);
            out.extend_from_slice(b"\r\n");
        }
    }
}

fn flag(name: &[u8]) -> u8 {
    match name {
        b"host" => HAS_HOST,
        b"authorization" => HAS_AUTHORIZATION,
        _ => 0,
    }
}

/// The parts of the data of a record.
pub(super) struct Request<'a> {
    flags: u8,
    /// With the blank behind it.
    method: &'a [u8],
    /// Empty, or a path that begins with `/` and may have a query.
    target: &'a [u8],
    /// From the end of the first line.
    rest: &'a [u8],
}

impl<'a> Request<'a> {
    /// Returns `None` for a record of another kind of sink.
    pub fn parse(data: &'a [u8]) -> Option<Request<'a>> {
        let [FORMAT, flags, text @ ..] = data else { return None };
        let (line, rest) = text.split_at(text.iter().position(|byte| *byte == b'\r')?);
        let (method, target) = line.split_at(line.iter().position(|byte| *byte == b' ')? + 1);
        Some(Request { flags: *flags, method, target, rest })
    }

    /// The query and the headers, by their names.
    pub fn details(&self) -> serde_json::Value {
        let pairs = |text: &str, between: &str, within: &str| -> serde_json::Value {
            let parts = text.split(between).filter(|part| !part.is_empty());
            parts.map(|part| part.split_once(within).unwrap_or((part, ""))).collect()
        };
        let head = &self.rest[..self.rest.len() - self.body().len()];
        let (target, head) = (String::from_utf8_lossy(self.target), String::from_utf8_lossy(head));
        let query = target.split_once('?').unwrap_or_default().1;
        serde_json::json!({"query": pairs(query, "&", "="), "headers": pairs(&head, "\r\n", ": ")})
    }

    pub fn body(&self) -> &'a [u8] {
        self.rest.windows(4).position(|bytes| bytes == b"\r\n\r\n").map_or(&[], |at| &self.rest[at + 4..])
    }
}

/// The parts of each request that come from the URL.
pub(super) struct Base {
    path: String,
    query: Option<String>,
    /// Headers, each behind a line end.
    host: String,
    authorization: String,
}

impl Base {
    pub fn new(endpoint: &Endpoint) -> Base {
        let login = endpoint
            .login
            .as_ref()
            .map(|(name, password)| BASE64_STANDARD.encode(format!("{name}:{password}")));
        Base {
            path: endpoint.path.clone(),
            query: endpoint.query.clone(),
            host: format!("\r\nhost: {}", endpoint.host),
            authorization: login.map(|login| format!("\r\nauthorization: Basic {login}")).unwrap_or_default(),
        }
    }

    /// Returns the bytes for the connection.
    pub fn encode(&self, requests: &[Request<'_>]) -> Vec<u8> {
        let own = self.path.len()
            + self.query.as_ref().map_or(0, String::len)
            + self.host.len()
            + self.authorization.len()
            + "DELETE ? HTTP/1.1".len();
        let mut out =
            Vec::with_capacity(requests.iter().map(|it| own + it.target.len() + it.rest.len()).sum());
        for request in requests {
            append(&mut out, self.start(request));
            if let Some(query) = &self.query {
                append(
                    &mut out,
                    [if request.target.contains(&b'?') { b"&" } else { b"?" }, query.as_bytes()],
                );
            }
            let unless =
                |flag: u8, header| if request.flags & flag == 0 { String::as_bytes(header) } else { b"" };
            append(
                &mut out,
                [
                    b" HTTP/1.1",
                    unless(HAS_HOST, &self.host),
                    unless(HAS_AUTHORIZATION, &self.authorization),
                    request.rest,
                ],
            );
        }
        out
    }

    pub fn method_and_path(&self, request: &Request<'_>) -> String {
        self.start(request).concat().into_iter().take_while(|byte| *byte != b'?').map(char::from).collect()
    }

    fn start<'a>(&'a self, request: &Request<'a>) -> [&'a [u8]; 3] {
        let path = if request.target.is_empty() { &self.path } else { self.path.trim_end_matches('/') };
        [request.method, path.as_bytes(), request.target]
    }
}

fn append<const N: usize>(out: &mut Vec<u8>, pieces: [&[u8]; N]) {
    pieces.into_iter().for_each(|piece| out.extend_from_slice(piece));
}
