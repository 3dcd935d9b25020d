//! Messages pass from one session group to another exactly once: QoS 2, wills, and the work of shared groups.

use broker::DropReason;
use config::SharedStrategy;
use consensus::Role;

use super::*;

const GROUP: &str = "$share/g/t";

fn divided(count: usize) -> Cluster {
    quorum_with(count, Config::divided)
}

fn subgroup(index: usize) -> SessionGroup {
    SessionGroup::from_index(index).unwrap()
}

/// Six nodes, and two groups without a common voter.
pub(super) fn apart() -> (Cluster, SessionGroup, SessionGroup) {
    apart_with(|_| {})
}

pub(super) fn apart_with(set: impl Fn(&mut Config)) -> (Cluster, SessionGroup, SessionGroup) {
    let nodes = Cluster::in_racks(&["a", "b", "c", "a", "b", "c"], |config| {
        config.divided();
        set(config);
    });
    let voters = nodes.voters_of(subgroup(1));
    let is_apart = |other: &SessionGroup| nodes.voters_of(*other).iter().all(|node| !voters.contains(node));
    let target = SessionGroups::SUBGROUPS.iter().find(is_apart).expect("six nodes have two sets of voters");
    (nodes, subgroup(1), target)
}

fn publish_once(publisher: &mut Client, numbers: RangeInclusive<u32>) {
    numbers.for_each(|number| publisher.publish("t", &number.to_string(), 2));
}

fn numbers(all: RangeInclusive<u32>) -> Vec<String> {
    all.map(|number| number.to_string()).collect()
}

fn relayed(node: &Node, source: SessionGroup) -> u64 {
    node.inspect(|replicas| replicas.participant(source).map_or(0, |participant| participant.sessions().relayed_len()))
}

fn member(node: &Node, group: SessionGroup, qos: u8) -> Client {
    let mut client = device(node, &id_in(group, "member"));
    client.subscribe(GROUP, qos);
    client
}

/// The payloads that these clients get within a second.
pub(super) fn drain(clients: &mut [Client]) -> Vec<String> {
    let of =
        |client: &mut Client| Vec::from_iter(std::iter::from_fn(|| client.message_within(1_000)).map(|it| it.text));
    clients.iter_mut().flat_map(of).collect()
}

#[test]
fn a_qos_2_message_reaches_each_group_and_one_member_once_although_it_is_repeated() {
    let nodes = divided(3);
    let ids = Vec::from_iter(SessionGroups::SUBGROUPS.iter().map(|subgroup| id_in(subgroup, "to")));
    ids.iter().for_each(|id| absent(&nodes[1], id, "t", 2));
    let mut members = [2, 3].map(|index| member(&nodes[2], subgroup(index), 2));
    let from = id_in(subgroup(1), "from");
    let mut publisher = device(&nodes[0], &from);
    publisher.begin_exchange(7, false, "t", "1");
    publisher.begin_exchange(8, false, "t", &large(2));
    nodes[0].kill();
    let mut publisher = resumed(&nodes[1], &from);
    publisher.begin_exchange(7, true, "t", "1");
    publisher.begin_exchange(8, true, "t", &large(2));
    publisher.publish("t", "3", 2);
    let all = ["1".into(), large(2), "3".into()];
    for id in &ids {
        assert!(resumed(&nodes[2], id).texts(3) == all, "{id}");
    }
    let mut shared = drain(&mut members);
    shared.sort_by_key(|text| all.iter().position(|it| it == text));
    assert!(shared == all);
    assert_eq!((relayed(&nodes[1], subgroup(1)), nodes[1].replica().sessions), (0, 15));
}

#[test]
fn a_subscriber_with_qos_0_that_leaves_before_the_relay_does_not_get_the_message_again() {
    let (nodes, source, target) = apart();
    let (from, to, near) = (id_in(source, "from"), id_in(target, "to"), nodes.leader_of(target));
    let mut subscriber = device(&nodes[near], &to);
    subscriber.subscribe("t", 0);
    absent(&nodes[near], &id_in(target, "other"), "t", 1);
    let (mut publisher, slow) = (device(&nodes[near], &from), nodes.voters_of(source));
    slow.iter().for_each(|node| nodes[*node].hold_syncs());
    let id = publisher.send_publish("t", "live", 2);
    assert_eq!(subscriber.message().text, "live");
    subscriber.close();
    nodes.wait(300);
    slow.iter().for_each(|node| nodes[*node].release_syncs());
    publisher.answer(id);
    publisher.publish("t", "queued", 2);
    nodes.wait(300);
    assert_eq!(drain(&mut [resumed(&nodes[near], &to)]), ["queued"]);
}

#[test]
fn two_leaders_that_relay_the_same_items_repeat_no_message() {
    let (nodes, source, target) = apart();
    let (old, far, to) = (nodes.leader_of(source), nodes.voters_of(target), id_in(target, "to"));
    absent(&nodes[far[0]], &to, "t", 2);
    let mut publisher = device(&nodes[far[0]], &id_in(source, "from"));
    far.iter().for_each(|node| nodes[*node].hold_syncs());
    publish_once(&mut publisher, 1..=5);
    let others = Vec::from_iter(nodes.voters_of(source).into_iter().filter(|node| *node != old));
    nodes[old].freeze();
    nodes.until("another node leads", || {
        others.iter().any(|node| nodes[*node].participant(source).group.role == Role::Leader)
    });
    nodes.wait(300);
    nodes[old].thaw();
    far.iter().for_each(|node| nodes[*node].release_syncs());
    publish_once(&mut publisher, 6..=8);
    assert_eq!(drain(&mut [resumed(&nodes[far[1]], &to)]), numbers(1..=8));
    assert!(others.iter().all(|node| relayed(&nodes[*node], source) == 0));
}

#[test]
fn a_new_generation_of_the_source_repeats_no_old_item_and_hides_no_new_one() {
    let (nodes, source, target) = apart();
    let (near, far, to) = (nodes.voters_of(source), nodes.voters_of(target), id_in(target, "to"));
    let from = id_in(source, "from");
    absent(&nodes[far[0]], &to, "t", 2);
    let mut publisher = device(&nodes[far[0]], &from);
    // The survivor has the first items, but neither their removal nor the later ones.
    far.iter().for_each(|node| nodes[*node].hold_syncs());
    publish_once(&mut publisher, 1..=3);
    nodes.until("the survivor has the items", || relayed(&nodes[near[0]], source) == 3);
    nodes[near[0]].kill();
    far.iter().for_each(|node| nodes[*node].release_syncs());
    publish_once(&mut publisher, 4..=6);
    publisher.close();
    nodes.until("all are relayed", || relayed(&nodes[near[1]], source) == 0);
    near[1..].iter().for_each(|node| nodes[*node].kill());
    near[1..].iter().for_each(|node| nodes[*node].force_out());
    nodes[near[0]].start();
    nodes.until("the source goes on", || {
        let participant = nodes[far[0]].participant(source);
        participant.group.generation > nodes[far[0]].participant(target).group.generation && !participant.is_waiting
    });
    publish_once(&mut device(&nodes[far[0]], &from), 7..=9);
    assert_eq!(drain(&mut [resumed(&nodes[far[1]], &to)]), numbers(1..=9));
}

#[test]
fn a_target_without_a_quorum_refuses_only_its_topics_and_gets_what_was_acknowledged() {
    let (nodes, source, target) = apart();
    let (near, far) = (nodes.voters_of(source), nodes.voters_of(target));
    let is_neighbour = |other: &SessionGroup| *other != source && nodes.voters_of(*other) == near;
    let (to, node) = (id_in(target, "to"), &nodes[near[0]]);
    absent(node, &to, "t", 2);
    let mut neighbour = device(node, &id_in(SessionGroups::SUBGROUPS.iter().find(is_neighbour).unwrap(), "neighbour"));
    neighbour.subscribe("other", 2);
    let mut publisher = device(node, &id_in(source, "from"));
    far[1..].iter().for_each(|node| nodes[*node].kill());
    publish_once(&mut publisher, 1..=3);
    nodes.wait(8_000);
    assert_eq!(publisher.try_publish("t", "refused", 2), Reason::QuotaExceeded);
    assert_eq!((relayed(node, source), node.dropped(DropReason::NoQuorum)), (3, 1));
    absent(node, &id_in(source, "both"), "t", 2);
    let queued = node.participant(source).queued;
    assert_eq!(node.client(&id_in(source, "clean")).try_publish("t", "refused", 2), Reason::QuotaExceeded);
    assert_eq!(node.participant(source).queued, queued, "no group gets a QoS 2 message that one of them refuses");
    let began = nodes.now();
    publisher.publish("other", "flows", 2);
    drop(node.connect(&id_in(source, "dying")).expiry(600).will("other", "will").open());
    assert_eq!(neighbour.texts(2), ["flows", "will"]);
    assert!(nodes.now() - began < 500);
    nodes[far[1]].start();
    assert_eq!(drain(&mut [resumed(node, &to)]), numbers(1..=3));
}

#[test]
fn a_long_relay_queue_slows_its_publishers_until_the_target_has_caught_up() {
    let (nodes, source, target) = apart();
    let (node, far, to) = (&nodes[nodes.leader_of(source)], nodes.voters_of(target), id_in(target, "to"));
    absent(node, &to, "t", 2);
    let (mut publisher, payload) = (device(node, &id_in(source, "from")), "x".repeat(1 << 20));
    far.iter().for_each(|node| nodes[*node].hold_syncs());
    (0..16).for_each(|_| publisher.publish("t", &payload, 2));
    let ids = ["last", "waits"].map(|text| publisher.send_publish("t", text, 2));
    nodes.wait(1_000);
    assert_eq!(relayed(node, source), 17);
    far.iter().for_each(|node| nodes[*node].release_syncs());
    assert_eq!(ids.map(|id| publisher.answer(id)), [Reason::Success; 2]);
    assert_eq!(resumed(node, &to).texts(18)[16..], ["last", "waits"]);
}

#[test]
fn relayed_and_direct_messages_of_a_publisher_keep_their_order() {
    let (nodes, source, target) = apart();
    for (slow, round) in [source, target].into_iter().zip(0..) {
        let (node, slow, topic) = (&nodes[nodes.leader_of(target)], nodes.voters_of(slow), format!("t{round}"));
        let (mut subscriber, mut publisher) =
            (device(node, &id_in(target, &topic)), device(node, &id_in(source, &topic)));
        subscriber.subscribe(&topic, 2);
        slow.iter().for_each(|node| nodes[*node].slow_syncs(30));
        for number in 1..=60 {
            publisher.send_publish(&topic, &number.to_string(), [2, 1, 2, 2, 0, 1, 1, 0, 2][number % 9]);
        }
        assert_eq!(subscriber.texts(60), numbers(1..=60), "round {round}");
        slow.iter().for_each(|node| nodes[*node].slow_syncs(1));
    }
}

#[test]
fn a_relayed_message_and_a_will_wait_for_direct_messages_that_are_delayed() {
    let (nodes, source, target) = apart();
    let home = nodes.voters_of(source).into_iter().find(|node| *node != nodes.leader_of(source)).unwrap();
    let mut subscriber = device(&nodes[nodes.leader_of(target)], &id_in(target, "to"));
    subscriber.subscribe("t", 2);
    for is_will in [false, true] {
        let mut publisher = nodes[home].connect(&id_in(source, "from")).expiry(600).will("t", "2").open();
        nodes.delay_frames(home, nodes.leader_of(target));
        publisher.send_publish("t", "1", 1);
        let mut publisher = (!is_will).then_some(publisher);
        let id = publisher.as_mut().map(|publisher| publisher.send_publish("t", "2", 2));
        assert_eq!(subscriber.message_within(300), None);
        nodes.release_frames();
        assert_eq!(subscriber.texts(2), ["1", "2"], "will: {is_will}");
        if let Some((mut publisher, id)) = publisher.zip(id) {
            publisher.answer(id);
            publisher.close();
        }
    }
}

#[test]
fn a_will_reaches_each_kind_of_subscriber_and_each_shared_group_once() {
    for dies in [false, true] {
        let nodes = divided(3);
        let mut plain = Vec::from([1, 2, 12].map(|index| device(&nodes[1], &id_in(subgroup(index), "plain"))));
        plain.push(nodes[2].client("clean"));
        plain.iter_mut().for_each(|client| _ = client.subscribe("t", 1));
        let mut members = [1, 2, 3].map(|index| member(&nodes[2], subgroup(index), 1));
        let mut others =
            [(device(&nodes[1], &id_in(subgroup(4), "far")), "$share/far/t"), (nodes[1].client("memory"), "$queue/t")];
        others.iter_mut().for_each(|(client, filter)| _ = client.subscribe(filter, 1));
        let client = nodes[0].connect(&id_in(subgroup(1), "dying")).expiry(600).will("t", "gone").open();
        if dies {
            nodes[0].kill();
        }
        drop(client);
        nodes.wait(6_000);
        for client in plain.into_iter().chain(others.map(|(client, _)| client)) {
            assert_eq!(drain(&mut [client]), ["gone"]);
        }
        assert_eq!(drain(&mut members), ["gone"]);
        assert_eq!(relayed(&nodes[1], subgroup(1)), 0);
    }
}

#[test]
fn a_will_that_is_due_before_a_starting_node_has_its_routes_reaches_all_groups() {
    let node = &divided(1)[0];
    let ids = [(2, "t"), (7, "t"), (3, GROUP)].map(|(index, filter)| (id_in(subgroup(index), "to"), filter));
    ids.iter().for_each(|(id, filter)| absent(node, id, filter, 1));
    let _client = node.connect(&id_in(subgroup(1), "dying")).expiry(600).will("t", "gone").open();
    node.kill();
    node.start_without_routes(8_000);
    ids.iter().for_each(|(id, _)| assert_eq!(drain(&mut [resumed(node, id)]), ["gone"], "{id}"));
}

#[test]
fn the_will_of_a_clean_session_survives_a_crash_before_the_group_of_its_subscriber_has_it() {
    let (nodes, source, target) = apart();
    let home = nodes.voters_of(source).into_iter().find(|node| *node != nodes.leader_of(source)).unwrap();
    let (far, to) = (nodes.leader_of(target), id_in(target, "to"));
    absent(&nodes[far], &to, "t", 1);
    let client = nodes[home].connect(&id_in(source, "clean")).will("t", "gone").open();
    nodes.wait(200);
    nodes.delay_frames(home, far);
    drop(client);
    nodes.wait(200);
    nodes[home].kill();
    nodes.release_frames();
    nodes.wait(12_000);
    assert_eq!(drain(&mut [resumed(&nodes[far], &to)]), ["gone"]);
}

#[test]
fn waiting_work_moves_to_an_idle_member_of_another_group_unless_the_strategy_binds_it() {
    for (strategy, moves) in [(SharedStrategy::RoundRobin, true), (SharedStrategy::HashClientId, false)] {
        let nodes = quorum_with(1, |config| {
            config.divided();
            config.settings.shared_strategy = strategy;
        });
        let id = id_in(subgroup(1), "stuck");
        let mut stuck = nodes[0].connect(&id).expiry(600).property(Property::ReceiveMax(1)).open();
        stuck.subscribe(GROUP, 1).acknowledge_by_hand();
        publish(&nodes[0], 1..=40);
        let mut idle = [member(&nodes[0], subgroup(2), 1)];
        nodes.wait(4_000);
        let mut got = drain(&mut idle);
        assert_eq!(got.len(), if moves { 38 } else { 0 });
        stuck.close();
        got.extend(drain(&mut idle));
        got.sort_by_key(|text| text.parse::<u32>().unwrap());
        assert_eq!(got, numbers(1..=40));
    }
}

#[test]
fn the_work_of_a_last_member_that_leaves_its_group_survives_a_power_cut_at_any_moment() {
    for (ends_session, ms) in [false, true].into_iter().flat_map(|ends| [0, 2, 5, 250].map(|ms| (ends, ms))) {
        let nodes = divided(1);
        let (node, id, heir) = (&nodes[0], id_in(subgroup(1), "gone"), id_in(subgroup(2), "heir"));
        let mut gone = node.connect(&id).expiry(600).property(Property::ReceiveMax(1)).open();
        gone.subscribe(GROUP, 1).acknowledge_by_hand();
        publish(node, 1..=20);
        absent(node, &heir, GROUP, 1);
        node.slow_syncs(2);
        if ends_session {
            node.client(&id).close();
        } else {
            gone.unsubscribe(GROUP);
        }
        nodes.wait(ms);
        node.cut_power();
        gets_each_once(&mut resumed(node.start(), &heir), 1..=20);
    }
}

#[test]
fn the_last_member_of_all_groups_keeps_the_waiting_work() {
    let nodes = divided(1);
    let mut last = nodes[0].connect("last").expiry(600).property(Property::ReceiveMax(1)).open();
    last.subscribe(GROUP, 1).acknowledge_by_hand();
    publish(&nodes[0], 1..=20);
    last.unsubscribe(GROUP);
    nodes.wait(1_000);
    last.close();
    assert_eq!(resumed(&nodes[0], "last").texts(20), numbers(1..=20));
}

#[test]
fn an_import_keeps_equal_messages_on_their_way_to_another_group() {
    let nodes = Cluster::apart_with(4, Config::divided);
    nodes[1..3].iter().for_each(|node| node.join(&nodes[0]));
    let led_by = |node: usize| {
        let leads = |group: &SessionGroup| nodes[node].participant(*group).group.role == Role::Leader;
        SessionGroups::SUBGROUPS.iter().find(leads)
    };
    nodes.is_at_rest();
    let (source, target) = (led_by(0).unwrap(), led_by(1).unwrap());
    let to = id_in(target, "to");
    absent(&nodes[2], &to, "t", 2);
    let mut publisher = device(&nodes[2], &id_in(source, "from"));
    nodes.delay_frames(0, 1);
    // The messages are sent in the same millisecond, so they have one checksum.
    for id in [(); 3].map(|()| publisher.send_publish("t", "same", 2)) {
        assert_eq!(publisher.answer(id), Reason::Success);
    }
    assert_eq!((relayed(&nodes[2], source), nodes[2].participant(target).queued), (3, 0));
    nodes[2].join(&nodes[3]);
    nodes.until("all is imported", || !nodes[2].has_import());
    nodes[2].repeat_imports();
    nodes.until("all is imported again", || !nodes[2].has_import());
    assert_eq!(drain(&mut [resumed(&nodes[3], &to)]), ["same"; 3]);
}

/// A cluster of three nodes beside a single one, a group that the first node leads, and a later one that the second leads.
fn before_import() -> (Cluster, SessionGroup, SessionGroup) {
    let nodes = Cluster::apart_with(4, Config::divided);
    nodes[1..3].iter().for_each(|node| node.join(&nodes[0]));
    nodes.is_at_rest();
    let leads = |node: usize, group| nodes[node].participant(group).group.role == Role::Leader;
    let source = SessionGroups::SUBGROUPS.iter().find(|group| leads(0, *group)).unwrap();
    let target = SessionGroups::SUBGROUPS.iter().filter(|group| leads(1, *group)).max().unwrap();
    (nodes, source, target)
}

#[test]
fn an_import_puts_relayed_messages_behind_those_that_have_arrived_even_if_they_are_equal() {
    let (nodes, source, target) = before_import();
    let to = id_in(target, "to");
    absent(&nodes[2], &to, "t", 2);
    let (mut publisher, began) = (device(&nodes[2], &id_in(source, "from")), nodes.now());
    // All messages get one time, so that equal ones have one checksum.
    let mut send = |text| {
        nodes[2].set_clock_ahead(began + 1_000 - nodes.now());
        publisher.publish("t", text, 2);
    };
    ["first", "same"].into_iter().for_each(&mut send);
    nodes.until("both are relayed", || relayed(&nodes[2], source) == 0);
    nodes.delay_frames(0, 1);
    ["same", "last"].into_iter().for_each(&mut send);
    assert_eq!((relayed(&nodes[2], source), nodes[2].participant(target).queued), (2, 2));
    nodes[2].join(&nodes[3]);
    nodes.until("all is imported", || !nodes[2].has_import());
    nodes[2].repeat_imports();
    nodes.until("all is imported again", || !nodes[2].has_import());
    assert_eq!(drain(&mut [resumed(&nodes[3], &to)]), ["first", "same", "same", "last"]);
}

#[test]
fn an_import_repeats_no_relayed_message_that_its_subscriber_has_got() {
    let (nodes, source, target) = before_import();
    let to = id_in(target, "to");
    absent(&nodes[2], &to, "t", 2);
    let mut publisher = device(&nodes[2], &id_in(source, "from"));
    nodes.delay_frames(1, 0);
    publisher.publish("t", "1", 2);
    let mut subscriber = resumed(&nodes[2], &to);
    assert_eq!((subscriber.message().text.as_str(), subscriber.message_within(50)), ("1", None));
    assert_eq!((relayed(&nodes[2], source), nodes[2].participant(target).queued), (1, 0));
    nodes[2].join(&nodes[3]);
    nodes.until("all is imported", || !nodes[2].has_import());
    assert_eq!(resumed(&nodes[3], &to).message_within(1_000), None);
}

#[test]
fn an_import_waits_for_the_routes_of_the_shared_groups_that_it_brings() {
    let (nodes, source, target) = before_import();
    let [gone, heir] = [target, source].map(|group| id_in(group, "member"));
    [&gone, &heir].into_iter().for_each(|id| absent(&nodes[2], id, GROUP, 2));
    let (_only_connected, mut publisher) = (resumed(&nodes[2], &gone), device(&nodes[2], &id_in(source, "from")));
    nodes.wait(300);
    nodes.delay_frames(0, 1);
    publish_once(&mut publisher, 1..=3);
    nodes[2].client(&gone).close();
    assert_eq!(nodes[2].show(&heir).map(|it| it.mqueue_len), Some(0));
    nodes.finish_start_without_routes(3, 1_500);
    nodes[2].join(&nodes[3]);
    nodes.until("all is imported", || !nodes[2].has_import());
    assert_eq!(resumed(&nodes[3], &heir).texts(3), numbers(1..=3));
}

#[test]
fn a_node_that_misses_the_end_of_the_division_still_sends_the_will_of_a_clean_session() {
    let nodes = quorum_with(3, Config::undivided);
    let ids = [(1, "t"), (7, "t"), (3, GROUP)].map(|(index, filter)| (id_in(subgroup(index), "to"), filter));
    ids.iter().for_each(|(id, filter)| absent(&nodes[0], id, filter, 1));
    let client = nodes[2].connect("clean").will("t", "gone").open();
    nodes.wait(200);
    nodes.cut(&[2]);
    nodes[0].divide().unwrap();
    drop(client);
    nodes.until("the others are divided", || {
        nodes[..2].iter().all(|node| node.is_divided() && !node.replica().is_waiting)
    });
    nodes.heal();
    nodes.is_divided();
    ids.iter().for_each(|(id, _)| assert_eq!(drain(&mut [resumed(&nodes[0], id)]), ["gone"], "{id}"));
}

#[test]
fn a_source_that_is_restored_from_an_older_copy_than_its_target_relays_new_messages() {
    let (nodes, source, target) = apart();
    let (near, far) = (nodes.voters_of(source), nodes.voters_of(target));
    let (from, to) = (id_in(source, "from"), id_in(target, "to"));
    absent(&nodes[far[0]], &to, "t", 2);
    let backups = Vec::from_iter(near.iter().map(|node| nodes[*node].back_up()));
    publish_once(&mut device(&nodes[far[0]], &from), 1..=3);
    nodes.wait(300);
    nodes.iter().for_each(Node::kill);
    near.iter().zip(backups).for_each(|(node, backup)| nodes[*node].restore(backup));
    nodes.wait(2_000);
    nodes.iter().for_each(|node| _ = node.start());
    nodes.is_healthy();
    publish_once(&mut device(&nodes[far[0]], &from), 4..=8);
    assert_eq!(drain(&mut [resumed(&nodes[far[1]], &to)]), numbers(1..=8));
}

#[test]
fn acknowledged_messages_reach_a_small_group_while_another_one_has_used_up_the_memory() {
    let (nodes, source, target) = apart_with(|config| config.zone.mqueue_overflow = config::OverflowPolicy::Refuse);
    let (near, far) = (&nodes[nodes.leader_of(source)], nodes.voters_of(target));
    let is_neighbour = |other: &SessionGroup| *other != target && nodes.voters_of(*other) == far;
    absent(near, &id_in(SessionGroups::SUBGROUPS.iter().find(is_neighbour).unwrap(), "large"), "t", 1);
    publish(near, 1..=100);
    let mut consumer = device(near, &id_in(target, "consumer"));
    consumer.subscribe("small", 2);
    let mut publisher = device(near, &id_in(source, "from"));
    far.iter().for_each(|node| nodes[*node].hold_syncs());
    ["1", "2"].into_iter().for_each(|text| publisher.publish("small", text, 2));
    nodes[far[0]].limit_memory(1_000);
    nodes.wait(500);
    far.iter().for_each(|node| nodes[*node].release_syncs());
    assert_eq!(consumer.texts(2), ["1", "2"]);
    assert_eq!(near.client("late").try_publish("small", "new", 1), Reason::QuotaExceeded);
}

#[test]
fn a_message_for_members_in_an_unknown_group_holds_up_no_other_shared_group() {
    let (nodes, source, unknown) = apart();
    let (near, far) = (nodes.voters_of(source), nodes.voters_of(unknown));
    let (home, ending) = (&nodes[near[0]], id_in(source, "member"));
    let mut first = member(home, source, 1);
    first.acknowledge_by_hand();
    publish(home, 1..=3);
    // A session keeps the messages of a shared group that it has left, until it ends.
    first.unsubscribe(GROUP);
    first.close();
    nodes.wait(500);
    absent(home, &id_in(unknown, "heir"), GROUP, 1);
    nodes.iter().for_each(Node::kill);
    nodes.start_together(&near);
    nodes.wait(5_000);
    let mut monitor = device(home, &id_in(source, "monitor"));
    monitor.subscribe("$share/monitors/wills", 1);
    home.client(&ending).close();
    drop(home.connect(&id_in(source, "dying")).expiry(600).will("wills", "gone").open());
    assert_eq!(monitor.message_within(5_000).map(|message| message.text).as_deref(), Some("gone"));
    nodes.start_together(&far);
    nodes.is_healthy();
    let mut heir = resumed(home, &id_in(unknown, "heir"));
    gets_each_once(&mut heir, 1..=3);
    assert_eq!(heir.message_within(4_000), None);
}

#[test]
fn a_subscriber_with_qos_0_that_comes_or_goes_misses_no_relayed_message() {
    let (nodes, source, target) = apart();
    let (to, near) = (id_in(target, "to"), &nodes[nodes.leader_of(target)]);
    let slow = |group, ms| nodes.voters_of(group).into_iter().for_each(|node| nodes[node].slow_syncs(ms));
    let connect = || near.connect(&id_in(source, "from")).expiry(600).will("t", "will").open();
    let (mut subscriber, mut publisher) = (device(near, &to), connect());
    subscriber.subscribe("t", 0);
    slow(target, 100);
    subscriber.close();
    publisher.publish("t", "1", 2);
    drop(publisher);
    nodes.wait(2_000);
    slow(target, 1);
    assert_eq!(drain(&mut [resumed(near, &to)]), ["1", "will"]);
    let mut publisher = connect();
    nodes.wait(500);
    slow(source, 300);
    publisher.send_publish("t", "2", 2);
    assert_eq!(drain(&mut [resumed(near, &to)]), ["2"]);
}

#[test]
fn a_session_that_moves_into_the_log_gets_a_late_relayed_message_once() {
    let (nodes, source, target) = apart();
    let (to, near) = (id_in(target, "to"), &nodes[nodes.leader_of(target)]);
    absent(near, &id_in(target, "other"), "t", 2);
    let mut publisher = device(near, &id_in(source, "from"));
    let in_memory = |zone: &mut config::Zone| zone.session_durability = config::SessionDurability::Memory;
    near.connect(&to).zone(in_memory).expiry(600).open().subscribe("t", 2);
    nodes.voters_of(source).into_iter().for_each(|node| nodes[node].slow_syncs(200));
    for number in 1..=15 {
        publisher.send_publish("t", &number.to_string(), 2);
        near.adopt_all();
        nodes.wait(60);
    }
    nodes.until("the session is replicated", || near.adopt_all() == 0);
    assert_eq!(drain(&mut [resumed(near, &to)]), numbers(1..=15));
}

#[test]
fn a_relayed_will_precedes_the_next_announcement_although_its_relay_stalls() {
    let (nodes, source, target) = apart();
    let home = nodes.voters_of(source).into_iter().find(|node| *node != nodes.leader_of(source)).unwrap();
    let (monitor, id) = (id_in(target, "monitor"), id_in(source, "sensor"));
    absent(&nodes[home], &monitor, "state", 1);
    let _old = nodes[home].connect(&id).expiry(600).will("state", "offline").open();
    nodes.delay_frames(nodes.leader_of(source), nodes.leader_of(target));
    let mut new = resumed(&nodes[home], &id);
    new.send_publish("state", "online", 1);
    nodes.wait(8_000);
    nodes.release_frames();
    assert_eq!(resumed(&nodes[home], &monitor).texts(2), ["offline", "online"]);
}
