//! Scenarios that are expected to fail. Each one asserts the promised behaviour, and names its entry of `docs/dev/defects.md`.
//! When a fault is mended, its story moves to the file of its topic, and its entry goes.

use std::panic::{AssertUnwindSafe, catch_unwind};

use broker::SessionDurability;
use consensus::Role;
use mqtt::Reason;
use sim::excuses::defects;

use crate::harness::{Client, Cluster, Config, Node, Packet};
use crate::quorum::{absent, device, pairs, placement, presence, publish, resumed, watcher};

const DEFECTS: &str = include_str!("../../../../docs/dev/defects.md");

/// Plays a story that has to fail with a text that contains `failure`. `entry` is a part of its line in the list of defects.
#[track_caller]
fn fails(entry: &str, failure: &str, story: impl FnOnce()) {
    assert!(DEFECTS.contains(entry), "docs/dev/defects.md has no entry with \"{entry}\"");
    let Err(panic) = catch_unwind(AssertUnwindSafe(story)) else {
        panic!("the story passes now: make it an ordinary scenario, and remove the defect \"{entry}\"")
    };
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    assert!(text.is_some_and(|text| text.contains(failure)), "the story fails with {text:?} instead of {failure:?}");
}

#[test]
fn an_expected_failure_needs_its_entry_and_its_text() {
    let accepts = |entry, story: fn()| catch_unwind(|| fails(entry, "lost", story)).is_ok();
    assert!(accepts("# Defects", || panic!("a message is lost")));
    assert!(!accepts("# Defects", || panic!("a message is late")));
    assert!(!accepts("# Defects", || {}));
    assert!(!accepts("no such entry", || panic!("a message is lost")));
}

fn in_memory(count: usize) -> Cluster {
    Cluster::with(count, Config::in_memory)
}

fn undivided(count: usize) -> Cluster {
    Cluster::with(count, Config::undivided)
}

/// The texts of all messages until the client has got none for 15 s.
fn all_texts(client: &mut Client) -> Vec<String> {
    std::iter::from_fn(|| Some(client.message_within(15_000)?.text)).collect()
}

#[test]
fn a_leave_moves_the_sessions_in_memory() {
    fails(defects::LEAVE_ENDS_SESSIONS.sentence, "has the session", || {
        let nodes = in_memory(2);
        absent(&nodes[1], "device", "t", 1);
        nodes[1].leave();
        resumed(&nodes[0], "device");
    });
}

#[test]
fn a_moving_session_waits_for_the_messages_in_a_broken_lane() {
    fails(defects::BEHIND_MOVE.sentence, "the message is kept", || {
        let nodes = in_memory(2);
        absent(&nodes[1], "device", "t", 1);
        // The pause before a lane is dialled again grows with each break.
        for _ in 0..3 {
            nodes.until("the lanes are connected", || nodes.break_lanes() > 0);
        }
        publish(&nodes[0], 1..=1);
        assert_eq!(all_texts(&mut resumed(&nodes[0], "device")), ["1"], "the message is kept");
    });
}

#[test]
fn a_wrong_clock_expires_no_local_session() {
    fails(defects::LOCAL_EXPIRY.sentence, "has the session", || {
        let nodes = Cluster::with(1, |config| config.zone.session_durability = SessionDurability::Local);
        absent(&nodes[0], "device", "t", 1);
        nodes[0].set_clock_ahead(3_600_000);
        nodes.wait(60_000);
        nodes[0].stop();
        nodes[0].start();
        nodes.wait(3_000);
        resumed(&nodes[0], "device");
    });
}

#[test]
fn a_session_does_not_expire_while_its_node_acknowledges_messages() {
    fails(defects::EARLY_EXPIRY.sentence, "the session lasts", || {
        let nodes = Cluster::with(3, Config::divided);
        let mut client = nodes[2].connect("device").expiry(5).open();
        nodes.cut(&[2]);
        nodes.wait(8_000);
        client.publish("nobody", "1", 1);
        nodes.wait(2_000);
        assert!(device(&nodes[0], "device").is_present, "the session lasts");
    });
}

#[test]
fn the_will_of_a_clean_session_is_safe_after_a_tenth_of_a_second() {
    fails(defects::SLOW_WILL_COPY.sentence, "the will comes", || {
        let nodes = undivided(1);
        absent(&nodes[0], "monitor", "wills", 1);
        nodes[0].slow_syncs(1_500);
        let _client = nodes[0].connect("device").will("wills", "gone").open();
        nodes.wait(1_000);
        nodes[0].cut_power();
        nodes[0].slow_syncs(1);
        assert_eq!(all_texts(&mut resumed(nodes[0].start(), "monitor")), ["gone"], "the will comes");
    });
}

#[test]
fn a_disconnect_removes_the_will_although_its_node_dies_at_once() {
    fails(defects::LOST_DISCONNECT.sentence, "no will comes", || {
        let nodes = undivided(3);
        let mut monitor = watcher(&nodes[0], "wills");
        let client = nodes[1].connect("device").expiry(600).will("wills", "gone").open();
        nodes.delay_frames(1, 0);
        client.close();
        nodes[1].kill();
        assert!(all_texts(&mut monitor).is_empty(), "no will comes");
    });
}

#[test]
fn a_will_precedes_the_next_announcement_although_its_node_stalls() {
    fails(defects::LATE_WILL.sentence, "the will comes first", || {
        let nodes = undivided(3);
        absent(&nodes[0], "monitor", "state", 1);
        let old = nodes[2].connect("device").will("state", "offline").open();
        nodes.delay_frames(2, 0);
        drop(old);
        nodes.wait(500);
        let mut new = nodes[1].client("device");
        new.publish("state", "online", 1);
        nodes.release_frames();
        assert_eq!(all_texts(&mut resumed(&nodes[0], "monitor")), ["offline", "online"], "the will comes first");
    });
}

#[test]
fn two_nodes_that_fail_in_turn_repeat_no_message() {
    fails(defects::ALONE_IN_TURN.sentence, "the message comes once", || {
        let nodes = undivided(2);
        absent(&nodes[0], "device", "t", 2);
        nodes[0].client("publisher").publish("t", "1", 2);
        nodes.wait(1_000);
        nodes[1].kill();
        let mut texts = all_texts(&mut resumed(&nodes[0], "device"));
        nodes[0].kill();
        nodes[1].start();
        nodes.wait(10_000);
        texts.extend(all_texts(&mut resumed(&nodes[1], "device")));
        assert_eq!(texts, ["1"], "the message comes once");
    });
}

#[test]
fn a_merge_keeps_the_wills_of_clean_sessions_whose_node_has_crashed() {
    fails(defects::MERGED_WILL.sentence, "both wills come\n  left: 1", || {
        let nodes = undivided(2);
        absent(&nodes[0], "monitor", "wills", 1);
        nodes.cut(&[1]);
        nodes.until("both nodes go on alone", || nodes.iter().all(|node| node.replica().group.voters == [node.key()]));
        let _clients = [(0, "a"), (1, "b")].map(|(n, id)| {
            absent(&nodes[n], &format!("user-{id}"), "t", 1);
            nodes[n].connect(id).will("wills", id).open()
        });
        nodes.wait(1_000);
        nodes.iter().for_each(Node::kill);
        nodes.heal();
        nodes.start_together(&[0, 1]);
        nodes.is_healthy();
        nodes.wait(15_000);
        assert_eq!(all_texts(&mut resumed(&nodes[0], "monitor")).len(), 2, "both wills come");
    });
}

#[test]
fn a_clean_session_gets_a_repeated_qos_2_message_once() {
    fails(defects::UNCOMMITTED_TWICE.sentence, "the message comes once", || {
        let nodes = undivided(3);
        let mut subscriber = watcher(&nodes[0], "t");
        subscriber.subscribe("t", 2);
        let mut old = device(&nodes[2], "publisher");
        nodes.delay_frames(2, 0);
        let id = old.send_publish("t", "1", 2);
        nodes.wait(100);
        resumed(&nodes[1], "publisher").begin_exchange(id, true, "t", "1");
        nodes.release_frames();
        assert_eq!(all_texts(&mut subscriber), ["1"], "the message comes once");
    });
}

#[test]
fn a_message_with_qos_0_is_not_both_delivered_and_queued() {
    fails(defects::QOS_0_TWICE.sentence, "the message comes once", || {
        let nodes = undivided(3);
        let mut client = device(&nodes[2], "device");
        client.subscribe("t", 0);
        nodes.cut(&[2]);
        nodes.wait(5_000);
        nodes.delay_frames(0, 2);
        nodes.heal();
        nodes.until("the node is back", || nodes[0].running_members() == 3);
        nodes.wait(300);
        nodes[0].client("publisher").send_publish("t", "1", 0);
        let mut texts = client.texts(1);
        nodes.release_frames();
        texts.extend(all_texts(&mut resumed(&nodes[0], "device")));
        assert_eq!(texts, ["1"], "the message comes once");
    });
}

#[test]
fn a_publisher_that_changes_its_node_keeps_its_order() {
    fails(defects::OVERTAKING.sentence, "the order holds", || {
        let nodes = in_memory(2);
        let mut subscriber = watcher(&nodes[0], "t");
        nodes.cut(&[1]);
        publish(&nodes[1], 1..=1);
        publish(&nodes[0], 2..=2);
        nodes.heal();
        assert_eq!(subscriber.texts(2), ["1", "2"], "the order holds");
    });
}

#[test]
fn a_jump_of_the_clock_shortens_no_delay() {
    fails(defects::EARLY_DELAYED.sentence, "the message waits", || {
        let nodes = undivided(1);
        let mut subscriber = watcher(&nodes[0], "t");
        nodes[0].client("publisher").publish("$delayed/60/t", "1", 1);
        nodes[0].set_clock_ahead(60_000);
        assert_eq!(subscriber.message_within(10_000), None, "the message waits");
    });
}

#[test]
fn a_clean_start_on_a_node_without_a_copy_ends_the_session() {
    fails(defects::MISSED_CLEAN_START.sentence, "the session has ended", || {
        let nodes = undivided(3);
        absent(&nodes[0], "device", "t", 1);
        nodes.iter().for_each(Node::kill);
        nodes[2].remove_journal();
        nodes.start_together(&[2]);
        nodes.wait(10_000);
        nodes[2].client("device").close();
        nodes.start_together(&[0, 1]);
        nodes.is_healthy();
        assert!(!device(&nodes[0], "device").is_present, "the session has ended");
    });
}

#[test]
fn a_node_that_joins_during_a_sync_gets_its_copy() {
    fails(defects::STUCK_JOIN.sentence, "is_stuck: true", || {
        let nodes = Cluster::apart_with(2, Config::undivided);

        nodes[1].slow_syncs(100);
        let _client = nodes[1].connect("device").expiry(600).send();
        nodes.wait(10);
        nodes.lose_frames_to(1, true);
        nodes[1].begin_join(&nodes[0]);
        nodes.wait(2_500);
        nodes.lose_frames_to(1, false);
        nodes.wait(30_000);
        assert_eq!(nodes[1].role(), Role::Voter, "{:?}", nodes[1].replica().group);
    });
}

#[test]
fn a_connect_outlasts_a_snapshot_while_another_node_is_down() {
    fails(defects::WAITING_CONNECT.sentence, "ServerUnavailable", || {
        let nodes = undivided(4);
        nodes.cut(&[3]);
        nodes.wait(12_000);
        nodes.delay_frames(0, 2);
        nodes[2].lose_requests_to_ask_again();
        device(&nodes[0], "device").close();
        let mut client = nodes[2].connect("device").expiry(600).send();
        nodes.wait(1_500);
        nodes.release_frames();
        assert_eq!(client.packet(), Packet::Connack { is_present: true, reason: Reason::Success });
    });
}

#[test]
fn a_connect_that_has_waited_gives_way_to_a_newer_one() {
    fails(defects::OLD_CONNECT_WINS.sentence, "the newer connection stays", || {
        let nodes = undivided(3);
        absent(&nodes[0], "device", "t", 1);
        nodes[2].freeze();
        let _old = nodes[2].connect("device").expiry(600).send();
        nodes.wait(4_000);
        let mut new = resumed(&nodes[0], "device");
        nodes[2].thaw();
        assert_eq!(new.packet_within(10_000), None, "the newer connection stays");
    });
}

#[test]
fn a_delayed_message_comes_although_its_node_lags_during_the_division() {
    fails(defects::VOID_DELAYED.sentence, "the message comes", || {
        let nodes = undivided(3);
        absent(&nodes[0], "device", "t", 1);
        nodes[2].client("publisher").publish("$delayed/3/t", "1", 1);
        nodes.wait(2_900);
        nodes.delay_frames(2, 0);
        nodes.wait(200);
        nodes[0].divide().unwrap();
        nodes.until("the others divide", || nodes[0].is_divided());
        nodes.release_frames();
        nodes.is_divided();
        assert_eq!(all_texts(&mut resumed(&nodes[0], "device")), ["1"], "the message comes");
    });
}

/// The returning node applies the will from the Raft log after it has seen the claim of the next connection.
#[test]
fn a_device_that_has_moved_to_the_majority_is_online_for_the_subscribers_of_the_minority() {
    fails("get the will of a device that has moved", "3 nodes, noticed: false\n  left: Some(Received", || {
        presence::change_of_sides(|_| {}, 1_000)
    });
}

/// An old frame of the leader ends the outage for a second. The node then takes it for shorter than the will delay.
#[test]
fn a_device_that_dies_behind_a_split_is_offline_although_old_frames_arrive() {
    fails("with a will delay can stay online", "expiry 600, delay 3, noticed: false", || {
        presence::death_behind_a_split(Cluster::heal)
    });
}

/// A replica gives up its vote only if it hears a quorum of the others.
#[test]
fn a_node_whose_links_return_in_turn_takes_no_snapshot_that_exceeds_its_memory() {
    fails("takes a snapshot that exceeds its memory", "the node declines a copy", || {
        placement::return_to_a_large_snapshot(Cluster::heal)
    });
}

#[test]
fn the_idle_side_of_a_split_never_replaces_the_history_of_the_busy_one() {
    fails("an unused history can replace the used one", "persistent: Some(Closed)", || {
        (0..16).for_each(|round| pairs::split_with_one_busy_side(round, Cluster::heal))
    });
}
