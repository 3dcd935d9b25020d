//! The member set: a replicated and persisted set of records, one for each identity.
//!
//! A record of an identity that has left or was forced out is final: the identity never returns, and a node that
//! continues under its name gets a new one. Otherwise the newer stamp wins. Merging is therefore independent of the
//! order, and two sets that were merged both ways are equal.

pub(crate) mod swim;

use std::collections::BTreeMap;

use crate::digest::{Digest, hash};
use crate::id::NodeId;
use crate::maps::Stamp;
use crate::name::NodeName;
use crate::wire::{as_u64, fields, put, put_u64, put_with};

/// Maximum number of records of members that `autoclean` has removed. The member that is absent for longest is dropped
/// first.
pub const CLEANED_MAX: usize = 256;
/// Maximum number of tombstones: records of members that have left, were forced out, or were replaced.
pub const TOMBSTONES_MAX: usize = 1_024;

/// The relation of an identity to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum State {
    /// A member.
    Member = 1,
    /// Removed from the list after an absence longer than `autoclean`. It may return with its data.
    Cleaned = 2,
    /// Left by its own command.
    Left = 3,
    /// Removed by another node's command.
    ForcedOut = 4,
    /// Replaced by another identity that has taken its name while it was stopped, because its disk was lost or it was
    /// set up anew.
    Replaced = 5,
}

impl State {
    /// Whether this identity can never be a member again.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Left | Self::ForcedOut | Self::Replaced)
    }

    fn from_number(number: u64) -> Self {
        match number {
            2 => Self::Cleaned,
            3 => Self::Left,
            4 => Self::ForcedOut,
            5 => Self::Replaced,
            // A later version may add states. A node in an unknown state counts as a member.
            _ => Self::Member,
        }
    }
}

/// The record of one identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The identity of the node.
    pub id: NodeId,
    /// The name of the node. The host part is the address to dial.
    pub name: NodeName,
    /// The membership state of the node.
    pub state: State,
    /// Time of the last change of `state`, in milliseconds since 1970.
    pub since: u64,
    /// The stamp of this record.
    pub stamp: Stamp,
}

impl Member {
    fn merge_precedence(&self) -> (bool, Stamp, State) {
        (self.state.is_final(), self.stamp, self.state)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put(out, 1, &self.id.0);
        put(out, 2, self.name.as_str().as_bytes());
        put_u64(out, 3, self.state as u64);
        put_u64(out, 4, self.since);
        put(out, 5, &self.stamp.encode());
    }

    pub(crate) fn decode(content: &[u8]) -> Option<Self> {
        let (mut id, mut name, mut state, mut since, mut stamp) = (None, None, None, 0, None);
        for (number, content) in fields(content) {
            match number {
                1 => id = NodeId::from_slice(content),
                2 => name = NodeName::decode(content),
                3 => state = as_u64(content).map(State::from_number),
                4 => since = as_u64(content)?,
                5 => stamp = Stamp::decode(content),
                _ => {}
            }
        }
        Some(Self { id: id?, name: name?, state: state?, since, stamp: stamp? })
    }
}

/// All records by identity.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Members(BTreeMap<NodeId, Member>);

impl Members {
    /// Stores a record if it takes precedence over the stored record of that node. Returns the change.
    pub fn merge(&mut self, record: Member) -> Option<MemberChange> {
        if !self.would_accept(&record) {
            return None;
        }
        let before = self.0.get(&record.id).cloned();
        self.0.insert(record.id, record.clone());
        self.forget_oldest();
        Some(MemberChange { before, record })
    }

    /// Whether [`Self::merge`] would store that record.
    pub fn would_accept(&self, record: &Member) -> bool {
        self.find(record.id).is_none_or(|held| held.merge_precedence() < record.merge_precedence())
    }

    fn forget_oldest(&mut self) {
        for (state, most) in [(false, CLEANED_MAX), (true, TOMBSTONES_MAX)] {
            let counts = |m: &&Member| if state { m.state.is_final() } else { m.state == State::Cleaned };
            if self.0.values().filter(counts).count() > most
                && let Some(oldest) = self.0.values().filter(counts).min_by_key(|m| (m.since, m.id)).map(|m| m.id)
            {
                self.0.remove(&oldest);
            }
        }
    }

    pub fn find(&self, id: NodeId) -> Option<&Member> {
        self.0.get(&id)
    }

    /// The member with that name.
    pub fn find_by_name(&self, name: &NodeName) -> Option<&Member> {
        self.members().find(|m| m.name == *name)
    }

    pub fn is_member(&self, id: NodeId) -> bool {
        self.find(id).is_some_and(|m| m.state == State::Member)
    }

    /// The members by ascending identity.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.0.values().filter(|m| m.state == State::Member)
    }

    pub fn all(&self) -> impl Iterator<Item = &Member> {
        self.0.values()
    }

    pub fn digest(&self) -> Digest {
        let mut digest = Digest::default();
        let mut bytes = Vec::new();
        for member in self.0.values() {
            bytes.clear();
            member.encode(&mut bytes);
            digest.add(hash(&member.id.0, &bytes));
        }
        digest
    }

    pub fn encode(&self, number: u8, out: &mut Vec<u8>) {
        for member in self.0.values() {
            put_with(out, number, |out| member.encode(out));
        }
    }
}

/// A record that [`Members::merge`] has stored, and its predecessor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberChange {
    pub before: Option<Member>,
    pub record: Member,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: u8, state: State, time: u64) -> Member {
        let name = NodeName::parse(&format!("n{id}@h")).expect("a name");
        Member { id: NodeId([id; 16]), name, state, since: time, stamp: Stamp { time, node: 0 } }
    }

    #[test]
    fn merging_is_independent_of_the_order() {
        let states = [State::Member, State::Cleaned, State::Left, State::ForcedOut, State::Replaced];
        let records: Vec<_> = states.iter().zip([9, 8, 2, 3, 3]).map(|(s, t)| record(1, *s, t)).collect();
        let mut forward = Members::default();
        let mut backward = Members::default();
        for record in &records {
            forward.merge(record.clone());
        }
        for record in records.iter().rev() {
            backward.merge(record.clone());
        }
        assert_eq!(forward, backward);
        assert_eq!(forward.digest(), backward.digest());
        assert!(forward.find(NodeId([1; 16])).is_some_and(|m| m.state.is_final()));
    }

    #[test]
    fn a_cleaned_member_can_return_but_one_that_was_removed_cannot() {
        let mut set = Members::default();
        set.merge(record(1, State::Cleaned, 5));
        assert!(set.merge(record(1, State::Member, 4)).is_none());
        assert!(set.merge(record(1, State::Member, 6)).is_some());
        set.merge(record(1, State::ForcedOut, 1));
        assert!(set.merge(record(1, State::Member, 100)).is_none());
    }

    #[test]
    fn records_round_trip_and_truncated_ones_are_rejected() {
        let mut bytes = Vec::new();
        let member = record(3, State::Cleaned, 7);
        member.encode(&mut bytes);
        assert_eq!(Member::decode(&bytes), Some(member));
        for cut in 0..bytes.len() {
            assert_eq!(Member::decode(&bytes[..cut]), None);
        }
    }

    #[test]
    fn the_number_of_cleaned_members_is_limited() {
        let mut set = Members::default();
        for i in 0..400u64 {
            let mut member = record(1, State::Cleaned, i);
            member.id.0[..8].copy_from_slice(&i.to_be_bytes());
            set.merge(member);
        }
        assert_eq!(set.all().count(), CLEANED_MAX);
        assert!(set.all().all(|m| m.since >= 400 - CLEANED_MAX as u64));
    }
}
