//! An *image* is the encoded state of the replicated sessions, for checkpoints and snapshots. It has only the addresses of
//! messages.

mod format_1;
pub(crate) mod subgroup;

use std::borrow::Cow;

use consensus::codec::{self, Raw};
use consensus::{AddressMap, Blob, LiveBlobSet};
use serde::{Deserialize, Serialize};

use crate::division::DivisionProgress;
use crate::queues::backlog::ItemDeltaCodec;
use crate::queues::item::{JournalMessage, QueueItem};
use crate::queues::pace::DeliveryRate;
use crate::queues::queue::Queue;
use crate::queues::room::QueueRoom;
use crate::queues::walk::{QueueOwner, QueueWalk};
use crate::relays::ended::EndedSubscription;
use crate::session::{Session, SessionPresence};
use crate::sessions::delayed::DelayedRecord;
use crate::sessions::wills::WillRecord;
use crate::sessions::{Counters, Sessions};
use crate::unreleased::Fingerprint;

/// Prefix of a fake group key that stores a session's slot and QoS 2 fingerprints in a snapshot.
/// Such a group is empty, and follows the last session.
const FINGERPRINTS: &str = "\0fingerprints ";
/// The same for the slot of a session with [`Session::silent_since`].
const SILENT: &str = "\0silent ";
/// The same for [`Counters::room`].
const ROOM: &str = "\0room ";
const PIECE_BYTES: usize = 256 << 10;
/// Upper bound for session slots in an image. No node has the memory for more sessions.
const SLOTS_MAX: u32 = 1 << 28;
/// Upper bounds for the size and the journal address of a message. An image with larger values is malformed.
const MESSAGE_BYTES_MAX: u32 = 64 << 20;
const ADDRESS_MAX: u64 = 1 << 62;

#[derive(Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "only one record exists at a time")]
enum ImageRecord<'a> {
    Counters(Counters),
    /// One session. Sessions are written in ascending order of slots.
    Session(SessionRecord<'a>),
    /// The key of a shared group with a work queue, or a text that begins with [`FINGERPRINTS`], [`SILENT`] or [`ROOM`].
    Group(&'a str),
    /// Queue items of the preceding session or group, see [`ItemDeltaCodec`].
    Items(Raw<'a>),
    /// The delivery rate of the preceding session.
    Pace(DeliveryRate),
    Will(WillRecord),
    Delayed(DelayedRecord),
    /// This record follows the counters. It is omitted until a division begins.
    Division(DivisionProgress),
    /// Only a subgroup has these records.
    Ended(EndedSubscription),
    /// See [`Counters::are_readers_suspended`].
    ReadersSuspended,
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

type CopyRecords = Box<dyn Iterator<Item = ImageRecord<'static>> + Send>;

pub struct SessionsImage {
    walk: QueueWalk,
    /// The records of wills and delayed messages, which are written after the queues.
    copies: CopyRecords,
    /// The fake group keys of the sessions written so far. They are also written after the queues.
    fake_groups: Vec<String>,
    piece: Vec<u8>,
    has_addresses: bool,
}

impl SessionsImage {
    pub(crate) fn new(sessions: &Sessions) -> SessionsImage {
        let (wills, delayed) = (sessions.wills.image_records(), sessions.delayed.image_records());
        let ended = sessions.ended.image_records().map(ImageRecord::Ended);
        let copies = Box::new(wills.map(ImageRecord::Will).chain(delayed.map(ImageRecord::Delayed)).chain(ended));
        let progress = match sessions.group {
            group if group.is_subgroup() => {
                DivisionProgress::Subgroup { group, last_attachment: sessions.division.last_inherited_attachment() }
            }
            _ => sessions.division.progress.clone(),
        };
        SessionsImage::from_contents(sessions.counters, progress, QueueWalk::new(sessions), copies)
    }

    fn from_contents(
        counters: Counters,
        progress: DivisionProgress,
        walk: QueueWalk,
        copies: CopyRecords,
    ) -> SessionsImage {
        let mut piece = Vec::new();
        codec::put(&mut piece, &ImageRecord::Counters(counters));
        if progress != DivisionProgress::Undivided {
            codec::put(&mut piece, &ImageRecord::Division(progress));
        }
        if counters.are_readers_suspended {
            codec::put(&mut piece, &ImageRecord::ReadersSuspended);
        }
        let room = (counters.room != QueueRoom::default()).then(|| format!("{ROOM}{}", counters.room.0));
        SessionsImage { walk, copies, fake_groups: Vec::from_iter(room), piece, has_addresses: true }
    }

    /// Returns the pieces of the image without journal addresses, so that they are equal on all replicas.
    pub fn into_comparable_pieces(mut self) -> Vec<Vec<u8>> {
        self.has_addresses = false;
        std::iter::from_fn(|| consensus::Image::next_piece(&mut self, &mut LiveBlobSet::default())).collect()
    }
}

impl consensus::Image for SessionsImage {
    fn next_piece(&mut self, live: &mut LiveBlobSet) -> Option<Vec<u8>> {
        let (mut piece, mut items) = (std::mem::take(&mut self.piece), Vec::new());
        while piece.len() < PIECE_BYTES
            && let Some(mut step) = self.walk.step()
        {
            match (step.is_first, step.owner, step.session) {
                (true, QueueOwner::Session(slot), Some(session)) => {
                    codec::put(&mut piece, &ImageRecord::Session(SessionRecord::new(*slot, session, &step.queue)));
                    self.fake_groups.extend(session.silent_since().map(|_| format!("{SILENT}{slot}")));
                    self.fake_groups.extend(fingerprints_text(*slot, &session.awaiting_rel.fingerprints));
                    if step.queue.pace != DeliveryRate::NONE {
                        codec::put(&mut piece, &ImageRecord::Pace(step.queue.pace));
                    }
                }
                (true, QueueOwner::Group(key), _) => codec::put(&mut piece, &ImageRecord::Group(key)),
                _ => {}
            }
            let mut cursor = ItemDeltaCodec::default();
            step.take_items(|mut item| {
                if let Some(JournalMessage { blob, .. }) = &mut item.stored {
                    live.add(blob);
                    blob.address *= u64::from(self.has_addresses);
                }
                cursor.encode_item(&mut items, &item);
                piece.len() + items.len() < PIECE_BYTES
            });
            if !items.is_empty() {
                codec::put(&mut piece, &ImageRecord::Items(Raw(&items)));
                items.clear();
            }
        }
        while piece.len() < PIECE_BYTES
            && let Some(mut record) = self.copies.next()
        {
            if let ImageRecord::Delayed(DelayedRecord::Copy { address, len, sum, .. }) = &mut record {
                live.add(&Blob { address: *address, len: *len, sum: *sum });
                *address *= u64::from(self.has_addresses);
            }
            codec::put(&mut piece, &record);
        }
        while piece.len() < PIECE_BYTES
            && let Some(text) = self.fake_groups.pop()
        {
            codec::put(&mut piece, &ImageRecord::Group(&text));
        }
        Some(piece).filter(|piece| !piece.is_empty())
    }
}

fn fingerprints_text(slot: u32, all: &[Fingerprint]) -> Option<String> {
    let add = |text, Fingerprint { id, sum }: &Fingerprint| text + format!(" {id} {sum}").as_str();
    (!all.is_empty()).then(|| all.iter().fold(format!("{FINGERPRINTS}{slot}"), add))
}

pub struct ImageLoader {
    pub(crate) sessions: Sessions,
    /// The session or group to which the next queue items belong.
    owner: Option<QueueOwner>,
    /// The messages of a snapshot in the old format 1, indexed by their numbers.
    messages: Vec<Option<JournalMessage>>,
}

impl ImageLoader {
    pub(crate) fn new(sessions: Sessions) -> ImageLoader {
        ImageLoader { sessions, owner: None, messages: vec![None] }
    }

    /// Loads one piece of an image. Returns `None` if the piece is malformed.
    pub(crate) fn load(&mut self, mut piece: &[u8], moves: &AddressMap) -> Option<()> {
        while !piece.is_empty() {
            match codec::take(&mut piece)? {
                ImageRecord::Counters(counters) => self.sessions.counters = counters,
                ImageRecord::ReadersSuspended => self.sessions.counters.are_readers_suspended = true,
                ImageRecord::Division(progress) => {
                    if let DivisionProgress::Subgroup { group, .. } = progress {
                        group.is_subgroup().then_some(())?;
                        self.sessions.group = group;
                    }
                    self.sessions.division.progress = progress;
                }
                ImageRecord::Session(record) => self.add_session(record)?,
                ImageRecord::Pace(pace) => {
                    let session = &mut self.sessions.table[self.owner.as_ref()?.slot()?];
                    let (limits, queue) = (session.queue_limits(), session.queue_mut());
                    (queue.limits, queue.pace) = (limits, pace);
                }
                ImageRecord::Group(text) if text.starts_with(FINGERPRINTS) => {
                    self.add_fingerprints(&text[FINGERPRINTS.len()..])?
                }
                ImageRecord::Group(text) if text.starts_with(SILENT) => {
                    self.sessions.restore_silence(text[SILENT.len()..].parse().ok()?)?
                }
                ImageRecord::Group(text) if text.starts_with(ROOM) => {
                    let room = QueueRoom(text[ROOM.len()..].parse().ok()?);
                    self.sessions.set_room(|_, _| room)
                }
                ImageRecord::Group(key) => self.owner = Some(QueueOwner::Group(key.into())),
                ImageRecord::Ended(ended) => self.sessions.ended.push(ended),
                ImageRecord::Will(record) => self.sessions.wills.load(record),
                ImageRecord::Delayed(mut record) => {
                    if let DelayedRecord::Copy { address, len, .. } = &mut record {
                        *address = moves.translate(*address);
                        (*len <= MESSAGE_BYTES_MAX && *address <= ADDRESS_MAX).then_some(())?;
                    }
                    self.sessions.delayed.load(record);
                }
                ImageRecord::Items(Raw(mut bytes)) => {
                    let (mut cursor, mut items) = (ItemDeltaCodec::default(), Vec::new());
                    while !bytes.is_empty() {
                        let mut item = cursor.decode_item(&mut bytes)?;
                        if let Some(JournalMessage { blob, .. }) = &mut item.stored {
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

    fn add_session(&mut self, SessionRecord { slot, session, next, handed }: SessionRecord<'_>) -> Option<()> {
        let is_sorted = session.subscriptions.is_sorted_by(|a, b| a.filter < b.filter);
        (self.owner.replace(QueueOwner::Session(slot)) < self.owner && slot < SLOTS_MAX && is_sorted).then_some(())?;
        if let SessionPresence::Attached { attachment, .. } = session.presence {
            self.sessions.division.restore_attachment(attachment, slot);
        }
        let mut session = session.into_owned();
        let queue = session.queue_mut();
        (queue.next, queue.handed) = (next, handed);
        self.sessions.insert(slot, session);
        Some(())
    }

    fn add_fingerprints(&mut self, text: &str) -> Option<()> {
        let mut numbers = text.split(' ');
        let slot = numbers.next()?.parse().ok().filter(|slot| self.sessions.table.pages.get(*slot).is_some())?;
        while let Some(id) = numbers.next() {
            let fingerprint = Fingerprint { id: id.parse().ok()?, sum: numbers.next()?.parse().ok()? };
            self.sessions.table[slot].awaiting_rel.fingerprints.push(fingerprint);
        }
        Some(())
    }

    fn add_items(&mut self, items: Vec<QueueItem>) -> Option<()> {
        self.sessions.restore_items(self.owner.as_ref()?, items);
        Some(())
    }
}
