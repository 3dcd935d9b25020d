//! Names of members. The name is an attribute of an identity: it changes with the address of a host, and passes to
//! another member if hosts swap their addresses.

use super::*;

/// Time for which a discovered name is dialled, in milliseconds. Discovery finds it again if necessary.
const DISCOVERED_FOR: u64 = 60_000;
/// Maximum number of discovered names dialled at a time.
const DISCOVERED_MAX: usize = 256;

impl Setup {
    /// The identity in a stored state, and the names of the other members.
    pub fn stored_members(state: &[u8]) -> Option<(Identity, Vec<NodeName>)> {
        let LocalState { id, name, incarnation, cluster, members, .. } = LocalState::decode(state)?;
        let others = members.members().filter(|member| member.id != id).map(|member| member.name.clone());
        Some((Identity { id, name, incarnation, cluster }, others.collect()))
    }

    /// Returns the stored identity with its former name, if the data directory belongs to a cluster member whose configured
    /// name has changed.
    pub fn identity_before_rename(&self) -> Option<Identity> {
        let local = LocalState::decode(self.state.as_deref()?)?;
        let has_left = local.members.find(local.id).is_some_and(|m| m.state.is_final());
        let moves = self.discovers && local.name != self.name && local.is_known_to_others() && !has_left;
        let LocalState { id, name, incarnation, cluster, .. } = local;
        moves.then_some(Identity { id, name, incarnation, cluster })
    }
}

/// The state of this node under the configured name.
pub(super) fn apply_configured_name(
    local: LocalState,
    setup: &Setup,
    rng: &mut StdRng,
    now: Now,
) -> Result<LocalState, StartError> {
    let has_left = local.members.find(local.id).is_some_and(|m| m.state.is_final());
    if local.name == setup.name {
        Ok(local)
    } else if !local.is_known_to_others() {
        Ok(with_new_identity(local, setup.name.clone(), rng, now))
    } else if setup.discovers || has_left {
        Ok(LocalState { name: setup.name.clone(), ..local })
    } else {
        Err(StartError::NameChanged { was: local.name, is: setup.name.clone() })
    }
}

/// Returns the state for a single node that was renamed. Its data may be a copy of a node that still runs, so it gets a new
/// identity, and a cluster that counts as younger.
fn with_new_identity(was: LocalState, name: NodeName, rng: &mut StdRng, now: Now) -> LocalState {
    let mut local = LocalState::new(name, was.incarnation, rng, now);
    local.cluster.born_at = was.cluster.born_at + 1;
    LocalState { leave_notices: was.leave_notices, discovery: was.discovery, ran_for: was.ran_for, ..local }
}

/// Lists this node as a member under its name, unless it has left.
pub(super) fn claim_name(local: &mut LocalState, clock: &mut HybridClock, now: Now) {
    let held = local.members.find(local.id).cloned();
    let is_listed = |m: &Member| m.state.is_final() || (m.state == State::Member && m.name == local.name);
    if held.as_ref().is_some_and(is_listed) {
        return;
    }
    let stamp = clock.next_stamp(local.id, held.as_ref().map(|m| m.stamp), now);
    let record = Member { id: local.id, name: local.name.clone(), state: State::Member, since: now.unix, stamp };
    local.members.merge(record);
    if held.is_none_or(|held| held.name == local.name) {
        return;
    }
    // Another member that had this address must have moved. It is not listed until it returns from its new address.
    let others = local.members.members().filter(|m| m.name == local.name && m.id != local.id);
    for other in others.cloned().collect::<Vec<_>>() {
        let stamp = clock.next_stamp(local.id, Some(other.stamp), now);
        local.members.merge(Member { state: State::Cleaned, since: now.unix, stamp, ..other });
    }
}

impl Machine {
    /// Dials a node of this cluster that discovery has found under `name`, unless it has a link. The members may know that
    /// node by another name, or not at all.
    pub fn dial_discovered(&mut self, name: &NodeName, now: Now, fx: &mut dyn Effects) {
        self.now = now;
        self.discovered.retain(|_, until| *until > now.at);
        if self.discovered.len() < DISCOVERED_MAX && self.find_linked_peer(name).is_none() {
            self.discovered.insert(name.clone(), now.at + DISCOVERED_FOR);
            self.topology_changed = true;
        }
        self.finish_input(fx);
    }

    /// Corrects a member record that this node knows to be wrong: one about this node itself, or about a running member that
    /// another node has removed by autoclean.
    pub(super) fn correct_record(&mut self, record: &mut Member) {
        let name = if record.id == self.local.id {
            &self.local.name
        } else {
            match self.peers.get(&record.id) {
                Some(peer) if peer.running && record.state == State::Cleaned => &peer.name,
                _ => return,
            }
        };
        let is_right = record.state == State::Member && record.name == *name;
        if !is_right && !record.state.is_final() && self.local.members.would_accept(record) {
            record.name = name.clone();
            record.state = State::Member;
            record.stamp = self.clock.next_stamp(self.local.id, Some(record.stamp), self.now);
        }
    }
}
