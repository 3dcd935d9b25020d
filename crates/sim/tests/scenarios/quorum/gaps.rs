//! A consumer learns of a drop from its queue by `queue-gap`, whatever becomes of the first message after it.

use config::OverflowPolicy;

use super::*;

/// Each queue keeps three messages.
fn short(count: usize, set: fn(&mut Config)) -> Cluster {
    quorum_with(count, |config| {
        set(config);
        (config.zone.max_mqueue_len, config.zone.mqueue_overflow) = (Some(3), OverflowPolicy::DropOldest);
    })
}

const KINDS: [fn(&mut Config); 2] = [|_| {}, Config::in_memory];

/// The next messages. One that tells of a gap has a `!`.
#[track_caller]
fn next(client: &mut Client, count: usize) -> String {
    let marked = |_| {
        let message = client.message();
        message.text + if message.is_after_gap { "!" } else { "" }
    };
    Vec::from_iter((0..count).map(marked)).join(" ")
}

#[test]
fn only_the_first_message_after_a_drop_tells_of_it_on_any_node() {
    for (set, home) in KINDS.into_iter().flat_map(|set| [(set, 0), (set, 1)]) {
        let nodes = short(3, set);
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[0], 1..=5);
        let mut device = resumed(&nodes[home], "device");
        assert_eq!(next(&mut device, 3), "3! 4 5");
        device.close();
        nodes.wait(500);
        publish(&nodes[0], 6..=8);
        assert_eq!(next(&mut resumed(&nodes[home], "device"), 3), "6 7 8");
    }
}

#[test]
fn the_message_after_an_expired_one_tells_of_the_gap() {
    // After a minute, the Raft log has removed the expired messages. Before that, the shard drops them.
    for (set, pause_ms) in KINDS.into_iter().flat_map(|set| [(set, 1_050), (set, 60_000)]) {
        for expiring in [1, 3] {
            let nodes = short(1, set);
            absent(&nodes[0], "device", "t", 1);
            let mut publisher = nodes[0].client("sensor");
            publisher.publish("t", "dropped", 1);
            (0..expiring).for_each(|_| publisher.publish_expiring("t", "expired", 1));
            publish(&nodes[0], expiring + 1..=3);
            nodes.wait(pause_ms);
            let mut device = resumed(&nodes[0], "device");
            nodes.wait(100);
            publish(&nodes[0], 4..=5);
            let (count, expected) = if expiring == 1 { (4, "2! 3 4 5") } else { (2, "4! 5") };
            assert_eq!(next(&mut device, count), expected);
        }
    }
}

#[test]
fn an_expiry_alone_is_no_gap() {
    for set in KINDS {
        let nodes = short(1, set);
        absent(&nodes[0], "device", "t", 1);
        nodes[0].client("sensor").publish_expiring("t", "expired", 1);
        publish(&nodes[0], 1..=2);
        nodes.wait(60_000);
        assert_eq!(next(&mut resumed(&nodes[0], "device"), 2), "1 2");
    }
}

#[test]
fn the_message_after_a_denied_or_too_large_one_tells_of_the_gap() {
    for (set, is_denied) in KINDS.into_iter().flat_map(|set| [(set, true), (set, false)]) {
        let nodes = short(1, set);
        nodes[0].set_zone(|zone| (zone.enable_acl, zone.acl_read_check) = (true, config::ReadCheck::Delivery));
        absent(&nodes[0], "device", "+", 1);
        let mut publisher = nodes[0].client("sensor");
        publisher.publish("t", "dropped", 1);
        publisher.publish("secret", &"x".repeat(1_000), 1);
        publish(&nodes[0], 1..=2);
        let mut device = nodes[0].connect("device").expiry(600);
        match is_denied {
            true => nodes[0].set_rules(&denying(Operations::Subscribe, "secret")),
            false => device = device.property(Property::MaxPacketSize(500)),
        }
        assert_eq!(next(&mut device.open(), 2), "1! 2");
    }
}

#[test]
fn the_property_makes_no_message_too_large_also_when_it_is_repeated() {
    for (set, is_repeated) in KINDS.into_iter().flat_map(|set| [(set, true), (set, false)]) {
        let nodes = short(1, set);
        absent(&nodes[0], "device", "t", 1);
        let mut publisher = nodes[0].client("sensor");
        (1..=4).for_each(|number| publisher.publish("t", &format!("{number:90}"), 1));
        if is_repeated {
            let mut first = resumed(&nodes[0], "device");
            first.acknowledge_by_hand();
            assert!(first.message().is_after_gap);
        }
        let mut device = nodes[0].connect("device").expiry(600).property(Property::MaxPacketSize(100)).open();
        assert_eq!(device.texts(3), [2, 3, 4].map(|number| format!("{number:90}")));
    }
}

#[test]
fn a_member_with_a_clean_session_learns_of_the_gap_of_its_group() {
    let nodes = short(1, |_| {});
    absent(&nodes[0], "worker", "$share/g/t", 1);
    publish(&nodes[0], 1..=5);
    assert_eq!(next(&mut watcher(&nodes[0], "$share/g/t"), 3), "3! 4 5");
}
