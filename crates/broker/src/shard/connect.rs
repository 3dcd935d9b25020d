//! CONNECT of a client whose session is on this node, or that begins a new one. `handoff.rs` brings sessions from other nodes.

use std::sync::Arc;

use cluster::Stamp;
use mqtt::packet::Connect;
use mqtt::session::{Inflight, refuse};
use mqtt::{Now, Reason};

use super::Shard;
use super::events::report_connack;
use crate::client::{Client, ConnId, Info, State};
use crate::effects::{Effects, Pressure};
use crate::event::{Cause, Event, EventKind, Profile, SessionChange};
use crate::pending_conn::{ConnInfo, PendingConn, WaitingConn, acceptable};
use crate::timers;

impl Shard {
    /// Takes the CONNECT of a client whose login is good.
    pub fn connect(
        &mut self,
        conn: ConnId,
        connect: &Connect<'_>,
        info: ConnInfo,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.count_connect();
        if let Err(reason) = acceptable(connect, &info) {
            return self.refuse(conn, connect, &info, reason, fx);
        }
        if fx.pressure() >= Pressure::Admission && !self.may_have_queue(&info.client_id) {
            return self.refuse(conn, connect, &info, Reason::ServerBusy, fx);
        }
        if let Some(id) = info.grant.as_ref().and_then(|grant| grant.acts_as.clone()) {
            self.acting_ids.insert(id);
        }
        let checks_owner = self.checks_owner(&info, connect.clean_start);
        let pending = PendingConn::new(conn, connect, info);
        if checks_owner { self.check_owner(pending, now, fx) } else { self.take_client_id(pending, now, fx) }
    }

    /// Gives a connection the session of its client id, wherever that is, or a new one.
    #[inline]
    pub(super) fn take_client_id(&mut self, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        match self.clients.find(&pending.info.client_id) {
            Some(slot) => self.connect_known(slot, pending, now, fx),
            None => {
                let since = fx.stamp();
                self.connect_unknown(pending, since, now, fx);
            }
        }
    }

    /// While memory is short, only clients with messages are admitted: they free it. The Raft log is asked later.
    #[cold]
    fn may_have_queue(&self, client_id: &str) -> bool {
        match self.clients.find(client_id).map(|slot| &self.clients[slot]) {
            Some(client) if client.is_here() && !client.is_replicated => client.kept_bytes() > 0,
            Some(_) => true,
            None => self.has_log() || self.registry.owner(client_id).is_some(),
        }
    }

    /// Counts a client that the driver has refused for this reason.
    pub fn was_denied(&mut self, reason: Reason) {
        self.count_connect();
        self.count_refused();
        if matches!(reason, Reason::BadUserNameOrPassword | Reason::NotAuthorized | Reason::Banned) {
            self.stats.client_auth_failure += 1;
            self.stats.packets_connack_auth_error += 1;
        }
    }

    /// The client id is known here: an older connection ends, and its session goes on or ends.
    pub(super) fn connect_known(&mut self, slot: u32, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        match self.clients[slot].state {
            State::Fetching(_) => return self.wait_for_fetched(slot, pending, now, fx),
            State::Leaving(_) => return self.wait_for_leaving(slot, pending, fx),
            State::Adopting(_) => return self.wait_for_adoption(slot, pending, fx),
            State::Connected { .. } | State::Attaching(_) => {
                let cause = if pending.clean_start { Cause::Discarded } else { Cause::TakenOver };
                self.displace(slot, cause, now, fx);
            }
            State::Disconnected(_) => {}
        }
        // A session that does not outlive its connection has ended.
        let Some(slot) = self.clients.find(&pending.info.client_id) else {
            let since = fx.stamp();
            return self.connect_unknown(pending, since, now, fx);
        };
        let client = &mut self.clients[slot];
        let newer = self.registry.reconnected_to(&client.id, client.stamp);
        // The other node may still wait for the session that is here.
        let request = newer
            .and_then(|destination| client.arriving.as_mut()?.next.take_if(|next| next.from == destination));
        if newer.is_some() && request.is_none() {
            return self.replace_outdated(slot, pending, now, fx);
        }
        let id = Arc::clone(&client.id);
        if pending.clean_start {
            self.discard_session(slot, now, fx);
            let since = fx.stamp();
            self.connect_unknown(pending, since, now, fx);
        } else {
            self.resume_session(slot, pending, now, fx);
        }
        if let Some(request) = request {
            self.decline(id, request, now, fx);
        }
    }

    /// The client has been on another node since: its session is there, and the one here was left behind by a network split.
    fn replace_outdated(&mut self, slot: u32, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let id = Arc::clone(&client.id);
        let messages = if pending.clean_start { Vec::new() } else { client.plain_messages() };
        self.discard_session(slot, now, fx);
        let since = fx.stamp();
        self.connect_unknown(pending, since, now, fx);
        if let Some(slot) = self.clients.find(&id) {
            self.dedup.keep_in_doubt(slot, messages);
        }
    }

    /// Begins a new session.
    pub(super) fn begin_session(
        &mut self,
        id: Arc<str>,
        pending: PendingConn,
        stamp: Stamp,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if self.has_log() && self.needs_log(&pending, fx) {
            let slot = self.clients.add(Client::new(
                id,
                &pending,
                stamp,
                State::Disconnected(Box::default()),
                fx.epoch(),
            ));
            return self.ask_log(slot, pending, now, fx);
        }
        let conn = pending.conn;
        let state = State::Connected { conn, session: pending.open_session(Inflight::default(), now) };
        let slot = self.clients.add(Client::new(id, &pending, stamp, state, fx.epoch()));
        self.clients.bind(conn, slot);
        self.stats.session_created += 1;
        self.welcome(slot, &pending, false, now, fx);
    }

    /// Resumes a session that this node has kept.
    fn resume_session(&mut self, slot: u32, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        self.renew_claim(slot, fx);
        self.report_session(slot, SessionChange::TakenOver, fx);
        let client = &mut self.clients[slot];
        let inflight = match &mut client.state {
            State::Disconnected(kept) => std::mem::take(&mut kept.inflight),
            _ => Inflight::default(),
        };
        // The will is not published: the client is back before its delay has passed. [MQTT-3.1.3-9]
        self.open(slot, &pending, Some(inflight), now, fx);
        self.stats.session_resumed += 1;
        self.welcome(slot, &pending, true, now, fx);
    }

    /// Claims the client id again, for a new connection: later than the claims of all other nodes.
    pub(super) fn renew_claim(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let claimed = self.registry.owner(&client.id).map(|(_, stamp)| stamp).unwrap_or_default();
        client.stamp = fx.stamp().after(claimed.max(client.stamp));
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        self.claim(&id, Some(stamp), fx);
    }

    /// Connects a client that is in the directory. `inflight`: the window of its session; `None`: a new session begins.
    pub(super) fn open(
        &mut self,
        slot: u32,
        pending: &PendingConn,
        inflight: Option<Inflight>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        let new = pending.info(fx.epoch());
        let session = if inflight.is_some() { &client.info } else { &new };
        let (created_at, discards_older) = (session.created_at, session.discards_older);
        client.info = Info { created_at, discards_older, ..new };
        let session = pending.open_session(inflight.unwrap_or_default(), now);
        client.state = State::Connected { conn: pending.conn, session };
        client.zone = Arc::clone(&pending.info.zone);
        self.clients.bind(pending.conn, slot);
    }

    /// Sends the CONNACK and all messages that wait for the client.
    pub(super) fn welcome(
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
        client.names = pending.names().map(Box::new);
        client.verdicts = Default::default();
        client.acl_cache = None;
        client.will = pending.will(client.mount(), epoch).map(Box::new);
        self.set_expiry(slot, pending.expiry_secs(), fx);
        if is_present && last_serial == 0 {
            // The session came from another node, whose rules have allowed its subscriptions.
            self.recheck_client(slot, now, fx);
        }
        let client = &mut self.clients[slot];
        let mount = client.names.as_ref().and_then(|names| names.mount.as_deref()).unwrap_or_default();
        let State::Connected { session, .. } = &mut client.state else { return };
        session.set_mountpoint(mount);
        pending.connack(session, is_present, client.expiry, fx.out(conn));
        session.resend(epoch, fx.out(conn));
        self.subscriptions.set_connected(slot, &client.groups(), true, fx);
        if self.registry.is_cut() {
            self.remember_receipts(slot);
            self.report_move(slot, fx);
        }
        if let State::Connected { session, .. } = &mut self.clients[slot].state {
            self.tickets.carry_over(last_serial, serial, session);
            // The last connection may have ended while its exchanges waited for the disk.
            if session.inflight() + session.awaiting_rel() > 0 && self.clients[slot].is_stored {
                self.store_before_output(slot, fx);
            }
        }
        self.clients.connected += 1;
        self.note_will(slot);
        self.note_return(slot, fx);
        if self.outbox.wills.published.contains(&self.clients[slot].id, now) {
            self.read_when_applied(slot, now, fx);
        }
        self.count_accepted(pending);
        self.report_connected(slot, pending, is_present, fx);
        self.pump(slot, fx);
        self.clients[slot].armed = timers::NEVER;
        self.clients.arm(slot);
        // The CONNACK may be larger than the client accepts.
        self.end_if_closing(slot, conn, now, fx);
        if self.wants(EventKind::Subscribing) && self.clients.still_connected(slot, serial).is_some() {
            self.subscribe_at_connect(slot, conn, now, fx);
        }
    }

    fn report_connected(&self, slot: u32, pending: &PendingConn, is_present: bool, fx: &mut impl Effects) {
        self.report_session(
            slot,
            if is_present { SessionChange::Resumed } else { SessionChange::Created },
            fx,
        );
        let connect = pending.connect();
        fx.event(Event::Connected { client: Profile(&self.clients[slot]), properties: connect.properties });
        if self.wants(EventKind::Connack) {
            report_connack(&connect, &pending.info, Reason::Success, fx);
        }
        if self.wants(EventKind::Delivered) {
            self.report_repeated(slot, usize::MAX, fx);
        }
    }

    /// Refuses a connection that has waited for its session.
    pub(super) fn refuse_waiting(&mut self, waiting: WaitingConn, reason: Reason, fx: &mut impl Effects) {
        let pending = waiting.pending;
        self.clients.unbind(pending.conn);
        self.refuse(pending.conn, &pending.connect(), &pending.info, reason, fx);
    }

    fn refuse(
        &mut self,
        conn: ConnId,
        connect: &Connect<'_>,
        info: &ConnInfo,
        reason: Reason,
        fx: &mut impl Effects,
    ) {
        refuse(connect, reason, fx.out(conn));
        self.count_refused();
        fx.close(conn, Cause::Refused(reason));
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
