//! Queues with the real thread and real files, and a sink in memory.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

use platform::Clock;
use serde_json::Value;

use super::*;

/// A sink that gives all records the same outcome, or hangs without one.
struct Fake {
    outcome: Option<Outcome>,
    received: Mutex<Vec<u32>>,
}

impl Sink for Fake {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        self.received.lock().extend(batch.iter().map(number));
        match self.outcome.clone() {
            Some(outcome) => Box::pin(std::future::ready(vec![outcome; batch.len()])),
            None => Box::pin(std::future::pending()),
        }
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: 10, order: KeyOrdering::ByLane }
    }

    fn describe(&self, _: &[u8]) -> Value {
        Value::Null
    }
}

fn sink(outcome: Option<Outcome>) -> Arc<Fake> {
    Arc::new(Fake { outcome, received: Mutex::default() })
}

fn away() -> Arc<Fake> {
    sink(Some(Outcome::Retry("away".into())))
}

struct Rig {
    delivery: Delivery,
    /// Each alarm that was ever activated (true) or deactivated.
    alarms: Arc<Mutex<BTreeSet<(String, bool)>>>,
    directory: tempfile::TempDir,
}

impl Rig {
    fn new() -> Rig {
        let (directory, alarms) = (tempfile::tempdir().unwrap(), Arc::<Mutex<BTreeSet<_>>>::default());
        let seen = alarms.clone();
        let set_alarm: SetAlarm =
            Arc::new(move |name, facts| _ = seen.lock().insert((name.as_str().to_owned(), facts.is_some())));
        Rig { delivery: Delivery::without_node(directory.path().into(), set_alarm), alarms, directory }
    }

    fn open(&self, options: &QueueOptions, sink: Arc<Fake>) -> Queue {
        self.delivery.open("q", options.clone(), sink).unwrap()
    }

    /// Opens the queue with a sink that works, and returns all that it gets before a last record.
    fn drain(&self, options: &QueueOptions) -> Vec<u32> {
        let working = sink(Some(Outcome::Delivered));
        let queue = self.open(options, working.clone());
        push(&queue, 1_000_000..1_000_001);
        until(|| working.received.lock().pop_if(|last| *last == 1_000_000).is_some());
        working.received.lock().clone()
    }

    fn until_ended(&self) {
        until(|| self.delivery.0.queues.lock().is_empty());
    }

    fn until_alarm(&self, name: &str, is_active: bool) {
        until(|| self.alarms.lock().contains(&(name.to_owned(), is_active)));
    }
}

#[track_caller]
fn until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed().as_secs() < 60);
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn push(queue: &Queue, numbers: Range<u32>) {
    queue.push_all(
        &mut numbers.map(|number| Record::new(1, Clock::epoch(), &number.to_be_bytes().repeat(500))).collect(),
    );
}

fn number(record: &Record) -> u32 {
    u32::from_be_bytes(*record.data.first_chunk().unwrap())
}

fn stored(storage: Storage) -> QueueOptions {
    QueueOptions { storage, ..QueueOptions::default() }
}

#[test]
fn a_stop_during_the_start_sends_nothing_and_keeps_the_records_on_disk() {
    let (rig, options, outdated) = (Rig::new(), stored(Storage::Disk), sink(Some(Outcome::Delivered)));
    rig.delivery.pause();
    let (queue, delivery) = (rig.open(&options, outdated.clone()), rig.delivery.clone());
    push(&queue, 0..10);
    rig.delivery.spawn(async move { delivery.stop().await });
    rig.until_ended();
    assert!(outdated.received.lock().is_empty());
    rig.delivery.resume();
    assert_eq!(rig.drain(&options), Vec::from_iter(0..10));
}

#[test]
fn a_full_buffer_gives_its_oldest_records_to_the_fallback_and_raises_alarms() {
    for storage in [Storage::Memory, Storage::Disk] {
        let (rig, failed) = (Rig::new(), Arc::new(Mutex::new(Vec::new())));
        let seen = failed.clone();
        let on_failure: OnFailure = Arc::new(move |record, _| seen.lock().push(number(record)));
        let options = QueueOptions { bytes_max: Some(200_000), on_failure: Some(on_failure), ..stored(storage) };
        let queue = rig.open(&options, away());
        push(&queue, 0..1_000);
        rig.until_alarm("buffer_high/q", true);
        rig.until_alarm("buffer_dropping/q", true);
        let metrics = queue.metrics();
        assert!(metrics.queued_bytes <= 200_000 && metrics.queued + metrics.dropped == 1_000, "{metrics:?}");
        let working = sink(Some(Outcome::Delivered));
        let queue = rig.open(&options, working.clone());
        until(|| queue.metrics().queued == 0);
        // The inbox and the driver drop on different threads.
        failed.lock().sort_unstable();
        assert_eq!([failed.lock().clone(), working.received.lock().clone()].concat(), Vec::from_iter(0..1_000));
        rig.until_alarm("buffer_high/q", false);
    }
}

#[test]
fn a_disk_buffer_keeps_a_window_in_memory_and_all_records_over_a_close() {
    let (rig, options) = (Rig::new(), stored(Storage::Disk));
    let queue = rig.open(&options, away());
    push(&queue, 0..6_000);
    until(|| queue.metrics().retried > 0);
    assert_eq!(queue.metrics().queued, 6_000);
    assert!(rig.delivery.0.queues.lock()[0].state.lock().machine.queued_count() < 4_000);
    drop(queue);
    rig.until_ended();
    assert_eq!(rig.drain(&options), Vec::from_iter(0..6_000));
    rig.until_ended();
    assert_eq!(rig.directory.path().join(options::directory_name("q")).read_dir().unwrap().count(), 1);
    assert!(rig.drain(&options).is_empty());
}

#[test]
fn a_name_can_be_opened_again_at_any_time() {
    let (rig, options) = (Rig::new(), stored(Storage::Disk));
    for round in 0..30 {
        let (old, new) = (rig.open(&options, away()), rig.open(&options, away()));
        old.delete();
        push(&new, round..round + 1);
        until(|| round % 10 > 0 || new.metrics().retried > 0);
    }
    assert_eq!(rig.drain(&options), Vec::from_iter(0..30));
}

#[test]
fn waiting_records_move_with_the_storage() {
    let rig = Rig::new();
    let [a, b] = ["a", "b"].map(|name| rig.directory.path().join(name));
    let mut queue = rig.open(&stored(Storage::Memory), away());
    push(&queue, 0..10);
    until(|| queue.metrics().retried > 0);
    for (path, numbers) in [(&a, 10..20), (&b, 20..30)] {
        queue = rig.open(&stored(Storage::Directory(path.clone())), away());
        push(&queue, numbers);
        until(|| path.exists());
    }
    assert!(rig.delivery.open("other", stored(Storage::Directory(b.clone())), away()).is_err());
    assert_eq!(rig.drain(&stored(Storage::Memory)), Vec::from_iter(0..30));
    assert!(!a.exists() && !b.exists());
}

#[test]
fn a_directory_that_cannot_be_opened_is_an_alarm_and_loses_nothing() {
    let rig = Rig::new();
    let path = rig.directory.path().join("file");
    std::fs::write(&path, "").unwrap();
    let options = stored(Storage::Directory(path.clone()));
    let queue = rig.open(&options, away());
    push(&queue, 0..5);
    rig.until_alarm("buffer_disk_failed/q", true);
    std::fs::remove_file(path).unwrap();
    let queue = rig.open(&options, away());
    rig.until_alarm("buffer_disk_failed/q", false);
    queue.close();
    rig.until_ended();
    assert_eq!(rig.drain(&options), Vec::from_iter(0..5));
}

#[test]
fn deleting_counts_all_records_and_removes_the_files_while_the_sink_hangs() {
    let (rig, hanging) = (Rig::new(), sink(None));
    let queue = rig.open(&stored(Storage::Disk), hanging.clone());
    push(&queue, 0..25);
    until(|| !hanging.received.lock().is_empty());
    queue.delete();
    rig.until_ended();
    push(&queue, 25..26);
    assert_eq!((queue.metrics().dropped, queue.metrics().queued), (26, 0));
    assert_eq!(rig.directory.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_stop_sends_the_records_that_wait_for_their_batch() {
    let (rig, working) = (Rig::new(), sink(Some(Outcome::Delivered)));
    let queue =
        rig.open(&QueueOptions { batch_time: Duration::from_secs(3_600), ..QueueOptions::default() }, working.clone());
    push(&queue, 0..3);
    rig.delivery.stop().await;
    rig.until_ended();
    assert_eq!(*working.received.lock(), [0, 1, 2]);
}

#[test]
fn a_buffer_in_memory_takes_over_the_files_of_the_last_run() {
    let rig = Rig::new();
    push(&rig.open(&stored(Storage::Disk), away()), 0..5);
    rig.until_ended();
    assert_eq!(rig.drain(&stored(Storage::Memory)), Vec::from_iter(0..5));
}

#[test]
fn a_stuck_queue_delays_only_the_later_records_of_its_keys_until_it_is_deleted() {
    let rig = Rig::new();
    let (gate, working) = (rig.delivery.ordering_gate("resource"), sink(Some(Outcome::Delivered)));
    let options = QueueOptions { gate: Some(gate.clone()), ..QueueOptions::default() };
    let stuck = rig.delivery.open("stuck", options.clone(), away()).unwrap();
    let other = rig.open(&options, working.clone());
    let record = |key, number: u32| Record::new(key, Clock::epoch(), &number.to_be_bytes());
    for (queue, key, number) in [(&other, 1, 1), (&stuck, 1, 2), (&other, 1, 3), (&other, 2, 4)] {
        gate.stamp_and_push(record(key, number), StampTiming::Now, |record| queue.push(record));
    }
    until(|| working.received.lock().contains(&4) && stuck.metrics().retried > 1);
    until(|| other.metrics().queued == 1);
    assert_eq!(BTreeSet::from_iter(working.received.lock().clone()), [1, 4].into());
    stuck.delete();
    until(|| working.received.lock().contains(&3));
}

#[test]
fn turns_hold_for_backlogs_on_disk_that_are_larger_than_their_windows() {
    const COUNT: u32 = 600;
    let rig = Rig::new();
    let (gate, working) = (rig.delivery.ordering_gate("resource"), sink(Some(Outcome::Delivered)));
    let options = QueueOptions { gate: Some(gate.clone()), storage: Storage::Disk, ..QueueOptions::default() };
    let open =
        |sink: &Arc<Fake>| ["a", "b"].map(|name| rig.delivery.open(name, options.clone(), sink.clone()).unwrap());
    let queues = open(&away());
    // The first queue gets one half of all records, and the second one the other half with the keys in reverse.
    for number in 0..COUNT {
        let (queue, key) = if number < COUNT / 2 { (0, number) } else { (1, COUNT - 1 - number) };
        let data = [&number.to_be_bytes()[..], &[0; 60_000]].concat();
        gate.stamp_and_push(Record::new(key.into(), Clock::epoch(), &data), StampTiming::Now, |record| {
            queues[queue].push(record)
        });
    }
    let _queues = open(&working);
    until(|| working.received.lock().len() == COUNT as usize);
    let received = working.received.lock();
    let place = |number| received.iter().position(|other| *other == number).unwrap();
    assert!((0..COUNT / 2).all(|number| place(number) < place(COUNT - 1 - number)), "{received:?}");
}

fn rejecting() -> Arc<Fake> {
    sink(Some(Outcome::Rejected("bad".into())))
}

impl Rig {
    fn run<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> T {
        let (done, result) = std::sync::mpsc::channel();
        self.delivery.spawn(async move { done.send(task.await).ok() });
        result.recv().unwrap()
    }

    fn letters(&self, queue: &Queue, skip: usize, limit: usize) -> (Vec<u32>, usize) {
        let queue = queue.clone();
        let (page, count) = self.run(async move { queue.dead_letters(skip, limit).await.unwrap() });
        assert!(page.iter().all(|letter| letter.error == "bad"));
        (page.iter().map(|letter| number(&letter.record)).collect(), count)
    }
}

#[test]
fn dead_letters_on_disk_outlive_their_queue_and_are_resent_in_order() {
    for options in [stored(Storage::Synced), QueueOptions { keeps_newest_letters: true, ..QueueOptions::default() }] {
        let rig = Rig::new();
        let queue = rig.open(&options, rejecting());
        push(&queue, 0..3_000);
        until(|| queue.metrics().dead_letters == 3_000);
        drop(queue);
        rig.until_ended();

        let working = sink(Some(Outcome::Delivered));
        let queue = rig.open(&options, working.clone());
        until(|| queue.metrics().dead_letters == 3_000);
        assert_eq!(rig.letters(&queue, 0, 2), (vec![2_999, 2_998], 3_000));
        assert_eq!(rig.letters(&queue, 2_998, 9), (vec![1, 0], 3_000));
        let resending = queue.clone();
        assert_eq!(rig.run(async move { resending.resend_dead_letters().await }), Ok(3_000));
        until(|| queue.metrics().success == 3_000);
        assert_eq!((working.received.lock().clone(), queue.metrics().dead_letters), (Vec::from_iter(0..3_000), 0));
        drop(queue);
        rig.until_ended();
        assert!(!rig.delivery.has_stored_letters("q"));
    }
}

#[test]
fn at_the_limit_of_dead_letters_on_disk_their_key_is_refused_or_the_oldest_go() {
    let (rig, limited) = (Rig::new(), QueueOptions { letter_bytes_max: Some(100_000), ..stored(Storage::Synced) });
    let queue = rig.open(&limited, rejecting());
    push(&queue, 0..200);
    until(|| queue.metrics().dead_letters == 200);
    let refuses = |key| queue.backpressure(key, &|_, _| None).is_some();
    assert!(refuses(1) && !refuses(2));
    rig.until_alarm("dead_letters_full/q", true);
    let deleting = queue.clone();
    assert_eq!(rig.run(async move { deleting.delete_dead_letters().await }), Ok(200));
    until(|| !refuses(1));

    let queue = rig.open(&QueueOptions { keeps_newest_letters: true, ..limited }, rejecting());
    push(&queue, 0..200);
    until(|| matches!(queue.metrics(), it if it.dropped >= 150 && it.dropped + it.dead_letters == 200));
    assert_eq!(rig.letters(&queue, 0, 1).0, [199]);
    queue.delete();
    rig.until_ended();
    assert_eq!(std::fs::read_dir(rig.directory.path()).unwrap().count(), 0);
}
