//! A retained message is on two disks before its PUBACK, or on the disk of a node that is alone by right.

use broker::{DropReason, SessionDurability};

use super::*;

fn value(node: &Node) -> String {
    watcher(node, "setpoint").message().text
}

#[test]
fn the_acknowledgement_waits_for_the_own_disk_and_for_any_other() {
    let nodes = quorum(3);
    let mut publisher = nodes[0].client("publisher");
    for (held, released) in [(&[0][..], 0), (&[1, 2][..], 1), (&[1, 2][..], 2)] {
        held.iter().for_each(|n| nodes[*n].hold_syncs());
        let id = publisher.send_retained("setpoint", "20");
        assert!(publisher.packet_within(1_000).is_none(), "the syncs of {held:?} hang");
        nodes[released].release_syncs();
        assert!(!publisher.answer(id).is_error());
        held.iter().for_each(|n| nodes[*n].release_syncs());
    }
}

#[test]
fn a_node_that_is_cut_off_refuses_the_message_and_does_not_keep_it() {
    // Two of five nodes have two disks, but no quorum.
    for (count, minority) in [(3, &[2][..]), (5, &[3, 4][..])] {
        let nodes = quorum_with(count, Config::undivided);
        let cut_off = &nodes[minority[0]];
        let (mut new, mut old) = (cut_off.client("new"), cut_off.connect("old").version(Version::V311).open());
        new.retain("setpoint", "20");
        nodes.wait(100);
        nodes.cut(minority);
        nodes.wait(8_000);
        let (id, _) = (new.send_retained("setpoint", "25"), old.send_retained("setpoint", "26"));
        assert_eq!(new.answer(id), Reason::QuotaExceeded);
        old.ended();
        assert_eq!(cut_off.dropped(DropReason::NoQuorum), 2);
        new.retain_at_most_once("light", "on");
        assert_eq!(watcher(cut_off, "light").message().text, "on");
        nodes[0].client("other").retain("other", "taken");
        nodes.heal();
        nodes.is_healthy();
        nodes.wait(3_000);
        assert_eq!([value(&nodes[0]), value(cut_off)], ["20", "20"]);
    }
}

#[test]
fn a_message_at_the_beginning_of_a_split_is_refused_too() {
    let nodes = quorum(3);
    let mut publisher = nodes[0].client("publisher");
    nodes.cut(&[0]);
    let id = publisher.send_retained("setpoint", "25");
    assert_eq!(publisher.answer(id), Reason::QuotaExceeded);
    assert_eq!(nodes[0].dropped(DropReason::NoQuorum), 1);
}

#[test]
fn the_members_that_autoclean_has_removed_leave_no_node_alone_by_right() {
    let nodes = quorum_with(3, Config::cleaning);
    nodes.cut(&[2]);
    nodes.wait(15_000);
    let mut publisher = nodes[2].client("publisher");
    let id = publisher.send_retained("setpoint", "25");
    assert_eq!(publisher.answer(id), Reason::QuotaExceeded);
}

#[test]
fn a_message_waits_until_one_of_two_nodes_goes_on_alone() {
    let nodes = undivided_pair();
    let mut publisher = nodes[0].client("publisher");
    nodes[1].freeze();
    publisher.retain("setpoint", "20");
    assert!(nodes[0].replica().group.is_alone);
    let began = nodes.now();
    publisher.retain("setpoint", "25");
    assert!(nodes.now() - began < 50);
}

#[test]
fn the_last_node_of_an_orderly_stop_needs_only_its_own_disk() {
    let nodes = quorum(3);
    nodes[1..].iter().for_each(Node::stop);
    nodes[0].client("publisher").retain("setpoint", "20");
}

#[test]
fn a_zone_without_replicated_sessions_needs_no_other_node() {
    let nodes = quorum(3);
    nodes.cut(&[2]);
    nodes.wait(8_000);
    let mut publisher =
        nodes[2].connect("publisher").zone(|zone| zone.session_durability = SessionDurability::Memory).open();
    let began = nodes.now();
    publisher.retain("setpoint", "25");
    assert!(nodes.now() - began < 50);
}
