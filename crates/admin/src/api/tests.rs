//! Tests of the API over its socket that concern all topics: errors, broken clients, the socket itself.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::fake::{FakeNode, Server, ServerThread, TempDir, check_reference_page, exchange, send};
use super::{BODY_BYTES_MAX, SOCKET_NAME, connect, endpoints};

#[test]
fn the_index_lists_all_paths_in_the_notation_of_4_4() {
    let server = Server::start(FakeNode::default());
    let index = server.get("/api/v4");
    let rows = index["data"].as_array().expect("a list");
    assert!(rows.iter().any(|row| row["path"] == "/nodes/:node/clients" && row["method"] == "GET"));
}

#[test]
fn invalid_requests_are_refused_with_a_code_and_a_message() {
    let server = Server::start(FakeNode::default());
    let cases = [
        ("GET", "/nothing", "", 404, 102),
        ("PUT", "/api/v4/clients", "", 405, 102),
        ("GET", "/api/v4/clients?_page=x", "", 200, 108),
        ("GET", "/api/v4/clients?_limit=x", "", 200, 108),
        ("GET", "/api/v4/clients/%ff", "", 400, 108),
        ("POST", "/api/v4/mqtt/subscribe", "{", 200, 109),
        ("POST", "/api/v4/mqtt/subscribe", r#"{"topic":"t"}"#, 200, 108),
        ("POST", "/api/v4/mqtt/subscribe", r#"{"clientid":1,"topic":"t"}"#, 200, 108),
        ("POST", "/api/v4/mqtt/subscribe", r#"{"clientid":"c1","topic":"t","qos":3}"#, 200, 116),
        ("POST", "/api/v4/mqtt/subscribe", r#"{"clientid":"c1","topic":""}"#, 200, 115),
        ("POST", "/api/v4/mqtt/subscribe", r#"{"clientid":"c9","topic":"t"}"#, 200, 112),
        ("PUT", "/api/v4/log/level", r#"{"level":"loud"}"#, 200, 108),
        ("PUT", "/api/v4/log/handlers/file", "{}", 200, 107),
        ("POST", "/api/v4/cluster/join", r#"{"node":""}"#, 200, 108),
    ];
    for (method, path, body, status, code) in cases {
        let (got, answer) = server.send(method, path, body);
        assert_eq!((got, answer["code"].as_u64()), (status, Some(code)), "{method} {path} {body}: {answer}");
        let has_message = answer["message"].as_str().is_some_and(|message| !message.is_empty());
        assert!(has_message && answer["error"].is_string(), "{answer}");
    }
    let (_, answer) = server.send("POST", "/api/v4/cluster/join", r#"{"node":"cookie"}"#);
    assert_eq!(answer["error"], "bad_cookie");
    assert_eq!(answer["node"], "cookie@s1.emqx.io");
}

#[test]
fn malformed_requests_end_only_their_own_connection() {
    let server = Server::start(FakeNode::default());
    let data_dir = &server.data_dir.0;
    let long = "x".repeat(BODY_BYTES_MAX + 1);
    let head = format!(
        "POST /api/v4/cluster/join HTTP/1.1\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        long.len()
    );
    assert!(exchange(data_dir, format!("{head}{long}").as_bytes()).starts_with("HTTP/1.1 413"));
    let endless = format!("GET /{} HTTP/1.1\r\n", "a".repeat(200_000));
    for bytes in [
        &b"\x10\x1a\x00\x04MQTT\x04\x02\x00\x3c\x00\x0eclient"[..],
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET / HTTP/9.9\r\n\r\n",
        b"\0\0\0\0\r\n\r\n",
        b"POST /api/v4/cluster/leave HTTP/1.1\r\ncontent-length: -1\r\n\r\n",
        endless.as_bytes(),
    ] {
        let answer = exchange(data_dir, bytes);
        assert!(
            answer.is_empty() || answer.starts_with("HTTP/1.1 4") || answer.starts_with("HTTP/1.0 4"),
            "{answer}"
        );
    }
    assert_eq!(server.send("GET", "/api/v4/cluster", "").0, 200);
}

#[test]
fn a_client_that_shuts_down_its_sending_half_still_gets_the_answer() {
    let server = Server::start(FakeNode::default());
    let mut stream = connect(&server.data_dir.0).expect("the node runs");
    stream
        .write_all(b"POST /api/v4/cluster/heal HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n")
        .expect("the node reads");
    stream.shutdown(std::net::Shutdown::Write).expect("the other half stays open");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the node answers");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[test]
fn silent_clients_and_endless_requests_are_disconnected() {
    let server = Server::start(FakeNode::default());
    let mut silent = connect(&server.data_dir.0).expect("the node runs");
    let mut endless = connect(&server.data_dir.0).expect("the node runs");
    endless.set_read_timeout(Some(Duration::from_millis(100))).expect("a timeout can be set");
    let mut buffer = [0; 1024];
    let ended = (0..200).any(|_| {
        // One byte every 0.1 s.
        let written = endless.write_all(b"G");
        written.is_err() || endless.read(&mut buffer).is_ok()
    });
    assert!(ended, "a head without an end ends the connection");
    assert!(silent.read_to_end(&mut Vec::new()).is_ok(), "the node closes the connection");
    assert_eq!(server.send("GET", "/api/v4/cluster", "").0, 200);
}

#[test]
fn the_socket_belongs_to_its_owner_only_and_is_removed_when_the_node_stops() {
    let Server { thread, data_dir, .. } = Server::start(FakeNode::default());
    let socket = data_dir.0.join(SOCKET_NAME);
    let mode = std::fs::metadata(&socket).expect("the socket exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let files = std::fs::read_dir(&data_dir.0).expect("a directory").count();
    assert_eq!(files, 1, "the directory has no other files");
    drop(thread);
    assert!(!socket.exists());
}

#[test]
fn the_socket_of_a_crashed_node_is_replaced() {
    let data_dir = TempDir::new();
    drop(std::os::unix::net::UnixListener::bind(data_dir.0.join(SOCKET_NAME)).expect("a stale socket"));
    std::fs::create_dir(data_dir.0.join(".ctl.new")).expect("a staging directory of the crashed node");
    let _thread = ServerThread::start(&data_dir.0, Arc::new(FakeNode::default()));
    assert_eq!(send(&data_dir.0, "GET", "/api/v4/cluster", "").0, 200);
}

#[test]
fn a_file_names_the_directory_of_the_socket_if_the_data_directory_takes_none() {
    let data_dir = TempDir::new();
    let redirect_file = data_dir.0.join(SOCKET_NAME);
    let redirect = || PathBuf::from(std::fs::read_to_string(&redirect_file).expect("a file"));
    let start = || {
        // A file in place of the staging directory prevents a socket.
        std::fs::write(data_dir.0.join(".ctl.new"), "").expect("a file");
        let thread = ServerThread::start(&data_dir.0, Arc::new(FakeNode::default()));
        assert_eq!(send(&data_dir.0, "GET", "/api/v4/cluster", "").0, 200);
        thread
    };
    let thread = start();
    let first = redirect();
    assert_eq!(std::fs::metadata(&first).expect("a directory").permissions().mode() & 0o777, 0o700);
    drop(thread);
    assert!(!first.exists() && !redirect_file.exists());
    // The next node removes the temporary directory of a killed one.
    let stale = data_dir.0.join("stale");
    std::fs::create_dir(&stale).expect("a directory");
    std::fs::write(&redirect_file, stale.to_str().expect("a text")).expect("a file");
    let _thread = start();
    assert!(!stale.exists() && redirect() != stale);
}

#[test]
fn the_data_directory_may_have_a_path_of_any_length() {
    let root = TempDir::new();
    let deep: PathBuf = root.0.join("d".repeat(120)).join("e".repeat(200));
    std::fs::create_dir_all(&deep).expect("a deep directory");
    let _thread = ServerThread::start(&deep, Arc::new(FakeNode::default()));
    let answer = exchange(&deep, b"GET /status HTTP/1.1\r\nconnection: close\r\n\r\n");
    assert!(answer.ends_with("Node emqx@s1.emqx.io is started\nemqx is running"), "{answer}");
}

#[test]
fn the_reference_page_lists_all_endpoints() {
    let mut page = String::from(
        "# The paths of the REST API\n\n\
         Generated from the tables in `crates/admin/src/api/`. `make docs` updates this page.\n\n\
         A successful request returns `{\"code\":0,\"data\":…}`. Lists take `_page` and `_limit` (at most 10,000) and add `meta`.\n\
         A refused request returns `{\"code\":N,\"message\":…,\"error\":…}`. In a path `self` is the name of the node that \
         answers.\n\
         The API is served on the Unix socket `ctl.sock` in the data directory, only to the owner of the node. If the file system \
         has no sockets, `ctl.sock` is a file that names the directory with the socket.\n\
         [The HTTP API](../guide/http-api.md) has the same paths on ports, with a login and the answers of EMQ X 4.4.\n\n\
         | method | path | description |\n|---|---|---|\n",
    );
    for row in endpoints::<FakeNode>() {
        page.push_str(&format!("| {} | `{}` | {} |\n", row.method, row.path, row.description));
    }
    check_reference_page("rest-api.md", &page);
}
