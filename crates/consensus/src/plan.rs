//! The leader's choice of the next membership change. The leader makes one change at a time.

mod placed;

use serde::{Deserialize, Serialize};

use crate::NodeKey;
use crate::id::{Rack, ReplicaId};
pub(crate) use placed::Goal;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds a replica as a learner, or demotes a voter to a learner.
    Learner(ReplicaId),
    Voter(ReplicaId),
    Remove(ReplicaId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlanStep {
    Change(Change),
    HandOver(ReplicaId),
}

/// The health of a replica, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Fit,
    /// The replica is catching up.
    Behind,
    Stopping,
    /// The replica has not been heard for a short time.
    Silent,
    /// The replica has stopped, its disk is stuck, or it has not been heard for a long time.
    Failing,
    /// The node is down, and others have taken its place. See `group/retiring.rs`.
    Retiring,
    Gone,
}

/// The replicas as the leader sees them. The leader itself is not in `voters` or `learners`.
pub(crate) struct ReplicaSurvey {
    pub leader: Health,
    pub voters: Vec<(Health, ReplicaId)>,
    pub learners: Vec<(Health, ReplicaId)>,
    /// A member that has no replica in the group.
    pub joiner: Option<ReplicaId>,
    /// True if a voter's stop was announced long enough ago that other nodes stopping with it have announced theirs too.
    pub are_stops_known: bool,
    /// The voter that has announced its stop first. It may have got its consent before the others announced theirs, and can
    /// then exit at any moment. So no quorum may come to depend on it.
    pub first_to_stop: Option<ReplicaId>,
    /// The voter with the fastest disk, if that of the leader is much slower than those of a quorum.
    pub faster: Option<ReplicaId>,
    /// The replicants that should not vote.
    pub surplus: Vec<NodeKey>,
    pub is_leader_surplus: bool,
    pub leader_rack: Option<Rack>,
    /// The racks of the other replicas, for each replica that has a rack.
    pub racks: Vec<(ReplicaId, Rack)>,
}

impl ReplicaSurvey {
    /// True if the voters that run and do not stop are a quorum.
    pub fn keeps_quorum(&self) -> bool {
        2 * self.count_voters(&[Health::Fit, Health::Behind]) > self.voters.len() + 1
    }

    pub fn would_stop_break_quorum(&self) -> bool {
        self.count_voters(&[Health::Stopping]) > 0 && !self.keeps_quorum()
    }

    fn count_voters(&self, healths: &[Health]) -> usize {
        let all = self.voters.iter().map(|(health, _)| health).chain([&self.leader]);
        all.filter(|health| healths.contains(health)).count()
    }

    /// The number of other reliable voters in the rack of a replica.
    fn voters_in_same_rack(&self, id: ReplicaId) -> usize {
        let rack_of = |id: ReplicaId| self.racks.iter().find(|(other, _)| *other == id).map(|(_, rack)| *rack);
        let Some(own) = rack_of(id) else { return 0 };
        let others = self.voters.iter().filter(|(health, other)| *other != id && *health < Health::Failing);
        others.map(|(_, other)| rack_of(*other)).chain([self.leader_rack]).filter(|it| *it == Some(own)).count()
    }

    /// True if the voters would be spread better over the availability zones with this learner in place of one voter.
    fn improves_rack_spread(&self, learner: ReplicaId, wanted: usize) -> bool {
        let is_calm = self.count_voters(&[Health::Fit]) == wanted && self.voters.len() + 1 == wanted;
        is_calm && self.voters.iter().any(|(_, id)| self.voters_in_same_rack(*id) > self.voters_in_same_rack(learner))
    }

    /// Chooses the next membership change or leadership transfer. `wanted` is the target number of voters.
    pub fn next_step(&self, wanted: usize) -> Option<PlanStep> {
        let find = |list: &[(Health, ReplicaId)], health| list.iter().find(|(h, _)| *h == health).map(|r| r.1);
        let is_surplus = |id: &ReplicaId| self.surplus.contains(&id.node());
        let fit_voters = self.voters.iter().filter(|(health, _)| *health == Health::Fit).map(|(_, id)| *id);
        if let Some(successor) = fit_voters.min_by_key(is_surplus)
            && (self.leader != Health::Fit || (self.is_leader_surplus && !is_surplus(&successor)))
        {
            return Some(PlanStep::HandOver(successor));
        }
        if let Some(faster) = self.faster.filter(|id| self.voters.contains(&(Health::Fit, *id))) {
            return Some(PlanStep::HandOver(faster));
        }
        let reliable = self.count_voters(&[Health::Fit, Health::Behind, Health::Silent]);
        let gone = find(&self.voters, Health::Gone).or(find(&self.learners, Health::Gone));
        let fit = self.learners.iter().filter(|(health, _)| *health == Health::Fit).map(|(_, id)| *id);
        let has_surplus = self.is_leader_surplus || self.voters.iter().any(|(_, id)| is_surplus(id));
        let promoted = fit.filter(|id| !is_surplus(id)).min_by_key(|id| self.voters_in_same_rack(*id));
        let promoted = promoted.filter(|id| reliable < wanted || has_surplus || self.improves_rack_spread(*id, wanted));
        // Demote absent voters before a stopping voter, as each change needs a quorum. Demote no more than necessary: a
        // voter that returns helps at once if another voter has failed meanwhile.
        let has_retiring =
            find(&self.voters, Health::Retiring).is_some() && find(&self.learners, Health::Behind).is_none();
        let has_too_many = self.voters.len() >= wanted
            || has_retiring
            || (has_surplus && !self.is_leader_surplus)
            || (self.are_stops_known && self.would_stop_break_quorum());
        let demoted = self.voters.iter().max_by_key(|(health, id)| {
            let is_first = self.first_to_stop == Some(*id);
            (*health > Health::Behind, is_surplus(id), *health, is_first, self.voters_in_same_rack(*id), *id)
        });
        let demoted = demoted.filter(|_| self.leader == Health::Fit && has_too_many);
        let change = (gone.map(Change::Remove))
            .or(self.joiner.map(Change::Learner))
            .or(promoted.map(Change::Voter))
            .or(demoted.map(|(_, id)| Change::Learner(*id)));
        change.map(PlanStep::Change)
    }
}

#[cfg(test)]
mod tests {
    use super::Health::*;
    use super::*;

    /// Voters are numbered from 1, learners from 11.
    fn survey(leader: Health, voters: &[Health], learners: &[Health]) -> ReplicaSurvey {
        let numbered = |list: &[Health], first| list.iter().copied().zip((first..).map(ReplicaId)).collect();
        let (voters, learners) = (numbered(voters, 1), numbered(learners, 11));
        ReplicaSurvey {
            leader,
            voters,
            learners,
            joiner: None,
            are_stops_known: true,
            first_to_stop: None,
            faster: None,
            surplus: Vec::new(),
            is_leader_surplus: false,
            leader_rack: None,
            racks: Vec::new(),
        }
    }

    fn step(wanted: usize, leader: Health, voters: &[Health], learners: &[Health]) -> String {
        step_of(wanted, &survey(leader, voters, learners))
    }

    fn step_of(wanted: usize, survey: &ReplicaSurvey) -> String {
        match survey.next_step(wanted) {
            None => "nothing".into(),
            Some(PlanStep::HandOver(id)) => format!("leader {}", id.0),
            Some(PlanStep::Change(Change::Voter(id))) => format!("voter {}", id.0),
            Some(PlanStep::Change(Change::Learner(id))) => format!("learner {}", id.0),
            Some(PlanStep::Change(Change::Remove(id))) => format!("remove {}", id.0),
        }
    }

    #[test]
    fn a_failing_voter_loses_its_vote_only_after_a_learner_has_got_one() {
        assert_eq!(step(3, Fit, &[Fit, Behind], &[Fit]), "nothing");
        assert_eq!(step(3, Fit, &[Fit, Silent], &[Fit]), "nothing");
        assert_eq!(step(3, Fit, &[Fit, Failing], &[Behind]), "nothing");
        assert_eq!(step(3, Fit, &[Fit, Failing], &[Behind, Fit]), "voter 12");
        assert_eq!(step(3, Fit, &[Fit, Failing, Fit], &[Fit]), "learner 2");
        assert_eq!(step(3, Fit, &[Gone, Fit], &[]), "remove 1");
    }

    #[test]
    fn one_of_two_voters_gives_up_its_vote_if_it_stops_but_not_if_it_fails() {
        assert_eq!(step(3, Fit, &[Stopping], &[]), "learner 1");
        assert_eq!(step(3, Fit, &[Failing], &[]), "nothing");
        assert_eq!(step(3, Stopping, &[Stopping], &[]), "nothing");
        assert_eq!(step(3, Fit, &[Stopping, Fit], &[]), "nothing");
    }

    #[test]
    fn absent_voters_lose_their_votes_first_if_a_stop_would_cost_the_quorum() {
        assert_eq!(step(3, Fit, &[Stopping, Failing], &[]), "learner 2");
        assert_eq!(step(3, Fit, &[Silent, Stopping], &[Behind]), "learner 1");
        assert_eq!(step(3, Fit, &[Stopping, Stopping], &[]), "learner 2");
        assert_eq!(step(3, Fit, &[Stopping, Stopping], &[Fit]), "voter 11");
        assert_eq!(step(5, Fit, &[Fit, Fit, Stopping, Failing], &[]), "nothing");
    }

    #[test]
    fn the_voter_that_has_announced_its_stop_first_loses_its_vote_first() {
        let step = |voters, first| {
            step_of(3, &ReplicaSurvey { first_to_stop: Some(ReplicaId(first)), ..survey(Fit, voters, &[]) })
        };
        assert_eq!([1, 2].map(|first| step(&[Stopping, Stopping], first)), ["learner 1", "learner 2"]);
        assert_eq!(step(&[Stopping, Failing], 1), "learner 2");
    }

    #[test]
    fn a_leader_that_stops_finds_a_successor() {
        assert_eq!(step(3, Stopping, &[Behind, Fit], &[]), "leader 2");
        assert_eq!(step(1, Stopping, &[], &[Fit]), "voter 11");
        assert_eq!(step(1, Stopping, &[Behind], &[]), "nothing");
    }
}
