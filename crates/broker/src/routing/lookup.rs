//! The look-up of a topic's targets in the shard's subscriptions and in `Interest`. The result is cached until either of the
//! two changes.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use model::Destination;
use model::routing::groups::{CandidateDestination, GroupTargets, group_key, shared_key};
use model::routing::routes::{DestinationInterest, GroupCount, Interest, split_shared_filter};
use replica::SessionGroups;
use smallvec::SmallVec;

use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::{RouteCache, Targets};

/// Maximum number of remote publishers for which the destination of their `sticky` group member is remembered. When there
/// are more, all entries are dropped and the members are chosen again.
const STICKY_MAX: usize = 100_000;

/// Returns the versions of the two routing tables on which a cached look-up depends. The result is never 0.
#[inline]
pub(crate) fn routing_versions(subscriptions: &Subscriptions, interest: &Interest) -> (u64, u64) {
    (subscriptions.version() + 1, interest.version() + 1)
}

/// Makes the members in these session groups ineligible, if the shared group has others. Their destinations remain candidates,
/// because queued messages must not be abandoned while such members exist.
#[cold]
fn pass_over_session_groups(shared: &mut GroupTargets, groups: SessionGroups) {
    let is_in = |it: &CandidateDestination| it.destination.session_group().is_some_and(|own| groups.contains(own));
    if !shared.candidates.iter().all(is_in) {
        shared.candidates.iter_mut().filter(|it| is_in(it)).for_each(|it| it.count = GroupCount::default());
    }
}

/// Look-up results that a shard caches for all its publishers together.
pub(crate) struct ShardTargetCache {
    /// The targets of the last topic that had many targets, cached for the next publisher to that topic.
    pub(crate) many: Targets,
    /// The routes of the last message that came from another destination or from this node itself.
    pub(crate) relayed: Option<Box<RouteCache>>,
    /// The destinations of group members by publisher and group, for publishers on other nodes (`sticky`).
    sticky: HashMap<u64, Destination, FixedState>,
}

impl Subscriptions {
    /// All members of one group by destination, ordered by node and destination.
    fn group_targets(&self, name: &str, filter: &str, interest: &Interest) -> GroupTargets {
        let mut found = GroupTargets {
            key: group_key(name, filter),
            name: name.into(),
            filter: filter.into(),
            strategy: self.rules().strategy(name),
            candidates: Default::default(),
        };
        if let Some(number) = self.groups.find(name, filter)
            && let Some(group) = self.groups.group(number).filter(|group| group.member_counts(false).members > 0)
        {
            found.candidates.push(CandidateDestination {
                node_key: self.node_key,
                destination: self.destination,
                count: group.member_counts(self.rules().connected_first),
                own: Some(number),
                is_absent: false,
            });
        }
        let others = interest.group_destinations(name, filter).filter(|share| share.destination != self.destination);
        found.candidates.extend(others.map(|share| self.to_candidate_destination(&share, interest)));
        // Unreachable members are candidates only if there are no reachable members.
        if found.candidates.iter().any(|c| !c.is_absent) {
            found.candidates.retain(|c| !c.is_absent);
        }
        // During the division a member may have a route in the undivided group and in its subgroup.
        if found.candidates.iter().any(|c| c.destination.session_group().is_some_and(|group| group.is_subgroup())) {
            found.candidates.retain(|c| c.destination != Destination::LOG);
        }
        if self.streams.catalog.has_queues()
            && found.candidates.iter().any(|c| c.destination.is_log())
            && self.streams.catalog.needs_persistent_workers(&shared_key(name, filter))
        {
            found.candidates.retain(|c| c.destination.is_log());
        }
        let without_quorum = interest.knowledge().without_quorum;
        if !without_quorum.is_empty() {
            pass_over_session_groups(&mut found, without_quorum);
        }
        found.candidates.sort_by_key(|c| (c.node_key, c.destination));
        found
    }

    fn to_candidate_destination(&self, share: &DestinationInterest, interest: &Interest) -> CandidateDestination {
        let node_key = if share.destination.is_peer() { interest.node_key(share.destination) } else { self.node_key };
        CandidateDestination {
            node_key,
            destination: share.destination,
            count: share.count,
            own: None,
            is_absent: share.is_absent,
        }
    }

    /// The members of the group with this key (`$share/<group>/<filter>` or `$queue/<filter>`).
    pub(crate) fn group_targets_by_key(&self, key: &str, interest: &Interest) -> Option<GroupTargets> {
        let (name, filter) = split_shared_filter(key)?;
        Some(self.group_targets(name, filter, interest))
    }

    /// Returns the members of a shared group on this node, in the order of their shards.
    pub(crate) fn local_group_targets(&self, name: &str, filter: &str, interest: &Interest) -> GroupTargets {
        let mut found = self.group_targets(name, filter, interest);
        found.candidates.retain(|c| !c.destination.is_peer());
        found
    }

    /// Looks up the targets of `topic`.
    pub(crate) fn look_up(&self, targets: &mut Targets, topic: &str, interest: &Interest) {
        targets.reset(topic, routing_versions(self, interest));
        targets.is_observed = self.selection().may_watch(topic);
        if self.streams.catalog.is_replay_topic(topic) {
            return;
        }
        let Targets { own, destinations, absent, groups, logs, qos0_only, .. } = targets;
        self.index.matches(topic, |_, targets| {
            for target in targets {
                match target.group() {
                    None => own.push(*target),
                    Some(number) => {
                        if let Some(group) = self.groups.group(number) {
                            groups.push(self.group_targets(&group.name, &group.filter, interest));
                        }
                    }
                }
            }
        });
        let (mut last, mut for_qos0) = (None, SmallVec::<Destination, 8>::new());
        interest.matches(topic, |filter, share| match share.group {
            _ if share.destination == self.destination => {}
            None if share.destination.is_log() => {
                if let Some(group) = share.destination.session_group() {
                    logs.plain.insert(group);
                    if share.destination == Destination::log(group) {
                        logs.with_qos0.insert(group);
                    }
                }
            }
            None if share.is_qos0_only => for_qos0.push(share.destination),
            None => {
                let destinations = if share.is_absent { &mut *absent } else { &mut *destinations };
                if !destinations.contains(&share.destination) {
                    destinations.push(share.destination);
                }
            }
            Some(number) => {
                let name = interest.group_name(number);
                // `Interest` reports a group once for each destination with members, consecutively. A group with members on
                // this shard was already added above.
                let is_known = last.replace(number) == Some(number);
                if !is_known && self.groups.find(name, filter).is_none() {
                    groups.push(self.group_targets(name, filter, interest));
                }
            }
        });
        logs.any = groups.iter().fold(SessionGroups::NONE, |all, group| all.union(group.session_groups()));
        logs.unknown = interest.knowledge().incomplete_for(topic);
        logs.plain = logs.plain.union(logs.unknown);
        if !logs.plain.is_empty() {
            logs.any = logs.any.union(logs.plain);
            if logs.with_qos0.is_empty() { absent } else { &mut *destinations }.push(Destination::LOG);
        }
        destinations.sort_unstable();
        for_qos0.sort_unstable();
        for destination in for_qos0 {
            if !destinations.contains(&destination) {
                destinations.push(destination);
                *qos0_only += 1;
            }
        }
    }
}

impl ShardTargetCache {
    pub(crate) fn new() -> ShardTargetCache {
        ShardTargetCache {
            many: Targets::default(),
            relayed: None,
            sticky: HashMap::with_hasher(FixedState::with_seed(0)),
        }
    }

    /// Replaces `targets` by the targets of `topic`, unless they are already up to date.
    #[inline(always)]
    pub(crate) fn refresh(
        &mut self,
        targets: &mut Targets,
        topic: &str,
        subscriptions: &Subscriptions,
        interest: &Interest,
    ) {
        if !targets.are_current_for(topic, routing_versions(subscriptions, interest)) {
            self.reload_targets(targets, topic, subscriptions, interest);
        }
    }

    #[inline(never)]
    fn reload_targets(
        &mut self,
        targets: &mut Targets,
        topic: &str,
        subscriptions: &Subscriptions,
        interest: &Interest,
    ) {
        if self.many.are_current_for(topic, routing_versions(subscriptions, interest)) {
            *targets = std::mem::take(&mut self.many);
        } else {
            subscriptions.look_up(targets, topic, interest);
        }
    }

    /// Moves `targets` into this shared cache if they are too many to be cached for each publisher.
    #[inline]
    pub(crate) fn cache_if_large(&mut self, targets: &mut Targets) {
        if targets.are_too_many_to_cache() {
            self.many = std::mem::take(targets);
        }
    }

    /// The local shard that has the `sticky` group member of a remote publisher, if that shard still has an eligible member.
    pub(crate) fn sticky_destination(&self, here: &GroupTargets, token: u64) -> Option<CandidateDestination> {
        here.eligible_at(*self.sticky.get(&(token ^ here.key))?)
    }

    pub(crate) fn remember_sticky(&mut self, here: &GroupTargets, token: u64, destination: Destination) {
        if self.sticky.len() >= STICKY_MAX {
            self.sticky.clear();
        }
        self.sticky.insert(token ^ here.key, destination);
    }
}
