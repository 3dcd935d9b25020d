//! Delivery of records to other systems: the thread `sinks`, and on it one driver of a `pipeline::Pipeline` for each queue (ADR 0039).
//!
//! ```text
//! any thread: Queue::push → inbox → driver ─────────────────→ machine → Sink::send
//!                                     └→ disk buffer → window ─┘
//! ```
//!
//! Records in the Raft log have a second task and machine, see `replicated.rs`.

mod alarms;
mod attempts;
mod disk;
mod driver;
mod gate;
mod holds;
mod inbox;
mod metrics;
mod options;
mod queue;
mod refused_keys;
mod replicated;
mod sink;
#[cfg(test)]
mod tests;
mod thread;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use broker::replicated::BufferQuery;
use futures_util::future::OptionFuture;
use node::{Buffers, Node};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

pub use alarms::Subject;
use alarms::{Alarms, SetAlarm};
use driver::{CLOSE_MS, Driver};
pub use futures_util::future::BoxFuture;
use gate::Peers;
pub use gate::{Dating, FirstStamps, Gate};
pub use metrics::{Delays, QueueMetrics};
use options::Setup;
pub use options::{OnFailure, QueueOptions, Storage};
pub use pipeline::{DELAY_BOUNDS_MS, DeadLetter, LetterLimit, Order, Outcome, Record, SinkLimits, order_key};
pub use queue::Queue;
use queue::{Phase, Shared};
use replicated::task::ConsumerTask;
pub use sink::{Probed, Sink};
use thread::SinksThread;
pub(crate) use thread::pause_before_waiting;

/// Time for the last sync of the disk buffers at a stop.
const SYNC_LIMIT: Duration = Duration::from_secs(5);

/// The queues of a node, and their thread. The thread starts at its first use.
#[derive(Clone)]
pub struct Delivery(Arc<Inner>);

struct Inner {
    /// The parent of the directories of [`Storage::Disk`].
    buffers: PathBuf,
    set_alarm: SetAlarm,
    log: Option<Buffers>,
    thread: OnceLock<SinksThread>,
    /// See [`Delivery::pause`].
    is_paused: Arc<AtomicBool>,
    /// The queues whose drivers have not ended.
    queues: Arc<Mutex<Vec<Arc<Shared>>>>,
    peers: Option<Arc<Peers>>,
    /// By the ids of their resources.
    gates: Mutex<BTreeMap<String, Weak<Gate>>>,
}

impl Delivery {
    pub fn new(node: &Arc<Node>) -> Delivery {
        let control = node.control.clone();
        let set_alarm: SetAlarm = Arc::new(move |name, facts| match facts {
            Some((details, message)) => control.update_alarm(name, details, message),
            None => control.deactivate(name),
        });
        Delivery::from_parts(node.settings().node.data_dir.join("buffers"), set_alarm, Some(node))
    }

    #[cfg(test)]
    pub(crate) fn without_node(buffers: PathBuf, set_alarm: SetAlarm) -> Delivery {
        Delivery::from_parts(buffers, set_alarm, None)
    }

    fn from_parts(buffers: PathBuf, set_alarm: SetAlarm, node: Option<&Arc<Node>>) -> Delivery {
        let (thread, is_paused, queues, gates) = Default::default();
        let (log, peers) = node.map(|node| (node.buffers(), Arc::new(Peers::new(node)))).unzip();
        Delivery(Arc::new(Inner { buffers, set_alarm, log, thread, is_paused, queues, peers, gates }))
    }

    /// The gate for the queues of a resource, see [`QueueOptions::gate`].
    pub fn gate(&self, resource: &str) -> Arc<Gate> {
        let mut gates = self.0.gates.lock();
        gates.retain(|_, gate| gate.strong_count() > 0);
        gates.get(resource).and_then(Weak::upgrade).unwrap_or_else(|| {
            let gate = Arc::new(Gate::new(resource, self.0.peers.clone()));
            gates.insert(resource.to_owned(), Arc::downgrade(&gate));
            gate
        })
    }

    /// The answer to the gate of a peer.
    pub async fn first_stamps(&self, resource: &str, keys: &BTreeSet<u64>) -> FirstStamps {
        let gate = self.0.gates.lock().get(resource).and_then(Weak::upgrade);
        OptionFuture::from(gate.as_ref().map(|gate| gate.first_stamps(keys))).await.unwrap_or_default()
    }

    /// Lets open queues keep their records until [`Delivery::resume`]. A starting node may have outdated addresses and passwords.
    pub(crate) fn pause(&self) {
        self.0.is_paused.store(true, Ordering::Relaxed);
    }

    pub fn resume(&self) {
        self.0.is_paused.store(false, Ordering::Relaxed);
        self.0.queues.lock().clone().iter().for_each(|queue| queue.change(|_| ()));
    }

    /// Runs a task on the thread `sinks`.
    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.0.thread.get_or_init(SinksThread::start).runtime.spawn(task)
    }

    /// Opens a queue. If one of that name is open or closing, the new one takes over its records and metrics, and the old handles can no
    /// longer change or close it. A directory that cannot be written is an alarm, not an error.
    ///
    /// # Errors
    /// Another open queue has the same directory.
    pub fn open(&self, name: &str, options: QueueOptions, sink: Arc<dyn Sink>) -> Result<Queue, String> {
        let own_directory = self.0.buffers.join(options::directory_name(name));
        let setup = Arc::new(Setup::new(options, sink, &own_directory));
        let mut queues = self.0.queues.lock();
        let has_directory =
            |other: &Shared| setup.directory.is_some() && other.setup().directory == setup.directory;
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
        let shared = Arc::new(Shared::new(
            name,
            own_directory,
            setup.clone(),
            self.0.log.clone(),
            self.0.is_paused.clone(),
        ));
        let queue = Queue::attach(&shared, &setup).expect("a new queue is open");
        queues.push(shared.clone());
        let (queues, set_alarm) = (self.0.queues.clone(), self.0.set_alarm.clone());
        self.spawn(async move {
            for other in earlier {
                other.ended().await;
            }
            let alarms = || {
                let queue = shared.clone();
                Alarms::new(&shared.name, set_alarm.clone())
                    .about(move || queue.setup().options.subject.clone())
            };
            let consumer = shared
                .replicated
                .log
                .clone()
                .map(|log| tokio::spawn(ConsumerTask::new(shared.clone(), log, alarms()).run()));
            Driver::new(shared.clone(), alarms()).run().await;
            shared.replicated.wake.notify_one();
            OptionFuture::from(consumer).await;
            queues.lock().retain(|other| !Arc::ptr_eq(other, &shared));
            shared.has_ended.send_replace(true);
        });
        Ok(queue)
    }

    /// Deletes the buffers in the Raft log whose names pass a test, and returns the number of their records and dead letters.
    pub(crate) async fn delete_replicated(
        &self,
        is_wanted: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<usize, String> {
        replicated::apply(self.0.log.as_ref(), BufferQuery::Delete(Box::new(is_wanted))).await
    }

    /// The names and metrics of the open queues. That for the failed SQL of a rule appears with its first record.
    pub fn queues(&self) -> Vec<(String, QueueMetrics)> {
        let queues = self.0.queues.lock().clone();
        queues
            .iter()
            .filter(|queue| queue.is_open())
            .filter_map(|queue| {
                let metrics = queue.metrics();
                let is_unused = metrics.success + metrics.failed + metrics.queued + metrics.dead_letters == 0;
                let is_of_sql =
                    matches!(queue.setup().options.letter_limit, Some(LetterLimit::KeepNewest(_)));
                (!(is_of_sql && is_unused)).then(|| (queue.name.clone(), metrics))
            })
            .collect()
    }

    /// The titles of the open queues that have a [`Subject`], by their names.
    pub fn titles(&self) -> BTreeMap<String, String> {
        let title =
            |queue: &Arc<Shared>| Some((queue.name.clone(), queue.setup().options.subject.clone()?.title));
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

    async fn close(queues: &[Arc<Shared>]) {
        queues.iter().for_each(|queue| queue.change(|state| state.phase = state.phase.max(Phase::Closing)));
        let deadline = tokio::time::Instant::now() + Duration::from_millis(CLOSE_MS) + SYNC_LIMIT;
        for queue in queues {
            if tokio::time::timeout_at(deadline, queue.ended()).await.is_err() {
                tracing::error!(
                    buffer = queue.name,
                    "A buffer has not closed in time, so its last records may be lost"
                );
            }
        }
    }
}
