//! Scenarios that are expected to fail. Each one asserts the promised behaviour, and names its entry of `docs/dev/defects.md`.
//! When a fault is mended, its story moves to the file of its topic, and its entry goes.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::harness::Cluster;
use crate::quorum::{pairs, placement, presence};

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
