//! The network cuts a minority off.

use super::*;

#[test]
fn a_cut_that_no_node_notices_disconnects_nobody() {
    for cut in [0, 1] {
        let nodes = Cluster::new(3);
        let mut client = nodes[cut].connect("device").expiry(600).will("t", "will").open();
        client.subscribe("t", 1);
        nodes.cut(&[cut]);
        let id = client.send_publish("t", "1", 1);
        nodes.wait(SILENT_MS / 2);
        nodes.heal();
        assert_eq!(client.answer(id), Reason::Success);
        nodes.wait(10_000);
        gets(&nodes[2], &mut client, 1..=1);
    }
}

#[test]
fn a_leader_that_is_cut_off_acknowledges_nothing_while_the_majority_goes_on() {
    let nodes = Cluster::new(3);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes.cut(&[0]);
    assert_eq!(nodes[0].client("lonely").try_publish("t", "refused", 1), Reason::QuotaExceeded);
    assert_ne!(nodes.leader(), 0);
    publish(&nodes[1], 4..=6);
    nodes.heal();
    nodes.is_healthy();
    gets(&nodes[2], &mut resumed(&nodes[0], "device"), 1..=6);
}

#[test]
fn a_client_that_has_moved_to_the_majority_keeps_its_session_when_the_cut_heals() {
    let nodes = Cluster::new(3);
    let mut old = device(&nodes[2], "device");
    old.subscribe("t", 1);
    nodes.cut(&[2]);
    let mut new = resumed(&nodes[1], "device");
    publish(&nodes[0], 1..=3);
    nodes.wait(2 * SILENT_MS);
    nodes.heal();
    assert_eq!(old.message_within(10_000), None);
    assert_eq!(old.packet(), Packet::Closed);
    gets(&nodes[2], &mut new, 1..=3);
}

#[test]
fn a_leader_that_was_cut_off_and_leads_again_ends_no_connection_on_other_nodes() {
    // The leader steps down at a tick that checks its quorum, so the moment of the cut matters.
    for delay in (0..1_000).step_by(250) {
        let nodes = quorum(3);
        let mut client = device(&nodes[1], "device");
        client.subscribe("t", 1);
        nodes.wait(delay);
        // The leader has lost its quorum, but may still lead, when it counts the client's node as down.
        nodes.cut(&[1]);
        nodes.wait(SILENT_MIN_MS - 1_100);
        nodes.cut(&[0]);
        nodes.wait(2 * SILENT_MS);
        nodes.cut(&[0, 1]);
        publish(&nodes[0], 1..=1);
        nodes.heal();
        nodes.is_healthy();
        gets(&nodes[2], &mut client, 1..=1);
    }
}

#[test]
fn a_new_leader_ends_no_connection_on_a_node_that_its_predecessor_has_just_heard() {
    let nodes = quorum_with(3, Config::undivided);
    let mut clients = [1, 2].map(|n| device(&nodes[n], &format!("device{n}")));
    clients.iter_mut().for_each(|client| _ = client.subscribe("t", 1));
    nodes.cut_link(1, 2);
    nodes.wait(2 * SILENT_MS);
    nodes.begin_stops(&[0]);
    nodes.until("another node leads", || nodes[1..].iter().any(|node| node.role() == consensus::Role::Leader));
    nodes.wait(20);
    nodes.heal();
    nodes.wait(5_000);
    nodes[1].client("publisher").publish("t", "arrives", 1);
    clients.iter_mut().for_each(|client| assert_eq!(client.message().text, "arrives"));
}

#[test]
fn the_voters_of_a_subgroup_do_not_wait_for_a_leader_that_has_stepped_down() {
    let (nodes, group) = (quorum_with(3, Config::divided), main_group());
    let old = nodes.leader_of(group);
    let leads = |node: usize| nodes[node].participant(group).group.role == consensus::Role::Leader;
    (0..3).filter(|node| *node != old).for_each(|node| nodes.delay_frames(node, old));
    nodes.until("the leader misses its quorum", || !leads(old));
    let (began, term) = (nodes.now(), nodes[old].participant(group).group.term);
    nodes.until("an election begins", || nodes.iter().any(|node| node.participant(group).group.term > term));
    assert!(nodes.now() - began < 400, "{} ms", nodes.now() - began);
    nodes.until("another node leads", || (0..3).any(leads));
    assert!(nodes.now() - began < 700, "{} ms", nodes.now() - began);
}

#[test]
fn a_starting_node_that_has_heard_of_a_later_subscription_still_refuses_messages_when_it_is_cut_off() {
    let nodes = quorum(3);
    nodes[2].kill();
    absent(&nodes[0], "device", "t", 1);
    nodes[0].kill();
    nodes[2].hold_syncs();
    nodes[2].start();
    nodes.cut(&[2]);
    nodes.wait(2 * SILENT_MS);
    assert_eq!(nodes[2].client("publisher").try_publish("t", "missed", 1), Reason::QuotaExceeded);
}

#[test]
fn a_connect_that_has_waited_gives_way_only_to_a_newer_one() {
    for (is_in_memory, home, is_last) in (0..8).map(|bits| (bits & 1 != 0, bits & 2, bits & 4 != 0)) {
        let nodes = if is_in_memory { Cluster::with(3, Config::in_memory) } else { Cluster::new(3) };
        let story = format!("memory: {is_in_memory}, home {home}, last: {is_last}");
        absent(&nodes[home], "device", "t", 1);
        nodes[2].freeze();
        let mut old = nodes[2].connect("device").expiry(600).send();
        nodes.wait(4_000);
        let new = (!is_last).then(|| device(&nodes[0], "device"));
        nodes.wait(100);
        nodes[2].thaw();
        match new {
            Some(mut new) => assert_eq!(new.packet_within(10_000), None, "{story}"),
            None => assert_eq!(old.packet(), Packet::Connack { is_present: true, reason: Reason::Success }, "{story}"),
        }
    }
}

#[test]
fn a_connect_that_waits_for_a_cut_off_node_gives_way_to_one_that_this_node_has_got_meanwhile() {
    for is_leader in [false, true] {
        let nodes = Cluster::with(3, |config| {
            (config.session_groups, config.settings.session_owner) = (1, config::SessionOwner::Any)
        });
        let home = (nodes.leader() + usize::from(!is_leader)) % 3;
        let _first = device(&nodes[home], "device");
        nodes.cut(&[home]);
        let _second = nodes[(home + 1) % 3].connect("device").expiry(600).send();
        nodes.wait(SILENT_MIN_MS / 2);
        let mut last = nodes[home].connect("device").expiry(600).send();
        nodes.wait(2 * SILENT_MS);
        nodes.heal();
        assert_eq!(last.packet(), Packet::Connack { is_present: true, reason: Reason::Success }, "leader: {is_leader}");
        last.ping();
    }
}
