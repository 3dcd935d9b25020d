//! A connection takes its client id: an older connection ends, and its session is resumed or discarded.

use std::sync::Arc;

use cluster::Stamp;
use model::{ConnectionEndCause, SessionChange};
use mqtt::session::InflightState;
use mqtt::{Now, Reason};

use crate::clients::client::{Client, State};
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::sessions::transit::Transit;
use crate::{Directory, Effects, Shard};

impl Shard {
    /// Gives a connection the session of its client id, wherever that is, or a new one.
    #[inline]
    pub(super) fn take_client_id(&mut self, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let known = self.clients.find(&pending.info.client_id);
        if pending.overdue_ms(now) > 0 {
            let since = pending.backdate(fx.next_stamp(), fx.epoch(), now);
            let of_peer = self.sessions.registry.owner(&pending.info.client_id).map(|(_, claim)| claim);
            let latest = of_peer.max(known.map(|slot| self.clients[slot].stamp));
            if latest.is_some_and(|claim| claim.unix_millis() > since.unix_millis()) {
                let (conn, packet) = (pending.conn, pending.connect_packet());
                return self.reporter().refuse_connect(conn, &packet, &pending.info, Reason::ServerUnavailable, fx);
            }
        }
        match known {
            Some(slot) => self.connect_known(slot, pending, now, fx),
            None => {
                let since = pending.backdate(fx.next_stamp(), fx.epoch(), now);
                self.connect_unknown_client(pending, since, now, fx);
            }
        }
    }

    /// Handles a CONNECT for a client id that this shard has: an older connection ends, and its session is resumed or
    /// discarded.
    pub(super) fn connect_known(&mut self, slot: u32, mut pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let known = &self.clients[slot];
        pending.clean_start |= !known.mountpoint().is_empty() && pending.is_other_tenant_than(known);
        match known.state.transit() {
            Some(Transit::Fetching(_)) => return self.wait_for_incoming_session(slot, pending, now, fx),
            Some(Transit::Leaving(_)) => {
                let replaced = self.handoff().wait_for_leaving(slot, pending, now, fx);
                return self.reporter().refuse_replaced(replaced, fx);
            }
            Some(Transit::Adopting(_)) => {
                let replaced = self.clients.wait_for_adoption(slot, pending, fx);
                return self.reporter().refuse_replaced(replaced, fx);
            }
            Some(Transit::Attaching(_)) | None => {
                let cause =
                    if pending.clean_start { ConnectionEndCause::Discarded } else { ConnectionEndCause::TakenOver };
                self.close_taken_over(slot, cause, now, fx);
            }
        }
        // A session that does not outlive its connection has ended.
        let Some(slot) = self.clients.find(&pending.info.client_id) else {
            let since = pending.backdate(fx.next_stamp(), fx.epoch(), now);
            return self.connect_unknown_client(pending, since, now, fx);
        };
        let client = &mut self.clients[slot];
        let newer = self.sessions.registry.reconnected_to(&client.id, client.stamp);
        // The node with the newer claim may still wait for the local session. Take its queued request, if there is one.
        let request =
            newer.and_then(|destination| client.arriving.as_mut()?.next.take_if(|next| next.from == destination));
        // Without a split, that node cannot have a session yet. Its request is still in flight.
        let follows_split = self.sessions.registry.reunited_at().is_none_or(|reunited| client.stamp < reunited);
        if newer.is_some() && request.is_none() && follows_split {
            return self.replace_outdated_session(slot, pending, now, fx);
        }
        let id = Arc::clone(&client.id);
        if pending.clean_start {
            self.discard_session(slot, now, fx);
            let since = pending.backdate(fx.next_stamp(), fx.epoch(), now);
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
        let since = pending.backdate(fx.next_stamp(), fx.epoch(), now);
        self.connect_unknown_client(pending, since, now, fx);
        if let Some(slot) = self.clients.find(&id) {
            self.sessions.dedup.keep_in_doubt(slot, messages);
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
        if self.sessions.outbox.has_raft_log() && self.sessions.outbox.needs_raft_log(&pending, fx) {
            let slot =
                self.clients.add(Client::new(id, &pending, stamp, State::Disconnected(Box::default()), fx.epoch()));
            return self.request_replicated_session(slot, pending, now, fx);
        }
        let conn = pending.conn;
        let state = State::Connected { conn, session: pending.open_session(InflightState::default(), now) };
        let slot = self.clients.add(Client::new(id, &pending, stamp, state, fx.epoch()));
        self.clients.bind_conn(conn, slot);
        self.stats.session_created += 1;
        self.complete_connect(slot, &pending, false, now, fx);
    }

    /// Resumes a session that this node has kept.
    fn resume_session(&mut self, slot: u32, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let since = pending.backdate(fx.next_stamp(), fx.epoch(), now);
        self.sessions.registry.renew_claim_at(slot, since, &mut self.clients, &self.settings, fx);
        self.clients.report_session(slot, SessionChange::TakenOver, &self.subscriptions, fx);
        let client = &mut self.clients[slot];
        let inflight = match &mut client.state {
            State::Disconnected(kept) => std::mem::take(&mut kept.inflight),
            _ => InflightState::default(),
        };
        // The will is not published: the client is back before its delay has passed. [MQTT-3.1.3-9]
        self.clients.open_connection(slot, &pending, Some(inflight), now, fx);
        self.stats.session_resumed += 1;
        self.complete_connect(slot, &pending, true, now, fx);
    }
}

impl Directory {
    /// Pauses a new connection until its session is in the Raft log. Returns the connection that has waited before.
    fn wait_for_adoption(&mut self, slot: u32, pending: PendingConn, fx: &mut impl Effects) -> Option<WaitingConn> {
        fx.pause(pending.conn);
        self.bind_conn(pending.conn, slot);
        let waiting = WaitingConn { pending, since: fx.next_stamp() };
        self[slot].waiting_conn_mut()?.replace(waiting)
    }
}
