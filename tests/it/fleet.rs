//! Many clients that send at the same moment, so that a shard reads and writes in batches.

use crate::client::Client;
use crate::metrics::{scrape, value};
use crate::node::{Node, until};

const PAIRS: usize = 100;

#[test]
fn each_device_of_a_fleet_reaches_its_subscriber_with_and_without_io_uring() {
    for io_uring in ["on", "off"] {
        let mut node = Node::new();
        node.set("node.io_uring", io_uring);
        node.set("log.level", "info");
        node.start();
        let pair = |n| {
            let mut subscriber = node.client(&format!("subscriber-{n}"));
            subscriber.subscribe(&format!("device/{n}"), 1);
            (node.client(&format!("device-{n}")), subscriber)
        };
        let mut pairs: Vec<(Client, Client)> = (0..PAIRS).map(pair).collect();
        // The lengths are on both sides of the room that a batch has for a read and for a write.
        let payload =
            |round: usize, n: usize| format!("{round}-{n}-{}", "x".repeat([0, 0, 0, 2_030, 9_000][(round + n) % 5]));
        for round in 0..5 {
            let mut leaving: Vec<Client> = (0..10).map(|n| node.client(&format!("leaving-{n}"))).collect();
            node.signal("STOP");
            for (n, (device, _)) in pairs.iter_mut().enumerate() {
                device.send_publish(&format!("device/{n}"), payload(round, n).as_bytes(), 1, false, vec![]);
                if n % 10 == 0 {
                    leaving.pop();
                }
            }
            node.signal("CONT");
            for (n, (device, subscriber)) in pairs.iter_mut().enumerate() {
                assert_eq!(subscriber.message().text(), payload(round, n));
                assert!(matches!(device.packet(), crate::client::Packet::Puback { code: 0, .. }));
            }
        }
        // Nothing has come twice.
        pairs.iter_mut().flat_map(|(device, subscriber)| [device, subscriber]).for_each(Client::ping);
        // Most containers forbid io_uring, and the node says so.
        let is_used = io_uring == "on" && !node.console().contains("io_uring is not available");
        assert_eq!(value(&scrape(&node), "emqx_sockets_batched") > 0.0, is_used, "{io_uring}");
    }
}

#[test]
fn reset_connections_end_with_the_same_cause_with_and_without_io_uring() {
    for io_uring in ["on", "off"] {
        let mut node = Node::new();
        node.set("node.io_uring", io_uring);
        node.set("node.shards", "1");
        node.start();
        let mut devices: Vec<Client> = (0..20).map(|n| node.client(&format!("device-{n}"))).collect();
        devices.iter_mut().for_each(|device| _ = device.subscribe("all", 0));
        let mut publisher = node.client("publisher");
        node.signal("STOP");
        publisher.send_publish("all", b"x", 0, false, vec![]);
        devices.into_iter().for_each(Client::reset);
        node.signal("CONT");
        until("all are counted", || node.ctl(&["listeners"]).out.contains("{tcp_closed,20}"));
    }
}

#[test]
fn a_shard_that_many_devices_keep_busy_pauses_unless_that_is_off() {
    let mut fleets = ["on", "off"].map(|coalesces| {
        let mut node = Node::new();
        node.set("node.shards", "1");
        node.set("node.coalesce_wakeups", coalesces);
        node.start();
        let mut devices: Vec<Client> = (0..400).map(|n| node.client(&format!("device-{n}"))).collect();
        // So the node has more work than the sender.
        devices[300..].iter_mut().for_each(|device| _ = device.subscribe("t", 0));
        (node, devices)
    });
    let pauses = |node: &Node| value(&scrape(node), "emqx_sockets_coalesced");
    assert_eq!(pauses(&fleets[0].0), 0.0, "clients that connect are no reason");
    until("the first node pauses", || {
        for (_, devices) in &mut fleets {
            for _ in 0..40 {
                devices.iter_mut().for_each(|device| _ = device.send_publish("t", b"", 0, false, vec![]));
                devices[0].ping();
            }
        }
        pauses(&fleets[0].0) > 0.0
    });
    assert_eq!(pauses(&fleets[1].0), 0.0);
}
