//! WebSocket ports answer plain HTTP requests: health checks, browsers, and proxies that do not forward the upgrade.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::carriers::{Web, client_config, tls};
use crate::client::LIMIT;
use crate::node::{Node, until};
use crate::wire::{Carrier, Wire};

/// Sends a request and returns the whole answer, up to the end of the connection.
fn ask(mut stream: impl Carrier, request: &str) -> String {
    stream.set_timeout(LIMIT);
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("the server closes in an orderly way");
    String::from_utf8(answer).expect("plain letters")
}

#[test]
fn every_request_gets_a_status_with_and_without_tls() {
    let mut node = Node::new();
    node.start();
    let config = client_config(&node.root.join("etc/certs/cacert.pem"), None);
    let tcp = |port| TcpStream::connect(("127.0.0.1", node.port(port))).expect("the node listens");
    let body = "x".repeat(100_000);
    let cases = [
        ("GET /mqtt HTTP/1.1\r\nhost: x\r\n\r\n".to_owned(), 400),
        ("GET /mqtt HTTP/1.0\r\n\r\n".into(), 400),
        ("GET / HTTP/1.1\r\nhost: x\r\n\r\n".into(), 404),
        ("HEAD / HTTP/1.0\r\n\r\n".into(), 404),
        ("GET /mqtt HTTP/1.1\r\nhost: x\r\nsec-websocket-protocol: mqtt\r\n\r\n".into(), 426),
        (format!("POST /mqtt HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n{body}", body.len()), 405),
        ("\r\n\r\n\r\nwhat is this\r\n\r\n".into(), 400),
    ];
    for (request, status) in &cases {
        let wanted = format!("HTTP/1.1 {status} ");
        let plain = ask(tcp(3), request);
        assert!(plain.starts_with(&wanted), "{plain:?} for {:.60}", request);
        let encrypted = ask(tls(tcp(4), &config).expect("a handshake"), request);
        assert!(encrypted.starts_with(&wanted), "{encrypted:?} for {:.60}", request);
    }
    // The connections no longer count in their listeners.
    until("all connections are gone", || node.ctl(&["listeners"]).out.matches("current_conn    : 0\n").count() == 5);
    Wire::on(Web::upgrade(tcp(3))).login("still served").alive();
}

#[test]
fn an_upgrade_request_may_arrive_in_pieces_and_together_with_the_first_packet() {
    let mut node = Node::new();
    node.start();
    let mut socket = TcpStream::connect(("127.0.0.1", node.port(3))).expect("the node listens");
    socket.set_nodelay(true).expect("a fresh socket");
    let request = "GET /%6Dqtt/ HTTP/1.1\r\nhost: x\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\
        sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-protocol: mqtt\r\n\r\n";
    for piece in request.as_bytes().chunks(50) {
        socket.write_all(piece).expect("sent");
    }
    // A PINGREQ before the CONNECT, masked with zeros. The broker must close the WebSocket.
    socket.write_all(&[0x82, 0x82, 0, 0, 0, 0, 0xc0, 0]).expect("sent");
    socket.set_timeout(LIMIT);
    let mut answer = Vec::new();
    socket.read_to_end(&mut answer).expect("the end");
    let text = String::from_utf8_lossy(&answer);
    assert!(text.starts_with("HTTP/1.1 101 ") && text.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{text}");
}
