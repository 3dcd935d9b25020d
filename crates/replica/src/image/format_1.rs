//! Loads the checkpoints of release 0.2. Their images have each message once, however many sessions have it.

use consensus::JournaledBytes;
use consensus::codec::{self, Raw};
use serde::Deserialize;

use super::{ImageLoader, SessionRecord};
use crate::queues::item::QueueItem;
use crate::request::CheckedMessageBytes;
use crate::sessions::Counters;

#[derive(Deserialize)]
#[allow(clippy::large_enum_variant, reason = "only one record exists at a time")]
enum Format1Record<'a> {
    Counters {
        attachments: u64,
        subscribed_in: u64,
    },
    /// One session. Sessions are written in ascending order of slots.
    Session(SessionRecord<'a>),
    /// Messages are numbered from 1.
    Message(#[serde(borrow)] Raw<'a>),
    /// Queue items of the preceding session.
    Items(ItemRun),
}

/// A sequence of queue items with consecutive positions and consecutive message numbers.
#[derive(Clone, Copy, Deserialize)]
struct ItemRun {
    position: u64,
    /// The number of the first message; 0 if the item has no message.
    message: u64,
    options: u32,
    group: u32,
    count: u32,
}

impl ItemRun {
    /// Returns a sequence that contains only the n-th item of this sequence.
    fn nth(self, n: u32) -> ItemRun {
        let [position, message] = [self.position, self.message].map(|first| first.wrapping_add(n.into()));
        ItemRun { position, message, count: 1, ..self }
    }
}

impl ImageLoader {
    /// Loads one piece of an image of format 1. Returns `None` if the piece is malformed.
    pub(crate) fn load_format_1(&mut self, piece: JournaledBytes<'_>) -> Option<()> {
        let mut rest = piece.bytes;
        while !rest.is_empty() {
            match codec::take(&mut rest)? {
                Format1Record::Counters { attachments, subscribed_in } => {
                    self.sessions.counters = Counters { attachments, subscribed_in, ..Counters::default() };
                }
                Format1Record::Session(record) => self.add_session(record)?,
                Format1Record::Message(Raw(bytes)) => {
                    self.messages.push(Some(CheckedMessageBytes(bytes).to_journal_message(piece)?))
                }
                Format1Record::Items(run) => {
                    let item = |ItemRun { position, message, options, group, .. }| {
                        Some(QueueItem {
                            position,
                            stored: *self.messages.get(message as usize)?,
                            options,
                            group,
                            affinity: 0,
                        })
                    };
                    self.add_items((0..run.count).map(|n| item(run.nth(n))).collect::<Option<_>>()?)?;
                }
            }
        }
        Some(())
    }
}
