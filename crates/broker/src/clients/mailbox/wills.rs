//! The wills that are queued for a session. A QoS 0 message may bypass a full inflight window, but must not overtake a will
//! of its publisher: the message may come from the publisher's next connection, and say that the device is back.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use model::will_time::client_hash;
use mqtt::Message;

use super::{Mailbox, QueuedMessage};

/// Wildcard client hash, for a queue whose contents are unknown and may include the will of any client. Only retained
/// messages wait for such a possible will, because they carry state.
pub(crate) const ANY_CLIENT: u64 = 0;
/// Maximum number and total bytes of the QoS 0 messages in one mailbox that wait for their publisher's queued will.
const FOLLOWERS_MAX: usize = 65_536;
const FOLLOWER_BYTES_MAX: usize = 8 << 20;

/// The wills in a mailbox, and the QoS 0 messages behind them. Both maps are keyed by the hash of the publisher's client id.
#[derive(Debug, Default)]
pub(super) struct QueuedWills {
    /// The wills in the mailbox, and the messages of QoS 0 behind them, each with its options.
    queued: BTreeMap<u64, VecDeque<(Message, u32)>>,
    /// Number and bytes of the QoS 0 messages that wait for their publisher's queued will. These messages delay no other
    /// publisher, and have their own limit.
    pub followers: usize,
    pub follower_bytes: usize,
    /// For a replicated session: the queue position just after each will.
    ends: BTreeMap<u64, u64>,
}

impl QueuedWills {
    #[cold]
    pub fn account_added(&mut self, new: &QueuedMessage) {
        if let Some(all) = self.queued.get_mut(&publisher_hash(&new.message)).filter(|_| new.options().qos == 0) {
            all.push_back((new.message.clone(), new.options));
            self.followers += 1;
            self.follower_bytes += new.message.as_bytes().len();
        }
    }

    #[cold]
    pub fn account_removed(&mut self, old: &QueuedMessage) {
        let client = publisher_hash(&old.message);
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
    /// Records a will with QoS 1 or 2 that is about to be added to the mailbox.
    pub(crate) fn record_will(&mut self, will: &QueuedMessage) {
        let all = self.wills_mut().queued.entry(publisher_hash(&will.message)).or_default();
        all.push_back((will.message.clone(), will.options));
    }

    /// Records a will in the queue of a replicated session. `unsent` is the range of unsent positions up to the will.
    pub(crate) fn record_replicated_will(&mut self, client: u64, unsent: Range<u64>) {
        let ends = &mut self.wills_mut().ends;
        if ends.len() as u64 > 2 * (unsent.end - unsent.start) + 64 {
            ends.retain(|_, end| *end > unsent.start);
        }
        ends.insert(client, unsent.end);
    }

    pub(crate) fn has_will_of(&self, client: u64) -> bool {
        self.wills().is_some_and(|wills| wills.queued.contains_key(&client))
    }

    /// The position just after the last will of a client, in the queue of a replicated session.
    pub(crate) fn position_after_will(&self, client: u64, is_retained: bool) -> Option<u64> {
        let ends = &self.wills()?.ends;
        ends.get(&client).max(ends.get(&ANY_CLIENT).filter(|_| is_retained)).copied()
    }

    /// Number and bytes of the messages that are queued behind wills. They do not count towards the limits of the zone.
    pub(crate) fn queued_behind_wills(&self) -> (usize, usize) {
        self.wills().map_or((0, 0), |wills| (wills.followers, wills.follower_bytes))
    }

    /// True if `new` is a QoS 0 message that would be queued behind a will, and the limit for such messages is reached.
    pub(super) fn is_over_will_queue_limit(&self, new: &QueuedMessage) -> bool {
        let (count, bytes) = self.queued_behind_wills();
        (count >= FOLLOWERS_MAX || bytes >= FOLLOWER_BYTES_MAX)
            && new.options().qos == 0
            && self.has_will_of(publisher_hash(&new.message))
    }

    fn wills(&self) -> Option<&QueuedWills> {
        self.0.as_ref()?.wills.as_deref()
    }

    fn wills_mut(&mut self) -> &mut QueuedWills {
        self.0.get_or_insert_default().wills.get_or_insert_default()
    }
}

fn publisher_hash(message: &Message) -> u64 {
    client_hash(message.view().publisher)
}
