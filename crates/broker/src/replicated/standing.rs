//! The members of the cluster, as the Raft group counts them.

use cluster::Node;
use cluster::member::{Member, State};
use consensus::Standing;

/// The other members and former members that a node knows of, for [`super::Replica::set_nodes`].
pub fn standings(node: &Node) -> impl Iterator<Item = (&Member, Standing)> {
    let own = node.identity().id;
    // A node that joins under the name of a stopped member replaces it. For the Raft log that holds after autoclean too.
    let has_successor = |old: &Member| {
        node.member_records()
            .any(|new| new.name == old.name && new.state != State::Cleaned && new.stamp > old.stamp)
    };
    node.member_records().filter(move |member| member.id != own).map(move |member| {
        let standing = match member.state {
            State::Member if node.is_running(member.id) => Standing::Running,
            State::Member if node.has_ended(member.id) => Standing::Ended,
            State::Member => Standing::Down,
            State::Cleaned if !has_successor(member) => Standing::Absent,
            State::Cleaned | State::Left | State::ForcedOut | State::Replaced => Standing::Gone,
        };
        (member, standing)
    })
}
