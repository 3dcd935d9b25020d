//! Calls for a session whose connection has begun or ended, and for the end of a session.

use std::sync::Arc;

use model::timing::replica::RETURN_SECS;
use model::will_time::{ConnectionEnd, writer_node};
use model::{ConnId, ConnectionEndCause, SessionChange};
use mqtt::packet::Disconnect;
use mqtt::{Now, Reason};
use replica::notice::LoggedWill;
use replica::request::DeclaredRequest;

use crate::clients::client::{Client, DisconnectedSession, State};
use crate::sessions::ShardSessions;
use crate::sessions::calls::tracing::trace_ended_session;
use crate::sessions::claims::claim;
use crate::sessions::quorum::attachment::Attachment;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::sessions::transit::Transit;
use crate::{Directory, Effects, Event, EventKind, Profile, Shard};

impl Shard {
    /// The CONNACK of a session is in the output of its new connection.
    #[inline]
    pub(crate) fn session_opened(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        debug_assert!(self.clients[slot].is_connected(), "a session is opened for a connection");
        if self.sessions.will_checks.has_due_wills() {
            let (id, stamp) = (Arc::clone(&self.clients[slot].id), self.clients[slot].stamp);
            self.sessions.will_checks.hurry_due_wills(&id, stamp, now, &self.settings, &self.permissions, fx);
        }
        if self.clients[slot].will.is_some() {
            self.ask_about_new_will(slot, fx);
            self.sessions.report_reconnect(slot, &self.clients, &self.subscriptions, fx);
        }
        if self.sessions.registry.has_unreachable_peer() {
            self.sessions.dedup.track_received_messages(slot, &self.clients);
            self.sessions.registry.report_client_move(slot, &self.clients, &self.subscriptions, &self.settings, fx);
        }
        let client = &mut self.clients[slot];
        self.sessions.outbox.schedule_will_copy(slot, client);
        self.sessions.eviction_order = Vec::new();
        if self.sessions.held_wills.len() > 0 {
            let (id, stamp) = (Arc::clone(&client.id), client.stamp);
            self.sessions.held_wills.cancel_held_will(&id, stamp, fx);
        }
        if self.sessions.outbox.wills.published.contains(&self.clients[slot].id, now) {
            self.quorum().pause_until_applied(slot, now, fx);
        }
    }

    /// The connection of a session has ended: the session is kept, goes back to the Raft log, or ends too.
    pub(crate) fn session_disconnected(
        &mut self,
        slot: u32,
        cause: ConnectionEndCause,
        packet: Option<Disconnect<'_>>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        debug_assert!(self.clients[slot].is_connected(), "a connection ends once");
        forget_uncommitted_qos2(&mut self.clients[slot], self.sessions.outbox.all_waits());
        self.sessions.drop_given_up(slot, &mut self.clients);
        let (outbox, client) = (&mut self.sessions.outbox, &self.clients[slot]);
        let kept_copy = outbox.end_will_copy(slot, client, self.is_stopping, fx);
        let staged = outbox.staged_count;
        if client.will.is_some() {
            self.sessions.stamp_will_end(slot, &mut self.clients, &self.subscriptions, fx);
        }
        let will = self.clients[slot].will.as_ref();
        let kept_copy = kept_copy.map(|copy| (copy, will.map(|will| ConnectionEnd::from_will(&will.message))));
        self.sessions.apply_zone_expiry(slot, now, &mut self.clients, &mut self.subscriptions, &self.settings, fx);
        let client = &mut self.clients[slot];
        let kept = DisconnectedSession::starting_at(now, client.expiry, client.will.as_deref());
        client.info.disconnected_at = fx.epoch().0;
        fx.report_event(Event::Disconnected { client: Profile(client), cause, packet });
        let end = SessionChange::ended_by(cause, packet);
        if client.is_replicated() {
            return self.end_replicated_connection(slot, cause, end, now, fx);
        }
        client.acl_cache = None;
        client.publisher = None;
        let connected = std::mem::replace(&mut client.state, State::Disconnected(Box::new(kept)));
        if let (State::Connected { session, .. }, State::Disconnected(kept)) = (connected, &mut client.state) {
            kept.inflight = session.into_inflight_state();
            if client.expiry > 0 {
                kept.absent_since = fx.steady_epoch().0;
            }
        }
        self.subscriptions.set_connected(slot, &client.groups(), false, fx);
        if client.expiry > 0 {
            if client.subscriptions.is_some() {
                client.announce_lifetime(fx);
            }
            self.redispatch_for_left_groups(slot, fx);
        }
        self.expire_disconnected(slot, end, now, fx);
        self.clients.arm_timer(slot);
        if let Some((copy, end)) = kept_copy {
            self.sessions.outbox.remove_will_copy_after(staged, copy, end);
        }
    }

    fn end_replicated_connection(
        &mut self,
        slot: u32,
        cause: ConnectionEndCause,
        end: SessionChange,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        if cause == ConnectionEndCause::Kicked {
            client.expiry = 0;
        }
        // The Raft log may have counted this node as lost for longer than the will delay, and published the will.
        let outbox = &self.sessions.outbox[self.sessions.outbox.group_of(&client.id)];
        let connected_ms = fx.epoch().0.abs_diff(client.info.connected_at);
        let waited = outbox.outage.1.unwrap_or(now).since(outbox.outage.0).min(connected_ms);
        let is_due = client.will.as_ref().is_some_and(|will| u64::from(will.delay) * 1_000 <= waited);
        if cause == ConnectionEndCause::NoQuorum || !outbox.is_ready() {
            if is_due {
                self.retain_published_will(slot, now, fx);
            }
            self.acl().leave_will_to_log(slot, now, fx);
        }
        self.judge_replicated_will(slot, now, fx);
        let client = &self.clients[slot];
        // Report the end of a session without expiry here, as only the shard knows why the connection has ended. The Raft log
        // reports only sessions that have outlived their connections.
        if client.expiry == 0 {
            self.clients.report_session(slot, end, &self.subscriptions, fx);
        }
        if !matches!(cause, ConnectionEndCause::NoQuorum | ConnectionEndCause::Discarded) {
            self.sessions.leave_stand_in(slot, now, &mut self.clients, &mut self.subscriptions, fx);
        }
        if self.subscriptions.streams.catalog.has_queues() && cause.is_by_client() {
            let abandoned = |own: &Attachment| Some(DeclaredRequest::Abandoned(own.handle, own.sent));
            self.sessions.outbox.push_declared(slot, abandoned);
        }
        self.detach_replicated_session(slot, now, fx);
    }

    /// Ends a session without connection, and its subscriptions. Its will is published if that has not been done, and messages
    /// of shared groups that the client has not acknowledged go to other members.
    pub(crate) fn end_session(&mut self, slot: u32, end: SessionChange, now: Now, fx: &mut impl Effects) {
        if self.clients[slot].is_connected() {
            return;
        }
        let group_messages = self.clients[slot].group_messages();
        let will = self.take_allowed_will(slot, now, now, fx);
        let mut client = self.sessions.remove_client(slot, &mut self.clients, &mut self.subscriptions, fx);
        if self
            .sessions
            .registry
            .defer_ending_older(&client.id, client.stamp, || client.encode_claimant(self.settings.session_owner))
        {
            self.sessions.registry.report_moved_session_end(&client, &self.settings, fx);
        }
        self.stats.session_terminated += 1;
        if let Some(arriving) = client.arriving.take() {
            arriving.abandon(&client.id, client.stamp, fx);
        }
        if let Some(will) = &will {
            let owner = self.subscriptions.will_owner_for_events(will, &client);
            self.publish_will(will, (&client.id, client.stamp), owner, now, fx);
        }
        if self.sessions.outbox.releasing.is_empty() || !self.sessions.outbox.releasing.contains_key(&client.id) {
            claim(&self.settings, &client.id, None, fx);
        }
        if self.subscriptions.wants_event(EventKind::Session) && client.is_here() {
            fx.report_event(Event::Session { client: Profile(&client), change: end });
        }
        if self.subscriptions.wants_event(EventKind::QueueStep) {
            trace_ended_session(&client, end, fx);
        }
        for queued in &group_messages {
            self.return_message_to_group(queued, fx);
        }
        if let Some(Transit::Leaving(leaving)) = client.state.into_transit()
            && let Some(waiting) = leaving.next
        {
            self.connect_after_handoff(waiting, now, fx);
        }
    }

    /// Ends a session because its client wants a new session, or has a newer session elsewhere.
    pub(in crate::sessions) fn discard_session(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.stats.session_discarded += 1;
        self.end_session(slot, SessionChange::Discarded, now, fx);
    }

    /// Ends a connection because a newer connection has taken its client id.
    pub(in crate::sessions) fn close_taken_over(
        &mut self,
        slot: u32,
        cause: ConnectionEndCause,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let Some(Transit::Attaching(_)) = self.clients[slot].state.transit() {
            // A CONNACK has no code for a session that was taken over.
            return self.give_up_attaching(slot, Reason::Unspecified, fx);
        }
        self.disconnect_with_reason(slot, Reason::SessionTakenOver, cause, now, fx);
    }

    /// Publishes the will of an offline session if it is due, and ends the session if it has expired.
    pub(super) fn expire_disconnected(&mut self, slot: u32, end: SessionChange, now: Now, fx: &mut impl Effects) {
        let State::Disconnected(kept) = &mut self.clients[slot].state else { return };
        if kept.will_at.is_some_and(|at| at <= now) {
            kept.will_at = None;
            if let Some(will) = self.take_allowed_will(slot, now, now, fx) {
                let client = &self.clients[slot];
                let owner = self.subscriptions.will_owner_for_events(&will, client);
                self.publish_will(&will, (&client.id.clone(), client.stamp), owner, now, fx);
            }
        }
        let State::Disconnected(kept) = &self.clients[slot].state else { return };
        if kept.ends_at.is_some_and(|at| at <= now) {
            self.end_session(slot, end, now, fx);
        }
    }

    /// Makes a client announce itself again if it has done so before the will of an earlier connection. The Raft log knows of a
    /// clean session too late to prevent that. It reports the will of a present connection by itself.
    pub(in crate::sessions) fn close_if_will_is_late(&mut self, will: &LoggedWill, now: Now, fx: &mut impl Effects) {
        let may_be_present = will.is_presumed && will.node == writer_node(self.sessions.outbox.wills.started);
        let slot = str::from_utf8(will.message.view().publisher).ok().and_then(|id| self.clients.find(id));
        let has_spoken = |client: &Client| client.publisher.is_some() && !client.is_replicated();
        if let Some(slot) = slot.filter(|slot| !may_be_present && has_spoken(&self.clients[*slot])) {
            self.will_was_published(slot, now, fx);
        }
    }

    /// Disconnects a client whose will other nodes have published, so that it reconnects and announces itself again.
    pub(in crate::sessions) fn will_was_published(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        if self.clients[slot].is_connected() {
            self.retain_published_will(slot, now, fx);
            // A merge of the Raft histories may lose the published will, so schedule the will again unless the client
            // reconnects in time. The other history may report the will of a clean session after the merge.
            let (client, outbox) = (&mut self.clients[slot], &self.sessions.outbox);
            let may_be_lost =
                outbox.is_alone || (!client.is_replicated() && client.serial < outbox.wills.reunited_serial);
            if let Some(will) = client.will.as_mut().filter(|_| may_be_lost) {
                will.delay = RETURN_SECS;
                self.hold_will(slot, now, fx);
            }
            self.clients[slot].will = None;
            self.disconnect_with_reason(slot, Reason::ServerBusy, ConnectionEndCause::NoQuorum, now, fx);
        }
    }
}

impl ShardSessions {
    /// A connection has ended while it was waiting for its session, or for the owner of its client id.
    pub(crate) fn forget_waiting_conn(&mut self, conn: ConnId, clients: &mut Directory) {
        let Some(slot) = clients.slot_of_conn(conn) else { return self.owner_checks.remove_conn(conn) };
        if let Some(waiting) = clients[slot].waiting_conn_mut() {
            *waiting = None;
        }
        clients.unbind_conn(conn);
    }
}

/// Forgets the ids of uncommitted QoS 2 messages, so that a session in memory does not confirm them to its next connection.
pub(in crate::sessions) fn forget_uncommitted_qos2<'a>(
    client: &mut Client,
    waits: impl IntoIterator<Item = &'a CommitWait>,
) {
    let is_kept = client.is_kept_here();
    let State::Connected { session, .. } = &mut client.state else { return };
    if is_kept && session.has_pending_acks() && session.awaiting_rel_count() > 0 {
        for wait in waits.into_iter().filter(|wait| wait.serial == client.serial) {
            if let AfterCommit::Publish { ack, .. } = wait.then {
                session.forget_publish(ack);
            }
        }
    }
}
