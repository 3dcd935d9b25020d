//! The members of the cluster, as the Raft group counts them.

use cluster::Machine;
use cluster::member::{Member, State};
use consensus::MemberState;

/// The other members and former members that a node knows of, for [`crate::Replica::set_nodes`].
pub fn member_states(node: &Machine) -> impl Iterator<Item = (&Member, MemberState)> {
    let own = node.identity().id;
    // A node that joins under a stopped member's name replaces that member in the Raft group, even after autoclean.
    let has_successor = |old: &Member| {
        node.member_records().any(|new| new.name == old.name && new.state != State::Cleaned && new.stamp > old.stamp)
    };
    node.member_records().filter(move |member| member.id != own).map(move |member| {
        let standing = match member.state {
            State::Member if node.is_running(member.id) => MemberState::Running,
            State::Member if node.has_ended(member.id) => MemberState::Ended,
            State::Member => MemberState::Down,
            State::Cleaned if !has_successor(member) => MemberState::Absent,
            State::Cleaned | State::Left | State::ForcedOut | State::Replaced => MemberState::Gone,
        };
        (member, standing)
    })
}
