//! Tests of retained messages with a real disk thread and real files.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use mqtt::{MessageRef, Properties, QoS};
use platform::disk::DiskThread;

use super::*;

struct Running {
    dir: PathBuf,
    store: Store,
    thread: DiskThread,
    retained: Arc<RwLock<RetainedStore>>,
}

impl Running {
    fn start(dir: &Path) -> Running {
        let store = Store::open(&dir.join("store")).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let clock = Arc::new(Clock::new(cluster::NodeId([1; 16])));
        let retained = RetainedStore::open(dir, &store, thread.disk(), clock, Retainer::default(), |_| {});
        Running { dir: dir.to_owned(), store, thread, retained: retained.expect("opens") }
    }

    /// Returns when the message is committed.
    fn retain(&self, topic: &str, payload: &str) {
        let message = MessageRef { topic, ..message(payload, None).view() }.to_message();
        self.retained.write().write(&message).expect("taken");
        let (sender, receiver) = std::sync::mpsc::channel();
        self.thread.disk().when_written(Box::new(move || sender.send(()).expect("the test waits")));
        receiver.recv().expect("committed");
    }

    /// Returns each topic with the first letter of its payload.
    fn content(&self) -> Vec<String> {
        let all = self.retained.read().messages_after(None, usize::MAX);
        all.iter().map(|one| format!("{} {}", one.view().topic, char::from(one.payload()[0]))).collect()
    }

    fn records_in_store(&self) -> usize {
        self.store.scan(&self.store.space(NAME).expect("a space")).expect("scans").count()
    }

    fn await_log_below(&self, bytes: u64) {
        let limit = Instant::now() + Duration::from_secs(600);
        while log_bytes(&self.dir) >= bytes {
            assert!(Instant::now() < limit, "no checkpoint has ended");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn stop(self) {
        self.thread.stop();
    }

    fn stop_at_once(self) {
        self.thread.stop_by(Instant::now());
    }
}

fn log_files(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir.join(NAME)).expect("lists").map(|file| file.expect("a file").path())
}

fn log_bytes(dir: &Path) -> u64 {
    log_files(dir).filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

fn message(payload: &str, expiry: Option<u32>) -> Message {
    let view = MessageRef {
        topic: "t",
        payload: payload.as_bytes(),
        properties: Properties::NONE,
        qos: QoS::AtLeastOnce,
        retain: true,
        created: Clock::epoch(),
        expiry,
        publisher: b"p",
    };
    view.to_message()
}

#[test]
fn a_write_has_a_later_stamp_than_the_present_message_even_if_the_clock_was_set_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Running::start(dir.path());
    let mut held = node.retained.write();
    // The stamp of a clock that was hours ahead.
    let ahead = Stamp { time: held.clock.stamp().time + (10_000_000 << 16), node: 7 };
    held.apply(b"t", ahead, Some(message("old", None).as_bytes()), Origin::Local);
    let stamp = held.write(&message("new", None)).expect("taken");
    assert!(stamp > ahead);
    assert_eq!(held.retained.find("t").map(Message::payload), Some(&b"new"[..]));
    // A write of a peer arrives twice: with the message to clients of this node, and by replication.
    let theirs = Stamp { time: stamp.time + 1, node: 7 };
    held.apply_forwarded(&message("theirs", None), theirs);
    held.apply_forwarded(&message("late", None), stamp);
    assert_eq!(held.retained.find("t").map(Message::payload), Some(&b"theirs"[..]));
    assert_eq!(Records::stamp(&*held, b"t"), Some(theirs));
    assert!(held.delete("t").is_some_and(|deleted| deleted > theirs) && held.is_empty());
    drop(held);
    node.stop();
}

#[test]
fn the_deletion_of_an_expired_message_loses_to_any_later_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Running::start(dir.path());
    let mut held = node.retained.write();
    let written = held.write(&message("short", Some(1))).expect("taken");
    let later = Epoch(Clock::epoch().0 + 2_000);
    let expired = held.expire(later, 10);
    assert_eq!(expired, [("t".to_owned(), Stamp { time: written.time + 1, node: written.node })]);
    // Another node has written a message in the meantime.
    let elsewhere = Stamp { time: written.time + 2, node: 0 };
    held.apply(b"t", elsewhere, Some(message("new", None).as_bytes()), Origin::Local);
    assert_eq!(held.retained.find("t").map(Message::payload), Some(&b"new"[..]));
    drop(held);
    node.stop();
}

#[test]
fn after_a_stop_the_record_store_alone_has_all_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Running::start(dir.path());
    ["changed", "deleted", "same"].iter().for_each(|topic| node.retain(topic, "1"));
    assert_eq!(node.records_in_store(), 0);
    node.stop();
    let node = Running::start(dir.path());
    node.retain("changed", "2");
    node.retain("deleted", "");
    // A write of a peer may be older than all others.
    node.retained.write().apply_forwarded(&message("3", None), Stamp { time: 1, node: 7 });
    node.stop();
    assert_eq!(log_bytes(dir.path()), 0);
    let node = Running::start(dir.path());
    assert_eq!(node.content(), ["changed 2", "same 1", "t 3"]);
    assert!(node.retained.read().stamp(b"deleted").is_some());
    node.stop();
}

#[test]
fn a_start_completes_the_checkpoint_that_the_stop_had_no_time_for() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Running::start(dir.path());
    ["a", "b", "c"].iter().for_each(|topic| node.retain(topic, &topic.repeat(100_000)));
    node.stop_at_once();
    assert!(log_bytes(dir.path()) > 0);
    let node = Running::start(dir.path());
    assert_eq!(node.content(), ["a a", "b b", "c c"]);
    node.await_log_below(1);
    assert_eq!(node.records_in_store(), 3);
    node.stop();
}

#[test]
fn overwritten_messages_leave_the_log_while_the_node_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Running::start(dir.path());
    node.retain("once", "1");
    (0..72).for_each(|_| node.retain("often", &"x".repeat(1_000_000)));
    node.await_log_below(10_000_000);
    assert_eq!(node.records_in_store(), 2);
    node.retain("often", "2");
    node.stop();
    let node = Running::start(dir.path());
    assert_eq!(node.content(), ["often 2", "once 1"]);
    node.stop();
}

#[test]
fn an_old_log_does_not_replace_later_records() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Running::start(dir.path());
    ["changed", "deleted"].iter().for_each(|topic| node.retain(topic, "1"));
    let file = log_files(dir.path()).next().expect("a log");
    let old = fs::read(&file).expect("reads");
    node.retain("changed", "2");
    node.retain("deleted", "");
    node.stop();
    fs::write(file, old).expect("writes");
    let node = Running::start(dir.path());
    assert_eq!(node.content(), ["changed 2"]);
    node.stop();
}

#[test]
fn a_wipe_empties_the_record_store_and_the_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Running::start(dir.path());
    node.retain("stored", "1");
    node.stop();
    let node = Running::start(dir.path());
    node.retain("logged", &"x".repeat(1_000));
    node.retained.write().wipe();
    node.retain("later", "2");
    assert!((1..1_000).contains(&log_bytes(dir.path())) && node.records_in_store() == 0);
    node.stop();
    let node = Running::start(dir.path());
    assert_eq!(node.content(), ["later 2"]);
    node.stop();
}
