//! The sessions as bytes, for checkpoints and snapshots. A message is in an image once, however many sessions have it.

use std::borrow::Cow;

use consensus::codec;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use mqtt::Message;
use serde::{Deserialize, Serialize};

use super::queue::Item;
use super::request::Body;
use super::session::Session;
use super::sessions::Sessions;
use super::table::Pages;

const PIECE_BYTES: usize = 256 << 10;
/// Queued messages of one piece, at most. They take time even where they take no bytes.
const PIECE_ITEMS: usize = 64 << 10;
/// No node has the memory for more sessions.
const SLOTS_MAX: u32 = 1 << 28;

#[derive(Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "only one record exists at a time")]
enum Record<'a> {
    Counters {
        attachments: u64,
        subscribed_in: u64,
    },
    /// By ascending slot.
    Session {
        slot: u32,
        session: Cow<'a, Session>,
        next: u64,
        handed: u64,
    },
    /// Messages are numbered from 1.
    Message(Body),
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

pub struct Image {
    pages: Pages,
    piece: Vec<u8>,
    slot: u32,
    /// Items of that session that are written; `None` before the session itself.
    written: Option<usize>,
    /// Numbers of the messages by their addresses, which `pages` keeps alive.
    numbers: HashMap<usize, u64, FixedState>,
}

impl Image {
    pub(super) fn new(sessions: &Sessions) -> Image {
        let (&Sessions { attachments, subscribed_in, .. }, mut piece) = (sessions, Vec::new());
        codec::put(&mut piece, &Record::Counters { attachments, subscribed_in });
        Image {
            pages: sessions.table.pages.clone(),
            piece,
            slot: 0,
            written: None,
            numbers: HashMap::default(),
        }
    }

    /// Writes the next session as far as the piece has room, and at most `limit` of its items. Returns their number.
    fn write_session(&mut self, limit: usize) -> usize {
        let Image { pages, piece, slot, written, numbers } = self;
        let Some(session) = pages.get(*slot) else {
            *slot += 1;
            return 0;
        };
        let queue = &session.queue;
        let first = written.unwrap_or_else(|| {
            let session = Cow::Borrowed(session);
            codec::put(
                piece,
                &Record::Session { slot: *slot, session, next: queue.next, handed: queue.handed },
            );
            0
        });
        let (mut runs, mut count) = (Vec::<Run>::new(), 0);
        while let Some(item) =
            queue.items.get(first + count).filter(|_| count < limit && piece.len() < PIECE_BYTES)
        {
            let next = numbers.len() as u64 + 1;
            let message = item.message.as_ref().map_or(0, |message| {
                *numbers.entry(message.as_bytes().as_ptr().addr()).or_insert_with(|| {
                    codec::put(piece, &Record::Message(Body(message.clone())));
                    next
                })
            });
            let one =
                Run { position: item.position, message, options: item.options, group: item.group, count: 1 };
            match runs.last_mut() {
                Some(run) if run.nth(run.count) == one => run.count += 1,
                _ => runs.push(one),
            }
            count += 1;
        }
        runs.into_iter().for_each(|run| codec::put(piece, &Record::Items(run)));
        *written = Some(first + count).filter(|written| *written < queue.items.len());
        *slot += u32::from(written.is_none());
        count
    }
}

impl Iterator for Image {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut items = 0;
        while self.slot < self.pages.end() && self.piece.len() < PIECE_BYTES && items < PIECE_ITEMS {
            items += self.write_session(PIECE_ITEMS - items);
        }
        Some(std::mem::take(&mut self.piece)).filter(|piece| !piece.is_empty())
    }
}

pub struct Loader {
    pub(super) sessions: Sessions,
    /// By number.
    messages: Vec<Option<Message>>,
    /// Of the last session.
    slot: Option<u32>,
}

impl Loader {
    pub(super) fn new(sessions: Sessions) -> Loader {
        Loader { sessions, messages: vec![None], slot: None }
    }

    /// `None`: the piece is malformed.
    pub(super) fn load(&mut self, mut piece: &[u8]) -> Option<()> {
        let sessions = &mut self.sessions;
        while !piece.is_empty() {
            match codec::take(&mut piece)? {
                Record::Counters { attachments, subscribed_in } => {
                    (sessions.attachments, sessions.subscribed_in) = (attachments, subscribed_in);
                }
                Record::Session { slot, session, next, handed } => {
                    let is_sorted = session.subscriptions.is_sorted_by(|a, b| a.filter < b.filter);
                    (self.slot.replace(slot) < Some(slot) && slot < SLOTS_MAX && is_sorted).then_some(())?;
                    let mut session = session.into_owned();
                    (session.queue.next, session.queue.handed) = (next, handed);
                    sessions.insert(slot, session);
                }
                Record::Message(body) => self.messages.push(Some(body.0)),
                Record::Items(run) => {
                    let items = &mut sessions.table[self.slot?].queue.items;
                    for Run { position, message, options, group, .. } in (0..run.count).map(|n| run.nth(n)) {
                        let message = self.messages.get(message as usize)?.clone();
                        items.push_back(Item { position, message, options, group });
                    }
                    sessions.queued += u64::from(run.count);
                }
            }
        }
        Some(())
    }
}
