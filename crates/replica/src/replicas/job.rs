//! The work for the journal thread at a division: the first checkpoint of each of the twelve groups.

use std::sync::Arc;

use consensus::{CheckpointStep, Division};
use model::SessionGroup;

use crate::image::subgroup::FinalState;
use crate::sessions::Sessions;

/// The work of a driver at the division. It may run on any thread, and may be repeated after an error.
#[derive(Clone)]
pub struct DivisionJob(Option<Arc<LastCheckpoint>>);

struct LastCheckpoint {
    division: Division,
    state: FinalState,
}

impl DivisionJob {
    /// The job of a node that has missed the end of the undivided group, and so is a guest of all subgroups.
    pub(super) const EMPTY: DivisionJob = DivisionJob(None);

    pub(super) fn new(division: Division, undivided: &Sessions) -> DivisionJob {
        debug_assert!(undivided.division.has_ended(), "the subgroups begin with the last state of the undivided group");
        DivisionJob(Some(Arc::new(LastCheckpoint { division, state: FinalState::new(undivided) })))
    }

    /// True if the driver has to copy the old journal into the journal of each subgroup. Otherwise all twelve begin empty.
    pub fn keeps_journal(&self) -> bool {
        self.0.is_some()
    }

    /// The steps that write the first checkpoint of a subgroup. The last step names the old records that it still needs.
    pub fn checkpoint(&self, subgroup: SessionGroup) -> impl Iterator<Item = CheckpointStep> + use<> {
        let steps =
            self.0.as_ref().map(|last| last.division.checkpoint(subgroup.index(), last.state.image_of(subgroup)));
        steps.into_iter().flatten()
    }
}
