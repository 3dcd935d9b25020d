//! Tests of persistent sessions, on one node and across nodes.

use std::time::Duration;

use crate::client::{Level, Packet, prop};
use crate::node::{Node, cluster, cluster_with, sessions_of_4_4, until};
use crate::wire::Wire;

/// Starts a cluster with the shipped settings, and then one with sessions in memory.
fn both_modes(count: usize) -> impl Iterator<Item = Vec<Node>> {
    let modes: [fn(&Node); 2] = [|_| {}, sessions_of_4_4];
    modes.into_iter().map(move |mode| cluster_with(count, mode))
}

#[test]
fn the_shipped_settings_keep_a_long_queue_through_a_crash() {
    let mut node = Node::new();
    node.start().connect("device").expiry(600).open().subscribe("t", 1);
    let mut publisher = node.client("publisher");
    (0..30).for_each(|n| {
        publisher.publish_burst("t", n * 50 + 1..=n * 50 + 50);
    });
    node.kill();
    let mut device = node.start().connect("device").expiry(600).open();
    (1..=1500).for_each(|n| assert_eq!(device.message().text(), n.to_string()));
}

/// [MQTT-4.1.0-2]
#[test]
fn a_session_ends_after_its_expiry_interval() {
    for node in both_modes(1).flatten() {
        let mut client = node.connect("short").expiry(1).open();
        client.subscribe("t", 1);
        drop(client);
        until("the session has ended", || node.ctl(&["subscriptions", "show", "short"]).code == 1);
        // A replicated session is not listed either while its disconnect is being written.
        until("no replica has it", || {
            node.json(&["durable", "status"])["nodes"][0]["replica"]["sessions"].as_u64().unwrap_or(0) == 0
        });
        assert!(!node.connect("short").expiry(1).open().present);
    }
}

/// [MQTT-3.2.2-16]
#[test]
fn a_client_without_a_client_id_is_told_the_user_name_that_replaces_it() {
    let mut node = Node::new();
    node.set("zone.external.use_username_as_clientid", "true");
    node.start();
    let connect = "10 * 'MQTT' 05 82 003c {}";
    for (id, is_told) in [("", true), ("bob", false)] {
        let mut wire = Wire::greet(node.mqtt(), connect, id, "'ann'");
        let connack = wire.packet();
        let told = connack.windows(6).any(|six| six == b"\x12\0\x03ann");
        assert_eq!((connack[3], told), (0, is_told), "{id:?}: {connack:?}");
        node.ctl(&["clients", "show", "ann"]).has("connected=true");
    }
    // An empty user name is not a valid client id, and the node does not use the client id of the CONNECT instead.
    Wire::greet(node.mqtt(), connect, "bob", "''").gets("20 * 00 85 {}").ends();
}

#[test]
fn the_second_connection_of_a_client_id_takes_over_the_session() {
    let nodes = cluster(2);
    // On the same node, and on another one. A client of 5.0 gets a DISCONNECT, a client of 3.1.1 does not.
    for (first, second) in [(0, 0), (0, 1), (1, 0)] {
        for (level, code) in [(Level::V5, Some(0x8e)), (Level::V311, None)] {
            let mut old = nodes[first].connect("one").level(level).open();
            let mut new = nodes[second].connect("one").level(level).open();
            assert_eq!(old.ended(), code, "{level:?} {first} -> {second}");
            new.ping();
            new.close();
        }
    }
}

#[test]
fn a_take_over_across_nodes_keeps_the_queue_in_order() {
    for nodes in both_modes(2) {
        let mut client = nodes[0].connect("roamer").expiry(600).open();
        client.subscribe("t/#", 2);
        nodes[1].routes("t/#", &nodes[0]);
        client.close();
        let mut publisher = nodes[1].client("publisher");
        for i in 0..20 {
            publisher.publish("t/1", &i.to_string(), 1 + i % 2);
        }
        let mut client = nodes[1].connect("roamer").expiry(600).open();
        assert!(client.present);
        for i in 0..20 {
            assert_eq!(client.message().text(), i.to_string());
        }
        // The routes moved with it.
        nodes[0].routes("t/#", &nodes[1]);
        until("the old route is gone", || {
            !nodes[0].ctl(&["routes", "list"]).out.contains(&format!("t/# -> {}", nodes[0].name))
        });
        publisher.publish("t/2", "after", 1);
        assert_eq!(client.message().line(), "t/2 after");
        nodes[0].client("another").publish("t/3", "from the old node", 1);
        assert_eq!(client.message().line(), "t/3 from the old node");
    }
}

#[test]
fn a_take_over_across_nodes_keeps_messages_in_flight() {
    for nodes in both_modes(2) {
        let mut client = nodes[0].connect("roamer").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(3)).open();
        client.acknowledge_by_hand();
        client.subscribe("t", 2);
        let mut publisher = nodes[0].client("publisher");
        for i in 0..6 {
            publisher.publish("t", &i.to_string(), 2);
        }
        // Three messages are in flight. The first is acknowledged with PUBREC, the others are not.
        let ids: Vec<u16> = (0..3)
            .map(|i| {
                let got = client.message();
                assert_eq!(got.text(), i.to_string());
                got.id
            })
            .collect();
        client.ack(0x50, ids[0]);
        match client.packet() {
            Packet::Pubrel { id, .. } => assert_eq!(id, ids[0]),
            other => panic!("{other:?} instead of PUBREL"),
        }
        let mut client2 = nodes[1].connect("roamer").expiry(600).open();
        assert_eq!(client.ended(), Some(0x8e));
        assert!(client2.present);
        // Unacknowledged messages arrive again with the same packet id, then the others. PUBREL is repeated. [MQTT-4.4.0-1]
        let (mut seen, mut released) = (vec![], vec![]);
        while seen.len() < 5 || released.is_empty() {
            match client2.packet() {
                Packet::Publish(p) => seen.push((p.text(), p.dup, p.id)),
                Packet::Pubrel { id, .. } if id == ids[0] => released.push(id),
                Packet::Pubrel { .. } => {}
                other => panic!("{other:?}"),
            }
        }
        let texts: Vec<&str> = seen.iter().map(|(t, _, _)| t.as_str()).collect();
        assert_eq!(texts, ["1", "2", "3", "4", "5"]);
        assert_eq!((seen[0].1, seen[0].2), (true, ids[1]));
        assert_eq!((seen[1].1, seen[1].2), (true, ids[2]));
        assert!(!seen[2].1, "a message that was only queued is no duplicate");
    }
}

#[test]
fn an_exchange_of_qos_2_continues_after_the_publisher_has_moved() {
    for nodes in both_modes(2) {
        let mut listener = nodes[0].client("listener");
        listener.subscribe("t", 2);
        nodes[1].routes("t", &nodes[0]);
        let mut publisher = nodes[0].connect("mover").expiry(600).open();
        let id = publisher.send_publish("t", b"once", 2, false, vec![]);
        assert!(matches!(publisher.packet(), Packet::Pubrec { id: i, .. } if i == id));
        drop(publisher);
        let mut publisher = nodes[1].connect("mover").expiry(600).open();
        assert!(publisher.present);
        // The same packet id means the same message. It is acknowledged, but not delivered again.
        let mut again = vec![0x3c, 10, 0, 1, b't'];
        again.extend(id.to_be_bytes());
        again.push(0);
        again.extend(b"once");
        publisher.send_raw(&again);
        assert!(matches!(publisher.packet(), Packet::Pubrec { id: i, .. } if i == id));
        publisher.ack(0x62, id);
        assert!(matches!(publisher.packet(), Packet::Pubcomp { id: i, .. } if i == id));
        publisher.send_publish("t", b"end", 0, false, vec![]);
        assert_eq!(listener.lines_until("end"), ["t once"]);
    }
}

#[test]
fn a_clean_start_on_another_node_ends_the_session() {
    for nodes in both_modes(2) {
        let mut client = nodes[0].connect("one").expiry(600).open();
        client.subscribe("t", 1);
        nodes[1].routes("t", &nodes[0]);
        let mut fresh = nodes[1].client("one");
        assert!(!fresh.present);
        assert_eq!(client.ended(), Some(0x8e));
        nodes[1].routes_nowhere("t");
        until("the old node has no such client", || nodes[0].ctl(&["clients", "show", "one"]).code == 1);
        fresh.ping();
    }
}

#[test]
fn the_session_of_a_killed_node_is_lost() {
    let mut nodes = cluster_with(2, sessions_of_4_4);
    let mut client = nodes[0].connect("orphan").expiry(600).open();
    client.subscribe("t", 1);
    nodes[1].routes("t", &nodes[0]);
    nodes[0].kill();
    nodes[1].routes_nowhere("t");
    let client = nodes[1].connect("orphan").expiry(600).open();
    assert!(!client.present);
    client.close();
}

#[test]
fn messages_wait_while_the_receive_window_is_full() {
    let mut node = Node::new();
    node.start();
    let mut client = node.connect("narrow").prop(prop::RECEIVE_MAX, prop::u16(2)).open();
    client.acknowledge_by_hand();
    client.subscribe("t", 1);
    let mut publisher = node.client("publisher");
    for i in 0..5 {
        publisher.publish("t", &i.to_string(), 1);
    }
    let (one, two) = (client.message(), client.message());
    assert_eq!((one.text(), two.text()), ("0".into(), "1".into()));
    assert_eq!(client.message_within(Duration::from_millis(100)), None);
    client.ack(0x40, one.id);
    assert_eq!(client.message().text(), "2");
    client.ack(0x40, two.id);
    assert_eq!(client.message().text(), "3");
}

#[test]
fn a_client_without_a_client_id_gets_one_from_the_server() {
    let mut node = Node::new();
    node.start();
    let client = node.connect("").open();
    assert!(client.connack.iter().any(|(id, v)| *id == 0x12 && v.len() > 2), "{:?}", client.connack);
    let mut old = node.connect("").level(Level::V311).open();
    old.ping();
    let (_, answer) = node.connect("").level(Level::V311).keep().answer();
    assert!(matches!(answer, Packet::Connack { code: 2, .. }), "{answer:?}");
}
