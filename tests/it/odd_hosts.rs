//! Hosts that lack an address or open files.

use std::net::TcpStream;

use crate::node::{Node, until};

#[test]
fn a_listener_without_its_address_does_not_stop_the_node() {
    let mut node = Node::new();
    // RFC 5737 keeps this address for documents.
    node.set("listener.tcp.tunnel", &format!("192.0.2.77:{}", node.port(6)));
    node.start();
    node.client("device").ping();
    until("the alarm has the cause", || node.ctl(&["alarms", "list"]).out.contains("does not have this address"));
}

#[test]
fn used_up_open_files_raise_an_alarm() {
    let mut node = Node::new();
    node.start();
    let limit = std::fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().count() + 20;
    let options = [format!("--pid={}", node.pid()), format!("--nofile={limit}:")];
    assert!(std::process::Command::new("prlimit").args(options).status().unwrap().success());
    let crowd = Vec::from_iter((0..60).map(|_| TcpStream::connect(node.mqtt()).unwrap()));
    node.logs("the open files are used up");
    drop(crowd);
    node.client("device").ping();
    until("the alarm is over", || !node.ctl(&["alarms", "list"]).out.contains("listener_full"));
}
