//! The table of the destinations that want a topic; for shared groups it also has the number of members at each destination.
//! One thread writes it, with double buffering, and all shards of the node read it. It includes all shards of the node and
//! all peers; a reader ignores its own destination.

use std::hash::BuildHasher;
use std::num::NonZeroU32;
use std::ops::Range;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::knowledge::{GroupKnowledge, RouteKnowledge};
use super::set::Member;
use super::table::{FilterId, Table};
use super::{Destination, split_shared_filter};
use crate::collections::shrink::remove_and_shrink;
use crate::collections::slots::Slots;
use crate::routing::groups::shared_key;
use crate::session_group::SessionGroup;

/// A change of an [`Interest`]. The same changes in the same order make the same table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The destination has subscribers of this plain filter.
    Add { destination: Destination, filter: Arc<str> },
    /// Like `Add`, with [`RouteDemand::Qos0`]. Each of the two changes replaces the other.
    AddQos0 { destination: Destination, filter: Arc<str> },
    /// The destination has no subscribers of this filter any more.
    Remove { destination: Destination, filter: Arc<str> },
    /// The destination has this many members of a group. `key` is `$share/<group>/<filter>` or `$queue/<filter>`. A count without
    /// members removes the entry.
    Members { destination: Destination, key: Arc<str>, count: GroupCount },
    /// Says whether persistent sessions of the destination subscribe to this filter, plain or shared, with QoS 1 or 2. This
    /// change comes after the entry itself was added.
    Persistent { destination: Destination, key: Arc<str>, on: bool },
    /// The destination does not serve clients. Its entries are kept, but match no topic.
    Mask { destination: Destination },
    /// The destination is unreachable and may still run. Only its [`Change::Persistent`] entries still match, and are marked
    /// as absent.
    OutOfReach { destination: Destination },
    /// No persistent session on the unreachable destination needs messages for this plain or shared filter any more. The
    /// entry does not match until the destination is back.
    Abandon { destination: Destination, key: Arc<str> },
    /// The destination can be reached again.
    Unmask { destination: Destination },
    /// The destination has left the cluster: its entries are removed. This takes a walk through the whole table.
    Forget { destination: Destination },
    /// Sets the key of the destination's node. The key is the same on all nodes, so that all sort the members of a group
    /// alike. Without a key, the number of the destination is used.
    NodeKey { destination: Destination, key: u64 },
    /// Says whether the routes of a session group are current.
    Knowledge(SessionGroup, RouteKnowledge),
    /// Says whether this node can expect commits of a session group.
    Quorum { group: SessionGroup, is_reachable: bool },
}

impl Change {
    /// The change that gives a plain route this demand; `None` removes the route.
    pub fn for_route(destination: Destination, filter: Arc<str>, demand: Option<RouteDemand>) -> Change {
        match demand {
            Some(RouteDemand::All) => Change::Add { destination, filter },
            Some(RouteDemand::Qos0) => Change::AddQos0 { destination, filter },
            None => Change::Remove { destination, filter },
        }
    }
}

/// The messages that a shard or a node wants directly for a plain filter. A node has the greatest demand of its shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteDemand {
    /// Only replicated sessions subscribe, and they get QoS 1 and 2 messages from the Raft log.
    Qos0,
    All,
}

/// Members of a shared group at one destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupCount {
    /// The number of all members, connected or not.
    pub members: u32,
    /// Number of preferred members: the connected ones with `broker.shared_dispatch_ack_enabled`, else all.
    pub online: u32,
}

impl GroupCount {
    /// Encodes the counts in eight bytes, as the value in the table of routes that peers replicate.
    pub fn to_bytes(self) -> [u8; 8] {
        let (m, o) = (self.members.to_be_bytes(), self.online.to_be_bytes());
        [m[0], m[1], m[2], m[3], o[0], o[1], o[2], o[3]]
    }

    /// The inverse of [`GroupCount::to_bytes`]. Any other length than eight bytes means no members.
    pub fn from_bytes(bytes: &[u8]) -> GroupCount {
        let Ok([m0, m1, m2, m3, o0, o1, o2, o3]) = <[u8; 8]>::try_from(bytes) else {
            return GroupCount::default();
        };
        let members = u32::from_be_bytes([m0, m1, m2, m3]);
        GroupCount { members, online: u32::from_be_bytes([o0, o1, o2, o3]).min(members) }
    }
}

/// The subscribers of one filter at one destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DestinationInterest {
    pub destination: Destination,
    /// The id of the shared group, see [`Interest::group_name`]; `None` for non-shared subscribers.
    pub group: Option<NonZeroU32>,
    /// The number of group members at this destination.
    pub count: GroupCount,
    /// True if the destination is unreachable, and has persistent sessions for which QoS 1 and 2 messages are buffered.
    pub is_absent: bool,
    /// True for a plain route with [`RouteDemand::Qos0`].
    pub is_qos0_only: bool,
}

/// An entry of a filter: a destination with plain subscribers, or a group with members at any destinations.
#[derive(Clone, Copy, Debug)]
enum InterestEntry {
    Destination {
        destination: Destination,
        is_qos0_only: bool,
        /// See [`Change::Persistent`].
        is_persistent: bool,
        /// Sequence number of the destination's outage in which no persistent session needed this route any more; 0 if none.
        abandoned_in: u32,
    },
    Group(NonZeroU32),
}

impl Member for InterestEntry {
    fn key(&self) -> u64 {
        match self {
            InterestEntry::Destination { destination, .. } => destination_key(*destination),
            InterestEntry::Group(number) => u64::from(number.get()) << 16,
        }
    }
}

/// The key of a destination with plain subscribers.
fn destination_key(destination: Destination) -> u64 {
    u64::from(destination.0)
}

/// The destinations that want each filter.
#[derive(Default)]
pub struct Interest {
    table: Table<InterestEntry>,
    groups: Groups,
    masked: Vec<Destination>,
    /// The unreachable destinations that may still run, each with the sequence number of its outage.
    out_of_reach: Vec<(Destination, u32)>,
    /// The sequence number of the latest outage of any destination.
    absences: u32,
    node_keys: Vec<(Destination, u64)>,
    knowledge: GroupKnowledge,
    version: u64,
}

impl Interest {
    /// Creates an empty table. Both copies of the double buffer need the same seed.
    pub fn new(seed: u64) -> Interest {
        let groups = Groups { hasher: FixedState::with_seed(seed), ..Default::default() };
        Interest { table: Table::new(seed), groups, ..Default::default() }
    }

    /// Applies one change to the table.
    pub fn apply(&mut self, change: &Change) {
        self.version += 1;
        match change {
            Change::Add { destination, filter } | Change::AddQos0 { destination, filter } => {
                let is_qos0_only = matches!(change, Change::AddQos0 { .. });
                let entry = InterestEntry::Destination {
                    destination: *destination,
                    is_qos0_only,
                    is_persistent: false,
                    abandoned_in: 0,
                };
                self.table.insert(Arc::clone(filter), entry);
            }
            Change::Remove { destination, filter } => {
                if let Some(id) = self.table.find(filter) {
                    self.table.remove(id, destination_key(*destination));
                }
            }
            Change::Persistent { destination, key, on } => {
                self.update_entry_flags(*destination, key, |is_persistent, _| *is_persistent = *on)
            }
            Change::Abandon { destination, key } => {
                if let Some(absence) = self.outage_number(*destination) {
                    self.update_entry_flags(*destination, key, |_, abandoned_in| *abandoned_in = absence);
                }
            }
            Change::Members { destination, key, count } => self.set_members(*destination, key, *count),
            Change::Mask { destination } | Change::OutOfReach { destination } => {
                if let Err(at) = self.masked.binary_search(destination) {
                    self.masked.insert(at, *destination);
                }
                self.out_of_reach.retain(|(p, _)| p != destination);
                if matches!(change, Change::OutOfReach { .. }) {
                    self.absences += 1;
                    self.out_of_reach.push((*destination, self.absences));
                }
            }
            Change::Unmask { destination } => {
                self.out_of_reach.retain(|(p, _)| p != destination);
                if let Ok(at) = self.masked.binary_search(destination) {
                    self.masked.remove(at);
                }
            }
            Change::Knowledge(group, knowledge) => self.knowledge.set_routes(*group, *knowledge),
            Change::Quorum { group, is_reachable: true } => self.knowledge.without_quorum.remove(*group),
            Change::Quorum { group, is_reachable: false } => self.knowledge.without_quorum.insert(*group),
            Change::Forget { destination } => self.remove_destination(*destination),
            Change::NodeKey { destination, key } => match self.node_keys.binary_search_by_key(destination, |k| k.0) {
                Ok(at) => self.node_keys[at].1 = *key,
                Err(at) => self.node_keys.insert(at, (*destination, *key)),
            },
        }
    }

    /// Calls `sink` for each filter that matches the topic and each destination that wants that filter, including absent
    /// destinations. The destinations of one shared group are reported consecutively.
    pub fn matches(&self, topic: &str, mut sink: impl FnMut(&str, &DestinationInterest)) {
        self.table.matches(topic, |id, entries| {
            let filter = self.table.filter(id);
            entries.iter().flat_map(|entry| self.entry_destinations(*entry)).for_each(|share| sink(filter, &share));
        });
    }

    /// The members of a group at each destination.
    pub fn group_destinations(&self, name: &str, filter: &str) -> impl Iterator<Item = DestinationInterest> {
        let number = self.table.find(filter).and_then(|id| self.groups.find(name, id));
        number.into_iter().flat_map(|number| self.entry_destinations(InterestEntry::Group(number)))
    }

    fn entry_destinations(&self, entry: InterestEntry) -> impl Iterator<Item = DestinationInterest> {
        let share = |destination, group, count| DestinationInterest {
            destination,
            group,
            count,
            is_absent: false,
            is_qos0_only: false,
        };
        let (plain, number) = match entry {
            InterestEntry::Destination { destination, is_qos0_only, is_persistent, abandoned_in } => {
                let share = DestinationInterest { is_qos0_only, ..share(destination, None, GroupCount::default()) };
                (Some((share, is_persistent, abandoned_in)), None)
            }
            InterestEntry::Group(number) => (None, Some(number)),
        };
        let destinations =
            number.and_then(|number| self.groups.get(number)).map_or(&[][..], |group| &group.destinations);
        let of_group = destinations
            .iter()
            .map(move |at| (share(at.destination, number, at.count), at.is_persistent, at.abandoned_in));
        plain.into_iter().chain(of_group).filter_map(move |(share, is_persistent, abandoned_in)| {
            if !self.is_masked(share.destination) {
                return Some(share);
            }
            let is_absent = is_persistent && self.outage_number(share.destination).is_some_and(|n| n != abandoned_in);
            is_absent.then_some(DestinationInterest { is_absent, ..share })
        })
    }

    fn outage_number(&self, destination: Destination) -> Option<u32> {
        self.out_of_reach.iter().find(|(p, _)| *p == destination).map(|(_, absence)| *absence)
    }

    #[inline]
    pub fn knowledge(&self) -> GroupKnowledge {
        self.knowledge
    }

    /// The name of a group.
    pub fn group_name(&self, number: NonZeroU32) -> &str {
        self.groups.get(number).map_or("", |group| &group.name)
    }

    /// The key of the destination's node, see [`Change::NodeKey`].
    pub fn node_key(&self, destination: Destination) -> u64 {
        let found = self.node_keys.binary_search_by_key(&destination, |k| k.0);
        found.map_or(u64::from(destination.0), |at| self.node_keys[at].1)
    }

    /// The destination whose node has this key.
    pub fn find_by_node_key(&self, key: u64) -> Option<Destination> {
        self.node_keys.iter().find(|(_, known)| *known == key).map(|(destination, _)| *destination)
    }

    pub fn reaches_any_peer(&self) -> bool {
        self.node_keys.iter().any(|(destination, _)| !self.is_masked(*destination))
    }

    /// True if a destination that may still run is unreachable.
    #[inline]
    pub fn has_unreachable_peer(&self) -> bool {
        !self.out_of_reach.is_empty()
    }

    /// True if the destination does not serve or cannot be reached.
    pub fn is_masked(&self, destination: Destination) -> bool {
        !self.masked.is_empty() && self.masked.binary_search(&destination).is_ok()
    }

    /// Iterates over all entries of reachable destinations, in an order that depends on earlier changes.
    pub fn iter(&self) -> impl Iterator<Item = (&str, DestinationInterest)> {
        let all = self.table.iter().flat_map(|(_, filter, entries)| entries.iter().map(move |entry| (filter, entry)));
        let all = all.flat_map(|(filter, entry)| self.entry_destinations(*entry).map(move |share| (filter, share)));
        all.filter(|(_, share)| !share.is_absent)
    }

    /// Returns a part of the filters and keys of shared groups that have a destination, and their number.
    pub fn list(&self, part: Range<usize>) -> (Vec<Arc<str>>, usize) {
        let (mut found, mut count, mut groups) = (Vec::new(), 0, Vec::new());
        for (_, filter, entries) in self.table.iter() {
            if matches!(entries, [InterestEntry::Destination { destination, .. }] if !self.is_masked(*destination))
                && !part.contains(&count)
            {
                count += 1;
                continue;
            }
            let shares = entries.iter().flat_map(|entry| self.entry_destinations(*entry)).filter(|it| !it.is_absent);
            groups.extend(shares.map(|share| share.group));
            groups.sort_unstable();
            groups.dedup();
            for group in groups.drain(..) {
                if part.contains(&count) {
                    let key = group.map(|group| shared_key(self.group_name(group), filter).into());
                    found.push(key.unwrap_or_else(|| filter.into()));
                }
                count += 1;
            }
        }
        (found, count)
    }

    /// The number of entries, including the entries of unavailable destinations.
    pub fn len(&self) -> usize {
        self.table.members_len() - self.groups.groups.len() + self.groups.destinations
    }

    /// True if there are no entries.
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// A counter that increases with every change of the table.
    pub fn version(&self) -> u64 {
        self.version
    }

    fn set_members(&mut self, destination: Destination, key: &str, count: GroupCount) {
        let Some((name, filter)) = split_shared_filter(key) else { return };
        let known = self.table.find(filter).and_then(|id| self.groups.find(name, id));
        match known {
            Some(number) if count.members == 0 => self.remove_group_destination(number, destination),
            Some(number) => self.groups.set_member_count(number, destination, count),
            None if count.members == 0 => {}
            None => {
                let number = self.groups.next_number();
                let filter = self.table.insert(filter, InterestEntry::Group(number)).id;
                self.groups.insert(name, filter);
                self.groups.set_member_count(number, destination, count);
            }
        }
    }

    /// Updates an entry's flag for persistent subscribers, and the number of the outage in which the entry was abandoned.
    fn update_entry_flags(&mut self, destination: Destination, key: &str, change: impl FnOnce(&mut bool, &mut u32)) {
        let (name, filter) = split_shared_filter(key).map_or((None, key), |(name, filter)| (Some(name), filter));
        let Some(id) = self.table.find(filter) else { return };
        if let Some(name) = name {
            let group = self.groups.find(name, id).and_then(|number| self.groups.get_mut(number));
            if let Some(at) =
                group.and_then(|group| group.destinations.iter_mut().find(|at| at.destination == destination))
            {
                change(&mut at.is_persistent, &mut at.abandoned_in);
            }
        } else if let Some(&InterestEntry::Destination { is_qos0_only, mut is_persistent, mut abandoned_in, .. }) =
            self.table.member(id, destination_key(destination))
        {
            change(&mut is_persistent, &mut abandoned_in);
            self.table
                .insert(filter, InterestEntry::Destination { destination, is_qos0_only, is_persistent, abandoned_in });
        }
    }

    /// Removes the members of a group at one destination.
    fn remove_group_destination(&mut self, number: NonZeroU32, destination: Destination) {
        if let Some(filter) = self.groups.remove_destination(number, destination) {
            self.table.remove(filter, InterestEntry::Group(number).key());
        }
    }

    fn remove_destination(&mut self, destination: Destination) {
        let gone = destination_key(destination);
        let all = self.table.iter().filter(|(_, _, entries)| entries.iter().any(|entry| entry.key() == gone));
        for id in all.map(|(id, ..)| id).collect::<Vec<_>>() {
            self.table.remove(id, gone);
        }
        for number in self.groups.numbers() {
            self.remove_group_destination(number, destination);
        }
        self.masked.retain(|p| *p != destination);
        self.out_of_reach.retain(|(p, _)| *p != destination);
        self.node_keys.retain(|(p, _)| *p != destination);
    }
}

/// The shared groups that have members, numbered from 1. They are indexed by a hash table, as a client may join any number
/// of groups with the same filter.
#[derive(Default)]
struct Groups {
    hasher: FixedState,
    groups: Slots<Group, 128>,
    numbers: HashTable<NonZeroU32>,
    /// The number of destinations with members, added up over all groups.
    destinations: usize,
}

fn group_number(at: usize) -> NonZeroU32 {
    NonZeroU32::MIN.saturating_add(at as u32)
}

struct Group {
    name: Box<str>,
    filter: FilterId,
    destinations: Vec<DestinationMembers>,
}

/// The members of a group at one destination.
struct DestinationMembers {
    destination: Destination,
    count: GroupCount,
    /// See [`Change::Persistent`].
    is_persistent: bool,
    /// Sequence number of the destination's outage in which no persistent session needed this route any more; 0 if none.
    abandoned_in: u32,
}

impl Groups {
    fn get(&self, number: NonZeroU32) -> Option<&Group> {
        self.groups.get(number.get() as usize - 1)
    }

    fn get_mut(&mut self, number: NonZeroU32) -> Option<&mut Group> {
        self.groups.get_mut(number.get() as usize - 1)
    }

    fn find(&self, name: &str, filter: FilterId) -> Option<NonZeroU32> {
        let is_it =
            |number: &NonZeroU32| self.get(*number).is_some_and(|group| group.filter == filter && *group.name == *name);
        self.numbers.find(self.hasher.hash_one((name, filter)), is_it).copied()
    }

    fn numbers(&self) -> Vec<NonZeroU32> {
        self.groups.iter().map(|(at, _)| group_number(at)).collect()
    }

    /// The number that the next new group gets.
    fn next_number(&self) -> NonZeroU32 {
        group_number(self.groups.vacant_key())
    }

    fn insert(&mut self, name: &str, filter: FilterId) {
        let number = self.next_number();
        self.groups.insert(Group { name: name.into(), filter, destinations: Vec::new() });
        let (hasher, rehash) = (&self.hasher, Self::rehash(&self.hasher, &self.groups));
        self.numbers.insert_unique(hasher.hash_one((name, filter)), number, rehash);
    }

    fn rehash(hasher: &FixedState, groups: &Slots<Group, 128>) -> impl Fn(&NonZeroU32) -> u64 {
        move |number| {
            let group = &groups[number.get() as usize - 1];
            hasher.hash_one((&*group.name, group.filter))
        }
    }

    fn set_member_count(&mut self, number: NonZeroU32, destination: Destination, count: GroupCount) {
        let destinations = &mut self.groups[number.get() as usize - 1].destinations;
        match destinations.iter_mut().find(|at| at.destination == destination) {
            Some(known) => known.count = count,
            None => {
                destinations.push(DestinationMembers { destination, count, is_persistent: false, abandoned_in: 0 });
                self.destinations += 1;
            }
        }
    }

    /// Removes the members at one destination. Returns the filter of the group if the group has no members left and is removed.
    fn remove_destination(&mut self, number: NonZeroU32, destination: Destination) -> Option<FilterId> {
        let group = &mut self.groups[number.get() as usize - 1];
        let at = group.destinations.iter().position(|at| at.destination == destination)?;
        group.destinations.swap_remove(at);
        self.destinations -= 1;
        if !group.destinations.is_empty() {
            return None;
        }
        let Group { name, filter, .. } = self.groups.remove(number.get() as usize - 1);
        let (hash, rehash) = (self.hasher.hash_one((&*name, filter)), Self::rehash(&self.hasher, &self.groups));
        remove_and_shrink(&mut self.numbers, hash, |it| *it == number, rehash);
        Some(filter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(destination: Destination, filter: &str) -> Change {
        Change::Add { destination, filter: filter.into() }
    }

    fn members(destination: Destination, key: &str, members: u32) -> Change {
        Change::Members { destination, key: key.into(), count: GroupCount { members, online: members } }
    }

    fn destinations(interest: &Interest, topic: &str) -> Vec<(u16, String, u32)> {
        let mut found = Vec::new();
        interest.matches(topic, |_, s| {
            let group = s.group.map(|g| interest.group_name(g).to_owned()).unwrap_or_default();
            found.push((s.destination.0, group, s.count.members));
        });
        found.sort();
        found
    }

    #[test]
    fn the_list_has_each_filter_and_group_with_a_destination_once() {
        let (own, peer, down, log) =
            (Destination::shard(0), Destination::peer(0), Destination::peer(1), Destination::LOG);
        let (mut interest, acknowledged) = (Interest::new(1), Destination::log_acknowledged(SessionGroup::UNDIVIDED));
        let plain =
            [(own, "a"), (Destination::shard(1), "a"), (peer, "a"), (log, "a"), (down, "b"), (acknowledged, "c")];
        let shared = [members(log, "$share/g/a", 1), members(peer, "$queue/d", 2), members(log, "$queue/d", 1)];
        let last = [add(Destination::shard(1), "e"), Change::Mask { destination: down }];
        plain.map(|(at, filter)| add(at, filter)).iter().chain(&shared).chain(&last).for_each(|it| interest.apply(it));
        let all = ["a", "$share/g/a", "c", "$queue/d", "e"].map(Arc::<str>::from);
        for part in [0..5, 1..3, 2..3, 4..5, 5..5] {
            assert_eq!(interest.list(part.clone()), (all[part].to_vec(), 5));
        }
    }

    #[test]
    fn masking_a_destination_hides_its_entries_and_unmasking_restores_them() {
        let mut interest = Interest::new(1);
        let (a, b) = (Destination(1), Destination::peer(0));
        for change in [add(a, "t/+"), add(b, "t/#"), members(b, "$share/g/t/1", 3)] {
            interest.apply(&change);
        }
        let all = vec![(1, String::new(), 0), (256, String::new(), 0), (256, "g".to_owned(), 3)];
        assert_eq!(destinations(&interest, "t/1"), all);
        let before = interest.version();
        interest.apply(&Change::Mask { destination: b });
        assert_eq!(destinations(&interest, "t/1"), vec![(1, String::new(), 0)]);
        interest.apply(&Change::Unmask { destination: b });
        assert_eq!(destinations(&interest, "t/1"), all);
        assert!(interest.version() > before);
        interest.apply(&Change::Forget { destination: b });
        assert_eq!((destinations(&interest, "t/1"), interest.len()), (vec![(1, String::new(), 0)], 1));
        assert_eq!(interest.groups.groups.len(), 0);
    }

    #[test]
    fn filters_of_persistent_sessions_match_while_their_destination_is_out_of_reach() {
        let mut interest = Interest::new(1);
        let destination = Destination::peer(0);
        for change in [
            add(destination, "t/1"),
            add(destination, "t/+"),
            members(destination, "$share/g/t/1", 3),
            members(destination, "$queue/t/1", 1),
        ] {
            interest.apply(&change);
        }
        let persistent = |key: &str, on| Change::Persistent { destination, key: key.into(), on };
        for key in ["t/+", "$share/g/t/1", "nobody/has/this", "$share/g/nor/this"] {
            interest.apply(&persistent(key, true));
        }
        assert!(destinations(&interest, "t/1").len() == 4 && !interest.has_unreachable_peer());
        interest.apply(&Change::OutOfReach { destination });
        let absent = vec![(256, String::new(), 0), (256, "g".to_owned(), 3)];
        assert_eq!(
            (destinations(&interest, "t/1"), interest.has_unreachable_peer(), interest.iter().count()),
            (absent, true, 0)
        );
        interest.matches("t/1", |_, share| assert!(share.is_absent));
        for key in ["t/+", "$share/g/t/1", "t/1"] {
            interest.apply(&Change::Abandon { destination, key: key.into() });
        }
        assert!(destinations(&interest, "t/1").is_empty());
        interest.apply(&Change::Unmask { destination });
        interest.apply(&Change::OutOfReach { destination });
        assert_eq!(destinations(&interest, "t/1").len(), 2, "a route is abandoned for one absence");
        assert_eq!(size_of::<InterestEntry>(), 8);
        interest.apply(&persistent("t/+", false));
        assert_eq!(destinations(&interest, "t/1").len(), 1);
        interest.apply(&Change::Mask { destination });
        assert!(destinations(&interest, "t/1").is_empty() && !interest.has_unreachable_peer());
        interest.apply(&Change::Unmask { destination });
        assert_eq!(destinations(&interest, "t/1").len(), 4);
    }

    #[test]
    fn a_member_count_replaces_the_last_one_and_zero_removes_the_entry() {
        let mut interest = Interest::new(1);
        interest.apply(&members(Destination(0), "$queue/t", 2));
        interest.apply(&members(Destination(0), "$queue/t", 5));
        assert_eq!(destinations(&interest, "t"), vec![(0, "$queue".to_owned(), 5)]);
        interest.apply(&members(Destination(0), "$queue/t", 0));
        assert!(interest.is_empty() && interest.groups.groups.is_empty());
        interest.apply(&members(Destination(0), "$queue/t", 0));
    }

    #[test]
    fn a_decoded_member_count_equals_the_encoded_one() {
        let count = GroupCount { members: 70_000, online: 3 };
        assert_eq!(GroupCount::from_bytes(&count.to_bytes()), count);
        assert_eq!(GroupCount::from_bytes(&[1]), GroupCount::default());
    }
}
