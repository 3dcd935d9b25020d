//! The look-up of targets in the shard's subscriptions and in `Interest`. Its result is used for as long as neither has
//! changed.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::groups::{Candidate, GroupTargets, group_key};
use crate::routes::{Destination, Interest, Share, shared};
use crate::subscriptions::Subscriptions;
use crate::targets::{RouteCache, Targets};

/// Publishers on other nodes for which the destination of their group member is remembered (`sticky`). When there are more, all are
/// forgotten and choose again.
const STICKY_MAX: usize = 100_000;

/// The versions on which the result of a look-up depends. Never 0.
#[inline]
pub(crate) fn versions(subscriptions: &Subscriptions, interest: &Interest) -> (u64, u64) {
    (subscriptions.version() + 1, interest.version() + 1)
}

/// Targets that a shard remembers for several publishers.
pub(crate) struct SharedTargets {
    /// The targets of the last topic with many, for its next publisher.
    pub(crate) many: Targets,
    /// The routes of the last message that came from another destination or from this node itself.
    pub(crate) relayed: Option<Box<RouteCache>>,
    /// The destinations of group members by publisher and group, for publishers on other nodes (`sticky`).
    sticky: HashMap<u64, Destination, FixedState>,
}

impl Subscriptions {
    /// All members of one group by destination, ordered by node and destination.
    fn members(&self, name: &str, filter: &str, interest: &Interest) -> GroupTargets {
        let mut found = GroupTargets {
            key: group_key(name, filter),
            name: name.into(),
            filter: filter.into(),
            strategy: self.rules().strategy(name),
            candidates: Default::default(),
        };
        if let Some(number) = self.groups.find(name, filter)
            && let Some(group) = self.groups.group(number).filter(|group| group.count(false).members > 0)
        {
            found.candidates.push(Candidate {
                node_key: self.node_key,
                destination: self.destination,
                count: group.count(self.rules().connected_first),
                own: Some(number),
                is_absent: false,
            });
        }
        let others = interest.of_group(name, filter).filter(|share| share.destination != self.destination);
        found.candidates.extend(others.map(|share| self.candidate(&share, interest)));
        // Messages wait for members out of reach only where there are no others.
        if found.candidates.iter().any(|c| !c.is_absent) {
            found.candidates.retain(|c| !c.is_absent);
        }
        found.candidates.sort_by_key(|c| (c.node_key, c.destination));
        found
    }

    fn candidate(&self, share: &Share, interest: &Interest) -> Candidate {
        let node_key =
            if share.destination.is_peer() { interest.node_key(share.destination) } else { self.node_key };
        Candidate {
            node_key,
            destination: share.destination,
            count: share.count,
            own: None,
            is_absent: share.is_absent,
        }
    }

    /// The members of the group with this key (`$share/<group>/<filter>` or `$queue/<filter>`).
    pub(crate) fn group(&self, key: &str, interest: &Interest) -> Option<GroupTargets> {
        let (name, filter) = shared(key)?;
        Some(self.members(name, filter, interest))
    }

    /// The members of a group on this node. An index counts through its shards in their order.
    pub(crate) fn group_here(&self, name: &str, filter: &str, interest: &Interest) -> GroupTargets {
        let mut found = self.members(name, filter, interest);
        found.candidates.retain(|c| !c.destination.is_peer());
        found
    }

    /// Looks up the targets of `topic`.
    pub(crate) fn look_up(&self, targets: &mut Targets, topic: &str, interest: &Interest) {
        targets.reset(topic, versions(self, interest));
        targets.is_observed = self.selection().may_watch(topic);
        let Targets { own, destinations, absent, groups, has_log, .. } = targets;
        self.index.matches(topic, |_, targets| {
            for target in targets {
                match target.group() {
                    None => own.push(*target),
                    Some(number) => {
                        if let Some(group) = self.groups.group(number) {
                            groups.push(self.members(&group.name, &group.filter, interest));
                        }
                    }
                }
            }
        });
        let mut last = None;
        interest.matches(topic, |filter, share| match share.group {
            _ if share.destination == self.destination => {}
            None if share.destination.is_log() => {
                *has_log = true;
                absent.retain(|destination| *destination != Destination::LOG);
                if !destinations.contains(&Destination::LOG) {
                    if share.destination == Destination::LOG { &mut *destinations } else { &mut *absent }
                        .push(Destination::LOG);
                }
            }
            None => {
                let destinations = if share.is_absent { &mut *absent } else { &mut *destinations };
                if !destinations.contains(&share.destination) {
                    destinations.push(share.destination);
                }
            }
            Some(number) => {
                *has_log |= share.destination.is_log();
                let name = interest.group(number);
                // A group comes once for each destination with members, one after the other. A group with members here has been added
                // above.
                let is_known = last.replace(number) == Some(number);
                if !is_known && self.groups.find(name, filter).is_none() {
                    groups.push(self.members(name, filter, interest));
                }
            }
        });
        destinations.sort_unstable();
    }
}

impl SharedTargets {
    pub(crate) fn new() -> SharedTargets {
        SharedTargets {
            many: Targets::default(),
            relayed: None,
            sticky: HashMap::with_hasher(FixedState::with_seed(0)),
        }
    }

    /// Replaces `targets` by those of `topic`, unless they still are.
    #[inline(always)]
    pub(crate) fn refresh(
        &mut self,
        targets: &mut Targets,
        topic: &str,
        subscriptions: &Subscriptions,
        interest: &Interest,
    ) {
        if !targets.are_of(topic, versions(subscriptions, interest)) {
            self.replace(targets, topic, subscriptions, interest);
        }
    }

    #[inline(never)]
    fn replace(
        &mut self,
        targets: &mut Targets,
        topic: &str,
        subscriptions: &Subscriptions,
        interest: &Interest,
    ) {
        if self.many.are_of(topic, versions(subscriptions, interest)) {
            *targets = std::mem::take(&mut self.many);
        } else {
            subscriptions.look_up(targets, topic, interest);
        }
    }

    /// Keeps the targets of a topic here if they are too many to be kept for each publisher.
    #[inline]
    pub(crate) fn keep_many(&mut self, targets: &mut Targets) {
        if targets.are_many() {
            self.many = std::mem::take(targets);
        }
    }

    /// The destination of this node where a publisher on another node has its group member so far, if any member is still there.
    pub(crate) fn sticky_destination(&self, here: &GroupTargets, token: u64) -> Option<Candidate> {
        here.eligible_at(*self.sticky.get(&(token ^ here.key))?)
    }

    pub(crate) fn remember_sticky(&mut self, here: &GroupTargets, token: u64, destination: Destination) {
        if self.sticky.len() >= STICKY_MAX {
            self.sticky.clear();
        }
        self.sticky.insert(token ^ here.key, destination);
    }
}
