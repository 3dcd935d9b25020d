//! Slow rounds through all queues. One finds the metrics for operators and the messages that have expired. The other one reads all
//! messages, so that damage is repaired while another node still has them.

use consensus::{Blob, Now};

use super::queue::Queue;
use super::request::Extension;
use super::sessions::Sessions;
use super::walk::Owner;

/// Milliseconds between two steps, and the queues of one.
pub(super) const STEP_MS: u64 = 200;
const STEP_QUEUES: usize = 8_192;
/// Milliseconds between two rounds that remove expired messages.
const EXPIRY_MS: u64 = 5_000;
/// Bytes that one step reads. A message counts as a page at least.
const SCRUB_BYTES: u64 = 512 << 10;
const PAGE_BYTES: u64 = 4 << 10;
/// Milliseconds before the first round of reads, and between two.
const SCRUB_FIRST_MS: u64 = 60_000;
const SCRUB_PAUSE_MS: u64 = 6 * 3_600_000;
const LISTED_MAX: usize = 10;

/// One queue, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueMetrics {
    /// A client id, the key of a shared group, or the name of a buffer.
    pub name: String,
    pub messages: u64,
    pub bytes: u64,
    /// 0: no limit.
    pub bytes_max: u64,
    pub refuses: bool,
    /// The time at which its first message was published, in milliseconds since 1970.
    pub oldest: u64,
}

impl QueueMetrics {
    pub(super) fn new(name: &str, queue: &Queue) -> QueueMetrics {
        let (messages, bytes, oldest, limits) =
            (queue.len(), queue.bytes(), oldest(queue).unwrap_or(0), queue.limits);
        QueueMetrics {
            name: name.trim_start_matches('\0').into(),
            messages,
            bytes,
            bytes_max: limits.bytes,
            refuses: limits.refuses,
            oldest,
        }
    }
}

fn oldest(queue: &Queue) -> Option<u64> {
    queue.iter(0).find_map(|item| item.stored).map(|stored| stored.created)
}

/// The result of a round.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The queues with most bytes, the largest first.
    pub largest: Vec<QueueMetrics>,
    /// The queue with the oldest message.
    pub oldest: Option<QueueMetrics>,
}

impl Survey {
    fn add(&mut self, name: &str, queue: &Queue) {
        let Some(created) = oldest(queue) else { return };
        if self.oldest.as_ref().is_none_or(|other| created < other.oldest) {
            self.oldest = Some(QueueMetrics::new(name, queue));
        }
        let rank = self.largest.partition_point(|other| other.bytes >= queue.bytes());
        if rank < LISTED_MAX {
            self.largest.insert(rank, QueueMetrics::new(name, queue));
            self.largest.truncate(LISTED_MAX);
        }
    }
}

#[derive(Default)]
pub(super) struct Patrol {
    pub survey: Survey,
    unfinished: Survey,
    last: Option<Owner>,
    /// This round removes expired messages, and the next such one does not begin earlier.
    expires: bool,
    expire_at: u64,
    /// The queue that is being read, and the number of its items that are done.
    scrubbing: Option<(Owner, usize)>,
    scrub_at: u64,
}

impl Patrol {
    pub fn new(now: Now) -> Patrol {
        Patrol { scrub_at: now.at + SCRUB_FIRST_MS, ..Patrol::default() }
    }

    /// Returns requests for the leader.
    pub fn step(&mut self, sessions: &Sessions, now: Now) -> Vec<u8> {
        let mut requests = Vec::new();
        for _ in 0..STEP_QUEUES {
            self.last = (sessions.queued > 0).then(|| sessions.owner_after(self.last.as_ref())).flatten();
            let Some((owner, (name, queue))) =
                self.last.as_ref().and_then(|it| Some((it, sessions.queue_of(it)?)))
            else {
                if self.expires {
                    self.expire_at = now.at + EXPIRY_MS;
                }
                (self.survey, self.expires) =
                    (std::mem::take(&mut self.unfinished), now.at >= self.expire_at);
                break;
            };
            self.unfinished.add(name, &queue);
            if self.expires && queue.backlog.may_have_expired(now.unix) {
                owner.slot().map_or(Extension::ExpireInGroup(name), Extension::Expire).put(&mut requests);
            }
        }
        requests
    }

    /// The next messages to read.
    pub fn scrub(&mut self, sessions: &Sessions, now: Now) -> Vec<Blob> {
        let (mut blobs, mut bytes, from_start) = (Vec::new(), 0, |owner| (owner, 0));
        if self.scrubbing.is_none() && now.at >= self.scrub_at {
            (self.scrubbing, self.scrub_at) =
                (sessions.owner_after(None).map(from_start), now.at + SCRUB_PAUSE_MS);
        }
        for _ in 0..STEP_QUEUES {
            let Some((owner, done)) = &mut self.scrubbing else { break };
            let (queue, skipped) =
                (sessions.queue_of(owner).map(|(_, queue)| queue).unwrap_or_default(), *done);
            for item in queue.iter(skipped) {
                blobs.extend(item.stored.map(|stored| stored.blob));
                (*done, bytes) = (*done + 1, bytes + item.bytes().max(PAGE_BYTES));
                if bytes >= SCRUB_BYTES {
                    return blobs;
                }
            }
            self.scrubbing = sessions.owner_after(Some(owner)).map(from_start);
        }
        blobs
    }
}
