//! A shortage of memory or disk falls on the largest queues.

use broker::DropReason;
use config::OverflowPolicy;

use super::*;

/// A cluster with a connected consumer of `live`, and an absent one of `t` with three messages.
fn with_good_neighbours(overflow: OverflowPolicy) -> (Cluster, Client) {
    let nodes = quorum_with(3, |config| (config.zone.mqueue_overflow, config.log_bytes) = (overflow, 1 << 20));
    absent(&nodes[0], "small", "t", 1);
    publish(&nodes[0], 1..=3);
    let mut live = device(&nodes[2], "live");
    live.subscribe("live", 1);
    (nodes, live)
}

fn dropping(count: usize, set: impl FnOnce(&mut Config)) -> Cluster {
    quorum_with(count, |config| {
        config.zone.mqueue_overflow = OverflowPolicy::DropOldest;
        set(config);
    })
}

fn are_served(nodes: &Cluster, mut live: Client) {
    nodes[1].client("publisher").publish("live", "arrives", 1);
    assert_eq!(live.message().text, "arrives");
    publish(&nodes[1], 4..=4);
    gets(&nodes[0], &mut resumed(&nodes[0], "small"), 1..=4);
}

fn shortened(nodes: &Cluster) -> u64 {
    nodes.iter().map(|node| node.dropped(DropReason::Shortened)).sum()
}

#[test]
fn abandoned_sessions_lose_their_oldest_messages_when_memory_is_short() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    (0..5).for_each(|n| absent(&nodes[0], &format!("abandoned-{n}"), "readings", 1));
    nodes[2].limit_memory(100_000);
    let mut publisher = nodes[1].client("sensor");
    (1..=4_000).for_each(|number| publisher.publish("readings", &number.to_string(), 1));
    // A session group that has just shortened its queues waits 5 s for the effect, while the others may still be too large.
    nodes.wait(if nodes[0].is_divided() { 5_500 } else { 500 });
    let kept = [0, 1, 2, 3, 4].map(|n| nodes[0].show(&format!("abandoned-{n}")).unwrap().mqueue_len as u64);
    assert!((2_500..=5_000).contains(&kept.iter().sum::<u64>()), "{kept:?}");
    // Each session group shortens its own queues.
    assert!(nodes[0].is_divided() || kept == [kept[0]; 5], "{kept:?}");
    assert_eq!(shortened(&nodes), 5 * 4_000 - kept.iter().sum::<u64>());
    are_served(&nodes, live);
    gets_each_once(&mut resumed(&nodes[1], "abandoned-3"), 4_001 - kept[3] as u32..=4_000);
}

#[test]
fn an_absent_consumer_loses_its_oldest_messages_when_the_disk_is_short() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    absent(&nodes[0], "away", "large", 1);
    nodes.iter().for_each(|node| node.limit_disk(20_000_000));
    let mut publisher = nodes[1].client("camera");
    for number in 1..=300 {
        publisher.publish("large", &large(number), 1);
        nodes.wait(20);
    }
    let dropped = shortened(&nodes) as u32;
    assert!((200..270).contains(&dropped), "{dropped}");
    are_served(&nodes, live);
    gets_large(&mut resumed(&nodes[2], "away"), dropped + 1..=300);
}

#[test]
fn with_refuse_only_messages_for_the_large_backlog_are_refused() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::Refuse);
    absent(&nodes[0], "hoarder", "readings", 1);
    nodes[2].limit_memory(20_000);
    let mut publisher = nodes[1].client("sensor");
    let taken =
        (1..10_000).take_while(|n| publisher.try_publish("readings", &n.to_string(), 1) == Reason::Success).count();
    nodes.wait(20_000);
    assert!(nodes[1].replica().group.shortage.is_some() && shortened(&nodes) == 0);
    are_served(&nodes, live);
    gets_each_once(&mut resumed(&nodes[1], "hoarder"), 1..=taken as u32);
}

#[test]
fn a_disk_that_another_program_fills_shortens_no_queue() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    nodes[1].fill_disk();
    nodes.wait(20_000);
    assert_eq!(nodes[1].client("publisher").try_publish("t", "refused", 1), Reason::QuotaExceeded);
    nodes[1].limit_disk(1 << 30);
    nodes.wait(500);
    are_served(&nodes, live);
}

#[test]
fn messages_of_qos_0_go_first() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    absent(&nodes[0], "abandoned", "readings", 1);
    let mut publisher = nodes[0].client("sensor");
    for number in 1..=300 {
        (0..4).for_each(|_| publisher.publish("readings", "unimportant", 0));
        publisher.publish("readings", &number.to_string(), 1);
    }
    nodes[2].limit_memory(20_000);
    publisher.publish("readings", "301", 1);
    nodes.wait(20_000);
    assert_eq!(shortened(&nodes), 1_200);
    are_served(&nodes, live);
    gets_each_once(&mut resumed(&nodes[1], "abandoned"), 1..=301);
}

#[test]
fn restarts_with_a_peak_of_memory_drop_nothing_although_some_messages_arrive() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    drop(live);
    absent(&nodes[0], "away", "readings", 1);
    let send = |node: &Node, numbers: RangeInclusive<u32>| {
        let mut publisher = node.client("sensor");
        numbers.for_each(|number| publisher.publish("readings", &number.to_string(), 1));
    };
    send(&nodes[0], 1..=1_200);
    for (node, last) in nodes.iter().zip([1_210, 1_220, 1_230]) {
        node.stop();
        node.limit_memory_with_reserve(20_000);
        node.start();
        send(node, last - 9..=last);
        nodes.wait(12_000);
        assert!(node.groups().iter().any(|group| node.participant(group).group.shortage.is_some()));
        node.limit_memory(1 << 30);
        nodes.is_healthy();
    }
    assert_eq!(shortened(&nodes), 0);
    gets_each_once(&mut resumed(&nodes[1], "away"), 1..=1_230);
}

#[test]
fn a_lasting_shortage_cuts_the_queues_only_for_new_messages() {
    let (nodes, _live) = with_good_neighbours(OverflowPolicy::DropOldest);
    absent(&nodes[0], "away", "readings", 1);
    let mut publisher = nodes[1].client("sensor");
    (1..=1_800).for_each(|number| publisher.publish("readings", &number.to_string(), 1));
    nodes.wait(500);
    nodes[2].limit_memory(20_000);
    nodes.wait(20_000);
    assert_eq!(shortened(&nodes), 0);
    publisher.publish("readings", "1801", 1);
    nodes.wait(20_000);
    assert!((450..=451).contains(&shortened(&nodes)), "{}", shortened(&nodes));
}

#[test]
fn new_messages_get_their_room_although_the_memory_was_used_up_before_them() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    absent(&nodes[0], "away", "readings", 1);
    let mut publisher = nodes[1].client("sensor");
    (1..=2_100).for_each(|number| publisher.publish("readings", &number.to_string(), 1));
    nodes.wait(500);
    nodes[2].limit_memory_with_reserve(20_000);
    nodes.wait(10_000);
    assert_eq!(shortened(&nodes), 0);
    (0..250).for_each(|_| publisher.publish("readings", "new", 1));
    nodes.wait(10_000);
    assert!((585..=590).contains(&shortened(&nodes)), "{}", shortened(&nodes));
    are_served(&nodes, live);
}

#[test]
fn a_disk_that_shrinks_under_a_large_queue_drops_nothing() {
    let (nodes, _live) = with_good_neighbours(OverflowPolicy::DropOldest);
    absent(&nodes[0], "away", "large", 1);
    let mut publisher = nodes[1].client("camera");
    (1..=80).for_each(|number| publisher.publish("large", &large(number), 1));
    nodes.wait(500);
    nodes.iter().for_each(|node| node.limit_disk(20_000_000));
    nodes.wait(20_000);
    assert_eq!(shortened(&nodes), 0);
    gets_large(&mut resumed(&nodes[2], "away"), 1..=80);
}

#[test]
fn messages_of_qos_0_have_a_limit_of_their_own() {
    let node = &quorum_with(1, |config| config.zone.max_mqueue_qos0_len = Some(16))[0];
    absent(node, "device", "t", 1);
    let mut publisher = node.client("publisher");
    publisher.publish("t", "important", 1);
    (1..=100).for_each(|number| publisher.publish("t", &number.to_string(), 0));
    publisher.publish("t", "end", 1);
    let lines = resumed(node, "device").lines_until("end");
    assert!((15..=17).contains(&lines.len()), "{lines:?}");
    assert_eq!([&lines[0], &lines[lines.len() - 1]], ["t important", "t 100"]);
    assert_eq!(node.dropped(DropReason::QueueFull), 101 - lines.len() as u64);
}

#[test]
fn a_node_that_returns_drops_its_outdated_state_if_two_do_not_fit_into_its_memory() {
    let nodes =
        quorum_with(3, |config| (config.log_bytes, config.zone.mqueue_overflow) = (100_000, OverflowPolicy::Refuse));
    (0..12).for_each(|n| absent(&nodes[0], &id_in(main_group(), &format!("away{n}")), "readings", 1));
    let mut publisher = nodes[0].client("sensor");
    (0..20).for_each(|_| assert_eq!(publisher.publish_burst("readings", 1..=250), [Reason::Success; 250]));
    nodes.is_healthy();
    nodes[2].kill();
    let mut consumer = device(&nodes[0], "device");
    consumer.subscribe("t", 1);
    for number in 1..=40 {
        publish_large(&nodes[0], number..=number);
        gets_large(&mut consumer, number..=number);
    }
    nodes[2].limit_memory(1_000_000);
    nodes[2].start();
    nodes.is_healthy();
    assert!(nodes[2].events().contains(&consensus::Event::Discarded), "{:?}", nodes[2].events());
    assert_eq!(nodes[2].replica().queued, 12 * 5_000);
}

#[test]
fn delayed_messages_are_refused_only_for_a_large_backlog_or_as_one() {
    let (nodes, mut live) = with_good_neighbours(OverflowPolicy::Refuse);
    absent(&nodes[0], "abandoned", "readings", 1);
    nodes[2].limit_memory(20_000);
    let mut publisher = nodes[1].client("sensor");
    let mut is_taken = |topic: &str| {
        nodes.wait(2);
        !publisher.try_publish(topic, "x", 1).is_error()
    };
    assert!((0..2_000).take_while(|_| is_taken("readings")).count() < 2_000);
    assert!(!is_taken("$delayed/1/readings") && is_taken("$delayed/1/live"));
    assert_eq!(live.message().text, "x");
    assert!((0..2_000).take_while(|_| is_taken("$delayed/600/live")).count() < 2_000);
    are_served(&nodes, live);
}

#[test]
fn a_large_group_is_shortened_again_when_small_groups_take_the_memory_that_it_has_freed() {
    let nodes = dropping(1, Config::divided);
    let node = &nodes[0];
    for subgroup in SessionGroups::SUBGROUPS.iter() {
        absent(node, &id_in(subgroup, "device"), if subgroup == SessionGroup::FIRST { "t" } else { "all" }, 1);
    }
    node.limit_memory(20_000);
    publish(node, 1..=700);
    let mut publisher = node.client("broadcaster");
    for (broadcasts, kept) in [(28, 525), (20, 394)] {
        (0..broadcasts).for_each(|_| publisher.publish("all", "news", 1));
        nodes.wait(500);
        assert_eq!(node.participant(SessionGroup::FIRST).queued, kept);
    }
    assert_eq!(shortened(&nodes), 700 - 394);
}

#[test]
fn small_groups_stop_growing_and_lose_nothing_when_the_memory_of_one_node_is_used_up() {
    let nodes = dropping(3, Config::divided);
    let large = nodes[0].connect(&id_in(SessionGroup::FIRST, "large")).expiry(600);
    large.zone(|zone| zone.mqueue_overflow = OverflowPolicy::Refuse).open().subscribe("t", 1).acknowledge_by_hand();
    let small = SessionGroups::SUBGROUPS.without(SessionGroup::FIRST.into());
    small.iter().for_each(|subgroup| absent(&nodes[0], &id_in(subgroup, "small"), "all", 1));
    publish(&nodes[0], 1..=700);
    // The memory of this node is used up at twice the limit.
    nodes[2].limit_memory(20_000);
    let mut publisher = nodes[0].client("broadcaster");
    let is_taken = |_: &u64| {
        nodes.wait(100);
        publisher.try_publish("all", "news", 1) == Reason::Success
    };
    let taken = (0..300).take_while(is_taken).count() as u64;
    let backlog = nodes[2].inspect(|replicas| replicas.size().backlog);
    assert!((40_000..42_000).contains(&backlog), "{taken} messages have made {backlog} bytes");
    nodes.wait(10_000);
    assert_eq!(shortened(&nodes), 0);
    nodes[2].limit_memory(40_000);
    nodes.wait(500);
    publisher.publish("all", "again", 1);
}

#[test]
fn absent_consumers_that_overfill_a_disk_cause_no_refusal_although_the_largest_is_in_a_small_group() {
    let nodes = dropping(3, |config| {
        config.divided();
        config.log_bytes = 1 << 20;
    });
    let groups = Vec::from_iter(SessionGroups::SUBGROUPS.iter());
    let ids = Vec::from_iter((0..9).map(|n| id_in(groups[n / 8], &format!("away{n}"))));
    ids.iter().for_each(|id| absent(&nodes[0], id, id, 1));
    absent(&nodes[0], &id_in(groups[2], "small"), "t", 1);
    publish(&nodes[0], 1..=3);
    nodes.iter().for_each(|node| node.limit_disk(20_000_000));
    let (mut publisher, payload) = (nodes[1].client("camera"), "x".repeat(100_000));
    for id in ids.iter().chain(&ids[8..]).cycle().take(300) {
        publisher.publish(id, &payload, 1);
        nodes.wait(20);
    }
    assert!((150..210).contains(&shortened(&nodes)), "{}", shortened(&nodes));
    gets(&nodes[0], &mut resumed(&nodes[0], &id_in(groups[2], "small")), 1..=3);
}

#[test]
fn queues_that_fill_a_disk_beside_a_larger_one_that_drops_nothing_refuse_only_their_own_messages() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    let hoarder = nodes[0].connect("hoarder").expiry(600).zone(|zone| zone.mqueue_overflow = OverflowPolicy::Refuse);
    let mut hoarder = hoarder.open();
    hoarder.subscribe("large", 1).acknowledge_by_hand();
    absent(&nodes[0], "away", "readings", 1);
    let (mut publisher, payload) = (nodes[1].client("camera"), "x".repeat(50_000));
    (1..=80).for_each(|number| publisher.publish("large", &large(number), 1));
    nodes.iter().for_each(|node| node.limit_disk(20_000_000));
    for _ in 0..70 {
        publisher.try_publish("readings", &payload, 1);
        nodes.wait(30);
    }
    are_served(&nodes, live);
}

#[test]
fn a_queue_that_grows_again_before_its_cut_has_freed_memory_refuses_only_its_own_messages() {
    let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
    absent(&nodes[0], "away", "readings", 1);
    let mut publisher = nodes[1].client("sensor");
    let mut is_taken = || {
        nodes.wait(20);
        publisher.publish_burst("readings", 1..=10) == [Reason::Success; 10]
    };
    assert!((0..165).all(|_| is_taken()));
    nodes[2].limit_memory_with_reserve(20_000);
    while shortened(&nodes) == 0 {
        assert!(is_taken());
    }
    // A checkpoint still holds dropped items.
    nodes[2].limit_memory_with_reserve(18_000);
    assert!(!(0..50).all(|_| is_taken()));
    are_served(&nodes, live);
    nodes.wait(5_500);
    assert!(is_taken());
}

#[test]
fn a_burst_of_twice_the_size_of_the_disks_causes_no_refusal_for_others() {
    // In the second case the queues of the later publishers begin during the shortage.
    for at_once in [24, 6] {
        let (nodes, live) = with_good_neighbours(OverflowPolicy::DropOldest);
        let ids = Vec::from_iter((0..24).map(|n| format!("away{n}")));
        ids.iter().for_each(|id| absent(&nodes[0], id, id, 1));
        let mut neighbours = [0, 1, 2].map(|n| nodes[n].client(&format!("neighbour{n}")));
        absent(&nodes[0], "reader", "news", 1);
        for (node, size) in nodes.iter().zip([30_000_000, 30_000_000, 29_000_000]) {
            node.limit_disk(size);
            node.slow_syncs(5);
        }
        nodes.wait(500);
        let payload = "x".repeat(40_000);
        for ids in ids.chunks(at_once) {
            let mut cameras = Vec::from_iter((0..at_once).map(|n| nodes[n % 3].client(&format!("for-{}", ids[n]))));
            let send = |(camera, id): (&mut Client, &String)| [(); 60].map(|()| camera.send_publish(id, &payload, 1));
            let sent = Vec::from_iter(cameras.iter_mut().zip(ids).map(send));
            for number in 0..60 {
                neighbours[number % 3].publish("news", "arrives", 1);
                cameras.iter_mut().zip(&sent).for_each(|(camera, sent)| _ = camera.answer(sent[number]));
            }
        }
        are_served(&nodes, live);
        nodes.wait(11_000);
        assert!(shortened(&nodes) > 0);
        neighbours[2].publish(&ids[0], &payload, 1);
    }
}

#[test]
fn a_crowd_whose_queues_can_be_cut_causes_no_refusal_for_shorter_queues_that_drop_nothing() {
    let node = &dropping(1, Config::undivided)[0];
    (0..20).for_each(|n| absent(node, &format!("crowd{n}"), "all", 1));
    let _readers = Vec::from_iter((0..10).map(|n| {
        let reader = node.connect(&format!("reader{n}")).expiry(600);
        let mut reader = reader.zone(|zone| zone.mqueue_overflow = OverflowPolicy::Refuse).open();
        reader.subscribe("t", 1).acknowledge_by_hand();
        reader
    }));
    let mut publisher = node.client("broadcaster");
    for (topic, bursts) in [("all", 12), ("t", 5)] {
        (0..bursts).for_each(|_| assert_eq!(publisher.publish_burst(topic, 1..=100), [Reason::Success; 100]));
    }
    node.limit_memory_with_reserve(500_000);
    node.until("the memory is short", || node.replica().group.shortage.is_some());
    publish(node, 1..=100);
}

/// Leaves a session behind whose queue drops nothing.
fn absent_with_refuse(node: &Node, id: &str, filter: &str) {
    let mut client = node.connect(id).expiry(600).zone(|zone| zone.mqueue_overflow = OverflowPolicy::Refuse).open();
    client.subscribe(filter, 1);
    drop(client);
}

#[test]
fn a_shorter_queue_is_refused_only_if_it_could_use_up_the_memory_for_others() {
    // With the lower limit the reserve is in use.
    for (len, limit, of_short) in
        [(200, 20_000, Reason::Success), (60, 13_000, Reason::Success), (200, 13_000, Reason::QuotaExceeded)]
    {
        let nodes = quorum_with(1, |config| config.zone.mqueue_overflow = OverflowPolicy::Refuse);
        let topics = ["long", "short", "t"];
        topics.iter().for_each(|topic| absent(&nodes[0], &id_in(main_group(), topic), topic, 1));
        let mut publisher = nodes[0].client("sensor");
        for (topic, len) in [("long", 1_000), ("short", len)] {
            (0..len / 20).for_each(|_| assert_eq!(publisher.publish_burst(topic, 1..=20), [Reason::Success; 20]));
        }
        nodes[0].limit_memory_with_reserve(limit);
        nodes.wait(500);
        let answers = topics.map(|topic| publisher.try_publish(topic, "new", 1));
        assert_eq!(answers, [Reason::QuotaExceeded, of_short, Reason::Success], "{len} of {limit}");
    }
}

#[test]
fn a_short_queue_is_not_refused_for_the_longer_ones_of_other_groups() {
    let nodes = dropping(1, Config::divided);
    let node = &nodes[0];
    let others = SessionGroups::SUBGROUPS.without(SessionGroup::FIRST.into());
    others.iter().for_each(|subgroup| absent(node, &id_in(subgroup, "crowd"), "all", 1));
    (0..4).for_each(|n| absent_with_refuse(node, &id_in(SessionGroup::FIRST, &format!("reader{n}")), "t"));
    let mut publisher = node.client("broadcaster");
    (0..2).for_each(|_| assert_eq!(publisher.publish_burst("all", 1..=100), [Reason::Success; 100]));
    publish(node, 1..=60);
    node.limit_memory_with_reserve(30_000);
    nodes.wait(500);
    assert!(node.participant(SessionGroup::FIRST).group.shortage.is_some());
    publish(node, 61..=70);
}
