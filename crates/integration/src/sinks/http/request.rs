//! An HTTP request, encoded as the data of a record. The parts from the resource's URL are left out, so buffered records use
//! an updated URL, and its password is never stored on disk.
//!
//! The data is a format byte, a flags byte, the method, a space, the path suffix, and everything that follows `HTTP/1.1`.

use std::io::Write;

use base64::prelude::{BASE64_STANDARD, Engine};
use net::http::pipelined::Endpoint;
use rules::{Escape, Template};

/// The format byte of version 1 of the HTTP record data.
const FORMAT: u8 = b'H';
/// Flags that tell that a request has its own `Host` or `Authorization` header, which replaces the header from the URL.
const HAS_HOST: u8 = 1;
const HAS_AUTHORIZATION: u8 = 2;
/// Headers that the sink controls itself. Configurations for EMQ X 4.4 may set them, so they are ignored and not refused.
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
pub struct RequestHead {
    method: String,
    flags: u8,
    headers: Vec<u8>,
}

impl RequestHead {
    /// # Errors
    /// A header has an invalid name or value.
    pub fn new<'a>(method: &str, headers: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<RequestHead, String> {
        let mut head = RequestHead { method: method.to_owned(), flags: 0, headers: Vec::new() };
        for (name, value) in headers {
            let name = name.to_ascii_lowercase();
            if !head.allows_header(name.as_bytes()) {
                continue;
            }
            if name != "host" && (name.contains("${") || Template::new(&name, Escape::HeaderName).is_err()) {
                return Err(format!("{name:?} cannot be the name of a header"));
            }
            if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
                return Err(format!("the header {name} has a control character"));
            }
            head.flags |= header_flag(name.as_bytes());
            head.headers.extend(format!("{name}: {value}\r\n").bytes());
        }
        Ok(head)
    }

    /// Appends the record data for a request to the resource's URL, without an additional path.
    pub fn encode(&self, body: &[u8], out: &mut Vec<u8>) {
        self.begin(out);
        self.finish_request_line(out);
        let start = out.len();
        out.extend_from_slice(body);
        self.finish_request(start, out);
    }

    /// Adds the constant headers to record data that was encoded without them.
    pub(super) fn add_constant_headers(&self, data: &[u8], out: &mut Vec<u8>) {
        let Some(Request { flags, method, target, rest }) = Request::parse(data) else {
            return out.extend_from_slice(data);
        };
        append(
            out,
            [&[FORMAT, flags | self.flags], method, target, b"\r\n", &self.headers, rest.get(2..).unwrap_or_default()],
        );
    }

    pub(super) fn has_body(&self) -> bool {
        !matches!(&*self.method, "GET" | "DELETE")
    }

    pub(super) fn allows_header(&self, name: &[u8]) -> bool {
        IGNORED.iter().all(|ignored| ignored.as_bytes() != name) && (self.has_body() || name != b"content-type")
    }

    /// Sets the flag for a header with a constant name and a variable value. The caller writes the header itself.
    pub(super) fn declare_header(&mut self, name: &str) {
        self.flags |= header_flag(name.as_bytes());
    }

    /// Writes the format byte, the flags and the method. The caller may append a path suffix next.
    pub(super) fn begin(&self, out: &mut Vec<u8>) {
        append(out, [&[FORMAT, self.flags], self.method.as_bytes(), b" "]);
    }

    /// Ends the request line and writes the constant headers. The caller may append more headers, and then the body.
    pub(super) fn finish_request_line(&self, out: &mut Vec<u8>) {
        append(out, [b"\r\n", &self.headers]);
    }

    /// Inserts `content-length` and the empty line before the body, whose length is known only now.
    pub(super) fn finish_request(&self, body_start: usize, out: &mut Vec<u8>) {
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

fn header_flag(name: &[u8]) -> u8 {
    match name {
        b"host" => HAS_HOST,
        b"authorization" => HAS_AUTHORIZATION,
        _ => 0,
    }
}

/// An HTTP request that is parsed from the data of a record.
pub(super) struct Request<'a> {
    flags: u8,
    /// The HTTP method, including the space after it.
    method: &'a [u8],
    /// Empty, or a path that begins with `/` and may have a query.
    target: &'a [u8],
    /// The headers and the body, starting at the line break that ends the request line.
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

    /// Returns the query parameters and the headers as JSON objects.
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

/// The parts of each request that come from the URL of the resource.
pub(super) struct BaseUrlParts {
    path: String,
    query: Option<String>,
    /// The `Host` header and the `Authorization` header, each preceded by CR LF.
    host: String,
    authorization: String,
}

impl BaseUrlParts {
    pub fn new(endpoint: &Endpoint) -> BaseUrlParts {
        let login =
            endpoint.login.as_ref().map(|(name, password)| BASE64_STANDARD.encode(format!("{name}:{password}")));
        BaseUrlParts {
            path: endpoint.path.clone(),
            query: endpoint.query.clone(),
            host: format!("\r\nhost: {}", endpoint.host),
            authorization: login.map(|login| format!("\r\nauthorization: Basic {login}")).unwrap_or_default(),
        }
    }

    /// Serializes the requests into the bytes that are sent on the connection.
    pub fn encode(&self, requests: &[Request<'_>]) -> Vec<u8> {
        let own = self.path.len()
            + self.query.as_ref().map_or(0, String::len)
            + self.host.len()
            + self.authorization.len()
            + "DELETE ? HTTP/1.1".len();
        let mut out = Vec::with_capacity(requests.iter().map(|it| own + it.target.len() + it.rest.len()).sum());
        for request in requests {
            append(&mut out, self.request_line_start(request));
            if let Some(query) = &self.query {
                append(&mut out, [if request.target.contains(&b'?') { b"&" } else { b"?" }, query.as_bytes()]);
            }
            let unless = |flag: u8, header| if request.flags & flag == 0 { String::as_bytes(header) } else { b"" };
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
        self.request_line_start(request).concat().into_iter().take_while(|byte| *byte != b'?').map(char::from).collect()
    }

    fn request_line_start<'a>(&'a self, request: &Request<'a>) -> [&'a [u8]; 3] {
        let path = if request.target.is_empty() { &self.path } else { self.path.trim_end_matches('/') };
        [request.method, path.as_bytes(), request.target]
    }
}

fn append<const N: usize>(out: &mut Vec<u8>, pieces: [&[u8]; N]) {
    pieces.into_iter().for_each(|piece| out.extend_from_slice(piece));
}
