//! One tenant exhausts each shared budget in turn, while another one does random operations (decisions/tenants.md#a-shortage-falls-on-one-tenant).
//! `SEED=7` gives other ones.

use std::time::Duration;

use serde_json::json;

use super::seeded::Random;
use super::{add_tenant, add_user, ctl, device};
use crate::client::Client;
use crate::live::has_alarm;
use crate::node::{Node, until, until_within};
use crate::rules::data;
use crate::rules::receiver::Receiver;

const QUOTA_EXCEEDED: u8 = 0x97;
/// The flood goes on for this many steps after it was first cut or refused.
const STEPS_IN_SHORTAGE: usize = 150;

fn started(lines: &str) -> Node {
    let mut node = Node::new();
    crate::delayed::switch_on(&node);
    node.line(&format!("mqtt.session_durability = quorum\nzone.external.max_mqueue_len = 0\n{lines}"));
    node.start();
    for name in ["acme", "bolt"] {
        add_tenant(&node, name);
        add_user(&node, name, name);
    }
    node
}

fn absent(node: &Node, tenant: &str, id: &str, filter: &str) {
    let mut client = device(node, tenant, id).expiry(3_600).open();
    client.subscribe(filter, 1);
    client.close();
}

/// `flood` does one step for `acme`, and returns true if that was refused. The one queue of `bolt` is longer than each of `acme`.
fn spares_the_neighbour(node: &Node, mut flood: impl FnMut(&mut Client, usize) -> bool) {
    let (mut random, mut sent, mut steps_in_shortage) = (Random::of_seed(), 6_000, 0);
    absent(node, "bolt", "archive", "data");
    let [mut flooder, mut meter] = ["acme", "bolt"].map(|tenant| device(node, tenant, "sender").open());
    (0..sent / 100).for_each(|at| assert_eq!(meter.publish_burst("data", 100 * at + 1..=100 * at + 100), [0; 100]));
    let mut steps = 0..;
    until_within(Duration::from_secs(240), "the shortage has lasted", || {
        let step = steps.next().unwrap();
        let is_short = flood(&mut flooder, step) || (step % 20 == 0 && has_alarm(node, "messages_dropped/shortage"));
        steps_in_shortage += usize::from(is_short || steps_in_shortage > 0);
        match random.below(8) {
            0 => _ = meter.subscribe(&format!("own/{step}"), 1),
            1 => assert!(matches!(meter.publish_with(&format!("state/{step}"), "on", 1, true, vec![]), 0 | 0x10)),
            2 => absent(node, "bolt", &format!("device-{step}"), "orders"),
            _ => {
                sent += 1;
                assert_eq!(meter.publish_burst("data", sent..=sent), [0], "step {step}");
            }
        }
        steps_in_shortage >= STEPS_IN_SHORTAGE
    });
    let mut archive = device(node, "bolt", "archive").expiry(3_600).open();
    (1..=sent).for_each(|number| assert_eq!(archive.message().text(), number.to_string()));
}

fn with_little_memory(lines: &str) -> Node {
    started(&format!("node.max_memory = 200MB\n{lines}"))
}

fn fill_queues(node: &Node) {
    (0..1_000).for_each(|number| absent(node, "acme", &format!("device-{number}"), &format!("group/{}", number % 10)));
    spares_the_neighbour(node, |client, step| {
        client.publish_burst(&format!("group/{}", step % 10), 1..=100).contains(&QUOTA_EXCEEDED)
    });
}

#[test]
fn many_short_replicated_queues() {
    fill_queues(&with_little_memory(""));
}

#[test]
fn queues_in_memory() {
    let (node, payload) = (with_little_memory("mqtt.session_durability = memory"), "x".repeat(200_000));
    (0..100).for_each(|number| absent(&node, "acme", &format!("device-{number}"), &format!("group/{number}")));
    spares_the_neighbour(&node, |client, step| {
        client.publish_with(&format!("group/{}", step % 100), &payload, 1, false, vec![]) == QUOTA_EXCEEDED
    });
}

#[test]
fn retained_messages() {
    let (node, payload) = (with_little_memory(""), "x".repeat(200_000));
    spares_the_neighbour(&node, |client, step| {
        client.publish_with(&format!("big/{step}"), &payload, 1, true, vec![]) == QUOTA_EXCEEDED
    });
    until("an alarm names the tenant", || ctl(&node, "alarms list").ok().contains("sessions: acme"));
    let mut cleaner = device(&node, "acme", "cleaner").open();
    assert_eq!(cleaner.subscribe("big/0", 0).message().text(), payload);
    cleaner.retain("big/0", "");
}

#[test]
fn delayed_messages() {
    let node = with_little_memory("");
    spares_the_neighbour(&node, |client, _| {
        // Each burst keeps to the node's Receive Maximum.
        let codes = (0..10).flat_map(|_| client.publish_burst("$delayed/3600/t", 1..=100));
        Vec::from_iter(codes).contains(&QUOTA_EXCEEDED)
    });
    device(&node, "bolt", "late").open().publish("$delayed/3600/t", "passes", 1);
}

#[test]
fn sessions() {
    let (node, level) = (with_little_memory(""), "x".repeat(30_000));
    spares_the_neighbour(&node, |_, step| {
        let Some(mut client) = device(&node, "acme", &format!("device-{step}")).expiry(3_600).attempt() else {
            return true;
        };
        client.subscribe_code(&format!("{step}/{level}"), 1, vec![]);
        client.close();
        false
    });
}

#[test]
fn wills() {
    let (node, payload, mut clients) = (with_little_memory(""), "x".repeat(30_000), Vec::new());
    spares_the_neighbour(&node, |_, step| {
        let client = device(&node, "acme", &format!("device-{step}")).will("gone", &payload, 1, false).attempt();
        client.map(|client| clients.push(client)).is_none()
    });
}

#[test]
fn the_buffer_of_a_sink() {
    let (node, payload, receiver) = (with_little_memory(""), "x".repeat(200_000), Receiver::start());
    receiver.answer_with(503);
    data(&node, "POST resources", json!({"id": "hook", "type": "web_hook", "config": {"url": receiver.url}}));
    let actions = json!([{"name": "data_to_webserver", "params": {"$resource": "hook", "delivery": "best_effort"}}]);
    data(&node, "POST rules", json!({"rawsql": "SELECT payload FROM \"$tenants/acme/#\"", "actions": actions}));
    spares_the_neighbour(&node, |client, _| client.publish_with("t", &payload, 1, false, vec![]) == QUOTA_EXCEEDED);
}

#[test]
fn subscriptions() {
    let (node, level) = (with_little_memory(""), "x".repeat(2_000));
    spares_the_neighbour(&node, |client, step| {
        let filters = Vec::from_iter((0..30).map(|number| format!("{step}-{number}-{level}/+")));
        let id = client.send_subscribe(&Vec::from_iter(filters.iter().map(String::as_str)), 1, vec![]);
        client.suback(id).contains(&QUOTA_EXCEEDED)
    });
}

#[test]
fn the_limits_of_stored_bytes_and_subscriptions_refuse_one_tenant_and_let_its_consumer_in() {
    let node = started("");
    ctl(&node, "tenants update acme --max-stored-bytes 100KB --max-subscriptions 3").ok();
    absent(&node, "acme", "archive", "data");
    let [mut acme, mut bolt] = ["acme", "bolt"].map(|tenant| device(&node, tenant, "sender").open());
    let codes = |client: &mut Client| ["a", "b", "c", "a"].map(|filter| client.subscribe_code(filter, 0, vec![]));
    assert_eq!([codes(&mut acme), codes(&mut bolt)], [[0, 0, QUOTA_EXCEEDED, 0], [0; 4]]);

    let (payload, mut taken) = ("x".repeat(10_000), 0);
    until("the tenant is refused", || {
        let is_refused = acme.publish_with("data", &payload, 1, false, vec![]) == QUOTA_EXCEEDED;
        taken += usize::from(!is_refused);
        is_refused
    });
    bolt.publish("a", "passes", 1);
    let mut archive = device(&node, "acme", "archive").expiry(3_600).open();
    assert!(taken >= 9);
    (0..taken).for_each(|_| assert_eq!(archive.message().text(), payload));
    until("the tenant is taken again", || acme.publish_with("data", "", 1, false, vec![]) == 0);
    until("delayed messages count too", || {
        acme.publish_with("$delayed/3600/t", &payload, 1, false, vec![]) == QUOTA_EXCEEDED
    });
}
