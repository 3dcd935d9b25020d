//! The encoding of a log entry. It begins with a version. Then come records, each with a tag and the slot of its session; all
//! numbers are big endian. A message that several sessions have is written once for each entry.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use model::Options;
use model::routing::frame::{put_bytes, put_text};
use mqtt::Message;
use mqtt::session::InflightEntry;

use crate::clients::client::Client;
use crate::sessions::header::encode_header;

pub(super) const VERSION: u8 = 1;

/// Record that begins a session, with its client id. Earlier records of the same slot no longer apply.
pub(super) const BEGIN: u8 = 1;
pub(super) const END: u8 = 2;
/// Record with all of a session except its subscriptions and messages, see [`crate::sessions::header::SessionHeader`].
pub(super) const HEADER: u8 = 3;
/// Record of a subscription: its key, its options, and its filter as text.
pub(super) const SUBSCRIBE: u8 = 4;
pub(super) const UNSUBSCRIBE: u8 = 5;
/// Record with the bytes of a message. It has no slot. Messages are numbered from 0 within the entry.
/// Right before a [`HEADER`], its payload is the encoded [`model::access::Grant`] of that session.
pub(super) const MESSAGE: u8 = 6;
/// Record that appends a queued message to a session: message number, publication id, options and group.
pub(super) const WAITING: u8 = 7;
/// Record that appends an inflight message to a session: message number, and the bytes of [`Entry::encode_head`].
pub(super) const UNACKNOWLEDGED: u8 = 8;
/// Record that a queued message was sent, or that a sent message got its PUBREC: its position and its inflight header.
pub(super) const SENT: u8 = 9;
/// Record that removes messages from a session: the first position, and the count.
pub(super) const REMOVE: u8 = 10;

/// The message number for a QoS 2 message after its PUBREC, which has no content any more.
const NO_MESSAGE: u32 = u32::MAX;

/// Encodes the records of one entry, for an import.
#[derive(Default)]
pub(super) struct LogEntryWriter {
    bytes: Vec<u8>,
    /// The number of each message that was written to this entry, by the address of its buffer.
    messages: HashMap<usize, u32, FixedState>,
}

impl LogEntryWriter {
    /// Returns `None` if there was nothing to write.
    pub fn finish(self) -> Option<Vec<u8>> {
        (!self.bytes.is_empty()).then_some(self.bytes)
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    fn write_tag(&mut self, tag: u8) {
        if self.bytes.is_empty() {
            self.bytes.push(VERSION);
        }
        self.bytes.push(tag);
    }

    fn begin_record(&mut self, tag: u8, slot: u32) -> &mut Vec<u8> {
        self.write_tag(tag);
        self.bytes.extend_from_slice(&slot.to_be_bytes());
        &mut self.bytes
    }

    pub fn begin_session(&mut self, slot: u32, client: &Client) {
        put_text(self.begin_record(BEGIN, slot), &client.id);
        let mut header = Vec::new();
        encode_header(client, &mut header);
        put_bytes(self.begin_record(HEADER, slot), &header);
    }

    pub fn subscribe(&mut self, slot: u32, key: u64, options: Options, filter: &str) {
        let bytes = self.begin_record(SUBSCRIBE, slot);
        bytes.extend_from_slice(&key.to_be_bytes());
        bytes.extend_from_slice(&options.pack().to_be_bytes());
        put_text(bytes, filter);
    }

    /// Appends a message that has no publication id and no group.
    pub fn append_queued(&mut self, slot: u32, message: &Message, options: Options) {
        let message = self.intern_message(message);
        let bytes = self.begin_record(WAITING, slot);
        bytes.extend_from_slice(&message.to_be_bytes());
        bytes.extend_from_slice(&0u64.to_be_bytes());
        bytes.extend_from_slice(&options.pack().to_be_bytes());
        bytes.extend_from_slice(&0u32.to_be_bytes());
    }

    pub fn append_inflight(&mut self, slot: u32, entry: &InflightEntry) {
        let (message, mut head) = (entry.message().map_or(NO_MESSAGE, |it| self.intern_message(it)), Vec::new());
        entry.encode_head(&mut head);
        let bytes = self.begin_record(UNACKNOWLEDGED, slot);
        bytes.extend_from_slice(&message.to_be_bytes());
        put_bytes(bytes, &head);
    }

    /// Returns the number of a message within this entry. A new message is written first.
    fn intern_message(&mut self, message: &Message) -> u32 {
        let (next, address) = (self.messages.len() as u32, message.as_bytes().as_ptr().addr());
        if let Some(number) = self.messages.get(&address) {
            return *number;
        }
        self.write_tag(MESSAGE);
        put_bytes(&mut self.bytes, message.as_bytes());
        self.messages.insert(address, next);
        next
    }
}
