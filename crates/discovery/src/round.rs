//! The result of one discovery round, and its description for operators. Pure: no I/O happens here.

use std::fmt;

use cluster::discovery::{Candidate, Decision};
use cluster::{Cause, ClusterRank, NodeName};

use crate::{DiscoveryAnswer, DiscoveryCandidate, NodeState};

/// Answer of a candidate that was asked for its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CandidateReply {
    /// The candidate is this node.
    Myself,
    /// The candidate is a running member of this cluster, so it was not asked.
    Member,
    /// The candidate has reported its cluster. The rank decides which of two clusters joins the other.
    Cluster(ClusterRank),
    /// The candidate did not answer, for this reason.
    Silent(Cause),
    /// The text is not a valid node name.
    NoName,
}

/// Result for a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CandidateOutcome {
    Myself,
    Member,
    /// The candidate's cluster is younger, so the candidate has to join this node's cluster.
    Younger,
    /// The candidate does not join by itself, and this node may not join it.
    NeedsCommand,
    /// The candidate is alone, and has left its cluster or waits for a join.
    StaysOut,
    /// The candidate is not in the cluster that lists an absent member with this node's name, which is the only cluster to
    /// join.
    OtherCluster,
    /// The candidate's cluster is the oldest, and this node is joining it through the candidate.
    Joining,
    /// This node joins the oldest cluster through another candidate.
    NotChosen,
    Joined,
    JoinFailed(Cause),
    Silent(Cause),
    NoName,
}

impl CandidateOutcome {
    fn from_reply(reply: CandidateReply, name: &str, here: &NodeState, decision: &Decision) -> CandidateOutcome {
        match reply {
            CandidateReply::Myself => CandidateOutcome::Myself,
            CandidateReply::Member => CandidateOutcome::Member,
            CandidateReply::Silent(cause) => CandidateOutcome::Silent(cause),
            CandidateReply::NoName => CandidateOutcome::NoName,
            CandidateReply::Cluster(rank) if rank.cluster == here.rank.cluster => CandidateOutcome::Member,
            CandidateReply::Cluster(rank) if here.missed_by.is_some_and(|cluster| cluster != rank.cluster) => {
                CandidateOutcome::OtherCluster
            }
            CandidateReply::Cluster(_) if matches!(decision, Decision::Join(target) if target.as_str() == name) => {
                CandidateOutcome::Joining
            }
            CandidateReply::Cluster(rank) if rank.standing.stays_out && here.missed_by.is_none() => {
                CandidateOutcome::StaysOut
            }
            CandidateReply::Cluster(_) => match decision {
                Decision::Join(_) => CandidateOutcome::NotChosen,
                Decision::Wait | Decision::Stay => CandidateOutcome::Younger,
            },
        }
    }
}

impl fmt::Display for CandidateOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CandidateOutcome::Myself => f.write_str("this node"),
            CandidateOutcome::Member => f.write_str("a member of this cluster"),
            CandidateOutcome::Younger => f.write_str("not joined: its cluster is younger, so it joins this one"),
            CandidateOutcome::NeedsCommand => {
                f.write_str("not joined: it does not join by itself, see the alarm discovery_needs_join")
            }
            CandidateOutcome::StaysOut => {
                f.write_str("not joined: its discovery is off, or it waits to join its own cluster")
            }
            CandidateOutcome::OtherCluster => {
                f.write_str("not joined: another cluster misses a member with the name of this node")
            }
            CandidateOutcome::Joining => f.write_str("being joined: its cluster is the oldest"),
            CandidateOutcome::NotChosen => {
                f.write_str("not joined: another node was asked, whose cluster is as old or older")
            }
            CandidateOutcome::Joined => f.write_str("joined"),
            CandidateOutcome::JoinFailed(cause) => write!(f, "not joined: {}", cause.name()),
            CandidateOutcome::Silent(Cause::NotInvited) => f.write_str("not joined: it has not invited this node"),
            CandidateOutcome::Silent(Cause::PeerNotInvited) => f.write_str("not joined: this node has not invited it"),
            CandidateOutcome::Silent(Cause::RestoredCopy) => {
                f.write_str("not joined: one of the two clusters is a restored copy of the other")
            }
            CandidateOutcome::Silent(cause) => write!(f, "not joined: no answer ({})", cause.name()),
            CandidateOutcome::NoName => f.write_str("not joined: this is no name of a node"),
        }
    }
}

/// Reason why this node is still alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AloneReason {
    /// The query of the strategy failed.
    QueryFailed,
    /// The strategy found no other node.
    NoCandidates,
    /// None of the candidates answers.
    NoAnswer,
}

/// The result of one discovery round.
pub(super) struct RoundResult {
    /// Description of the query.
    query: String,
    /// Error of the query.
    error: Option<String>,
    /// An extra diagnostic from the strategy; empty if there is none.
    remark: String,
    is_alone: bool,
    outcomes: Vec<(String, CandidateOutcome)>,
}

/// Converts a reply to a join candidate, if the node has reported its cluster.
pub(super) fn candidate_from_reply((name, reply): &(String, CandidateReply)) -> Option<Candidate> {
    let CandidateReply::Cluster(rank) = *reply else { return None };
    NodeName::parse(name).ok().map(|name| Candidate { name, rank })
}

impl RoundResult {
    pub fn new(
        here: &NodeState,
        replies: Vec<(String, CandidateReply)>,
        decision: &Decision,
        query: String,
        error: Option<String>,
        remark: String,
    ) -> RoundResult {
        let outcomes = replies
            .into_iter()
            .map(|(name, reply)| {
                let outcome = CandidateOutcome::from_reply(reply, &name, here, decision);
                (name, outcome)
            })
            .collect();
        let is_alone = here.running.len() + here.stopped.len() < 2;
        RoundResult { query, error, remark, is_alone, outcomes }
    }

    /// Replaces the remark with a newer one, and adds the command that this node needs if it was refused.
    pub fn set_remark(&mut self, remark: String, own: &NodeName) {
        self.remark = remark;
        if self.refused_by().is_some() {
            let separator = if self.remark.is_empty() { "" } else { "; " };
            self.remark += &format!("{separator}to let this node in, run `flockmq cluster invite {own}` there");
        }
    }

    /// The first candidate that has not invited this node, if this node is alone.
    pub fn refused_by(&self) -> Option<&str> {
        let refusal = self.outcomes.iter().find(|(_, it)| *it == CandidateOutcome::Silent(Cause::NotInvited));
        refusal.filter(|_| self.is_alone).map(|(name, _)| name.as_str())
    }

    /// Records the result of joining the cluster of `target`.
    pub fn set_join_outcome(&mut self, target: &NodeName, outcome: CandidateOutcome) {
        for (name, known) in &mut self.outcomes {
            if name == target.as_str() {
                *known = outcome;
            }
        }
        self.is_alone &= outcome != CandidateOutcome::Joined;
    }

    /// True if this node tried to join a cluster and failed, or was refused by a node that may admit it in a moment.
    pub fn join_failed(&self) -> bool {
        use CandidateOutcome::{JoinFailed, Silent};
        let is_refused = |outcome| matches!(outcome, Silent(Cause::NotInvited | Cause::JoinInProgress));
        self.outcomes
            .iter()
            .any(|(_, outcome)| matches!(outcome, JoinFailed(_)) || (self.is_alone && is_refused(*outcome)))
    }

    /// True if another candidate is a member of this cluster.
    pub fn has_company(&self) -> bool {
        self.outcomes.iter().any(|(_, outcome)| matches!(outcome, CandidateOutcome::Member | CandidateOutcome::Joined))
    }

    /// Returns whether this node may assume that no other cluster exists. A candidate that does not answer may belong to an
    /// older cluster. But seed lists often name hosts that do not exist yet, so such a candidate is ignored once another
    /// candidate is a member of this cluster.
    pub fn may_found_cluster(&self) -> bool {
        let has_company = self.has_company();
        self.outcomes.iter().all(|(_, outcome)| match outcome {
            CandidateOutcome::JoinFailed(_) => false,
            CandidateOutcome::Silent(cause) => {
                has_company || matches!(cause, Cause::NodeDown | Cause::PeerNotInvited | Cause::RestoredCopy)
            }
            _ => true,
        })
    }

    /// True if a node may be missing, so that the next round should start soon.
    pub fn is_incomplete(&self) -> bool {
        let is_settled = |outcome: &CandidateOutcome| {
            matches!(
                outcome,
                CandidateOutcome::Myself
                    | CandidateOutcome::Member
                    | CandidateOutcome::Joined
                    | CandidateOutcome::NoName
            )
        };
        self.is_alone || self.error.is_some() || !self.outcomes.iter().all(|(_, outcome)| is_settled(outcome))
    }

    /// Returns why this node is alone. Returns `None` if it is not alone, or if another node answers.
    pub fn alone_reason(&self) -> Option<AloneReason> {
        let is_alive = |outcome: &CandidateOutcome| {
            !matches!(outcome, CandidateOutcome::Myself | CandidateOutcome::Silent(_) | CandidateOutcome::NoName)
        };
        if !self.is_alone || self.outcomes.iter().any(|(_, outcome)| is_alive(outcome)) {
            None
        } else if self.error.is_some() {
            Some(AloneReason::QueryFailed)
        } else if self.outcomes.iter().all(|(_, outcome)| *outcome == CandidateOutcome::Myself) {
            Some(AloneReason::NoCandidates)
        } else {
            Some(AloneReason::NoAnswer)
        }
    }

    /// Describes the reason for operators.
    pub fn explain(&self, reason: AloneReason) -> String {
        match reason {
            AloneReason::QueryFailed | AloneReason::NoAnswer => self.to_string(),
            AloneReason::NoCandidates => {
                let separator = if self.remark.is_empty() { "" } else { "; " };
                format!("{} names no other node{separator}{}", self.query, self.remark)
            }
        }
    }

    /// Returns the result for the REST API and `emqx_ctl`.
    pub fn into_answer(self) -> DiscoveryAnswer {
        let is_empty = self.outcomes.is_empty() && self.error.is_none() && self.remark.is_empty();
        let candidates = self
            .outcomes
            .into_iter()
            .map(|(node, outcome)| DiscoveryCandidate { node, outcome: outcome.to_string() })
            .collect();
        let remark = Some(self.remark).filter(|remark| !remark.is_empty());
        let empty = is_empty.then(|| "the answer names no node".to_owned());
        let remarks = self.error.into_iter().chain(remark).chain(empty).collect();
        DiscoveryAnswer { asked: self.query, age_ms: 0, candidates, remarks }
    }
}

impl fmt::Display for RoundResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "asked {}", self.query)?;
        let mut separator = ": ";
        let remarks = self.error.iter().chain(Some(&self.remark).filter(|remark| !remark.is_empty()));
        let outcomes = self.outcomes.iter().map(|(name, outcome)| format!("{name} ({outcome})"));
        for part in outcomes.chain(remarks.cloned()) {
            write!(f, "{separator}{part}")?;
            separator = ", ";
        }
        if separator == ": " {
            f.write_str(": nobody answered")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use cluster::NodeId;

    use super::*;

    fn name(text: &str) -> NodeName {
        NodeName::parse(text).expect("a name")
    }

    fn cluster(born_at: u64) -> ClusterRank {
        ClusterRank {
            standing: cluster::RankFactors::default(),
            cluster: cluster::ClusterId { born_at, id: NodeId([1; 16]) },
        }
    }

    fn round(replies: &[(&str, CandidateReply)], with: &[&str]) -> (RoundResult, Decision) {
        let running = std::iter::once(&"a@h").chain(with).map(|n| name(n)).collect();
        let here = NodeState {
            rank: cluster(5),
            missed_by: None,
            mode: Default::default(),
            has_data: false,
            removed: Vec::new(),
            running,
            stopped: Vec::new(),
        };
        let replies: Vec<_> = replies.iter().map(|(name, reply)| ((*name).to_owned(), *reply)).collect();
        let found: Vec<_> = replies.iter().filter_map(candidate_from_reply).collect();
        let decision = cluster::discovery::decide_join(here.rank, false, &found);
        (RoundResult::new(&here, replies, &decision, "the list".into(), None, String::new()), decision)
    }

    #[test]
    fn a_silent_seed_holds_back_a_node_until_another_seed_is_with_it() {
        let silent = ("c@h", CandidateReply::Silent(Cause::TimedOut));
        assert!(!round(&[silent], &[]).0.may_found_cluster());
        assert!(round(&[("c@h", CandidateReply::Silent(Cause::NodeDown))], &[]).0.may_found_cluster());
        assert!(round(&[("b@h", CandidateReply::Member), silent], &["b@h"]).0.may_found_cluster());
    }

    #[test]
    fn the_answer_lists_each_candidate_with_its_outcome() {
        let (mut round, decision) = round(
            &[
                ("a@h", CandidateReply::Myself),
                ("b@h", CandidateReply::Cluster(cluster(3))),
                ("c@h", CandidateReply::Cluster(cluster(4))),
                ("d@h", CandidateReply::Silent(Cause::NodeDown)),
                ("e", CandidateReply::NoName),
            ],
            &[],
        );
        assert_eq!(decision, Decision::Join(name("b@h")));
        assert!(round.is_incomplete() && round.alone_reason().is_none() && !round.join_failed());
        round.set_join_outcome(&name("b@h"), CandidateOutcome::JoinFailed(Cause::JoinInProgress));
        assert!(round.join_failed());
        round.set_join_outcome(&name("b@h"), CandidateOutcome::Joined);
        assert_eq!(
            round.to_string(),
            "asked the list: a@h (this node), b@h (joined), c@h (not joined: another node was asked, whose cluster is \
             as old or older), d@h (not joined: no answer (node_down)), e (not joined: this is no name of a node)"
        );
        let answer = round.into_answer();
        assert_eq!((answer.candidates.len(), answer.candidates[1].outcome.as_str()), (5, "joined"));
    }

    #[test]
    fn a_round_is_incomplete_until_all_candidates_are_members() {
        let (settled, _) = round(
            &[
                ("a@h", CandidateReply::Myself),
                ("b@h", CandidateReply::Member),
                ("c@h", CandidateReply::Cluster(cluster(5))),
            ],
            &["b@h"],
        );
        assert!(!settled.is_incomplete() && settled.alone_reason().is_none());
        let (missing, _) =
            round(&[("b@h", CandidateReply::Member), ("c@h", CandidateReply::Silent(Cause::TimedOut))], &["b@h"]);
        assert!(missing.is_incomplete() && missing.alone_reason().is_none());
        let (younger, decision) = round(&[("c@h", CandidateReply::Cluster(cluster(9)))], &["b@h"]);
        assert!(younger.is_incomplete() && decision == Decision::Wait);
    }

    #[test]
    fn the_reason_for_being_alone_is_explained() {
        let (none, _) = round(&[("a@h", CandidateReply::Myself)], &[]);
        assert_eq!(none.alone_reason(), Some(AloneReason::NoCandidates));
        assert_eq!(none.explain(AloneReason::NoCandidates), "the list names no other node");
        let (silent, _) = round(&[("b@h", CandidateReply::Silent(Cause::BadCookie))], &[]);
        assert_eq!(silent.alone_reason(), Some(AloneReason::NoAnswer));
        assert!(silent.explain(AloneReason::NoAnswer).contains("b@h (not joined: no answer (bad_cookie))"));
        let here = NodeState {
            rank: cluster(5),
            mode: Default::default(),
            has_data: false,
            removed: Vec::new(),
            running: vec![name("a@h")],
            stopped: Vec::new(),
            missed_by: Default::default(),
        };
        let failed = RoundResult::new(
            &here,
            Vec::new(),
            &Decision::Stay,
            "multicast".into(),
            Some("no port is free".into()),
            String::new(),
        );
        assert_eq!(failed.alone_reason(), Some(AloneReason::QueryFailed));
        assert_eq!(failed.explain(AloneReason::QueryFailed), "asked multicast: no port is free");
    }
}
