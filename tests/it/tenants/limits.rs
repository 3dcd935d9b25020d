//! The limits and the usage of tenants (decisions/tenants.md#usage-and-limits).

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{add_api_key, add_tenant, add_user, await_user, ctl, device, platform};
use crate::client::{Client, Connect, Level};
use crate::health::has_metric;
use crate::http_api::{API, send};
use crate::live::has_alarm;
use crate::node::{Node, cluster, cluster_with, until, until_within};
use crate::timing::on_a_quiet_machine;

const QUOTA_EXCEEDED: u8 = 0x97;

/// Adds the tenant `acme` with these limits and `bolt` without any. Each has a user of its name.
fn with_tenants(nodes: Vec<Node>, limits: &str) -> Vec<Node> {
    add_tenant(&nodes[0], &format!("acme {limits}"));
    add_tenant(&nodes[0], "bolt");
    add_user(&nodes[0], "acme", "acme");
    add_user(&nodes[0], "bolt", "bolt");
    await_user(&nodes, "bolt");
    nodes
}

fn cluster_in_mode(count: usize, durability: &str) -> Vec<Node> {
    let nodes = cluster_with(count, |node| node.set("mqtt.session_durability", durability));
    if durability == "quorum" {
        crate::quorum::is_healthy(&nodes);
    }
    nodes
}

fn acme(node: &Node, id: &str) -> Connect {
    device(node, "acme", id)
}

fn usage(node: &Node) -> Value {
    platform(node, "GET /api/v4/tenants/acme/usage", "")["data"].take()
}

fn await_usage(nodes: &[Node], field: &str, count: u64) {
    until(&format!("all nodes have {count} {field}"), || nodes.iter().all(|node| usage(node)[field] == count));
}

fn await_limit(node: &Node, limit: &str) {
    until(limit, || has_metric(node, &format!(r#"emqx_tenant_at_limit{{tenant="acme",limit="{limit}"}} 1"#)));
    until("the alarm names the tenant", || has_alarm(node, "tenant_limit/acme"));
}

fn publish_by_api(node: &Node, message: Value) -> bool {
    platform(node, "POST /api/v4/mqtt/publish?_tenant=acme", &message.to_string())["code"] == 0
}

fn gets(client: &mut Client, numbers: std::ops::RangeInclusive<u32>) {
    numbers.for_each(|number| assert_eq!(client.message().text(), number.to_string()));
}

#[test]
fn one_node_admits_exactly_the_limit_of_many_simultaneous_logins() {
    let nodes = with_tenants(cluster(1), "--max-connections 5 --max-sessions 5");
    let node = &nodes[0];
    (0..20).for_each(|n| acme(node, &format!("brief{n}")).open().close());
    let attempts: Vec<_> =
        (0..30).map(|n| acme(node, &format!("c{n}"))).map(|it| std::thread::spawn(|| it.attempt())).collect();
    let mut clients: Vec<Client> = attempts.into_iter().filter_map(|it| it.join().unwrap()).collect();
    assert_eq!(clients.len(), 5);
    assert_eq!([Level::V5, Level::V311].map(|level| acme(node, "more").level(level).refused()), [QUOTA_EXCEEDED, 3]);
    await_limit(node, "max_connections");
    device(node, "bolt", "more").open().close();
    let _again = acme(node, &clients[0].id).open();
    assert_eq!(clients[0].ended(), Some(0x8e));
    ctl(node, "tenants update acme --max-connections none --max-sessions none").ok();
    let _more = acme(node, "more").open();
    assert_eq!(usage(node)["connections"], 6);
    until_within(Duration::from_secs(60), "the alarm ends", || !has_alarm(node, "tenant_limit/acme"));
}

fn connections_and_sessions_count_in_the_cluster(durability: &str) {
    let mut nodes = with_tenants(cluster_in_mode(3, durability), "--max-connections 2 --max-sessions 3");
    acme(&nodes[0], "absent").expiry(600).open().close();
    await_usage(&nodes, "sessions", 1);
    await_usage(&nodes, "connections", 0);
    let (_clean, _kept) = (acme(&nodes[0], "clean").open(), acme(&nodes[1], "kept").expiry(600).open());
    await_usage(&nodes, "connections", 2);
    for node in &nodes {
        assert_eq!(["new", "absent"].map(|id| acme(node, id).expiry(600).refused()), [QUOTA_EXCEEDED; 2]);
    }
    let (_clean, kept) = (acme(&nodes[2], "clean").open(), acme(&nodes[0], "kept").expiry(600).open());
    assert!(kept.present);
    kept.close();

    // Only the sessions are at their limit now. Each node has to report the moves before the sums are final.
    ctl(&nodes[0], "tenants update acme --max-connections none").ok();
    for node in &nodes {
        assert!(publish_by_api(node, json!({"topic": "mark"})));
    }
    await_usage(&nodes, "messages_in", 3);
    await_usage(&nodes, "sessions", 3);
    for n in 0..90 {
        assert_eq!(acme(&nodes[n % 3], &format!("new{n}")).refused(), QUOTA_EXCEEDED, "{n}");
    }
    await_limit(&nodes[1], "max_sessions");
    let back = acme(&nodes[1], "absent").expiry(600).open();
    assert!(back.present);

    nodes[2].kill();
    await_usage(&nodes[..2], "connections", 1);
    until("the session of the lost node is free", || acme(&nodes[0], "new").attempt().is_some());
    nodes[2].start();
    await_usage(&nodes, "sessions", 2);
}

#[test]
fn three_nodes_share_the_limits_of_replicated_sessions() {
    connections_and_sessions_count_in_the_cluster("quorum");
}

#[test]
fn three_nodes_share_the_limits_of_sessions_in_memory() {
    connections_and_sessions_count_in_the_cluster("memory");
}

#[test]
fn an_expired_session_frees_its_place_and_cannot_claim_it_again() {
    let nodes = with_tenants(cluster(1), "--max-sessions 1");
    let first = acme(&nodes[0], "first").expiry(1).open();
    assert_eq!(acme(&nodes[0], "second").refused(), QUOTA_EXCEEDED);
    first.close();
    await_usage(&nodes, "sessions", 0);
    acme(&nodes[0], "second").expiry(600).open().close();
    assert_eq!(acme(&nodes[0], "first").expiry(1).refused(), QUOTA_EXCEEDED);
}

#[test]
fn three_nodes_share_a_rate_and_lose_nothing() {
    let nodes = with_tenants(cluster_in_mode(3, "memory"), "--max-publish-rate 100");
    let began = Instant::now();
    std::thread::scope(|scope| {
        for (n, node) in nodes.iter().enumerate() {
            let (mut publisher, topic) = (acme(node, &format!("p{n}")).open(), format!("t/{n}"));
            let mut subscriber = acme(&nodes[(n + 1) % 3], &format!("s{n}")).open();
            subscriber.subscribe(&topic, 0);
            scope.spawn(move || {
                assert_eq!(publisher.publish_burst(&topic, 1..=600), [0; 600]);
                gets(&mut subscriber, 1..=600);
            });
        }
        await_limit(&nodes[2], "max_publish_rate");
    });
    // Each node may use its bucket, and the whole rate during the lag: 600 messages. Separate limits would take 5 s.
    assert!(began.elapsed() > Duration::from_secs(10), "{:?}", began.elapsed());
    on_a_quiet_machine(began.elapsed(), Duration::from_secs(19));
    await_usage(&nodes, "messages_in", 1_800);
    await_usage(&nodes, "messages_out", 1_800);
}

#[test]
fn a_slowed_client_stays_connected_and_follows_a_new_limit() {
    let nodes = with_tenants(cluster(1), "--max-byte-rate 100");
    let node = &nodes[0];
    let mut subscriber = acme(node, "s").open();
    subscriber.subscribe("t", 0);
    let mut publisher = acme(node, "p").keep_alive(2).open();
    // The first message uses the bytes of 50 minutes.
    publisher.publish("t", &"x".repeat(300_000), 0);
    let large = "x".repeat(200);
    publisher.publish("unread", &large, 0);
    (1..=50).for_each(|number| publisher.publish("t", &number.to_string(), 0));
    assert_eq!(subscriber.message().text().len(), 300_000);
    await_limit(node, "max_byte_rate");
    assert!(!publish_by_api(node, json!({"topic": "t", "payload": large})));
    assert_eq!(device(node, "bolt", "p").open().publish_burst("t", 1..=500), [0x10; 500]);
    // A silent client with a longer keep-alive is the clock.
    assert_eq!(acme(node, "silent").keep_alive(3).open().ended(), Some(0x8d));
    publisher.ping();
    assert_eq!(usage(node)["messages_in"], 1);
    ctl(node, "tenants update acme --max-byte-rate 1MB").ok();
    gets(&mut subscriber, 1..=50);
}

#[test]
fn one_large_message_does_not_stop_the_other_devices_of_its_tenant() {
    let nodes = with_tenants(cluster(1), "--max-byte-rate 1000");
    acme(&nodes[0], "camera").open().publish("t", &"x".repeat(900_000), 1);
    assert!(publish_by_api(&nodes[0], json!({"topic": "t"})));
    assert_eq!(acme(&nodes[0], "pump").open().publish_burst("t", 1..=150), [0x10; 150]);
}

#[test]
fn no_kind_of_message_exceeds_the_retained_bytes() {
    let mut nodes = with_tenants(cluster_with(2, crate::delayed::switch_on), "--max-retained-bytes 20");
    acme(&nodes[1], "first").open().retain("a", "fourteen bytes");
    await_usage(&nodes, "retained_bytes", 15);
    let node = &nodes[0];
    let (mut publisher, mut subscriber) = (acme(node, "p").open(), acme(node, "s").open());
    subscriber.subscribe("b", 1);
    assert_eq!([1, 2].map(|qos| publisher.publish_with("b", "refused", qos, true, vec![])), [QUOTA_EXCEEDED; 2]);
    assert!(!publish_by_api(node, json!({"topic": "b", "payload": "by the API", "retain": true})));
    await_limit(node, "max_retained_bytes");
    publisher.publish_with("b", "at most once", 0, true, vec![]);
    assert_eq!(subscriber.message().text(), "at most once");
    let mut old = acme(node, "old").level(Level::V311).open();
    old.send_publish("b", b"version 3", 1, true, vec![]);
    assert!(matches!(old.packet(), crate::client::Packet::Closed));
    drop(acme(node, "w").will("b", "last will", 1, true).open());
    assert_eq!(subscriber.message().text(), "last will");
    publisher.retain("$delayed/0/b", "delayed");
    assert_eq!(subscriber.message().text(), "delayed");
    assert_eq!(usage(node)["retained_messages"], 1);
    device(node, "bolt", "p").open().retain("b", &"x".repeat(100));

    publisher.retain("b", "fits");
    ctl(node, "tenants update acme --max-retained-bytes 1").ok();
    publisher.retain("a", "less");
    publisher.retain("b", "");
    nodes[0].stop();
    nodes[0].start();
    await_usage(&nodes, "retained_bytes", 5);
}

#[test]
fn a_tenant_leaves_capacity_for_the_delayed_messages_of_others() {
    let nodes = cluster_with(1, |node| {
        crate::delayed::switch_on(node);
        node.set("module.delayed.max_delayed_messages", "8");
    });
    let mut nodes = with_tenants(nodes, "");
    let accepted = |node: &Node, user: &str| {
        let codes = device(node, user, "p").open().publish_burst("$delayed/3600/t", 1..=8);
        codes.into_iter().filter(|code| *code != QUOTA_EXCEEDED).count()
    };
    assert_eq!(acme(&nodes[0], "p").open().publish_burst("$delayed/0/t", 1..=4), [0; 4]);
    until("the first messages are published", || crate::delayed::waiting(&nodes[0]) == 0);
    assert_eq!(accepted(&nodes[0], "acme"), 4);
    nodes[0].stop();
    nodes[0].start();
    assert!(!publish_by_api(&nodes[0], json!({"topic": "$delayed/3600/t"})));
    assert_eq!(["acme", "bolt"].map(|user| accepted(&nodes[0], user)), [0, 2]);
}

fn queues_have_the_limits_of_their_tenant(durability: &str) {
    let mut nodes = with_tenants(cluster_in_mode(1, durability), "--max-queue-messages 3");
    let open = |node: &Node, user: &str, id: &str| device(node, user, id).expiry(600).open();
    for user in ["acme", "bolt"] {
        let mut client = open(&nodes[0], user, "absent");
        client.subscribe("t", 1);
        client.close();
    }
    nodes[0].stop();
    nodes[0].start();
    let node = &nodes[0];
    for (user, first) in [("acme", 8), ("bolt", 1)] {
        device(node, user, "p").open().publish_burst("t", 1..=10);
        let mut client = open(node, user, "absent");
        gets(&mut client, first..=10);
        client.close();
    }

    let mut slow = acme(node, "slow").expiry(600).prop(0x21, vec![0, 1]).open();
    slow.subscribe("t", 1).acknowledge_by_hand();
    let field = |id: &str, name: &str| {
        platform(node, &format!("GET /api/v4/clients/{id}?_tenant=acme"), "")["data"][0][name].take()
    };
    let update = |options: &str, max: u64| {
        ctl(node, &format!("tenants update acme {options}")).ok();
        until("both sessions have the new limit", || {
            ["absent", "slow"].iter().all(|id| field(id, "max_mqueue") == max)
        });
    };
    update("--max-queue-messages 5", 5);
    let mut publisher = acme(node, "p").open();
    publisher.publish_burst("t", 1..=20);
    until("the queue of the connected client is cut", || field("slow", "mqueue_len") == 5);
    let mut client = open(node, "acme", "absent");
    gets(&mut client, 16..=20);
    client.close();

    update("--max-queue-messages 100 --max-queue-bytes 2500", 100);
    (1..=9).for_each(|number| publisher.publish("t", &number.to_string().repeat(1_000), 1));
    assert_eq!(open(node, "acme", "absent").message().text()[..1], *"8");
}

#[test]
fn replicated_queues_have_the_limits_of_their_tenant() {
    queues_have_the_limits_of_their_tenant("quorum");
}

#[test]
fn local_queues_have_the_limits_of_their_tenant() {
    queues_have_the_limits_of_their_tenant("local");
}

#[test]
fn a_tenant_reads_only_its_own_usage_and_a_new_one_inherits_none() {
    let nodes = with_tenants(cluster(2), "");
    let mut client = acme(&nodes[1], "c").open();
    client.subscribe("t", 0).publish("t", "12345", 0);
    assert_eq!(client.message().text(), "12345");
    for (field, count) in [("subscriptions", 1), ("messages_out", 1), ("bytes_in", 11)] {
        await_usage(&nodes, field, count);
    }
    until("the history has a sample", || usage(&nodes[0])["history"].as_array().unwrap().len() > 1);
    assert!(has_metric(&nodes[1], r#"emqx_tenant_messages_in{tenant="acme"} 1"#));
    let key = add_api_key(&nodes[0], "acme", "key", "viewer");
    let get = |path: &str| send(&nodes[0], API, &key, &format!("GET /api/v4/{path}"), "").body;
    let file = get("tenant_usage?format=csv");
    let [header, row] = file.lines().collect::<Vec<_>>()[..] else { panic!("{file}") };
    assert!(header.starts_with("name,connections,sessions,") && row.starts_with("acme,1,1,1,0,0,1,1,11,"), "{file}");
    assert!(get("tenants/acme/usage?format=csv").starts_with("time,connections,"));
    assert_eq!(get("tenants/bolt/usage"), get("tenants/none/usage"));
    assert!(get("tenant_usage?format=xml").contains("json or csv"));

    platform(&nodes[0], "DELETE /api/v4/tenants/acme?yes=true", "");
    until("the name is free", || platform(&nodes[0], "POST /api/v4/tenants", r#"{"name":"acme"}"#)["code"] == 0);
    await_usage(&nodes, "messages_in", 0);
}

#[test]
fn labels_and_alarms_do_not_grow_with_the_tenants() {
    let nodes = cluster(1);
    let post = |path: &str, body: Value| {
        crate::alarms::request(&nodes[0], "POST", &format!("/api/v4/{path}"), &body.to_string())
    };
    let publish = |n: u32, retain: bool| {
        post(&format!("mqtt/publish?_tenant=t{n}"), json!({"topic": "t", "payload": "x", "retain": retain}))
    };
    for n in 0..110 {
        post("tenants", json!({"name": format!("t{n}"), "limits": {"max_retained_bytes": 1}}));
        publish(n, false);
    }
    until("ten tenants share a label", || has_metric(&nodes[0], r#"emqx_tenant_messages_in{tenant="_other"} 10"#));
    (0..40).for_each(|n| drop(publish(n, true)));
    until("the last one is at its limit", || {
        platform(&nodes[0], "GET /api/v4/tenants/t39/usage", "")["data"]["at_limit"] == json!(["max_retained_bytes"])
    });
    assert_eq!(nodes[0].json(&["alarms", "list"]).to_string().matches("tenant_limit/").count(), 32);
}

#[test]
fn an_idle_tenant_gets_back_the_places_of_a_failed_node() {
    let mut nodes = with_tenants(cluster_in_mode(2, "memory"), "--max-connections 1");
    let mut client = acme(&nodes[1], "first").open();
    client.publish("t", "x", 1);
    await_usage(&nodes, "messages_in", 1);
    until("the rate decays", || usage(&nodes[0])["publish_rate"] == 0.0);
    nodes[1].kill();
    await_usage(&nodes[..1], "connections", 0);
    acme(&nodes[0], "second").open().ping();
}
