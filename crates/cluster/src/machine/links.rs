//! Links: dialling members until they answer, and choosing between two connections.

use std::collections::BTreeMap;

use rand::RngExt;

use super::peer::{Link, Peer};
use super::*;
use crate::bus::{CROSSING, handshake, should_replace_connection};

/// The first and the longest pause between two dials, in milliseconds.
const PAUSE_MIN: u64 = 200;
const PAUSE_MAX: u64 = 1_000;
/// The pause if another node answers at the address, in milliseconds.
const PAUSE_NAME_MISMATCH: u64 = 5_000;
/// Milliseconds for which non-members are dialled often, to tell a member removed by autoclean that it may return, a node
/// that it was forced out, or a former cluster that this node has left. Afterwards they are dialled once a minute, or told
/// when they connect.
const EAGER_PERIOD: u64 = 24 * 3_600 * 1_000;
const PAUSE_RARE: u64 = 60_000;
/// Delay before the node with the greater identity dials, in milliseconds. It makes simultaneous dials rare.
const GREATER_ID_DELAY: u64 = 150;
/// Time after which a dial without an answer is abandoned, in milliseconds.
const DIAL_LIMIT: u64 = 15_000;
/// Milliseconds for which a link stays open that neither a member nor a join needs.
const LINGER: u64 = 3_000;
/// Milliseconds after which a duplicate process of a member counts as gone. A running duplicate reconnects more often.
const DUPLICATE_MEMORY: u64 = 10_000;
/// Number of consecutive connections that a peer closes at once, after which it counts as rejecting this node.
const REJECTIONS_MIN: u32 = 5;

/// The state of the dials to one name.
#[derive(Debug, Default)]
pub(crate) struct DialState {
    next_at: u64,
    pause: u64,
    pause_min: u64,
    in_flight: Option<(DialId, u64)>,
    cause: Option<Cause>,
}

/// The connection to another member, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberLink {
    /// The identity of the member.
    pub id: NodeId,
    /// The name of the member.
    pub name: NodeName,
    /// The state of the connection.
    pub state: LinkState,
    /// The time since which the link has this state, in milliseconds since 1970. `None` if this process has never seen the
    /// member.
    pub since: Option<u64>,
    /// The reason why the member counts as down.
    pub down: Option<DownReason>,
    /// The result of the last attempt to connect, if it has failed.
    pub failure: Option<Cause>,
    /// Whether the two nodes stay apart after a partition until an operator merges the sides.
    pub is_apart: bool,
    /// Bytes and frames that the member has not acknowledged.
    pub waiting: (u64, u64),
}

/// The state of the connection to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    /// The member is running and connected.
    Connected,
    /// Nothing arrives from the member, but it may still run.
    Silent,
    /// The member does not run, or stays apart after a partition.
    Down,
}

impl Machine {
    /// The connections to the other members, sorted by identity.
    pub fn member_links(&self, now: Now) -> Vec<MemberLink> {
        let others = self.local.members.members().filter(|member| member.id != self.local.id);
        let link = |member: &Member| {
            let peer = self.peers.get(&member.id);
            let running = peer.filter(|peer| peer.running);
            let link = running.and_then(|peer| peer.link);
            let state = match peer {
                Some(_) if link.is_some() => LinkState::Connected,
                Some(peer) if peer.running || peer.may_be_alive() => LinkState::Silent,
                _ => LinkState::Down,
            };
            let since = link.map(|link| link.since).or(peer.map(|peer| peer.lost_at));
            MemberLink {
                id: member.id,
                name: member.name.clone(),
                state,
                since: since.map(|at| now.unix.saturating_sub(now.at.saturating_sub(at))),
                down: peer.filter(|peer| !peer.running).and_then(|peer| peer.down_reason),
                failure: self.dials.get(&member.name).and_then(|dial| dial.cause),
                is_apart: peer.is_some_and(|peer| peer.is_apart),
                waiting: peer.map_or((0, 0), |peer| {
                    (peer.lane.unacknowledged_bytes() as u64, peer.lane.unacknowledged_frames())
                }),
            }
        };
        others.map(link).collect()
    }

    /// A connection of the control lane is established and its handshake complete. `dial` is the attempt that made it;
    /// `None` if the other side dialled.
    pub fn link_up(
        &mut self,
        link: LinkId,
        dial: Option<DialId>,
        peer: &handshake::Peer,
        now: Now,
        fx: &mut dyn Effects,
    ) {
        self.now = now;
        let is_known = self.local.members.find(peer.id).is_some()
            || self.local.leave_notices.iter().any(|notice| notice.recipients.contains_key(&peer.id))
            || self.discovered.contains_key(&peer.name)
            || self.replaced_member().is_some_and(|replaced_member| replaced_member.members.contains(&peer.name))
            || self.phase.join_target().is_some_and(|name| *name == peer.name);
        self.discovered.remove(&peer.name);
        // If an unknown node answers under the dialled name, dial that name again only rarely. Use a shorter pause for a
        // member's name, because its machine may be replaced once more.
        let is_member_name = self.local.members.find_by_name(&peer.name).is_some();
        let pause_unknown = if is_member_name { PAUSE_NAME_MISMATCH } else { PAUSE_RARE };
        let pause = if is_known { PAUSE_MIN } else { pause_unknown };
        if let Some((_, entry)) = self.find_dial(dial) {
            *entry = DialState { next_at: now.at + pause, pause: entry.pause, ..DialState::default() };
            self.handle_reused_address(peer, fx);
        }
        let is_guest = peer.trust == handshake::Trust::Guest;
        let is_impostor = is_guest && self.local.members.find(peer.id).is_some_and(|m| !m.state.is_final());
        if self.is_stopping || self.phase.is_wiping() || peer.id == self.local.id || is_impostor {
            fx.close(link);
            return;
        }
        let dialled_by = if dial.is_some() { self.local.id } else { peer.id };
        if !self.admit_link(peer, dialled_by, fx) {
            fx.close(link);
            return self.finish_input(fx);
        }
        let epoch = self.new_lane_epoch();
        let known = self.peers.entry(peer.id).or_insert_with(|| Peer::new(peer, epoch, now.at));
        known.name = peer.name.clone();
        (known.trust, known.encrypts) = (peer.trust, peer.capabilities & handshake::ENCRYPTS != 0);
        (known.told_secret, known.has_told_secret) = (None, false);
        // A node that this node has admitted stays a member, even if its handshake began earlier and shows its former
        // cluster.
        if known.cluster != self.local.cluster {
            known.cluster = peer.cluster;
        }
        known.link = Some(Link { id: link, since: now.at, dialled_by });
        if !known.running && known.down_reason == Some(DownReason::Silent) {
            known.flaps.reconnected(now.at);
        }
        known.flaps.link_resumed(now.at);
        known.heard_at = now.at;
        known.link_heard_at = now.at;
        known.linger_until = now.at + LINGER;
        known.is_introduced = false;
        known.lane.connected();
        self.links.insert(link, peer.id);
        if peer.by_further_cookie {
            fx.report_event(Event::FurtherCookie(Box::new(peer.clone())));
        }
        self.topology_changed = true;
        self.finish_input(fx);
    }

    /// Decides whether the new connection is accepted. If so, the existing one is closed.
    fn admit_link(&mut self, peer: &handshake::Peer, dialled_by: NodeId, fx: &mut dyn Effects) -> bool {
        let Some(known) = self.peers.get_mut(&peer.id) else { return true };
        if known.incarnation > peer.incarnation {
            // Connections that a peer's earlier process had begun before it ended arrive within moments. A later connection
            // shows that the earlier process is still running.
            let is_old = known.link.is_some_and(|link| self.now.at - link.since >= CROSSING);
            if is_old && known.duplicate_at.replace(self.now.at).is_none() {
                fx.report_event(Event::DuplicateNode(known.name.clone()));
            }
            return false;
        }
        if known.incarnation < peer.incarnation {
            self.mark_down(peer.id, DownReason::Restarted, fx);
            let epoch = self.new_lane_epoch();
            if let Some(known) = self.peers.get_mut(&peer.id) {
                known.copy.clear(peer.id, fx);
                known.reset_lane(epoch);
                known.flaps = Default::default();
                known.incarnation = peer.incarnation;
                // Take the peer's cluster from the handshake: the peer may have been admitted here, but have restarted
                // before it learned of its admission.
                known.cluster = peer.cluster;
                known.is_apart = false;
                known.duplicate_at = None;
                known.down_reason = Some(DownReason::Restarted);
            }
            return true;
        }
        if let Some(link) = known.link {
            if !should_replace_connection(dialled_by, link.dialled_by, self.now.at - link.since) {
                return false;
            }
            self.close_link(peer.id, fx);
        }
        true
    }

    /// Whether two processes run as that member.
    pub fn has_duplicate(&self, name: &NodeName) -> bool {
        let is_there = |at: u64| self.now.at.saturating_sub(at) < DUPLICATE_MEMORY;
        self.peers.values().any(|peer| peer.name == *name && peer.duplicate_at.is_some_and(is_there))
    }

    /// The link is lost.
    pub fn link_down(&mut self, link: LinkId, now: Now, fx: &mut dyn Effects) {
        self.now = now;
        let Some(id) = self.links.remove(&link) else { return };
        let delay = if self.local.id > id { GREATER_ID_DELAY } else { 0 };
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let link = peer.link.take();
        let age = link.map_or(0, |link| now.at - link.since);
        let is_early_close = age < CROSSING && !peer.is_stopping && link.is_some_and(|l| l.since == peer.link_heard_at);
        peer.early_closes = if is_early_close { peer.early_closes.saturating_add(1) } else { 0 };
        if peer.early_closes == REJECTIONS_MIN {
            fx.report_event(Event::RejectedBy(peer.name.clone()));
        }
        peer.lane.disconnected();
        peer.lost_at = now.at;
        let (name, stopping) = (peer.name.clone(), peer.is_stopping);
        let is_unverified = self.local.members.find(id).is_none();
        let is_removed = self.local.members.all().all(|m| m.name != name || m.state.is_final());
        match self.dials.get_mut(&name) {
            // Keep the long pause that was set when another node answered under this name.
            Some(dial) if is_unverified && dial.next_at > now.at + PAUSE_NAME_MISMATCH && is_removed => {}
            Some(dial) if age > PAUSE_MAX => *dial = DialState { next_at: now.at + delay, ..DialState::default() },
            // Dial again soon: if the peer has died right after its start, its clients wait until a failed dial shows that.
            Some(dial) if peer.running && !is_early_close => {
                dial.next_at = dial.next_at.min(now.at + PAUSE_MIN + delay)
            }
            _ => {}
        }
        if stopping {
            self.mark_down(id, DownReason::Stopped, fx);
        }
        self.link_lost(id, fx);
        self.forget_if_unrelated(id);
        self.topology_changed = true;
        self.finish_input(fx);
    }

    /// A dial has failed. `NodeDown` means that the host has refused the connection.
    pub fn dial_failed(&mut self, dial: DialId, cause: Cause, now: Now, fx: &mut dyn Effects) {
        self.now = now;
        let jitter = self.rng.random_range(0..=50);
        let Some((name, _)) = self.find_dial(Some(dial)) else { return };
        let is_member = self.local.members.find_by_name(&name).is_some();
        let Some(entry) = self.dials.get_mut(&name) else { return };
        // The wait for an answer counts as pause. The last SYN is 2 s old by now, and a split has to heal within 3 s.
        let from = entry.in_flight.take().filter(|_| cause == Cause::TimedOut).map_or(now.at, |(_, since)| since);
        entry.pause = (entry.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX).max(entry.pause_min);
        let pause = match cause {
            Cause::NameMismatch => PAUSE_NAME_MISMATCH,
            Cause::NotInvited if !is_member => PAUSE_RARE,
            _ => entry.pause,
        };
        entry.next_at = (from + pause + pause * jitter / 200).max(now.at + PAUSE_MIN);
        let is_new_cause = entry.cause.replace(cause) != Some(cause);
        if let Some(id) = self.local.members.find_by_name(&name).map(|m| m.id) {
            if cause == Cause::NodeDown {
                self.connection_refused(id, fx);
            }
            if is_new_cause {
                fx.report_event(Event::Unreachable { name: name.clone(), cause });
            }
        }
        self.fail_join_to(&name, cause, fx);
        self.topology_changed = true;
        self.finish_input(fx);
    }

    /// The host of a member refuses connections, so the process of the member has ended.
    fn connection_refused(&mut self, id: NodeId, fx: &mut dyn Effects) {
        if self.peers.get(&id).is_some_and(|peer| peer.running && peer.link.is_none()) {
            self.mark_down(id, DownReason::Refused, fx);
        }
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.may_be_alive()
        {
            peer.has_ended = true;
            fx.node_ended(id);
        }
    }

    /// The name that `dial` is for, and the state of its dials.
    fn find_dial(&mut self, dial: Option<DialId>) -> Option<(NodeName, &mut DialState)> {
        let found = self.dials.iter_mut().find(|(_, entry)| entry.in_flight.is_some_and(|(id, _)| Some(id) == dial));
        found.map(|(name, entry)| (name.clone(), entry))
    }

    /// The names to dial, and the minimum pause between two dials of each.
    fn names_to_dial(&self) -> BTreeMap<NodeName, u64> {
        let mut wanted = BTreeMap::new();
        if self.phase.is_wiping() {
            return wanted;
        }
        let is_linked = |id: &NodeId| self.peers.get(id).is_some_and(|peer| peer.link.is_some());
        // Also dial nodes that were forced out. They usually connect by themselves, unless they forced out this node too.
        let may_return = |m: &&Member| matches!(m.state, State::Cleaned | State::ForcedOut) && !is_linked(&m.id);
        for member in self.local.members.all().filter(may_return) {
            let old = self.now.unix.saturating_sub(member.since) > EAGER_PERIOD;
            let pause = if old { PAUSE_RARE } else { 0 };
            wanted.entry(member.name.clone()).and_modify(|known: &mut u64| *known = pause.min(*known)).or_insert(pause);
        }
        let is_pending = |notice: &&state::LeaveNotice| {
            !notice.is_confirmed && self.now.unix.saturating_sub(notice.since) < EAGER_PERIOD
        };
        for notice in self.local.leave_notices.iter().filter(is_pending) {
            wanted.extend(notice.recipients.iter().filter(|(id, _)| !is_linked(id)).map(|(_, name)| (name.clone(), 0)));
        }
        let (linked_members, missing): (Vec<_>, Vec<_>) =
            self.local.members.members().filter(|m| m.id != self.local.id).partition(|m| is_linked(&m.id));
        wanted.extend(missing.iter().map(|m| (m.name.clone(), 0)));
        let at = self.now.at;
        wanted.extend(self.discovered.iter().filter(|(_, until)| **until > at).map(|(name, _)| (name.clone(), 0)));
        // A name that now belongs to a linked member needs no dial.
        wanted.retain(|name, _| !linked_members.iter().any(|m| m.name == *name));
        wanted.extend(
            self.phase.join_target().filter(|name| self.find_linked_peer(name).is_none()).map(|name| (name.clone(), 0)),
        );
        // Dial the cluster of the member that this node replaces. Its member list shows when that member is gone.
        let missed_by = self.replaced_member().into_iter().flat_map(|replaced_member| &replaced_member.members);
        wanted.extend(missed_by.filter(|name| self.find_linked_peer(name).is_none()).map(|name| (name.clone(), 0)));
        wanted.remove(&self.local.name);
        wanted
    }

    pub(super) fn find_linked_peer(&self, name: &NodeName) -> Option<NodeId> {
        self.peers.iter().find(|(_, peer)| peer.link.is_some() && peer.name == *name).map(|(id, _)| *id)
    }

    /// Dials the peers that have no link.
    pub(super) fn dial_missing_peers(&mut self, fx: &mut dyn Effects) {
        let wanted = self.names_to_dial();
        let at = self.now.at;
        self.dials.retain(|name, dial| wanted.contains_key(name) || dial.in_flight.is_some() || dial.next_at > at);
        for (name, pause_min) in wanted {
            let has_greater_id = self
                .local
                .members
                .find_by_name(&name)
                .is_some_and(|m| m.id < self.local.id && self.peers.contains_key(&m.id));
            let delay = if has_greater_id { GREATER_ID_DELAY } else { 0 };
            let dial = self
                .dials
                .entry(name.clone())
                .or_insert_with(|| DialState { next_at: at + delay, ..DialState::default() });
            dial.pause_min = pause_min;
            if dial.in_flight.is_some_and(|(_, since)| at.saturating_sub(since) > DIAL_LIMIT) {
                dial.in_flight = None;
            }
            if dial.in_flight.is_none() && dial.next_at <= at {
                self.dial_serial += 1;
                dial.in_flight = Some((DialId(self.dial_serial), at));
                fx.dial(DialId(self.dial_serial), &name);
            }
        }
    }

    /// Forgets the failed dials to a name, because it now belongs to another node.
    pub(super) fn reset_dial(&mut self, name: &NodeName) {
        self.dials.retain(|dialled, dial| dialled != name || dial.in_flight.is_some());
    }

    pub(super) fn dials_wake_at(&self) -> Option<u64> {
        let wake = |dial: &DialState| dial.in_flight.map_or(dial.next_at, |(_, since)| since + DIAL_LIMIT + 1);
        self.dials.values().map(wake).min().map(|at| at.max(self.now.at + 1))
    }

    /// Closes the link to a peer.
    pub(super) fn close_link(&mut self, id: NodeId, fx: &mut dyn Effects) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if let Some(link) = peer.link.take() {
            peer.lane.disconnected();
            peer.lost_at = self.now.at;
            self.links.remove(&link.id);
            fx.close(link.id);
        }
    }

    pub(super) fn close_all_links(&mut self, fx: &mut dyn Effects) {
        for id in self.peers.keys().copied().collect::<Vec<_>>() {
            self.close_link(id, fx);
        }
    }

    /// Forgets a node that has no link and no relation to the cluster.
    pub(super) fn forget_if_unrelated(&mut self, id: NodeId) {
        let known = self.local.members.find(id).is_some_and(|m| !m.state.is_final());
        if !known && self.peers.get(&id).is_some_and(|peer| peer.link.is_none()) {
            self.peers.remove(&id);
        }
    }
}
