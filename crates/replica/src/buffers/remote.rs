//! Queries about buffers that a guest forwards to its upstream, which reads the records for it (decisions/replication.md#twelve-session-groups).

use consensus::codec::{self, Raw};
use consensus::{Bytes, NodeKey, Now};
use model::timing::replica::QUERY_MS;
use mqtt::Epoch;
use serde::{Deserialize, Serialize};
use streams::log::{Answer, Query};

use super::{Asker, ForwardedQuery, encode_deletions, list_names};
use crate::buffer_query::{BufferAnswer, BufferOperation, BufferReadResult, BufferStatus, DeadLetterQuery};
use crate::instance::Replica;
use crate::notice::ReplicaMode;
use crate::queues::item::BufferRecordId;
use crate::records::Buffer;

/// Maximum number of unanswered queries of a guest, and of the disk reads at which an upstream ignores further queries.
const OPEN_MAX: usize = 4_096;
/// A guest only needs the order key of a dead letter, which is within this many bytes at its start.
const KEY_BYTES: usize = 32;

#[derive(Serialize, Deserialize)]
enum BufferFrame<'a> {
    Survey {
        id: &'a str,
        from: u64,
    },
    Beyond {
        dead_id: &'a str,
        bytes_max: u64,
        from: Option<u64>,
    },
    ListSessions,
    /// The answer to `Survey` and `Beyond`. `count` is the number of all records in the buffer.
    Read {
        count: u64,
        marks: Vec<BufferRecordId>,
        #[serde(borrow)]
        records: Vec<(BufferRecordId, Option<(u64, Raw<'a>)>)>,
    },
    /// The ids of all sessions of buffers, each with the length of its queue.
    Sessions(Vec<(&'a str, u64)>),
    Query(Query),
    Answer(Option<Answer>),
}

impl Replica {
    /// Handles a query on a guest. The query goes to the upstream if its answer needs the records.
    pub(super) fn forward_buffer_query(&mut self, query: u64, operation: BufferOperation, now: Now) {
        let (buffer, is_wanted) = match &operation {
            BufferOperation::Survey(buffer, _) | BufferOperation::DeadLetters(buffer, _) => (Some(buffer), None),
            BufferOperation::Delete(is_wanted) => (None, Some(is_wanted.clone())),
            _ => (None, None),
        };
        let status = buffer.map(|buffer| self.inspect_buffer(buffer).0).unwrap_or_default();
        let is_known = self.consumers.sizes.is_some();
        let frame = match &operation {
            BufferOperation::Survey(..) if is_known && status.records == 0 => {
                let reading = BufferReadResult { status, ..BufferReadResult::default() };
                return self.consumers.answers.push((query, BufferAnswer::Read(reading)));
            }
            BufferOperation::Survey(buffer, from) => BufferFrame::Survey { id: &buffer.id, from: *from },
            &BufferOperation::DeadLetters(ref buffer, DeadLetterQuery::Beyond { bytes_max, from }) => {
                BufferFrame::Beyond { dead_id: &buffer.dead_id, bytes_max, from }
            }
            BufferOperation::Delete(_) | BufferOperation::List => BufferFrame::ListSessions,
            // Only nodes with a replica report dead letters. If no replica is reachable, an empty answer would wrongly say that
            // there are none.
            _ => {
                let is_reported = self.upstream().is_some() || (is_known && status.dead_letters == 0);
                let answer = if is_reported { BufferAnswer::Applied(0) } else { BufferAnswer::Unavailable };
                return self.consumers.answers.push((query, answer));
            }
        };
        self.forward_frame(&frame, ForwardedQuery { query, until: now.at + QUERY_MS, status, is_wanted });
    }

    pub(crate) fn forward_declared_query(&mut self, query: u64, what: Query, now: Now) {
        let (status, is_wanted) = Default::default();
        self.forward_frame(
            &BufferFrame::Query(what),
            ForwardedQuery { query, until: now.at + QUERY_MS, status, is_wanted },
        );
    }

    pub(crate) fn send_declared_answer(&mut self, to: NodeKey, number: u64, answer: Option<Answer>) {
        self.send_numbered_frame(to, number, &BufferFrame::Answer(answer));
    }

    fn forward_frame(&mut self, frame: &BufferFrame<'_>, asked: ForwardedQuery) {
        let Some(upstream) = self.upstream().filter(|_| self.consumers.forwarded.len() < OPEN_MAX) else {
            return self.consumers.answers.push((asked.query, BufferAnswer::Unavailable));
        };
        let number = self.consumers.last_forwarded.wrapping_add(1);
        self.consumers.last_forwarded = number;
        self.consumers.forwarded.insert(number, asked);
        self.send_numbered_frame(upstream, number, frame);
    }

    /// Takes a frame that another node of this group has sent by [`Replica::send_buffer_frame`].
    pub(crate) fn receive_buffer_frame(&mut self, from: NodeKey, bytes: &Bytes, now: Now) {
        let Some((number, frame)) = codec::take::<(u64, BufferFrame<'_>)>(&mut &bytes[..]) else { return };
        let serves = !self.is_guest() && self.mode == ReplicaMode::Ready && self.consumers.loads.len() < OPEN_MAX;
        let asker = |needs_keys_only| Asker::Guest { node: from, number, needs_keys_only };
        match frame {
            BufferFrame::Survey { id, from } if serves => {
                self.answer_survey_query(asker(false), &Buffer::from_ids(id, ""), from);
            }
            BufferFrame::Beyond { dead_id, bytes_max, from } if serves => {
                let what = DeadLetterQuery::Beyond { bytes_max, from };
                self.query_dead_letters(asker(true), &Buffer::from_ids("", dead_id), what, &mut Vec::new());
            }
            BufferFrame::ListSessions if serves => {
                let mut answer = Vec::new();
                codec::put(&mut answer, &(number, BufferFrame::Sessions(self.buffer_sessions().collect())));
                self.send_buffer_frame(from, answer);
                self.consumers.needs_turn = true;
            }
            BufferFrame::Query(query) if !self.is_guest() && self.consumers.declared.len() < OPEN_MAX => {
                self.query_declared(asker(false), query, now)
            }
            BufferFrame::Survey { .. }
            | BufferFrame::Beyond { .. }
            | BufferFrame::ListSessions
            | BufferFrame::Query(_) => {}
            BufferFrame::Answer(answer) => {
                let answer = answer.map_or(BufferAnswer::Unavailable, BufferAnswer::Declared);
                self.consumers
                    .answers
                    .extend(self.consumers.forwarded.remove(&number).map(|asked| (asked.query, answer)));
            }
            BufferFrame::Read { count, marks, records } => {
                let Some(asked) = self.consumers.forwarded.remove(&number) else { return };
                let own = |(created, Raw(record)): (u64, Raw<'_>)| (Epoch(created), bytes.slice_ref(record));
                let records = records.into_iter().map(|(mark, record)| (mark, record.map(own))).collect();
                let status = BufferStatus { records: count, ..asked.status };
                let reading = BufferReadResult { status, marks, records, ..BufferReadResult::default() };
                self.consumers.answers.push((asked.query, BufferAnswer::Read(reading)));
            }
            BufferFrame::Sessions(sessions) => {
                let Some(ForwardedQuery { query, is_wanted, .. }) = self.consumers.forwarded.remove(&number) else {
                    return;
                };
                let Some(is_wanted) = is_wanted else {
                    return self.consumers.answers.push((query, list_names(sessions.into_iter())));
                };
                let mut requests = Vec::new();
                let count = encode_deletions(sessions.into_iter(), &*is_wanted, &mut requests);
                self.propose_buffer_change(query, count, requests);
            }
        }
    }

    /// Sends the finished reads to their guests, and ends the forwarded queries that have got no answer in time.
    pub(super) fn exchange_buffer_frames(&mut self, now: Now) {
        for (asker, reading) in std::mem::take(&mut self.consumers.read_for_guests) {
            let Asker::Guest { node, number, needs_keys_only } = asker else { continue };
            let bytes_max = if needs_keys_only { KEY_BYTES } else { usize::MAX };
            let records = reading.records.iter().map(|(mark, record)| {
                (*mark, record.as_ref().map(|(created, bytes)| (created.0, Raw(&bytes[..bytes.len().min(bytes_max)]))))
            });
            let (count, records) = (reading.status.records, records.collect());
            self.send_numbered_frame(node, number, &BufferFrame::Read { count, marks: reading.marks, records });
        }
        let overdue = self.consumers.forwarded.extract_if(.., |_, asked| asked.until <= now.at);
        self.consumers.answers.extend(overdue.map(|(_, asked)| (asked.query, BufferAnswer::Unavailable)));
    }

    fn send_numbered_frame(&mut self, to: NodeKey, number: u64, frame: &BufferFrame<'_>) {
        let mut bytes = Vec::new();
        codec::put(&mut bytes, &(number, frame));
        self.send_buffer_frame(to, bytes);
        self.consumers.needs_turn = true;
    }
}
