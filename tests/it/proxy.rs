//! Listeners behind a load balancer that uses the PROXY protocol.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use crate::carriers::{Web, client_config, tls};
use crate::node::Node;
use crate::timing::on_a_quiet_machine;
use crate::wire::Wire;

/// Starts a node whose listeners all expect a header.
fn node_behind_proxy(timeout: &str) -> Node {
    let mut node = Node::new();
    for name in ["tcp.external", "ssl.external", "ws.external", "wss.external"] {
        node.set(&format!("listener.{name}.proxy_protocol"), "on");
        node.set(&format!("listener.{name}.proxy_protocol_timeout"), timeout);
    }
    node.start();
    node
}

fn v2(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
    let mut header = b"\r\n\r\n\0\r\nQUIT\n".to_vec();
    header.extend([command, family]);
    header.extend((body.len() as u16).to_be_bytes());
    header.extend(body);
    header
}

const V4: [u8; 12] = [10, 1, 2, 4, 10, 0, 0, 1, 0x1f, 0x90, 0x07, 0x5b];
const V1: &[u8] = b"PROXY TCP4 10.1.2.3 10.0.0.1 8080 1883\r\n";

fn at(node: &Node, port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], node.port(port)))
}

fn connect_with_header(node: &Node, port: u16, header: &[u8]) -> TcpStream {
    let mut tcp = TcpStream::connect(at(node, port)).unwrap();
    tcp.write_all(header).unwrap();
    tcp
}

fn is_from(node: &Node, id: &str, peer: &str) {
    let said = node.ctl(&["clients", "show", id]);
    assert!(said.ok().contains(&format!("peername={peer},")), "{said:?}");
}

#[test]
fn the_address_in_a_proxy_header_is_used_on_every_transport() {
    let node = node_behind_proxy("10m");
    let config = client_config(&node.root.join("etc/certs/cacert.pem"), None);
    let v2_header = v2(0x21, 0x11, &V4);
    for (n, (header, peer)) in [(V1, "10.1.2.3:8080"), (&v2_header, "10.1.2.4:8080")].into_iter().enumerate() {
        let name = |kind: &str| format!("{kind}-{n}");
        let tcp = Wire::on(connect_with_header(&node, 0, header)).login(&name("tcp"));
        let ssl = Wire::on(tls(connect_with_header(&node, 2, header), &config).unwrap()).login(&name("ssl"));
        let ws = Wire::on(Web::upgrade(connect_with_header(&node, 3, header))).login(&name("ws"));
        let wss = tls(connect_with_header(&node, 4, header), &config).unwrap();
        let wss = Wire::on(Web::upgrade(wss)).login(&name("wss"));
        for (kind, mut wire) in [("tcp", tcp), ("ssl", ssl), ("ws", ws), ("wss", wss)] {
            is_from(&node, &name(kind), peer);
            wire.alive();
        }
    }
    let mut v6 = [0; 36];
    (v6[0], v6[1], v6[15], v6[32], v6[33]) = (0xfd, 0x77, 0x05, 0x12, 0x34);
    let _six = Wire::on(connect_with_header(&node, 0, &v2(0x21, 0x21, &v6))).login("six");
    is_from(&node, "six", "fd77::5:4660");
}

#[test]
fn a_load_balancer_that_connects_for_itself_keeps_its_address() {
    let node = node_behind_proxy("10m");
    for (n, header) in [b"PROXY UNKNOWN\r\n".to_vec(), v2(0x20, 0, &[]), v2(0x20, 0x11, &V4)].iter().enumerate() {
        let tcp = connect_with_header(&node, 0, header);
        let own = tcp.local_addr().unwrap().to_string();
        let id = format!("local-{n}");
        let _wire = Wire::on(tcp).login(&id);
        is_from(&node, &id, &own);
    }
}

#[test]
fn a_header_may_arrive_byte_by_byte_or_together_with_the_connect() {
    let node = node_behind_proxy("10m");
    for header in [V1.to_vec(), v2(0x21, 0x11, &V4)] {
        let mut tcp = connect_with_header(&node, 0, b"");
        tcp.set_nodelay(true).unwrap();
        let connect = crate::wire::bytes("10 * 'MQTT' 04 02 003c 'drop'");
        for byte in header.iter().chain(&connect) {
            tcp.write_all(&[*byte]).unwrap();
            std::thread::sleep(Duration::from_millis(1));
        }
        Wire::on(tcp).gets("20 02 00 00").alive();
        // The whole input may also arrive at once.
        Wire::on(connect_with_header(&node, 0, &[header, connect].concat())).gets("20 02 00 00").alive();
    }
}

#[test]
fn a_header_that_is_malformed_slow_or_missing_ends_the_connection() {
    let node = node_behind_proxy("1s");
    let connect = crate::wire::bytes("10 * 'MQTT' 04 02 003c 'none'");
    let endless = [&b"PROXY UNKNOWN "[..], &[b'x'; 300]].concat();
    let wrong: [&[u8]; 5] = [
        &connect,
        b"PROXY TCP4 10.1.2.3 10.0.0.1 8080\r\n",
        &endless,
        &v2(0x21, 0x11, &[0; 5000]),
        &v2(0x23, 0x11, &V4),
    ];
    for header in wrong {
        Wire::on(connect_with_header(&node, 0, header)).ends();
    }
    let from = Instant::now();
    let mut silent = Wire::on(connect_with_header(&node, 0, b""));
    let mut slow = Wire::on(connect_with_header(&node, 0, b"PROXY TCP4 10."));
    let mut slow_v2 = Wire::on(connect_with_header(&node, 2, b"\r\n\r\n\0\r\nQUIT\n\x21"));
    for late in [&mut silent, &mut slow, &mut slow_v2] {
        late.ends();
    }
    let took = from.elapsed();
    assert!(took >= Duration::from_millis(900), "{took:?}");
    on_a_quiet_machine(took, Duration::from_secs(4));
    let listed = node.ctl(&["listeners"]);
    let ends: Vec<&str> = listed.ok().lines().filter(|line| line.contains("shutdown_count")).collect();
    assert!(ends[0].contains("{proxy_proto_error,5},{proxy_proto_timeout,2}"), "{ends:?}");
    assert!(ends.iter().any(|line| line.contains("[{proxy_proto_timeout,1}]")), "{ends:?}");
    // The time for the CONNECT begins after the header.
    let mut later = Wire::on(connect_with_header(&node, 0, V1));
    std::thread::sleep(Duration::from_millis(1500));
    later.send("10 * 'MQTT' 04 02 003c 'later'").gets("20 02 00 00");
}
