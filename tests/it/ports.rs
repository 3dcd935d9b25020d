//! The port between nodes depends on the node name.

use std::fs;
use std::net::TcpStream;

use crate::node::Node;
use crate::timing::on_a_quiet_machine;

fn open(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}

/// For a port that is not reserved for the node: the node of another test may have it.
fn listens(node: &Node, port: u16) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().flatten();
    let own: Vec<_> = descriptors.flat_map(|descriptor| fs::read_link(descriptor.path())).collect();
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|table| fs::read_to_string(table).unwrap_or_default());
    tables.concat().lines().any(|line| {
        let words: Vec<_> = line.split_whitespace().collect();
        words[1].ends_with(&format!(":{port:04X}")) && own.contains(&format!("socket:[{}]", words[9]).into())
    })
}

#[test]
fn the_number_at_the_end_of_the_node_name_is_the_port_offset() {
    // Digits, separators and digits before them are all valid in front of the number.
    for prefix in ["emqx", "emqx-", "emqx_", "emqx2-", "Emqx", "e2e-", "emqx00", "node-1a"] {
        let mut node = Node::named(prefix);
        if prefix == "node-1a" {
            // Leading zeros of the number are ignored.
            let name = node.name.replace("node-1a", "node-1a000");
            node.set("node.name", &name);
        }
        node.start();
        assert!(open(node.port(5)), "{} listens on {}", node.name, node.port(5));
        assert!(!listens(&node, node.port(5) + 1000), "no second port between nodes");
    }
}

#[test]
fn the_name_of_a_dropped_node_goes_to_no_other_test() {
    let dropped = Node::new().name.clone();
    assert_ne!(Node::new().name, dropped);
}

#[test]
fn port_offsets_wrap_at_60000() {
    let mut node = Node::new();
    let offset = u32::from(node.port(6)) - 4370 + 60000;
    node.set("node.name", &format!("emqx{offset}@127.0.0.1"));
    node.start();
    assert!(open(node.port(6)));
    assert!(!open(node.port(5)));
}

#[test]
fn a_second_node_with_the_same_port_offset_does_not_start() {
    let mut first = Node::named("emqx-");
    first.start();
    let second = Node::new();
    second.set("node.name", &first.name.replace("emqx-", "emqx"));
    let said = second.emqx(&["start"]);
    assert_eq!(said.code, 1, "{said:?}");
    said.has(&first.port(5).to_string()).has("in use");
    first.client("unaffected").ping();
}

#[test]
fn the_epmd_port_range_has_no_effect_without_epmd() {
    let mut node = Node::new();
    let (min, max) = (node.port(6), node.port(7));
    node.set("node.dist_listen_min", &min.to_string());
    node.set("node.dist_listen_max", &max.to_string());
    node.start();
    assert!(open(node.port(5)));
    assert!(!open(min) && !open(max));
}

#[test]
fn other_protocols_on_the_cluster_port_are_disconnected_and_do_no_harm() {
    use std::io::{Read, Write};
    use std::time::{Duration, Instant};
    let mut node = Node::new();
    node.start();
    let inputs: [&[u8]; 5] = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"\x00\x15n\x00\x05",
        b"\x00",
        b"",
    ];
    let begin = Instant::now();
    let mut sockets = vec![];
    for input in inputs {
        let mut socket = TcpStream::connect(("127.0.0.1", node.port(5))).unwrap();
        socket.write_all(input).unwrap();
        socket.set_read_timeout(Some(6 * crate::client::LIMIT)).unwrap();
        sockets.push(socket);
    }
    for (i, mut socket) in sockets.into_iter().enumerate() {
        let mut byte = [0; 4096];
        loop {
            match socket.read(&mut byte) {
                Ok(0) => break,
                Ok(_) => {}
                Err(e) if e.kind() == std::io::ErrorKind::ConnectionReset => break,
                Err(e) => panic!("stranger {i} is not closed: {e}"),
            }
        }
    }
    on_a_quiet_machine(begin.elapsed(), Duration::from_secs(12));
    node.client("unaffected").ping();
}
