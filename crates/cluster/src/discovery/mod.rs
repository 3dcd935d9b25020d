//! Decides whether to join one of the nodes that a discovery strategy has found. The strategies themselves (static
//! list, multicast, DNS, etcd, Kubernetes) are not part of this crate.

use crate::id::{ClusterId, ClusterRank};
use crate::name::NodeName;

/// A discovered node that has answered a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The name of the discovered node.
    pub name: NodeName,
    /// The rank of the discovered node's cluster, which decides who joins whom.
    pub rank: ClusterRank,
}

/// The result of a discovery round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Do nothing: there are no other nodes, or all belong to this cluster.
    Stay,
    /// Do nothing: this cluster has precedence, and the others will join it.
    Wait,
    /// Join the cluster of this node.
    Join(NodeName),
}

/// Decides what to do about the discovered nodes. The oldest cluster with data or a second member wins, and a tie goes to
/// the smaller UUID; the node to join is its first node by name. A node that must not join by discovery (`stays_out`) does
/// nothing, and is not joined while it is alone.
pub fn decide_join(own: ClusterRank, stays_out: bool, found: &[Candidate]) -> Decision {
    let unverified = found.iter().filter(|c| c.rank.cluster != own.cluster && !c.rank.standing.stays_out);
    let Some(oldest) = unverified.min_by_key(|c| (c.rank.sort_key(), &c.name)) else {
        return Decision::Stay;
    };
    if stays_out {
        Decision::Stay
    } else if oldest.rank.precedes(own) {
        Decision::Join(oldest.name.clone())
    } else {
        Decision::Wait
    }
}

/// Decides for a node that takes the place of a [`crate::ReplacedMember`]: the node joins the cluster of that member and no
/// other cluster, whatever the ranks are.
pub fn decide_replacement(cluster: ClusterId, found: &[Candidate]) -> Decision {
    let members = found.iter().filter(|candidate| candidate.rank.cluster == cluster);
    members.map(|member| &member.name).min().map_or(Decision::Stay, |name| Decision::Join(name.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{NodeId, RankFactors};

    const BLANK: RankFactors = RankFactors { stays_out: false, is_blank: true, birth_shift: 0 };

    fn cluster(born_at: u64, id: u8) -> ClusterRank {
        ClusterRank { standing: RankFactors::default(), cluster: ClusterId { born_at, id: NodeId([id; 16]) } }
    }

    fn candidate(name: &str, born_at: u64, id: u8) -> Candidate {
        Candidate { name: NodeName::parse(name).expect("a name"), rank: cluster(born_at, id) }
    }

    #[test]
    fn the_oldest_cluster_wins_and_a_tie_goes_to_the_smaller_uuid() {
        let found = [candidate("c@h", 5, 3), candidate("b@h", 5, 3), candidate("d@h", 5, 4), candidate("e@h", 9, 1)];
        let join_b = Decision::Join(NodeName::parse("b@h").expect("a name"));
        assert_eq!(decide_join(cluster(7, 1), false, &found), join_b);
        assert_eq!(decide_join(cluster(5, 4), false, &found), join_b);
        assert_eq!(decide_join(cluster(5, 3), false, &found), Decision::Wait);
        assert_eq!(decide_join(cluster(5, 3), false, &found[..2]), Decision::Stay);
        assert_eq!(decide_join(cluster(7, 1), true, &found), Decision::Stay);
        assert_eq!(decide_join(cluster(7, 1), false, &[]), Decision::Stay);
    }

    #[test]
    fn a_node_without_data_never_wins_over_one_with_data() {
        // The clock of the empty node is an hour behind.
        let empty = Candidate { rank: ClusterRank { standing: BLANK, ..cluster(1, 1) }, ..candidate("e@h", 1, 1) };
        assert_eq!(decide_join(cluster(9, 2), false, &[empty]), Decision::Wait);
        let blank = ClusterRank { standing: BLANK, ..cluster(1, 1) };
        let join = Decision::Join(NodeName::parse("c@h").expect("a name"));
        assert_eq!(decide_join(blank, false, &[candidate("c@h", 9, 2)]), join);
    }
}
