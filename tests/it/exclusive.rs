//! Tests of exclusive filters (`$exclusive/…`), which one client of the cluster holds.

use std::time::{Duration, Instant};

use crate::client::{Client, Connect, Level, Packet};
use crate::node::{Node, cluster_with, sessions_of_4_4, until};
use crate::timing::on_a_quiet_machine;

/// Quota exceeded.
const TAKEN: u8 = 0x97;

fn exclusive(node: &Node) {
    node.set("mqtt.exclusive_subscription", "true");
}

fn alone() -> Node {
    let mut node = Node::new();
    exclusive(&node);
    node.start();
    node
}

fn ask(client: &mut Client, filter: &str) -> u8 {
    client.subscribe_code(filter, 1, vec![])
}

/// Subscribes until the filter is free.
fn subscribe_when_free(client: &mut Client, filter: &str) {
    until("the filter is free", || match ask(client, filter) {
        1 => true,
        TAKEN => false,
        code => panic!("SUBACK {code:#x}"),
    });
}

#[test]
fn only_one_client_of_a_node_holds_an_exclusive_filter() {
    let node = alone();
    let (mut a, mut b) = (node.client("a"), node.client("b"));
    let mut old = node.connect("old").level(Level::V311).open();
    assert_eq!(ask(&mut a, "$exclusive/t/1"), 1);
    assert_eq!(ask(&mut b, "$exclusive/t/1"), TAKEN);
    assert_eq!(ask(&mut old, "$exclusive/t/1"), 0x80);
    // The holder may subscribe again, and others may subscribe to the plain filter.
    assert_eq!(ask(&mut a, "$exclusive/t/1"), 1);
    assert_eq!(ask(&mut b, "t/1"), 1);
    b.publish("t/1", "x", 1);
    assert_eq!(a.message().line(), "t/1 x");
    assert_eq!(b.message().line(), "t/1 x");
    assert_eq!(node.ctl(&["subscriptions", "show", "a"]).ok(), "a -> t/1");
    a.unsubscribe("$exclusive/t/1");
    subscribe_when_free(&mut old, "$exclusive/t/1");
    // A session that ends with its connection releases the filter.
    old.close();
    subscribe_when_free(&mut b, "$exclusive/t/1");
}

#[test]
fn only_one_client_of_all_shards_holds_an_exclusive_filter() {
    let mut node = Node::new();
    exclusive(&node);
    node.set("node.shards", "2");
    node.start();
    let mut clients: Vec<Client> = (0..8).map(|n| node.client(&format!("c{n}"))).collect();
    for turn in 0..10 {
        let filter = format!("$exclusive/t/{turn}");
        let ids: Vec<u16> = clients.iter_mut().map(|c| c.send_subscribe(&[&filter], 1, vec![])).collect();
        let codes: Vec<u8> = clients.iter_mut().zip(ids).map(|(c, id)| c.suback(id)[0]).collect();
        assert_eq!(codes.iter().filter(|code| **code == 1).count(), 1, "{codes:?}");
    }
}

#[test]
fn an_exclusive_filter_is_invalid_if_the_zone_does_not_allow_it() {
    let mut node = Node::new();
    node.set("listener.tcp.other", &format!("127.0.0.1:{}", node.port(6)));
    node.set("listener.tcp.other.zone", "other");
    node.set("zone.other.exclusive_subscription", "true");
    node.start();
    assert_eq!(ask(&mut node.client("a"), "$exclusive/t"), 0x8F);
    assert_eq!(ask(&mut node.connect("old").level(Level::V311).open(), "$exclusive/t"), 0x80);
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], node.port(6)));
    assert_eq!(ask(&mut Connect::new(address, "b").open(), "$exclusive/t"), 1);
}

/// Such a filter is invalid, and an invalid filter ends the connection.
#[test]
fn a_shared_filter_cannot_be_exclusive() {
    let node = alone();
    for filter in ["$exclusive/$share/g/t", "$exclusive/$queue/t", "$share/g/$exclusive/t", "$exclusive/"] {
        let mut client = node.client("a");
        client.send_subscribe(&[filter], 1, vec![]);
        assert_eq!(client.ended(), Some(0x8F), "{filter}");
    }
}

#[test]
fn one_suback_answers_all_filters_in_order_and_before_later_packets() {
    let node = alone();
    let (mut a, mut b) = (node.client("a"), node.client("b"));
    assert_eq!(ask(&mut b, "$exclusive/taken"), 1);
    let id = a.send_subscribe(&["$exclusive/x", "plain", "$exclusive/taken", "$exclusive/x"], 1, vec![]);
    // A PINGREQ follows before the answer arrives.
    a.send_raw(&[0xc0, 0]);
    assert_eq!(a.suback(id), [1, 1, TAKEN, 1]);
    assert!(matches!(a.packet(), Packet::Pingresp));
}

#[test]
fn the_right_to_subscribe_applies_to_exclusive_filters() {
    let mut node = Node::new();
    exclusive(&node);
    node.start();
    node.ctl(&["acl", "add", "clientid", "a", "secret/#", "sub", "deny"]).ok();
    assert_eq!(ask(&mut node.client("a"), "$exclusive/secret/1"), 0x87);
    assert_eq!(ask(&mut node.client("b"), "$exclusive/secret/1"), 1);
}

#[test]
fn only_one_client_of_the_cluster_holds_an_exclusive_filter() {
    let nodes = cluster_with(3, exclusive);
    let mut clients: Vec<Client> = nodes.iter().enumerate().map(|(n, node)| node.client(&format!("c{n}"))).collect();
    for holder in 0..3 {
        subscribe_when_free(&mut clients[holder], "$exclusive/t");
        for other in (0..3).filter(|other| *other != holder) {
            assert_eq!(ask(&mut clients[other], "$exclusive/t"), TAKEN);
        }
        // UNSUBSCRIBE and the end of a session without expiry release the filter.
        let next = (holder + 1) % 3;
        clients[holder].unsubscribe("$exclusive/t");
        subscribe_when_free(&mut clients[next], "$exclusive/t");
        assert_eq!(ask(&mut clients[holder], "$exclusive/t"), TAKEN);
        let new = nodes[next].client(&format!("d{next}"));
        std::mem::replace(&mut clients[next], new).close();
    }
}

#[test]
fn one_of_two_simultaneous_requests_on_two_nodes_succeeds() {
    let nodes = cluster_with(3, exclusive);
    let mut clients = [nodes[0].client("a"), nodes[1].client("b")];
    let mut wins = [0, 0];
    for turn in 0..200 {
        let filter = format!("$exclusive/t/{turn}");
        // The clients take turns in being the first.
        let order = if turn % 2 == 0 { [0, 1] } else { [1, 0] };
        let mut ids = [0; 2];
        for n in order {
            ids[n] = clients[n].send_subscribe(&[&filter], 1, vec![]);
        }
        let got = [0, 1].map(|n| clients[n].suback(ids[n])[0]);
        assert!(matches!(got, [1, TAKEN] | [TAKEN, 1]), "turn {turn}: {got:x?}");
        wins[usize::from(got[1] == 1)] += 1;
        clients[usize::from(got[1] == 1)].unsubscribe(&filter);
    }
    // Both can get the same filter again and again.
    for turn in 0..50 {
        let n = turn % 2;
        subscribe_when_free(&mut clients[n], "$exclusive/one");
        assert_eq!(ask(&mut clients[1 - n], "$exclusive/one"), TAKEN);
        clients[n].unsubscribe("$exclusive/one");
    }
    assert_eq!(wins[0] + wins[1], 200);
}

#[test]
fn an_offline_session_keeps_its_exclusive_filter_also_when_it_moves() {
    let nodes = cluster_with(2, |node| {
        sessions_of_4_4(node);
        exclusive(node);
    });
    let mut other = nodes[1].client("other");
    let mut kept = nodes[0].connect("kept").expiry(600).open();
    assert_eq!(ask(&mut kept, "$exclusive/t"), 1);
    kept.close();
    assert_eq!(ask(&mut other, "$exclusive/t"), TAKEN);
    // The session moves to another node.
    let mut kept = nodes[1].connect("kept").expiry(600).open();
    assert!(kept.present);
    assert_eq!(ask(&mut other, "$exclusive/t"), TAKEN);
    assert_eq!(ask(&mut kept, "$exclusive/t"), 1);
    until("the old node has forgotten the session", || !nodes[0].ctl(&["subscriptions", "list"]).out.contains("kept"));
    assert_eq!(ask(&mut other, "$exclusive/t"), TAKEN);
    other.publish("t", "x", 1);
    assert_eq!(kept.message().line(), "t x");
    kept.close();
    let short = nodes[1].connect("kept").expiry(1).open();
    assert!(short.present);
    drop(short);
    subscribe_when_free(&mut other, "$exclusive/t");
}

#[test]
fn the_loss_of_a_node_releases_the_exclusive_filters_of_its_clients() {
    let mut nodes = cluster_with(3, exclusive);
    let mut other = nodes[1].client("other");
    let mut kept = nodes[0].connect("kept").expiry(600).open();
    let mut forced = nodes[2].client("forced");
    assert_eq!(ask(&mut kept, "$exclusive/a"), 1);
    assert_eq!(ask(&mut forced, "$exclusive/b"), 1);
    for filter in ["$exclusive/a", "$exclusive/b"] {
        assert_eq!(ask(&mut other, filter), TAKEN);
    }
    nodes[0].kill();
    subscribe_when_free(&mut other, "$exclusive/a");
    let name = nodes[2].name.clone();
    nodes[1].ctl(&["cluster", "force-leave", &name]).ok();
    subscribe_when_free(&mut other, "$exclusive/b");
    // The killed node returns without data, and learns that both filters are taken.
    nodes[0].start();
    nodes[1].sees(&[&nodes[0], &nodes[1]], &[]);
    let mut again = nodes[0].client("again");
    until("the node that came back knows of it", || ask(&mut again, "$exclusive/a") == TAKEN);
    assert_eq!(ask(&mut again, "$exclusive/b"), TAKEN);
    assert_eq!(ask(&mut other, "$exclusive/a"), 1);
}

/// A stopped process is silent, which the other node takes for a network split. Without autoheal the split lasts until an
/// operator ends it.
#[test]
fn after_a_network_split_the_later_of_two_exclusive_subscriptions_ends() {
    let nodes = cluster_with(2, |node| {
        exclusive(node);
        node.set("cluster.autoheal", "off");
    });
    let (mut a, mut b) = (nodes[0].client("a"), nodes[1].client("b"));
    assert_eq!(ask(&mut b, "$exclusive/before"), 1);
    nodes[1].signal("STOP");
    // A client waits for a silent peer until that counts as down, but at most 3 s.
    let asked = Instant::now();
    assert!(matches!(ask(&mut a, "$exclusive/silent"), 1 | TAKEN));
    on_a_quiet_machine(asked.elapsed(), Duration::from_secs(5));
    a.unsubscribe("$exclusive/silent");
    nodes[0].sees(&[&nodes[0]], &[&nodes[1]]);
    nodes[1].signal("CONT");
    nodes[1].sees(&[&nodes[1]], &[&nodes[0]]);
    // The two nodes do not wait for each other any more.
    for filter in ["$exclusive/t", "$exclusive/before"] {
        assert_eq!(ask(&mut a, filter), 1);
    }
    assert_eq!(ask(&mut b, "$exclusive/t"), 1);
    nodes[0].ctl(&["cluster", "heal"]).ok();
    until("one holder is left of each", || {
        let out = |n: usize| nodes[n].ctl(&["subscriptions", "list"]).out;
        out(0) == "a -> t\n" && out(1) == "b -> before\n"
    });
    for (node, client, filter) in [(0, "a", "before"), (1, "b", "t")] {
        nodes[node].logs("this one's subscription ends");
        let said = nodes[node].console();
        let line = said.lines().find(|line| line.contains("this one's subscription ends"));
        let line = line.unwrap_or_else(|| panic!("not logged: {said}"));
        assert!(line.contains(&format!("client={client} filter={filter}")), "{line}");
    }
    assert_eq!(ask(&mut a, "$exclusive/before"), TAKEN);
    assert_eq!(ask(&mut b, "$exclusive/t"), TAKEN);
    b.publish("t", "x", 1);
    assert_eq!(a.message().line(), "t x");
}
