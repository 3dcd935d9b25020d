//! The rights of a node that has proved neither a cookie nor the secret of the cluster, and the invitations (decisions/cluster.md#the-secret-of-a-cluster).

use super::*;
use crate::bus::handshake;
use crate::wire::{fields, put};

/// Milliseconds for which an invitation is valid.
const INVITATION_LIFETIME: u64 = 24 * 3_600 * 1_000;
/// Maximum number of invitations. The oldest is dropped first.
const INVITATIONS_MAX: usize = 256;
/// Milliseconds in which a new node lets anybody near tell it that it replaces a member. Members dial an absent one each second.
const NEW_FOR: u64 = 60_000;

/// The facts about a connection that only the driver knows.
#[derive(Debug, Clone, Copy, Default)]
pub struct Circumstances {
    /// The peer has a private address, or one in a subnet of this host.
    pub is_near: bool,
    /// The cluster has something to protect, such as a login.
    pub is_closed: bool,
    /// The entry of the peer's name in the discovery of this node.
    pub listing: Listing,
}

/// The way in which discovery knows a name. Multicast lists nobody, as any host can answer it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Listing {
    /// Discovery does not list the name.
    #[default]
    Unlisted,
    /// The seeds or DNS have the name. Such an entry may be left over from a node that has gone.
    Written,
    /// The name is registered in etcd or Kubernetes, which list a node that has left only after its next start.
    Registered,
}

/// The decision about a peer that has proved nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The peer is admitted.
    Granted,
    /// The peer is admitted if it connects from an address of the host in its name.
    FromOwnAddress,
    /// The peer is not admitted, but may have a control link as a guest.
    AsGuest,
    /// The peer is not admitted, for this reason.
    Refused(Cause),
}

impl Machine {
    /// Decides about a peer whose handshake has ended with [`handshake::Trust::Guest`].
    pub fn admission_of(&self, peer: &handshake::Peer, circumstances: Circumstances) -> Admission {
        let Circumstances { is_near, is_closed, listing } = circumstances;
        let has_old_member = self.peers.values().any(|peer| peer.running && !peer.encrypts);
        let is_upgrading = self.local.secret.is_none() && (has_old_member || peer.cluster == self.local.cluster);
        // A joiner wipes its data between two connections, so a grant outlasts the first login of the cluster.
        if is_upgrading || (is_near && (!is_closed || self.join_grants.contains_key(&peer.name))) {
            return Admission::Granted;
        }
        let last = self.last_record_of(&peer.name);
        let has_secret = |holder: &Peer| holder.link.is_some() && holder.told_secret.is_some();
        if last.is_some_and(|m| m.state == State::Member && self.peers.get(&m.id).is_some_and(has_secret))
            || peer.name == self.local.name
        {
            return Admission::Refused(Cause::NameMismatch);
        }
        let has_right = match last.map(|m| m.state) {
            Some(State::Member | State::Cleaned) => true,
            Some(State::ForcedOut) => false,
            Some(State::Left) => listing == Listing::Registered,
            Some(State::Replaced) | None => listing != Listing::Unlisted,
        };
        // A node that has left and its former cluster still tell each other of that.
        let is_former = last.is_some_and(|m| m.state.is_final())
            || self.local.leave_notices.iter().any(|notice| notice.recipients.contains_key(&peer.id));
        if has_right || self.is_invited(&peer.name) {
            Admission::FromOwnAddress
        } else if is_former || (is_near && self.may_replace_member()) {
            Admission::AsGuest
        } else {
            Admission::Refused(Cause::NotInvited)
        }
    }

    /// The record of the member with that name, or else of the last identity that had it.
    fn last_record_of(&self, name: &NodeName) -> Option<&Member> {
        self.local.members.all().filter(|m| m.name == *name).max_by_key(|m| (m.state == State::Member, m.stamp))
    }

    pub(super) fn is_invited(&self, name: &NodeName) -> bool {
        let is_unused = |stamp: Stamp| self.last_record_of(name).is_none_or(|m| m.stamp < stamp);
        self.local.invitations.get(name).is_some_and(|stamp| self.is_current(*stamp) && is_unused(*stamp))
    }

    fn may_replace_member(&self) -> bool {
        let is_new = self.cluster_created_at.is_some_and(|at| self.now.at < at + NEW_FOR);
        (is_new && !self.local.is_known_to_others()) || self.local.replaced_member.is_some()
    }

    pub(super) fn is_guest(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(Peer::is_guest)
    }

    /// Whether this node heeds a frame of that kind from a guest.
    pub(super) fn heeds_guest(&self, kind: u8) -> bool {
        matches!(kind, frame::JOIN_GRANT | frame::JOIN_REFUSE | frame::JOINED)
            || matches!(kind, frame::LEAVE_NOTICE | frame::LEAVE_NOTICE_ACK)
            || (kind == frame::MEMBER_LIST && self.may_replace_member())
    }

    pub(super) fn invite(&mut self, name: NodeName) -> Outcome {
        let last = self.last_record_of(&name).map(|m| (m.state, m.stamp));
        if last.is_some_and(|(state, _)| state == State::Member) {
            return Outcome::Ignored;
        }
        let stamp = self.clock.next_stamp(self.local.id, last.map(|(_, stamp)| stamp), self.now);
        self.merge_invitation(name, stamp);
        Outcome::Done
    }

    fn is_current(&self, invitation: Stamp) -> bool {
        self.now.unix < invitation.unix_millis() + INVITATION_LIFETIME
    }

    fn merge_invitation(&mut self, name: NodeName, stamp: Stamp) {
        if !self.is_current(stamp) || self.local.invitations.get(&name).is_some_and(|known| *known >= stamp) {
            return;
        }
        self.clock.observe(stamp, self.now);
        let all = &mut self.local.invitations;
        all.insert(name, stamp);
        let oldest = all.values().min().copied().filter(|_| all.len() > INVITATIONS_MAX);
        all.retain(|_, known| Some(*known) != oldest);
        if oldest != Some(stamp) {
            (self.persist_due, self.members_changed) = (true, true);
        }
    }

    /// Appends the secret and the invitations to a member set, if the receiver may have them.
    pub(super) fn encode_trust(&self, to: NodeId, out: &mut Vec<u8>) {
        if self.local.members.is_member(to) && self.peers.get(&to).is_some_and(|peer| peer.encrypts && !peer.is_guest())
        {
            put(out, 5, self.secret().unwrap_or_default());
            self.local.encode_invitations(6, out);
        }
    }

    /// Takes the fields of [`Self::encode_trust`]. Returns true if the secret has changed.
    pub(super) fn merge_trust(&mut self, from: NodeId, body: &[u8]) -> bool {
        let mut has_changed = false;
        for (number, content) in fields(body) {
            if number == 5 {
                has_changed |= self.merge_secret(from, content);
            } else if number == 6
                && let Some((name, stamp)) = state::decode_invitation(content)
            {
                self.merge_invitation(name, stamp);
            }
        }
        has_changed
    }
}
