//! The state of a shard about full queues: the marks of their filters, and the messages that wait. `holding.rs` has the decisions.

use std::collections::{BTreeMap, VecDeque};

use model::routing::groups::group_tag;
use model::routing::routes::{Member, split_shared_filter};
use mqtt::{Message, Now, Reason};
use replica::shortage::marks::Mark;

use crate::Selection;
use crate::observers::review::PostponedPacket;

/// A mark of a filter, with the tag of the shared group that has caused it, or 0.
#[derive(Clone, Copy)]
pub(super) struct MarkedBy {
    pub mark: Mark,
    pub group: u32,
}

impl MarkedBy {
    /// Splits the text of a notice into its filter and its mark.
    pub fn parse(text: &str) -> (&str, MarkedBy) {
        let (mark, key) = Mark::split(text);
        let (filter, group) = split_shared_filter(key).map_or((key, 0), |(_, filter)| (filter, group_tag(key)));
        (filter, MarkedBy { mark, group })
    }
}

impl Member for MarkedBy {
    fn key(&self) -> u64 {
        (self.mark as u64) << 32 | u64::from(self.group)
    }
}

#[derive(Default)]
pub(in crate::sessions) struct Holds {
    /// False if no group has a mark, and no message waits. `may_postpone` is also true if the undivided group has weights.
    pub may_hold: bool,
    pub may_postpone: bool,
    pub sinks: Selection,
    /// The time at which a mark was last set or removed.
    pub changed_at: Now,
    /// The publishers that wait, by the serial number of their connection.
    pub(super) publishers: BTreeMap<u64, HeldPublisher>,
    /// The time of the next check while any publisher waits, and the serial number with which it begins.
    pub check_at: Option<Now>,
    pub next: u64,
    /// The number of publishers that the running check has visited, and whether it has let a message go on.
    pub checked: usize,
    pub has_released: bool,
}

/// A message that waits, or the answer to one that is dropped. That must not overtake earlier answers [MQTT-4.6.0-2].
pub(in crate::sessions) type Held = Result<Message, Reason>;

#[derive(Default)]
pub(super) struct HeldPublisher {
    /// Each message with the time at which it goes on in any case.
    pub messages: VecDeque<(PostponedPacket, Held, Now)>,
    pub bytes: usize,
    /// True from the time at which the messages have reached their limit until all have gone on.
    pub is_paused: bool,
}

impl Holds {
    pub fn has_publisher(&self, serial: u64) -> bool {
        self.publishers.contains_key(&serial)
    }

    /// True if the connection with this serial number must not be read.
    #[inline]
    pub fn pauses(&self, serial: u64) -> bool {
        self.check_at.is_some() && self.publishers.get(&serial).is_some_and(|own| own.is_paused)
    }
}
