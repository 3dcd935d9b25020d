//! The leader's choice of the next change of the replicas. It makes one at a time.

use serde::{Deserialize, Serialize};

use crate::id::ReplicaId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds a replica, or takes its vote.
    Learner(ReplicaId),
    Voter(ReplicaId),
    Remove(ReplicaId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Change(Change),
    HandOver(ReplicaId),
}

/// The state of a replica, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Fit,
    /// It is catching up, or has not been heard for a short time.
    Behind,
    Stopping,
    /// Its disk is stuck, or it has not been heard for a long time.
    Failing,
    Gone,
}

/// The replicas as the leader sees them. It is not in the lists.
pub(crate) struct Survey {
    pub leader: Health,
    pub voters: Vec<(Health, ReplicaId)>,
    pub learners: Vec<(Health, ReplicaId)>,
    /// A member that has no replica in the group.
    pub newcomer: Option<ReplicaId>,
}

impl Survey {
    /// `wanted`: the number of voters, if there are so many nodes.
    pub fn next_step(&self, wanted: usize) -> Option<Step> {
        let find =
            |list: &[(Health, ReplicaId)], health| list.iter().find(|(h, _)| *h == health).map(|r| r.1);
        if self.leader != Health::Fit
            && let Some(successor) = find(&self.voters, Health::Fit)
        {
            return Some(Step::HandOver(successor));
        }
        let all = self.voters.iter().map(|(health, _)| *health).chain([self.leader]);
        let reliable = all.filter(|health| *health <= Health::Behind).count();
        let gone = find(&self.voters, Health::Gone).or(find(&self.learners, Health::Gone));
        let promoted = find(&self.learners, Health::Fit).filter(|_| reliable < wanted);
        let demoted = self.voters.iter().max().filter(|(health, _)| {
            // The quorum of two voters is both. So one that stops gives up its vote.
            let leaves_one = self.voters.len() == 1 && *health == Health::Stopping;
            self.leader == Health::Fit && (self.voters.len() >= wanted || leaves_one)
        });
        let change = (gone.map(Change::Remove))
            .or(self.newcomer.map(Change::Learner))
            .or(promoted.map(Change::Voter))
            .or(demoted.map(|(_, id)| Change::Learner(*id)));
        change.map(Step::Change)
    }
}

#[cfg(test)]
mod tests {
    use super::Health::*;
    use super::*;

    /// Voters are numbered from 1, learners from 11.
    fn step(wanted: usize, leader: Health, voters: &[Health], learners: &[Health]) -> String {
        let numbered = |list: &[Health], first| list.iter().copied().zip((first..).map(ReplicaId)).collect();
        let survey =
            Survey { leader, voters: numbered(voters, 1), learners: numbered(learners, 11), newcomer: None };
        match survey.next_step(wanted) {
            None => "nothing".into(),
            Some(Step::HandOver(id)) => format!("leader {}", id.0),
            Some(Step::Change(Change::Voter(id))) => format!("voter {}", id.0),
            Some(Step::Change(Change::Learner(id))) => format!("learner {}", id.0),
            Some(Step::Change(Change::Remove(id))) => format!("remove {}", id.0),
        }
    }

    #[test]
    fn a_failing_voter_loses_its_vote_only_after_a_learner_has_got_one() {
        assert_eq!(step(3, Fit, &[Fit, Behind], &[Fit]), "nothing");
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
    fn a_leader_that_stops_finds_a_successor() {
        assert_eq!(step(3, Stopping, &[Behind, Fit], &[]), "leader 2");
        assert_eq!(step(1, Stopping, &[], &[Fit]), "voter 11");
        assert_eq!(step(1, Stopping, &[Behind], &[]), "nothing");
    }
}
