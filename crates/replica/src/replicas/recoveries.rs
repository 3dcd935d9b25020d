//! Creates the participants of a node from its journals at a start, and ends them at a wipe.

use consensus::{Effect, Fork, Machine, Now, Recovery, Setup};
use model::routing::routes::{Change, RouteKnowledge};
use model::{SessionGroup, SessionGroups};

use super::{LayoutChange, Replicas, ReplicasOutput};
use crate::import::proposal::sort_into_parts;
use crate::instance::{Replica, ReplicaOutput};
use crate::notice::Notice;
use crate::sessions::Sessions;

/// The Raft log of a subgroup may have this share of [`Setup::log_bytes`]. A node of a larger cluster has about four subgroups.
const LOGS_PER_NODE: u64 = 4;

/// The recovered journals of a node.
pub enum Recoveries {
    Undivided(Box<Recovery<Sessions>>),
    /// The twelve subgroups in their order. The journal of a guest is empty.
    Subgroups(Vec<Recovery<Sessions>>),
}

impl Recoveries {
    pub fn undivided(recovery: Recovery<Sessions>) -> Recoveries {
        Recoveries::Undivided(Box::new(recovery))
    }

    /// Adds the sessions and wills of a journal that waits for its import, without its messages: see [`Recovery::salvage`].
    pub fn salvage(&mut self, mut set_aside: Recovery<Sessions>, fork: Fork) {
        self.add_salvaged(set_aside.final_state().salvage(fork));
    }

    pub(super) fn add_salvaged(&mut self, proposals: Vec<Vec<u8>>) {
        match self {
            Recoveries::Undivided(undivided) => undivided.add_salvaged(proposals),
            Recoveries::Subgroups(subgroups) => {
                for (subgroup, requests) in proposals.iter().flat_map(|proposal| sort_into_parts(proposal)) {
                    subgroups[super::position(subgroup)].add_salvaged(vec![requests]);
                }
            }
        }
    }

    #[allow(clippy::vec_box, reason = "a participant moves to another thread for its turn")]
    pub(super) fn into_participants(self, setup: Setup, now: Now) -> Vec<Box<Replica>> {
        let subgroups = match self {
            Recoveries::Undivided(undivided) => {
                return vec![Box::new(Replica::new(SessionGroup::UNDIVIDED, setup, *undivided, now))];
            }
            Recoveries::Subgroups(subgroups) => subgroups,
        };
        assert_eq!(subgroups.len(), SessionGroup::SUBGROUPS, "each subgroup has a journal");
        let open = |(subgroup, recovery): (SessionGroup, _)| {
            let seed = setup.seed ^ (subgroup.index() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let setup = Setup { is_placed: true, seed, log_bytes: setup.log_bytes / LOGS_PER_NODE, ..setup };
            Box::new(Replica::new(subgroup, setup, recovery, now))
        };
        SessionGroups::SUBGROUPS.iter().zip(subgroups).map(open).collect()
    }
}

impl Replicas {
    /// Ends all participants of a node that moves to another cluster, and returns the journal of an empty undivided group. Nobody
    /// waits for the route changes. `import` selects the sessions that the node takes into the new cluster.
    pub fn wipe(mut self, import: Option<Fork>) -> (Recoveries, ReplicasOutput) {
        self.out = ReplicasOutput::default();
        let has_subgroups = self.is_divided() || self.division.is_writing();
        if self.division.has_begun() {
            self.notify_shards(|| Notice::Undivided);
        }
        let mut empty = self.participants[0].sessions().new_empty_like();
        empty.group = SessionGroup::UNDIVIDED;
        let (mut out, mut undivided) = (self.out, Recovery::new(empty, 0));
        for participant in self.participants {
            let group = participant.session_group;
            let (mut recovery, ReplicaOutput { effects, routes, .. }) = participant.wipe(import);
            out.routes.extend(routes);
            if !has_subgroups {
                out.effects.push((group, effects));
                return (Recoveries::undivided(recovery), out);
            }
            undivided.add_salvaged(recovery.take_salvaged());
            if group.is_subgroup() {
                out.effects.push((group, effects));
            } else {
                // The driver finishes writing the twelve journals first. So these are set aside and cleared, and not the old
                // journal.
                let is_kept = effects.iter().any(|effect| matches!(effect, Effect::SetAside(_)));
                let wipe = || import.filter(|_| is_kept).map(Effect::SetAside).into_iter().chain([Effect::Clear]);
                out.effects.extend(SessionGroups::SUBGROUPS.iter().map(|subgroup| (subgroup, wipe().collect())));
            }
        }
        undivided.add_salvaged(self.division.salvaged);
        out.routes.push(Change::Knowledge(SessionGroup::UNDIVIDED, RouteKnowledge::Awaited));
        (Recoveries::undivided(undivided), ReplicasOutput { layout: Some(LayoutChange::Unite), ..out })
    }
}
