//! The sink buffers in the Raft log, as one node uses them: leases, reads and limits (decisions/rules.md#buffers-in-the-raft-log).

mod leases;
mod remote;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{BlobContents, Bytes, NodeKey, Now};
use model::SessionGroup;
use model::routing::groups::stable_hash;
use model::timing::replica::{NEWS_MS, POLL_MS};
use mqtt::Epoch;

use crate::buffer_query::{
    BufferAnswer, BufferCursor, BufferOperation, BufferPoll, BufferQuery, BufferReadResult, BufferSelector, BufferSize,
    BufferSizes, BufferStatus, DeadLetterQuery,
};
use crate::declared::queries::DeclaredReads;
use crate::instance::{ProposalOrigin, Replica};
use crate::kind::Kind;
use crate::notice::{Notice, ReplicaMode};
use crate::queues::item::{BufferRecordId, QueueItem};
use crate::queues::queue::Queue;
use crate::records::{
    Buffer, DEAD_LETTERS, RECORDS, encode_append_record, encode_create_buffer, encode_record_message,
};
use crate::request::{BufferRequest, Extension};
use crate::sessions::buffers::Lease;

/// Maximum bytes of one read, which its last record may exceed. `RECORD_BYTES` is the consumer's memory overhead per record.
const READ_BYTES: u64 = 2 << 20;
const RECORD_BYTES: u64 = 256;
const LETTERS_MAX: usize = 1_000;
/// Maximum number of records that [`BufferOperation::Survey`] lists in the undivided group, and in one subgroup.
const SURVEY_MAX: usize = 20_000;
const SURVEY_OF_SUBGROUP_MAX: usize = 4_000;
/// Minimum number of bytes by which dead letters may exceed their limit before the buffer refuses all records.
const EXCESS_BYTES_MIN: u64 = 64 << 20;

#[derive(Default)]
pub(crate) struct BufferConsumers {
    all: BTreeMap<Arc<str>, BufferConsumer>,
    /// A generation number that changes whenever queue positions may refer to other records than before.
    history: u64,
    /// The ids of the full buffers, as they were last reported to the shards.
    full: Option<BTreeSet<Arc<str>>>,
    /// Disk reads in progress, by ticket: the asker, and the answer that still lacks the record bytes.
    loads: BTreeMap<u64, (Asker, BufferReadResult)>,
    pub declared: DeclaredReads,
    pub answers: Vec<(u64, BufferAnswer)>,
    /// True if a read or a lease claim has begun after the Raft group's last turn, so that the group has to run again.
    pub needs_turn: bool,
    /// The sizes of the buffers in this subgroup; `None` until the node knows them.
    pub sizes: Option<BufferSizes>,
    /// The index of the entry after which `sizes` was computed.
    measured_at: Option<u64>,
    /// True if sizes or limits have changed since the last [`share_buffer_sizes`].
    has_news: bool,
    /// The ids of the buffers that are full if all subgroups are added up. Only the first subgroup sets this field.
    full_in_sum: BTreeSet<Arc<str>>,
    /// The id hashes of the buffers for which the first subgroup still has records from before the division; `None` if unknown.
    inherited_in_first: Option<Vec<u64>>,
    /// The queries that this guest has sent to its upstream, by their numbers in the frames.
    forwarded: BTreeMap<u64, ForwardedQuery>,
    last_forwarded: u64,
    read_for_guests: Vec<(Asker, BufferReadResult)>,
}

/// The sender of a read request: a query of this node, by its number, or a guest.
#[derive(Clone, Copy)]
pub(crate) enum Asker {
    Own(u64),
    Guest { node: NodeKey, number: u64, needs_keys_only: bool },
}

struct ForwardedQuery {
    query: u64,
    until: u64,
    status: BufferStatus,
    /// The buffers to delete, if the query asks for the list of all buffers.
    is_wanted: Option<BufferSelector>,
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
        BufferConsumers { history: seed, last_forwarded: seed, ..BufferConsumers::default() }
    }

    /// Invalidates all cursors and running reads. Otherwise a running read could mistake a moved record for a lost record.
    pub fn invalidate_cursors(&mut self) {
        self.history = self.history.wrapping_add(1);
        self.measured_at = None;
        // A guest gives up by itself.
        let own = self
            .declared
            .take_askers()
            .into_iter()
            .filter_map(|it| if let Asker::Own(own) = it { Some(own) } else { None });
        self.answers.extend(own.map(|query| (query, BufferAnswer::Unavailable)));
        for (asker, reading) in std::mem::take(&mut self.loads).into_values() {
            self.answer_read(asker, BufferReadResult { status: reading.status, ..BufferReadResult::default() });
        }
    }

    /// Takes the sizes that the upstream of a guest has sent, or that a replica has computed.
    pub fn set_sizes(&mut self, sizes: BufferSizes) {
        self.has_news |= self.sizes.as_ref() != Some(&sizes);
        self.sizes = Some(sizes);
    }

    /// True if the first subgroup is known to have no records of this buffer from before the division.
    fn is_drained_in_first(&self, id: &str) -> bool {
        self.inherited_in_first.as_ref().is_some_and(|all| !all.contains(&stable_hash(id.as_bytes())))
    }

    fn answer_read(&mut self, asker: Asker, reading: BufferReadResult) {
        match asker {
            Asker::Own(query) => self.answers.push((query, BufferAnswer::Read(reading))),
            Asker::Guest { .. } => self.read_for_guests.push((asker, reading)),
        }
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
        let Some((asker, mut reading)) = self.loads.remove(&ticket) else { return };
        let unwrap = |bytes: &Bytes| {
            let message = mqtt::message::decode(bytes).ok()?;
            Some((message.created, bytes.slice_ref(message.payload)))
        };
        reading
            .records
            .iter_mut()
            .zip(contents)
            .for_each(|((_, record), bytes)| *record = bytes.as_ref().and_then(unwrap));
        self.answer_read(asker, reading);
    }
}

impl Replica {
    /// Starts a query about a sink buffer. [`Replica::take_buffer_answers`] later returns the answer under the number
    /// `query`.
    pub fn query_buffer(&mut self, query: u64, what: BufferQuery, now: Now) {
        let mut requests = Vec::new();
        let count = match what.operation {
            BufferOperation::Poll(buffer, poll) => return self.begin_poll(query, buffer, poll, now),
            BufferOperation::Declared(what) => return self.query_declared(Asker::Own(query), what, now),
            BufferOperation::Close(buffer) => {
                self.consumers.has_news = true;
                let waiting = self.consumers.all.remove(&buffer.id).and_then(|consumer| consumer.waiting);
                self.consumers.answers.extend(waiting.map(|(poll, _)| (poll, BufferAnswer::Unavailable)));
                if self.mode == ReplicaMode::Ready && self.inspect_buffer(&buffer).0.is_owner {
                    Extension::Buffer(&buffer.id, BufferRequest::Release).encode_into(&mut requests);
                }
                0
            }
            BufferOperation::Finish(buffer, marks, letters) => {
                self.encode_finish_records(&buffer, marks, &letters, &mut requests)
            }
            operation if self.is_guest() => return self.forward_buffer_query(query, operation, now),
            BufferOperation::Survey(buffer, from) => return self.answer_survey_query(Asker::Own(query), &buffer, from),
            BufferOperation::List => return self.consumers.answers.push((query, list_names(self.buffer_sessions()))),
            BufferOperation::Delete(is_wanted) => encode_deletions(self.buffer_sessions(), &*is_wanted, &mut requests),
            BufferOperation::DeadLetters(buffer, what) => {
                let Some(count) = self.query_dead_letters(Asker::Own(query), &buffer, what, &mut requests) else {
                    return;
                };
                count
            }
        };
        self.propose_buffer_change(query, count, requests);
    }

    /// Answers all open queries, because this replica ends.
    pub(crate) fn abandon_buffer_queries(&mut self) -> Vec<(u64, BufferAnswer)> {
        self.consumers.invalidate_cursors();
        let polls = self.consumers.all.values_mut().filter_map(|consumer| Some(consumer.waiting.take()?.0));
        let forwarded = std::mem::take(&mut self.consumers.forwarded).into_values().map(|asked| asked.query);
        let proposed = self.group.unconfirmed_proposals().filter_map(|(tag, _)| match tag {
            ProposalOrigin::Buffer { query, .. } | ProposalOrigin::Declared(query) => Some(*query),
            _ => None,
        });
        let open = polls.chain(forwarded).chain(proposed);
        self.consumers.answers.extend(open.map(|query| (query, BufferAnswer::Unavailable)));
        self.take_buffer_answers()
    }

    fn propose_buffer_change(&mut self, query: u64, count: u64, requests: Vec<u8>) {
        if requests.is_empty() {
            self.consumers.answers.push((query, BufferAnswer::Applied(0)));
        } else if self.has_log() {
            self.group.propose(ProposalOrigin::Buffer { query, count }, requests);
        } else {
            self.consumers.answers.push((query, BufferAnswer::Unavailable));
        }
    }

    /// Reads dead letters and returns `None`, or encodes a change and returns the number of the affected dead letters.
    fn query_dead_letters(
        &mut self,
        asker: Asker,
        buffer: &Buffer,
        what: DeadLetterQuery,
        out: &mut Vec<u8>,
    ) -> Option<u64> {
        let reading = BufferReadResult { status: self.inspect_buffer(buffer).0, ..BufferReadResult::default() };
        let has_them = reading.status.is_reporter || matches!(what, DeadLetterQuery::Beyond { .. });
        let Some(slot) = self.sessions().find_buffer(&buffer.dead_id).filter(|_| has_them) else { return Some(0) };
        let queue = self.sessions().table[slot].queue();
        if let Some(items) = letters_to_read(&queue, what) {
            self.read_buffer_records(asker, slot, &items, reading);
            return None;
        }
        let (count, before) = match what {
            DeadLetterQuery::Trim(bytes_max) => dead_letters_to_trim(&queue, bytes_max),
            _ => (queue.len(), queue.next),
        };
        let to = (what == DeadLetterQuery::Resend).then_some(&*buffer.id);
        Extension::Buffer(&buffer.dead_id, BufferRequest::Move { before, to }).encode_into(out);
        Some(count)
    }

    pub fn take_buffer_answers(&mut self) -> Vec<(u64, BufferAnswer)> {
        std::mem::take(&mut self.consumers.answers)
    }

    fn answer_survey_query(&mut self, asker: Asker, buffer: &Buffer, from: u64) {
        let (status, session) = self.inspect_buffer(buffer);
        let (mut reading, mut items) = (BufferReadResult { status, ..BufferReadResult::default() }, Vec::new());
        if let Some((slot, _)) = session {
            let queue = self.sessions().table[slot].queue();
            let count = if self.sessions().group.is_subgroup() { SURVEY_OF_SUBGROUP_MAX } else { SURVEY_MAX };
            let first = || queue.iter(0).take(count);
            reading.marks = first().map(|item| item.record_id()).collect();
            items = take_within_bytes(first().filter(|item| item.position >= from), READ_BYTES);
        }
        self.read_buffer_records(asker, session.map_or(0, |(slot, _)| slot), &items, reading);
    }

    fn encode_finish_records(
        &self,
        buffer: &Buffer,
        mut marks: Vec<BufferRecordId>,
        letters: &[(Epoch, Vec<u8>)],
        out: &mut Vec<u8>,
    ) -> u64 {
        // A node that has just lost its replica still reports the records that it has sent.
        if self.inspect_buffer(buffer).1.is_none() && (!self.is_guest() || self.inspect_buffer(buffer).0.is_absent) {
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

    /// The ids of the sessions that store records and dead letters, each with the length of its queue.
    fn buffer_sessions(&self) -> impl Iterator<Item = (&str, u64)> {
        let sessions = self.sessions().buffers.iter().map(|slot| &self.sessions().table[*slot]);
        sessions
            .filter(|session| buffer_name(&session.id).is_some())
            .map(|session| (&*session.id, session.queue().len()))
    }

    fn measure_buffers(&mut self) {
        let applied = self.group.applied_index();
        let is_between_entries = self.group.partly_applied_index().is_none();
        if applied == 0 || !is_between_entries || self.consumers.measured_at.replace(applied) == Some(applied) {
            return;
        }
        let sessions = self.sessions().buffers.iter().map(|slot| &self.sessions().table[*slot]);
        let sizes = sessions.filter(|session| buffer_name(&session.id).is_some()).map(|session| {
            let queue = session.queue();
            BufferSize {
                id_hash: stable_hash(session.id.as_bytes()),
                count: queue.len(),
                bytes: queue.bytes(),
                first: (session.kind() == Kind::DeadLetters).then(|| Some(queue.iter(0).next()?.record_id())).flatten(),
                has_inherited: Lease::from_session(session).has_inherited(session),
            }
        });
        let sizes = BufferSizes::new(sizes.collect());
        self.consumers.set_sizes(sizes);
    }

    fn begin_poll(&mut self, query: u64, buffer: Arc<Buffer>, poll: BufferPoll, now: Now) {
        let (waiting, reported, watched, is_claiming) = Default::default();
        let limits = |poll: BufferPoll| (poll.bytes_max, poll.letter_bytes_max);
        self.consumers.has_news |= self.consumers.all.get(&buffer.id).map(|it| limits(it.poll)) != Some(limits(poll));
        let entry = self.consumers.all.entry(buffer.id.clone());
        let consumer = entry.or_insert(BufferConsumer { buffer, poll, waiting, reported, watched, is_claiming });
        consumer.poll = poll;
        let replaced = consumer.waiting.replace((query, now.at));
        self.consumers.answers.extend(replaced.map(|(poll, _)| (poll, BufferAnswer::Unavailable)));
    }

    /// Answers the polls that are due, and tells the shards which buffers are full.
    pub(crate) fn serve_consumers(&mut self, now: Now) {
        let (mut all, mut full) = (std::mem::take(&mut self.consumers.all), BTreeSet::new());
        self.consumers.needs_turn = false;
        self.serve_waiting_reads(now);
        let group = self.sessions().group;
        if group.is_subgroup() {
            self.exchange_buffer_frames(now);
            if !self.is_guest() {
                self.measure_buffers();
            }
        }
        for consumer in all.values_mut() {
            let (status, session) = self.inspect_buffer(&consumer.buffer);
            if !group.is_subgroup() {
                full.extend(consumer.full_ids(&status));
            }
            match session.filter(|_| self.mode == ReplicaMode::Ready) {
                // A consumer that has stopped polling loses its lease.
                Some(_) if consumer.waiting.is_none() => {}
                Some((_, lease)) => self.renew_or_acquire_lease(consumer, lease, status, now),
                None => consumer.watched = None,
            }
            self.answer_poll(consumer, status, session.filter(|_| status.is_owner), now);
        }
        self.consumers.all = all;
        if group == SessionGroup::FIRST {
            full.clone_from(&self.consumers.full_in_sum);
        } else if group.is_subgroup() {
            return;
        }
        if self.consumers.full.as_ref() != Some(&full) {
            self.group.machine_mut().notify_all_shards(|| Notice::FullBuffers(full.clone()));
            self.consumers.full = Some(full);
        }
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
        // A guest sends no records to the sink, so a change of their number need not wake its consumer.
        let shown = |it: BufferStatus| {
            if self.is_guest() { BufferStatus { records: it.records.min(1), bytes: 0, ..it } } else { it }
        };
        let due = since + if shown(status) == shown(consumer.reported) { POLL_MS } else { NEWS_MS };
        // Without a Raft log this function is not called again, so answer now.
        if !items.is_empty() || has_ended || now.at >= due || self.mode == ReplicaMode::Off {
            (consumer.waiting, consumer.reported) = (None, status);
            self.read_buffer_records(Asker::Own(query), own.map_or(0, |(slot, _)| slot), &items, reading);
        }
    }

    /// Reads the records of these items from disk, and then answers the query.
    fn read_buffer_records(&mut self, asker: Asker, slot: u32, items: &[QueueItem], mut reading: BufferReadResult) {
        if items.is_empty() {
            return self.consumers.answer_read(asker, reading);
        }
        let blobs;
        (reading.records, blobs) =
            items.iter().filter_map(|item| Some(((item.record_id(), None), item.stored?.blob))).unzip();
        self.consumers.loads.insert(self.group.load_blobs(Some(slot), blobs), (asker, reading));
        self.consumers.needs_turn = true;
    }
}

impl BufferConsumer {
    /// The ids for [`Notice::FullBuffers`]. Full dead letters are listed like a full buffer, so that the shards ask their
    /// observers about each PUBLISH.
    fn full_ids(&self, status: &BufferStatus) -> impl Iterator<Item = Arc<str>> {
        let records = is_full(status, &self.poll).then(|| self.buffer.id.clone());
        records
            .into_iter()
            .chain((status.letter_bytes >= self.poll.letter_bytes_max).then(|| self.buffer.dead_id.clone()))
    }
}

/// Adds up the size of each buffer over all subgroups, and compares the sum with the limit. A twelfth of the limit for each
/// subgroup would refuse one busy key too early. Also tells the subgroups which buffers still have records from before the
/// division.
pub(crate) fn share_buffer_sizes(participants: &mut [Box<Replica>]) {
    debug_assert!(participants.len() == SessionGroup::SUBGROUPS, "a limit applies to the sum over all subgroups");
    let news = participants.iter_mut().map(|participant| std::mem::take(&mut participant.consumers.has_news));
    if news.filter(|has_news| *has_news).count() == 0 {
        return;
    }
    let Some(first) = participants.first() else { return };
    let mut full = BTreeSet::new();
    for consumer in first.consumers.all.values() {
        let subgroups = participants
            .iter()
            .filter_map(|participant| Some(participant.consumers.sizes.as_ref()?.status_of(&consumer.buffer)));
        full.extend(consumer.full_ids(&subgroups.reduce(BufferStatus::merge).unwrap_or_default()));
    }
    let inherited = first.consumers.sizes.as_ref().map(BufferSizes::inherited);
    for participant in
        participants.iter_mut().filter(|participant| participant.consumers.inherited_in_first != inherited)
    {
        participant.consumers.inherited_in_first.clone_from(&inherited);
        participant.consumers.needs_turn = true;
    }
    let first = &mut participants[0].consumers;
    first.needs_turn |= first.full_in_sum != full;
    first.full_in_sum = full;
}

fn buffer_name(id: &str) -> Option<&str> {
    id.strip_prefix(RECORDS).or(id.strip_prefix(DEAD_LETTERS))
}

fn list_names<'a>(sessions: impl Iterator<Item = (&'a str, u64)>) -> BufferAnswer {
    let filled = sessions.filter(|(_, count)| *count > 0);
    BufferAnswer::Names(filled.filter_map(|(id, _)| buffer_name(id)).map(str::to_owned).collect())
}

/// Encodes the deletion of the sessions whose buffers are wanted, and returns the number of their records.
fn encode_deletions<'a>(
    sessions: impl Iterator<Item = (&'a str, u64)>,
    is_wanted: &dyn Fn(&str) -> bool,
    out: &mut Vec<u8>,
) -> u64 {
    sessions.filter(|(id, _)| buffer_name(id).is_some_and(is_wanted)).fold(0, |sum, (id, count)| {
        Extension::Buffer(id, BufferRequest::Delete).encode_into(out);
        sum.saturating_add(count)
    })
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
