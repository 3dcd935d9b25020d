//! The wills that wait for a session. A message of QoS 0 passes a full window, but not a will of its publisher: it may be from the next
//! connection, and say that the device is back.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use mqtt::Message;

use super::{Mailbox, QueuedMessage};
use crate::will::client_hash;

/// Stands for all clients, in a queue whose messages are not known. Only retained messages wait for that, as they tell a state.
pub(crate) const ANY_CLIENT: u64 = 0;
/// The messages of QoS 0 that wait for wills in one mailbox, and their bytes.
const FOLLOWERS_MAX: usize = 65_536;
const FOLLOWER_BYTES_MAX: usize = 8 << 20;

/// Both maps are by the hash of the client id.
#[derive(Debug, Default)]
pub(super) struct Wills {
    /// The wills in the mailbox, and the messages of QoS 0 behind them, each with its options.
    queued: BTreeMap<u64, VecDeque<(Message, u32)>>,
    /// The number and the bytes of these with QoS 0. They hold up no other publisher, and have a limit of their own.
    pub followers: usize,
    pub follower_bytes: usize,
    /// For a replicated session: the position behind each will in its queue.
    ends: BTreeMap<u64, u64>,
}

impl Wills {
    #[cold]
    pub fn count_in(&mut self, new: &QueuedMessage) {
        if let Some(all) = self.queued.get_mut(&publisher(&new.message)).filter(|_| new.options().qos == 0) {
            all.push_back((new.message.clone(), new.options));
            self.followers += 1;
            self.follower_bytes += new.message.as_bytes().len();
        }
    }

    #[cold]
    pub fn count_out(&mut self, old: &QueuedMessage) {
        let client = publisher(&old.message);
        let Some(all) = self.queued.get_mut(&client) else { return };
        let is_it = |(message, options): &(Message, u32)| {
            std::ptr::eq(message.as_bytes(), old.message.as_bytes()) && *options == old.options
        };
        if all.iter().position(is_it).and_then(|at| all.remove(at)).is_some() && old.options().qos == 0 {
            self.followers -= 1;
            self.follower_bytes -= old.message.as_bytes().len();
        }
        if all.is_empty() {
            self.queued.remove(&client);
        }
    }
}

impl Mailbox {
    /// A will with QoS 1 or 2 is about to be added.
    pub(crate) fn note_will(&mut self, will: &QueuedMessage) {
        let all = self.wills_mut().queued.entry(publisher(&will.message)).or_default();
        all.push_back((will.message.clone(), will.options));
    }

    /// The same for a replicated session, with the unsent positions up to the will.
    pub(crate) fn note_logged_will(&mut self, client: u64, unsent: Range<u64>) {
        let ends = &mut self.wills_mut().ends;
        if ends.len() as u64 > 2 * (unsent.end - unsent.start) + 64 {
            ends.retain(|_, end| *end > unsent.start);
        }
        ends.insert(client, unsent.end);
    }

    pub(crate) fn has_will_of(&self, client: u64) -> bool {
        self.wills().is_some_and(|wills| wills.queued.contains_key(&client))
    }

    /// The position behind the last will of a client, in the queue of a replicated session.
    pub(crate) fn will_end(&self, client: u64, is_retained: bool) -> Option<u64> {
        let ends = &self.wills()?.ends;
        ends.get(&client).max(ends.get(&ANY_CLIENT).filter(|_| is_retained)).copied()
    }

    /// The number and the bytes of the messages that wait for wills. They do not count towards the limits of the zone.
    pub(crate) fn followers(&self) -> (usize, usize) {
        self.wills().map_or((0, 0), |wills| (wills.followers, wills.follower_bytes))
    }

    /// True if a message of QoS 0 would have to wait for a will, and too many do so.
    pub(super) fn refuses_follower(&self, new: &QueuedMessage) -> bool {
        let (count, bytes) = self.followers();
        (count >= FOLLOWERS_MAX || bytes >= FOLLOWER_BYTES_MAX)
            && new.options().qos == 0
            && self.has_will_of(publisher(&new.message))
    }

    fn wills(&self) -> Option<&Wills> {
        self.0.as_ref()?.wills.as_deref()
    }

    fn wills_mut(&mut self) -> &mut Wills {
        self.0.get_or_insert_default().wills.get_or_insert_default()
    }
}

fn publisher(message: &Message) -> u64 {
    client_hash(message.view().publisher)
}
