//! A client that reads slowly stays connected. One that reads nothing, or has vanished, does not.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::carriers::{Web, client_config, tls};
use crate::node::{Node, until};
use crate::wire::{V311, bytes};

const SEND_TIMEOUT: Duration = Duration::from_secs(4);
const MESSAGES: usize = 80;
const PAYLOAD_BYTES: usize = 100_000;

fn subscribe(stream: &mut impl Write, id: &str) {
    stream.write_all(&[bytes(&format!("{V311} '{id}'")), bytes("82 * 0001 'big/#' 00")].concat()).unwrap();
    stream.flush().unwrap();
}

/// At this rate a third of the kernel's buffer takes longer than the timeout.
fn reads_all_slowly(mut stream: impl Read + Write, id: &str) {
    subscribe(&mut stream, id);
    let (began, mut left) = (Instant::now(), MESSAGES * PAYLOAD_BYTES);
    while left > 0 {
        let piece = &mut [0; 16_000][..left.min(16_000)];
        stream.read_exact(piece).unwrap_or_else(|error| panic!("{id} lacks {left} bytes: {error}"));
        left -= piece.len();
        if began.elapsed() < 2 * SEND_TIMEOUT {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

#[test]
fn only_a_client_that_takes_no_byte_is_closed_for_send_timeout() {
    let mut node = Node::new();
    for kind in ["tcp", "ssl", "ws"] {
        node.set(&format!("listener.{kind}.external.send_timeout"), &format!("{}s", SEND_TIMEOUT.as_secs()));
    }
    node.start();
    let mut writer = node.client("writer");
    (0..MESSAGES).for_each(|n| writer.retain(&format!("big/{n}"), &"x".repeat(PAYLOAD_BYTES)));
    let socket = |port| TcpStream::connect(("127.0.0.1", node.port(port))).unwrap();
    let mut deaf = socket(0);
    subscribe(&mut deaf, "deaf");
    let secure = tls(socket(2), &client_config(&node.root.join("etc/certs/cacert.pem"), None)).unwrap();
    let (plain, web) = (socket(0), Web::upgrade(socket(3)));
    std::thread::scope(|scope| {
        scope.spawn(|| reads_all_slowly(plain, "plain"));
        scope.spawn(|| reads_all_slowly(secure, "secure"));
        scope.spawn(|| reads_all_slowly(web, "web"));
    });
    node.logs("it has read nothing for send_timeout");
    let log = node.console();
    let closed = Vec::from_iter(log.lines().filter(|line| line.contains("it has read nothing")));
    assert!(closed.len() == 1 && closed[0].contains("clientid=deaf"), "{log}");
}

#[test]
fn the_keep_alive_of_tcp_is_on_only_if_the_zone_asks_for_it() {
    let mut node = Node::new();
    node.set("zone.external.tcp_keepalive", "240,30");
    node.start();
    node.logs("zone.external.tcp_keepalive has no effect");
    // The sixth column has the kind of the pending timer, and 2 is that of the keep-alive.
    let with_timer = || {
        let (table, own) =
            (std::fs::read_to_string("/proc/net/tcp").unwrap(), format!("0100007F:{:04X}", node.port(0)));
        let rows = table.lines().map(|line| Vec::from_iter(line.split_whitespace()));
        rows.filter(|row| row[1] == own && row[5].starts_with("02:")).count()
    };
    let mut before = node.client("before");
    node.ctl(&["conf", "set", "zone.external.tcp_keepalive", "240,30,500"]).has("has no effect").ok();
    node.ctl(&["conf", "set", "zone.external.tcp_keepalive", "240,30,5"]).ok();
    before.ping();
    assert_eq!(with_timer(), 0);
    let _after = node.client("after");
    until("the new connection has the timer", || with_timer() == 1);
}
