//! Keeps a new START from doubling messages. A reader that stores its position names it in a SUBSCRIBE after each connect. By then its
//! session has already sent what it had queued for the former START.

use std::collections::{BTreeMap, BTreeSet};

use model::routing::groups::stable_hash;
use mqtt::{Epoch, Message};

use crate::cursor::Cursor;
use crate::readers::BATCH_MAX;

/// A resumed reader gets no new batch for this many milliseconds, unless its SUBSCRIBE comes earlier.
const HOLD_MS: u64 = 300;
/// A new START that comes later than this after the connect is a plain seek.
const CLAIM_MS: u64 = 5_000;
/// Maximum number of messages that are remembered for one client.
const SENT_MAX: usize = 2 * BATCH_MAX;

/// The sessions of a shard that have just been resumed with readers, by slot.
#[derive(Default)]
pub struct Resumptions(BTreeMap<u32, Resumption>);

struct Resumption {
    began: Epoch,
    /// The subscriptions that no SUBSCRIBE of this connection has named yet.
    unclaimed: Vec<String>,
    /// The subscriptions with a new START, each with the position that the former one had reached.
    overlaps: BTreeMap<String, u64>,
    /// The hashes of the messages that this connection has got. Each has its position in a property.
    sent: BTreeSet<u64>,
}

impl Resumptions {
    pub fn begin(&mut self, slot: u32, readers: Vec<Cursor>, now: Epoch) {
        let unclaimed = Vec::from_iter(readers.into_iter().map(|it| it.subscription));
        self.0.insert(slot, Resumption { began: now, unclaimed, overlaps: BTreeMap::new(), sent: BTreeSet::new() });
        self.change(slot, |_| {});
    }

    /// Takes each message that a session sends from its queue.
    #[inline]
    pub fn record(&mut self, slot: u32, message: &Message) {
        if !self.0.is_empty()
            && let Some(own) = self.0.get_mut(&slot).filter(|own| own.sent.len() < SENT_MAX)
        {
            own.sent.insert(stable_hash(message.as_bytes()));
        }
    }

    /// True if a reader has to wait: for its SUBSCRIBE, or until all that the former START has queued is known.
    pub fn delays(&mut self, slot: u32, cursor: &Cursor, queued: usize, now: Epoch) -> bool {
        self.expire(slot, now);
        self.0.get(&slot).is_some_and(|own| {
            (own.unclaimed.contains(&cursor.subscription) && now.0.abs_diff(own.began.0) < HOLD_MS)
                || (own.overlaps.contains_key(&cursor.subscription) && cursor.is_new() && queued > 0)
        })
    }

    /// Takes a SUBSCRIBE for the reader `old`. `new` is the subscription that replaces it, if the START differs.
    pub fn claim(&mut self, slot: u32, old: &Cursor, new: Option<&str>, now: Epoch) {
        self.expire(slot, now);
        self.change(slot, |own| {
            let is_first = own.unclaimed.contains(&old.subscription);
            own.unclaimed.retain(|it| *it != old.subscription);
            if let Some(new) = new {
                own.overlaps.remove(&old.subscription);
                own.overlaps.extend(is_first.then(|| (new.to_owned(), old.position)));
            }
        });
    }

    /// Removes the messages of a batch that the connection has got for the former START. `cursor` is that after the batch.
    pub fn omit_sent(&mut self, slot: u32, cursor: &Cursor, messages: &mut Vec<Message>) {
        self.change(slot, |own| {
            let Some(&end) = own.overlaps.get(&cursor.subscription) else { return };
            messages.retain(|it| !own.sent.contains(&stable_hash(it.as_bytes())));
            if !cursor.is_new() && cursor.position >= end {
                own.overlaps.remove(&cursor.subscription);
            }
        });
    }

    /// Takes the end of a subscription.
    #[inline]
    pub fn forget(&mut self, slot: u32, subscription: &str) {
        self.change(slot, |own| {
            own.unclaimed.retain(|it| it != subscription);
            own.overlaps.remove(subscription);
        });
    }

    fn expire(&mut self, slot: u32, now: Epoch) {
        self.change(slot, |own| own.unclaimed.retain(|_| now.0.abs_diff(own.began.0) < CLAIM_MS));
    }

    #[inline]
    fn change(&mut self, slot: u32, change: impl FnOnce(&mut Resumption)) {
        let Some(own) = self.0.get_mut(&slot) else { return };
        change(own);
        if own.unclaimed.is_empty() && own.overlaps.is_empty() {
            self.0.remove(&slot);
        }
    }
}
