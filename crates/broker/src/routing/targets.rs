//! The targets of a topic, seen from one shard: its sessions, other destinations, and shared groups. Each publisher keeps the targets
//! of its last topic. `lookup.rs` finds them.

use model::Destination;
use model::routing::groups::{GroupTargets, LastSelections};
use model::routing::subscription::Target;
use replica::SessionGroups;
use replica::relays::trail::RecentPublishes;

/// Maximum number of sessions, and of groups, in the route cache of one publisher. If many clients publish to all the
/// others, a list for each takes too much memory: the shard then caches only the targets of the last such topic.
const REMEMBERED_MAX: usize = 256;

/// The targets of one topic.
#[derive(Debug, Default)]
pub(crate) struct Targets {
    topic: String,
    /// The index versions at the last look-up, see [`crate::routing::lookup::routing_versions`]. 0 if the topic was never looked up.
    versions: (u64, u64),
    /// Sessions of this shard.
    pub(crate) own: Vec<Target>,
    /// Destinations with plain subscribers. Here and in `absent`, [`Destination::LOG`] stands for all Raft logs in `logs`.
    pub(crate) destinations: Vec<Destination>,
    /// The number of last entries of `destinations` that want only QoS 0: their sessions get QoS 1 and 2 from the Raft log.
    pub(crate) qos0_only: u16,
    /// Destinations that get only QoS 1 and 2 messages: unreachable nodes with persistent sessions, and the Raft log if it
    /// wants no QoS 0.
    pub(crate) absent: Vec<Destination>,
    pub(crate) groups: Vec<GroupTargets>,
    pub(crate) logs: LogTargets,
    /// Observers may want events of this topic.
    pub(crate) is_observed: bool,
    /// The cached result of [`Targets::has_duplicate_session`].
    is_any_twice: Option<bool>,
}

/// The session groups that want a topic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogTargets {
    /// The groups with plain subscribers. The groups in `with_qos0` also want messages of QoS 0.
    pub(crate) plain: SessionGroups,
    pub(crate) with_qos0: SessionGroups,
    /// The groups with plain subscribers or with members of shared groups.
    pub(crate) any: SessionGroups,
    /// The groups in `plain` whose routes are not current. They may have shared groups that this node does not know.
    pub(crate) unknown: SessionGroups,
}

/// The routes of the last topic of one publisher.
#[derive(Debug, Default)]
pub(crate) struct RouteCache {
    pub(crate) targets: Targets,
    /// The members that this publisher has last picked in shared groups.
    pub(crate) picks: LastSelections,
    /// A random number that identifies the publisher to other nodes, for the `sticky` strategy of shared groups.
    pub(crate) token: u64,
    pub(crate) trail: RecentPublishes,
}

impl Targets {
    /// True if these are the targets of `topic`, looked up with these versions.
    #[inline(always)]
    pub(crate) fn are_current_for(&self, topic: &str, versions: (u64, u64)) -> bool {
        self.versions == versions && self.topic == topic
    }

    /// Removes all targets, for a look-up of `topic`.
    pub(crate) fn reset(&mut self, topic: &str, versions: (u64, u64)) {
        self.versions = versions;
        self.topic.clear();
        self.topic.push_str(topic);
        self.own.clear();
        self.destinations.clear();
        self.absent.clear();
        self.groups.clear();
        self.is_any_twice = None;
        (self.logs, self.qos0_only) = (LogTargets::default(), 0);
    }

    /// True if a Raft log is one of the targets.
    #[inline]
    pub(crate) fn has_log(&self) -> bool {
        !self.logs.any.is_empty()
    }

    /// The destinations with plain subscribers, if need be without those that want only QoS 0.
    #[inline]
    pub(crate) fn destinations_for(&self, skips_qos0_only: impl FnOnce() -> bool) -> &[Destination] {
        let skipped = if self.qos0_only > 0 && skips_qos0_only() { self.qos0_only } else { 0 };
        &self.destinations[..self.destinations.len() - usize::from(skipped)]
    }

    /// True if a session gets each message more than once, as several of its filters match.
    pub(crate) fn has_duplicate_session(&mut self) -> bool {
        *self.is_any_twice.get_or_insert_with(|| {
            let mut sessions: Vec<u32> = self.own.iter().map(|target| target.session()).collect();
            sessions.sort_unstable();
            sessions.windows(2).any(|pair| pair[0] == pair[1])
        })
    }

    /// True if there are too many targets to cache them for each publisher.
    pub(crate) fn are_too_many_to_cache(&self) -> bool {
        self.own.capacity().max(self.groups.capacity()) > REMEMBERED_MAX
    }

    /// True if the topic has no subscribers.
    pub(crate) fn is_empty(&self) -> bool {
        self.own.is_empty() && self.destinations.is_empty() && self.groups.is_empty() && self.absent.is_empty()
    }

    /// True if all subscribers are out of reach.
    pub(crate) fn are_all_unreachable(&self) -> bool {
        let is_absent = |group: &GroupTargets| group.candidates.iter().all(|c| c.is_absent);
        self.own.is_empty() && self.destinations.is_empty() && self.groups.iter().all(is_absent)
    }

    /// The unreachable nodes for which a QoS 1 or 2 message may have to be kept.
    pub(crate) fn unreachable_nodes(&self) -> impl Iterator<Item = Destination> {
        let of_groups = self.groups.iter().flat_map(|group| &group.candidates).filter(|c| c.is_absent);
        self.absent.iter().copied().filter(|destination| !destination.is_log()).chain(of_groups.map(|c| c.destination))
    }
}
