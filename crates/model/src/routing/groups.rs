//! Shared groups, and the members that a shard has in them.

mod choice;
mod pass_step;

use std::collections::VecDeque;
use std::hash::BuildHasher;

use config::SharedStrategy;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use serde::{Deserialize, Serialize};

pub use self::choice::{
    CandidateDestination, GroupTargets, LastSelections, Rng, SelectionInput, choose_member, group_key, nth_member,
};
pub use self::pass_step::PassStep;
use crate::collections::shrink::remove_and_shrink;
use crate::collections::slots::Slots;
pub use crate::collections::stable_hash::stable_hash;
use crate::routing::routes::GroupCount;
use crate::routing::subscription::Target;
use crate::settings::Settings;

/// Maximum number of publishers for which a group remembers the selected member (strategy `sticky`).
const STICKY_MAX: usize = 4096;

/// The groups that have members on this shard.
pub struct Groups {
    hasher: FixedState,
    groups: Slots<Group, 64>,
    /// Index of the group ids by name and filter. A client may join any number of groups with the same filter, so a linear
    /// search would be too slow.
    numbers: HashTable<u32>,
}

/// The rules of [`Settings`] for shared groups.
#[derive(Clone, Debug)]
pub struct GroupRules {
    strategy: SharedStrategy,
    /// Strategies of individual groups, by group name. They override `strategy`.
    strategies: Vec<(String, SharedStrategy)>,
    /// Messages with QoS 1 or 2 go to a connected member if there is one.
    pub connected_first: bool,
}

impl From<&Settings> for GroupRules {
    fn from(settings: &Settings) -> GroupRules {
        GroupRules {
            strategy: settings.shared_strategy,
            strategies: settings.group_strategies.clone(),
            connected_first: settings.shared_ack,
        }
    }
}

impl GroupRules {
    pub fn strategy(&self, group: &str) -> SharedStrategy {
        let own = self.strategies.iter().find(|(name, _)| name == group);
        own.map_or(self.strategy, |(_, strategy)| *strategy)
    }
}

/// The members of one group and filter on this shard.
pub struct Group {
    pub name: Box<str>,
    pub filter: Box<str>,
    /// A non-zero hash of the group key. It identifies the group in queued messages, and is the same on every node.
    pub tag: u32,
    /// The members of the group, with the connected members first.
    members: Vec<Target>,
    online: usize,
    sticky: VecDeque<(u64, u32)>,
    /// Members with replicated sessions. The replicated state machine selects among them, so they are not in `members`.
    replicated: Vec<u32>,
}

impl Groups {
    /// Creates an empty table. `seed` is the seed for hashing the group names.
    pub fn new(seed: u64) -> Groups {
        Groups { hasher: FixedState::with_seed(seed), groups: Slots::default(), numbers: HashTable::new() }
    }

    /// Returns the id of a group that has members on this shard.
    pub fn find(&self, name: &str, filter: &str) -> Option<u32> {
        let is_it =
            |number: &u32| self.group(*number).is_some_and(|group| *group.name == *name && *group.filter == *filter);
        self.numbers.find(self.hasher.hash_one((name, filter)), is_it).copied()
    }

    pub fn create(&mut self, name: &str, filter: &str) -> u32 {
        let group = Group {
            name: name.into(),
            filter: filter.into(),
            tag: group_tag(&shared_key(name, filter)),
            members: Vec::new(),
            online: 0,
            sticky: VecDeque::new(),
            replicated: Vec::new(),
        };
        let number = self.groups.insert(group) as u32;
        let (hasher, rehash) = (&self.hasher, Self::rehash(&self.hasher, &self.groups));
        self.numbers.insert_unique(hasher.hash_one((name, filter)), number, rehash);
        number
    }

    pub fn group(&self, number: u32) -> Option<&Group> {
        self.groups.get(number as usize)
    }

    #[inline]
    pub fn group_mut(&mut self, number: u32) -> Option<&mut Group> {
        self.groups.get_mut(number as usize)
    }

    pub fn remove(&mut self, number: u32) {
        let Some(group) = self.groups.try_remove(number as usize) else { return };
        let hash = self.hasher.hash_one((&*group.name, &*group.filter));
        remove_and_shrink(&mut self.numbers, hash, |it| *it == number, Self::rehash(&self.hasher, &self.groups));
    }

    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().map(|(_, group)| group)
    }

    fn rehash(hasher: &FixedState, groups: &Slots<Group, 64>) -> impl Fn(&u32) -> u64 {
        move |number| {
            let group = &groups[*number as usize];
            hasher.hash_one((&*group.name, &*group.filter))
        }
    }
}

/// Tells a destination which of its members of a shared group gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberSelector {
    /// The member with this index, modulo the number of members.
    Index(u32),
    /// The member that last got a message of the publisher with this token. If that member has gone, a new one is chosen.
    Sticky(u64),
}

impl Group {
    /// Adds a member or replaces its options. Returns true for a new member.
    pub fn insert(&mut self, member: Target, connected: bool) -> bool {
        if let Some(old) = self.members.iter_mut().find(|m| m.session() == member.session()) {
            *old = member;
            return false;
        }
        self.members.push(member);
        if connected {
            let last = self.members.len() - 1;
            self.members.swap(self.online, last);
            self.online += 1;
        }
        true
    }

    /// Adds a member that has a replicated session. Returns true if the member is new.
    pub fn insert_replicated(&mut self, session: u32) -> bool {
        let is_new = !self.replicated.contains(&session);
        self.replicated.extend(is_new.then_some(session));
        is_new
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty() && self.replicated.is_empty()
    }

    /// Removes a member. Returns false if there was none.
    pub fn remove(&mut self, session: u32) -> bool {
        self.replicated.retain(|other| *other != session);
        self.set_connected(session, false);
        let Some(at) = self.position(session) else { return false };
        // `swap_remove` keeps connected members first: both the removed member and the last member are offline.
        self.members.swap_remove(at);
        self.sticky.retain(|(_, s)| *s != session);
        true
    }

    /// Records that the client of a member has connected or disconnected.
    pub fn set_connected(&mut self, session: u32, connected: bool) {
        let Some(at) = self.position(session) else { return };
        match (at < self.online, connected) {
            (false, true) => {
                self.members.swap(at, self.online);
                self.online += 1;
            }
            (true, false) => {
                self.online -= 1;
                self.members.swap(at, self.online);
            }
            _ => {}
        }
    }

    /// The sessions of all members, those of connected clients first.
    pub fn sessions(&self) -> impl Iterator<Item = u32> {
        self.replicated.iter().copied().chain(self.members.iter().map(|member| member.session()))
    }

    /// The sessions of the members with replicated sessions.
    pub fn replicated(&self) -> &[u32] {
        &self.replicated
    }

    /// The connected members without replicated sessions.
    pub fn connected(&self) -> &[Target] {
        &self.members[..self.online]
    }

    /// Returns the selected member. With `connected_first`, only connected members are considered, if there are any.
    #[inline(always)]
    pub fn select_member(&mut self, pick: MemberSelector, connected_first: bool) -> Option<Target> {
        let among = if connected_first && self.online > 0 { self.online } else { self.members.len() };
        match pick {
            MemberSelector::Index(index) => self.members.get(index as usize % among.max(1)).copied(),
            MemberSelector::Sticky(token) => {
                let before = self.sticky.iter().find(|(t, _)| *t == token).map(|(_, s)| *s);
                if let Some(at) = before.and_then(|s| self.position(s))
                    && at < among
                {
                    return Some(self.members[at]);
                }
                let chosen = *self.members.get((token % among.max(1) as u64) as usize)?;
                self.sticky.retain(|(t, _)| *t != token);
                if self.sticky.len() >= STICKY_MAX {
                    self.sticky.pop_front();
                }
                self.sticky.push_back((token, chosen.session()));
                Some(chosen)
            }
        }
    }

    /// Returns the other members, starting after `session`. They are tried if that session's mailbox is full.
    pub fn members_after(&self, session: u32, connected_first: bool) -> impl Iterator<Item = Target> {
        let among = if connected_first && self.online > 0 { self.online } else { self.members.len() };
        let start = self.position(session).map_or(0, |at| at + 1);
        let others = (0..among).map(move |n| (start + n) % among);
        others.map(|at| self.members[at]).filter(move |m| m.session() != session)
    }

    /// The member counts that are announced to other destinations.
    pub fn member_counts(&self, connected_first: bool) -> GroupCount {
        let members = self.members.len() as u32;
        GroupCount { members, online: if connected_first { self.online as u32 } else { members } }
    }

    /// `$share/<group>/<filter>`, or `$queue/<filter>`.
    pub fn key(&self) -> String {
        shared_key(&self.name, &self.filter)
    }

    fn position(&self, session: u32) -> Option<usize> {
        self.members.iter().position(|m| m.session() == session)
    }
}

/// Builds the key of a group from its name and filter. This is the inverse of [`crate::routing::routes::split_shared_filter`].
pub fn shared_key(name: &str, filter: &str) -> String {
    if name == "$queue" { format!("$queue/{filter}") } else { format!("$share/{name}/{filter}") }
}

/// Returns the non-zero hash that identifies the group with this key in queued messages.
pub fn group_tag(key: &str) -> u32 {
    stable_hash(key.as_bytes()) as u32 | 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_keeps_connected_members_first_after_any_change() {
        let mut groups = Groups::new(1);
        let number = groups.create("g", "t");
        let group = groups.group_mut(number).unwrap();
        for n in 0..6 {
            assert!(group.insert(Target::new(n, 0), n % 2 == 0));
        }
        assert!(!group.insert(Target::new(3, 1), false));
        group.set_connected(1, true);
        group.set_connected(0, false);
        assert!(group.remove(4) && !group.remove(4));
        let connected: Vec<u32> = group.members[..group.online].iter().map(|m| m.session()).collect();
        let mut sorted = connected.clone();
        sorted.sort_unstable();
        assert_eq!((sorted, group.members.len()), (vec![1, 2], 5));
        assert_eq!(group.member_counts(true), GroupCount { members: 5, online: 2 });
        assert_eq!(group.member_counts(false), GroupCount { members: 5, online: 5 });
        let sticky = group.select_member(MemberSelector::Sticky(7), false).unwrap();
        assert_eq!(group.select_member(MemberSelector::Sticky(7), false), Some(sticky));
        assert!(group.members_after(sticky.session(), false).all(|m| m != sticky));
        assert_eq!(group.members_after(sticky.session(), false).count(), 4);
        group.remove(sticky.session());
        assert_ne!(group.select_member(MemberSelector::Sticky(7), false), Some(sticky));
    }
}
