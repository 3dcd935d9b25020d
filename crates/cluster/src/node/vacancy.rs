//! A node that has the name of an absent member, but not its identity: the machine was replaced, or has lost its disk.
//! Such a node must not act as a cluster of its own, so it waits for a join (ADR 0025).
//!
//! Each node sends its [`Roster`] to the nodes of other clusters that it is connected to. The receiver decides.

use super::membership::read_members;
use super::*;
use crate::wire::{Reader, put};

/// The member set of another cluster, and the members that serve.
struct Roster {
    cluster: ClusterId,
    records: Vec<Member>,
    running: Vec<NodeId>,
}

impl Roster {
    fn decode(body: &[u8]) -> Option<Self> {
        let (cluster, records) = read_members(body)?;
        let mut reader = Reader(body);
        let fields = std::iter::from_fn(|| reader.field());
        let running = fields.filter(|(number, _)| *number == 4).filter_map(|(_, id)| NodeId::from_slice(id));
        Some(Self { cluster, records, running: running.collect() })
    }

    /// The absent member of that name. Only the last holder of a name counts.
    fn absent(&self, name: &NodeName) -> Option<&Member> {
        let holders = self.records.iter().filter(|m| m.name == *name);
        let last = holders.max_by_key(|m| (m.state == State::Member, m.stamp))?;
        (!last.state.is_final() && !self.running.contains(&last.id)).then_some(last)
    }
}

impl Node {
    /// The vacancy that this node has to fill by a join before it serves clients.
    pub fn vacancy(&self) -> Option<&Vacancy> {
        self.local.vacancy.as_ref()
    }

    /// Whether this node is joining a cluster.
    pub fn is_joining(&self) -> bool {
        matches!(self.phase, Phase::Joining(_) | Phase::Wiping(AfterWipe::Join(_)))
    }

    pub(super) fn send_roster(&mut self, to: NodeId) {
        if self.peers.get(&to).is_none_or(|peer| peer.cluster == self.local.cluster) {
            return;
        }
        let mut body = Vec::new();
        self.write_members(&mut body);
        for member in self.local.members.members().filter(|m| self.is_running(m.id)) {
            put(&mut body, 4, &member.id.0);
        }
        // If the lane is full, the next link repeats it.
        let _ = self.send(to, frame::ROSTER, &body);
    }

    pub(super) fn handle_roster(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let (Some(roster), Some(peer)) = (Roster::decode(body), self.peers.get(&from)) else { return };
        if roster.cluster == self.local.cluster {
            // The handshake began before this node joined. If the sender joined meanwhile too, nothing else corrects the two views.
            return self.handle_members(from, body, fx);
        }
        if self.local.is_known_to_others() {
            return;
        }
        let sender = peer.name.clone();
        let vacancy = match self.local.vacancy.clone() {
            None => self.vacancy_in(&roster, &sender),
            Some(known) if known.cluster == roster.cluster => {
                // A member behind a partition may not know of the removal yet.
                if roster.records.iter().any(|m| m.id == known.id && m.state.is_final()) {
                    self.local.disown(known.id);
                }
                self.vacancy_in(&roster, &sender)
            }
            Some(mut known) => {
                known.members.retain(|name| *name != sender);
                Some(known).filter(|known| !known.members.is_empty())
            }
        };
        self.set_vacancy(vacancy);
    }

    fn vacancy_in(&self, roster: &Roster, sender: &NodeName) -> Option<Vacancy> {
        let absent = roster.absent(&self.local.name).filter(|m| !self.local.has_disowned(m.id))?;
        // Members are dialled for ever, and the address of a cleaned one may have gone to a node with a life of its own.
        if absent.state == State::Cleaned && self.has_data && self.local.vacancy.is_none() {
            return None;
        }
        // The order stays while members take turns to report, so that the state is not written again.
        let first = self.vacancy().and_then(|known| known.members.first()).unwrap_or(sender);
        let others = roster.records.iter().filter(|m| m.state == State::Member && m.name != self.local.name);
        let mut members: Vec<_> = others.map(|m| m.name.clone()).collect();
        members.sort_by_key(|name| name != first);
        (!members.is_empty()).then_some(Vacancy { cluster: roster.cluster, id: absent.id, members })
    }

    /// Lets this node stay alone at an operator's command. Returns `false` if it does not wait for a join.
    pub(super) fn decline_vacancy(&mut self) -> bool {
        let Some(id) = self.vacancy().map(|vacancy| vacancy.id) else { return false };
        self.local.disown(id);
        self.local.discovery = self.local.discovery.after_leave();
        self.set_vacancy(None);
        true
    }

    pub(super) fn set_vacancy(&mut self, vacancy: Option<Vacancy>) {
        if self.local.vacancy != vacancy {
            self.local.vacancy = vacancy;
            self.persist_due = true;
            self.topology_changed = true;
        }
    }
}
