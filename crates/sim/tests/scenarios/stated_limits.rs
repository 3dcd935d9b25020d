//! Scenarios that show the rules and limits of the manual. Each one asserts more than the manual promises, and so has to fail.
//! If one passes, its limit can go.

use std::panic::{AssertUnwindSafe, catch_unwind};

use sim::allowed::{self, Quote};

use crate::harness::{Client, Cluster, Config, Node};
use crate::quorum::{absent, device, publish, resumed, watcher};

/// Plays a story that has to fail with a text that contains `failure`.
#[track_caller]
fn fails(limit: Quote, failure: &str, story: impl FnOnce()) {
    let Err(panic) = catch_unwind(AssertUnwindSafe(story)) else {
        panic!(
            "the story passes now: make it an ordinary scenario, and see whether {} needs \"{}\"",
            limit.page, limit.sentence
        )
    };
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    assert!(text.is_some_and(|text| text.contains(failure)), "the story fails with {text:?} instead of {failure:?}");
}

#[test]
fn an_expected_failure_needs_its_text() {
    let accepts = |story: fn()| catch_unwind(|| fails(allowed::NO_ANSWER, "lost", story)).is_ok();
    assert!(accepts(|| panic!("a message is lost")));
    assert!(!accepts(|| panic!("a message is late")));
    assert!(!accepts(|| {}));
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
fn the_will_of_a_clean_session_is_safe_after_a_tenth_of_a_second() {
    fails(allowed::UNSAFE_WILL, "the will comes", || {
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
fn a_node_that_starts_without_a_quorum_loses_no_message_for_the_first_session_of_its_cluster() {
    fails(allowed::START_WITHOUT_QUORUM, "the message comes", || {
        let nodes = undivided(3);
        nodes[1].kill();
        absent(&nodes[0], "device", "t", 1);
        [0, 2].into_iter().for_each(|n| nodes[n].kill());
        let answer = nodes[1].start().client("publisher").try_publish("t", "early", 1);
        nodes.start_together(&[0, 2]);
        nodes.is_healthy();
        assert!(answer.is_error() || all_texts(&mut resumed(&nodes[0], "device")) == ["early"], "the message comes");
    });
}

#[test]
fn a_disconnect_removes_the_will_although_its_node_dies_at_once() {
    fails(allowed::NO_ANSWER, "no will comes", || {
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
fn a_will_precedes_the_next_announcement_although_its_node_is_cut_off() {
    fails(allowed::LATE_WILL, "the will comes first", || {
        let nodes = undivided(3);
        absent(&nodes[0], "monitor", "state", 1);
        let old = nodes[2].connect("device").will("state", "offline").open();
        nodes.cut(&[2]);
        drop(old);
        nodes.wait(3_000);
        let mut new = nodes[1].client("device");
        new.publish("state", "online", 1);
        nodes.heal();
        assert_eq!(all_texts(&mut resumed(&nodes[0], "monitor")), ["offline", "online"], "the will comes first");
    });
}

#[test]
fn a_subscription_with_qos_0_gets_a_repeated_qos_2_message_once() {
    fails(allowed::UNCOMMITTED_TWICE, "the message comes once", || {
        let nodes = undivided(3);
        let mut subscriber = device(&nodes[0], "device");
        subscriber.subscribe("t", 0);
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
fn two_nodes_that_fail_in_turn_repeat_no_message() {
    fails(allowed::ALONE_IN_TURN, "the message comes once", || {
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
fn a_publisher_that_changes_its_node_keeps_its_order() {
    fails(allowed::OVERTAKING, "the order holds", || {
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
fn a_clean_start_on_a_node_without_a_copy_ends_the_session() {
    fails(allowed::UNKNOWN_SESSION, "the session has ended", || {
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
fn a_node_that_is_cut_off_from_the_leader_delivers_no_queued_message() {
    fails(allowed::QOS_0_TWICE, "each message comes once", || {
        let nodes = undivided(3);
        let (mut client, mut publisher) = (device(&nodes[2], "device"), nodes[1].client("publisher"));
        client.subscribe("t", 0);
        nodes.cut_link(0, 2);
        for number in 0..60 {
            publisher.publish("t", &number.to_string(), 0);
            nodes.wait(100);
        }
        let (live, queued) = (all_texts(&mut client), all_texts(&mut resumed(&nodes[0], "device")));
        assert!(queued.iter().all(|text| !live.contains(text)), "each message comes once");
    });
}
