//! Recognises a duplicate of a QoS 1 or 2 PUBLISH that the broker has accepted.
//!
//! A duplicate has the message id and the content of its original. But so may a new message from firmware that uses one id
//! for all its messages. In doubt a message counts as new, because a duplicate does less harm than a loss.

use std::collections::VecDeque;

use mqtt::Now;

/// Maximum number of remembered messages. It is below 256, so a wrapped 8-bit message id is not taken for a duplicate.
const ENTRIES_MAX: usize = 240;
/// The time in which a retransmission may arrive. A device gives up after at most 5 repetitions, 15 s apart (§7.2).
const RETRANSMISSION_MS: u32 = 120_000;
/// The time in which the network may deliver one datagram twice.
const NETWORK_MS: u32 = 5_000;

/// The identity of a PUBLISH.
#[derive(Clone, Copy, Default)]
pub struct Fingerprint {
    /// A hash of the topic, the payload and all flags except DUP.
    pub hash: u32,
    pub id: u16,
    pub is_dup: bool,
    /// True if the message has QoS 2, and its PUBREL has not arrived.
    pub awaits_release: bool,
}

/// The way in which a device chooses message ids, judged by its last two messages.
#[derive(Clone, Copy, Default)]
enum MessageIdPattern {
    #[default]
    Unknown,
    Changing,
    Fixed,
}

#[derive(Default)]
pub struct DuplicateDetector {
    /// The recently accepted messages, oldest first, each with the low 32 bits of its time.
    #[allow(clippy::box_collection, reason = "an idle device pays for one pointer")]
    recent: Option<Box<VecDeque<(Fingerprint, u32)>>>,
    last_id: Option<u16>,
    numbering: MessageIdPattern,
}

impl DuplicateDetector {
    pub fn is_duplicate(&mut self, new: Fingerprint, now: Now) -> bool {
        let Some(&mut (old, at)) = self.latest_with_id(new.id).filter(|(old, _)| old.hash == new.hash) else {
            return false;
        };
        let is_retransmission = new.is_dup && age(at, now) < RETRANSMISSION_MS;
        old.awaits_release
            || match self.numbering {
                // A retransmission may overtake its original.
                MessageIdPattern::Unknown => is_retransmission || (old.is_dup && age(at, now) < NETWORK_MS),
                MessageIdPattern::Changing => is_retransmission || age(at, now) < NETWORK_MS,
                MessageIdPattern::Fixed => false,
            }
    }

    /// Records an accepted message. If `may_grow` is false and the list is full, the message replaces the oldest entry.
    pub fn remember(&mut self, new: Fingerprint, may_grow: bool, now: Now) {
        self.numbering = match self.last_id.replace(new.id) {
            None => MessageIdPattern::Unknown,
            Some(id) if id == new.id => MessageIdPattern::Fixed,
            Some(_) => MessageIdPattern::Changing,
        };
        let recent = self.recent.get_or_insert_default();
        let is_full = recent.len() == if may_grow { ENTRIES_MAX } else { recent.capacity().min(ENTRIES_MAX) };
        if is_full || recent.front().is_some_and(|(_, at)| age(*at, now) >= RETRANSMISSION_MS) {
            recent.pop_front();
        }
        recent.push_back((new, now.0 as u32));
    }

    pub fn mark_released(&mut self, id: u16) {
        if let Some((old, _)) = self.latest_with_id(id) {
            old.awaits_release = false;
        }
    }

    pub fn expire(&mut self, now: Now) {
        if self.wake_at(now) == Some(now) {
            self.recent = None;
        }
    }

    pub fn wake_at(&self, now: Now) -> Option<Now> {
        let (_, at) = self.recent.as_ref()?.back()?;
        Some(now.plus(RETRANSMISSION_MS.saturating_sub(age(*at, now)).into()))
    }

    pub fn bytes(&self) -> usize {
        self.recent.as_ref().map_or(0, |recent| recent.capacity() * size_of::<(Fingerprint, u32)>())
    }

    fn latest_with_id(&mut self, id: u16) -> Option<&mut (Fingerprint, u32)> {
        self.recent.as_mut()?.iter_mut().rfind(|(old, _)| old.id == id)
    }
}

fn age(at: u32, now: Now) -> u32 {
    (now.0 as u32).wrapping_sub(at)
}
