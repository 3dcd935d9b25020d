//! A shortage of the Raft log falls on the largest tenant that grows (decisions/tenants.md#a-shortage-falls-on-one-tenant).

use broker::DropReason;
use broker::access::Grant;
use config::OverflowPolicy;
use mqtt::tenant::qualify;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::harness::Connect;

fn connect(node: &Node, tenant: &str, id: &str) -> Connect {
    let grant = Grant { tenant: Some(tenant.into()), mountpoint: Some(qualify(tenant, "")), ..Grant::default() };
    node.connect(&qualify(tenant, id)).grant(grant)
}

fn of_tenant(node: &Node, tenant: &str, id: &str, expiry: u32) -> Client {
    connect(node, tenant, id).expiry(expiry).open()
}

fn absent_of(node: &Node, tenant: &str, topic: &str) {
    let mut client = of_tenant(node, tenant, topic, 3_600);
    client.subscribe(topic, 1);
    client.close();
}

/// The one queue of `bolt` is longer than each of `acme`, and goes on growing slowly. Message `n` is `payload(n)`.
fn spares_the_neighbour(seed: u64, (waiting, flood): (u32, u32), payload: fn(u32) -> String, limit: fn(&Node)) {
    let overflow = if seed < 4 { OverflowPolicy::DropOldest } else { OverflowPolicy::Auto };
    // In the last run each node has only half of the twelve groups.
    let nodes = quorum_with(if seed == 3 { 6 } else { 3 }, |config| {
        (config.log_bytes, config.zone.mqueue_overflow) = (1 << 20, overflow);
        if seed == 3 {
            config.divided();
        }
    });
    let mut random = StdRng::seed_from_u64(seed);
    let topics = Vec::from_iter((0..random.random_range(30..60)).map(|n| format!("device-{n}")));
    topics.iter().for_each(|topic| absent_of(&nodes[0], "acme", topic));
    absent_of(&nodes[0], "bolt", "archive");
    let [mut flooder, mut meter] =
        ["acme", "bolt"].map(|it| of_tenant(&nodes[random.random_range(0..3)], it, "sender", 0));
    (1..=waiting).for_each(|number| meter.publish("archive", &payload(number), 1));
    nodes.iter().for_each(limit);

    let mut sent = waiting;
    for number in 0..flood {
        flooder.try_publish(&topics[random.random_range(0..topics.len())], &payload(number), 1);
        if random.random_range(0..flood) < waiting / 4 {
            sent += 1;
            assert_eq!(meter.try_publish("archive", &payload(sent), 1), Reason::Success, "seed {seed}");
        }
        nodes.wait(u64::from(10_000 / flood));
    }
    let has = |reason| nodes.iter().any(|node| node.dropped(reason) > 0);
    assert_eq!(has(DropReason::Shortened), overflow == OverflowPolicy::DropOldest, "seed {seed}");
    assert!(has(DropReason::Shortened) || has(DropReason::NoCapacity), "seed {seed}");
    let mut archive = of_tenant(&nodes[2], "bolt", "archive", 3_600);
    (1..=sent).for_each(|number| assert!(archive.message().text == payload(number), "seed {seed}: message {number}"));
}

#[test]
fn a_tenant_that_fills_the_disk_costs_another_one_nothing() {
    (0..5).for_each(|seed| spares_the_neighbour(seed, (24, 400), large, |node| node.limit_disk(40_000_000)));
}

#[test]
fn a_tenant_that_fills_the_memory_costs_another_one_nothing() {
    (0..5).for_each(|seed| {
        spares_the_neighbour(seed, (600, 10_000), |n| n.to_string(), |node| node.limit_memory(100_000))
    });
}

#[test]
fn a_few_messages_are_not_cut_for_a_backlog_that_has_stopped_growing() {
    let nodes = quorum_with(3, |config| {
        (config.log_bytes, config.zone.mqueue_overflow) = (1 << 20, OverflowPolicy::DropOldest)
    });
    let hoarder = connect(&nodes[0], "acme", "hoarder").expiry(3_600);
    let mut hoarder = hoarder.zone(|it| it.mqueue_overflow = OverflowPolicy::Refuse).open();
    hoarder.subscribe("large", 1);
    hoarder.close();
    absent_of(&nodes[0], "bolt", "archive");
    nodes.iter().for_each(|node| node.limit_disk(20_000_000));
    let [mut flooder, mut meter] = ["acme", "bolt"].map(|tenant| of_tenant(&nodes[1], tenant, "sender", 0));
    for number in 0..75 {
        flooder.publish("large", &large(number), 1);
        nodes.wait(20);
    }
    nodes.wait(10_000);
    let payload = |number: u32| format!("{number:0500}");
    for number in 0..300 {
        meter.publish("archive", &payload(number), 1);
        nodes.wait(100);
    }
    let mut archive = of_tenant(&nodes[2], "bolt", "archive", 3_600);
    (0..300).for_each(|number| assert!(archive.message().text == payload(number), "message {number}"));
}
