//! The buffers of the Raft log, as one node uses them: leases, reads and limits (ADR 0043).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Blob, Bytes, Contents, NodeKey, Now, codec};
use mqtt::Epoch;

use super::buffer_query::{BufferAnswer, BufferQuery, BufferStatus, Cursor, LetterQuery, Poll, Reading};
use super::item::{Item, Mark};
use super::notice::{Mode, Notice};
use super::queue::Queue;
use super::records::{Buffer, DEAD_LETTERS, RECORDS, put_append, put_create, put_message};
use super::replica::{Replica, Tag};
use super::request::{BufferRequest, Extension};
use super::sessions::buffers::Lease;

/// Milliseconds between two renewals of a lease. Without one it ends after the second time, or the third if its owner is down.
const RENEW_MS: u64 = 500;
const LEASE_MS: u64 = 3_000;
const LEASE_OF_DOWN_MS: u64 = 1_500;
/// Milliseconds for which a free lease is left to the preferred node.
const PREFERENCE_MS: u64 = 200;
/// Milliseconds after which a poll is answered without records: if the status has changed, and in any case.
const NEWS_MS: u64 = 50;
const POLL_MS: u64 = 1_000;
/// The bytes from which a read takes no further record, and the memory of a record in its consumer beside its bytes.
const READ_BYTES: u64 = 2 << 20;
const RECORD_BYTES: u64 = 256;
const LETTERS_MAX: usize = 1_000;
const SURVEY_MAX: usize = 20_000;
/// The least number of bytes by which dead letters may pass their limit before the buffer refuses all keys.
const EXCESS_BYTES_MIN: u64 = 64 << 20;

#[derive(Default)]
pub(super) struct Consumers {
    all: BTreeMap<Arc<str>, Consumer>,
    /// Changes when positions may mean other records than before.
    history: u64,
    /// The full buffers, as the shards know them.
    full: Option<BTreeSet<Arc<str>>>,
    /// By their tickets: the number of the query, and its answer without the bytes.
    loads: BTreeMap<u64, (u64, Reading)>,
    answers: Vec<(u64, BufferAnswer)>,
    /// A read or a claim has begun after the turn of the group.
    pub needs_turn: bool,
}

struct Consumer {
    buffer: Arc<Buffer>,
    poll: Poll,
    /// The number and the time of that poll, until it is answered.
    waiting: Option<(u64, u64)>,
    reported: BufferStatus,
    /// The lease, and the time since which it should have been renewed or taken.
    watched: Option<(Lease, u64)>,
    is_claiming: bool,
}

impl Consumers {
    pub fn new(seed: u64) -> Consumers {
        Consumers { history: seed, ..Consumers::default() }
    }

    /// Ends all cursors. A running read could take a record that has moved for a lost one.
    pub fn change_history(&mut self) {
        self.history = self.history.wrapping_add(1);
        let loads = std::mem::take(&mut self.loads).into_values();
        self.answers.extend(loads.map(|(query, reading)| {
            (query, BufferAnswer::Read(Reading { status: reading.status, ..Reading::default() }))
        }));
    }

    pub fn confirm(&mut self, tag: &Tag) {
        match tag {
            Tag::Claim(id) => {
                self.all.get_mut(id).into_iter().for_each(|consumer| consumer.is_claiming = false)
            }
            Tag::Buffer { query, count } => self.answers.push((*query, BufferAnswer::Applied(*count))),
            _ => {}
        }
    }

    pub fn loaded(&mut self, ticket: u64, contents: &Contents) {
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
    /// [`Replica::take_buffer_answers`] has the answer under this number, after some turn.
    pub fn query_buffer(&mut self, query: u64, what: BufferQuery, now: Now) {
        let mut requests = Vec::new();
        let count = match what {
            BufferQuery::Poll(buffer, poll) => return self.begin_poll(query, buffer, poll, now),
            BufferQuery::Survey(buffer, from) => return self.survey(query, &buffer, from),
            BufferQuery::Close(buffer) => {
                let waiting = self.consumers.all.remove(&buffer.id).and_then(|consumer| consumer.waiting);
                self.consumers.answers.extend(waiting.map(|(poll, _)| (poll, BufferAnswer::Unavailable)));
                if self.mode == Mode::Ready && self.inspect(&buffer).0.is_owner {
                    Extension::Buffer(&buffer.id, BufferRequest::Release).put(&mut requests);
                }
                0
            }
            BufferQuery::Finish(buffer, marks, letters) => {
                self.put_finish(&buffer, marks, &letters, &mut requests)
            }
            BufferQuery::Delete(is_wanted) => self.put_deletions(is_wanted, &mut requests),
            BufferQuery::DeadLetters(buffer, what) => {
                let status = self.inspect(&buffer).0;
                let has_them = status.is_reporter || matches!(what, LetterQuery::Beyond { .. });
                let slot = self.sessions().find_buffer(&buffer.dead_id).filter(|_| has_them);
                let Some(slot) = slot else {
                    return self.consumers.answers.push((query, BufferAnswer::Applied(0)));
                };
                let queue = self.sessions().table[slot].queue();
                if let Some(items) = letters_to_read(&queue, what) {
                    return self.read(query, slot, &items, Reading { status, ..Reading::default() });
                }
                let (count, before) = match what {
                    LetterQuery::Trim(bytes_max) => oldest_beyond(&queue, bytes_max),
                    _ => (queue.len(), queue.next),
                };
                let to = (what == LetterQuery::Resend).then_some(&*buffer.id);
                Extension::Buffer(&buffer.dead_id, BufferRequest::Move { before, to }).put(&mut requests);
                count
            }
        };
        if requests.is_empty() {
            self.consumers.answers.push((query, BufferAnswer::Applied(0)));
        } else if self.sessions().has_current_rules() {
            self.group.propose(Tag::Buffer { query, count }, requests);
        } else {
            self.consumers.answers.push((query, BufferAnswer::Unavailable));
        }
    }

    pub fn take_buffer_answers(&mut self) -> Vec<(u64, BufferAnswer)> {
        std::mem::take(&mut self.consumers.answers)
    }

    fn survey(&mut self, query: u64, buffer: &Buffer, from: u64) {
        let (status, session) = self.inspect(buffer);
        let (mut reading, mut items) = (Reading { status, ..Reading::default() }, Vec::new());
        if let Some((slot, _)) = session {
            let queue = self.sessions().table[slot].queue();
            let first = || queue.iter(0).take(SURVEY_MAX);
            reading.marks = first().map(|item| item.mark()).collect();
            items = within(first().filter(|item| item.position >= from), READ_BYTES);
        }
        self.read(query, session.map_or(0, |(slot, _)| slot), &items, reading);
    }

    fn put_finish(
        &self,
        buffer: &Buffer,
        mut marks: Vec<Mark>,
        letters: &[(Epoch, Vec<u8>)],
        out: &mut Vec<u8>,
    ) -> u64 {
        if self.sessions().find_buffer(&buffer.id).is_none() {
            return 0;
        }
        if !letters.is_empty() {
            put_create(out, &buffer.dead_id);
        }
        for (created, bytes) in letters {
            let mut message = Vec::new();
            put_message(&mut message, *created, &[bytes]);
            put_append(out, &buffer.dead_id, &message);
        }
        let count = marks.len() as u64;
        marks.sort_unstable();
        Extension::Buffer(&buffer.id, BufferRequest::Take(marks)).put(out);
        count
    }

    fn put_deletions(&self, is_wanted: impl Fn(&str) -> bool, out: &mut Vec<u8>) -> u64 {
        let sessions = self.sessions().buffers.iter().map(|slot| &self.sessions().table[*slot]);
        let mut count = 0;
        for session in sessions {
            if session
                .id
                .strip_prefix(RECORDS)
                .or(session.id.strip_prefix(DEAD_LETTERS))
                .is_some_and(&is_wanted)
            {
                Extension::Buffer(&session.id, BufferRequest::Delete).put(out);
                count += session.queue().len();
            }
        }
        count
    }

    fn begin_poll(&mut self, query: u64, buffer: Arc<Buffer>, poll: Poll, now: Now) {
        let (waiting, reported, watched, is_claiming) = Default::default();
        let entry = self.consumers.all.entry(buffer.id.clone());
        let consumer = entry.or_insert(Consumer { buffer, poll, waiting, reported, watched, is_claiming });
        consumer.poll = poll;
        let replaced = consumer.waiting.replace((query, now.at));
        self.consumers.answers.extend(replaced.map(|(poll, _)| (poll, BufferAnswer::Unavailable)));
    }

    /// Answers the polls that are due, and tells the shards which buffers are full.
    pub(super) fn serve_consumers(&mut self, now: Now) {
        let (mut all, mut full) = (std::mem::take(&mut self.consumers.all), BTreeSet::new());
        self.consumers.needs_turn = false;
        for consumer in all.values_mut() {
            let (status, session) = self.inspect(&consumer.buffer);
            if is_full(&status, &consumer.poll) {
                full.insert(consumer.buffer.id.clone());
            }
            // This entry has the shards ask their observers before each PUBLISH.
            if status.letter_bytes >= consumer.poll.letter_bytes_max {
                full.insert(consumer.buffer.dead_id.clone());
            }
            let session = session.filter(|_| self.sessions().has_current_rules());
            match session.filter(|_| self.mode == Mode::Ready) {
                // A consumer that has stopped polling loses its lease.
                Some(_) if consumer.waiting.is_none() => {}
                Some((_, lease)) => self.seek_lease(consumer, lease, status, now),
                None => consumer.watched = None,
            }
            self.answer_poll(consumer, status, session.filter(|_| status.is_owner), now);
        }
        self.consumers.all = all;
        if self.consumers.full.as_ref() != Some(&full) {
            self.group.machine_mut().tell_all(|| Notice::FullBuffers(full.clone()));
            self.consumers.full = Some(full);
        }
    }

    /// The status of a buffer, and the slot and the lease of its records.
    fn inspect(&self, buffer: &Buffer) -> (BufferStatus, Option<(u32, Lease)>) {
        let sessions = self.sessions();
        let Some(slot) = sessions.find_buffer(&buffer.id) else {
            return (BufferStatus { is_absent: self.mode != Mode::Waiting, ..BufferStatus::default() }, None);
        };
        let (lease, queue) = (Lease::of(&sessions.table[slot]), sessions.table[slot].queue());
        let dead = sessions.find_buffer(&buffer.dead_id).map(|slot| sessions.table[slot].queue());
        let status = BufferStatus {
            is_absent: false,
            // Before that, the journal may have a lease that has long ended.
            is_owner: lease.owner == Some(self.node) && self.group.has_begun(),
            is_reporter: lease.owner == Some(self.node)
                || (lease.owner.is_none_or(|owner| !self.running.contains(&owner))
                    && self.is_preferred_for(&buffer.id)),
            is_owner_failing: lease.is_failing,
            records: queue.len(),
            dead_letters: dead.as_ref().map_or(0, |dead| dead.len()),
            bytes: queue.bytes(),
            letter_bytes: dead.as_ref().map_or(0, |dead| dead.bytes()),
            first_letter: dead.and_then(|dead| dead.iter(0).next()).map(|item| item.mark()),
            oldest: queue.iter(0).find_map(|item| Some(Epoch(item.stored?.created))),
        };
        (status, Some((slot, lease)))
    }

    /// Renews the lease of this node, or takes one that has ended. An empty buffer costs no entries.
    fn seek_lease(&mut self, consumer: &mut Consumer, lease: Lease, status: BufferStatus, now: Now) {
        let (id, reaches_sink) = (&consumer.buffer.id, consumer.poll.reaches_sink);
        let is_failing = reaches_sink == Some(false);
        let wait = match lease.owner {
            _ if status.is_owner && lease.is_failing != is_failing => 0,
            Some(owner) if !status.is_owner && !self.running.contains(&owner) => LEASE_OF_DOWN_MS,
            // The time of the owner goes on, as others may see records at moments when it sees none.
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
                .put(&mut request);
            self.group.propose(Tag::Claim(id.clone()), request);
            self.consumers.needs_turn = true;
        }
    }

    /// Rendezvous hashing spreads the buffers over the nodes. Otherwise the leader would win each race.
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
        consumer: &mut Consumer,
        status: BufferStatus,
        own: Option<(u32, Lease)>,
        now: Now,
    ) {
        let Some((query, since)) = consumer.waiting else { return };
        let (mut reading, mut items) = (Reading { status, ..Reading::default() }, Vec::new());
        if let Some((slot, lease)) = own {
            let tenure = (self.consumers.history, lease.since);
            let cursor = consumer.poll.cursor.filter(|cursor| cursor.tenure == tenure);
            let (queue, first) =
                (self.sessions().table[slot].queue(), cursor.map_or(0, |cursor| cursor.position));
            items = within(queue.since(first), consumer.poll.room.min(READ_BYTES));
            let position = items.last().map_or(first, |last| last.position + 1);
            (reading.cursor, reading.is_sequel) = (Some(Cursor { tenure, position }), cursor.is_some());
        }
        let has_ended = consumer.poll.cursor.is_some() && !reading.is_sequel;
        let due = since + if status == consumer.reported { POLL_MS } else { NEWS_MS };
        // Without a Raft log there are no further turns.
        if !items.is_empty() || has_ended || now.at >= due || self.mode == Mode::Off {
            (consumer.waiting, consumer.reported) = (None, status);
            self.read(query, own.map_or(0, |(slot, _)| slot), &items, reading);
        }
    }

    /// Answers a query when the records of these items have been read.
    fn read(&mut self, query: u64, slot: u32, items: &[Item], mut reading: Reading) {
        if items.is_empty() {
            return self.consumers.answers.push((query, BufferAnswer::Read(reading)));
        }
        let blobs;
        (reading.records, blobs) =
            items.iter().filter_map(|item| Some(((item.mark(), None), item.stored?.blob))).unzip();
        self.consumers.loads.insert(self.group.load(Some(slot), blobs), (query, reading));
        self.consumers.needs_turn = true;
    }
}

/// True if a buffer takes the records of no key.
fn is_full(status: &BufferStatus, &Poll { bytes_max, letter_bytes_max, .. }: &Poll) -> bool {
    // The backlog of a refused key may still become dead letters. Only ever new keys take them further.
    let excess_max = bytes_max.saturating_mul(2).max(EXCESS_BYTES_MIN);
    status.bytes >= bytes_max || status.letter_bytes >= letter_bytes_max.saturating_add(excess_max)
}

/// `None` if the query is a change.
fn letters_to_read(letters: &Queue, what: LetterQuery) -> Option<Vec<Item>> {
    match what {
        LetterQuery::List { skip, limit } => {
            let end = (letters.len() as usize).saturating_sub(skip);
            let count = limit.min(LETTERS_MAX).min(end);
            let page: Vec<_> = letters.iter(end - count).take(count).collect();
            Some(within(page.into_iter().rev(), READ_BYTES))
        }
        LetterQuery::Beyond { from: Some(position), .. } => Some(within(letters.since(position), READ_BYTES)),
        LetterQuery::Beyond { bytes_max, from: None } => {
            let mut bytes = 0;
            let is_below = |item: &Item| {
                bytes += item.bytes();
                bytes < bytes_max
            };
            Some(within(letters.iter(0).skip_while(is_below), READ_BYTES))
        }
        LetterQuery::Resend | LetterQuery::Delete | LetterQuery::Trim(_) => None,
    }
}

/// The number of dead letters that [`LetterQuery::Trim`] deletes, and the position behind them.
fn oldest_beyond(letters: &Queue, bytes_max: u64) -> (u64, u64) {
    let (mut bytes, mut count, mut before) = (letters.bytes(), 0, 0);
    for item in letters.iter(0) {
        if bytes <= bytes_max || count + 1 == letters.len() {
            break;
        }
        (bytes, count, before) = (bytes.saturating_sub(item.bytes()), count + 1, item.position + 1);
    }
    (count, before)
}

/// The first items, until their records fill so many bytes of memory.
fn within(mut items: impl Iterator<Item = Item>, mut room: u64) -> Vec<Item> {
    let next = || {
        (room > 0)
            .then(|| items.next())?
            .inspect(|item| room = room.saturating_sub(item.bytes() + RECORD_BYTES))
    };
    std::iter::from_fn(next).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_letters_fill_a_buffer_for_all_keys_only_at_their_ceiling() {
        const MB: u64 = 1 << 20;
        for (bytes_max, letter_bytes_max, ceiling) in [(MB, 2 * MB, 66 * MB), (100 * MB, MB, 201 * MB)] {
            let poll = Poll { bytes_max, letter_bytes_max, ..Poll::default() };
            let with =
                |letter_bytes| BufferStatus { bytes: bytes_max - 1, letter_bytes, ..BufferStatus::default() };
            assert_eq!([ceiling - 1, ceiling].map(|bytes| is_full(&with(bytes), &poll)), [false, true]);
        }
    }
}
