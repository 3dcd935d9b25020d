//! Messages that one session group keeps for another, until that group has them exactly once (decisions/replication.md#relay-queues). This file has the
//! requests and the stored forms. `sessions/relays.rs` is the source, `sessions/relayed.rs` the target, and `relays/feed.rs`
//! hands the messages to the shard that proposes them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use consensus::NodeKey;
use consensus::codec::Raw;
use model::routing::groups::MemberSelector;
use model::{SessionGroup, SessionGroups};
use mqtt::Message;
use serde::{Deserialize, Serialize};

use crate::queues::item::{Delivery, QueueItem};

/// A number for each session group, by [`SessionGroup::index`].
pub(crate) type ByGroup = [u64; SessionGroup::SUBGROUPS + 1];

/// A flag in an index of [`RelayRequest::Seen`]. The node was not following that group, so the index may be far too low.
pub(crate) const OUT_OF_TOUCH: u64 = 1 << 62;

macro_rules! for_each_group {
    ($prefix:literal) => {
        for_each_group!($prefix, 0 1 2 3 4 5 6 7 8 9 10 11 12)
    };
    ($prefix:literal, $($number:literal)*) => {
        [$(concat!($prefix, $number)),*]
    };
}

/// The ids of the pseudo-sessions that store the relay queues. Like those of buffers, they begin with U+0000.
const IDS: [&str; SessionGroup::SUBGROUPS + 1] = for_each_group!("\0relay to group ");
/// Pseudo-filters by which a group tells the shards that a relay queue is long or full. They travel as refused filters, and match
/// no topic of a client.
const LONG_FILTERS: [&str; SessionGroup::SUBGROUPS + 1] = for_each_group!("$\0long relay ");
const FULL_FILTERS: [&str; SessionGroup::SUBGROUPS + 1] = for_each_group!("$\0full relay ");

pub fn queue_id(target: SessionGroup) -> &'static str {
    IDS[target.index()]
}

/// The group for which the session with this id is the relay queue. `None` for any other session.
pub(crate) fn target_of(id: &str) -> Option<SessionGroup> {
    id.starts_with('\0').then(|| SessionGroups::SUBGROUPS.iter().find(|target| queue_id(*target) == id))?
}

/// The sizes at which a relay queue slows down or refuses its publishers.
#[derive(Clone, Copy)]
pub enum RelayLimit {
    /// Publishers for the queue wait.
    Long,
    /// Publishers for the queue are refused.
    Full,
}

impl RelayLimit {
    pub fn is_reached(self, count: u64, bytes: u64) -> bool {
        match self {
            RelayLimit::Long => count >= 8_192 || bytes >= 16 << 20,
            RelayLimit::Full => count >= 131_072 || bytes >= 128 << 20,
        }
    }

    pub fn filter(self, target: SessionGroup) -> &'static str {
        match self {
            RelayLimit::Long => LONG_FILTERS[target.index()],
            RelayLimit::Full => FULL_FILTERS[target.index()],
        }
    }
}

/// No PUBLISH has this packet identifier.
pub const NO_PACKET_ID: u16 = 0;

#[derive(Debug, Serialize, Deserialize)]
pub enum RelayRequest<'a> {
    /// The last index that the proposing node has seen in each group. It applies to the messages that follow in this proposal.
    Seen(ByGroup),
    /// A QoS 2 message of a replicated session, for the plain subscribers in `groups` and for members of shared groups.
    Publish {
        /// The slot and the attachment number of the session.
        token: (u32, u64),
        /// [`NO_PACKET_ID`] for a follow-up of the message.
        packet_id: u16,
        groups: SessionGroups,
        picks: Vec<(SessionGroup, String, MemberSelector)>,
        #[serde(borrow)]
        message: Raw<'a>,
    },
    /// Items of a relay queue that share one message, each with its position and, if it is known, the key of its shared group.
    Deliver {
        source: SessionGroup,
        history: u32,
        items: Vec<(u64, RelayRecipients, Option<String>)>,
        message: Raw<'a>,
    },
    /// The target has applied the items of this history before the position `end`.
    Remove {
        target: SessionGroup,
        history: u32,
        end: u64,
    },
    /// Assigns the first item of the group's own relay queue to shared groups. Each pick has a session group and a shared key.
    Assign {
        history: u32,
        position: u64,
        picks: Vec<(SessionGroup, String)>,
    },
    /// Moves messages from the work queue of a shared group to its members in another session group.
    Move {
        key: &'a str,
        to: SessionGroup,
    },
    /// Gives a work queue to the session that was the last member of its shared group in the cluster.
    Keep {
        key: &'a str,
        id: &'a str,
        options: u32,
    },
    /// Holds back later items for `target` until the shard's `batch` is committed there, which `Lift` reports. `Fence`, `Lift`
    /// and `Await` change no replicated state.
    Fence {
        target: SessionGroup,
        shard: u16,
        batch: u64,
    },
    Lift {
        target: SessionGroup,
        shard: u16,
        batch: u64,
    },
    /// Asks for [`crate::notice::Notice::RelaysDrained`] once the targets have applied all earlier items.
    Await {
        targets: SessionGroups,
        shard: u16,
        number: u64,
    },
    /// Like `Assign`, for a shared group without members. The session that has left it last gets the message.
    Return {
        history: u32,
        position: u64,
    },
    /// A record whose order key belongs to `target`. The id of its buffer is the publisher of the message.
    Record {
        target: SessionGroup,
        message: Raw<'a>,
    },
    /// Like `Return`, while the leader lacks the routes of `target`. If no session here takes the message, it waits in the relay
    /// queue for that group, which may have members. Needs state machine version 4.
    ReturnOrRelay {
        history: u32,
        position: u64,
        target: SessionGroup,
    },
}

/// The receivers of an item of a relay queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelayRecipients {
    /// The plain subscribers. `seen` is an index in the Raft log of the target.
    Subscribers { seen: u64 },
    /// The plain subscribers of a will.
    Will,
    /// One member of each shared group that matches a will. The item waits in the source's own relay queue for an `Assign`.
    SharedWill,
    /// A member of the shared group with this tag. With `is_inherited` the message comes from another queue, and a full queue
    /// drops nothing for it.
    Member { tag: u32, pick: MemberSelector, is_inherited: bool },
    /// The buffer of a [`RelayRequest::Record`].
    Buffer,
}

/// Layout of the `options` of a relay item, from the lowest bit: QoS, kind, two flags, history. The QoS is always 1, so that no
/// limit for QoS 0 drops the item.
const KIND_SHIFT: u32 = 2;
const STICKY: u32 = 1 << 4;
/// This flag distinguishes a record from a will, as both have the kind 1.
const RECORD: u32 = STICKY;
const INHERITED: u32 = 1 << 5;
const HISTORY_SHIFT: u32 = 6;
/// Set in the `group` field of an item that stores `seen` there. An import could otherwise mistake the item for a will.
const SEEN_MARK: u32 = 1 << 31;

impl RelayRecipients {
    /// The recipient of a shared message that moves here from another queue. It keeps its [`QueueItem::affinity`], if it has one.
    pub fn inherited(tag: u32, affinity: u32, index: u32) -> RelayRecipients {
        let pick = affinity.checked_sub(1).map_or(MemberSelector::Index(index), |n| MemberSelector::Sticky(n.into()));
        RelayRecipients::Member { tag, pick, is_inherited: true }
    }

    pub fn to_item(self, history: u32) -> QueueItem {
        let (kind, flags, group, affinity) = match self {
            RelayRecipients::Subscribers { seen } => (0, 0, (seen >> 32) as u32 | SEEN_MARK, seen as u32),
            RelayRecipients::Will => (1, 0, 0, 0),
            RelayRecipients::Buffer => (1, RECORD, 0, 0),
            RelayRecipients::SharedWill => (2, 0, 0, 0),
            RelayRecipients::Member { tag, pick, is_inherited } => {
                let flags = u32::from(is_inherited) * INHERITED;
                match pick {
                    MemberSelector::Index(index) => (3, flags, tag, index),
                    // A work queue reduces the token in the same way, so the same member gets the message.
                    MemberSelector::Sticky(token) => (3, flags | STICKY, tag, (token % u64::from(u32::MAX)) as u32),
                }
            }
        };
        let options = 1 | kind << KIND_SHIFT | flags | history << HISTORY_SHIFT;
        QueueItem { options, group, affinity, ..QueueItem::default() }
    }

    pub fn from_item(&QueueItem { options, group, affinity, .. }: &QueueItem) -> RelayRecipients {
        match options >> KIND_SHIFT & 3 {
            0 => RelayRecipients::Subscribers { seen: u64::from(group & !SEEN_MARK) << 32 | u64::from(affinity) },
            1 if options & RECORD != 0 => RelayRecipients::Buffer,
            1 => RelayRecipients::Will,
            2 => RelayRecipients::SharedWill,
            _ => RelayRecipients::Member {
                tag: group,
                pick: match options & STICKY {
                    0 => MemberSelector::Index(affinity),
                    _ => MemberSelector::Sticky(affinity.into()),
                },
                is_inherited: options & INHERITED != 0,
            },
        }
    }
}

/// The low bits of the Raft history in which an item was queued. A new history may use the positions of lost entries again.
pub fn history_of(item: &QueueItem) -> u32 {
    item.options >> HISTORY_SHIFT
}

/// The positions up to which a group has applied the items of one source, for the last four Raft histories of that source. The
/// group stores them in the `facts` field of its own relay queue towards that source.
#[derive(Clone, Copy, Default)]
pub(crate) struct AppliedMarks([(u32, u64); 4]);

impl AppliedMarks {
    /// The first two bytes are invalid as `ConnectionFacts`, so client lists omit the session.
    const TAG: [u8; 2] = [0xff, 0xfe];
    pub const BYTES: usize = 2 + 4 * 12;

    pub fn decode(facts: &[u8]) -> AppliedMarks {
        let mut marks = AppliedMarks::default();
        for (mark, bytes) in marks.0.iter_mut().zip(facts.get(2..).unwrap_or_default().as_chunks::<12>().0) {
            let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
            *mark = (number(&bytes[..4]) as u32, number(&bytes[4..]));
        }
        marks
    }

    pub fn encode(self) -> [u8; Self::BYTES] {
        let mut facts = [0; Self::BYTES];
        facts[..2].copy_from_slice(&Self::TAG);
        for ((history, end), bytes) in self.0.into_iter().zip(facts[2..].as_chunks_mut::<12>().0) {
            bytes[..4].copy_from_slice(&history.to_be_bytes());
            bytes[4..].copy_from_slice(&end.to_be_bytes());
        }
        facts
    }

    /// The first position of this history that has not been applied.
    pub fn end(&self, history: u32) -> u64 {
        self.0.iter().find(|(known, _)| *known == history).map_or(0, |(_, end)| *end)
    }

    /// Sets the mark of a history. A new history replaces the one that was used least recently.
    pub fn advance(&mut self, history: u32, end: u64) {
        debug_assert!(end >= self.end(history), "a mark never goes back, or items would be applied twice");
        let at = self.0.iter().position(|(known, _)| *known == history).unwrap_or(self.0.len() - 1);
        self.0[..=at].rotate_right(1);
        self.0[0] = (history, end);
    }
}

/// The end position of each relay queue of a group, at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RelayEnds(pub(crate) ByGroup);

/// A replica's local state about its relay queues. It is not replicated: its loss only repeats or delays some work.
#[derive(Default)]
pub(crate) struct RelayProgress {
    /// The index of an entry with [`RelayRequest::Seen`], and the values. They are used only within that entry.
    pub seen: (u64, ByGroup),
    /// The targets whose queues are known to be empty.
    pub idle: SessionGroups,
    pub fences: VecDeque<RelayFence>,
    pub waiters: VecDeque<RelayWaiter>,
    /// The last offer for each target, while this node is the leader.
    pub offers: [Option<OfferedItems>; SessionGroup::SUBGROUPS + 1],
    /// Queued messages by journal address, so that the leader need not read them. `recent_bytes` is their size.
    pub recent: BTreeMap<u64, Message>,
    pub recent_bytes: usize,
}

pub(crate) struct RelayFence {
    pub target: SessionGroup,
    pub position: u64,
    pub owner: (NodeKey, u16),
    pub batch: u64,
    /// The time at which the fence ends by itself. It is set in the turn that applies the request.
    pub until: Option<u64>,
}

pub(crate) struct RelayWaiter {
    pub owner: (NodeKey, u16),
    pub number: u64,
    pub ends: RelayEnds,
}

#[derive(Clone, Copy)]
pub(crate) struct OfferedItems {
    /// The position of the first item.
    pub head: u64,
    pub at: u64,
    pub attempt: u32,
}

/// A notice for one shard of the leader.
#[derive(Debug)]
pub enum RelayNotice {
    Offer(RelayOffer),
    /// The last member in this session group has left a shared group that has queued messages.
    LastMemberLeft {
        key: Arc<str>,
        id: Arc<str>,
        options: u32,
    },
}

/// The first items of a relay queue. There is at least one, and all have the same history.
#[derive(Debug)]
pub struct RelayOffer {
    pub target: SessionGroup,
    /// The slot of the queue's pseudo-session.
    pub slot: u32,
    pub items: Vec<Delivery>,
    /// The number of earlier offers that began with the same item.
    pub attempt: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_keeps_its_recipients_and_its_history() {
        let member = |pick, is_inherited| RelayRecipients::Member { tag: u32::MAX, pick, is_inherited };
        for recipients in [
            RelayRecipients::Subscribers { seen: 1 },
            RelayRecipients::Subscribers { seen: 7 << 40 | 9 },
            RelayRecipients::Will,
            RelayRecipients::SharedWill,
            RelayRecipients::Buffer,
            member(MemberSelector::Index(u32::MAX), false),
            member(MemberSelector::Sticky(77), true),
        ] {
            let item = recipients.to_item(0x123_4567);
            assert_eq!((RelayRecipients::from_item(&item), history_of(&item), item.qos()), (recipients, 0x123_4567, 1));
        }
    }

    #[test]
    fn the_marks_of_the_latest_four_histories_are_kept() {
        let mut marks = AppliedMarks::default();
        for (history, end) in [(1, 10), (2, 20), (3, 30), (4, 40), (1, 11), (5, 1 << 40)] {
            marks.advance(history, end);
            marks = AppliedMarks::decode(&marks.encode());
        }
        assert_eq!([1, 2, 3, 4, 5].map(|history| marks.end(history)), [11, 0, 30, 40, 1 << 40]);
    }

    #[test]
    fn only_the_id_of_a_relay_queue_names_a_target() {
        assert!(SessionGroups::SUBGROUPS.iter().all(|target| target_of(queue_id(target)) == Some(target)));
        assert_eq!([target_of("relay to group 1"), target_of("\0buffer 1")], [None, None]);
    }
}
