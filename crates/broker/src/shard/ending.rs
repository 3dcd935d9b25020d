//! The end of connections and sessions, the will, and timeouts.

use mqtt::packet::{Disconnect, Packet};
use mqtt::{Now, Reason};

use super::Shard;
use crate::clients::client::{Client, ConnId, DisconnectedSession, LeavingStep, State};
use crate::drops::DropReason;
use crate::effects::Effects;
use crate::observers::event::{ConnectionEndCause, Event, EventKind, Profile, SessionChange};
use crate::replica::request::SessionUpdate;
use crate::sessions::quorum::replicate::forget_uncommitted_qos2;

impl Shard {
    /// Applies a DISCONNECT: the will is dropped unless the client wants it published, and the session expiry may change.
    pub(crate) fn prepare_disconnect(
        &mut self,
        slot: u32,
        keeps_will: bool,
        session_expiry: Option<u32>,
        fx: &mut impl Effects,
    ) {
        if !keeps_will {
            self.clients[slot].will = None;
        }
        if let Some(secs) = session_expiry {
            self.set_expiry(slot, secs, fx);
        }
    }

    /// Sets the seconds that a session outlives its connection. A value above 0 makes the session persistent.
    pub(crate) fn set_expiry(&mut self, slot: u32, secs: u32, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let before = std::mem::replace(&mut client.expiry, secs);
        client.is_stored |= client.belongs_on_disk();
        self.outbox.has_unadopted |= self.outbox.should_replicate(client) && !client.is_replicated;
        if (before > 0) != (secs > 0) && !client.is_replicated {
            self.subscriptions.set_persistent(client, secs > 0, fx);
        }
        if client.subscriptions.is_some() {
            client.announce_lifetime(fx);
        }
        self.clients.mark_changed(slot);
    }

    /// Ends a connection. An MQTT 5.0 client gets a DISCONNECT with the reason code.
    pub(crate) fn disconnect_with_reason(
        &mut self,
        slot: u32,
        reason: Reason,
        cause: ConnectionEndCause,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let State::Connected { conn, session } = &mut self.clients[slot].state {
            session.close(reason, fx.out(*conn));
            self.stats.packets_disconnect_sent += 1;
            self.stats.packets_sent += 1;
            self.clients[slot].count_control_packet();
            self.end_connection(slot, cause, now, fx);
        }
    }

    /// Ends a connection because a newer connection has taken its client id.
    pub(crate) fn close_taken_over(&mut self, slot: u32, cause: ConnectionEndCause, now: Now, fx: &mut impl Effects) {
        if let State::Attaching(_) = self.clients[slot].state {
            // A CONNACK has no code for a session that was taken over.
            return self.give_up_attaching(slot, Reason::Unspecified, fx);
        }
        self.disconnect_with_reason(slot, Reason::SessionTakenOver, cause, now, fx);
    }

    /// Ends a connection once its output is sent.
    pub(crate) fn end_connection(&mut self, slot: u32, cause: ConnectionEndCause, now: Now, fx: &mut impl Effects) {
        if let State::Connected { conn, .. } = self.clients[slot].state {
            fx.close(conn, cause);
            self.on_disconnected(slot, conn, cause, None, now, fx);
        }
    }

    /// Ends a connection because its client has sent DISCONNECT.
    pub(crate) fn end_by_client(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet: Packet<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let Packet::Disconnect(packet) = packet {
            fx.close(conn, ConnectionEndCause::Normal);
            self.on_disconnected(slot, conn, ConnectionEndCause::Normal, Some(packet), now, fx);
        }
    }

    /// The stream of a client's connection has ended.
    pub(crate) fn lose_connection(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        if client.is_connected() {
            return self.on_disconnected(slot, conn, ConnectionEndCause::Lost, None, now, fx);
        }
        if let Some(waiting) = client.waiting_conn_mut() {
            *waiting = None;
        }
        self.clients.unbind(conn);
    }

    /// Handles the end of a session's connection: the session is kept or ends.
    fn on_disconnected(
        &mut self,
        slot: u32,
        conn: ConnId,
        cause: ConnectionEndCause,
        packet: Option<Disconnect<'_>>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.clients.unbind(conn);
        self.clients.connected -= 1;
        self.stats.client_disconnected += 1;
        forget_uncommitted_qos2(&mut self.clients[slot], &self.outbox.waits);
        self.remove_will_copy(slot);
        if self.clients[slot].will.is_some() {
            self.stamp_will_end(slot, fx);
        }
        self.apply_zone_expiry(slot, now, fx);
        let client = &mut self.clients[slot];
        let kept = DisconnectedSession::starting_at(now, client.expiry, client.will.as_deref());
        client.info.disconnected_at = fx.epoch().0;
        fx.report_event(Event::Disconnected { client: Profile(client), cause, packet });
        let end = SessionChange::ended_by(cause, packet);
        if client.is_replicated {
            if cause == ConnectionEndCause::Kicked {
                client.expiry = 0;
            }
            // The Raft log may have considered the connection lost long ago, and so have published its will already.
            let waited = self.outbox.wills.outage.1.unwrap_or(now).since(self.outbox.wills.outage.0);
            let is_due = client.will.as_ref().is_some_and(|will| u64::from(will.delay) * 1_000 <= waited);
            if is_due && (cause == ConnectionEndCause::NoQuorum || !self.outbox.is_ready()) {
                self.retain_published_will(slot, now, fx);
            }
            let client = &self.clients[slot];
            // The Raft log does not know why the connection ended, so it reports only the end of sessions that have outlived
            // their connections.
            if client.expiry == 0 {
                self.report_session(slot, end, fx);
            }
            return self.detach_replicated_session(slot, now, fx);
        }
        client.acl_cache = None;
        client.publisher = None;
        let connected = std::mem::replace(&mut client.state, State::Disconnected(Box::new(kept)));
        if let (State::Connected { session, .. }, State::Disconnected(kept)) = (connected, &mut client.state) {
            kept.inflight = session.into_inflight_state();
        }
        self.subscriptions.set_connected(slot, &client.groups(), false, fx);
        if client.expiry > 0 {
            if client.subscriptions.is_some() {
                client.announce_lifetime(fx);
            }
            self.give_back_to_left_groups(slot, fx);
        }
        self.clients.mark_changed(slot);
        self.expire_disconnected(slot, end, now, fx);
        self.clients.arm_timer(slot);
    }

    /// Runs all timers of a client that are due.
    pub(crate) fn expire_client(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.clients.mark_changed(slot);
        let client = &mut self.clients[slot];
        if client.arriving.as_ref().is_some_and(|a| a.give_up_at <= now) {
            self.finish_incoming_handoff(slot, Vec::new(), now, fx);
        }
        let Some(client) = self.clients.get_mut(slot) else { return };
        if client.is_here() && client.is_overfull() {
            self.stats.session_discarded += 1;
            self.report_session_drops(slot, DropReason::ForceShutdown, fx);
            self.disconnect_with_reason(slot, Reason::QuotaExceeded, ConnectionEndCause::Overfull, now, fx);
            if self.clients.contains(slot) {
                self.end_session(slot, SessionChange::Terminated(ConnectionEndCause::Overfull.name()), now, fx);
            }
            return;
        }
        match &mut client.state {
            State::Connected { conn, session } => {
                let conn = *conn;
                if !fx.is_being_read(conn, now) {
                    // Packets of the client may wait to be read: its silence does not count. [MQTT-3.1.2-22]
                    session.restart_keep_alive(now);
                }
                let unreleased = session.awaiting_rel_count();
                let logged = if client.is_replicated { session.awaiting_rel_ids() } else { Vec::new() };
                session.handle_timeouts(now, fx.out(conn));
                for id in logged.into_iter().filter(|id| !session.awaits_rel(*id)) {
                    self.outbox.push_session_change(slot, SessionUpdate::Released(id));
                }
                let given_up = unreleased - session.awaiting_rel_count();
                self.record_drops(Some(slot), given_up, DropReason::NotReleased, fx);
                if fx.out(conn).close_cause().is_some() {
                    self.end_connection(slot, ConnectionEndCause::KeepAlive, now, fx);
                }
            }
            State::Disconnected(_) => self.expire_disconnected(slot, SessionChange::EXPIRED, now, fx),
            State::Fetching(fetching) if fetching.give_up_at <= now => self.abort_session_fetch(slot, fx),
            State::Leaving(leaving) => match leaving.step {
                LeavingStep::Given { give_up_at: at } if at <= now => self.handle_settle_timeout(slot, now, fx),
                LeavingStep::Settled { done_at: at } if at <= now => self.finish_outgoing_handoff(slot, now, fx),
                _ => {}
            },
            State::Adopting(adopting) if adopting.done_at.is_some_and(|at| at <= now) => {
                self.finish_adoption(slot, now, fx)
            }
            State::Fetching(_) | State::Attaching(_) | State::Adopting(_) => {}
        }
    }

    /// Reports the messages of a session that the node is about to end as dropped. A session with only unsent output counts
    /// as one message.
    pub(crate) fn report_session_drops(&mut self, slot: u32, reason: DropReason, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let inflight = match &client.state {
            State::Connected { session, .. } => session.inflight_count(),
            State::Disconnected(kept) => kept.inflight.len(),
            _ => 0,
        };
        self.record_drops(Some(slot), (client.mailbox.len() + inflight).max(1), reason, fx);
    }

    /// Publishes the will of an offline session if it is due, and ends the session if it has expired.
    fn expire_disconnected(&mut self, slot: u32, end: SessionChange, now: Now, fx: &mut impl Effects) {
        let State::Disconnected(kept) = &mut self.clients[slot].state else { return };
        if kept.will_at.is_some_and(|at| at <= now) {
            kept.will_at = None;
            let may_publish = self.may_publish_will(slot, now, fx);
            let will = self.clients[slot].will.take();
            if let Some(will) = will.filter(|_| may_publish) {
                let client = &self.clients[slot];
                self.publish_will(&will, &client.id.clone(), self.will_owner_for_events(&will, client), now, fx);
            }
        }
        let State::Disconnected(kept) = &self.clients[slot].state else { return };
        if kept.ends_at.is_some_and(|at| at <= now) {
            self.end_session(slot, end, now, fx);
        }
    }

    /// Ends a session because its client wants a new session, or has a newer session elsewhere.
    pub(crate) fn discard_session(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.stats.session_discarded += 1;
        self.end_session(slot, SessionChange::Discarded, now, fx);
    }

    /// Ends a session without connection, and its subscriptions. Its will is published if that has not been done, and messages
    /// of shared groups that the client has not acknowledged go to other members.
    pub(crate) fn end_session(&mut self, slot: u32, end: SessionChange, now: Now, fx: &mut impl Effects) {
        if self.clients[slot].is_connected() {
            return;
        }
        // The messages of a session that is leaving are on its new node.
        let client = &self.clients[slot];
        let group_messages = if client.is_here() { client.group_messages() } else { Vec::new() };
        let may_publish_will = self.may_publish_will(slot, now, fx);
        let mut client = self.remove_client(slot, fx);
        if self
            .registry
            .defer_ending_older(&client.id, client.stamp, || client.encode_claimant(self.settings.session_owner))
        {
            self.report_moved_session_end(&client, fx);
        }
        self.stats.session_terminated += 1;
        if let Some(arriving) = client.arriving.take() {
            arriving.abandon(&client.id, client.stamp, fx);
        }
        if let Some(will) = client.will.as_ref().filter(|_| may_publish_will) {
            self.publish_will(will, &client.id, self.will_owner_for_events(will, &client), now, fx);
        }
        if self.outbox.releasing.is_empty() || !self.outbox.releasing.contains_key(&client.id) {
            self.claim(&client.id, None, fx);
        }
        if self.wants_event(EventKind::Session) && client.is_here() {
            fx.report_event(Event::Session { client: Profile(&client), change: end });
        }
        for queued in &group_messages {
            self.give_back_to_group(queued, fx);
        }
        if let State::Leaving(leaving) = client.state
            && let Some(waiting) = leaving.next
        {
            self.connect_after_handoff(waiting, now, fx);
        }
    }

    /// Removes a client and its subscriptions. Other destinations are told only that the subscriptions have ended.
    pub(crate) fn remove_client(&mut self, slot: u32, fx: &mut impl Effects) -> Client {
        let client = &mut self.clients[slot];
        if let Some(subscriptions) = client.subscriptions.take() {
            for ended in subscriptions.as_slice() {
                self.subscriptions.remove_from_index(slot, client, *ended, fx);
            }
            client.announce_lifetime(fx);
        }
        self.dedup.forget(slot);
        self.clients.remove(slot)
    }
}
