//! The handle of a queue, and the state that it shares with the driver.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use pipeline::{BUFFER_FULL, DELAY_BOUNDS_MS, DeadLetter, Pipeline, Record, Stats};
use platform::Clock;
use tokio::sync::{Notify, watch};

use super::inbox::Inbox;
use super::metrics::{Delays, QueueMetrics};
use super::options::{QueueOptions, Setup};
use super::sink::Sink;

pub(super) const CLOSED: &str = "the buffer was closed";

/// The buffer in front of a sink, for any thread. No method waits for the network or the disk. Dropping the last clone closes it.
#[derive(Clone)]
pub struct Queue(Arc<Owner>);

/// One opening of a queue. Only the latest can change or close it.
struct Owner {
    shared: Arc<Shared>,
    generation: u64,
}

impl Queue {
    /// Becomes the owner of a queue, unless its end is decided.
    pub(super) fn attach(shared: &Arc<Shared>, setup: &Arc<Setup>) -> Option<Queue> {
        shared.change(|state| {
            (state.phase <= Phase::Closing).then(|| {
                (state.phase, state.generation) = (Phase::Open, state.generation + 1);
                shared.replace_setup(state, setup.clone());
                Queue(Arc::new(Owner { shared: shared.clone(), generation: state.generation }))
            })
        })
    }

    pub fn push(&self, record: Record) {
        self.0.shared.push(std::iter::once(record));
    }

    /// Takes all records out of the list.
    pub fn push_all(&self, records: &mut Vec<Record>) {
        if !records.is_empty() {
            self.0.shared.push(records.drain(..));
        }
    }

    /// Replaces options and sink. Waiting records move to the new storage, and are tried at once.
    pub fn reconfigure(&self, options: QueueOptions, sink: Arc<dyn Sink>) {
        let setup = Arc::new(Setup::new(options, sink, &self.0.shared.own_directory));
        self.0.change(|state| self.0.shared.replace_setup(state, setup.clone()));
    }

    pub fn options(&self) -> QueueOptions {
        self.0.shared.setup().options.clone()
    }

    pub fn metrics(&self) -> QueueMetrics {
        self.0.shared.metrics()
    }

    pub fn reset_metrics(&self) {
        let mut state = self.0.shared.state.lock();
        state.dropped_before_reset += state.machine.stats.dropped;
        state.machine.stats = Stats::default();
    }

    /// The oldest is the first.
    pub fn dead_letters(&self) -> Vec<DeadLetter> {
        self.0.shared.state.lock().machine.dead_letters().iter().cloned().collect()
    }

    /// See [`Sink::describe`].
    pub fn describe(&self, record: &Record) -> serde_json::Value {
        self.0.shared.setup().sink.describe(&record.data)
    }

    /// Queues the dead letters as new records, and returns their number.
    pub fn resend_dead_letters(&self) -> usize {
        let (shared, created) = (&self.0.shared, Clock::epoch());
        let letters = shared.change(|state| {
            let letters = state.machine.take_dead_letters();
            shared.inbox.lock().bytes_max += letters.iter().map(|letter| letter.record.weight()).sum::<u64>();
            letters
        });
        let count = letters.len();
        shared.push(letters.into_iter().map(|letter| Record { created, ..letter.record }));
        count
    }

    /// Returns their number.
    pub fn delete_dead_letters(&self) -> usize {
        self.0.shared.change(|state| state.machine.take_dead_letters()).len()
    }

    /// Sends for up to 5 s more. Then records in memory are dropped, and those on disk stay for the next opening.
    pub fn close(&self) {
        self.0.end(Phase::Closing);
    }

    /// Drops and counts all records, without fallbacks, and removes the files.
    pub fn delete(&self) {
        self.0.end(Phase::Deleted);
    }
}

impl Owner {
    fn change(&self, change: impl FnOnce(&mut State)) {
        self.shared.change(|state| (state.generation == self.generation).then(|| change(state)));
    }

    fn end(&self, phase: Phase) {
        self.change(|state| state.phase = state.phase.max(phase));
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.end(Phase::Closing);
    }
}

/// The locks are taken in the order of the fields.
pub(super) struct Shared {
    pub name: String,
    pub own_directory: PathBuf,
    pub state: Mutex<State>,
    setup: Mutex<Arc<Setup>>,
    pub inbox: Mutex<Inbox>,
    pub wake: Notify,
    pub has_ended: watch::Sender<bool>,
}

pub(super) struct State {
    pub machine: Pipeline,
    pub phase: Phase,
    generation: u64,
    /// A replaced setup may own handles of queues, so it is dropped after the lock is released.
    replaced: Option<Arc<Setup>>,
    /// Records of the disk buffer that the machine does not have yet.
    pub unread: u64,
    /// `None` while the buffer is in memory.
    pub disk_bytes: Option<u64>,
    pub dropped_before_reset: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Open,
    /// The queue sends its last records, and can still be opened again.
    Closing,
    Closed,
    Deleted,
}

impl Shared {
    pub fn new(name: &str, own_directory: PathBuf, setup: Arc<Setup>) -> Shared {
        let seed = u64::from_ne_bytes(platform::random::bytes());
        let machine = Pipeline::new(setup.machine_options(), setup.sink.limits(), seed);
        let state = State {
            machine,
            phase: Phase::Open,
            generation: 0,
            replaced: None,
            unread: 0,
            disk_bytes: None,
            dropped_before_reset: 0,
        };
        Shared {
            name: name.to_owned(),
            own_directory,
            state: Mutex::new(state),
            inbox: Mutex::new(Inbox { bytes_max: setup.inbox_max(0), ..Inbox::default() }),
            setup: Mutex::new(setup),
            wake: Notify::new(),
            has_ended: watch::Sender::new(false),
        }
    }

    fn push(&self, records: impl Iterator<Item = Record>) {
        let mut inbox = self.inbox.lock();
        let (dropped, wakes) = (inbox.add(records), inbox.take_wake());
        let cause = if inbox.is_closed { CLOSED } else { BUFFER_FULL };
        drop(inbox);
        if wakes {
            self.wake.notify_one();
        }
        dropped.iter().for_each(|record| self.setup().fail(record, cause));
    }

    /// Changes the state, and wakes the driver.
    pub fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let (result, _replaced) = (change(&mut state), state.replaced.take());
        drop(state);
        self.wake.notify_one();
        result
    }

    pub fn setup(&self) -> Arc<Setup> {
        self.setup.lock().clone()
    }

    fn replace_setup(&self, state: &mut State, setup: Arc<Setup>) {
        state.replaced = Some(std::mem::replace(&mut *self.setup.lock(), setup));
    }

    pub fn is_open(&self) -> bool {
        self.state.lock().phase == Phase::Open
    }

    pub async fn ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    pub fn metrics(&self) -> QueueMetrics {
        let state = self.state.lock();
        let (machine, stats, inbox) = (&state.machine, &state.machine.stats, self.inbox.lock());
        let oldest = machine.oldest().or(inbox.records.front().map(|record| record.created));
        QueueMetrics {
            success: stats.delivered,
            failed: stats.rejected + stats.dropped + inbox.dropped,
            queued: machine.queued() + state.unread + inbox.records.len() as u64,
            queued_bytes: state.disk_bytes.unwrap_or(machine.queued_bytes()) + inbox.bytes,
            oldest_ms: oldest.map_or(0, |created| Clock::epoch().0.saturating_sub(created.0)),
            retried: stats.retried,
            dropped: stats.dropped + inbox.dropped,
            dead_letters: machine.dead_letters().len() as u64,
            last_error: stats.last_error.clone(),
            delay: Delays {
                bounds_ms: DELAY_BOUNDS_MS.into(),
                counts: stats.delays.into(),
                sum_ms: stats.delay_sum_ms,
            },
        }
    }
}
