//! Records of observers on their way into the buffers of the Raft log (ADR 0043).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use consensus::codec::{self, Raw};
use mqtt::{Epoch, MessageRef, Properties, QoS};

use super::request::{Change, Checked, Request, Rules, Terms};
use crate::client::NEVER;
use crate::{DropReason, Event, Options};

/// The ids of the two sessions of a buffer begin with these. No client id has U+0000. [MQTT-1.5.4-2]
pub(super) const RECORDS: &str = "\0buffer ";
pub(super) const DEAD_LETTERS: &str = "\0dead letters ";
/// Bytes of records that an observer may hold.
const BYTES_MAX: usize = 32 << 20;

/// A buffer in the Raft log, as one node names it.
#[derive(Debug)]
pub struct Buffer {
    pub(crate) id: Arc<str>,
    pub(crate) dead_id: Arc<str>,
    pub(crate) dropped: AtomicU64,
}

impl Buffer {
    pub fn new(name: &str) -> Arc<Buffer> {
        let (id, dead_id) = ([RECORDS, name].concat().into(), [DEAD_LETTERS, name].concat().into());
        Arc::new(Buffer { id, dead_id, dropped: AtomicU64::new(0) })
    }

    /// The number of records that it had no capacity for, since the last call.
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Ordering::Relaxed)
    }
}

/// The event behind a record. It decides what happens if the buffer is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trigger {
    #[default]
    Event,
    Published(QoS),
}

impl From<&Event<'_>> for Trigger {
    fn from(event: &Event<'_>) -> Trigger {
        match event {
            Event::Published { is_lowered: true, .. } => Trigger::Published(QoS::AtLeastOnce),
            Event::Published { message, .. } => Trigger::Published(message.qos),
            _ => Trigger::Event,
        }
    }
}

/// The records of one observer, until its shard takes them by [`crate::Effects::records`].
#[derive(Clone, Default)]
pub struct Records {
    /// The trigger of the records that follow.
    pub trigger: Trigger,
    /// The acknowledgement of the message shall wait for the observer, see [`crate::Effects::hand_hold`].
    pub wants_hold: bool,
    /// Each with the length of its message, or 0 if that was beyond the limit.
    list: Vec<(Arc<Buffer>, Trigger, usize)>,
    messages: Vec<u8>,
    /// The places in the list of those whose keys are refused.
    refused: Vec<usize>,
}

impl Records {
    /// Adds a record that consists of these parts.
    pub fn push(&mut self, buffer: &Arc<Buffer>, created: Epoch, parts: &[&[u8]]) {
        let start = self.messages.len();
        if start + parts.iter().map(|part| part.len()).sum::<usize>() <= BYTES_MAX {
            put_message(&mut self.messages, created, parts);
        }
        self.list.push((buffer.clone(), self.trigger, self.messages.len() - start));
    }

    /// Lets the last record meet a full buffer.
    pub fn refuse_last(&mut self) {
        self.refused.extend(self.list.len().checked_sub(1));
    }

    pub(crate) fn buffers(&self) -> impl Iterator<Item = &Buffer> {
        self.list.iter().map(|(buffer, ..)| &**buffer)
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// True if the records of messages are too large to be taken together.
    pub fn has_overflowed(&self) -> bool {
        self.list.iter().any(|(_, trigger, length)| *length == 0 && *trigger != Trigger::Event)
    }

    /// Takes all records as encoded messages. `None` stands for one that was too large. The flag is set if its key is refused.
    pub(crate) fn drain(&mut self, mut take: impl FnMut(&Buffer, Trigger, Option<&[u8]>, bool)) {
        let mut rest = &self.messages[..];
        for (at, (buffer, trigger, length)) in self.list.drain(..).enumerate() {
            let message = rest.split_off(..length).filter(|message| !message.is_empty());
            take(&buffer, trigger, message, self.refused.binary_search(&at).is_ok());
        }
        self.refused = Vec::new();
        self.messages.clear();
        self.messages.shrink_to(64 << 10);
        self.list.shrink_to(1 << 10);
    }
}

/// The message that is being published with its follow-ups, and its QoS.
#[derive(Clone, Copy, Default)]
pub enum Root {
    #[default]
    Unknown,
    Client(QoS),
    Feature(QoS),
}

/// The fate of the records of one message, and of its follow-ups.
#[derive(Default)]
pub(crate) struct Recording {
    pub root: Root,
    /// The reason why the Raft log has not taken one of them.
    pub failure: Option<DropReason>,
    pub wants_hold: bool,
    /// See [`crate::Shard::refuse_next_publish`].
    pub refusal: Option<DropReason>,
}

/// Queues hold messages, so a record is the payload of one.
pub(super) fn put_message(out: &mut Vec<u8>, created: Epoch, parts: &[&[u8]]) {
    let (properties, qos) = (Properties::NONE, QoS::AtLeastOnce);
    MessageRef {
        topic: "r",
        payload: &[],
        properties,
        qos,
        retain: false,
        created,
        expiry: None,
        publisher: &[],
    }
    .encode_head(out);
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// Requests that a session of a buffer exists. It has no expiry and no limit.
pub(super) fn put_create(out: &mut Vec<u8>, id: &str) {
    let rules = Rules { expiry: NEVER, queue_max: 0, keeps_qos0: false, upgrades_qos: false };
    codec::put(out, &Request::Prepare(Terms { id, rules, facts: Raw(&[]) }, Vec::new()));
}

/// Requests that it queues a message. This is the one request of format 1 that does so without a subscription.
pub(super) fn put_append(out: &mut Vec<u8>, id: &str, message: &[u8]) {
    let options = Options { qos: 1, ..Options::default() }.pack();
    codec::put(
        out,
        &Request::Absent(id, Change::Retained { message: Checked(message), options, since: u64::MAX }),
    );
}
