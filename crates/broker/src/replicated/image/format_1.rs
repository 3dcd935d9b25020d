//! Images of format 1, for old journals and for nodes of that release. They have each message once, however many sessions have it.

use consensus::codec::{self, Raw};
use consensus::{Contents, Draft, Written};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use mqtt::{Epoch, MessageRef, Properties, QoS};
use serde::{Deserialize, Serialize};

use super::{Loader, PIECE_BYTES, SessionRecord};
use crate::replicated::item::Item;
use crate::replicated::request::Checked;
use crate::replicated::sessions::{Counters, Sessions};
use crate::replicated::walk::Walk;

/// Bytes that an item counts as. Items take time even where they take no bytes.
const ITEM_BYTES: usize = 4;

#[derive(Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "only one record exists at a time")]
enum Record<'a> {
    Counters {
        attachments: u64,
        subscribed_in: u64,
    },
    /// By ascending slot.
    Session(SessionRecord<'a>),
    /// Messages are numbered from 1.
    Message(#[serde(borrow)] Raw<'a>),
    /// Of the last session.
    Items(Run),
}

/// Items whose positions and messages follow one another.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Run {
    position: u64,
    /// 0: there is none.
    message: u64,
    options: u32,
    group: u32,
    count: u32,
}

impl Run {
    /// Its n-th item alone.
    fn nth(self, n: u32) -> Run {
        let [position, message] = [self.position, self.message].map(|first| first.wrapping_add(n.into()));
        Run { position, message, count: 1, ..self }
    }
}

pub(in crate::replicated) struct Drafts {
    walk: Walk,
    records: Vec<u8>,
    /// Numbers of the messages by their addresses.
    numbers: HashMap<u64, u64, FixedState>,
}

impl Drafts {
    pub fn new(sessions: &Sessions) -> Drafts {
        let (Counters { attachments, subscribed_in, .. }, mut records) = (sessions.counters, Vec::new());
        codec::put(&mut records, &Record::Counters { attachments, subscribed_in });
        Drafts { walk: Walk::new(sessions), records, numbers: HashMap::default() }
    }
}

impl Iterator for Drafts {
    type Item = Draft;

    fn next(&mut self) -> Option<Draft> {
        let (mut records, mut blobs, mut bytes) = (std::mem::take(&mut self.records), Vec::new(), 0);
        while records.len() + bytes < PIECE_BYTES
            && let Some(mut step) = self.walk.step()
        {
            if step.is_first {
                codec::put(
                    &mut records,
                    &Record::Session(SessionRecord::new(step.owner.slot()?, step.session?, &step.queue)),
                );
            }
            let mut runs = Vec::<Run>::new();
            step.take_items(|Item { position, stored, options, group, .. }| {
                let next = self.numbers.len() as u64 + 1;
                let message = stored.map_or(0, |stored| {
                    *self.numbers.entry(stored.blob.address).or_insert_with(|| {
                        blobs.push(stored.blob);
                        bytes += stored.blob.len as usize;
                        next
                    })
                });
                let one = Run { position, message, options, group, count: 1 };
                match runs.last_mut() {
                    Some(run) if run.nth(run.count) == one => run.count += 1,
                    _ => runs.push(one),
                }
                bytes += ITEM_BYTES;
                bytes < PIECE_BYTES
            });
            runs.into_iter().for_each(|run| codec::put(&mut records, &Record::Items(run)));
        }
        (!records.is_empty())
            .then(|| Draft { blobs, finish: Box::new(move |contents| piece(&contents, &records)) })
    }
}

fn piece(messages: &Contents, records: &[u8]) -> Vec<u8> {
    // A lost message keeps its position in the queue as one that has expired.
    let (properties, qos, created, expiry) = (Properties::NONE, QoS::AtMostOnce, Epoch(0), Some(0));
    let lost = MessageRef {
        topic: "$lost",
        payload: &[],
        properties,
        qos,
        retain: false,
        created,
        expiry,
        publisher: &[],
    };
    let (lost, mut piece) = (lost.to_message(), Vec::new());
    for bytes in messages {
        codec::put(&mut piece, &Record::Message(Raw(bytes.as_deref().unwrap_or(lost.as_bytes()))));
    }
    piece.extend_from_slice(records);
    piece
}

impl Loader {
    /// `None`: the piece is malformed.
    pub(in crate::replicated) fn load_format_1(&mut self, piece: Written<'_>) -> Option<()> {
        let mut rest = piece.bytes;
        while !rest.is_empty() {
            match codec::take(&mut rest)? {
                Record::Counters { attachments, subscribed_in } => {
                    self.sessions.counters = Counters { attachments, subscribed_in, ..Counters::default() };
                }
                Record::Session(record) => self.add_session(record)?,
                Record::Message(Raw(bytes)) => self.messages.push(Some(Checked(bytes).stored(piece)?)),
                Record::Items(run) => {
                    let item = |Run { position, message, options, group, .. }| {
                        Some(Item {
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
