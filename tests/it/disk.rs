//! Tests of disks that lose power, damage files or fail to sync. The node starts, has all records that are intact, and reports
//! those that may be missing.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::node::{Node, cluster, until};

const PAGE: u64 = 4096;

pub fn retained_log(node: &Node) -> PathBuf {
    fs::read_dir(node.root.join("data/retained")).unwrap().map(|file| file.unwrap().path()).max().unwrap()
}

fn journal(node: &Node) -> PathBuf {
    let files = fs::read_dir(node.root.join("data/store")).unwrap().map(|file| file.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "jnl")).max().unwrap()
}

/// Returns the offsets of some bytes in a file.
pub fn offsets(path: &Path, bytes: &[u8]) -> Vec<u64> {
    let content = fs::read(path).unwrap();
    // Most of a new journal is zeros.
    let end = content.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let found = content[..end].windows(bytes.len()).enumerate().filter(|(_, window)| *window == bytes);
    found.map(|(at, _)| at as u64).collect()
}

/// Overwrites the page that contains this offset with zeros.
fn lose_page(path: &Path, at: u64) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[0; PAGE as usize], at / PAGE * PAGE).unwrap();
}

/// Returns the names of the active alarms.
fn alarms(node: &Node) -> Vec<String> {
    let nodes = node.json(&["alarms", "list"]);
    nodes[0]["alarms"].as_array().unwrap().iter().map(|a| a["name"].as_str().unwrap().to_owned()).collect()
}

/// Returns a random text, which no other record contains.
fn unique(seed: u64, len: usize) -> String {
    let mut state = seed;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'a' + (state >> 33) as u8 % 26)
    };
    (0..len).map(|_| next()).collect()
}

#[test]
fn a_node_starts_after_a_power_cut_has_damaged_a_write() {
    let mut node = Node::new();
    node.start();
    let mut client = node.client("p");
    client.retain("before", "here");
    let big = unique(1, 80_000);
    client.retain("torn", &big);
    client.retain("after", "here too");
    node.kill();
    let log = retained_log(&node);
    lose_page(&log, offsets(&log, &big.as_bytes()[40_000..40_064])[0]);
    node.start();
    assert_eq!(node.retained(), ["after", "before"]);
    until("the alarm is raised", || alarms(&node) == ["store_damaged"]);
    node.ctl(&["alarms", "list"]).has("Some retained messages may be missing").has("data/backup/");
    let backup = fs::read_dir(node.root.join("data/backup")).unwrap().next().unwrap().unwrap().path();
    assert_eq!(fs::read_dir(backup).unwrap().count(), 1);
    // The next start finds no damage.
    node.kill();
    node.start();
    assert_eq!((node.retained(), alarms(&node)), (vec!["after".to_owned(), "before".to_owned()], vec![]));
}

#[test]
fn a_node_gets_records_that_its_disk_has_lost_from_its_peers() {
    let mut nodes = cluster(2);
    nodes[1].client("p").retain("kept", "one");
    nodes[1].client("p").retain("deleted", "one");
    nodes[1].ctl(&["banned", "add", "clientid", "bad"]).ok();
    nodes[1].ctl(&["users", "add", "joe", "secret"]).ok();
    nodes[1].ctl(&["acl", "add", "username", "joe", "t", "sub", "allow"]).ok();
    until("the other node has it", || nodes[0].retained() == ["deleted", "kept"]);
    let digests = |node: &Node| {
        let status = node.json(&["cluster", "status"]);
        (status["digests"]["cluster"]["retained"].clone(), status["digests"]["cluster"]["access"].clone())
    };
    let [first, second] = &mut nodes[..] else { panic!("two nodes") };
    for loss in ["log", "journal", "names", "all"] {
        second.kill();
        first.client("p").retain("kept", loss);
        first.client("p").retain("deleted", "");
        let store = second.root.join("data/store");
        match loss {
            "log" => fs::remove_file(retained_log(second)).unwrap(),
            "journal" => OpenOptions::new().write(true).open(journal(second)).unwrap().set_len(0).unwrap(),
            "names" => fs::remove_dir_all(store.join("keyspaces/0")).unwrap(),
            _ => [store, second.root.join("data/retained")].iter().try_for_each(fs::remove_dir_all).unwrap(),
        }
        second.start();
        second.sees(&[first, second], &[]);
        until(&format!("both hold the same after the loss of {loss}"), || digests(first) == digests(second));
        assert_eq!(second.retained(), ["kept"]);
        second.ctl(&["banned", "list"]).has("bad");
        second.ctl(&["users", "list"]).has("joe");
        second.ctl(&["acl", "list"]).has("joe");
    }
}

/// Linux reports a failed write-back once, and the next sync succeeds without the pages that were lost.
/// Prepares a node whose disk accepts no data for good while the returned file exists.
pub fn with_failing_syncs(node: &mut Node) -> PathBuf {
    let switch = node.root.join("fails");
    node.preload("failing_sync");
    node.env("FAILING_SYNC", switch.to_str().unwrap());
    switch
}

#[test]
fn records_that_a_failed_sync_has_lost_are_written_again() {
    let mut node = Node::new();
    let switch = with_failing_syncs(&mut node);
    node.start();
    node.client("p").retain("before", "here");
    fs::write(&switch, "").unwrap();
    let lost = unique(2, 20_000);
    let mut publisher = node.client("lost");
    publisher.send_publish("lost", lost.as_bytes(), 1, true, vec![]);
    // Any later write fails too, and raises `disk_write_failed` until the disk works again.
    until("the alarm is raised", || alarms(&node).contains(&"disk_sync_failed".to_owned()));
    assert!(publisher.packet_within(Duration::from_millis(1)).is_none(), "a failed sync acknowledges nothing");
    fs::remove_file(&switch).unwrap();
    assert!(publisher.packet_within(Duration::from_secs(120)).is_some());
    let part = &lost.as_bytes()[10_000..10_064];
    until("it is written again", || offsets(&retained_log(&node), part).len() > 1);
    node.client("p").retain("after", "here");
    // A sync that succeeds does not prove that the disk is intact.
    until("only the alarm of the sync is left", || alarms(&node) == ["disk_sync_failed"]);
    node.ctl(&["alarms", "deactivate", "disk_sync_failed"]).ok();
    assert!(alarms(&node).is_empty());
    // The pages of the first attempt are not on the disk.
    node.kill();
    let log = retained_log(&node);
    lose_page(&log, offsets(&log, part)[0]);
    node.start();
    assert_eq!(node.retained(), ["after", "before", "lost"]);
}

/// Prepares a node whose syncs hang while the returned file exists.
pub fn with_hanging_syncs(node: &mut Node) -> PathBuf {
    let switch = node.root.join("hang");
    node.preload("failing_sync");
    node.env("HANGING_SYNC", switch.to_str().unwrap());
    switch
}

/// Starts such a node, and gives it a retained message whose sync hangs.
fn start_with_a_hanging_write(node: &mut Node) -> PathBuf {
    let switch = with_hanging_syncs(node);
    node.start();
    fs::write(&switch, "").unwrap();
    let mut client = node.client("p");
    client.send_publish("last", b"words", 0, true, vec![]);
    until("the node has the message", || node.retained() == ["last"]);
    switch
}

fn stop_with_hanging_syncs(node: &mut Node) -> PathBuf {
    let switch = start_with_a_hanging_write(node);
    node.signal("TERM");
    node.logs("the node stops");
    switch
}

#[test]
fn the_change_of_an_operator_and_a_retained_message_are_confirmed_after_their_sync() {
    let mut node = Node::new();
    // A line of release 0.6.
    fs::write(node.root.join("etc/plugins/emqx_retainer.conf"), "retainer.sync_before_ack = false\n").unwrap();
    let switch = with_hanging_syncs(&mut node);
    node.start().ctl(&["users", "add", "ann", "secret"]).ok();
    let waits_for_the_sync = |what: &(dyn Fn() + Sync), is_applied: &dyn Fn() -> bool| {
        fs::write(&switch, "").unwrap();
        std::thread::scope(|scope| {
            let change = scope.spawn(what);
            until("the node has the change", is_applied);
            // This command takes longer than a confirmation without a sync.
            node.ctl(&["cluster", "status"]).ok();
            let is_confirmed = change.is_finished();
            fs::remove_file(&switch).unwrap();
            assert!(!is_confirmed);
        });
    };
    waits_for_the_sync(&|| _ = node.ctl(&["users", "del", "ann"]).ok(), &|| {
        !node.ctl(&["users", "list"]).ok().contains("ann")
    });
    waits_for_the_sync(&|| node.client("p").retain("t", "1"), &|| node.retained() == ["t"]);
}

#[test]
fn a_slow_disk_has_the_whole_stop_timeout() {
    let mut node = Node::new();
    node.set("node.stop_timeout", "10m");
    let switch = stop_with_hanging_syncs(&mut node);
    // The disk takes longer than the 9 s that a stop waits for other hosts.
    std::thread::sleep(Duration::from_secs(11));
    assert!(node.runs(), "{}", node.console());
    fs::remove_file(&switch).unwrap();
    node.logs("the node has stopped");
    until("the process has ended", || !node.runs());
    node.kill();
    assert_eq!(node.start().retained(), ["last"]);
}

#[test]
fn a_disk_that_hangs_does_not_hold_a_stop_beyond_its_timeout() {
    let mut node = Node::new();
    node.set("node.stop_timeout", "10s");
    stop_with_hanging_syncs(&mut node);
    until("the process has ended", || !node.runs());
    node.logs("did not stop in time");
}

#[test]
fn the_stop_command_fails_if_the_node_runs_out_of_time() {
    let mut node = Node::new();
    node.set("node.stop_timeout", "10s");
    start_with_a_hanging_write(&mut node);
    node.emqx(&["stop"]).has("before its stop was complete").fails();
    node.logs("did not stop in time");
}
