//! The options of a queue, and the limits that follow from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pipeline::{Capacity, ConsumerOptions, LetterLimit, Order, Pipeline, Record, SinkLimits, order_key};

use super::alarms::Subject;
use super::gate::Gate;
use super::sink::Sink;

/// Memory for the records that were read from a disk buffer.
pub(super) const WINDOW_BYTES: u64 = 8 << 20;
/// Less room in the window is not worth a read.
pub(super) const READ_BYTES_MIN: u64 = WINDOW_BYTES / 32;
/// While records keep coming the driver fetches them at this interval, so that a push need not wake it.
const FETCH_MS_MAX: u64 = 10;
/// Memory for the records that wait for a slow disk, and again for those that a full one has refused.
pub(super) const UNWRITTEN_BYTES_MAX: u64 = 32 << 20;
/// The inbox takes so many bytes even if the buffer is full. Otherwise new records would be dropped before old ones.
const INBOX_BYTES_MIN: u64 = 1 << 20;
const DEFAULT_BYTES_MAX: u64 = 256 << 20;

/// Gets each record that is rejected, expired or dropped, with the cause. It runs on any thread, and may push to queues.
pub type OnFailure = Arc<dyn Fn(&Record, &str) + Send + Sync>;

#[derive(Clone)]
pub struct QueueOptions {
    /// A batch leaves when it has so many records, or when its first one is `batch_time` old.
    pub batch_size: usize,
    pub batch_time: Duration,
    /// The most batches on their way to a sink that keeps the order by lanes.
    pub lanes_max: usize,
    /// The longest time for which a hold delays an acknowledgement.
    pub sync_timeout: Option<Duration>,
    pub storage: Storage,
    /// Bytes of memory, or of files. Beyond them the oldest records are dropped.
    pub bytes_max: u64,
    /// For the dead letters in the Raft log. `None` refuses keys at `bytes_max`.
    pub letter_limit: Option<LetterLimit>,
    /// A waiting record is dropped at this age.
    pub ttl: Option<Duration>,
    /// Without it, rejected records become dead letters.
    pub on_failure: Option<OnFailure>,
    /// A stop closes lower levels first, so that the queue of a fallback still takes their records.
    pub level: usize,
    /// Records with a stamp of this gate wait for the earlier ones of their key in its other queues.
    pub gate: Option<Arc<Gate>>,
    /// Without it, alarms speak of the name of the queue.
    pub subject: Option<Subject>,
}

/// The place of the waiting records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    Memory,
    /// A directory below `data/buffers` that is named after the queue.
    Disk,
    Directory(PathBuf),
    /// The Raft log. Its limit refuses publishers.
    Replicated,
}

impl Default for QueueOptions {
    fn default() -> QueueOptions {
        QueueOptions {
            batch_size: 100,
            batch_time: Duration::from_millis(10),
            lanes_max: usize::MAX,
            sync_timeout: None,
            storage: Storage::Memory,
            bytes_max: DEFAULT_BYTES_MAX,
            letter_limit: None,
            ttl: None,
            on_failure: None,
            level: 0,
            gate: None,
            subject: None,
        }
    }
}

impl QueueOptions {
    pub fn letter_limit(&self) -> LetterLimit {
        self.letter_limit.unwrap_or(LetterLimit::RefuseKeys(self.bytes_max))
    }
}

/// The parts of a queue that its owner can replace.
pub(super) struct Setup {
    pub options: QueueOptions,
    pub sink: Arc<dyn Sink>,
    pub directory: Option<PathBuf>,
}

impl Setup {
    pub fn new(options: QueueOptions, sink: Arc<dyn Sink>, own_directory: &Path) -> Setup {
        let directory = match &options.storage {
            Storage::Memory | Storage::Replicated => None,
            Storage::Disk => Some(own_directory.to_owned()),
            Storage::Directory(path) => Some(path.clone()),
        };
        Setup { options, sink, directory }
    }

    pub fn limits(&self) -> SinkLimits {
        let limits = self.sink.limits();
        if limits.order == Order::ByLane {
            SinkLimits { lanes: limits.lanes.min(self.options.lanes_max), ..limits }
        } else {
            limits
        }
    }

    pub fn fetch_ms(&self) -> u64 {
        (self.options.batch_time.as_millis() as u64).min(FETCH_MS_MAX)
    }

    /// The options for a machine that has the whole backlog. A sixteenth of the memory is left to the inbox.
    pub fn machine_options(&self) -> pipeline::Options {
        pipeline::Options {
            batch_size: self.options.batch_size,
            batch_ms: self.options.batch_time.as_millis() as u64,
            capacity: Capacity::Buffer(self.memory_max() / 16 * 15),
            ttl_ms: self.options.ttl.map(|ttl| ttl.as_millis() as u64),
            keeps_dead_letters: self.options.on_failure.is_none(),
        }
    }

    pub fn consumer_options(&self) -> ConsumerOptions {
        let pipeline::Options { batch_size, batch_ms, ttl_ms, .. } = self.machine_options();
        ConsumerOptions {
            batch_size,
            batch_ms,
            ttl_ms,
            window_bytes: WINDOW_BYTES,
            read_bytes_min: READ_BYTES_MIN,
            fetch_ms: self.fetch_ms(),
            bytes_max: self.options.bytes_max,
            letter_limit: self.options.letter_limit(),
            is_replicated: self.options.storage == Storage::Replicated,
        }
    }

    /// A disk buffer is in memory while its directory cannot be opened, but its limit was not chosen for that.
    pub fn memory_max(&self) -> u64 {
        self.options.bytes_max.min(if self.directory.is_some() { DEFAULT_BYTES_MAX } else { u64::MAX })
    }

    /// The limit of the inbox while the machine has so many bytes.
    pub fn inbox_max(&self, machine_bytes: u64) -> u64 {
        match self.directory {
            Some(_) => UNWRITTEN_BYTES_MAX,
            None => self.options.bytes_max.saturating_sub(machine_bytes).max(INBOX_BYTES_MIN),
        }
    }

    /// Has the gate look after the records that a pipeline holds. It must be called on the thread `sinks`.
    pub fn seek_turns(&self, pipeline: &Pipeline) {
        if let Some(gate) = self.options.gate.as_ref().filter(|_| pipeline.turns.has_held()) {
            gate.wake();
        }
    }

    pub fn fail(&self, record: &Record, cause: &str) {
        if let Some(on_failure) = &self.options.on_failure {
            on_failure(record, cause);
        }
    }
}

/// A file name for any name of a queue. The hash tells apart names with the same readable part.
pub(super) fn directory_name(name: &str) -> String {
    let readable =
        name.chars().take(100).map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' });
    format!("{}-{:016x}", readable.collect::<String>(), order_key(name.as_bytes()))
}
