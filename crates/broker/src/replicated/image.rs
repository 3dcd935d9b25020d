//! The sessions as bytes, for checkpoints and snapshots. An image has the addresses of the messages.

pub(super) mod format_1;

use std::borrow::Cow;

use consensus::codec::{self, Raw};
use consensus::{Blob, Live, Moves};
use serde::{Deserialize, Serialize};

use super::backlog::Cursor;
use super::item::{Item, Stored};
use super::pace::Pace;
use super::queue::Queue;
use super::session::Session;
use super::sessions::delayed::DelayedRecord;
use super::sessions::wills::WillRecord;
use super::sessions::{Counters, Sessions};
use super::unreleased::Fingerprint;
use super::walk::{Owner, Walk};

/// Begins the key of no group. The slot of a session and its fingerprints follow as numbers. Release 0.3 refuses an unknown kind of record,
/// but overlooks a group without items behind the last session.
const FINGERPRINTS: &str = "\0fingerprints ";
const PIECE_BYTES: usize = 256 << 10;
/// No node has the memory for more sessions.
const SLOTS_MAX: u32 = 1 << 28;
/// No entry has a larger message, and no journal a higher address.
const MESSAGE_BYTES_MAX: u32 = 64 << 20;
const ADDRESS_MAX: u64 = 1 << 62;

#[derive(Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "only one record exists at a time")]
enum Record<'a> {
    Counters(Counters),
    /// By ascending slot.
    Session(SessionRecord<'a>),
    /// The key of a shared group with a work queue, or a text that begins with [`FINGERPRINTS`].
    Group(&'a str),
    /// Of the last session or group, see [`Cursor`].
    Items(Raw<'a>),
    /// Of the last session.
    Pace(Pace),
    Will(WillRecord),
    Delayed(DelayedRecord),
}

#[derive(Serialize, Deserialize)]
struct SessionRecord<'a> {
    slot: u32,
    session: Cow<'a, Session>,
    next: u64,
    handed: u64,
}

impl<'a> SessionRecord<'a> {
    fn new(slot: u32, session: &'a Session, queue: &Queue) -> SessionRecord<'a> {
        SessionRecord { slot, session: Cow::Borrowed(session), next: queue.next, handed: queue.handed }
    }
}

pub struct Image {
    walk: Walk,
    /// They follow the queues.
    copies: Box<dyn Iterator<Item = Record<'static>> + Send>,
    /// The texts of the sessions so far. They follow the queues too.
    fingerprints: Vec<String>,
    piece: Vec<u8>,
    has_addresses: bool,
}

impl Image {
    pub(super) fn new(sessions: &Sessions) -> Image {
        let mut piece = Vec::new();
        codec::put(&mut piece, &Record::Counters(sessions.counters));
        let (wills, delayed) = (sessions.wills.records(), sessions.delayed.records());
        let copies = Box::new(wills.map(Record::Will).chain(delayed.map(Record::Delayed)));
        Image { walk: Walk::new(sessions), copies, fingerprints: Vec::new(), piece, has_addresses: true }
    }

    /// The image without its addresses, which is the same on all replicas.
    pub fn comparable(mut self) -> Vec<Vec<u8>> {
        self.has_addresses = false;
        std::iter::from_fn(|| consensus::Image::next_piece(&mut self, &mut Live::default())).collect()
    }
}

impl consensus::Image for Image {
    fn next_piece(&mut self, live: &mut Live) -> Option<Vec<u8>> {
        let (mut piece, mut items) = (std::mem::take(&mut self.piece), Vec::new());
        while piece.len() < PIECE_BYTES
            && let Some(mut step) = self.walk.step()
        {
            match (step.is_first, step.owner, step.session) {
                (true, Owner::Session(slot), Some(session)) => {
                    codec::put(&mut piece, &Record::Session(SessionRecord::new(*slot, session, &step.queue)));
                    self.fingerprints.extend(fingerprints_text(*slot, &session.awaiting_rel.fingerprints));
                    if step.queue.pace != Pace::NONE {
                        codec::put(&mut piece, &Record::Pace(step.queue.pace));
                    }
                }
                (true, Owner::Group(key), _) => codec::put(&mut piece, &Record::Group(key)),
                _ => {}
            }
            let mut cursor = Cursor::default();
            step.take_items(|mut item| {
                if let Some(Stored { blob, .. }) = &mut item.stored {
                    live.add(blob);
                    blob.address *= u64::from(self.has_addresses);
                }
                cursor.put(&mut items, &item);
                piece.len() + items.len() < PIECE_BYTES
            });
            if !items.is_empty() {
                codec::put(&mut piece, &Record::Items(Raw(&items)));
                items.clear();
            }
        }
        while piece.len() < PIECE_BYTES
            && let Some(mut record) = self.copies.next()
        {
            if let Record::Delayed(DelayedRecord::Copy { address, len, sum, .. }) = &mut record {
                live.add(&Blob { address: *address, len: *len, sum: *sum });
                *address *= u64::from(self.has_addresses);
            }
            codec::put(&mut piece, &record);
        }
        while piece.len() < PIECE_BYTES
            && let Some(text) = self.fingerprints.pop()
        {
            codec::put(&mut piece, &Record::Group(&text));
        }
        Some(piece).filter(|piece| !piece.is_empty())
    }
}

fn fingerprints_text(slot: u32, all: &[Fingerprint]) -> Option<String> {
    let add = |text, Fingerprint { id, sum }: &Fingerprint| text + format!(" {id} {sum}").as_str();
    (!all.is_empty()).then(|| all.iter().fold(format!("{FINGERPRINTS}{slot}"), add))
}

pub struct Loader {
    pub(super) sessions: Sessions,
    /// Of the next items.
    owner: Option<Owner>,
    /// The messages of an image of format 1, by number.
    messages: Vec<Option<Stored>>,
}

impl Loader {
    pub(super) fn new(sessions: Sessions) -> Loader {
        Loader { sessions, owner: None, messages: vec![None] }
    }

    /// `None`: the piece is malformed.
    pub(super) fn load(&mut self, mut piece: &[u8], moves: &Moves) -> Option<()> {
        while !piece.is_empty() {
            match codec::take(&mut piece)? {
                Record::Counters(counters) => self.sessions.counters = counters,
                Record::Session(record) => self.add_session(record)?,
                Record::Pace(pace) => {
                    let session = &mut self.sessions.table[self.owner.as_ref()?.slot()?];
                    let (limits, queue) = (session.limits(), session.queue_mut());
                    (queue.limits, queue.pace) = (limits, pace);
                }
                Record::Group(text) if text.starts_with(FINGERPRINTS) => {
                    self.add_fingerprints(&text[FINGERPRINTS.len()..])?
                }
                Record::Group(key) => self.owner = Some(Owner::Group(key.into())),
                Record::Will(record) => self.sessions.wills.load(record),
                Record::Delayed(mut record) => {
                    if let DelayedRecord::Copy { address, len, .. } = &mut record {
                        *address = moves.translate(*address);
                        (*len <= MESSAGE_BYTES_MAX && *address <= ADDRESS_MAX).then_some(())?;
                    }
                    self.sessions.delayed.load(record);
                }
                Record::Items(Raw(mut bytes)) => {
                    let (mut cursor, mut items) = (Cursor::default(), Vec::new());
                    while !bytes.is_empty() {
                        let mut item = cursor.take(&mut bytes)?;
                        if let Some(Stored { blob, .. }) = &mut item.stored {
                            blob.address = moves.translate(blob.address);
                            (blob.len <= MESSAGE_BYTES_MAX && blob.address <= ADDRESS_MAX).then_some(())?;
                        }
                        items.push(item);
                    }
                    self.add_items(items)?;
                }
            }
        }
        Some(())
    }

    fn add_session(
        &mut self,
        SessionRecord { slot, session, next, handed }: SessionRecord<'_>,
    ) -> Option<()> {
        let is_sorted = session.subscriptions.is_sorted_by(|a, b| a.filter < b.filter);
        (self.owner.replace(Owner::Session(slot)) < self.owner && slot < SLOTS_MAX && is_sorted)
            .then_some(())?;
        let mut session = session.into_owned();
        let queue = session.queue_mut();
        (queue.next, queue.handed) = (next, handed);
        self.sessions.insert(slot, session);
        Some(())
    }

    fn add_fingerprints(&mut self, text: &str) -> Option<()> {
        let mut numbers = text.split(' ');
        let slot =
            numbers.next()?.parse().ok().filter(|slot| self.sessions.table.pages.get(*slot).is_some())?;
        while let Some(id) = numbers.next() {
            let fingerprint = Fingerprint { id: id.parse().ok()?, sum: numbers.next()?.parse().ok()? };
            self.sessions.table[slot].awaiting_rel.fingerprints.push(fingerprint);
        }
        Some(())
    }

    fn add_items(&mut self, items: Vec<Item>) -> Option<()> {
        self.sessions.restore(self.owner.as_ref()?, items);
        Some(())
    }
}
