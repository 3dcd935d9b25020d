//! Ends the replicated sessions that were never resumed, when the state grows on a node that is near a shortage. [`model::abandoned`]
//! chooses them. Each node judges its own memory and disk, and proposes the same request as an operator.

use std::sync::Arc;

use consensus::{StateSize, codec};
use model::abandoned::{Candidate, SizeCap, count_end, is_unlimited};
use model::ending::NEVER;
use model::{Gateway, SessionGroup};

use super::Replicas;
use crate::instance::{ProposalOrigin, Replica};
use crate::request::{ConnectionFacts, SessionUpdate};
use crate::session::{Session, SessionPresence};

/// The bytes that a state of some size takes of a resource.
type Usage = fn(StateSize) -> u64;

impl Replicas {
    pub(super) fn end_abandoned_sessions(&mut self) {
        let is_disk_near = self.participants.iter().any(|it| it.group.is_disk_nearly_full());
        let resources: [(bool, u64, Usage); 2] = [
            (self.capacity.is_memory_nearly_full(self.size().backlog), self.capacity.memory_reserve, |size| {
                size.memory
            }),
            (is_disk_near, self.capacity.disk_reserve, |size| size.blobs + 2 * size.image),
        ];
        for (resource, (is_near, reserve, usage)) in resources.into_iter().enumerate() {
            // A start and a snapshot are no growth.
            if !is_near || !self.participants.iter().all(|it| it.is_guest() || it.group.is_up_to_date()) {
                self.size_caps[resource] = SizeCap::default();
            } else if !self.participants.iter_mut().any(|it| it.is_ending_sessions()) {
                let (size, all) = (usage(self.size()), &self.participants);
                let list = || all.iter().flat_map(|it| it.abandoned_sessions(usage)).collect();
                let mut chosen = self.size_caps[resource].enforce(size, reserve, list);
                chosen.sort_unstable();
                for own in chosen.chunk_by(|a, b| a.0 == b.0) {
                    self.participant_mut(own[0].0).into_iter().for_each(|it| it.end_abandoned(own));
                }
            }
        }
    }
}

impl Replica {
    fn is_ending_sessions(&mut self) -> bool {
        self.group.unconfirmed_proposals().any(|(tag, _)| matches!(tag, ProposalOrigin::Replica))
    }

    fn abandoned_sessions(&self, usage: Usage) -> impl Iterator<Item = Candidate<(SessionGroup, u32)>> {
        self.sessions().table.iter().filter_map(move |(slot, session)| {
            let SessionPresence::Detached { time, .. } = session.presence else { return None };
            let (key, facts) = ((self.session_group, slot), facts_if_abandoned(session)?);
            Some(Candidate::new(key, &session.id, (facts.username, facts.peer.ip()), time, usage(session.size())))
        })
    }

    fn end_abandoned(&mut self, chosen: &[(SessionGroup, u32)]) {
        let (sessions, mut ids) = (self.group.machine_mut(), Vec::new());
        for session in chosen.iter().filter_map(|(_, slot)| sessions.table.pages.get(*slot)) {
            count_end(
                &mut sessions.drops,
                facts_if_abandoned(session).and_then(|it| it.username),
                session.queue().len(),
            );
            ids.push(Arc::from(&*session.id));
        }
        self.propose_for_each(&ids, || SessionUpdate::End);
    }
}

/// The first connection of a session has dated it. A session that has come from memory or from another history has a later date.
fn facts_if_abandoned(session: &Session) -> Option<ConnectionFacts<'_>> {
    (session.rules.expiry == NEVER && session.is_offline_client() && session.silent_since().is_none()).then_some(())?;
    codec::take::<ConnectionFacts<'_>>(&mut &*session.facts).filter(|facts| {
        let level = Gateway::from_listener_id(facts.listener).is_none().then_some(facts.level);
        facts.connected_at == session.created_at && is_unlimited(session.rules.expiry, level)
    })
}
