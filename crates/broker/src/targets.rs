//! The targets of a topic, seen from one shard: its sessions, other destinations, and shared groups. Each publisher keeps the targets
//! of its last topic. `lookup.rs` finds them.

use crate::groups::{GroupTargets, Picks};
use crate::replicated::trail::Trail;
use crate::routes::Destination;
use crate::subscription::Target;

/// Sessions, and groups, that a publisher remembers. If many clients publish to all the others, a list for each of them takes
/// too much memory: the shard then remembers only the targets of the last such topic.
const REMEMBERED_MAX: usize = 256;

/// The targets of one topic.
#[derive(Debug, Default)]
pub(crate) struct Targets {
    topic: String,
    /// See [`crate::lookup::versions`]. 0: never looked up.
    versions: (u64, u64),
    /// Sessions of this shard.
    pub(crate) own: Vec<Target>,
    /// Destinations with plain subscribers.
    pub(crate) destinations: Vec<Destination>,
    /// Destinations out of reach with persistent sessions, for which acknowledged messages wait. Also the Raft log, if it wants only those.
    pub(crate) absent: Vec<Destination>,
    pub(crate) groups: Vec<GroupTargets>,
    /// Some target is the Raft log.
    pub(crate) has_log: bool,
    /// Observers may want events of this topic.
    pub(crate) is_observed: bool,
    /// The cached answer of [`Targets::is_any_twice`].
    is_any_twice: Option<bool>,
}

/// The routes of the last topic of one publisher.
#[derive(Debug, Default)]
pub(crate) struct RouteCache {
    pub(crate) targets: Targets,
    /// The last choices in shared groups.
    pub(crate) picks: Picks,
    /// Identifies the publisher to the nodes of group members.
    pub(crate) token: u64,
    pub(crate) trail: Trail,
}

impl Targets {
    /// True if these are the targets of `topic`, looked up with these versions.
    #[inline]
    pub(crate) fn are_of(&self, topic: &str, versions: (u64, u64)) -> bool {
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
        self.has_log = false;
    }

    /// True if a session gets each message more than once, as several of its filters match.
    pub(crate) fn is_any_twice(&mut self) -> bool {
        *self.is_any_twice.get_or_insert_with(|| {
            let mut sessions: Vec<u32> = self.own.iter().map(|target| target.session()).collect();
            sessions.sort_unstable();
            sessions.windows(2).any(|pair| pair[0] == pair[1])
        })
    }

    /// True if these are too many to be kept for each publisher.
    pub(crate) fn are_many(&self) -> bool {
        self.own.capacity().max(self.groups.capacity()) > REMEMBERED_MAX
    }

    /// True if the topic has no subscribers.
    pub(crate) fn is_empty(&self) -> bool {
        self.own.is_empty()
            && self.destinations.is_empty()
            && self.groups.is_empty()
            && self.absent.is_empty()
    }

    /// True if all subscribers are out of reach.
    pub(crate) fn are_only_absent(&self) -> bool {
        let is_absent = |group: &GroupTargets| group.candidates.iter().all(|c| c.is_absent);
        self.own.is_empty() && self.destinations.is_empty() && self.groups.iter().all(is_absent)
    }

    /// The destinations out of reach where an acknowledged message may have to wait.
    pub(crate) fn out_of_reach(&self) -> impl Iterator<Item = Destination> {
        let of_groups = self.groups.iter().flat_map(|group| &group.candidates).filter(|c| c.is_absent);
        self.absent
            .iter()
            .copied()
            .filter(|destination| !destination.is_log())
            .chain(of_groups.map(|c| c.destination))
    }
}
