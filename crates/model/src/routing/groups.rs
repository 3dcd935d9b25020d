//! Shared groups: the members that a shard has, and how the publisher's shard picks one member among all destinations. Every
//! node orders the members alike (by node, by shard, by arrival), so that `hash` strategies choose the same member for
//! all publishers.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::ops::Range;

use config::SharedStrategy;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::collections::shrink::remove_and_shrink;
use crate::collections::slots::Slots;
pub use crate::collections::stable_hash::stable_hash;
use crate::routing::routes::{Destination, GroupCount};
use crate::routing::subscription::Target;
use crate::session_group::{SessionGroup, SessionGroups};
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

/// The position of a message in its search for a member that may receive it, see `shard/pass_over.rs`.
///
/// It travels as the token of [`MemberSelector::Sticky`], and comes back from the Raft log as the affinity of a queue item. The
/// Raft log takes that token modulo the number of its connected members, so consecutive steps reach all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PassStep(pub u32);

impl PassStep {
    /// The token of the first step, and the number of steps of the first round.
    const FIRST_TOKEN: u32 = 0xFFFF_E000;
    const COUNT: u32 = 4096;
    /// A group with more members gets a second round, with this many steps for its connected members and for its absent ones.
    /// Its tokens precede those of the first round.
    const LONG: u32 = 1 << 19;
    const END: u32 = Self::COUNT + 2 * Self::LONG;
    /// The steps of each round, for the members that a publisher may choose and for the absent ones in memory.
    pub const ROUNDS: [[Range<u32>; 2]; 2] = [
        [0..Self::FIRST_OF_ABSENT, Self::FIRST_OF_ABSENT..Self::FIRST_BY_LOG],
        [Self::COUNT..Self::COUNT + Self::LONG, Self::COUNT + Self::LONG..Self::END],
    ];
    /// From this step on, the absent members in memory are tried, which the first choice may have left out.
    const FIRST_OF_ABSENT: u32 = Self::COUNT / 2;
    /// Maximum number of new members that each session group tries. Each attempt writes the message again.
    pub const TRIES_MAX: u32 = 32;
    /// From this step on, each session group has [`PassStep::TRIES_MAX`] steps in which it chooses the members itself.
    const FIRST_BY_LOG: u32 = Self::COUNT - (SessionGroup::SUBGROUPS as u32 + 1) * Self::TRIES_MAX;

    /// True if absent members may be chosen in this step.
    pub fn includes_absent(self) -> bool {
        !Self::ROUNDS.iter().any(|[connected, _]| connected.contains(&self.0))
    }

    /// True if no search in a group of about this size has this step. The token of a publisher only looks like one then.
    pub fn is_far_beyond(self, members: u64) -> bool {
        u64::from(self.0.saturating_sub(Self::COUNT) % Self::LONG) > 2 * members + u64::from(Self::COUNT)
    }

    fn token(self) -> u32 {
        if self.0 < Self::COUNT { Self::FIRST_TOKEN + self.0 } else { Self::FIRST_TOKEN - Self::END + self.0 }
    }

    /// The first step in which a session group chooses, if that is not before this step. Otherwise this step, if it is one of
    /// that group.
    pub fn next_by_log(self, group: SessionGroup) -> Option<PassStep> {
        let first = Self::FIRST_BY_LOG + group.index() as u32 * Self::TRIES_MAX;
        (self.0 < first + Self::TRIES_MAX).then_some(PassStep(self.0.max(first)))
    }

    /// The number of earlier attempts of the session group that chooses in this step; `None` if a shard has chosen.
    pub fn attempt_of_log(self) -> Option<u32> {
        Some(self.0.checked_sub(Self::FIRST_BY_LOG).filter(|_| self.0 < Self::COUNT)? % Self::TRIES_MAX)
    }

    /// `index` is the position of the member among those of a peer. Returns `None` after the last step.
    pub fn to_selector(self, index: u32) -> Option<MemberSelector> {
        let token = || u64::from(index) << 32 | u64::from(self.token());
        (self.0 < Self::END).then(|| MemberSelector::Sticky(token()))
    }

    /// Returns the step and the index; `None` for the selector of a publisher.
    #[inline]
    pub fn from_selector(pick: MemberSelector) -> Option<(PassStep, u32)> {
        let MemberSelector::Sticky(token) = pick else { return None };
        let (step, index) = ((token as u32).wrapping_sub(Self::FIRST_TOKEN), (token >> 32) as u32);
        if step < Self::COUNT {
            return (index < Self::COUNT).then_some((PassStep(step), index));
        }
        let step = step.wrapping_add(Self::END);
        ((Self::COUNT..Self::END).contains(&step) && index < Self::LONG).then_some((PassStep(step), index))
    }

    /// The inverse of [`PassStep::from_affinity`].
    pub fn to_affinity(self) -> u32 {
        self.token() + 1
    }

    /// Returns the step at which a queue item has entered the Raft log, if it has been passed on.
    pub fn from_affinity(affinity: u32) -> Option<PassStep> {
        Some(Self::from_selector(MemberSelector::Sticky(affinity.checked_sub(1)?.into()))?.0)
    }

    /// The step that follows a denial at `step`, or the first denial.
    pub fn after(step: Option<PassStep>) -> PassStep {
        PassStep(step.map_or(0, |step| step.0 + 1))
    }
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

/// A shared group that matches a topic, with the destinations that have its members.
#[derive(Clone, Debug)]
pub struct GroupTargets {
    /// Identifies the group in a publisher's state.
    pub key: u64,
    pub name: Box<str>,
    pub filter: Box<str>,
    pub strategy: SharedStrategy,
    pub candidates: SmallVec<CandidateDestination, 2>,
}

/// Members of a group at one destination.
#[derive(Clone, Copy, Debug)]
pub struct CandidateDestination {
    pub node_key: u64,
    pub destination: Destination,
    /// Zero if the members are passed over, as their session group has no quorum.
    pub count: GroupCount,
    /// The id of the group on this shard; `None` for other destinations.
    pub own: Option<u32>,
    /// True if the destination is unreachable, and has persistent sessions that may still exist.
    pub is_absent: bool,
}

impl GroupTargets {
    /// The destinations at which a member may be selected, each with its number of eligible members. Only connected members
    /// are eligible, unless no member is connected.
    pub fn eligible_destinations(&self) -> impl Iterator<Item = (&CandidateDestination, u64)> + Clone {
        let someone_online = self.candidates.iter().any(|c| c.count.online > 0);
        let count = move |c: &CandidateDestination| if someone_online { c.count.online } else { c.count.members };
        self.candidates.iter().map(move |c| (c, u64::from(count(c)))).filter(|(_, count)| *count > 0)
    }

    /// The shards and nodes with members that do not count as connected, each with their number.
    pub fn destinations_of_absent(&self) -> impl Iterator<Item = (&CandidateDestination, u64)> + Clone {
        let in_memory = self.candidates.iter().filter(|c| !c.destination.is_log() && c.count.members > c.count.online);
        in_memory.map(|c| (c, u64::from(c.count.members - c.count.online)))
    }

    /// The session groups that may get a message for this shared group.
    pub fn session_groups(&self) -> SessionGroups {
        self.candidates.iter().filter(|c| c.count.members > 0).filter_map(|c| c.destination.session_group()).collect()
    }

    /// Returns the candidate for `destination`, if that destination has an eligible member.
    pub fn eligible_at(&self, destination: Destination) -> Option<CandidateDestination> {
        self.eligible_destinations()
            .find(|(candidate, _)| candidate.destination == destination)
            .map(|(candidate, _)| *candidate)
    }
}

/// Selects one member across all destinations. `pick` gets the total number of members and returns an index below it.
/// Returns the destination of that member and its index there, or `None` if there is no member.
pub fn nth_member<'a>(
    eligible: impl Iterator<Item = (&'a CandidateDestination, u64)> + Clone,
    pick: impl FnOnce(u64) -> u64,
) -> Option<(CandidateDestination, u32)> {
    let count: u64 = eligible.clone().map(|(_, count)| count).sum();
    let mut n = if count > 0 { pick(count) } else { return None };
    for (candidate, count) in eligible {
        match n.checked_sub(count) {
            Some(rest) => n = rest,
            None => return Some((*candidate, n as u32)),
        }
    }
    None
}

/// The facts of a publication on which the choice of a member depends.
pub struct SelectionInput<'a> {
    pub client: &'a [u8],
    pub topic: &'a [u8],
    /// Identifies the publishing connection.
    pub token: u64,
}

/// The last selection of a member in each shared group, for one publisher.
#[derive(Clone, Debug, Default)]
pub struct LastSelections {
    last: Vec<(u64, LastSelection)>,
}

#[derive(Clone, Copy, Debug)]
enum LastSelection {
    RoundRobin(u32),
    Sticky(Destination),
}

/// Maximum number of groups for which a publisher remembers its last selection.
const PICKS_MAX: usize = 64;

impl LastSelections {
    pub fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    fn find(&mut self, key: u64) -> Option<&mut LastSelection> {
        self.last.iter_mut().find(|(k, _)| *k == key).map(|(_, last)| last)
    }

    fn remember(&mut self, key: u64, last: LastSelection) {
        if let Some(old) = self.find(key) {
            *old = last;
            return;
        }
        if self.last.len() >= PICKS_MAX {
            self.last.remove(0);
        }
        self.last.push((key, last));
    }
}

/// Returns a hash that identifies a shared group. It is the same on every node and after every restart.
pub fn group_key(name: &str, filter: &str) -> u64 {
    stable_hash(name.as_bytes()) ^ stable_hash(filter.as_bytes()).rotate_left(1)
}

/// Chooses a destination, and the member there. `None`: the group has no members.
pub fn choose_member(
    group: &GroupTargets,
    publisher: &SelectionInput<'_>,
    picks: &mut LastSelections,
    rng: &mut Rng,
) -> Option<(CandidateDestination, MemberSelector)> {
    let by_index = |(candidate, index)| (candidate, MemberSelector::Index(index));
    match group.strategy {
        SharedStrategy::Random => nth_member(group.eligible_destinations(), |count| rng.below(count)).map(by_index),
        SharedStrategy::HashClientId => choose_by_hash(group, publisher.client),
        SharedStrategy::HashTopic => choose_by_hash(group, publisher.topic),
        SharedStrategy::RoundRobin => {
            let next = |count| {
                let next = match picks.find(group.key) {
                    Some(LastSelection::RoundRobin(last)) => (u64::from(*last) + 1) % count,
                    _ => rng.below(count),
                };
                picks.remember(group.key, LastSelection::RoundRobin(next as u32));
                next
            };
            nth_member(group.eligible_destinations(), next).map(by_index)
        }
        SharedStrategy::Sticky => {
            let before = if let Some(LastSelection::Sticky(destination)) = picks.find(group.key) {
                Some(*destination)
            } else {
                None
            };
            let chosen = before.and_then(|destination| group.eligible_at(destination)).or_else(|| {
                let (chosen, _) = nth_member(group.eligible_destinations(), |count| rng.below(count))?;
                picks.remember(group.key, LastSelection::Sticky(chosen.destination));
                Some(chosen)
            })?;
            Some((chosen, MemberSelector::Sticky(publisher.token)))
        }
        SharedStrategy::Local => {
            let near = group.eligible_destinations().filter(|(candidate, _)| !candidate.destination.is_peer());
            let chosen = nth_member(near, |count| rng.below(count));
            chosen.or_else(|| nth_member(group.eligible_destinations(), |count| rng.below(count))).map(by_index)
        }
    }
}

/// Selects a shared group member by the hash of `key`. For replicated sessions the result is a sticky token and not an
/// index, because the Raft log would treat an index as "any member with capacity".
fn choose_by_hash(group: &GroupTargets, key: &[u8]) -> Option<(CandidateDestination, MemberSelector)> {
    let hash = stable_hash(key);
    let (candidate, index) = nth_member(group.eligible_destinations(), |count| hash % count)?;
    Some((
        candidate,
        if candidate.destination.is_log() { MemberSelector::Sticky(hash >> 32) } else { MemberSelector::Index(index) },
    ))
}

/// Random numbers from a seed (SplitMix64). Good enough to spread messages, not for secrets.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Neighbouring seeds give unrelated sequences, as `next` mixes the state.
    pub fn new(seed: u64) -> Rng {
        Rng(seed)
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `limit`, which is not 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(limit)) >> 64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(strategy: SharedStrategy, counts: &[(Destination, u32, u32)]) -> GroupTargets {
        let candidate = |&(destination, members, online): &(Destination, u32, u32)| CandidateDestination {
            node_key: u64::from(destination.0),
            destination,
            count: GroupCount { members, online },
            own: None,
            is_absent: false,
        };
        GroupTargets {
            key: group_key("g", "t"),
            name: "g".into(),
            filter: "t".into(),
            strategy,
            candidates: counts.iter().map(candidate).collect(),
        }
    }

    fn run(group: &GroupTargets, times: u64, client_of: impl Fn(u64) -> String) -> Vec<(u16, MemberSelector)> {
        let (mut picks, mut rng) = (LastSelections::default(), Rng::new(5));
        let pick = |n| {
            let client = client_of(n);
            let publisher = SelectionInput { client: client.as_bytes(), topic: b"t", token: 9 };
            choose_member(group, &publisher, &mut picks, &mut rng).map(|(c, p)| (c.destination.0, p))
        };
        (0..times).filter_map(pick).collect()
    }

    const SPREAD: &[(Destination, u32, u32)] =
        &[(Destination(0), 1, 1), (Destination(256), 2, 2), (Destination(257), 3, 3)];

    #[test]
    fn round_robin_picks_every_member_once_in_each_round() {
        let mut seen = run(&targets(SharedStrategy::RoundRobin, SPREAD), 12, |_| "p".into());
        let first: Vec<_> = seen.drain(..6).collect();
        assert_eq!(first, seen);
        assert_eq!((0..6).filter(|n| first[..*n].contains(&first[*n])).count(), 0);
    }

    #[test]
    fn random_gives_each_member_an_equal_share() {
        let seen = run(&targets(SharedStrategy::Random, SPREAD), 6000, |_| "p".into());
        for (destination, members) in [(0, 1), (256, 2), (257, 3)] {
            let got = seen.iter().filter(|(p, _)| *p == destination).count();
            assert!(got.abs_diff(members * 1000) < 200, "{destination}: {got}");
        }
    }

    #[test]
    fn different_seeds_give_different_sequences() {
        let first: std::collections::BTreeSet<u64> = (0..1000).map(|seed| Rng::new(seed << 32).next_u64()).collect();
        assert_eq!(first.len(), 1000);
    }

    #[test]
    fn hash_and_sticky_strategies_keep_one_member_for_each_publisher() {
        for strategy in [SharedStrategy::HashClientId, SharedStrategy::HashTopic, SharedStrategy::Sticky] {
            let seen = run(&targets(strategy, SPREAD), 50, |_| "p".into());
            assert!(seen.iter().all(|s| *s == seen[0]), "{strategy:?}");
        }
        let many = run(&targets(SharedStrategy::HashClientId, SPREAD), 600, |n| format!("client{n}"));
        let mut destinations: Vec<_> = many.iter().map(|(p, _)| *p).collect();
        destinations.sort_unstable();
        destinations.dedup();
        assert_eq!(destinations, [0, 256, 257]);
    }

    #[test]
    fn local_picks_members_of_the_node_while_there_are_any() {
        let seen =
            run(&targets(SharedStrategy::Local, &[(Destination(1), 1, 1), (Destination(256), 9, 9)]), 50, |_| {
                "p".into()
            });
        assert!(seen.iter().all(|(p, _)| *p == 1));
        let seen =
            run(&targets(SharedStrategy::Local, &[(Destination(1), 1, 0), (Destination(256), 9, 9)]), 50, |_| {
                "p".into()
            });
        assert!(seen.len() == 50 && seen.iter().all(|(p, _)| *p == 256));
    }

    #[test]
    fn connected_members_are_picked_before_others() {
        let group = targets(SharedStrategy::Random, &[(Destination(0), 5, 0), (Destination(256), 5, 1)]);
        assert!(run(&group, 50, |_| "p".into()).iter().all(|s| *s == (256, MemberSelector::Index(0))));
        let nobody = targets(SharedStrategy::Random, &[(Destination(0), 5, 0)]);
        assert_eq!(run(&nobody, 50, |_| "p".into()).len(), 50);
        assert!(run(&targets(SharedStrategy::Random, &[]), 5, |_| "p".into()).is_empty());
    }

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
