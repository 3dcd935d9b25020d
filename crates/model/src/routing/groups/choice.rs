//! The publisher's shard picks one member of a shared group among all destinations. Every node orders the members alike (by
//! node, by shard, by arrival), so that `hash` strategies choose the same member for all publishers.

use config::SharedStrategy;
use smallvec::SmallVec;

use super::{MemberSelector, stable_hash};
use crate::routing::routes::{Destination, GroupCount};
use crate::session_group::SessionGroups;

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
}
