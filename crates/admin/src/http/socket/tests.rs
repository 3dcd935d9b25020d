//! Tests of the Unix socket: its file, and callers that misbehave.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::Router;
use tempfile::TempDir;

use super::{SOCKET_NAME, connect};
use crate::tests::ServerThread;

fn serve_in(data_dir: &Path) -> ServerThread {
    // The answer takes a moment, for the test of callers that do not wait.
    let answer = async || {
        tokio::time::sleep(Duration::from_millis(20)).await;
        "served"
    };
    ServerThread::start(data_dir, Router::new().fallback(answer))
}

fn is_served(data_dir: &Path) -> bool {
    let answer = exchange(data_dir, b"GET / HTTP/1.1\r\nconnection: close\r\n\r\n");
    answer.starts_with("HTTP/1.1 200") && answer.ends_with("served")
}

/// Sends bytes, and reads until the node closes the connection.
fn exchange(data_dir: &Path, bytes: &[u8]) -> String {
    let mut stream = connect(data_dir).expect("the node runs");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a timeout can be set");
    // The node may close the connection before it has read everything.
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn malformed_requests_end_only_their_own_connection() {
    let data_dir = TempDir::new().expect("a directory");
    let _thread = serve_in(data_dir.path());
    let endless = format!("GET /{} HTTP/1.1\r\n", "a".repeat(200_000));
    for bytes in [
        &b"\x10\x1a\x00\x04MQTT\x04\x02\x00\x3c\x00\x0eclient"[..],
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET / HTTP/9.9\r\n\r\n",
        b"\0\0\0\0\r\n\r\n",
        b"POST /api/v4/cluster/leave HTTP/1.1\r\ncontent-length: -1\r\n\r\n",
        endless.as_bytes(),
    ] {
        let answer = exchange(data_dir.path(), bytes);
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4") || answer.starts_with("HTTP/1.0 4"), "{answer}");
    }
    assert!(is_served(data_dir.path()));
}

#[test]
fn a_client_that_shuts_down_its_sending_half_still_gets_the_answer() {
    let data_dir = TempDir::new().expect("a directory");
    let _thread = serve_in(data_dir.path());
    let mut stream = connect(data_dir.path()).expect("the node runs");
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
    let data_dir = TempDir::new().expect("a directory");
    let _thread = serve_in(data_dir.path());
    let mut silent = connect(data_dir.path()).expect("the node runs");
    let mut endless = connect(data_dir.path()).expect("the node runs");
    endless.set_read_timeout(Some(Duration::from_millis(100))).expect("a timeout can be set");
    let mut buffer = [0; 1024];
    let ended = (0..200).any(|_| {
        // One byte every 0.1 s.
        let written = endless.write_all(b"G");
        written.is_err() || endless.read(&mut buffer).is_ok()
    });
    assert!(ended, "a head without an end ends the connection");
    assert!(silent.read_to_end(&mut Vec::new()).is_ok(), "the node closes the connection");
    assert!(is_served(data_dir.path()));
}

#[test]
fn the_socket_belongs_to_its_owner_only_and_is_removed_when_the_node_stops() {
    let data_dir = TempDir::new().expect("a directory");
    let thread = serve_in(data_dir.path());
    let socket = data_dir.path().join(SOCKET_NAME);
    let mode = std::fs::metadata(&socket).expect("the socket exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let files = std::fs::read_dir(data_dir.path()).expect("a directory").count();
    assert_eq!(files, 1, "the directory has no other files");
    drop(thread);
    assert!(!socket.exists());
}

#[test]
fn the_socket_of_a_crashed_node_is_replaced() {
    let data_dir = TempDir::new().expect("a directory");
    drop(std::os::unix::net::UnixListener::bind(data_dir.path().join(SOCKET_NAME)).expect("a stale socket"));
    std::fs::create_dir(data_dir.path().join(".ctl.new")).expect("a staging directory of the crashed node");
    let _thread = serve_in(data_dir.path());
    assert!(is_served(data_dir.path()));
}

#[test]
fn a_file_names_the_directory_of_the_socket_if_the_data_directory_takes_none() {
    let data_dir = TempDir::new().expect("a directory");
    let redirect_file = data_dir.path().join(SOCKET_NAME);
    let redirect = || PathBuf::from(std::fs::read_to_string(&redirect_file).expect("a file"));
    let start = || {
        // A file in place of the staging directory prevents a socket.
        std::fs::write(data_dir.path().join(".ctl.new"), "").expect("a file");
        let thread = serve_in(data_dir.path());
        assert!(is_served(data_dir.path()));
        thread
    };
    let thread = start();
    let first = redirect();
    assert_eq!(std::fs::metadata(&first).expect("a directory").permissions().mode() & 0o777, 0o700);
    drop(thread);
    assert!(!first.exists() && !redirect_file.exists());
    // The next node removes the temporary directory of a killed one.
    let stale = data_dir.path().join("stale");
    std::fs::create_dir(&stale).expect("a directory");
    std::fs::write(&redirect_file, stale.to_str().expect("a text")).expect("a file");
    let _thread = start();
    assert!(!stale.exists() && redirect() != stale);
}

#[test]
fn the_data_directory_may_have_a_path_of_any_length() {
    let root = TempDir::new().expect("a directory");
    let deep: PathBuf = root.path().join("d".repeat(120)).join("e".repeat(200));
    std::fs::create_dir_all(&deep).expect("a deep directory");
    let _thread = serve_in(&deep);
    assert!(is_served(&deep));
}
