//! Streams and declared queues (decisions/streams.md#a-stream-is-a-session-without-a-client). Each is a session without a client, whose `facts` have
//! its declaration.
//!
//! A stream subscribes to its filter. Its queue has the blocks and indexes, and after them the *head*: the messages that are not sealed
//! yet. A declared queue is an absent member of its shared group, and its own queue has the dead letters.

pub(crate) mod queries;
pub(crate) mod timeouts;

use std::collections::BTreeMap;

use consensus::codec;
use model::Options;
use serde::{Deserialize, Serialize};
use streams::declaration::{Declaration, QueueTerms, Terms};
use streams::jobs::Queues;
use streams::log::{Extent, Failure, Form, History, ItemId};

use crate::queues::item::QueueItem;
use crate::queues::limits::QueueLimits;
use crate::request::AUTO;

/// The start of the facts, with the number of their format. It is invalid as `ConnectionFacts`, so client lists omit the session.
const TAG: &[u8] = &[0xff, 0xfe, 1];
/// A stream that drops its oldest messages refuses new ones only if its head has grown by this much, beyond twice its limit.
const HEAD_BYTES: u64 = 256 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Declared {
    pub declaration: Declaration,
    pub extent: Extent,
    pub history: History,
}

impl Declared {
    pub fn decode(facts: &[u8]) -> Option<Declared> {
        let mut rest = facts.strip_prefix(TAG)?;
        let mut own: Declared = codec::take(&mut rest)?;
        own.declaration.take_pacing(rest);
        Some(own)
    }

    pub fn encode(&self) -> Box<[u8]> {
        let mut facts = TAG.to_vec();
        codec::put(&mut facts, self);
        self.declaration.put_pacing(&mut facts);
        facts.into()
    }

    /// The limits of the session's own queue. The work queue of a declared queue has the same.
    pub fn limits(&self) -> QueueLimits {
        let (count, bytes) = match self.declaration.terms {
            Terms::Queue(terms) => (u64::from(terms.max_jobs).min(u64::from(AUTO - 1)), terms.max_bytes),
            Terms::Stream(terms) if terms.refuses => (0, terms.max_bytes),
            Terms::Stream(terms) => (0, terms.max_bytes.saturating_mul(2).saturating_add(HEAD_BYTES)),
        };
        QueueLimits { count, bytes, refuses: true, ..QueueLimits::default() }
    }

    pub fn drops_oldest(&self) -> bool {
        matches!(self.declaration.terms, Terms::Stream(terms) if !terms.refuses)
    }
}

/// The decoded facts of all such sessions.
#[derive(Default)]
pub(crate) struct Declarations {
    pub by_slot: BTreeMap<u32, Declared>,
    pub queues: Queues,
}

impl Declarations {
    pub fn insert(&mut self, slot: u32, facts: &[u8]) {
        let Some(declared) = Declared::decode(facts) else { return };
        self.queues.insert(slot, &declared.declaration);
        self.by_slot.insert(slot, declared);
    }

    pub fn remove(&mut self, slot: u32) {
        self.by_slot.remove(&slot).inspect(|own| self.queues.remove(&own.declaration));
    }

    #[inline]
    pub fn queue(&self, key: &str) -> Option<(u32, QueueTerms)> {
        self.queues.get(key)
    }
}

const FAILURES: [Failure; 6] = [
    Failure::Disconnected,
    Failure::TimedOut,
    Failure::TooLarge,
    Failure::NotAuthorized,
    Failure::InDoubt,
    Failure::Expired,
];

/// The form of an item is stored in the place of its subscription identifier. A message of a stream has none.
impl QueueItem {
    pub(crate) fn with_form(self, form: Form) -> QueueItem {
        let (kind, number) = match form {
            Form::Message => (0, 0),
            Form::Block(count) => (1, count),
            Form::Index => (2, 0),
            Form::DeadLetter(Failure::Refused(code), count) => (3, u16::from_be_bytes([code, count])),
            Form::DeadLetter(cause, count) => {
                (4, u16::from_be_bytes([FAILURES.iter().position(|it| *it == cause).unwrap_or(0) as u8, count]))
            }
        };
        let options = Options { qos: 1, identifier: kind << 16 | u32::from(number), ..Options::default() };
        QueueItem { options: options.pack(), ..self }
    }

    pub(crate) fn form(&self) -> Form {
        let identifier = Options::unpack(self.options).identifier;
        match (identifier >> 16, (identifier as u16).to_be_bytes()) {
            (1, _) => Form::Block(identifier as u16),
            (2, _) => Form::Index,
            (3, [code, count]) => Form::DeadLetter(Failure::Refused(code), count),
            (4, [cause, count]) => Form::DeadLetter(FAILURES[usize::from(cause) % FAILURES.len()], count),
            _ => Form::Message,
        }
    }

    /// The milliseconds since 1970 at which a stream has stored this item, if the clocks of the log and of the wall show these times.
    /// A position in the future is no time: see [`streams::clock`].
    pub(crate) fn stored_at(&self, (time, unix): (u64, u64)) -> u64 {
        match self.form() {
            _ if self.position / 1_000 <= unix => self.position / 1_000,
            Form::Block(_) | Form::Index => unix.saturating_sub(time.saturating_sub(u64::from(self.affinity) * 1_000)),
            Form::Message | Form::DeadLetter(..) => self.stored.map_or(unix, |it| it.created),
        }
    }

    pub(crate) fn item_id(&self) -> ItemId {
        ItemId { position: self.position, sum: self.stored.map_or(0, |stored| stored.blob.sum) }
    }
}
