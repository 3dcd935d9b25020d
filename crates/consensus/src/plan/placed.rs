//! The next membership change of a placed group. A replica moves in four steps: a learner is added, it becomes a voter, the old
//! voter becomes a learner, and that learner is removed. So a node clears its journal only when no quorum can need its vote.

use super::{Change, Health, PlanStep, ReplicaSurvey};
use crate::NodeKey;
use crate::id::ReplicaId;

/// The state that the leader of a placed group works toward.
pub(crate) struct Goal {
    pub own: ReplicaId,
    /// The nodes that should be the voters, and their number in a cluster with enough nodes.
    pub wanted: Vec<NodeKey>,
    pub copies: usize,
    /// The other replica that should lead.
    pub leader: Option<ReplicaId>,
    /// A wanted node without a replica.
    pub joiner: Option<ReplicaId>,
    /// The node without a replica that can best stand in for a voter that stops.
    pub spare: Option<ReplicaId>,
    /// The replicas that cannot stand in: their nodes leave, or have no room for a copy.
    pub unfit: Vec<ReplicaId>,
    /// True if the goal has not changed lately.
    pub is_calm: bool,
    /// See [`crate::placement::Target::is_provisional`].
    pub is_provisional: bool,
    /// True if a stop cannot wait for a copy any longer.
    pub is_stop_overdue: bool,
}

impl Goal {
    fn wants(&self, id: ReplicaId) -> bool {
        self.wanted.contains(&id.node())
    }
}

fn with_health(list: &[(Health, ReplicaId)], health: Health) -> impl Iterator<Item = ReplicaId> {
    list.iter().filter(move |(own, _)| *own == health).map(|(_, id)| *id)
}

impl ReplicaSurvey {
    /// Chooses the next membership change or leadership transfer of a placed group.
    pub fn next_placed_step(&self, goal: &Goal) -> Option<PlanStep> {
        debug_assert!(self.voters.iter().all(|(_, id)| *id != goal.own), "the survey lists only the other voters");
        let faster = self.faster.filter(|id| self.voters.contains(&(Health::Fit, *id)));
        if let Some(successor) = self.successor(goal).filter(|_| self.leader != Health::Fit).or(faster) {
            return Some(PlanStep::HandOver(successor));
        }
        let is_short = self.voters.len() + 1 < goal.wanted.len();
        let needs_stand_in = self.are_stops_known && self.would_stop_break_quorum();
        let gone = with_health(&self.voters, Health::Gone).chain(with_health(&self.learners, Health::Gone)).next();
        let fit = with_health(&self.learners, Health::Fit).filter(|id| !goal.unfit.contains(id));
        let promoted = fit.min_by_key(|id| (!goal.wants(*id), self.voters_in_same_rack(*id)));
        let change = (gone.map(Change::Remove))
            .or(promoted.filter(|id| goal.wants(*id) || is_short || needs_stand_in).map(Change::Voter))
            .or(goal.joiner.filter(|_| goal.is_calm || is_short || needs_stand_in).map(Change::Learner));
        match change {
            Some(change) => Some(PlanStep::Change(change)),
            None if needs_stand_in => self.prepare_for_stops(goal).map(PlanStep::Change),
            None if self.would_stop_break_quorum() || self.leader != Health::Fit => None,
            None => self.shed_voter(goal).or_else(|| self.tidy_up(goal)),
        }
    }

    /// True if the nodes that have announced their stop may exit.
    pub fn allows_stops(&self, goal: &Goal) -> bool {
        let is_thin = self.count_voters(&[Health::Fit, Health::Behind]) < goal.copies.min(2);
        let is_coming = |(health, id): &(Health, ReplicaId)| *health <= Health::Behind && !goal.unfit.contains(id);
        let awaits_copy = is_thin && (goal.spare.is_some() || self.learners.iter().any(is_coming));
        self.leader == Health::Fit && self.keeps_quorum() && !awaits_copy
    }

    fn successor(&self, goal: &Goal) -> Option<ReplicaId> {
        with_health(&self.voters, Health::Fit).min_by_key(|id| (Some(*id) != goal.leader, !goal.wants(*id)))
    }

    fn worst_voter(&self, goal: &Goal) -> Option<ReplicaId> {
        let unhealthy = self.voters.iter().filter(|(health, _)| *health > Health::Behind);
        unhealthy.max_by_key(|(health, id)| (*health, !goal.wants(*id), *id)).map(|(_, id)| *id)
    }

    /// Copies the state to a node that stays. The voters become fewer only if there is no such node, or no time.
    fn prepare_for_stops(&self, goal: &Goal) -> Option<Change> {
        let demoted = self.worst_voter(goal).filter(|_| self.leader == Health::Fit).map(Change::Learner);
        if self.voters.len() >= goal.copies && demoted.is_some() {
            demoted
        } else if with_health(&self.learners, Health::Behind).any(|id| !goal.unfit.contains(&id)) {
            demoted.filter(|_| goal.is_stop_overdue)
        } else {
            goal.spare.map(Change::Learner).or(demoted)
        }
    }

    fn has_wanted_voters(&self, goal: &Goal) -> bool {
        let is_voter = |node: NodeKey| goal.own.node() == node || self.voters.iter().any(|(_, id)| id.node() == node);
        goal.wanted.iter().copied().all(is_voter)
    }

    /// Takes the vote from a replica that has been replaced, if the running voters remain a quorum.
    fn shed_voter(&self, goal: &Goal) -> Option<PlanStep> {
        let remaining = self.voters.len();
        if remaining < if self.has_wanted_voters(goal) { goal.wanted.len() } else { goal.copies } {
            return None;
        }
        let unwanted = self.voters.iter().filter(|(_, id)| !goal.wants(*id)).max().copied();
        let (health, id) = unwanted.unwrap_or((self.leader, goal.own));
        let running = self.count_voters(&[Health::Fit, Health::Behind]) - usize::from(health <= Health::Behind);
        if 2 * running <= remaining {
            self.worst_voter(goal).map(|worst| PlanStep::Change(Change::Learner(worst)))
        } else if id == goal.own {
            self.successor(goal).map(PlanStep::HandOver)
        } else {
            Some(PlanStep::Change(Change::Learner(id)))
        }
    }

    /// Removes a surplus learner, or passes the leadership to the wanted node. A learner that is down stays, because it may
    /// be wanted again when it returns.
    fn tidy_up(&self, goal: &Goal) -> Option<PlanStep> {
        let is_at_rest = goal.is_calm && !goal.is_provisional && self.voters.len() + 1 >= goal.wanted.len();
        let mut running = self.learners.iter().filter(|(health, _)| *health <= Health::Behind).map(|(_, id)| *id);
        let has_learners = running.clone().next().is_some();
        if let Some(id) = running.find(|id| !goal.wants(*id) && (is_at_rest || goal.unfit.contains(id))) {
            return Some(PlanStep::Change(Change::Remove(id)));
        }
        let leader = goal.leader.filter(|id| self.voters.contains(&(Health::Fit, *id)));
        leader.filter(|_| is_at_rest && !has_learners && self.has_wanted_voters(goal)).map(PlanStep::HandOver)
    }
}

#[cfg(test)]
mod tests {
    use super::Health::*;
    use super::*;

    fn id(node: u64) -> ReplicaId {
        ReplicaId(node << 24 | 1)
    }

    fn goal(wanted: &[u64]) -> Goal {
        let (leader, joiner, spare, unfit, is_provisional, is_stop_overdue) = Default::default();
        let wanted = wanted.iter().map(|node| id(*node).node()).collect();
        Goal {
            own: id(1),
            wanted,
            copies: 3,
            leader,
            joiner,
            spare,
            unfit,
            is_calm: true,
            is_provisional,
            is_stop_overdue,
        }
    }

    /// Node 1 leads.
    fn survey(voters: &[(Health, u64)], learners: &[(Health, u64)]) -> ReplicaSurvey {
        let [voters, learners] = [voters, learners].map(|all| all.iter().map(|(it, node)| (*it, id(*node))).collect());
        let (joiner, faster, surplus, is_leader_surplus, leader_rack, racks) = Default::default();
        ReplicaSurvey {
            leader: Fit,
            voters,
            learners,
            joiner,
            are_stops_known: true,
            first_to_stop: None,
            faster,
            surplus,
            is_leader_surplus,
            leader_rack,
            racks,
        }
    }

    fn step(goal: &Goal, voters: &[(Health, u64)], learners: &[(Health, u64)]) -> String {
        let (verb, id) = match survey(voters, learners).next_placed_step(goal) {
            None => return "nothing".into(),
            Some(PlanStep::HandOver(id)) => ("leader", id),
            Some(PlanStep::Change(Change::Voter(id))) => ("voter", id),
            Some(PlanStep::Change(Change::Learner(id))) => ("learner", id),
            Some(PlanStep::Change(Change::Remove(id))) => ("remove", id),
        };
        format!("{verb} {}", id.node().number())
    }

    #[test]
    fn a_replica_moves_in_four_steps() {
        let moved = goal(&[1, 2, 4]);
        assert_eq!(step(&Goal { joiner: Some(id(4)), ..goal(&[1, 2, 4]) }, &[(Fit, 2), (Fit, 3)], &[]), "learner 4");
        assert_eq!(step(&moved, &[(Fit, 2), (Fit, 3)], &[(Behind, 4)]), "nothing");
        assert_eq!(step(&moved, &[(Fit, 2), (Fit, 3)], &[(Fit, 4)]), "voter 4");
        assert_eq!(step(&moved, &[(Fit, 2), (Fit, 3), (Fit, 4)], &[]), "learner 3");
        assert_eq!(step(&moved, &[(Fit, 2), (Fit, 4)], &[(Fit, 3)]), "remove 3");
        assert_eq!(step(&goal(&[2, 3, 4]), &[(Fit, 2), (Fit, 3), (Fit, 4)], &[]), "leader 2");
    }

    #[test]
    fn one_stop_moves_nothing_and_a_second_one_waits_for_a_copy() {
        let spare = || Goal { spare: Some(id(4)), ..goal(&[1, 2, 3]) };
        assert_eq!(step(&spare(), &[(Fit, 2), (Stopping, 3)], &[]), "nothing");
        assert!(survey(&[(Fit, 2), (Stopping, 3)], &[]).allows_stops(&spare()));
        let two = [(Failing, 2), (Stopping, 3)];
        assert_eq!(step(&spare(), &two, &[]), "learner 4");
        assert_eq!(step(&spare(), &two, &[(Behind, 4)]), "nothing");
        assert_eq!(step(&spare(), &two, &[(Fit, 4)]), "voter 4");
        assert_eq!(step(&spare(), &[(Failing, 2), (Stopping, 3), (Fit, 4)], &[]), "learner 2");
        assert_eq!(step(&Goal { is_stop_overdue: true, ..spare() }, &two, &[(Behind, 4)]), "learner 2");
        assert!(!survey(&[], &[(Failing, 2), (Stopping, 3), (Behind, 4)]).allows_stops(&spare()));
        assert_eq!(step(&goal(&[1, 2, 3]), &two, &[]), "learner 2", "the cluster has no other node");
    }

    #[test]
    fn a_running_voter_keeps_its_vote_while_the_quorum_needs_it() {
        assert_eq!(step(&goal(&[1, 2]), &[(Silent, 2), (Fit, 3)], &[]), "learner 2");
        assert_eq!(step(&goal(&[1, 2, 4]), &[(Silent, 2), (Fit, 3), (Fit, 4)], &[]), "learner 3");
    }
}
