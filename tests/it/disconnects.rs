//! The log names each client that the broker has disconnected, with its address and the reason.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::client::Level;
use crate::node::{Node, until};
use crate::wire::{V311, Wire, bytes};

fn node(level: &str) -> Node {
    let mut node = Node::new();
    node.set("log.level", level);
    node.set("zone.external.keepalive_backoff", "0.6");
    node.start();
    node
}

/// Waits for the log line that contains `who` and all words, and checks that there is only one.
fn logged(node: &Node, who: &str, words: &[&str]) {
    let is_meant = |line: &&str| line.contains(who) && words.iter().all(|word| line.contains(word));
    until(&format!("a line with {who} and {words:?}"), || node.console().lines().any(|line| is_meant(&line)));
    let count = node.console().lines().filter(is_meant).count();
    assert_eq!(count, 1, "{who}: {}", node.console());
}

#[test]
fn each_client_that_the_broker_disconnects_is_logged_with_id_address_and_reason() {
    let node = node("info");
    let mqtt = node.mqtt();
    let ended = |id: &str, packet: &str| {
        let mut wire = Wire::v3(mqtt, id);
        wire.send(packet).ends();
    };
    ended("large", "30 a0ac4f 0001 \"t\"");
    logged(&node, "clientid=large", &["[error]", "peer=127.0.0.1:", "packet_too_large", "bytes=1300004", "limit="]);
    ended("subscribes", "82 * 0001");
    logged(&node, "clientid=subscribes", &["[error]", "peer=127.0.0.1:", "reason=", "packet=SUBSCRIBE"]);
    ended("flags", "c1 *");
    logged(&node, "clientid=flags", &["[error]", "reason=malformed_packet", "packet=PINGREQ"]);
    ended("wildcard", "30 * 'a/+' \"x\"");
    logged(&node, "clientid=wildcard", &["[error]", "reason=topic_name_invalid"]);
    ended("twice", &format!("{V311} 'twice'"));
    logged(&node, "clientid=twice", &["[error]", "reason=protocol_error"]);
    let _first = node.client("double");
    let _second = node.client("double");
    logged(&node, "clientid=double", &["[notice]", "another connection uses the same client id"]);
    let _silent = node.connect("silent").level(Level::V311).keep_alive(1).open();
    logged(&node, "clientid=silent", &["[notice]", "reason=keepalive_timeout"]);
    let _kicked = node.client("kicked");
    node.ctl(&["clients", "kick", "kicked"]).ok();
    logged(&node, "clientid=kicked", &["[info]", "reason=kicked"]);
    node.client("polite").close();
    drop(node.client("a\n2026 [error] forged"));
    let _again = node.client("a\n2026 [error] forged");
    node.client("last").ping();
    assert!(!node.console().contains("clientid=polite"), "{}", node.console());
    assert!(!node.console().lines().any(|line| line.starts_with("2026 [error] forged")));
}

#[test]
fn the_log_names_the_protocol_of_a_connection_without_connect() {
    let node = node("debug");
    let says = |bytes: &[u8]| {
        let mut socket = TcpStream::connect(node.mqtt()).expect("the node listens");
        socket.write_all(bytes).expect("sent");
        let _ = socket.read(&mut [0; 64]);
    };
    says(b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n");
    logged(&node, "it speaks HTTP", &["[error]", "peer=127.0.0.1:", "listener=mqtt:tcp:external"]);
    says(b"\x16\x03\x01\x00\xf8\x01\x00\x00\xf4\x03\x03");
    logged(&node, "it speaks TLS", &["[error]", "peer=127.0.0.1:"]);
    says(&bytes("10 * 'MQTT' 04 03 003c 'reserved'"));
    logged(&node, "clientid=reserved", &["[error]", "its CONNECT is malformed"]);
    says(&bytes("10 * 'MQTT' 09 02 003c 'newer'"));
    logged(&node, "clientid=newer", &["[error]", "reason=unsupported_protocol_version"]);
    says(&bytes("10 * 'MQTT' 04 00 003c ''"));
    logged(&node, "reason=client_identifier_not_valid", &["a client was refused"]);
    node.client("polite").close();
    logged(&node, "clientid=polite", &["[debug]", "reason=normal"]);
    drop(node.client("gone"));
    logged(&node, "clientid=gone", &["[notice]", "reason=tcp_closed"]);
}

#[test]
fn a_storm_of_bad_packets_does_not_fill_the_log() {
    let node = node("warning");
    let packet = |n| [bytes(&format!("{V311} 'storm{n}'")), bytes("82 * 0001")].concat();
    let connect = |_| TcpStream::connect(node.mqtt()).expect("the node listens");
    // All connections exist before the first one sends, so that a slow machine also has all errors within few seconds.
    let mut sockets: Vec<TcpStream> = (0..400).map(connect).collect();
    for (n, socket) in sockets.iter_mut().enumerate() {
        socket.write_all(&packet(n)).expect("sent");
    }
    until("the log says how many lines are left out", || node.console().contains("lines were dropped"));
}

#[test]
fn the_shipped_level_keeps_abnormal_ends_and_counts_those_that_it_leaves_out() {
    let mut node = node("warning");
    drop(TcpStream::connect(node.mqtt()).unwrap());
    node.client("polite").close();
    let _silent = node.connect("silent").level(Level::V311).keep_alive(1).open();
    for count in 1..=5 {
        node.client("loop").reset();
        until("the end is known", || {
            node.ctl(&["clients", "history", "loop"]).ok().matches("disconnected").count() == count
        });
    }
    logged(&node, "clientid=silent", &["[notice]", "reason=keepalive_timeout"]);
    node.ctl(&["clients", "history", "silent"]).has("longer than its keep-alive");
    node.stop();
    let log = node.console();
    assert_eq!((log.matches("clientid=loop").count(), log.matches("peer=").count()), (3, 4), "{log}");
    assert!(log.contains("lines about clients were left out"), "{log}");
}
