//! Relayed messages keep their place against the end of a subscription, and relayed records against others with their key.

use std::time::Duration;

use broker::replica::Buffer;
use consensus::Machine;

use super::relays::{apart, apart_with, drain};
use super::*;

#[test]
fn an_acknowledged_message_reaches_a_subscription_that_ends_before_the_relay() {
    for (filter, subscribes_again) in [("t", false), ("t", true), ("$share/g/t", false)] {
        let (nodes, source, target) = apart();
        let (far, leader) = (nodes.leader_of(target), nodes.leader_of(source));
        let home = nodes.voters_of(source).into_iter().find(|node| *node != leader).unwrap();
        let mut subscriber = device(&nodes[far], &id_in(target, "to"));
        subscriber.subscribe(filter, 2);
        absent(&nodes[far], &id_in(target, "other"), "t", 2);
        let mut publisher = device(&nodes[home], &id_in(source, "from"));
        nodes.delay_frames(leader, far);
        publisher.publish("t", "before", 2);
        subscriber.unsubscribe(filter);
        if subscribes_again {
            subscriber.subscribe(filter, 2).unsubscribe(filter);
        }
        assert_eq!(nodes[far].participant(target).queued, 0, "the message is still on its way");
        publisher.publish("t", "after", 2);
        nodes.release_frames();
        assert_eq!(drain(&mut [subscriber]), ["before"], "{filter}, again: {subscribes_again}");
    }
}

#[test]
fn an_ended_subscription_is_in_the_image_and_serves_no_later_session() {
    for begins_anew in [false, true] {
        let (nodes, source, target) = apart();
        let (near, far, to) = (nodes.voters_of(source), nodes.leader_of(target), id_in(target, "to"));
        let mut subscriber = device(&nodes[far], &to);
        subscriber.subscribe("t", 2);
        let mut publisher = device(&nodes[near[0]], &id_in(source, "from"));
        nodes.delay_frames(nodes.leader_of(source), far);
        publisher.publish("t", "before", 2);
        near.iter().for_each(|node| nodes[*node].kill());
        nodes.release_frames();
        subscriber.unsubscribe("t");
        subscriber.close();
        nodes[far].inspect(|all| {
            let sessions = all.participant(target).unwrap().sessions();
            let (pieces, mut loader) = (sessions.image().into_comparable_pieces(), sessions.loader());
            let mut copy = broker::replica::Sessions::new(1, 0);
            let moves = consensus::AddressMap::default();
            assert!(pieces.iter().all(|piece| broker::replica::Sessions::load_image_piece(&mut loader, piece, &moves)));
            copy.install(loader);
            assert_eq!((copy.size().image, sessions.queued()), (sessions.size().image, 0));
        });
        if begins_anew {
            nodes[far].client(&to).close();
            device(&nodes[far], &to).close();
        }
        near.iter().for_each(|node| _ = nodes[*node].start());
        nodes.until("the message is relayed", || {
            near.iter().all(|node| {
                nodes[*node].participant(source).queued == 0 && !nodes[*node].participant(source).is_waiting
            })
        });
        assert_eq!(drain(&mut [resumed(&nodes[far], &to)]).len(), usize::from(!begins_anew));
    }
}

#[test]
fn across_a_split_only_the_messages_before_the_unsuback_reach_the_subscription() {
    for wait_ms in [0, 2_500] {
        let (nodes, source, target) = apart();
        let mut subscriber = device(&nodes[nodes.leader_of(target)], &id_in(target, "to"));
        subscriber.subscribe("t", 2);
        let mut publisher = device(&nodes[nodes.leader_of(source)], &id_in(source, "from"));
        nodes.cut(&nodes.voters_of(source));
        nodes.wait(wait_ms);
        publisher.publish("t", "before", 2);
        subscriber.unsubscribe("t");
        nodes.wait(1);
        publisher.publish("t", "after", 2);
        nodes.heal();
        nodes.until("both are relayed", || nodes[nodes.leader_of(source)].participant(source).queued == 0);
        assert_eq!(drain(&mut [subscriber]), ["before"], "{wait_ms} ms");
    }
}

#[test]
fn a_refusal_lets_no_message_overtake_one_that_waits_for_a_relay() {
    let (nodes, source, target) = apart_with(|config| config.zone.session_quorum_wait = Some(Duration::from_secs(1)));
    let (near, leader, far) = (nodes.voters_of(source), nodes.leader_of(source), nodes.leader_of(target));
    let home = near.iter().copied().find(|node| *node != leader).unwrap();
    let mut subscriber = device(&nodes[far], &id_in(target, "to"));
    subscriber.subscribe("t", 2);
    absent(&nodes[home], &id_in(source, "neighbour"), "own", 1);
    let mut publisher = device(&nodes[home], &id_in(source, "from"));
    nodes.delay_frames(leader, far);
    publisher.publish("t", "relayed", 2);
    near.iter().for_each(|node| nodes[*node].hold_syncs());
    for (topic, text) in [("own", "refused"), ("t", "1"), ("t", "2")] {
        publisher.send_publish(topic, text, 1);
    }
    nodes.wait(4_000);
    let direct = drain(&mut [subscriber]).into_iter().filter(|text| text != "relayed");
    assert_eq!(Vec::from_iter(direct), ["1", "2"]);
}

/// Lets all nodes make a record of each message, with an order key of this group.
fn record_into(nodes: &Cluster, group: SessionGroup) {
    let key = (0..1_000).find(|key| Buffer::group_for(*key, true) == group).unwrap();
    nodes.iter().for_each(|node| node.record_messages(key));
}

#[test]
fn a_record_of_a_qos_2_message_is_in_the_group_of_its_key_at_the_pubrec() {
    let (nodes, source, target) = apart();
    let (node, far) = (&nodes[nodes.leader_of(source)], nodes.voters_of(target));
    record_into(&nodes, target);
    let mut publisher = device(node, &id_in(source, "from"));
    far.iter().for_each(|node| nodes[*node].hold_syncs());
    let id = publisher.send_publish("t", "1", 2);
    assert_eq!(publisher.packet_within(500), None);
    far.iter().for_each(|node| nodes[*node].release_syncs());
    assert_eq!(publisher.answer(id), Reason::Success);
    assert_eq!([nodes[nodes.leader_of(target)].participant(target).queued, node.participant(source).queued], [1, 0]);
}

#[test]
fn records_of_one_publisher_keep_their_order_whatever_their_qos() {
    for qos in [[2, 1], [2, 0], [1, 2]] {
        let (nodes, source, target) = apart();
        let (near, far) = (nodes.voters_of(source), nodes.leader_of(target));
        let home = near.iter().copied().find(|node| *node != nodes.leader_of(source)).unwrap();
        record_into(&nodes, target);
        let mut publisher = device(&nodes[home], &id_in(source, "from"));
        nodes.delay_frames(home, if qos[0] == 2 { nodes.leader_of(source) } else { far });
        for qos in qos {
            publisher.send_publish("t", "record", qos);
        }
        nodes.wait(300);
        assert_eq!(nodes[far].participant(target).queued, 0, "{qos:?}");
        nodes.release_frames();
        nodes.until("both records arrive", || nodes[far].participant(target).queued == 2);
    }
}

#[test]
fn a_record_survives_with_the_packet_identifier_of_its_message() {
    let (nodes, source, target) = apart();
    let (home, far, from) = (nodes.leader_of(source), nodes.leader_of(target), id_in(source, "from"));
    record_into(&nodes, target);
    let mut publisher = device(&nodes[home], &from);
    nodes.delay_frames(home, far);
    let id = publisher.send_publish("t", "1", 2);
    nodes.wait(100);
    nodes[home].kill();
    nodes.release_frames();
    resumed(&nodes[far], &from).begin_exchange(id, true, "t", "1");
    nodes.until("the record arrives", || nodes[far].participant(target).queued == 1);
}

#[test]
fn a_republished_message_survives_with_the_packet_identifier_of_its_original() {
    let (nodes, source, target) = apart();
    let (home, far, from) = (nodes.leader_of(source), nodes.leader_of(target), id_in(source, "from"));
    let ids = [(target, "derived"), (source, "t")].map(|(group, filter)| (id_in(group, "to"), filter));
    ids.iter().for_each(|(id, filter)| absent(&nodes[far], id, filter, 2));
    nodes.iter().for_each(|node| node.republish("t", "derived"));
    let mut publisher = device(&nodes[home], &from);
    nodes.delay_frames(home, far);
    let packet_id = publisher.send_publish("t", "1", 2);
    nodes.wait(100);
    nodes[home].kill();
    nodes.release_frames();
    let mut publisher = resumed(&nodes[far], &from);
    publisher.begin_exchange(packet_id, true, "t", "1");
    publisher.end_exchange(packet_id);
    publisher.publish("t", "2", 2);
    ids.iter().for_each(|(id, _)| assert_eq!(drain(&mut [resumed(&nodes[far], id)]), ["1", "2"], "{id}"));
}

#[test]
fn a_message_is_refused_while_the_relay_queue_for_its_republished_copy_is_full() {
    let (nodes, source, target) = apart();
    let (home, id) = (&nodes[nodes.leader_of(source)], id_in(target, "to"));
    absent(home, &id, "derived", 2);
    absent(home, &id_in(source, "to"), "t", 2);
    home.republish("t", "derived");
    let mut publisher = device(home, &id_in(source, "from"));
    home.report_full_relay_queue(source, target, true);
    assert_eq!(publisher.try_publish("t", "1", 2), Reason::QuotaExceeded);
    home.report_full_relay_queue(source, target, false);
    publisher.publish("t", "2", 2);
    assert_eq!(drain(&mut [resumed(home, &id)]), ["2"]);
}

#[test]
fn a_message_is_refused_while_a_full_queue_refuses_its_republished_copy() {
    let (nodes, source, target) = apart_with(|config| {
        (config.zone.max_mqueue_len, config.zone.mqueue_overflow) = (Some(1), config::OverflowPolicy::Refuse);
    });
    let (home, id) = (&nodes[nodes.leader_of(source)], id_in(target, "to"));
    absent(home, &id, "derived", 2);
    absent(home, &id_in(source, "to"), "t", 2);
    home.republish("t", "derived");
    let mut publisher = device(home, &id_in(source, "from"));
    publisher.publish("derived", "1", 1);
    nodes.wait(500);
    assert_eq!(publisher.try_publish("t", "2", 2), Reason::QuotaExceeded);
    assert_eq!(drain(&mut [resumed(home, &id)]), ["1"]);
}

#[test]
fn republished_copies_keep_their_order_whatever_the_qos_of_their_originals() {
    let (nodes, source, target) = apart();
    let (home, id) = (&nodes[nodes.leader_of(source)], id_in(target, "to"));
    absent(home, &id, "derived", 2);
    home.republish("t", "derived");
    let mut publisher = device(home, &id_in(source, "from"));
    nodes.iter().for_each(|node| node.slow_syncs(10));
    let ids = [("1", 1), ("2", 2), ("3", 1), ("4", 2)].map(|(text, qos)| publisher.send_publish("t", text, qos));
    assert!(ids.iter().all(|id| !publisher.answer(*id).is_error()));
    assert_eq!(drain(&mut [resumed(home, &id)]), ["1", "2", "3", "4"]);
}

#[test]
fn the_last_member_keeps_the_waiting_work_after_a_power_cut_at_its_unsuback() {
    let nodes = quorum_with(1, Config::divided);
    let node = &nodes[0];
    let mut last = node.connect("last").expiry(600).property(Property::ReceiveMax(1)).open();
    last.subscribe("$share/g/t", 1).acknowledge_by_hand();
    publish(node, 1..=20);
    node.slow_syncs(50);
    last.unsubscribe("$share/g/t");
    node.cut_power();
    node.start();
    nodes.wait(2_000);
    gets_each_once(&mut resumed(node, "last"), 1..=20);
}

#[test]
fn a_qos_2_message_with_a_record_waits_for_an_election_in_the_group_of_its_publisher() {
    let (nodes, source, target) = apart();
    let node = &nodes[nodes.leader_of(target)];
    record_into(&nodes, target);
    let mut publisher = device(node, &id_in(source, "from"));
    nodes[nodes.leader_of(source)].kill();
    node.until("the group has no leader", || node.participant(source).is_waiting);
    assert_eq!(publisher.try_publish("t", "1", 2), Reason::Success);
    assert_eq!(node.participant(target).queued, 1);
}
