//! Images of format 1, for old journals and for nodes of that release. They have each message once, however many sessions have it.

use consensus::codec::{self, Raw};
use consensus::{BlobContents, JournaledBytes, PendingPiece};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use mqtt::{Epoch, MessageRef, Properties, QoS};
use serde::{Deserialize, Serialize};

use super::{ImageLoader, PIECE_BYTES, SessionRecord};
use crate::replica::item::QueueItem;
use crate::replica::request::CheckedMessageBytes;
use crate::replica::sessions::{Counters, Sessions};
use crate::replica::walk::QueueWalk;

/// Bytes that each item counts towards the size of a piece. An item takes time to encode even if it adds no bytes.
const ITEM_BYTES: usize = 4;

#[derive(Serialize, Deserialize)]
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

/// A run of queue items with consecutive positions and consecutive message numbers.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct ItemRun {
    position: u64,
    /// The number of the first message; 0 if the item has no message.
    message: u64,
    options: u32,
    group: u32,
    count: u32,
}

impl ItemRun {
    /// Returns a run that has only the n-th item of this run.
    fn nth(self, n: u32) -> ItemRun {
        let [position, message] = [self.position, self.message].map(|first| first.wrapping_add(n.into()));
        ItemRun { position, message, count: 1, ..self }
    }
}

pub(in crate::replica) struct Format1Pieces {
    walk: QueueWalk,
    records: Vec<u8>,
    /// The number of each message in the image, by its journal address.
    numbers: HashMap<u64, u64, FixedState>,
}

impl Format1Pieces {
    pub fn new(sessions: &Sessions) -> Format1Pieces {
        let (Counters { attachments, subscribed_in, .. }, mut records) = (sessions.counters, Vec::new());
        codec::put(&mut records, &Format1Record::Counters { attachments, subscribed_in });
        Format1Pieces { walk: QueueWalk::new(sessions), records, numbers: HashMap::default() }
    }
}

impl Iterator for Format1Pieces {
    type Item = PendingPiece;

    fn next(&mut self) -> Option<PendingPiece> {
        let (mut records, mut blobs, mut bytes) = (std::mem::take(&mut self.records), Vec::new(), 0);
        while records.len() + bytes < PIECE_BYTES
            && let Some(mut step) = self.walk.step()
        {
            if step.is_first {
                codec::put(
                    &mut records,
                    &Format1Record::Session(SessionRecord::new(step.owner.slot()?, step.session?, &step.queue)),
                );
            }
            let mut runs = Vec::<ItemRun>::new();
            step.take_items(|QueueItem { position, stored, options, group, .. }| {
                let next = self.numbers.len() as u64 + 1;
                let message = stored.map_or(0, |stored| {
                    *self.numbers.entry(stored.blob.address).or_insert_with(|| {
                        blobs.push(stored.blob);
                        bytes += stored.blob.len as usize;
                        next
                    })
                });
                let one = ItemRun { position, message, options, group, count: 1 };
                match runs.last_mut() {
                    Some(run) if run.nth(run.count) == one => run.count += 1,
                    _ => runs.push(one),
                }
                bytes += ITEM_BYTES;
                bytes < PIECE_BYTES
            });
            runs.into_iter().for_each(|run| codec::put(&mut records, &Format1Record::Items(run)));
        }
        (!records.is_empty())
            .then(|| PendingPiece { blobs, finish: Box::new(move |contents| encode_piece(&contents, &records)) })
    }
}

fn encode_piece(messages: &BlobContents, records: &[u8]) -> Vec<u8> {
    // A lost message is written as an expired message, so that it keeps its position in the queue.
    let (properties, qos, created, expiry) = (Properties::NONE, QoS::AtMostOnce, Epoch(0), Some(0));
    let lost =
        MessageRef { topic: "$lost", payload: &[], properties, qos, retain: false, created, expiry, publisher: &[] };
    let (lost, mut piece) = (lost.to_message(), Vec::new());
    for bytes in messages {
        codec::put(&mut piece, &Format1Record::Message(Raw(bytes.as_deref().unwrap_or(lost.as_bytes()))));
    }
    piece.extend_from_slice(records);
    piece
}

impl ImageLoader {
    /// Loads one piece of an image of format 1. Returns `None` if the piece is malformed.
    pub(in crate::replica) fn load_format_1(&mut self, piece: JournaledBytes<'_>) -> Option<()> {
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
