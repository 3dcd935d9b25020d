//! The index of topic filters. [`Table`] maps filters to sets; a shard keeps its own subscribers in one. [`Interest`] has the
//! destinations that want a topic. This module knows neither sessions nor messages.

mod interest;
mod knowledge;
mod levels;
mod set;
mod table;
mod trie;

pub use interest::{Change, DestinationInterest, GroupCount, Interest, RouteDemand};
pub use knowledge::RouteKnowledge;
pub use set::{Member, Set};
pub use table::{FilterId, Table};

use crate::session_group::SessionGroup;

/// A shard of this node, or a peer node. The numbers are only valid on the node that assigns them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Destination(pub u16);

impl Destination {
    /// The number of the first peer. Shards have lower numbers.
    const PEERS: u16 = 256;

    /// The number of the first destination that is a Raft log. Each session group has two.
    const LOGS: u16 = u16::MAX - 2 * SessionGroup::SUBGROUPS as u16 - 1;

    /// The Raft log of a cluster that is not divided.
    pub const LOG: Destination = Destination::log(SessionGroup::UNDIVIDED);

    /// The Raft log of a session group. It counts as a peer, so forwarded messages are not sent to it.
    pub const fn log(group: SessionGroup) -> Destination {
        Destination(u16::MAX - 2 * group.index() as u16)
    }

    /// The Raft log as a destination for QoS 1 and 2 messages only.
    pub const fn log_acknowledged(group: SessionGroup) -> Destination {
        Destination(Destination::log(group).0 - 1)
    }

    /// True for the destinations of the Raft logs.
    #[inline]
    pub fn is_log(self) -> bool {
        self.0 >= Self::LOGS
    }

    /// The session group whose Raft log this is.
    #[inline]
    pub fn session_group(self) -> Option<SessionGroup> {
        SessionGroup::from_index(usize::from(u16::MAX - self.0) / 2)
    }

    /// Shard `n` of this node. `n` is below 256.
    pub const fn shard(n: u16) -> Destination {
        debug_assert!(n < Self::PEERS, "a node has at most 256 shards");
        Destination(n)
    }

    /// The peer in slot `n` of this node's list of peers.
    pub const fn peer(n: u16) -> Destination {
        Destination(Self::PEERS + n)
    }

    /// True for a peer, false for a shard of this node.
    pub fn is_peer(self) -> bool {
        self.0 >= Self::PEERS
    }

    /// The number of the shard or of the peer's slot.
    pub fn number(self) -> u16 {
        if self.is_peer() { self.0 - Self::PEERS } else { self.0 }
    }
}

/// Splits a shared filter, `$share/<group>/<filter>` or `$queue/<filter>`, into group and filter. `None`: the filter is not
/// shared. The group of `$queue/` is named `$queue`. [MQTT-4.8.2]
pub fn split_shared_filter(filter: &str) -> Option<(&str, &str)> {
    if let Some(rest) = filter.strip_prefix("$share/") {
        let (group, filter) = rest.split_once('/')?;
        return (!group.is_empty() && !filter.is_empty()).then_some((group, filter));
    }
    let filter = filter.strip_prefix("$queue/")?;
    (!filter.is_empty()).then_some(("$queue", filter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_filters_split_into_group_and_filter() {
        assert_eq!(split_shared_filter("$share/g/a/+"), Some(("g", "a/+")));
        assert_eq!(split_shared_filter("$share/g//a"), Some(("g", "/a")));
        assert_eq!(split_shared_filter("$queue/a/#"), Some(("$queue", "a/#")));
        assert_eq!(
            (split_shared_filter("a/b"), split_shared_filter("$share/g"), split_shared_filter("$share//a")),
            (None, None, None)
        );
    }

    #[test]
    fn each_destination_of_a_raft_log_names_its_session_group() {
        for group in (0..=SessionGroup::SUBGROUPS).filter_map(SessionGroup::from_index) {
            let all = [Destination::log(group), Destination::log_acknowledged(group)];
            assert!(all.iter().all(|it| it.is_log() && it.session_group() == Some(group)));
        }
        assert!((0..=u16::MAX).map(Destination).all(|it| it.is_log() == it.session_group().is_some()));
    }

    #[test]
    fn destinations_of_shards_and_peers_differ() {
        assert!(!Destination::shard(255).is_peer() && Destination::peer(0).is_peer());
        assert_eq!((Destination::shard(3).number(), Destination::peer(3).number()), (3, 3));
    }
}
