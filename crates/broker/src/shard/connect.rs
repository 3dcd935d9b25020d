//! CONNECT of a client whose session is on this node, or that begins a new one. `handoff.rs` brings sessions from other nodes.

use std::sync::Arc;

use cluster::Stamp;
use mqtt::packet::Connect;
use mqtt::session::{InflightState, refuse_connect};
use mqtt::{Now, Reason};

use super::Shard;
use super::events::report_connack;
use crate::clients::client::{Client, ConnId, LatestConnection, State};
use crate::clients::pending_conn::{ConnInfo, PendingConn, WaitingConn, validate_connect};
use crate::collections::timers;
use crate::effects::{Effects, Pressure};
use crate::observers::event::{ConnectionEndCause, Event, EventKind, Profile, SessionChange};

impl Shard {
    /// Handles the CONNECT of a client that has passed authentication.
    pub fn connect(&mut self, conn: ConnId, connect: &Connect<'_>, info: ConnInfo, now: Now, fx: &mut impl Effects) {
        self.count_connect();
        if let Err(reason) = validate_connect(connect, &info) {
            return self.refuse_connect(conn, connect, &info, reason, fx);
        }
        if fx.pressure() >= Pressure::Admission && !self.may_have_queue(&info.client_id) {
            return self.refuse_connect(conn, connect, &info, Reason::ServerBusy, fx);
        }
        if let Some(id) = info.grant.as_ref().and_then(|grant| grant.acts_as.clone()) {
            self.acting_ids.insert(id);
        }
        let checks_owner = self.needs_owner_check(&info, connect.clean_start);
        let pending = PendingConn::new(conn, connect, info);
        if checks_owner { self.check_owner(pending, now, fx) } else { self.take_client_id(pending, now, fx) }
    }

    /// Gives a connection the session of its client id, wherever that is, or a new one.
    #[inline]
    pub(crate) fn take_client_id(&mut self, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        match self.clients.find(&pending.info.client_id) {
            Some(slot) => self.connect_known(slot, pending, now, fx),
            None => {
                let since = fx.next_stamp();
                self.connect_unknown_client(pending, since, now, fx);
            }
        }
    }

    /// True if the client may have queued messages. While memory is short only such clients are admitted, as they free
    /// memory by reading.
    #[cold]
    fn may_have_queue(&self, client_id: &str) -> bool {
        match self.clients.find(client_id).map(|slot| &self.clients[slot]) {
            Some(client) if client.is_here() && !client.is_replicated => client.kept_bytes() > 0,
            Some(_) => true,
            None => self.has_raft_log() || self.registry.owner(client_id).is_some(),
        }
    }

    /// Counts a client that the driver has refused for this reason.
    pub fn count_denied_connect(&mut self, reason: Reason) {
        self.count_connect();
        self.count_refused();
        if matches!(reason, Reason::BadUserNameOrPassword | Reason::NotAuthorized | Reason::Banned) {
            self.stats.client_auth_failure += 1;
            self.stats.packets_connack_auth_error += 1;
        }
    }

    /// Handles a CONNECT for a client id that this shard has: an older connection ends, and its session is resumed or
    /// discarded.
    pub(crate) fn connect_known(&mut self, slot: u32, mut pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let known = &self.clients[slot];
        pending.clean_start |= !known.mountpoint().is_empty() && pending.is_other_tenant_than(known);
        match known.state {
            State::Fetching(_) => return self.wait_for_incoming_session(slot, pending, now, fx),
            State::Leaving(_) => return self.wait_for_leaving(slot, pending, fx),
            State::Adopting(_) => return self.wait_for_adoption(slot, pending, fx),
            State::Connected { .. } | State::Attaching(_) => {
                let cause =
                    if pending.clean_start { ConnectionEndCause::Discarded } else { ConnectionEndCause::TakenOver };
                self.close_taken_over(slot, cause, now, fx);
            }
            State::Disconnected(_) => {}
        }
        // A session that does not outlive its connection has ended.
        let Some(slot) = self.clients.find(&pending.info.client_id) else {
            let since = fx.next_stamp();
            return self.connect_unknown_client(pending, since, now, fx);
        };
        let client = &mut self.clients[slot];
        let newer = self.registry.reconnected_to(&client.id, client.stamp);
        // The other node may still wait for the session that is here.
        let request =
            newer.and_then(|destination| client.arriving.as_mut()?.next.take_if(|next| next.from == destination));
        if newer.is_some() && request.is_none() {
            return self.replace_outdated_session(slot, pending, now, fx);
        }
        let id = Arc::clone(&client.id);
        if pending.clean_start {
            self.discard_session(slot, now, fx);
            let since = fx.next_stamp();
            self.connect_unknown_client(pending, since, now, fx);
        } else {
            self.resume_session(slot, pending, now, fx);
        }
        if let Some(request) = request {
            self.decline_session_request(id, request, now, fx);
        }
    }

    /// Replaces a session that a network split has left behind here. The client has since been on another node, which has
    /// its session.
    fn replace_outdated_session(&mut self, slot: u32, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let id = Arc::clone(&client.id);
        let messages = if pending.clean_start { Vec::new() } else { client.non_shared_messages() };
        self.discard_session(slot, now, fx);
        let since = fx.next_stamp();
        self.connect_unknown_client(pending, since, now, fx);
        if let Some(slot) = self.clients.find(&id) {
            self.dedup.keep_in_doubt(slot, messages);
        }
    }

    /// Begins a new session.
    pub(crate) fn begin_session(
        &mut self,
        id: Arc<str>,
        pending: PendingConn,
        stamp: Stamp,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if self.has_raft_log() && self.needs_raft_log(&pending, fx) {
            let slot =
                self.clients.add(Client::new(id, &pending, stamp, State::Disconnected(Box::default()), fx.epoch()));
            return self.request_replicated_session(slot, pending, now, fx);
        }
        let conn = pending.conn;
        let state = State::Connected { conn, session: pending.open_session(InflightState::default(), now) };
        let slot = self.clients.add(Client::new(id, &pending, stamp, state, fx.epoch()));
        self.clients.bind(conn, slot);
        self.stats.session_created += 1;
        self.complete_connect(slot, &pending, false, now, fx);
    }

    /// Resumes a session that this node has kept.
    fn resume_session(&mut self, slot: u32, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        self.renew_claim(slot, fx);
        self.report_session(slot, SessionChange::TakenOver, fx);
        let client = &mut self.clients[slot];
        let inflight = match &mut client.state {
            State::Disconnected(kept) => std::mem::take(&mut kept.inflight),
            _ => InflightState::default(),
        };
        // The will is not published: the client is back before its delay has passed. [MQTT-3.1.3-9]
        self.open_connection(slot, &pending, Some(inflight), now, fx);
        self.stats.session_resumed += 1;
        self.complete_connect(slot, &pending, true, now, fx);
    }

    /// Claims the client id again for a new connection, with a timestamp that is later than the claims of all other nodes.
    pub(crate) fn renew_claim(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let claimed = self.registry.owner(&client.id).map(|(_, stamp)| stamp).unwrap_or_default();
        client.stamp = fx.next_stamp().after(claimed.max(client.stamp));
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        self.claim(&id, Some(stamp), fx);
    }

    /// Connects a client that is in the directory. `inflight` is the inflight window of its session, or `None` for a new
    /// session.
    pub(crate) fn open_connection(
        &mut self,
        slot: u32,
        pending: &PendingConn,
        inflight: Option<InflightState>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        let new = pending.latest_connection(fx.epoch());
        let session = if inflight.is_some() { &client.info } else { &new };
        let (created_at, discards_older) = (session.created_at, session.discards_older);
        client.info = LatestConnection { created_at, discards_older, ..new };
        let session = pending.open_session(inflight.unwrap_or_default(), now);
        client.state = State::Connected { conn: pending.conn, session };
        client.zone = Arc::clone(&pending.info.zone);
        self.clients.bind(pending.conn, slot);
    }

    /// Sends the CONNACK and all messages that wait for the client.
    pub(crate) fn complete_connect(
        &mut self,
        slot: u32,
        pending: &PendingConn,
        is_present: bool,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (conn, epoch) = (pending.conn, fx.epoch());
        let serial = self.clients.next_serial();
        let client = &mut self.clients[slot];
        let last_serial = std::mem::replace(&mut client.serial, serial);
        // User name and address may have changed since the last connection.
        client.names = pending.login_attributes().map(Box::new);
        client.verdicts = Default::default();
        client.acl_cache = None;
        client.will = pending.will(client.mountpoint(), epoch).map(Box::new);
        self.set_expiry(slot, pending.expiry_secs(), fx);
        if is_present && last_serial == 0 {
            // The session came from another node, whose rules have allowed its subscriptions.
            self.recheck_client(slot, now, fx);
        }
        let client = &mut self.clients[slot];
        let mount = client.names.as_ref().and_then(|names| names.mount.as_deref()).unwrap_or_default();
        let State::Connected { session, .. } = &mut client.state else { return };
        session.set_mountpoint(mount);
        pending.write_connack(session, is_present, client.expiry, fx.out(conn));
        session.resend_inflight(epoch, fx.out(conn));
        self.subscriptions.set_connected(slot, &client.groups(), true, fx);
        if self.registry.has_unreachable_peer() {
            self.track_received_messages(slot);
            self.report_client_move(slot, fx);
        }
        if let State::Connected { session, .. } = &mut self.clients[slot].state {
            self.tickets.move_to_new_connection(last_serial, serial, session);
            // The previous connection may have ended while its QoS exchanges were still waiting for the disk.
            if session.inflight_count() + session.awaiting_rel_count() > 0 && self.clients[slot].is_stored {
                self.store_before_output(slot, fx);
            }
        }
        self.clients.connected += 1;
        self.schedule_will_copy(slot);
        self.update_eviction_on_connect(slot, fx);
        if self.outbox.wills.published.contains(&self.clients[slot].id, now) {
            self.pause_until_applied(slot, now, fx);
        }
        self.count_accepted(pending);
        self.report_connected(slot, pending, is_present, fx);
        self.send_queued(slot, fx);
        self.clients[slot].armed = timers::NEVER;
        self.clients.arm_timer(slot);
        // The CONNACK may be larger than the client accepts.
        self.end_if_closing(slot, conn, now, fx);
        if self.wants_event(EventKind::Subscribing) && self.clients.conn_with_serial(slot, serial).is_some() {
            self.subscribe_at_connect(slot, conn, now, fx);
        }
    }

    fn report_connected(&self, slot: u32, pending: &PendingConn, is_present: bool, fx: &mut impl Effects) {
        self.report_session(slot, if is_present { SessionChange::Resumed } else { SessionChange::Created }, fx);
        let connect = pending.connect_packet();
        fx.report_event(Event::Connected { client: Profile(&self.clients[slot]), properties: connect.properties });
        if self.wants_event(EventKind::Connack) {
            report_connack(&connect, &pending.info, Reason::Success, fx);
        }
        if self.wants_event(EventKind::Delivered) {
            self.report_resent(slot, usize::MAX, fx);
        }
    }

    /// Refuses a connection that has waited for its session.
    pub(crate) fn refuse_waiting(&mut self, waiting: WaitingConn, reason: Reason, fx: &mut impl Effects) {
        let pending = waiting.pending;
        self.clients.unbind(pending.conn);
        self.refuse_connect(pending.conn, &pending.connect_packet(), &pending.info, reason, fx);
    }

    fn refuse_connect(
        &mut self,
        conn: ConnId,
        connect: &Connect<'_>,
        info: &ConnInfo,
        reason: Reason,
        fx: &mut impl Effects,
    ) {
        refuse_connect(connect, reason, fx.out(conn));
        self.count_refused();
        fx.close(conn, ConnectionEndCause::Refused(reason));
        report_connack(connect, info, reason, fx);
    }

    fn count_connect(&mut self) {
        self.stats.packets_received += 1;
        self.stats.packets_connect_received += 1;
        self.stats.client_connect += 1;
    }

    fn count_refused(&mut self) {
        self.stats.client_connack += 1;
        self.stats.packets_sent += 1;
        self.stats.packets_connack_sent += 1;
        self.stats.packets_connack_error += 1;
    }

    fn count_accepted(&mut self, pending: &PendingConn) {
        self.stats.client_connected += 1;
        self.stats.client_connack += 1;
        self.stats.client_auth_anonymous += u64::from(pending.username().is_none());
        self.stats.client_auth_success += 1;
        self.stats.packets_connack_sent += 1;
        self.stats.packets_sent += 1;
    }
}
