//! Zones, for clients that are connected and for absent sessions.

use std::ops::RangeInclusive;

use super::{has_alarm, reload, set, started};
use crate::client::{Client, Level, prop};
use crate::http_api::{API, send};
use crate::node::{Node, until};

const IN_MEMORY: &str = "mqtt.session_durability = memory";

fn shown(node: &Node, client: &str, field: &str) -> u64 {
    node.json(&["clients", "show", client])[field].as_u64().unwrap()
}

/// Leaves a persistent session with a subscription.
fn leave(node: &Node, id: &str, filter: &str) {
    let mut client = node.connect(id).expiry(600).open();
    client.subscribe(filter, 1);
    client.close();
}

fn gets(client: &mut Client, numbers: RangeInclusive<u32>) {
    numbers.for_each(|number| assert_eq!(client.message().text(), number.to_string()));
}

fn is_accepted(client: &mut Client) -> bool {
    client.publish_with("t", "", 1, false, vec![]) < 0x80
}

#[test]
fn connected_clients_get_new_limits_except_those_of_their_connack() {
    let node = started("");
    let (mut told, mut untold) = (node.client("told"), node.connect("untold").level(Level::V311).open());
    reload(&node, "mqtt.max_packet_size = 1KB\nmqtt.max_qos_allowed = 1\nmqtt.wildcard_subscription = false");
    // The values of the CONNACK also outlast a second change.
    reload(&node, "zone.external.max_subscriptions = 1\nmqtt.max_topic_levels = 2");
    let large = "x".repeat(2_000);
    told.subscribe("a/+", 2).publish("t", &large, 2);
    assert_eq!(told.subscribe_code("b", 0, vec![]), 0x97);
    told.send_publish("a/b/c", b"", 0, false, vec![]);
    assert_eq!(told.ended(), Some(0x90));

    assert_eq!(untold.subscribe_code("a/+", 0, vec![]), 0x80);
    untold.send_publish("t", large.as_bytes(), 0, false, vec![]);
    assert_eq!(untold.ended(), None);
    assert!(node.client("new").connack.contains(&(prop::PACKET_SIZE_MAX, prop::u32(1024))));
}

#[test]
fn a_window_grows_up_to_the_receive_maximum_of_its_client_and_keeps_the_order() {
    let node = started(&format!("{IN_MEMORY}\nzone.external.max_inflight = 3"));
    let connect = || {
        let mut client = node.connect("slow").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(5)).open();
        client.acknowledge_by_hand();
        client
    };
    let mut slow = connect();
    slow.subscribe("t", 1);
    node.client("source").publish_burst("t", 1..=9);
    gets(&mut slow, 1..=3);
    set(&node, "zone.external.max_inflight", "1");
    assert_eq!(shown(&node, "slow", "max_inflight"), 1);
    // Two messages of the first connection now wait for their repetition.
    let mut slow = connect();
    gets(&mut slow, 1..=1);
    set(&node, "zone.external.max_inflight", "100");
    gets(&mut slow, 2..=5);
    assert_eq!(shown(&node, "slow", "inflight"), 5);
}

#[test]
fn a_queue_above_a_lowered_limit_keeps_its_size_and_reports_each_drop() {
    for (key, low) in [("max_mqueue_len", "2"), ("max_mqueue_bytes", "1")] {
        let node = started(&format!("{IN_MEMORY}\nnode.shards = 1\nzone.external.{key} = {low}"));
        let (key, mut source) = (format!("zone.external.{key}"), node.client("source"));
        leave(&node, "absent", "t");
        set(&node, &key, "0");
        source.publish_burst("t", 1..=8);
        set(&node, &key, low);
        assert_eq!(shown(&node, "absent", "mqueue_len"), 8);
        source.publish("t", "9", 1);
        until("the drop is reported", || has_alarm(&node, "messages_dropped/queue_full"));
        gets(&mut node.connect("absent").expiry(600).open(), 2..=9);
    }
}

#[test]
fn a_replicated_session_takes_a_queue_limit_unless_its_client_is_connected() {
    let node = started("");
    leave(&node, "absent", "t");
    let mut connected = node.connect("connected").expiry(600).open();
    connected.subscribe("t", 1);
    reload(&node, "zone.external.max_mqueue_len = 2\nzone.external.max_subscriptions = 1");
    assert_eq!(connected.subscribe_code("u", 0, vec![]), 0x97);
    until("the absent session has the limit", || shown(&node, "absent", "max_mqueue") == 2);
    node.client("source").publish_burst("t", 1..=60);
    gets(&mut connected, 1..=60);
    gets(&mut node.connect("absent").expiry(600).open(), 59..=60);
}

#[test]
fn new_priorities_keep_the_order_of_a_topic() {
    let node = started("mqtt.session_durability = memory\nzone.external.mqueue_priorities = t=1");
    let mut source = node.client("source");
    leave(&node, "absent", "t");
    source.publish_burst("t", 1..=3);
    reload(&node, "zone.external.mqueue_priorities = t=9");
    source.publish_burst("t", 4..=6);
    gets(&mut node.connect("absent").expiry(600).open(), 1..=6);
}

#[test]
fn quotas_and_rate_limits_follow_unless_an_operator_has_set_those_of_the_client() {
    let node = started("");
    let (mut usual, mut special) = (node.client("usual"), node.client("special"));
    for (path, key) in [("quota", "conn_messages_routing"), ("ratelimit", "conn_messages_in")] {
        let request = format!("POST /api/v4/clients/special/{path}");
        let answer = send(&node, API, "admin:public", &request, &format!(r#"{{"{key}": "100,1h"}}"#));
        assert_eq!(answer.json()["code"], 0);
    }
    for (key, is_for_all) in [("conn_messages_routing", false), ("overall_messages_routing", true)] {
        let key = format!("zone.external.quota.{key}");
        set(&node, &key, "1,1h");
        assert!(is_accepted(&mut usual));
        // Another change does not refill the bucket.
        set(&node, "zone.external.strict_mode", &(!is_for_all).to_string());
        assert!(!is_accepted(&mut usual));
        assert_eq!([is_accepted(&mut special), is_accepted(&mut special)], [!is_for_all; 2]);
        node.ctl(&["conf", "unset", &key]).ok();
        assert!(is_accepted(&mut usual));
    }

    set(&node, "zone.external.rate_limit.conn_messages_in", "1,1h");
    usual.publish_burst("t", 1..=2);
    special.subscribe("paused", 0);
    usual.send_publish("paused", b"late", 0, false, vec![]);
    special.publish_burst("t", 1..=9);
    special.publish("paused", "early", 0);
    assert_eq!(special.message().text(), "early");
    set(&node, "zone.external.rate_limit.conn_messages_in", "1000,1s");
    assert_eq!(special.message().text(), "late");
}

#[test]
fn rules_for_logins_apply_to_new_connections_only() {
    let node = started("");
    let mut early = node.client("early");
    reload(&node, "zone.external.enable_flapping_detect = on\nzone.external.mountpoint = site/");
    set(&node, "flapping_detect_policy", "2, 1h, 1h");
    early.subscribe("site/t", 0);
    node.client("late").publish("t", "mounted", 1);
    assert_eq!(early.message().line(), "site/t mounted");
    assert_eq!(node.connect("late").refused(), 0x8a);
    set(&node, "allow_anonymous", "false");
    assert_eq!(node.connect("stranger").refused(), 0x87);
    early.ping();
}

#[test]
fn clients_follow_their_listener_into_a_new_zone_with_its_acl() {
    let mut node = Node::new();
    std::fs::write(node.root.join("etc/acl.conf"), "{allow, all, pubsub, [\"open\"]}.\n").unwrap();
    let mut client = node.start().client("device");
    assert!(is_accepted(client.subscribe("open", 0).subscribe("other", 0)));
    reload(&node, "zone.new.enable_acl = on\nzone.new.acl_nomatch = deny\nlistener.tcp.external.zone = new");
    assert!(!is_accepted(&mut client));
    assert_eq!(node.json(&["clients", "show", "device"])["zone"], "new");
    until("one subscription ends", || shown(&node, "device", "subscriptions_cnt") == 1);
    set(&node, "zone.new.acl_nomatch", "allow");
    assert!(is_accepted(&mut client));

    let cached = || send(&node, API, "admin:public", "GET /api/v4/clients/device/acl_cache", "").json();
    reload(&node, "acl_cache_max_size = 1");
    set(&node, "zone.new.acl_nomatch", "deny");
    client.publish("open", "", 1);
    assert!(!is_accepted(&mut client));
    assert_eq!(cached()["data"].as_array().unwrap().len(), 1);
}

#[test]
fn a_change_reaches_more_clients_than_a_shard_visits_in_one_turn() {
    let mut node = Node::new();
    node.line(&format!("{IN_MEMORY}\nnode.shards = 1\nlistener.tcp.external.max_conn_rate = 0"));
    std::fs::write(node.root.join("etc/acl.conf"), "{allow, all, pubsub, [\"open\"]}.\n").unwrap();
    node.start();
    let connect = |n| node.connect(&format!("connected-{n}")).keep_alive(0).open();
    let mut connected: Vec<Client> = (0..520).map(connect).collect();
    (0..520).for_each(|n| leave(&node, &format!("absent-{n}"), "t"));
    reload(&node, "zone.external.max_mqueue_len = 7\nacl_nomatch = deny");
    let all = send(&node, API, "admin:public", "GET /api/v4/clients", "").json();
    assert_eq!(all["data"].as_array().unwrap().iter().filter(|it| it["max_mqueue"] == 7).count(), 1_040);
    node.routes_nowhere("t");
    connected.iter_mut().for_each(Client::ping);
}
