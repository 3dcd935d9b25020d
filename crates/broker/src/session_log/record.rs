//! The encoding of a log entry. It begins with a version. Then come records, each with a tag and the slot of its session; all
//! numbers are big endian. A message that several sessions have is written once for each entry.

use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use mqtt::Message;
use mqtt::session::Entry;

use super::Present;
use crate::client::Client;
use crate::frame::{put_bytes, put_text};
use crate::subscription::Options;

pub(super) const VERSION: u8 = 1;

/// A session begins: its client id. Earlier records of the slot do not count any more.
pub(super) const BEGIN: u8 = 1;
pub(super) const END: u8 = 2;
/// Everything but subscriptions and messages, see [`super::stored::Header`].
pub(super) const HEADER: u8 = 3;
/// A key, options and the filter as text.
pub(super) const SUBSCRIBE: u8 = 4;
pub(super) const UNSUBSCRIBE: u8 = 5;
/// A message without a slot. Messages are numbered from 0 within the entry.
pub(super) const MESSAGE: u8 = 6;
/// A message at the end that waits: its number, publication, options and group.
pub(super) const WAITING: u8 = 7;
/// A message at the end that was sent: its number, and the head of [`Entry::encode_head`].
pub(super) const UNACKNOWLEDGED: u8 = 8;
/// A message that has waited was sent, or a sent one was released: its position and the head.
pub(super) const SENT: u8 = 9;
/// A position and a number of messages that have gone.
pub(super) const REMOVE: u8 = 10;

/// The number of a released message, which has no content.
pub(super) const NO_MESSAGE: u32 = u32::MAX;

/// Writes an entry.
#[derive(Default)]
pub(super) struct Writer {
    bytes: Vec<u8>,
    /// Numbers of the messages that were written, by the address of their buffers.
    messages: HashMap<usize, u32, FixedState>,
}

impl Writer {
    /// Returns `None` if there was nothing to write.
    pub fn finish(self) -> Option<Vec<u8>> {
        (!self.bytes.is_empty()).then_some(self.bytes)
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    fn tag(&mut self, tag: u8) {
        if self.bytes.is_empty() {
            self.bytes.push(VERSION);
        }
        self.bytes.push(tag);
    }

    fn record(&mut self, tag: u8, slot: u32) -> &mut Vec<u8> {
        self.tag(tag);
        self.bytes.extend_from_slice(&slot.to_be_bytes());
        &mut self.bytes
    }

    pub fn begin(&mut self, slot: u32, id: &Arc<str>) {
        put_text(self.record(BEGIN, slot), id);
    }

    pub fn end(&mut self, slot: u32) {
        self.record(END, slot);
    }

    pub fn header(&mut self, slot: u32, client: &Client) {
        let mut header = Vec::new();
        super::stored::encode_header(client, &mut header);
        put_bytes(self.record(HEADER, slot), &header);
    }

    pub fn subscribe(&mut self, slot: u32, key: u64, options: Options, filter: &str) {
        let bytes = self.record(SUBSCRIBE, slot);
        bytes.extend_from_slice(&key.to_be_bytes());
        bytes.extend_from_slice(&options.pack().to_be_bytes());
        put_text(bytes, filter);
    }

    pub fn unsubscribe(&mut self, slot: u32, key: u64) {
        self.record(UNSUBSCRIBE, slot).extend_from_slice(&key.to_be_bytes());
    }

    pub fn add(&mut self, slot: u32, present: Present<'_>) {
        let message = present.message().map_or(NO_MESSAGE, |message| self.message(message));
        match present {
            Present::Waiting(queued) => {
                let bytes = self.record(WAITING, slot);
                bytes.extend_from_slice(&message.to_be_bytes());
                bytes.extend_from_slice(&queued.publication.0.to_be_bytes());
                bytes.extend_from_slice(&queued.options.to_be_bytes());
                bytes.extend_from_slice(&queued.group.to_be_bytes());
            }
            Present::Sent(entry) => {
                let bytes = self.record(UNACKNOWLEDGED, slot);
                bytes.extend_from_slice(&message.to_be_bytes());
                put_head(bytes, entry);
            }
        }
    }

    pub fn sent(&mut self, slot: u32, at: usize, entry: &Entry) {
        let bytes = self.record(SENT, slot);
        bytes.extend_from_slice(&(at as u32).to_be_bytes());
        put_head(bytes, entry);
    }

    pub fn remove(&mut self, slot: u32, at: usize, count: usize) {
        let bytes = self.record(REMOVE, slot);
        bytes.extend_from_slice(&(at as u32).to_be_bytes());
        bytes.extend_from_slice(&(count as u32).to_be_bytes());
    }

    /// Returns the number of a message, which is written if it is new.
    fn message(&mut self, message: &Message) -> u32 {
        let (next, address) = (self.messages.len() as u32, message.as_bytes().as_ptr().addr());
        if let Some(number) = self.messages.get(&address) {
            return *number;
        }
        self.tag(MESSAGE);
        put_bytes(&mut self.bytes, message.as_bytes());
        self.messages.insert(address, next);
        next
    }
}

fn put_head(bytes: &mut Vec<u8>, entry: &Entry) {
    let mut head = Vec::with_capacity(16);
    entry.encode_head(&mut head);
    put_bytes(bytes, &head);
}
