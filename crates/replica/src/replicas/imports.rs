//! Proposes an import to all groups that it concerns.

use std::collections::VecDeque;

use model::{SessionGroup, SessionGroups};

use super::Replicas;
use crate::import::proposal::requests_by_group;

/// The proposals of [`Replicas::import`] that are not applied yet, in their order. The importer limits their number.
#[derive(Default)]
pub(super) struct PendingImports(VecDeque<PendingImport>);

struct PendingImport {
    /// The groups that have not applied their requests yet.
    awaited: SessionGroups,
    /// A copy of the proposal while the undivided group has not applied it. After a division it is proposed to the subgroups.
    unsorted: Vec<u8>,
}

impl PendingImports {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records that a group has applied its next `count` proposals.
    pub fn confirm(&mut self, group: SessionGroup, count: usize) {
        let own = self.0.iter_mut().filter(|import| import.awaited.contains(group));
        own.take(count).for_each(|import| {
            *import = PendingImport { awaited: import.awaited.without(group.into()), unsorted: Vec::new() }
        });
    }

    pub fn take_applied(&mut self) -> usize {
        std::iter::from_fn(|| self.0.pop_front_if(|import| import.awaited.is_empty())).count()
    }
}

impl Replicas {
    /// True if all groups take the proposals of an [`crate::Import`] now.
    pub fn may_import(&self) -> bool {
        !self.is_dividing() && self.participants.iter().all(|participant| participant.may_import())
    }

    /// Takes a proposal of an [`crate::Import`]. [`super::ReplicasOutput::imported`] counts it when all its groups
    /// have applied it, and all earlier proposals. An empty one also waits until all nodes have the routes of the subgroups.
    pub fn import(&mut self, proposal: Vec<u8>) {
        let (is_divided, mut awaited) = (self.is_divided(), SessionGroups::NONE);
        let mut requests = requests_by_group(&proposal, is_divided);
        // Propose even without requests, so that a later turn reports this proposal as applied.
        if requests.is_empty() {
            requests.extend(self.groups().iter().map(|group| (group, Vec::new())));
        }
        for (group, requests) in requests {
            awaited.insert(group);
            self.participant_mut(group)
                .into_iter()
                .zip([requests])
                .for_each(|(participant, requests)| participant.import(requests));
        }
        self.imports.0.push_back(PendingImport { awaited, unsorted: if is_divided { Vec::new() } else { proposal } });
    }

    /// Proposes to the subgroups all imports that the undivided group had not applied at its end.
    pub(super) fn repeat_void_imports(&mut self) {
        std::mem::take(&mut self.imports.0).into_iter().for_each(|void| self.import(void.unsorted));
    }
}
