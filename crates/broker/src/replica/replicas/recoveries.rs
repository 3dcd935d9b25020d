//! Creates the participants of a node from its journals at a start, and ends them at a wipe.

use consensus::{Effect, Fork, Machine, Now, Recovery, Setup};

use super::{LayoutChange, Replicas, ReplicasOutput};
use crate::base::session_group::{SessionGroup, SessionGroups};
use crate::replica::import::proposal::sort_into_parts;
use crate::replica::instance::{Replica, ReplicaOutput};
use crate::replica::notice::Notice;
use crate::replica::route_feed::catch_all_route;
use crate::replica::sessions::Sessions;

/// The Raft log of a part may have this share of [`Setup::log_bytes`]. A node of a larger cluster has about four parts.
const LOGS_PER_NODE: u64 = 4;

/// The recovered journals of a node.
pub enum Recoveries {
    Whole(Box<Recovery<Sessions>>),
    /// The twelve parts in their order. The journal of a guest is empty.
    Parts(Vec<Recovery<Sessions>>),
}

impl Recoveries {
    pub fn whole(recovery: Recovery<Sessions>) -> Recoveries {
        Recoveries::Whole(Box::new(recovery))
    }

    /// Adds the sessions and wills of a journal that waits for its import, without its messages: see [`Recovery::salvage`].
    pub fn salvage(&mut self, mut set_aside: Recovery<Sessions>, fork: Fork) {
        self.add_salvaged(set_aside.final_state().salvage(fork));
    }

    pub(super) fn add_salvaged(&mut self, proposals: Vec<Vec<u8>>) {
        match self {
            Recoveries::Whole(whole) => whole.add_salvaged(proposals),
            Recoveries::Parts(parts) => {
                for (part, requests) in proposals.iter().flat_map(|proposal| sort_into_parts(proposal)) {
                    parts[super::position(part)].add_salvaged(vec![requests]);
                }
            }
        }
    }

    #[allow(clippy::vec_box, reason = "a seat moves to another thread for its turn")]
    pub(super) fn into_seats(self, setup: Setup, now: Now) -> Vec<Box<Replica>> {
        let parts = match self {
            Recoveries::Whole(whole) => return vec![Box::new(Replica::new(SessionGroup::WHOLE, setup, *whole, now))],
            Recoveries::Parts(parts) => parts,
        };
        assert_eq!(parts.len(), SessionGroup::PARTS, "each part has a journal");
        let open = |(part, recovery): (SessionGroup, _)| {
            let seed = setup.seed ^ (part.index() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let setup = Setup { is_placed: true, seed, log_bytes: setup.log_bytes / LOGS_PER_NODE, ..setup };
            Box::new(Replica::new(part, setup, recovery, now))
        };
        SessionGroups::PARTS.iter().zip(parts).map(open).collect()
    }
}

impl Replicas {
    /// Ends all seats of a node that moves to another cluster, and returns the journal of an empty whole. Nobody waits for the
    /// route changes. `import` selects the sessions that the node takes into the new cluster.
    pub fn wipe(mut self, import: Option<Fork>) -> (Recoveries, ReplicasOutput) {
        self.out = ReplicasOutput::default();
        let has_parts = self.is_divided() || self.division.is_writing();
        if self.division.has_begun() {
            self.notify_shards(|| Notice::Undivided);
        }
        let mut empty = self.seats[0].sessions().new_empty_like();
        empty.group = SessionGroup::WHOLE;
        let (mut out, mut whole) = (self.out, Recovery::new(empty, 0));
        for seat in self.seats {
            let group = seat.session_group();
            let (mut recovery, ReplicaOutput { effects, routes, .. }) = seat.wipe(import);
            out.routes.extend(routes);
            if !has_parts {
                out.effects.push((group, effects));
                return (Recoveries::whole(recovery), out);
            }
            whole.add_salvaged(recovery.take_salvaged());
            if group.is_part() {
                out.effects.push((group, effects));
            } else {
                // The driver finishes writing the twelve journals first. So these are set aside and cleared, and not the old
                // journal.
                let is_kept = effects.iter().any(|effect| matches!(effect, Effect::SetAside(_)));
                let wipe = || import.filter(|_| is_kept).map(Effect::SetAside).into_iter().chain([Effect::Clear]);
                out.effects.extend(SessionGroups::PARTS.iter().map(|part| (part, wipe().collect())));
            }
        }
        whole.add_salvaged(self.division.salvaged);
        out.routes.push(catch_all_route(SessionGroup::WHOLE));
        (Recoveries::whole(whole), ReplicasOutput { layout: Some(LayoutChange::Unite), ..out })
    }
}
