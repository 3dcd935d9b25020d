//! The failing or slow requests of one device change no verdict for others.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use crate::client::{Level, Packet};
use crate::emqx5::installation;
use crate::node::Node;

/// Starts a node with a web service that drops the requests with `odd`, leaves those with `slow` unanswered, and denies `secret`.
fn started() -> Node {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        let mut unanswered = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let head: String =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
            if head.contains("slow") {
                unanswered.push(stream);
            } else if !head.contains("odd") {
                let result = if head.contains("secret") { "deny" } else { "allow" };
                let _ = write!(
                    stream,
                    "HTTP/1.0 200 OK\r\ncontent-type: application/json\r\n\r\n{{\"result\":\"{result}\"}}"
                );
            }
        }
    });
    let web = |name| format!(r#"method = get, url = "http://{address}/${{{name}}}", request_timeout = 1m"#);
    let mut node = installation::with_conf(&format!(
        "authentication = [{{mechanism = password_based, backend = http, {}}}]\nauthorization.sources = [{{type = http, {}}}]",
        web("password"),
        web("topic")
    ));
    node.start();
    node
}

fn assert_usual_verdicts(node: &Node) {
    let mut other = node.connect("other").login("u", "p").open();
    assert_eq!(["secret", "open"].map(|filter| other.subscribe_code(filter, 0, vec![])), [0x87, 0]);
}

#[test]
fn dropped_requests_cause_no_pause() {
    let node = started();
    for mode in ["ignore", "deny"] {
        node.ctl(&["conf", "set", "auth.on_error", mode]).ok();
        let mut device = node.connect("device").login("u", "p").open();
        for n in 0..6 {
            assert_eq!(device.subscribe_code(&format!("odd{n}"), 0, vec![]) == 0, mode == "ignore");
            node.connect(&format!("d{n}")).login(&format!("u{n}"), "odd").refused();
        }
        assert_usual_verdicts(&node);
    }
}

#[test]
fn slow_requests_leave_connections_for_others_and_a_full_queue_skips_no_source() {
    let node = started();
    let connect = || node.connect("device").login("u", "p").open();
    // A request outlives its connection.
    let ask = |n| {
        let mut device = connect();
        device.send_subscribe(&[&format!("slow{n}")], 0, vec![]);
        device
    };
    let _connections: Vec<_> = (0..100).map(ask).collect();
    assert_usual_verdicts(&node);
    assert!(connect().subscribe_code("secret", 0, vec![]) >= 0x80);
}

#[test]
fn a_message_that_is_denied_after_a_failure_is_not_acknowledged_as_accepted() {
    let node = started();
    node.ctl(&["conf", "set", "acl_nomatch", "deny"]).ok();
    let [mut old, mut new] =
        [Level::V311, Level::V5].map(|it| node.connect(&format!("v{}", it as u8)).level(it).login("u", "p").open());
    assert_eq!(new.publish_with("odd", "x", 1, false, vec![]), 0x87);
    old.send_publish("odd", b"x", 1, false, vec![]);
    assert!(matches!(old.packet(), Packet::Closed));
}
