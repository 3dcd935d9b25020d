//! Many clients that send at the same moment, so that a shard reads and writes in batches.

use crate::client::Client;
use crate::node::Node;

const PAIRS: usize = 100;

#[test]
fn each_device_of_a_fleet_reaches_its_subscriber_with_and_without_io_uring() {
    for io_uring in ["on", "off"] {
        let mut node = Node::new();
        node.set("node.io_uring", io_uring);
        node.start();
        let pair = |n| {
            let mut subscriber = node.client(&format!("subscriber-{n}"));
            subscriber.subscribe(&format!("device/{n}"), 1);
            (node.client(&format!("device-{n}")), subscriber)
        };
        let mut pairs: Vec<(Client, Client)> = (0..PAIRS).map(pair).collect();
        // The lengths are on both sides of the room that a batch has for a read and for a write.
        let payload = |round: usize, n: usize| {
            format!("{round}-{n}-{}", "x".repeat([0, 0, 0, 2_030, 9_000][(round + n) % 5]))
        };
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
    }
}
