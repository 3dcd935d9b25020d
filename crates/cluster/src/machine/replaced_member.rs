//! A node that has the name of an absent member, but not its identity: the machine was replaced, or has lost its disk.
//! Such a node must not act as a cluster of its own, so it waits for a join (decisions/cluster.md#replaced-nodes).
//!
//! Each node sends its [`MemberList`] to the nodes of other clusters that it is connected to. The receiver decides.

use super::membership::read_members;
use super::*;
use crate::wire::{fields, put, put_with};

/// The member records of another cluster, and the identities of its running members.
struct MemberList {
    cluster: ClusterId,
    records: Vec<Member>,
    running: Vec<NodeId>,
}

impl MemberList {
    fn decode(body: &[u8]) -> Option<Self> {
        let (cluster, records) = read_members(body)?;
        let running = fields(body).filter(|(number, _)| *number == 4).filter_map(|(_, id)| NodeId::from_slice(id));
        Some(Self { cluster, records, running: running.collect() })
    }

    /// The absent member with that name. Only the last identity that had the name counts.
    fn absent_member_named(&self, name: &NodeName) -> Option<&Member> {
        let holders = self.records.iter().filter(|m| m.name == *name);
        let last = holders.max_by_key(|m| (m.state == State::Member, m.stamp))?;
        (!last.state.is_final() && !self.running.contains(&last.id)).then_some(last)
    }
}

impl Machine {
    /// The absent member that this node has to replace by a join before it serves clients.
    pub fn replaced_member(&self) -> Option<&ReplacedMember> {
        self.local.replaced_member.as_ref()
    }

    /// Whether this node is joining a cluster.
    pub fn is_joining(&self) -> bool {
        matches!(self.phase, MembershipPhase::Joining(_) | MembershipPhase::Wiping(AfterWipe::Join(_)))
    }

    pub(super) fn send_member_list(&mut self, to: NodeId) {
        let Some(peer) = self.peers.get(&to).filter(|peer| peer.cluster != self.local.cluster) else { return };
        let mut body = Vec::new();
        if peer.is_guest() {
            // A guest learns only that its name was removed, which may end its wait.
            put(&mut body, 1, &self.local.cluster.encode());
            let removed = self.local.members.all().filter(|m| m.name == peer.name && m.state.is_final());
            removed.for_each(|m| put_with(&mut body, 2, |out| m.encode(out)));
        } else {
            self.encode_members(&mut body);
            let running = self.local.members.members().filter(|m| self.is_running(m.id));
            running.for_each(|m| put(&mut body, 4, &m.id.0));
        }
        // If the lane is full, the member list is sent again on the next link.
        let _ = self.send(to, frame::MEMBER_LIST, &body);
    }

    pub(super) fn handle_member_list(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let (Some(member_list), Some(peer)) = (MemberList::decode(body), self.peers.get(&from)) else {
            return;
        };
        if member_list.cluster == self.local.cluster {
            // The sender's handshake began before this node joined its cluster, so handle the frame as a normal member set.
            // If the sender has just joined too, nothing else would correct the views of both nodes.
            return self.handle_members(from, body, fx);
        }
        if self.local.is_known_to_others() {
            return;
        }
        let sender = peer.name.clone();
        let replaced_member = match self.local.replaced_member.clone() {
            None => self.replaced_member_in(&member_list, &sender),
            Some(known) if known.cluster == member_list.cluster => {
                // Remember the removal, because a member on the other side of a partition may not know of it yet.
                if member_list.records.iter().any(|m| m.id == known.id && m.state.is_final()) {
                    self.local.exempt_from_replacement(known.id);
                }
                self.replaced_member_in(&member_list, &sender)
            }
            Some(mut known) => {
                known.members.retain(|name| *name != sender);
                Some(known).filter(|known| !known.members.is_empty())
            }
        };
        self.set_replaced_member(replaced_member);
    }

    fn replaced_member_in(&self, member_list: &MemberList, sender: &NodeName) -> Option<ReplacedMember> {
        let absent = member_list
            .absent_member_named(&self.local.name)
            .filter(|m| !self.local.is_exempt_from_replacement(m.id))?;
        // If this node has data, ignore a same-named member that autoclean has removed: its address may since belong to an
        // independent node, and members are dialled forever.
        if absent.state == State::Cleaned && self.has_data && self.local.replaced_member.is_none() {
            return None;
        }
        // Keep the order of the members when a different member reports, so that the state file is not written again.
        let first = self.replaced_member().and_then(|known| known.members.first()).unwrap_or(sender);
        let others = member_list.records.iter().filter(|m| m.state == State::Member && m.name != self.local.name);
        let mut members: Vec<_> = others.map(|m| m.name.clone()).collect();
        members.sort_by_key(|name| name != first);
        (!members.is_empty()).then_some(ReplacedMember { cluster: member_list.cluster, id: absent.id, members })
    }

    /// At an operator's command, stops waiting to replace an absent member. Returns `false` if this node was not waiting.
    pub(super) fn decline_replacement(&mut self) -> bool {
        let Some(id) = self.replaced_member().map(|replaced_member| replaced_member.id) else { return false };
        self.local.exempt_from_replacement(id);
        self.local.discovery = self.local.discovery.after_leave();
        self.set_replaced_member(None);
        true
    }

    pub(super) fn set_replaced_member(&mut self, replaced_member: Option<ReplacedMember>) {
        if self.local.replaced_member != replaced_member {
            self.local.replaced_member = replaced_member;
            self.persist_due = true;
            self.topology_changed = true;
        }
    }
}
