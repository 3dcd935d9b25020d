//! Keeps a new START from doubling messages. The session may have queued messages for the former START. And a reader that stores its
//! position names it in a SUBSCRIBE after each connect, when its session has already sent some of those.

use std::collections::{BTreeMap, BTreeSet};

use model::routing::groups::stable_hash;
use mqtt::{Epoch, Message};

use crate::cursor::{Cursor, Start};
use crate::page::position_of;
use crate::readers::BATCH_MAX;

/// A resumed reader gets no new batch for this many milliseconds, unless its SUBSCRIBE comes earlier.
const HOLD_MS: u64 = 300;
/// A new START that comes later than this after the connect is a plain seek.
const CLAIM_MS: u64 = 5_000;
/// Maximum number of messages that are remembered for one client.
const SENT_MAX: usize = 2 * BATCH_MAX;

/// The clients of a shard whose readers have just been resumed or moved, by slot.
#[derive(Default)]
pub struct Seeks(BTreeMap<u32, Seeker>);

#[derive(Default)]
struct Seeker {
    resumed_at: u64,
    /// The resumed subscriptions that no SUBSCRIBE of this connection has named yet.
    unclaimed: Vec<String>,
    /// By the subscription with the new START.
    seeks: BTreeMap<String, Seek>,
    /// The hashes of the messages that this connection has got. Each has its position in a property.
    sent: BTreeSet<u64>,
}

struct Seek {
    filter: String,
    /// Queued messages of the filter before this position are dropped, until the new reader begins.
    stale_until: u64,
    /// The new reader omits the sent messages before this position.
    overlap_until: u64,
}

impl Seeks {
    pub fn resume(&mut self, slot: u32, readers: Vec<Cursor>, now: Epoch) {
        let unclaimed = Vec::from_iter(readers.into_iter().map(|it| it.subscription));
        self.0.insert(slot, Seeker { resumed_at: now.0, unclaimed, ..Seeker::default() });
        self.change(slot, |_| {});
    }

    /// Takes a repeated SUBSCRIBE. Returns true if it is the first after a resume.
    pub fn claim(&mut self, slot: u32, old: &Cursor, now: Epoch) -> bool {
        self.expire(slot, now);
        self.0.get_mut(&slot).is_some_and(|own| own.unclaimed.extract_if(.., |it| *it == old.subscription).count() > 0)
    }

    /// Takes a SUBSCRIBE with another START. `is_alone` says that no other subscription of the client has topics of this reader.
    pub fn seek(&mut self, slot: u32, [old, new]: [&Cursor; 2], is_alone: bool, now: Epoch) {
        let is_resumed = self.claim(slot, old, now);
        let stale_until = match new.start() {
            _ if !is_alone => 0,
            // It goes on where it was, and the stream may no longer have what the session has.
            Some(Start::At(position @ 1..)) if is_resumed => position,
            _ => u64::MAX,
        };
        let seek =
            Seek { filter: new.filter.clone(), stale_until, overlap_until: if is_resumed { old.position } else { 0 } };
        self.0.entry(slot).or_default().seeks.insert(new.subscription.clone(), seek);
    }

    /// Takes each message that a session is about to send from its queue. Returns false if it has to be dropped.
    #[inline]
    pub fn admits(&mut self, slot: u32, message: &Message) -> bool {
        self.0.is_empty() || self.record(slot, message)
    }

    #[cold]
    fn record(&mut self, slot: u32, message: &Message) -> bool {
        let is_stale = self.is_stale(slot, message);
        match self.0.get_mut(&slot) {
            Some(own) if is_stale => _ = own.sent.remove(&stable_hash(message.as_bytes())),
            Some(own) if own.sent.len() < SENT_MAX => _ = own.sent.insert(stable_hash(message.as_bytes())),
            _ => {}
        }
        !is_stale
    }

    /// True if a message was queued for a former START, and the reader no longer wants it there.
    pub fn is_stale(&self, slot: u32, message: &Message) -> bool {
        let (mut seeks, view) = (self.0.get(&slot).into_iter().flat_map(|own| own.seeks.values()), message.view());
        seeks.any(|it| {
            mqtt::topic::matches(&it.filter, view.topic) && position_of(&view).is_some_and(|at| at < it.stale_until)
        })
    }

    /// True if a reader has to wait: for its SUBSCRIBE, or until all that the former START has queued has passed.
    pub fn delays(&mut self, slot: u32, cursor: &Cursor, queued: usize, now: Epoch) -> bool {
        self.expire(slot, now);
        let Some(own) = self.0.get_mut(&slot) else { return false };
        match own.seeks.get_mut(&cursor.subscription) {
            Some(_) if cursor.is_new() && queued > 0 => return true,
            Some(seek) => seek.stale_until = 0,
            None => {}
        }
        own.unclaimed.contains(&cursor.subscription) && now.0.abs_diff(own.resumed_at) < HOLD_MS
    }

    /// Removes the messages of a batch that the connection has got for the former START. `cursor` is that after the batch.
    pub fn omit_sent(&mut self, slot: u32, cursor: &Cursor, messages: &mut Vec<Message>) {
        self.change(slot, |own| {
            let Some(&Seek { overlap_until, .. }) = own.seeks.get(&cursor.subscription) else { return };
            messages.retain(|it| overlap_until == 0 || !own.sent.contains(&stable_hash(it.as_bytes())));
            if !cursor.is_new() && cursor.position >= overlap_until {
                own.seeks.remove(&cursor.subscription);
            }
        });
    }

    /// Takes the end of a subscription.
    #[inline]
    pub fn forget(&mut self, slot: u32, subscription: &str) {
        self.change(slot, |own| {
            own.unclaimed.retain(|it| it != subscription);
            own.seeks.remove(subscription);
        });
    }

    fn expire(&mut self, slot: u32, now: Epoch) {
        self.change(slot, |own| own.unclaimed.retain(|_| now.0.abs_diff(own.resumed_at) < CLAIM_MS));
    }

    #[inline]
    fn change(&mut self, slot: u32, change: impl FnOnce(&mut Seeker)) {
        let Some(own) = self.0.get_mut(&slot) else { return };
        change(own);
        if own.unclaimed.is_empty() && own.seeks.is_empty() {
            self.0.remove(&slot);
        }
    }
}
