//! The options of a queue, and the limits that follow from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use node::Node;
use pipeline::{Capacity, ConsumerOptions, DeadLetterLimit, KeyOrdering, Pipeline, Record, SinkLimits, order_key};

use super::alarms::AlarmSubject;
use super::gate::OrderingGate;
use super::sink::Sink;

/// Memory for the records that were read from a disk buffer.
pub(super) const WINDOW_BYTES: u64 = 8 << 20;
/// The disk buffer is read only if at least this many bytes are free in the read window.
pub(super) const READ_BYTES_MIN: u64 = WINDOW_BYTES / 32;
/// While records keep arriving, the driver task polls its inbox at this interval, so that a push need not wake it.
const FETCH_MS_MAX: u64 = 10;
/// Memory limit for records that wait for a slow disk. The same limit applies to records that a full disk has refused.
pub(super) const UNWRITTEN_BYTES_MAX: u64 = 32 << 20;
/// The inbox accepts this many bytes even if the buffer is full. Otherwise new records would be dropped before old records.
const INBOX_BYTES_MIN: u64 = 1 << 20;
/// The default size of a buffer in memory.
pub const MEMORY_BYTES_DEFAULT: u64 = 256 << 20;

/// A callback for each rejected, expired or dropped record, with the cause. It runs on any thread, and may push to queues.
pub type OnFailure = Arc<dyn Fn(&Record, &str) + Send + Sync>;

#[derive(Clone)]
pub struct QueueOptions {
    /// A batch is sent when it has this many records, or when its first record has waited for `batch_time`.
    pub batch_size: usize,
    pub batch_time: Duration,
    /// Maximum number of batches in flight. Each lane (ordered stream of records) has at most one batch in flight.
    pub lanes_max: usize,
    /// Maximum time for which a `sync` action delays the acknowledgement to the publisher.
    pub sync_timeout: Option<Duration>,
    pub storage: Storage,
    /// Size limit of the buffer in bytes. With `None` it follows the disks, or is [`MEMORY_BYTES_DEFAULT`].
    pub bytes_max: Option<u64>,
    /// Size limit of the dead letters in the Raft log or on disk. With `None` it is that of the buffer.
    pub letter_bytes_max: Option<u64>,
    /// At that limit the oldest dead letters are deleted. Otherwise the order keys that add further ones are refused.
    pub keeps_newest_letters: bool,
    /// A waiting record is dropped at this age.
    pub ttl: Option<Duration>,
    /// The callback for failed records. Without a callback, rejected records become dead letters.
    pub on_failure: Option<OnFailure>,
    /// The nesting level: 0 for an action, 1 for its fallbacks, and so on. At a stop, lower levels close first, so that the
    /// queues of fallbacks can still accept their failed records.
    pub level: usize,
    /// Makes a timestamped record wait for earlier records of the same client in the other queues of the resource.
    pub gate: Option<Arc<OrderingGate>>,
    /// The action that alarm texts name. With `None`, they show the name of the queue.
    pub subject: Option<AlarmSubject>,
}

/// The storage for the records that wait in a queue. A full buffer drops its oldest records, unless it is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// Memory, for records that mean nothing after a restart or on another node.
    Transient,
    /// Memory. The records move to [`Storage::Disk`] when the queue closes, and back when it opens.
    Memory,
    /// A directory below `data/buffers` that is named after the queue.
    Disk,
    Directory(PathBuf),
    /// Like `Disk`, but a publisher waits for the sync of its record.
    Synced,
    /// The Raft log. On a node whose sessions are not replicated it stands for `Synced`.
    Replicated,
}

impl Storage {
    /// True for the buffers of `at_least_once`, which refuse publishers when they are full.
    pub fn is_durable(&self) -> bool {
        matches!(self, Storage::Synced | Storage::Replicated)
    }
}

impl Default for QueueOptions {
    fn default() -> QueueOptions {
        QueueOptions {
            batch_size: 100,
            batch_time: Duration::from_millis(10),
            lanes_max: usize::MAX,
            sync_timeout: None,
            storage: Storage::Memory,
            bytes_max: None,
            letter_bytes_max: None,
            keeps_newest_letters: false,
            ttl: None,
            on_failure: None,
            level: 0,
            gate: None,
            subject: None,
        }
    }
}

/// The configuration of a queue that its owner can replace: options, sink and directory.
pub(super) struct QueueSetup {
    pub options: QueueOptions,
    pub sink: Arc<dyn Sink>,
    pub directory: Option<PathBuf>,
    /// `None` in tests.
    pub node: Option<Arc<Node>>,
}

impl QueueSetup {
    pub fn new(mut options: QueueOptions, sink: Arc<dyn Sink>, own_directory: &Path, node: Option<Arc<Node>>) -> Self {
        let replicates = node.as_ref().is_some_and(|node| node::replica::is_replication_enabled(&node.settings()));
        if options.storage == Storage::Replicated && !replicates {
            options.storage = Storage::Synced;
        }
        let directory = match &options.storage {
            Storage::Transient | Storage::Memory => None,
            Storage::Disk | Storage::Synced => Some(own_directory.to_owned()),
            Storage::Directory(path) => Some(path.clone()),
            // The records of an earlier storage stay on disk until they are sent.
            Storage::Replicated => own_directory.exists().then(|| own_directory.to_owned()),
        };
        QueueSetup { options, sink, directory, node }
    }

    /// The present size limit of the buffer.
    pub fn bytes_max(&self) -> u64 {
        let node = self.node.as_ref().filter(|_| !matches!(self.options.storage, Storage::Transient | Storage::Memory));
        self.options.bytes_max.unwrap_or_else(|| node.map_or(MEMORY_BYTES_DEFAULT, |node| node.queue_room()))
    }

    /// The size beyond which a disk buffer that has `used` bytes drops records. A default that shrinks drops none.
    pub fn eviction_threshold(&self, used: impl FnOnce() -> u64) -> u64 {
        match self.options.bytes_max {
            _ if self.options.storage.is_durable() => u64::MAX,
            Some(bytes) => bytes,
            None => self.bytes_max().max(used()),
        }
    }

    /// True if rejected records outside the Raft log become dead letters on disk, and not in memory.
    pub fn stores_dead_letters(&self) -> bool {
        self.options.storage.is_durable() || self.options.keeps_newest_letters
    }

    pub fn dead_letter_limit(&self) -> DeadLetterLimit {
        let bytes = self.options.letter_bytes_max.unwrap_or_else(|| self.bytes_max());
        if self.options.keeps_newest_letters {
            DeadLetterLimit::KeepNewest(bytes)
        } else {
            DeadLetterLimit::RefuseKeys(bytes)
        }
    }

    pub fn limits(&self) -> SinkLimits {
        let limits = self.sink.limits();
        if limits.order == KeyOrdering::ByLane {
            SinkLimits { lanes: limits.lanes.min(self.options.lanes_max), ..limits }
        } else {
            limits
        }
    }

    pub fn fetch_interval_ms(&self) -> u64 {
        (self.options.batch_time.as_millis() as u64).min(FETCH_MS_MAX)
    }

    /// The options for a pipeline that holds the whole backlog in memory. A sixteenth of the memory is left to the inbox.
    pub fn pipeline_options(&self) -> pipeline::Options {
        pipeline::Options {
            batch_size: self.options.batch_size,
            batch_ms: self.options.batch_time.as_millis() as u64,
            capacity: Capacity::Buffer(self.memory_max() / 16 * 15),
            ttl_ms: self.options.ttl.map(|ttl| ttl.as_millis() as u64),
            keeps_dead_letters: self.options.on_failure.is_none() && !self.stores_dead_letters(),
        }
    }

    pub fn consumer_options(&self) -> ConsumerOptions {
        let pipeline::Options { batch_size, batch_ms, ttl_ms, .. } = self.pipeline_options();
        ConsumerOptions {
            batch_size,
            batch_ms,
            ttl_ms,
            window_bytes: WINDOW_BYTES,
            read_bytes_min: READ_BYTES_MIN,
            fetch_ms: self.fetch_interval_ms(),
            bytes_max: self.bytes_max(),
            letter_limit: self.dead_letter_limit(),
            is_replicated: self.options.storage == Storage::Replicated,
        }
    }

    /// The memory limit. It is capped for the other kinds of storage, which use memory for leftovers and while the disk fails.
    pub fn memory_max(&self) -> u64 {
        match self.options.storage {
            Storage::Transient | Storage::Memory => self.bytes_max(),
            Storage::Synced | Storage::Replicated => MEMORY_BYTES_DEFAULT,
            Storage::Disk | Storage::Directory(_) => self.bytes_max().min(MEMORY_BYTES_DEFAULT),
        }
    }

    /// The size limit of the inbox, given the number of bytes that the pipeline holds.
    pub fn inbox_max(&self, machine_bytes: u64) -> u64 {
        match self.directory {
            Some(_) => UNWRITTEN_BYTES_MAX,
            None => self.memory_max().saturating_sub(machine_bytes).max(INBOX_BYTES_MIN),
        }
    }

    /// Wakes the ordering gate if the pipeline holds records back. Must be called on the thread `sinks`.
    pub fn wake_gate_if_needed(&self, pipeline: &Pipeline) {
        if let Some(gate) = self.options.gate.as_ref().filter(|_| pipeline.turns.has_held()) {
            gate.wake();
        }
    }

    pub fn report_failure(&self, record: &Record, cause: &str) {
        if let Some(on_failure) = &self.options.on_failure {
            on_failure(record, cause);
        }
    }
}

/// Makes a valid directory name from any queue name. A hash distinguishes names that have the same readable part.
pub(super) fn directory_name(name: &str) -> String {
    let readable = name.chars().take(100).map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' });
    format!("{}-{:016x}", readable.collect::<String>(), order_key(name.as_bytes()))
}
