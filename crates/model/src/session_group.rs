//! The Raft groups among which the replicated sessions are divided (decisions/replication.md#twelve-session-groups).

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::routing::groups::stable_hash;

/// One Raft group with its sessions: [`SessionGroup::UNDIVIDED`], or one of the twelve subgroups, which are numbered from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8")]
pub struct SessionGroup(u8);

impl SessionGroup {
    /// The only group of a cluster that is not divided.
    pub const UNDIVIDED: SessionGroup = SessionGroup(0);
    /// The subgroup for data that belongs to no client id.
    pub const FIRST: SessionGroup = SessionGroup(1);
    /// The number of groups in a divided cluster.
    pub const SUBGROUPS: usize = 12;

    /// The subgroup to which a client id or another key belongs. This function is part of the stored format.
    pub fn subgroup_for(key: &[u8]) -> SessionGroup {
        SessionGroup(1 + (stable_hash(key) % Self::SUBGROUPS as u64) as u8)
    }

    /// The group of a client id or another key, in a cluster that may be divided.
    #[inline]
    pub fn for_key(key: &[u8], is_divided: bool) -> SessionGroup {
        if is_divided { SessionGroup::subgroup_for(key) } else { SessionGroup::UNDIVIDED }
    }

    pub const fn from_index(index: usize) -> Option<SessionGroup> {
        if index <= Self::SUBGROUPS { Some(SessionGroup(index as u8)) } else { None }
    }

    /// 0 for the undivided group, and 1 to 12 for the subgroups. Operators see this number.
    #[inline]
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    #[inline]
    pub const fn is_subgroup(self) -> bool {
        self.0 > 0
    }
}

impl TryFrom<u8> for SessionGroup {
    type Error = &'static str;

    fn try_from(index: u8) -> Result<SessionGroup, Self::Error> {
        SessionGroup::from_index(index.into()).ok_or("not a session group")
    }
}

impl fmt::Display for SessionGroup {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// A set of session groups. It iterates in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionGroups(u16);

impl SessionGroups {
    pub const NONE: SessionGroups = SessionGroups(0);
    pub const UNDIVIDED: SessionGroups = SessionGroups(1);
    pub const SUBGROUPS: SessionGroups = SessionGroups(((1 << SessionGroup::SUBGROUPS) - 1) << 1);

    /// The groups of a cluster.
    #[inline]
    pub const fn all(is_divided: bool) -> SessionGroups {
        if is_divided { SessionGroups::SUBGROUPS } else { SessionGroups::UNDIVIDED }
    }

    #[inline]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    #[inline]
    pub const fn contains(self, group: SessionGroup) -> bool {
        self.0 >> group.0 & 1 != 0
    }

    #[inline]
    pub fn insert(&mut self, group: SessionGroup) {
        self.0 |= 1 << group.0;
    }

    #[inline]
    pub fn remove(&mut self, group: SessionGroup) {
        self.0 &= !(1 << group.0);
    }

    #[inline]
    pub const fn union(self, other: SessionGroups) -> SessionGroups {
        SessionGroups(self.0 | other.0)
    }

    #[inline]
    pub const fn without(self, other: SessionGroups) -> SessionGroups {
        SessionGroups(self.0 & !other.0)
    }

    #[inline]
    pub fn iter(mut self) -> impl Iterator<Item = SessionGroup> + Clone {
        std::iter::from_fn(move || {
            SessionGroup::from_index(self.0.trailing_zeros() as usize).inspect(|first| self.remove(*first))
        })
    }
}

impl From<SessionGroup> for SessionGroups {
    #[inline]
    fn from(group: SessionGroup) -> SessionGroups {
        SessionGroups(1 << group.0)
    }
}

impl FromIterator<SessionGroup> for SessionGroups {
    fn from_iter<I: IntoIterator<Item = SessionGroup>>(groups: I) -> SessionGroups {
        groups.into_iter().map(SessionGroups::from).fold(SessionGroups::NONE, SessionGroups::union)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbered_client_ids_spread_evenly_over_all_subgroups() {
        let mut counts = [0; SessionGroup::SUBGROUPS + 1];
        (0..120_000).for_each(|n| counts[SessionGroup::subgroup_for(format!("device-{n}").as_bytes()).index()] += 1);
        assert_eq!(counts[0], 0);
        assert!(counts[1..].iter().all(|count| (9_500..10_500).contains(count)), "{counts:?}");
    }

    #[test]
    fn a_set_from_the_network_yields_only_groups_that_exist() {
        assert!(SessionGroups(u16::MAX).iter().map(SessionGroup::index).eq(0..=SessionGroup::SUBGROUPS));
        assert_eq!(SessionGroups::SUBGROUPS.iter().collect::<SessionGroups>(), SessionGroups::SUBGROUPS);
    }
}
