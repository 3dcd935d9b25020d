//! Messages to many sessions.

use super::*;

/// Leaves so many sessions with the filter `all` behind.
fn crowd(node: &Node, count: usize) {
    (0..count).for_each(|n| absent(node, &format!("crowd-{n}"), "all", 1));
}

/// Connects a client with 128 filters. All hoarders are in one session group, so that one entry has all their work.
fn hoarder(node: &Node, number: usize, filter: impl Fn(usize) -> String) -> Client {
    let mut client = device(node, &id_in(main_group(), &format!("hoarder{number}")));
    (0..127).for_each(|n| _ = client.send_subscribe(&filter(n), 1));
    client.subscribe(&filter(127), 1);
    client
}

#[test]
fn a_broadcast_that_takes_seconds_costs_no_election_and_no_connection() {
    let nodes = quorum_with(3, |config| config.slice = 1);
    // Each of these queues gets a message 128 times.
    let filter = |n: usize| (0..7).map(|level| ["a", "+"][n >> level & 1]).collect::<Vec<_>>().join("/");
    for id in 0..20 {
        hoarder(&nodes[0], id, filter);
    }
    let (mut bystander, mut publisher) = (device(&nodes[1], "bystander"), nodes[2].client("publisher"));
    bystander.subscribe("t", 1);
    let (term, began) = (nodes[0].replica().group.term, nodes.now());
    let id = publisher.send_publish(&filter(0), "broadcast", 1);
    nodes.until("a part is queued", || nodes[0].replica().queued > 0);
    assert!(nodes[0].replica().queued < 100);
    assert_eq!(publisher.answer(id), Reason::Success);
    assert!(nodes.now() - began > 2_000);
    gets(&nodes[0], &mut bystander, RangeInclusive::new(1, 0));
    assert!(nodes.iter().map(Node::replica).all(|it| it.group.term == term && it.queued >= 20 * 128));
}

#[test]
fn a_node_that_is_killed_in_the_middle_of_a_broadcast_queues_it_once() {
    let nodes = quorum_with(3, |config| (config.slice, config.log_bytes) = (1, 100));
    crowd(&nodes[0], 30);
    nodes[0].client("publisher").send_publish("all", "once", 1);
    nodes.until("a part is queued", || nodes[1].replica().queued > 10);
    nodes[1].kill();
    nodes[1].start();
    nodes.is_healthy();
    assert!(nodes.iter().all(|node| node.replica().queued == 30));
}

#[test]
fn a_suback_waits_for_a_node_that_has_applied_only_a_part_of_its_entry() {
    let nodes = quorum_with(3, |config| config.shards = 1);
    nodes[2].configure(|config| config.slice = 1);
    nodes[2].stop();
    nodes[2].start();
    nodes.is_healthy();
    crowd(&nodes[0], 100);
    // A shard reads its connections in the order of their age.
    let (mut first, mut broadcaster) = (device(&nodes[1], "first"), nodes[1].client("broadcaster"));
    let (mut second, mut publisher) = (device(&nodes[1], "second"), nodes[2].client("publisher"));
    nodes.wait(1_000);
    nodes[1].freeze();
    first.send_subscribe("a", 1);
    broadcaster.send_publish("all", "between", 1);
    second.send_subscribe("b", 1);
    nodes[1].thaw();
    assert!(matches!(second.packet(), Packet::Suback(..)));
    publisher.publish("b", "arrives", 1);
    assert_eq!(second.message().text, "arrives");
}

/// Returns the reason codes of so many messages, which a publisher sends without waiting.
fn broadcast(node: &Node, id: &str, count: u32) -> impl FnOnce() -> Vec<Reason> + use<> {
    let mut publisher = node.client(id);
    let ids: Vec<u16> = (1..=count).map(|n| publisher.send_publish("all", &n.to_string(), 1)).collect();
    move || ids.into_iter().map(|id| publisher.answer(id)).collect()
}

#[test]
fn a_publisher_of_many_broadcasts_is_slowed_and_others_wait_for_few_of_them() {
    let nodes = quorum_with(3, |config| config.slice = 4);
    crowd(&nodes[0], 60);
    absent(&nodes[0], "device", "t", 1);
    let answers = broadcast(&nodes[1], "publisher", 500);
    let began = nodes.now();
    nodes[1].client("other").publish("t", "urgent", 1);
    assert!(nodes.now() - began < 100, "{} ms", nodes.now() - began);
    assert_eq!(answers(), [Reason::Success; 500]);
    gets_each_once(&mut resumed(&nodes[2], "crowd-7"), 1..=500);
}

#[test]
fn broadcasts_wait_for_a_node_that_applies_them_more_slowly_than_the_quorum() {
    // The broadcasts have to outlast the 400 ms in which a lag is noticed.
    let nodes = quorum_with(3, |config| (config.session_groups, config.slice) = (SessionGroup::SUBGROUPS, 3));
    nodes[2].configure(|config| config.slice = 1);
    nodes[2].stop();
    nodes[2].start();
    nodes.is_healthy();
    nodes.is_at_rest();
    let is_follower = |subgroup: &SessionGroup| nodes.leader_of(*subgroup) != 2;
    let subgroup = SessionGroups::SUBGROUPS.iter().find(is_follower).unwrap();
    (0..32).for_each(|n| absent(&nodes[0], &id_in(subgroup, &format!("crowd{n}")), "all", 1));
    absent(&nodes[0], &id_in(subgroup, "device"), "t", 1);
    let mut bystander = nodes[2].client("bystander");
    assert_eq!(broadcast(&nodes[0], "publisher", 200)(), [Reason::Success; 200]);
    let began = nodes.now();
    bystander.publish("t", "urgent", 1);
    assert!(nodes.now() - began < 500, "{} ms", nodes.now() - began);
}

#[test]
fn broadcasts_are_queued_or_refused_within_the_memory_of_the_smallest_node() {
    let nodes =
        quorum_with(3, |config| (config.slice, config.zone.mqueue_overflow) = (64, config::OverflowPolicy::Refuse));
    crowd(&nodes[0], 60);
    nodes[2].limit_memory(60_000);
    nodes.wait(500);
    let answers = broadcast(&nodes[1], "publisher", 500)();
    let taken = answers.iter().filter(|reason| **reason == Reason::Success).count() as u64;
    assert!((50..=100).contains(&taken), "{taken} were taken");
    nodes.wait(1_000);
    assert_eq!(nodes[2].replica().queued, 60 * taken);
}

#[test]
fn a_will_for_a_crowd_is_queued_in_slices() {
    let nodes = quorum_with(3, |config| config.slice = 1);
    let filter = |n: usize| (0..7).map(|level| ["a", "+"][n >> level & 1]).collect::<Vec<_>>().join("/");
    for id in 0..10 {
        hoarder(&nodes[0], id, filter).close();
    }
    // One will is due at once, and the other one by a timer.
    for (delay, before) in [(0, 0), (1, 1_280)] {
        drop(
            nodes[1]
                .connect(&id_in(main_group(), "server"))
                .expiry(600)
                .will(&filter(0), "offline")
                .will_delay(delay)
                .open(),
        );
        nodes.until("a part is queued", || nodes[0].replica().queued > before);
        assert!(nodes[0].replica().queued < before + 100);
        nodes.until("all is queued", || nodes.iter().all(|node| node.replica().queued == before + 1_280));
    }
}

#[test]
fn many_filters_with_one_subscription_each_have_a_weight_together() {
    let nodes = quorum_with(1, |config| config.slice = 64);
    let filter = |n: usize| (0..8).map(|level| ["a", "+"][n >> level & 1]).collect::<Vec<_>>().join("/");
    let mut client = device(&nodes[0], "hoarder");
    (0..256).for_each(|n| _ = client.subscribe(&filter(n), 1));
    nodes[0].limit_memory(1_000);
    nodes.wait(500);
    assert_eq!(nodes[0].client("publisher").try_publish(&filter(0), "heavy", 1), Reason::QuotaExceeded);
    assert_eq!(nodes[0].replica().queued, 0);
}

#[test]
fn a_broadcast_that_fits_is_taken_although_one_group_has_most_of_its_sessions() {
    let nodes = quorum_with(1, |config| (config.session_groups, config.slice) = (SessionGroup::SUBGROUPS, 8));
    (0..20).for_each(|n| absent(&nodes[0], &id_in(SessionGroup::FIRST, &format!("crowd{n}")), "all", 1));
    nodes[0].limit_memory(20_000);
    nodes.wait(500);
    nodes[0].client("publisher").publish("all", "news", 1);
}

#[test]
fn a_broadcast_that_fits_is_taken_although_most_other_sessions_are_in_other_groups() {
    let nodes = quorum_with(1, |config| (config.session_groups, config.slice) = (SessionGroup::SUBGROUPS, 8));
    (0..20).for_each(|n| absent(&nodes[0], &id_in(SessionGroup::FIRST, &format!("crowd{n}")), "all", 1));
    for subgroup in SessionGroups::SUBGROUPS.without(SessionGroup::FIRST.into()).iter() {
        (0..8).for_each(|n| device(&nodes[0], &id_in(subgroup, &format!("other{n}"))).close());
    }
    nodes[0].limit_memory(15_000);
    nodes.wait(500);
    nodes[0].client("publisher").publish("all", "news", 1);
}

#[test]
fn publishers_take_turns_if_their_broadcasts_fit_only_one_by_one() {
    let nodes = quorum_with(3, |config| (config.shards, config.slice, config.session_groups) = (1, 8, 1));
    crowd(&nodes[0], 60);
    let mut publishers = Vec::from_iter((0..8).map(|n| nodes[1].client(&format!("publisher{n}"))));
    nodes[2].limit_memory(20_000);
    nodes.wait(500);
    let send = |publisher: &mut Client| ["1", "2"].map(|text| publisher.send_publish("all", text, 1));
    let sent = Vec::from_iter(publishers.iter_mut().map(send));
    for (publisher, ids) in publishers.iter_mut().zip(sent) {
        assert_eq!(ids.map(|id| publisher.answer(id)), [Reason::Success; 2]);
    }
    assert_eq!(nodes[1].replica().queued, 60 * 16);
}

#[test]
fn a_flood_of_small_broadcasts_does_not_hold_up_one_that_fits_only_alone() {
    let nodes = quorum_with(3, |config| {
        (config.shards, config.slice, config.session_groups) = (1, 64, 1);
        config.zone.max_mqueue_len = Some(10);
    });
    crowd(&nodes[0], 16);
    (0..200).for_each(|n| absent(&nodes[0], &format!("fleet{n}"), "fleet", 1));
    let mut publisher = nodes[1].client("operator");
    nodes[2].limit_memory(37_000);
    nodes.wait(500);
    let (answers, began) = (broadcast(&nodes[1], "flood", 800), nodes.now());
    nodes.wait(10);
    publisher.publish("fleet", "update", 1);
    let waited = nodes.now() - began;
    assert_eq!(answers(), [Reason::Success; 800]);
    assert!(4 * waited < nodes.now() - began, "{waited} of {} ms", nodes.now() - began);
}

#[test]
fn a_broadcast_gets_the_memory_that_another_node_has_just_gained() {
    let nodes = quorum_with(3, |config| config.slice = 8);
    (0..60).for_each(|n| absent(&nodes[0], &id_in(main_group(), &format!("crowd{n}")), "all", 1));
    let (mut publisher, mut watcher) = (device(&nodes[1], "publisher"), watcher(&nodes[1], "all"));
    nodes[2].limit_memory(5_000);
    nodes.wait(500);
    assert_eq!(publisher.try_publish("all", "refused", 2), Reason::QuotaExceeded);
    nodes[2].limit_memory(1 << 20);
    publisher.publish("all", "fits", 1);
    assert_eq!(watcher.message().text, "fits");
}

#[test]
fn a_broadcast_that_waits_without_a_quorum_is_refused_like_any_message() {
    let nodes = quorum_with(3, |config| (config.slice, config.session_groups) = (8, 1));
    crowd(&nodes[0], 60);
    let mut publisher = nodes[1].client("publisher");
    nodes[1].limit_memory(5_000);
    nodes.wait(500);
    nodes.cut(&[1]);
    for qos in [1, 2] {
        assert_eq!(publisher.try_publish("all", "refused", qos), Reason::QuotaExceeded);
    }
    publisher.ping();
}

#[test]
fn a_broadcast_whose_turn_never_comes_is_refused_and_lets_the_others_go_on() {
    let nodes = quorum_with(3, |config| {
        (config.shards, config.slice, config.session_groups) = (1, 64, 1);
        config.zone.max_mqueue_len = Some(10);
    });
    crowd(&nodes[0], 16);
    (0..200).for_each(|n| absent(&nodes[0], &format!("fleet{n}"), "fleet", 1));
    let [mut operator, mut sensor] = ["operator", "sensor"].map(|id| nodes[1].client(id));
    nodes[2].limit_memory(37_000);
    nodes.wait(500);
    nodes.iter().for_each(|node| node.slow_syncs(30));
    sensor.publish("all", "reading", 0);
    let id = operator.send_publish("fleet", "update", 1);
    let answer = (0..100).find_map(|_| {
        sensor.publish("all", "reading", 0);
        operator.packet_within(15)
    });
    assert!(answer.is_some(), "message {id} still waits");
}
