//! A client of `/api/v5` on the dashboard's port of a node.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine;
use serde_json::{Value, json};

use crate::client::LIMIT;
use crate::http_api::DASHBOARD;
use crate::node::Node;

#[derive(Clone)]
pub struct Api {
    port: u16,
    /// Lines of the request's head, each with its line end.
    headers: String,
}

pub struct Reply {
    pub status: u16,
    /// The status line and the headers, in lower case.
    pub head: String,
    pub bytes: Vec<u8>,
}

impl Api {
    /// A client without a login.
    pub fn open(node: &Node) -> Api {
        Api { port: node.port(DASHBOARD), headers: String::new() }
    }

    /// A client with Basic authentication, `key:secret`.
    pub fn key(node: &Node, login: &str) -> Api {
        let encoded = base64::engine::general_purpose::STANDARD.encode(login);
        Api::open(node).with_header("Authorization", &format!("Basic {encoded}"))
    }

    /// A client with the token of a dashboard user.
    pub fn user(node: &Node, name: &str, password: &str) -> Api {
        let answer = Api::open(node).post("login", json!({"username": name, "password": password})).expect(200);
        Api::open(node).with_header("Authorization", &format!("Bearer {}", answer["token"].as_str().unwrap()))
    }

    /// A client with the token of the default user.
    pub fn admin(node: &Node) -> Api {
        Api::user(node, "admin", "public")
    }

    /// The same login at another node.
    pub fn at(&self, node: &Node) -> Api {
        Api { port: node.port(DASHBOARD), ..self.clone() }
    }

    pub fn with_header(&self, name: &str, value: &str) -> Api {
        Api { port: self.port, headers: format!("{}{name}: {value}\r\n", self.headers) }
    }

    pub fn get(&self, path: &str) -> Reply {
        self.send("GET", path, b"")
    }

    pub fn delete(&self, path: &str) -> Reply {
        self.send("DELETE", path, b"")
    }

    pub fn post(&self, path: &str, body: Value) -> Reply {
        self.send_json("POST", path, &body)
    }

    pub fn put(&self, path: &str, body: Value) -> Reply {
        self.send_json("PUT", path, &body)
    }

    pub fn send_json(&self, method: &str, path: &str, body: &Value) -> Reply {
        self.with_header("Content-Type", "application/json").send(method, path, body.to_string().as_bytes())
    }

    /// Posts a file as the field `filename` of a form.
    pub fn upload(&self, path: &str, name: &str, bytes: &[u8]) -> Reply {
        let head =
            format!("--b0undary\r\nContent-Disposition: form-data; name=\"filename\"; filename=\"{name}\"\r\n\r\n");
        let form = [head.as_bytes(), bytes, b"\r\n--b0undary--\r\n"].concat();
        self.with_header("Content-Type", "multipart/form-data; boundary=b0undary").send("POST", path, &form)
    }

    /// Sends a request. A path without a slash in front is below `/api/v5/`.
    pub fn send(&self, method: &str, path: &str, body: &[u8]) -> Reply {
        let prefix = if path.starts_with('/') { "" } else { "/api/v5/" };
        let (headers, length) = (&self.headers, body.len());
        let host =
            if headers.contains("\nHost: ") || headers.starts_with("Host: ") { "" } else { "Host: localhost\r\n" };
        let head = format!(
            "{method} {prefix}{path} HTTP/1.1\r\n{host}{headers}Connection: close\r\nContent-Length: {length}\r\n\r\n"
        );
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(3 * LIMIT)).unwrap();
        stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).unwrap();
        let end = bytes.windows(4).position(|window| window == b"\r\n\r\n").expect("an answer has a head");
        let head = String::from_utf8_lossy(&bytes[..end]).to_lowercase();
        Reply { status: head.split(' ').nth(1).unwrap().parse().unwrap(), head, bytes: bytes.split_off(end + 4) }
    }
}

impl Reply {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }

    /// The body as JSON; `null` if it is empty.
    pub fn json(&self) -> Value {
        if self.bytes.is_empty() {
            return Value::Null;
        }
        serde_json::from_slice(&self.bytes).unwrap_or_else(|why| panic!("{why}: {} {}", self.status, self.text()))
    }

    /// Returns the JSON. The test fails if the answer has another status.
    #[track_caller]
    pub fn expect(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{}", self.text());
        self.json()
    }

    /// Returns the message of an error. The test fails if the answer has another status or code.
    #[track_caller]
    pub fn refused(&self, status: u16, code: &str) -> String {
        let error = self.expect(status);
        assert_eq!(error["code"], code, "{error}");
        error["message"].as_str().unwrap().to_owned()
    }
}
