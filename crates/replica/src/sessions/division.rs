//! The steps of the division in the state machine of the undivided group (decisions/replication.md#twelve-session-groups).

use std::collections::BTreeSet;

use consensus::NodeKey;
use model::SessionGroup;

use super::Sessions;
use crate::division::{DivideStep, DivisionProgress};
use crate::kind::Kind;

impl Sessions {
    pub(super) fn apply_divide_step(&mut self, from: NodeKey, step: DivideStep) {
        let may_begin = self.has_version_3() && !self.group.is_subgroup();
        let progress = &mut self.division.progress;
        match (step, &mut *progress) {
            (DivideStep::Begin, DivisionProgress::Undivided) if may_begin => {
                *progress = DivisionProgress::Closing(BTreeSet::new())
            }
            (DivideStep::Closed, DivisionProgress::Closing(closed)) => _ = closed.insert(from),
            (DivideStep::End, DivisionProgress::Closing(_)) => *progress = DivisionProgress::Ended,
            _ => {}
        }
    }

    /// The ids of all sessions of clients.
    pub fn client_ids(&self) -> impl Iterator<Item = &str> {
        self.table.iter().filter(|(_, session)| session.kind() == Kind::Client).map(|(_, session)| &*session.id)
    }

    /// True if no client has left anything in this state, or has ever been attached to it.
    pub(crate) fn is_unused(&self) -> bool {
        self.counters.attachments == 0 && self.queued == 0 && self.len() == self.buffers.len()
    }

    /// The subgroup that gets the work queue of a shared group at the division. It is the subgroup of the first member.
    pub(crate) fn subgroup_of_work_queue(&self, key: &str) -> SessionGroup {
        let first = self.filters.groups.get(key).map(|members| &*self.table[members.nth(0).session()].id);
        SessionGroup::subgroup_for(first.unwrap_or(key).as_bytes())
    }
}
