//! The leader of a placed group moves its replicas to the nodes of the target. `plan/placed.rs` chooses the steps.

use super::Group;
use crate::frame::{Dismissal, Frame, Status};
use crate::lineage::{ANCESTORS_MAX, LogPrefix};
use crate::plan::{Goal, PlanStep, ReplicaSurvey};
use crate::timing::{HAND_OVER_MS, SLOW_SYNC_MS, STOP_COPY_MS};
use crate::{Effect, Event, Machine, Now, Transfers, codec};

/// Maximum number of entries that the next leader may still have to apply, by its last status. It takes no proposal until it has.
const SUCCESSOR_LAG: u64 = 256;

impl<M: Machine, T> Group<M, T> {
    /// The snapshots that this group is busy with.
    pub fn transfers(&self) -> Transfers {
        let is_sending = self.leadership.as_ref().is_some_and(|own| own.snapshots.values().any(|one| !one.is_sent()));
        Transfers { is_sending, is_receiving: self.incoming.is_some() }
    }

    /// Sets the union of [`Group::transfers`] of all groups of this node. The group begins no second snapshot beside them.
    pub fn set_node_transfers(&mut self, all: Transfers) {
        let own = self.transfers();
        self.placed.others = Transfers {
            is_sending: all.is_sending && !own.is_sending,
            is_receiving: all.is_receiving && !own.is_receiving,
        };
    }

    /// Returns the leader's next step, and dismisses the replicas that the group has removed. No membership change may be
    /// pending.
    pub(super) fn plan_move(&mut self, survey: &ReplicaSurvey, now: Now) -> Option<PlanStep> {
        let goal = self.goal(now)?;
        self.dismiss_replicas(now);
        let step = survey.next_placed_step(&goal);
        if matches!(step, Some(PlanStep::HandOver(_))) {
            self.placed.calm_at = now.at + HAND_OVER_MS;
        }
        step
    }

    /// The target with the nodes that can help to reach it. `None` while there is no target.
    pub(super) fn goal(&self, now: Now) -> Option<Goal> {
        let target = &self.placed.target;
        let replicas = &self.engine.as_ref().filter(|_| !target.nodes.is_empty())?.log().replicas;
        let statuses = || self.peers.recent_statuses(now.at);
        let is_free = |status: &&Status| {
            let stays = !status.is_stopping && !status.placed.is_leaving && !status.is_stuck;
            stays
                && status.machine_version >= self.machine.applied_version()
                && !replicas.has_node(status.replica.node())
        };
        let has_running_voter = |status: &Status| {
            let mut voters = statuses().filter(|it| replicas.voters.contains(&it.replica) && !it.is_stopping);
            status.rack.is_some() && (status.rack == self.setup.rack || voters.any(|it| it.rack == status.rack))
        };
        // The low bits of a replica id are random, so the groups choose different spares.
        let spare = statuses().filter(is_free).min_by_key(|it| (has_running_voter(it), it.replica.0 as u16));
        let may_lead = |status: &&Status| {
            let is_current = !status.placed.is_served && status.applied.1 + SUCCESSOR_LAG >= self.applied_index();
            is_current && status.sync_ms.is_none_or(|ms| ms < SLOW_SYNC_MS)
        };
        let leader = target.leader.and_then(|node| self.peers.status(node, now.at)).filter(may_lead);
        let stops_since = self.leadership.as_ref().and_then(|leadership| leadership.stops_since);
        Some(Goal {
            own: self.replica,
            wanted: target.nodes.clone(),
            copies: target.copies,
            leader: leader.map(|status| status.replica),
            joiner: statuses().filter(is_free).map(|it| it.replica).find(|id| target.nodes.contains(&id.node())),
            spare: spare.map(|status| status.replica),
            unfit: statuses()
                .filter(|status| status.placed.is_leaving || status.placed.lacks_room)
                .map(|status| status.replica)
                .collect(),
            is_calm: now.at >= self.placed.calm_at,
            is_provisional: target.is_provisional,
            is_stop_overdue: stops_since.is_some_and(|since| now.at >= since + STOP_COPY_MS),
        })
    }

    fn dismiss_replicas(&mut self, now: Now) {
        let Some(engine) = &self.engine else { return };
        debug_assert!(!engine.has_pending_conf_change(), "a journal is cleared only after its removal is committed");
        let (replicas, wanted) = (&engine.log().replicas, &self.placed.target.nodes);
        for status in self.peers.recent_statuses(now.at).filter(|status| status.group.is_some()) {
            let node = status.replica.node();
            // The state of a replaced history stays until this history has all its copies.
            let is_spare = status.group == Some(engine.group)
                || (status.group < Some(engine.group) && replicas.voters.len() >= wanted.len());
            if is_spare && !replicas.has_node(node) && !wanted.contains(&node) {
                let (applied, ancestors) =
                    (LogPrefix(engine.group, engine.last_applied()), self.lineage.ancestors.clone());
                let frame = Frame::Dismiss(Dismissal { replica: status.replica, applied, ancestors });
                self.out.push(Effect::Send(node, codec::encode(&frame)));
            }
        }
    }

    /// Clears the journal of a replica whose removal is committed. The node returns only under a new id.
    pub(super) fn receive_dismissal(&mut self, dismissal: &Dismissal, now: Now) {
        let Dismissal { replica, applied: LogPrefix(group, (term, index)), ref ancestors } = *dismissal;
        if replica != self.replica || ancestors.len() > ANCESTORS_MAX {
            return;
        }
        self.finish_entry(now);
        let Some(engine) = self.engine.as_ref().filter(|engine| engine.group <= group) else { return };
        if engine.group != group {
            if let Some(fork) = self.fork_from(group, ancestors) {
                self.preserve_for_merge(fork);
            }
        } else if term < engine.term() {
            // A later leader may have added this replica again.
            return;
        } else if engine.conflicts_with_applied(term, index) {
            return self.recover_from_divergence(now);
        } else if index < engine.applied {
            return;
        }
        self.loads.abandon();
        self.discard_state(Event::Removed);
    }
}
