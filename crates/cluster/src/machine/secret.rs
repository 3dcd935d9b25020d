//! The secret of a cluster, which stands in for a cookie (decisions/cluster.md#the-secret-of-a-cluster). A new cluster makes it at once, and a
//! cluster of release 0.6 at the end of its upgrade. It travels with the member set, to members only, and only over encrypted links.

use sha2::{Digest as _, Sha256};

use super::*;
use crate::id::Secret;

/// Milliseconds for which a member must be absent before the others make the secret without it. A restart is shorter.
const ABSENCE_MIN: u64 = 30_000;
/// Milliseconds for which a member that autoclean has removed counts as the other side of a split.
const SPLIT_MAX: u64 = 24 * 3_600 * 1_000;

impl Machine {
    /// The secret of the cluster; `None` until a cluster of release 0.6 is upgraded. It changes only with [`Event::Identity`] and
    /// [`Event::Secret`].
    pub fn secret(&self) -> Option<&[u8]> {
        self.local.secret.as_ref().map(|secret| &secret.0[..])
    }

    /// True until the upgrade from release 0.6 has ended, and while the last link to some member was one of that release.
    pub fn has_old_member(&self) -> bool {
        self.local.secret.is_none()
            || self.peers.iter().any(|(id, it)| !it.encrypts && self.local.members.is_member(*id))
    }

    /// Makes the secret when that is due, and sends it again to the members that lack it. To be called regularly.
    pub(super) fn spread_secret(&mut self, fx: &mut dyn Effects) {
        if self.make_secret_if_due() {
            fx.report_event(Event::Secret);
        }
        let lacks_it = |peer: &Peer| peer.running && peer.encrypts && peer.told_secret != self.local.secret;
        self.members_changed |= self.peers.values().any(lacks_it);
    }

    /// Makes the secret if all running members have said that they lack one, and this node has the smallest id of them. They must
    /// be more than half of the cluster, or the half with the smallest id, so that only one side of a split makes a secret.
    pub(super) fn make_secret_if_due(&mut self) -> bool {
        if self.local.secret.is_some() || !matches!(self.phase, MembershipPhase::Stable) {
            return false;
        }
        let (own, now) = (self.local.id, self.now);
        let counts = |m: &&Member| {
            m.state == State::Member || (m.state == State::Cleaned && now.unix.saturating_sub(m.since) < SPLIT_MAX)
        };
        let others = self.local.members.all().filter(counts).map(|m| m.id).filter(|id| *id != own);
        let (running, absent): (Vec<_>, Vec<_>) =
            others.partition(|id| self.peers.get(id).is_some_and(|peer| peer.running));
        let is_ready = |id: &NodeId| *id > own && self.peers.get(id).is_some_and(|peer| peer.has_told_secret);
        let lost_at = |id: &NodeId| self.peers.get(id).map_or(self.started_at, |peer| peer.lost_at);
        let is_gone = |id: &NodeId| now.at.saturating_sub(lost_at(id)) >= ABSENCE_MIN;
        let weight = running.len() + 1 + usize::from(absent.iter().all(|id| *id > own));
        if !running.iter().all(is_ready) || !absent.iter().all(is_gone) || weight <= absent.len() {
            return false;
        }
        let random =
            Sha256::new().chain_update(b"flockmq secret").chain_update(self.seed).chain_update(own.0).finalize();
        self.keep_secret(Secret::decode(&[&now.unix.to_be_bytes()[..], &random[..]].concat()))
    }

    /// Takes the secret that a member has sent, which is empty if that member has none. Returns true if the secret has changed.
    pub(super) fn merge_secret(&mut self, from: NodeId, content: &[u8]) -> bool {
        let told = Secret::decode(content);
        if let Some(peer) = self.peers.get_mut(&from) {
            (peer.told_secret, peer.has_told_secret) = (told, true);
        }
        self.keep_secret(told)
    }

    /// Keeps the older of two secrets. The sides of a split that has lasted for days may have made one each.
    fn keep_secret(&mut self, other: Option<Secret>) -> bool {
        let is_older = other.is_some_and(|other| self.local.secret.is_none_or(|own| other < own));
        if is_older {
            (self.local.secret, self.persist_due, self.members_changed) = (other, true, true);
        }
        is_older
    }
}
