//! The end of connections and sessions, the will, and timeouts.

use mqtt::packet::{Disconnect, Packet};
use mqtt::{Now, Reason};

use super::Shard;
use super::replicate::forget_unlogged;
use crate::client::{Client, ConnId, Disconnected, LeavingStep, State};
use crate::drops::DropReason;
use crate::effects::Effects;
use crate::event::{Cause, Event, EventKind, Profile, SessionChange};
use crate::replicated::request::Change;

impl Shard {
    /// Applies a DISCONNECT: the will is dropped unless the client wants it published, and the session expiry may change.
    pub(super) fn prepare_disconnect(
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

    /// Sets the seconds that a session outlives its connection. More than 0 make it persistent.
    pub(super) fn set_expiry(&mut self, slot: u32, secs: u32, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let before = std::mem::replace(&mut client.expiry, secs);
        client.is_stored |= client.belongs_on_disk();
        self.outbox.has_unadopted |= self.outbox.wants(client) && !client.is_replicated;
        if (before > 0) != (secs > 0) && !client.is_replicated {
            self.subscriptions.set_persistent(client, secs > 0, fx);
        }
        if client.subscriptions.is_some() {
            client.announce_lifetime(fx);
        }
        self.clients.note_change(slot);
    }

    /// Ends a connection with a reason that 5.0 clients are told.
    pub(super) fn dismiss(
        &mut self,
        slot: u32,
        reason: Reason,
        cause: Cause,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let State::Connected { conn, session } = &mut self.clients[slot].state {
            session.close(reason, fx.out(*conn));
            self.stats.packets_disconnect_sent += 1;
            self.stats.packets_sent += 1;
            self.clients[slot].count_answer();
            self.end_connection(slot, cause, now, fx);
        }
    }

    /// Ends a connection, as a newer one has the client id.
    pub(super) fn displace(&mut self, slot: u32, cause: Cause, now: Now, fx: &mut impl Effects) {
        if let State::Attaching(_) = self.clients[slot].state {
            // A CONNACK has no code for a session that was taken over.
            return self.give_up_attaching(slot, Reason::Unspecified, fx);
        }
        self.dismiss(slot, Reason::SessionTakenOver, cause, now, fx);
    }

    /// Ends a connection once its output is sent.
    pub(super) fn end_connection(&mut self, slot: u32, cause: Cause, now: Now, fx: &mut impl Effects) {
        if let State::Connected { conn, .. } = self.clients[slot].state {
            fx.close(conn, cause);
            self.disconnected(slot, conn, cause, None, now, fx);
        }
    }

    /// Ends a connection by the DISCONNECT of its client.
    pub(super) fn end_by_client(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet: Packet<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let Packet::Disconnect(packet) = packet {
            fx.close(conn, Cause::Normal);
            self.disconnected(slot, conn, Cause::Normal, Some(packet), now, fx);
        }
    }

    /// The stream of a client's connection has ended.
    pub(super) fn lose_connection(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        if client.is_connected() {
            return self.disconnected(slot, conn, Cause::Lost, None, now, fx);
        }
        if let Some(waiting) = client.waiting_mut() {
            *waiting = None;
        }
        self.clients.unbind(conn);
    }

    /// The session has no connection any more: it is kept or ends.
    fn disconnected(
        &mut self,
        slot: u32,
        conn: ConnId,
        cause: Cause,
        packet: Option<Disconnect<'_>>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.clients.unbind(conn);
        self.clients.connected -= 1;
        self.stats.client_disconnected += 1;
        forget_unlogged(&mut self.clients[slot], &self.outbox.waits);
        self.remove_will_copy(slot);
        if self.clients[slot].will.is_some() {
            self.end_will(slot, fx);
        }
        self.follow_zone_expiry(slot, now, fx);
        let client = &mut self.clients[slot];
        let kept = Disconnected::since(now, client.expiry, client.will.as_deref());
        client.info.disconnected_at = fx.epoch().0;
        fx.event(Event::Disconnected { client: Profile(client), cause, packet });
        let end = SessionChange::ended_by(cause, packet);
        if client.is_replicated {
            if cause == Cause::Kicked {
                client.expiry = 0;
            }
            // The Raft log may have counted the connection as lost long before.
            let waited = self.outbox.wills.outage.1.unwrap_or(now).since(self.outbox.wills.outage.0);
            let is_due = client.will.as_ref().is_some_and(|will| u64::from(will.delay) * 1_000 <= waited);
            if is_due && (cause == Cause::NoQuorum || !self.outbox.is_ready()) {
                self.retain_published_will(slot, now, fx);
            }
            let client = &self.clients[slot];
            // The Raft log does not know the cause, so it reports only sessions that have outlived their connections.
            if client.expiry == 0 {
                self.report_session(slot, end, fx);
            }
            return self.detach(slot, now, fx);
        }
        client.acl_cache = None;
        client.publisher = None;
        let connected = std::mem::replace(&mut client.state, State::Disconnected(Box::new(kept)));
        if let (State::Connected { session, .. }, State::Disconnected(kept)) = (connected, &mut client.state)
        {
            kept.inflight = session.suspend();
        }
        self.subscriptions.set_connected(slot, &client.groups(), false, fx);
        if client.expiry > 0 {
            if client.subscriptions.is_some() {
                client.announce_lifetime(fx);
            }
            self.give_back_left_groups(slot, fx);
        }
        self.clients.note_change(slot);
        self.expire_disconnected(slot, end, now, fx);
        self.clients.arm(slot);
    }

    /// Does everything that is due of a client.
    pub(super) fn expire_client(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.clients.note_change(slot);
        let client = &mut self.clients[slot];
        if client.arriving.as_ref().is_some_and(|a| a.give_up_at <= now) {
            self.finish_arrival(slot, Vec::new(), now, fx);
        }
        let Some(client) = self.clients.get_mut(slot) else { return };
        if client.is_here() && client.is_overfull() {
            self.stats.session_discarded += 1;
            self.dropped_with_session(slot, DropReason::ForceShutdown, fx);
            self.dismiss(slot, Reason::QuotaExceeded, Cause::Overfull, now, fx);
            if self.clients.contains(slot) {
                self.end_session(slot, SessionChange::Terminated(Cause::Overfull.word()), now, fx);
            }
            return;
        }
        match &mut client.state {
            State::Connected { conn, session } => {
                let conn = *conn;
                if !fx.is_read(conn, now) {
                    // Packets of the client may wait to be read: its silence does not count. [MQTT-3.1.2-22]
                    session.restart_keep_alive(now);
                }
                let unreleased = session.awaiting_rel();
                let logged = if client.is_replicated { session.awaiting_rel_ids() } else { Vec::new() };
                session.expire(now, fx.out(conn));
                for id in logged.into_iter().filter(|id| !session.awaits_rel(*id)) {
                    self.outbox.change(slot, Change::Released(id));
                }
                let given_up = unreleased - session.awaiting_rel();
                self.dropped_many(Some(slot), given_up, DropReason::NotReleased, fx);
                if fx.out(conn).closing().is_some() {
                    self.end_connection(slot, Cause::KeepAlive, now, fx);
                }
            }
            State::Disconnected(_) => self.expire_disconnected(slot, SessionChange::EXPIRED, now, fx),
            State::Fetching(fetching) if fetching.give_up_at <= now => self.give_up_fetching(slot, fx),
            State::Leaving(leaving) => match leaving.step {
                LeavingStep::Given { give_up_at: at } if at <= now => self.give_up_settling(slot, now, fx),
                LeavingStep::Settled { done_at: at } if at <= now => self.finish_leaving(slot, now, fx),
                _ => {}
            },
            State::Adopting(adopting) if adopting.done_at.is_some_and(|at| at <= now) => {
                self.adopt(slot, now, fx)
            }
            State::Fetching(_) | State::Attaching(_) | State::Adopting(_) => {}
        }
    }

    /// Reports the messages of a session that the node is about to end. One that only has output counts as one message.
    pub(super) fn dropped_with_session(&mut self, slot: u32, reason: DropReason, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let inflight = match &client.state {
            State::Connected { session, .. } => session.inflight(),
            State::Disconnected(kept) => kept.inflight.len(),
            _ => 0,
        };
        self.dropped_many(Some(slot), (client.mailbox.len() + inflight).max(1), reason, fx);
    }

    /// Publishes the will of a session without connection, and ends the session, if that is due.
    fn expire_disconnected(&mut self, slot: u32, end: SessionChange, now: Now, fx: &mut impl Effects) {
        let State::Disconnected(kept) = &mut self.clients[slot].state else { return };
        if kept.will_at.is_some_and(|at| at <= now) {
            kept.will_at = None;
            let may_publish = self.may_publish_will(slot, now, fx);
            let will = self.clients[slot].will.take();
            if let Some(will) = will.filter(|_| may_publish) {
                let client = &self.clients[slot];
                self.publish_will(&will, &client.id.clone(), self.observed_owner(&will, client), now, fx);
            }
        }
        let State::Disconnected(kept) = &self.clients[slot].state else { return };
        if kept.ends_at.is_some_and(|at| at <= now) {
            self.end_session(slot, end, now, fx);
        }
    }

    /// Ends a session as its client wants a new one, or has a newer one.
    pub(super) fn discard_session(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.stats.session_discarded += 1;
        self.end_session(slot, SessionChange::Discarded, now, fx);
    }

    /// Ends a session without connection, and its subscriptions. Its will is published if that has not been done, and messages
    /// of shared groups that the client has not acknowledged go to other members.
    pub(super) fn end_session(&mut self, slot: u32, end: SessionChange, now: Now, fx: &mut impl Effects) {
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
            .end_older_later(&client.id, client.stamp, || client.claimant(self.settings.session_owner))
        {
            self.report_ended(&client, fx);
        }
        self.stats.session_terminated += 1;
        if let Some(arriving) = client.arriving.take() {
            arriving.abandon(&client.id, client.stamp, fx);
        }
        if let Some(will) = client.will.as_ref().filter(|_| may_publish_will) {
            self.publish_will(will, &client.id, self.observed_owner(will, &client), now, fx);
        }
        if self.outbox.releasing.is_empty() || !self.outbox.releasing.contains_key(&client.id) {
            self.claim(&client.id, None, fx);
        }
        if self.wants(EventKind::Session) && client.is_here() {
            fx.event(Event::Session { client: Profile(&client), change: end });
        }
        for queued in &group_messages {
            self.give_back_to_group(queued, fx);
        }
        if let State::Leaving(leaving) = client.state
            && let Some(waiting) = leaving.next
        {
            self.connect_again(waiting, now, fx);
        }
    }

    /// Removes a client and its subscriptions. Other destinations are told only of the subscriptions.
    pub(super) fn remove_client(&mut self, slot: u32, fx: &mut impl Effects) -> Client {
        let client = &mut self.clients[slot];
        if let Some(subscriptions) = client.subscriptions.take() {
            for ended in subscriptions.as_slice() {
                self.subscriptions.forget(slot, client, *ended, fx);
            }
            client.announce_lifetime(fx);
        }
        self.dedup.forget(slot);
        self.clients.remove(slot)
    }
}
