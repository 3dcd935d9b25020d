//! Records that observers make for sinks, before they are appended to the buffers in the Raft log (decisions/rules.md#buffers-in-the-raft-log).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use consensus::codec::{self, Raw};
use model::ending::NEVER;
use model::{DropReason, Options, SessionGroup};
use mqtt::{Epoch, MessageRef, Properties, QoS};

use crate::request::{CheckedMessageBytes, Request, SessionParameters, SessionRules, SessionUpdate};

/// Id prefixes of the two pseudo-sessions that store a sink buffer. They cannot collide with client ids, which have no
/// U+0000. [MQTT-1.5.4-2]
pub(crate) const RECORDS: &str = "\0buffer ";
pub(crate) const DEAD_LETTERS: &str = "\0dead letters ";
/// Maximum bytes of sink records that one observer may collect before its shard takes them.
const BYTES_MAX: usize = 32 << 20;

/// A node's handle for a sink buffer in the Raft log.
#[derive(Debug)]
pub struct Buffer {
    pub id: Arc<str>,
    pub dead_id: Arc<str>,
    pub dropped: AtomicU64,
}

impl Buffer {
    pub fn new(name: &str) -> Arc<Buffer> {
        Arc::new(Buffer::from_ids(&[RECORDS, name].concat(), &[DEAD_LETTERS, name].concat()))
    }

    pub(crate) fn from_ids(id: &str, dead_id: &str) -> Buffer {
        Buffer { id: id.into(), dead_id: dead_id.into(), dropped: AtomicU64::new(0) }
    }

    /// The session group that stores the records with this order key. This function is part of the stored format. It ends like
    /// the hash of `SessionGroup::subgroup_for`, so records with the default key are in the same group as their client.
    #[inline]
    pub fn group_for(key: u64, is_divided: bool) -> SessionGroup {
        if !is_divided {
            return SessionGroup::UNDIVIDED;
        }
        let hash = key.wrapping_mul(0xd6e8_feb8_6659_fd93);
        let index = 1 + (hash ^ (hash >> 32)) % SessionGroup::SUBGROUPS as u64;
        SessionGroup::from_index(index as usize).unwrap_or(SessionGroup::FIRST)
    }

    /// Returns the number of records that were dropped for lack of capacity since the last call.
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Ordering::Relaxed)
    }
}

/// The kind of event that caused a record. It decides what happens if the buffer is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordTrigger {
    #[default]
    Event,
    Published(QoS),
}

/// The records of one observer, until its shard takes them by `ObserverEffects::drain_records`.
#[derive(Clone, Default)]
pub struct Records {
    /// The trigger of the records that are pushed next.
    pub trigger: RecordTrigger,
    /// True if the message's acknowledgement must wait for the observer, see `ObserverEffects::pass_ticket_to_observers`.
    pub wants_hold: bool,
    list: Vec<PendingRecord>,
    messages: Vec<u8>,
}

/// A record in [`Records`], without its bytes.
#[derive(Clone)]
pub struct PendingRecord {
    pub buffer: Arc<Buffer>,
    pub key: u64,
    pub trigger: RecordTrigger,
    /// True if the key is refused, as if the buffer were full.
    pub is_refused: bool,
    /// The length of the encoded message; 0 if the record exceeded the byte limit.
    length: usize,
}

impl Records {
    /// Adds a record that consists of these parts. `key` is its order key.
    pub fn push(&mut self, buffer: &Arc<Buffer>, key: u64, created: Epoch, parts: &[&[u8]]) {
        let start = self.messages.len();
        if start + parts.iter().map(|part| part.len()).sum::<usize>() <= BYTES_MAX {
            encode_record_message(&mut self.messages, created, parts);
        }
        let (buffer, length) = (buffer.clone(), self.messages.len() - start);
        self.list.push(PendingRecord { buffer, key, trigger: self.trigger, is_refused: false, length });
    }

    /// Marks the last record as refused, as if its buffer were full.
    pub fn refuse_last(&mut self) {
        self.list.last_mut().into_iter().for_each(|record| record.is_refused = true);
    }

    pub fn list(&self) -> &[PendingRecord] {
        &self.list
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// True if a record of a published message did not fit into the byte limit.
    pub fn has_overflowed(&self) -> bool {
        self.list.iter().any(|record| record.length == 0 && record.trigger != RecordTrigger::Event)
    }

    /// Passes each record to `take` as an encoded message, or as `None` if it was too large.
    pub fn drain(&mut self, mut take: impl FnMut(&PendingRecord, Option<&[u8]>)) {
        let mut rest = &self.messages[..];
        for record in self.list.drain(..) {
            take(&record, rest.split_off(..record.length).filter(|message| !message.is_empty()));
        }
        debug_assert!(rest.is_empty(), "all bytes belong to a record");
        self.messages.clear();
        self.messages.shrink_to(64 << 10);
        self.list.shrink_to(1 << 10);
    }
}

/// The origin and the QoS of the message that is being published, together with the messages that observers derive from it.
#[derive(Clone, Copy, Default)]
pub enum PublishOrigin {
    #[default]
    Unknown,
    Client(QoS),
    Feature(QoS),
}

/// The outcome of storing the sink records of one message, and of the messages that observers derive from it.
#[derive(Default)]
pub struct RecordingOutcome {
    pub root: PublishOrigin,
    /// The slot of the client whose group relays the records, see `Shard::keep_records_with_packet_id`.
    pub relayed_for: Option<u32>,
    /// The reason why the Raft log has refused one of the records.
    pub failure: Option<DropReason>,
    pub wants_hold: bool,
    /// See `Shard::refuse_next_publish`.
    pub refusal: Option<DropReason>,
}

/// Encodes a record as the payload of a message, because queues can hold only messages.
pub(crate) fn encode_record_message(out: &mut Vec<u8>, created: Epoch, parts: &[&[u8]]) {
    let (properties, qos) = (Properties::NONE, QoS::AtLeastOnce);
    MessageRef { topic: "r", payload: &[], properties, qos, retain: false, created, expiry: None, publisher: &[] }
        .encode_head(out);
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// The session of a buffer has no expiry and no limit.
pub(crate) fn buffer_parameters(id: &str) -> SessionParameters<'_> {
    let rules = SessionRules { expiry: NEVER, queue_max: 0, keeps_qos0: false, upgrades_qos: false };
    SessionParameters { id, rules, facts: Raw(&[]) }
}

/// Encodes a request to create the session of a buffer unless it exists.
pub fn encode_create_buffer(out: &mut Vec<u8>, id: &str) {
    codec::put(out, &Request::Prepare(buffer_parameters(id), Vec::new()));
}

/// Encodes a request that appends a message to a sink buffer. Releases with storage format 1 understand this request too.
pub fn encode_append_record(out: &mut Vec<u8>, id: &str, message: &[u8]) {
    let options = Options { qos: 1, ..Options::default() }.pack();
    codec::put(
        out,
        &Request::Absent(
            id,
            SessionUpdate::Retained { message: CheckedMessageBytes(message), options, since: u64::MAX },
        ),
    );
}
