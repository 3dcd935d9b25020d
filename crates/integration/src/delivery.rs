//! Delivery of records to other systems. Each queue has one task that drives a `pipeline::Pipeline` on the thread `sinks`
//! (decisions/rules.md#buffers-on-disk).
//!
//! ```text
//! any thread: Queue::push → inbox → driver ─────────────────→ machine → Sink::send
//!                                     └→ disk buffer → window ─┘
//! ```
//!
//! Records in the Raft log are delivered by a second task with its own pipeline. See `replicated.rs`.

mod alarms;
mod attempts;
mod contents;
mod disk;
mod driver;
mod gate;
mod hand_over;
mod holds;
mod inbox;
mod letters;
mod metrics;
mod options;
mod queue;
mod refused_keys;
pub(crate) mod relay;
mod replicated;
mod sink;
#[cfg(test)]
mod tests;
mod thread;
mod trace;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use broker::replica::{BufferOperation, BufferSelector};
use futures_util::future::OptionFuture;
use node::Node;
use parking_lot::Mutex;
use platform::Clock;
use tokio::task::JoinHandle;

pub use alarms::AlarmSubject;
use alarms::{Alarms, SetAlarm};
pub use contents::{Backlog, Contents};
pub(crate) use disk::replace_disk_buffer;
use driver::{CLOSE_MS, Driver};
pub use futures_util::future::BoxFuture;
use gate::Peers;
pub use gate::{OldestStamps, OrderingGate, StampTiming};
pub use hand_over::HandOver;
use letters::StoredLetters;
pub use metrics::{Delays, QueueMetrics};
use options::QueueSetup;
pub use options::{MEMORY_BYTES_DEFAULT, OnFailure, QueueOptions, Storage};
pub use pipeline::{DELAY_BOUNDS_MS, DeadLetter, KeyOrdering, Outcome, Record, SinkLimits, order_key};
pub use queue::Queue;
use queue::{Common, Phase, SharedQueue};
pub use relay::{RelayAnswer, RelayPart, RelayedOutcome};
use replicated::task::ConsumerTask;
pub use sink::{ProbeResult, Sink};
use thread::SinksThread;
pub(crate) use thread::pause_before_waiting;
pub use trace::{RecordStep, RecordTrace};

/// Time allowed for the final sync of the disk buffers when the node stops.
const SYNC_LIMIT: Duration = Duration::from_secs(5);
/// Time without progress after which a node gives up waiting for a hand-over.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(10);

/// The delivery queues of a node, and the thread that runs them. The thread starts when it is first needed.
#[derive(Clone)]
pub struct Delivery(Arc<Inner>);

struct Inner {
    /// The directory that contains one subdirectory for each queue with [`Storage::Disk`].
    buffers: PathBuf,
    set_alarm: SetAlarm,
    node: Option<Arc<Node>>,
    common: Arc<Common>,
    thread: OnceLock<SinksThread>,
    /// The queues whose driver tasks are still running.
    queues: Arc<Mutex<Vec<Arc<SharedQueue>>>>,
    peers: Option<Arc<Peers>>,
    /// The gate of each resource, by resource id. A gate keeps a client's events in order across the queues of the resource.
    gates: Mutex<BTreeMap<String, Weak<OrderingGate>>>,
}

impl Delivery {
    pub fn new(node: &Arc<Node>) -> Delivery {
        let alarms = node.alarms().clone();
        let set_alarm: SetAlarm = Arc::new(move |name, facts| match facts {
            Some((details, message)) => alarms.update(name, details, message),
            None => alarms.deactivate(name),
        });
        Delivery::from_parts(node.settings().node.data_dir.join("buffers"), set_alarm, Some(node))
    }

    #[cfg(test)]
    pub(crate) fn without_node(buffers: PathBuf, set_alarm: SetAlarm) -> Delivery {
        Delivery::from_parts(buffers, set_alarm, None)
    }

    fn from_parts(buffers: PathBuf, set_alarm: SetAlarm, node: Option<&Arc<Node>>) -> Delivery {
        let (thread, queues, gates) = Default::default();
        let (log, peers) = node.map(|node| (node.sink_buffers(), Arc::new(Peers::new(node)))).unzip();
        let common = Arc::new(Common { log, ..Common::default() });
        Delivery(Arc::new(Inner { buffers, set_alarm, node: node.cloned(), common, thread, queues, peers, gates }))
    }

    /// Returns the gate that keeps each client's events in order across the queues of a resource. See
    /// [`QueueOptions::gate`].
    pub fn ordering_gate(&self, resource: &str) -> Arc<OrderingGate> {
        let mut gates = self.0.gates.lock();
        gates.retain(|_, gate| gate.strong_count() > 0);
        gates.get(resource).and_then(Weak::upgrade).unwrap_or_else(|| {
            let gate = Arc::new(OrderingGate::new(resource, self.0.peers.clone()));
            gates.insert(resource.to_owned(), Arc::downgrade(&gate));
            gate
        })
    }

    /// Answers the query of a peer: the timestamp of the oldest unfinished record of each order key for this resource.
    pub async fn oldest_pending_stamps(&self, resource: &str, keys: &BTreeSet<u64>) -> OldestStamps {
        let gate = self.0.gates.lock().get(resource).and_then(Weak::upgrade);
        OptionFuture::from(gate.as_ref().map(|gate| gate.oldest_pending_stamps(keys))).await.unwrap_or_default()
    }

    /// Stops sending records until [`Delivery::resume`], because a starting node may have outdated addresses and passwords.
    pub(crate) fn pause(&self) {
        self.0.common.is_paused.store(true, Ordering::Relaxed);
    }

    pub fn resume(&self) {
        self.0.common.is_paused.store(false, Ordering::Relaxed);
        self.0.queues.lock().clone().iter().for_each(|queue| queue.change(|_| ()));
    }

    /// Begins or ends the pause after a restore.
    pub fn hold(&self, is_held: bool) {
        self.0.common.is_held.store(is_held, Ordering::Relaxed);
        self.0.queues.lock().clone().iter().for_each(|queue| queue.change(|_| ()));
    }

    /// Makes the queues give the records that only this node has to its peers, unless their sinks take them at once.
    pub fn begin_hand_over(&self) -> HandOver {
        HandOver(self.0.common.hand_overs.clone())
    }

    /// Waits while a hand-over of the earlier records of rules makes progress. Returns false if a durable buffer still has some.
    pub async fn wait_until_handed_over(&self) -> bool {
        let (began, mut fewest, mut since) = (Clock::epoch(), u64::MAX, Instant::now());
        loop {
            let mut queues = self.0.queues.lock().clone();
            queues.retain(|queue| {
                let oldest = queue.oldest_own_record(&queue.state.lock());
                queue.setup().options.subject.is_some() && oldest.is_some_and(|created| created <= began)
            });
            let left: u64 = queues.iter().map(|queue| queue.metrics().queued).sum();
            if left < fewest {
                (fewest, since) = (left, Instant::now());
            }
            if queues.is_empty() || since.elapsed() >= HAND_OVER_PATIENCE {
                return queues.iter().all(|queue| !queue.setup().options.storage.is_durable());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Takes a part of a batch that a peer hands over.
    pub async fn take_over(&self, part: RelayPart) -> RelayAnswer {
        let queue = self.0.queues.lock().iter().find(|queue| queue.name == part.target && queue.is_open()).cloned();
        queue.ok_or_else(|| format!("it has no buffer {}", part.target))?.take_over(part).await
    }

    pub fn trace(&self) -> &RecordTrace {
        &self.0.common.trace
    }

    /// Runs a task on the thread `sinks`.
    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.0.thread.get_or_init(SinksThread::start).runtime.spawn(platform::task::boxed(task))
    }

    /// Opens a queue. If a queue of that name is open or closing, the new queue takes over its records and metrics, and the
    /// old handles can no longer change or close it. A directory that cannot be written raises an alarm, not an error.
    ///
    /// # Errors
    /// Another open queue has the same directory.
    pub fn open(&self, name: &str, options: QueueOptions, sink: Arc<dyn Sink>) -> Result<Queue, String> {
        let own_directory = self.0.buffers.join(options::directory_name(name));
        let setup = Arc::new(QueueSetup::new(options, sink, &own_directory, self.0.node.clone()));
        let mut queues = self.0.queues.lock();
        let has_directory =
            |other: &SharedQueue| setup.directory.is_some() && other.setup().directory == setup.directory;
        let earlier: Vec<_> =
            queues.iter().filter(|other| other.name == name || has_directory(other)).cloned().collect();
        if let Some(other) = earlier.iter().find(|other| other.name != name && other.is_open()) {
            return Err(format!("{name} and {} have the same directory for their buffers", other.name));
        }
        if let Some(queue) =
            earlier.iter().filter(|other| other.name == name).find_map(|same| Queue::attach(same, &setup))
        {
            return Ok(queue);
        }
        let shared = Arc::new(SharedQueue::new(name, own_directory, setup.clone(), self.0.common.clone()));
        let queue = Queue::attach(&shared, &setup).expect("a new queue is open");
        queues.push(shared.clone());
        let (queues, set_alarm) = (self.0.queues.clone(), self.0.set_alarm.clone());
        self.spawn(async move {
            for other in earlier {
                other.wait_until_ended().await;
            }
            let alarms = || {
                let queue = shared.clone();
                Alarms::new(&shared.name, set_alarm.clone()).with_subject(move || queue.setup().options.subject.clone())
            };
            let consumer = shared
                .replicated
                .log
                .clone()
                .map(|log| platform::task::spawn(ConsumerTask::new(shared.clone(), log, alarms()).run()));
            Driver::new(shared.clone(), alarms()).run().await;
            shared.replicated.wake.notify_one();
            OptionFuture::from(consumer).await;
            queues.lock().retain(|other| !Arc::ptr_eq(other, &shared));
            shared.has_ended.send_replace(true);
        });
        Ok(queue)
    }

    /// True if a queue of this name has left dead letters on disk.
    pub(crate) fn has_stored_letters(&self, name: &str) -> bool {
        StoredLetters::directory(&self.0.buffers.join(options::directory_name(name))).exists()
    }

    /// Deletes the buffers in the Raft log whose names pass a test, and returns the number of their records and dead letters.
    pub async fn delete_replicated(
        &self,
        is_wanted: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Result<usize, String> {
        let is_wanted: BufferSelector = Arc::new(is_wanted);
        replicated::apply_buffer_change(self.0.common.log.as_ref(), || BufferOperation::Delete(is_wanted.clone())).await
    }

    /// The names and metrics of the open queues. The queue for the SQL failures of a rule is listed only once it is used.
    pub fn queues(&self) -> Vec<(String, QueueMetrics)> {
        let queues = self.0.queues.lock().clone();
        queues
            .iter()
            .filter(|queue| queue.is_open())
            .filter_map(|queue| {
                let metrics = queue.metrics();
                let is_unused = metrics.success + metrics.failed + metrics.queued + metrics.dead_letters == 0;
                let is_of_sql = queue.setup().options.keeps_newest_letters;
                (!(is_of_sql && is_unused)).then(|| (queue.name.clone(), metrics))
            })
            .collect()
    }

    /// Counts the records and dead letters of the open queues that pass a test of their name, options and metrics.
    pub fn count_records(&self, counts: impl Fn(&str, &QueueOptions, &QueueMetrics) -> bool) -> u64 {
        let queues = self.0.queues.lock().clone();
        let open = queues.iter().filter(|queue| queue.is_open()).map(|queue| (queue, queue.metrics()));
        let counted = open.filter(|(queue, metrics)| counts(&queue.name, &queue.setup().options, metrics));
        counted.map(|(_, metrics)| metrics.queued + metrics.dead_letters).sum()
    }

    /// The readable titles of the open queues that belong to a rule (see [`AlarmSubject`]), by queue name.
    pub fn titles(&self) -> BTreeMap<String, String> {
        let title = |queue: &Arc<SharedQueue>| Some((queue.name.clone(), queue.setup().options.subject.clone()?.title));
        let queues = self.0.queues.lock().clone();
        queues.iter().filter(|queue| queue.is_open()).filter_map(title).collect()
    }

    /// Closes all queues, and waits until they have sent or stored their records.
    pub async fn stop(&self) {
        let mut queues = self.0.queues.lock().clone();
        queues.sort_by_cached_key(|queue| queue.setup().options.level);
        for level in queues.chunk_by(|a, b| a.setup().options.level == b.setup().options.level) {
            Delivery::close(level).await;
        }
    }

    async fn close(queues: &[Arc<SharedQueue>]) {
        queues.iter().for_each(|queue| queue.change(|state| state.phase = state.phase.max(Phase::Closing)));
        let deadline = tokio::time::Instant::now() + Duration::from_millis(CLOSE_MS) + SYNC_LIMIT;
        for queue in queues {
            if tokio::time::timeout_at(deadline, queue.wait_until_ended()).await.is_err() {
                tracing::error!(
                    buffer = queue.name,
                    "A buffer has not closed in time, so its last records may be lost"
                );
            }
        }
    }
}
