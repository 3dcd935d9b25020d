//! Slow background sweeps through all queues. One sweep collects metrics for operators and finds expired messages. The other
//! reads all messages from disk, so that damage is repaired while another node still has a good copy.

use consensus::{Blob, Now};
use model::timing::replica::{EXPIRY_MS, SCRUB_FIRST_MS, SCRUB_PAUSE_MS};
use streams::declaration::Terms;

use crate::declared::Declared;
use crate::queues::queue::Queue;
use crate::queues::room::QueueRoom;
use crate::queues::walk::QueueOwner;
use crate::request::Extension;
use crate::sessions::Sessions;

/// Number of queues that one step of a sweep visits.
const STEP_QUEUES: usize = 8_192;
/// Bytes that one step of the scrub reads. Each message counts as at least one disk page.
const SCRUB_BYTES: u64 = 512 << 10;
const PAGE_BYTES: u64 = 4 << 10;
const LISTED_MAX: usize = 10;

/// The metrics of one queue, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueMetrics {
    /// A client id, the key of a shared group, or the name of a buffer.
    pub name: String,
    pub messages: u64,
    pub bytes: u64,
    /// The byte limit of the queue; 0 means no limit.
    pub bytes_max: u64,
    /// The limit by count; 0 means no limit.
    pub messages_max: u64,
    pub refuses: bool,
    /// True if it refuses, but drops for a message that others take too.
    pub yields: bool,
    /// The time at which the queue's first message was published, in milliseconds since 1970.
    pub oldest: u64,
}

impl QueueMetrics {
    /// The queue of a stream has blocks of messages, and wider limits than the stream.
    fn of_stream(self, own: &Declared, room: QueueRoom) -> QueueMetrics {
        let Terms::Stream(terms) = own.declaration.terms else { return self };
        let messages = (self.messages + own.extent.messages).saturating_sub(own.extent.items.count);
        QueueMetrics { messages, bytes_max: room.resolve(terms.max_bytes), refuses: terms.refuses, ..self }
    }

    pub(crate) fn new(name: &str, queue: &Queue, room: QueueRoom) -> QueueMetrics {
        let (messages, bytes, oldest, limits) =
            (queue.len(), queue.bytes(), oldest_message_time(queue).unwrap_or(0), queue.limits.within(room));
        QueueMetrics {
            name: name.trim_start_matches('\0').into(),
            messages,
            bytes,
            bytes_max: limits.bytes,
            messages_max: limits.count_max(),
            refuses: limits.refuses,
            yields: limits.holds(),
            oldest,
        }
    }
}

fn oldest_message_time(queue: &Queue) -> Option<u64> {
    queue.iter(0).find_map(|item| item.stored).map(|stored| stored.created)
}

/// The result of a sweep through all queues: the largest queues, and the queue with the oldest message.
#[derive(Clone, Debug, Default)]
pub struct TopQueues {
    /// The queues with most bytes, the largest first.
    pub largest: Vec<QueueMetrics>,
    /// The queue with the oldest message.
    pub oldest: Option<QueueMetrics>,
    /// The number of queues whose consumers have yet to learn of a drop, and some of their names.
    pub gaps: (usize, Vec<String>),
    /// The bytes of the largest queue with the limit `auto`.
    pub(crate) automatic_bytes: u64,
}

impl TopQueues {
    fn add(&mut self, name: &str, queue: &Queue, kept: Option<&Declared>, room: QueueRoom) {
        let Some(created) = oldest_message_time(queue) else { return };
        if queue.limits.is_automatic() {
            self.automatic_bytes = self.automatic_bytes.max(queue.bytes());
        }
        if kept.is_none() && self.oldest.as_ref().is_none_or(|other| created < other.oldest) {
            self.oldest = Some(QueueMetrics::new(name, queue, room));
        }
        if !name.starts_with('\0') && queue.has_gap() {
            self.gaps.0 += 1;
            self.gaps.1.extend((self.gaps.0 <= LISTED_MAX).then(|| name.into()));
        }
        let rank = self.largest.partition_point(|other| other.bytes >= queue.bytes());
        if rank < LISTED_MAX {
            let plain = QueueMetrics::new(name, queue, room);
            self.largest.insert(rank, kept.into_iter().fold(plain, |plain, own| plain.of_stream(own, room)));
            self.largest.truncate(LISTED_MAX);
        }
    }
}

#[derive(Default)]
pub(crate) struct Sweep {
    pub survey: TopQueues,
    unfinished: TopQueues,
    last: Option<QueueOwner>,
    /// True if the current sweep removes expired messages. The next sweep that does so begins at `expire_at` or later.
    expires: bool,
    expire_at: u64,
    /// The queue that is being scrubbed, and the number of its items that have been read.
    scrubbing: Option<(QueueOwner, usize)>,
    scrub_at: u64,
}

impl Sweep {
    pub fn new(now: Now) -> Sweep {
        Sweep { scrub_at: now.at + SCRUB_FIRST_MS, ..Sweep::default() }
    }

    /// Visits the next queues. Returns encoded requests to remove expired messages, which the leader proposes.
    pub fn step(&mut self, sessions: &Sessions, now: Now) -> Vec<u8> {
        let mut requests = Vec::new();
        for _ in 0..STEP_QUEUES {
            self.last = (sessions.queued > 0).then(|| sessions.next_queue_owner(self.last.as_ref())).flatten();
            let Some((owner, (name, queue))) = self.last.as_ref().and_then(|it| Some((it, sessions.queue_of(it)?)))
            else {
                if self.expires {
                    self.expire_at = now.at + EXPIRY_MS;
                }
                (self.survey, self.expires) = (std::mem::take(&mut self.unfinished), now.at >= self.expire_at);
                break;
            };
            // Streams and dead letters wait for nobody, and keep expired messages.
            let kept = owner.slot().and_then(|slot| sessions.declared.by_slot.get(&slot));
            self.unfinished.add(name, &queue, kept, sessions.counters.room);
            if self.expires && kept.is_none() && queue.backlog.may_lose_expired(now.unix) {
                owner.slot().map_or(Extension::ExpireInGroup(name), Extension::Expire).encode_into(&mut requests);
            }
        }
        requests
    }

    /// Returns the next messages to read from disk, in order to detect damage.
    pub fn next_blobs_to_scrub(&mut self, sessions: &Sessions, now: Now) -> Vec<Blob> {
        let (mut blobs, mut bytes, from_start) = (Vec::new(), 0, |owner| (owner, 0));
        if self.scrubbing.is_none() && now.at >= self.scrub_at {
            (self.scrubbing, self.scrub_at) =
                (sessions.next_queue_owner(None).map(from_start), now.at + SCRUB_PAUSE_MS);
        }
        for _ in 0..STEP_QUEUES {
            let Some((owner, done)) = &mut self.scrubbing else { break };
            let (queue, skipped) = (sessions.queue_of(owner).map(|(_, queue)| queue).unwrap_or_default(), *done);
            for item in queue.iter(skipped) {
                blobs.extend(item.stored.map(|stored| stored.blob));
                (*done, bytes) = (*done + 1, bytes + item.bytes().max(PAGE_BYTES));
                if bytes >= SCRUB_BYTES {
                    return blobs;
                }
            }
            self.scrubbing = sessions.next_queue_owner(Some(owner)).map(from_start);
        }
        blobs
    }
}
