//! The sink buffers in the Raft log, as one node uses them: leases, reads and limits (ADR 0043).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Blob, BlobContents, Bytes, NodeKey, Now, codec};
use mqtt::Epoch;

use super::buffer_query::{
    BufferAnswer, BufferCursor, BufferPoll, BufferQuery, BufferReadResult, BufferStatus, DeadLetterQuery,
};
use super::item::{BufferRecordId, QueueItem};
use super::notice::{Notice, ReplicaMode};
use super::queue::Queue;
use super::records::{
    Buffer, DEAD_LETTERS, RECORDS, encode_append_record, encode_create_buffer, encode_record_message,
};
use super::request::{BufferRequest, Extension};
use super::sessions::buffers::Lease;
use crate::replica::instance::{ProposalOrigin, Replica};

/// Milliseconds between two renewals of a lease. An unrenewed lease ends after `LEASE_MS`, or `LEASE_OF_DOWN_MS` if its
/// owner is down.
const RENEW_MS: u64 = 500;
const LEASE_MS: u64 = 3_000;
const LEASE_OF_DOWN_MS: u64 = 1_500;
/// Milliseconds for which only the preferred node may acquire a buffer's free lease.
const PREFERENCE_MS: u64 = 200;
/// Milliseconds after which a poll is answered without records: `NEWS_MS` if the status has changed, otherwise `POLL_MS`.
const NEWS_MS: u64 = 50;
const POLL_MS: u64 = 1_000;
/// Maximum bytes of one read, which its last record may exceed. `RECORD_BYTES` is the consumer's memory overhead per record.
const READ_BYTES: u64 = 2 << 20;
const RECORD_BYTES: u64 = 256;
const LETTERS_MAX: usize = 1_000;
const SURVEY_MAX: usize = 20_000;
/// Minimum number of bytes by which dead letters may exceed their limit before the buffer refuses all records.
const EXCESS_BYTES_MIN: u64 = 64 << 20;

#[derive(Default)]
pub(super) struct BufferConsumers {
    all: BTreeMap<Arc<str>, BufferConsumer>,
    /// A generation number that changes whenever queue positions may refer to other records than before.
    history: u64,
    /// The ids of the full buffers, as they were last reported to the shards.
    full: Option<BTreeSet<Arc<str>>>,
    /// Disk reads in progress, by ticket: the query number, and the answer that still lacks the record bytes.
    loads: BTreeMap<u64, (u64, BufferReadResult)>,
    answers: Vec<(u64, BufferAnswer)>,
    /// True if a read or a lease claim has begun after the Raft group's last turn, so that the group has to run again.
    pub needs_turn: bool,
}

struct BufferConsumer {
    buffer: Arc<Buffer>,
    poll: BufferPoll,
    /// The query number and the arrival time of `poll`, until it is answered.
    waiting: Option<(u64, u64)>,
    reported: BufferStatus,
    /// The lease as it was last seen, and the time since which it has been unchanged.
    watched: Option<(Lease, u64)>,
    is_claiming: bool,
}

impl BufferConsumers {
    pub fn new(seed: u64) -> BufferConsumers {
        BufferConsumers { history: seed, ..BufferConsumers::default() }
    }

    /// Invalidates all cursors and running reads. Otherwise a running read could mistake a moved record for a lost record.
    pub fn invalidate_cursors(&mut self) {
        self.history = self.history.wrapping_add(1);
        let loads = std::mem::take(&mut self.loads).into_values();
        self.answers.extend(loads.map(|(query, reading)| {
            (query, BufferAnswer::Read(BufferReadResult { status: reading.status, ..BufferReadResult::default() }))
        }));
    }

    pub fn on_proposal_applied(&mut self, tag: &ProposalOrigin) {
        match tag {
            ProposalOrigin::Claim(id) => {
                self.all.get_mut(id).into_iter().for_each(|consumer| consumer.is_claiming = false)
            }
            ProposalOrigin::Buffer { query, count } => self.answers.push((*query, BufferAnswer::Applied(*count))),
            _ => {}
        }
    }

    pub fn on_blobs_loaded(&mut self, ticket: u64, contents: &BlobContents) {
        let Some((query, mut reading)) = self.loads.remove(&ticket) else { return };
        let unwrap = |bytes: &Bytes| {
            let message = mqtt::message::decode(bytes).ok()?;
            Some((message.created, bytes.slice_ref(message.payload)))
        };
        reading
            .records
            .iter_mut()
            .zip(contents)
            .for_each(|((_, record), bytes)| *record = bytes.as_ref().and_then(unwrap));
        self.answers.push((query, BufferAnswer::Read(reading)));
    }
}

impl Replica {
    /// Starts a query about a sink buffer. [`Replica::take_buffer_answers`] later returns the answer under the number
    /// `query`.
    pub fn query_buffer(&mut self, query: u64, what: BufferQuery, now: Now) {
        let mut requests = Vec::new();
        let count = match what {
            BufferQuery::Poll(buffer, poll) => return self.begin_poll(query, buffer, poll, now),
            BufferQuery::Survey(buffer, from) => return self.answer_survey_query(query, &buffer, from),
            BufferQuery::Close(buffer) => {
                let waiting = self.consumers.all.remove(&buffer.id).and_then(|consumer| consumer.waiting);
                self.consumers.answers.extend(waiting.map(|(poll, _)| (poll, BufferAnswer::Unavailable)));
                if self.mode == ReplicaMode::Ready && self.inspect_buffer(&buffer).0.is_owner {
                    Extension::Buffer(&buffer.id, BufferRequest::Release).encode_into(&mut requests);
                }
                0
            }
            BufferQuery::Finish(buffer, marks, letters) => {
                self.encode_finish_records(&buffer, marks, &letters, &mut requests)
            }
            BufferQuery::Delete(is_wanted) => self.encode_buffer_deletions(is_wanted, &mut requests),
            BufferQuery::DeadLetters(buffer, what) => {
                let status = self.inspect_buffer(&buffer).0;
                let has_them = status.is_reporter || matches!(what, DeadLetterQuery::Beyond { .. });
                let slot = self.sessions().find_buffer(&buffer.dead_id).filter(|_| has_them);
                let Some(slot) = slot else {
                    return self.consumers.answers.push((query, BufferAnswer::Applied(0)));
                };
                let queue = self.sessions().table[slot].queue();
                if let Some(items) = letters_to_read(&queue, what) {
                    return self.read_buffer_records(
                        query,
                        slot,
                        &items,
                        BufferReadResult { status, ..BufferReadResult::default() },
                    );
                }
                let (count, before) = match what {
                    DeadLetterQuery::Trim(bytes_max) => dead_letters_to_trim(&queue, bytes_max),
                    _ => (queue.len(), queue.next),
                };
                let to = (what == DeadLetterQuery::Resend).then_some(&*buffer.id);
                Extension::Buffer(&buffer.dead_id, BufferRequest::Move { before, to }).encode_into(&mut requests);
                count
            }
        };
        if requests.is_empty() {
            self.consumers.answers.push((query, BufferAnswer::Applied(0)));
        } else if self.sessions().supports_extensions() {
            self.group.propose(ProposalOrigin::Buffer { query, count }, requests);
        } else {
            self.consumers.answers.push((query, BufferAnswer::Unavailable));
        }
    }

    pub fn take_buffer_answers(&mut self) -> Vec<(u64, BufferAnswer)> {
        std::mem::take(&mut self.consumers.answers)
    }

    fn answer_survey_query(&mut self, query: u64, buffer: &Buffer, from: u64) {
        let (status, session) = self.inspect_buffer(buffer);
        let (mut reading, mut items) = (BufferReadResult { status, ..BufferReadResult::default() }, Vec::new());
        if let Some((slot, _)) = session {
            let queue = self.sessions().table[slot].queue();
            let first = || queue.iter(0).take(SURVEY_MAX);
            reading.marks = first().map(|item| item.record_id()).collect();
            items = take_within_bytes(first().filter(|item| item.position >= from), READ_BYTES);
        }
        self.read_buffer_records(query, session.map_or(0, |(slot, _)| slot), &items, reading);
    }

    fn encode_finish_records(
        &self,
        buffer: &Buffer,
        mut marks: Vec<BufferRecordId>,
        letters: &[(Epoch, Vec<u8>)],
        out: &mut Vec<u8>,
    ) -> u64 {
        if self.sessions().find_buffer(&buffer.id).is_none() {
            return 0;
        }
        if !letters.is_empty() {
            encode_create_buffer(out, &buffer.dead_id);
        }
        for (created, bytes) in letters {
            let mut message = Vec::new();
            encode_record_message(&mut message, *created, &[bytes]);
            encode_append_record(out, &buffer.dead_id, &message);
        }
        let count = marks.len() as u64;
        marks.sort_unstable();
        Extension::Buffer(&buffer.id, BufferRequest::Take(marks)).encode_into(out);
        count
    }

    fn encode_buffer_deletions(&self, is_wanted: impl Fn(&str) -> bool, out: &mut Vec<u8>) -> u64 {
        let sessions = self.sessions().buffers.iter().map(|slot| &self.sessions().table[*slot]);
        let mut count = 0;
        for session in sessions {
            if session.id.strip_prefix(RECORDS).or(session.id.strip_prefix(DEAD_LETTERS)).is_some_and(&is_wanted) {
                Extension::Buffer(&session.id, BufferRequest::Delete).encode_into(out);
                count += session.queue().len();
            }
        }
        count
    }

    fn begin_poll(&mut self, query: u64, buffer: Arc<Buffer>, poll: BufferPoll, now: Now) {
        let (waiting, reported, watched, is_claiming) = Default::default();
        let entry = self.consumers.all.entry(buffer.id.clone());
        let consumer = entry.or_insert(BufferConsumer { buffer, poll, waiting, reported, watched, is_claiming });
        consumer.poll = poll;
        let replaced = consumer.waiting.replace((query, now.at));
        self.consumers.answers.extend(replaced.map(|(poll, _)| (poll, BufferAnswer::Unavailable)));
    }

    /// Answers the polls that are due, and tells the shards which buffers are full.
    pub(super) fn serve_consumers(&mut self, now: Now) {
        let (mut all, mut full) = (std::mem::take(&mut self.consumers.all), BTreeSet::new());
        self.consumers.needs_turn = false;
        for consumer in all.values_mut() {
            let (status, session) = self.inspect_buffer(&consumer.buffer);
            if is_full(&status, &consumer.poll) {
                full.insert(consumer.buffer.id.clone());
            }
            // Report full dead letters like a full buffer, so that the shards ask their observers about each PUBLISH.
            if status.letter_bytes >= consumer.poll.letter_bytes_max {
                full.insert(consumer.buffer.dead_id.clone());
            }
            let session = session.filter(|_| self.sessions().supports_extensions());
            match session.filter(|_| self.mode == ReplicaMode::Ready) {
                // A consumer that has stopped polling loses its lease.
                Some(_) if consumer.waiting.is_none() => {}
                Some((_, lease)) => self.renew_or_acquire_lease(consumer, lease, status, now),
                None => consumer.watched = None,
            }
            self.answer_poll(consumer, status, session.filter(|_| status.is_owner), now);
        }
        self.consumers.all = all;
        if self.consumers.full.as_ref() != Some(&full) {
            self.group.machine_mut().notify_all_shards(|| Notice::FullBuffers(full.clone()));
            self.consumers.full = Some(full);
        }
    }

    /// Returns the status of a buffer, with the slot and the lease of the session that stores its records.
    fn inspect_buffer(&self, buffer: &Buffer) -> (BufferStatus, Option<(u32, Lease)>) {
        let sessions = self.sessions();
        let Some(slot) = sessions.find_buffer(&buffer.id) else {
            return (BufferStatus { is_absent: self.mode != ReplicaMode::Waiting, ..BufferStatus::default() }, None);
        };
        let (lease, queue) = (Lease::from_session(&sessions.table[slot]), sessions.table[slot].queue());
        let dead = sessions.find_buffer(&buffer.dead_id).map(|slot| sessions.table[slot].queue());
        let status = BufferStatus {
            is_absent: false,
            // Until a restarted node has caught up with the Raft log, it may show a lease that ended long ago.
            is_owner: lease.owner == Some(self.node) && self.group.has_caught_up_since_start(),
            is_reporter: lease.owner == Some(self.node)
                || (lease.owner.is_none_or(|owner| !self.running.contains(&owner))
                    && self.is_preferred_for(&buffer.id)),
            is_owner_failing: lease.is_failing,
            records: queue.len(),
            dead_letters: dead.as_ref().map_or(0, |dead| dead.len()),
            bytes: queue.bytes(),
            letter_bytes: dead.as_ref().map_or(0, |dead| dead.bytes()),
            first_letter: dead.and_then(|dead| dead.iter(0).next()).map(|item| item.record_id()),
            oldest: queue.iter(0).find_map(|item| Some(Epoch(item.stored?.created))),
        };
        (status, Some((slot, lease)))
    }

    /// Renews this node's lease of a buffer, or takes over a lease that has ended. An empty buffer causes no Raft log
    /// entries.
    fn renew_or_acquire_lease(&mut self, consumer: &mut BufferConsumer, lease: Lease, status: BufferStatus, now: Now) {
        let (id, reaches_sink) = (&consumer.buffer.id, consumer.poll.reaches_sink);
        let is_failing = reaches_sink == Some(false);
        let wait = match lease.owner {
            _ if status.is_owner && lease.is_failing != is_failing => 0,
            Some(owner) if !status.is_owner && !self.running.contains(&owner) => LEASE_OF_DOWN_MS,
            // Keep the lease owner's renewal timer running while the buffer is empty, because other nodes may already see
            // records that the owner does not see yet.
            Some(_) if status.is_owner => {
                if status.records > 0 {
                    RENEW_MS
                } else {
                    u64::MAX
                }
            }
            Some(_) if status.records == 0 => return consumer.watched = None,
            Some(_) if lease.is_failing && reaches_sink == Some(true) => 0,
            Some(_) => LEASE_MS,
            None if self.is_preferred_for(id) => 0,
            None => PREFERENCE_MS,
        };
        consumer.watched.take_if(|(watched, _)| *watched != lease);
        let (_, since) = *consumer.watched.get_or_insert((lease, now.at));
        if now.at.saturating_sub(since) >= wait && !std::mem::replace(&mut consumer.is_claiming, true) {
            let mut request = Vec::new();
            Extension::Buffer(id, BufferRequest::Claim { renewed: lease.renewed, is_failing })
                .encode_into(&mut request);
            self.group.propose(ProposalOrigin::Claim(id.clone()), request);
            self.consumers.needs_turn = true;
        }
    }

    /// True if rendezvous hashing assigns the buffer to this node. Without it, the Raft leader would win every lease.
    fn is_preferred_for(&self, id: &str) -> bool {
        let rank = |node: &NodeKey| {
            let mut bytes = Vec::new();
            codec::put(&mut bytes, &(id, node));
            Blob::new(0, &bytes).sum
        };
        self.running.iter().all(|other| rank(other) < rank(&self.node))
    }

    fn answer_poll(
        &mut self,
        consumer: &mut BufferConsumer,
        status: BufferStatus,
        own: Option<(u32, Lease)>,
        now: Now,
    ) {
        let Some((query, since)) = consumer.waiting else { return };
        let (mut reading, mut items) = (BufferReadResult { status, ..BufferReadResult::default() }, Vec::new());
        if let Some((slot, lease)) = own {
            let tenure = (self.consumers.history, lease.since);
            let cursor = consumer.poll.cursor.filter(|cursor| cursor.tenure == tenure);
            let (queue, first) = (self.sessions().table[slot].queue(), cursor.map_or(0, |cursor| cursor.position));
            items = take_within_bytes(queue.iter_from_position(first), consumer.poll.room.min(READ_BYTES));
            let position = items.last().map_or(first, |last| last.position + 1);
            (reading.cursor, reading.is_sequel) = (Some(BufferCursor { tenure, position }), cursor.is_some());
        }
        let has_ended = consumer.poll.cursor.is_some() && !reading.is_sequel;
        let due = since + if status == consumer.reported { POLL_MS } else { NEWS_MS };
        // Without a Raft log this function is not called again, so answer now.
        if !items.is_empty() || has_ended || now.at >= due || self.mode == ReplicaMode::Off {
            (consumer.waiting, consumer.reported) = (None, status);
            self.read_buffer_records(query, own.map_or(0, |(slot, _)| slot), &items, reading);
        }
    }

    /// Reads the records of these items from disk, and then answers the query.
    fn read_buffer_records(&mut self, query: u64, slot: u32, items: &[QueueItem], mut reading: BufferReadResult) {
        if items.is_empty() {
            return self.consumers.answers.push((query, BufferAnswer::Read(reading)));
        }
        let blobs;
        (reading.records, blobs) =
            items.iter().filter_map(|item| Some(((item.record_id(), None), item.stored?.blob))).unzip();
        self.consumers.loads.insert(self.group.load_blobs(Some(slot), blobs), (query, reading));
        self.consumers.needs_turn = true;
    }
}

/// True if a buffer refuses all new records, whatever their keys.
fn is_full(status: &BufferStatus, &BufferPoll { bytes_max, letter_bytes_max, .. }: &BufferPoll) -> bool {
    // Dead letters may exceed their limit, because queued records of a refused key may still fail. Beyond this margin, only
    // records with new keys can be the cause.
    let excess_max = bytes_max.saturating_mul(2).max(EXCESS_BYTES_MIN);
    status.bytes >= bytes_max || status.letter_bytes >= letter_bytes_max.saturating_add(excess_max)
}

/// Returns the dead letters that a query has to read; `None` if the query makes a change instead.
fn letters_to_read(letters: &Queue, what: DeadLetterQuery) -> Option<Vec<QueueItem>> {
    match what {
        DeadLetterQuery::List { skip, limit } => {
            let end = (letters.len() as usize).saturating_sub(skip);
            let count = limit.min(LETTERS_MAX).min(end);
            let page: Vec<_> = letters.iter(end - count).take(count).collect();
            Some(take_within_bytes(page.into_iter().rev(), READ_BYTES))
        }
        DeadLetterQuery::Beyond { from: Some(position), .. } => {
            Some(take_within_bytes(letters.iter_from_position(position), READ_BYTES))
        }
        DeadLetterQuery::Beyond { bytes_max, from: None } => {
            let mut bytes = 0;
            let is_below = |item: &QueueItem| {
                bytes += item.bytes();
                bytes < bytes_max
            };
            Some(take_within_bytes(letters.iter(0).skip_while(is_below), READ_BYTES))
        }
        DeadLetterQuery::Resend | DeadLetterQuery::Delete | DeadLetterQuery::Trim(_) => None,
    }
}

/// Returns the number of dead letters that [`DeadLetterQuery::Trim`] deletes, and the position after the last of them.
fn dead_letters_to_trim(letters: &Queue, bytes_max: u64) -> (u64, u64) {
    let (mut bytes, mut count, mut before) = (letters.bytes(), 0, 0);
    for item in letters.iter(0) {
        if bytes <= bytes_max || count + 1 == letters.len() {
            break;
        }
        (bytes, count, before) = (bytes.saturating_sub(item.bytes()), count + 1, item.position + 1);
    }
    (count, before)
}

/// Takes items from the front until their records fill `room` bytes of memory.
fn take_within_bytes(mut items: impl Iterator<Item = QueueItem>, mut room: u64) -> Vec<QueueItem> {
    let next =
        || (room > 0).then(|| items.next())?.inspect(|item| room = room.saturating_sub(item.bytes() + RECORD_BYTES));
    std::iter::from_fn(next).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_letters_fill_a_buffer_for_all_keys_only_at_their_ceiling() {
        const MB: u64 = 1 << 20;
        for (bytes_max, letter_bytes_max, ceiling) in [(MB, 2 * MB, 66 * MB), (100 * MB, MB, 201 * MB)] {
            let poll = BufferPoll { bytes_max, letter_bytes_max, ..BufferPoll::default() };
            let with = |letter_bytes| BufferStatus { bytes: bytes_max - 1, letter_bytes, ..BufferStatus::default() };
            assert_eq!([ceiling - 1, ceiling].map(|bytes| is_full(&with(bytes), &poll)), [false, true]);
        }
    }
}
