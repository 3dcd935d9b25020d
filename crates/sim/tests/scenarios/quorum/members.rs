//! Members come and go, and change their settings.

use config::SessionDurability;
use consensus::{Event, Role};

use super::*;

fn replicating(config: &mut Config) {
    config.zone.session_durability = SessionDurability::Quorum;
}

/// Restarts each node in its rack.
fn place(nodes: &Cluster, racks: &[&'static str]) {
    for (node, rack) in nodes.iter().zip(racks) {
        node.configure(|config| config.rack = Some(rack));
        node.stop();
        node.start();
        nodes.is_healthy();
    }
    nodes.wait(2_000);
}

#[test]
fn the_loss_of_any_rack_leaves_a_quorum() {
    let racks = ["a", "a", "a", "b", "b", "c"];
    let nodes = quorum(6);
    place(&nodes, &racks);
    absent(&nodes[0], "device", "t", 1);
    for (number, (lost, survivor)) in (1..).zip([("a", 5), ("b", 0), ("c", 3)]) {
        assert_eq!(nodes[survivor].replica().group.vital_rack, []);
        let of_rack = || nodes.iter().zip(racks).filter(|(_, rack)| *rack == lost).map(|(node, _)| node);
        of_rack().for_each(Node::kill);
        publish(&nodes[survivor], number..=number);
        // Learners of the other racks take the vote, and give it back.
        nodes.wait(15_000);
        of_rack().for_each(|node| _ = node.start());
        nodes.wait(3_000);
    }
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn a_rack_with_two_of_three_voters_is_named() {
    let nodes = quorum(3);
    place(&nodes, &["a", "b", "a"]);
    let named = nodes[1].replica().group.vital_rack;
    assert!(named.len() == 2 && !named.contains(&nodes[1].key()));
}

#[test]
fn two_nodes_restart_in_turn_without_a_refusal() {
    let nodes = quorum(2);
    absent(&nodes[0], "device", "t", 1);
    for (n, number) in [(0, 1), (1, 2), (0, 3)] {
        nodes[n].stop();
        publish(&nodes[1 - n], number..=number);
        nodes[n].start();
    }
    gets(&nodes[1], &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn the_clients_of_one_of_two_nodes_notice_nothing_when_the_other_one_leaves_or_stops() {
    for (going, go) in [(0, Node::leave as fn(&Node)), (1, Node::leave), (0, Node::stop), (1, Node::stop)] {
        let nodes = Cluster::new(2);
        let staying = &nodes[1 - going];
        let (mut from, mut to) = (device(staying, "from"), device(staying, "to"));
        to.subscribe("t", 1);
        from.publish("t", "1", 1);
        go(&nodes[going]);
        let began = nodes.now();
        from.publish("t", "2", 1);
        assert_eq!(to.texts(2), ["1", "2"]);
        assert!(nodes.now() - began < 100, "a pause of {} ms", nodes.now() - began);
        assert_eq!(staying.replica().group.generation, 1);
    }
}

#[test]
fn the_survivor_of_two_nodes_goes_on_at_once_when_the_dead_one_is_forced_out() {
    for dead in [0, 1] {
        let nodes = quorum(2);
        let (dead, survivor) = (&nodes[dead], &nodes[1 - dead]);
        absent(dead, "device", "t", 1);
        publish(dead, 1..=3);
        let gone = vec![dead.key()];
        dead.kill();
        dead.force_out();
        publish(survivor, 4..=6);
        gets(survivor, &mut resumed(survivor, "device"), 1..=6);
        assert!(survivor.events().contains(&Event::Recovered { gone, is_empty: false }));
    }
}

#[test]
fn a_learner_serves_sessions_and_takes_the_vote_of_a_node_that_is_cleaned_away() {
    let nodes = quorum_with(4, Config::cleaning);
    assert_eq!(nodes[3].role(), if nodes[3].is_divided() { Role::Guest } else { Role::Learner });
    absent(&nodes[3], "device", "t", 1);
    publish(&nodes[3], 1..=5);
    nodes[0].kill();
    nodes[0].is_cleaned_away();
    nodes.is_healthy();
    nodes[1].kill();
    publish(&nodes[3], 6..=8);
    nodes[0].start();
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=8);
}

#[test]
fn two_damaged_journals_go_on_beside_an_intact_one_although_a_node_was_cleaned_away() {
    let nodes = quorum_with(4, Config::cleaning);
    absent(&nodes[0], "device", "t", 1);
    absent(&nodes[0], &id_in(main_group(), "other"), "last", 1);
    nodes[3].kill();
    nodes[3].is_cleaned_away();
    nodes.until("the learner is removed", || nodes[..3].iter().all(|node| node.replica().group.unheard.is_empty()));
    nodes.is_healthy();
    nodes[2].kill();
    publish(&nodes[0], 1..=5);
    nodes[0].client("publisher").publish("last", "the damaged record", 1);
    nodes[..2].iter().for_each(Node::kill);
    nodes[..2].iter().for_each(|node| node.damage("the damaged record"));
    nodes[..3].iter().for_each(|node| _ = node.start());
    publish(&nodes[2], 6..=8);
    gets(&nodes[2], &mut resumed(&nodes[2], "device"), 1..=8);
}

#[test]
fn a_group_whose_journals_are_all_damaged_names_the_forgotten_node_that_it_waits_for() {
    let nodes = quorum_with(4, Config::cleaning);
    absent(&nodes[0], &id_in(main_group(), "other"), "last", 1);
    nodes[3].kill();
    nodes[3].is_cleaned_away();
    // The removal of its replica causes a checkpoint, which must precede the damaged record.
    nodes.wait(5_000);
    nodes.is_healthy();
    nodes[0].client("publisher").publish("last", "the damaged record", 1);
    nodes.wait(500);
    nodes[..3].iter().for_each(Node::kill);
    nodes[..3].iter().for_each(|node| node.damage("the damaged record"));
    nodes[..3].iter().for_each(|node| _ = node.start());
    nodes.wait(5_000);
    for group in nodes[..3].iter().map(|node| node.replica().group) {
        assert_eq!((group.leader, group.unheard), (None, vec![nodes[3].key()]));
    }
    nodes[3].force_out();
    resumed(&nodes[0], &id_in(main_group(), "other"));
}

#[test]
fn five_voters_survive_the_loss_of_two() {
    let nodes = quorum_with(5, |config| config.voters = 5);
    assert!(nodes.iter().all(|node| node.replica().group.voters.len() == 5));
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[1], 1..=20);
    nodes[..2].iter().for_each(Node::kill);
    publish(&nodes[2], 21..=30);
    gets(&nodes[3], &mut resumed(&nodes[4], "device"), 1..=30);
}

#[test]
fn a_node_without_the_setting_writes_to_the_sessions_of_the_others() {
    let nodes = Cluster::with(2, Config::in_memory);
    nodes[0].stop();
    nodes[0].configure(replicating);
    nodes[0].start();
    nodes.is_healthy();
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[1], 1..=3);
    gets(&nodes[1], &mut resumed(&nodes[1], "device"), 1..=3);
}

#[test]
fn sessions_in_memory_move_into_the_log_with_their_packet_identifiers() {
    let node = &Cluster::with(1, Config::in_memory)[0];
    let mut client = device(node, "device");
    client.subscribe("t", 1).acknowledge_by_hand();
    publish(node, 1..=50);
    let (first, second) = (client.message(), client.message());
    client.ack(AckKind::Puback, first.id);
    client.ping();
    node.configure(replicating);
    let mut last = 50;
    node.until("the session is replicated", || {
        node.adopt_all();
        last += 5;
        publish(node, last - 4..=last);
        node.replica().queued == u64::from(last) - 1
    });
    node.kill();
    node.start();
    let mut client = resumed(node, "device");
    assert_eq!(client.message().id, second.id);
    gets(node, &mut client, 3..=last);
}

#[test]
fn a_queue_that_is_larger_than_a_request_moves_whole_and_in_order() {
    let nodes = Cluster::with(2, Config::in_memory);
    absent(&nodes[1], "device", "t", 1);
    let (mut publisher, payload) = (nodes[1].client("publisher"), |n: u32| format!("{:>10}", n / 3).repeat(5_000));
    (0..900).for_each(|n| publisher.publish("t", &payload(n), 1));
    nodes.until("all sessions are replicated", || nodes.iter().map(Node::adopt_all).sum::<usize>() == 0);
    nodes.is_healthy();
    for node in nodes.iter() {
        node.kill();
        node.configure(replicating);
        node.start();
    }
    let mut client = resumed(&nodes[0], "device");
    (0..900).for_each(|n| assert!(client.message().text == payload(n), "message {n}"));
}

#[test]
fn a_leave_moves_the_sessions_that_are_not_replicated() {
    let nodes = Cluster::with(2, Config::in_memory);
    absent(&nodes[1], "device", "t", 1);
    let _connected = device(&nodes[1], "connected");
    publish(&nodes[1], 1..=3);
    nodes[1].leave();
    resumed(&nodes[0], "connected");
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    assert!(!device(&nodes[1], "device").is_present);
}

#[test]
fn a_leave_is_refused_if_the_other_nodes_decline_its_sessions() {
    let nodes = Cluster::with(2, Config::in_memory);
    absent(&nodes[1], "device", "t", 1);
    nodes[0].use_memory(3_800_000, 4_000_000);
    nodes.wait(2_000);
    nodes[1].begin_leave();
    nodes.wait(10_000);
    assert_eq!(nodes[1].running_members(), 2);
    resumed(&nodes[1], "device");
}

#[test]
fn a_leave_is_refused_while_no_member_runs_that_could_take_its_sessions() {
    for durability in [SessionDurability::Quorum, SessionDurability::Memory] {
        let nodes = Cluster::with(2, |config| {
            if durability != SessionDurability::Quorum {
                config.in_memory();
            }
        });
        absent(&nodes[1], "device", "t", 1);
        nodes[0].stop();
        publish(&nodes[1], 1..=3);
        nodes[1].begin_leave();
        nodes.wait(10_000);
        nodes[0].start();
        gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    }
}
