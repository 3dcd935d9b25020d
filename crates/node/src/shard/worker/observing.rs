//! Changes to the set of observers, and events that only the I/O layer sees: logins, packets and closed sockets.

use std::net::SocketAddr;

use broker::access::Grant;
use broker::{ClientIdentity, ConnId, ConnectRequest, Event, EventKind};
use mqtt::packet::{Connect, kind};
use mqtt::{Reason, Version};

use super::Worker;
use crate::shard::conn::{Conn, ConnectionPhase};
use crate::shard::observers::ObserverTask;
use crate::shard::pending::{Login, PendingStep};

impl Worker {
    pub(super) fn run_observer_task(&mut self, task: ObserverTask) {
        // Publish the observers' pending messages and records first, because the task may remove an observer.
        self.shard.publish_follow_ups(None, &mut self.effects);
        let observers = &mut self.effects.observers;
        observers.end_turn();
        task(observers);
        if !std::mem::take(&mut observers.has_changed) {
            return;
        }
        let watched_before = observers.watch_output;
        observers.reload_selectors();
        self.shard.select_events(observers.selection.clone());
        if !observers.have_buffers {
            self.shard.refuse_next_publish(None);
            self.blocked.clear();
        }
        if !observers.watch_output {
            return;
        }
        for at in self.conns.iter().map(|(at, _)| at as u32) {
            if let Some(client) = self.shard.directory().client_identity_at(ConnId(at)) {
                observers.track_client(at, client);
            }
            if !watched_before {
                // Skip the output that is already buffered: it may begin in the middle of a packet, which observers could
                // not decode.
                observers.mark_output_reported(at, self.effects.outs[at as usize].out.len());
            }
        }
    }

    /// Reports a CONNECT to the observers after it was accepted or refused. `client_id` is the assigned id, which may differ
    /// from the id in the packet.
    pub(super) fn report_connect(&mut self, at: u32, bytes: &[u8], client_id: Option<&str>) {
        let observers = &mut self.effects.observers;
        let is_watched = observers.watch_input || observers.watch_output;
        let Some(conn) = self.conns.get_mut(at as usize).filter(|_| is_watched) else { return };
        let Some(peer) = conn.pending().map(|pending| pending.peer) else { return };
        let Ok(Some(frame)) = mqtt::frame_for_version(Version::V31, bytes, usize::MAX) else {
            return observers.track_client(at, client_identity("", peer));
        };
        let connect = Connect::decode(frame.body).ok();
        // The CONNACK uses the protocol version of the CONNECT, even if the CONNECT is refused.
        conn.version = connect.as_ref().map_or(conn.version, |connect| connect.version);
        let said = connect.as_ref().map(claimed_id);
        let client = client_identity(client_id.or(said).unwrap_or_default(), peer);
        observers.track_client(at, client);
        let gateway = conn.gateway();
        let event = Event::PacketsReceived { client, version: conn.version, gateway, bytes: &bytes[..frame.length] };
        observers.notify(&event, self.effects.epoch);
    }

    /// Emits the `Connecting` event of a queued login on its home shard, which also emits all later events of the client.
    #[cold]
    pub(super) fn report_connecting(&mut self, at: u32) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let local = conn.local_address();
        if let ConnectionPhase::Pending(pending) = &conn.phase
            && let PendingStep::Queued(login) = &pending.step
            && login.home == self.number
            && login.proof.is_none()
            && login.answer.is_none()
            && login.accepted.is_none()
        {
            let connect = Connect { client_id: &login.client_id, ..login.effective_connect() };
            let request = &ConnectRequest::new(&connect, pending.peer, local, conn.gateway(), &conn.listener.zone);
            self.effects.observers.notify(&Event::Connecting { request }, self.effects.epoch);
        }
    }

    /// Reports the decision about the credentials of a pending connection.
    #[cold]
    pub(super) fn report_authenticated(
        &mut self,
        at: u32,
        login: &Login,
        client_id: &str,
        reason: Reason,
        grant: Option<&Grant>,
    ) {
        let connect = Connect { client_id, ..login.effective_connect() };
        let Some(request) = &connect_request(&mut self.conns[at as usize], &connect) else { return };
        let event = Event::Authenticated {
            request,
            reason,
            attributes: grant.map_or(&login.attributes, |grant| &grant.attributes),
            is_superuser: grant.is_some_and(|grant| grant.is_superuser),
            is_anonymous: reason == Reason::Success && !grant.is_some_and(|it| it.is_verified || it.has_own_password),
        };
        self.effects.observers.notify(&event, self.effects.epoch);
    }

    /// Reports the refusal of a pending connection.
    pub(super) fn report_refused(&mut self, at: u32, connect: &Connect<'_>, reason: Reason) {
        if self.effects.observers.selection.wants_event_kind(EventKind::Connack)
            && let Some(request) = &connect_request(&mut self.conns[at as usize], connect)
        {
            self.effects.observers.notify(&Event::Connack { request, reason }, self.effects.epoch);
        }
    }

    /// Reports a first packet that was refused before authentication began. If it cannot be decoded, the client id is empty.
    pub(super) fn report_invalid_connect(&mut self, at: u32, bytes: &[u8], reason: Reason) {
        if self.effects.outs[at as usize].out.is_empty() {
            return;
        }
        let frame = mqtt::frame_for_version(Version::V31, bytes, usize::MAX).ok().flatten();
        let connect = frame.and_then(|frame| Connect::decode(frame.body).ok()).unwrap_or(Connect {
            // Before MQTT 5.0, the only invalid CONNECT that gets a CONNACK is one with an unknown version.
            version: if reason == Reason::UnsupportedProtocolVersion { Version::V311 } else { Version::V5 },
            clean_start: true,
            keep_alive: 0,
            client_id: "",
            username: None,
            password: None,
            will: None,
            properties: mqtt::Properties::NONE,
            bridge: false,
        });
        let connect = Connect { client_id: claimed_id(&connect), ..connect };
        if let Some(request) = &connect_request(&mut self.conns[at as usize], &connect) {
            self.effects.observers.notify(&Event::Connecting { request }, self.effects.epoch);
        }
        self.report_refused(at, &connect, reason);
    }

    /// Reports complete packets received from a client to the observers.
    #[cold]
    pub(super) fn report_received(&mut self, at: u32, version: Version, bytes: &[u8]) {
        let (fx, Some(first)) = (&mut self.effects, bytes.first()) else { return };
        if first >> 4 == kind::PUBLISH {
            fx.epoch = fx.observers.next_message_time(fx.epoch);
        }
        let remembered = fx.observers.clients.get(&at).cloned();
        let remembered = remembered.as_ref().map(|(id, peer)| client_identity(id, *peer));
        if let Some(client) = self.shard.directory().client_identity_at(ConnId(at)).or(remembered) {
            let gateway = self.conns.get(at as usize).and_then(Conn::gateway);
            fx.observers.notify(&Event::PacketsReceived { client, version, gateway, bytes }, fx.epoch);
        }
    }

    /// Reports the output that is about to be written.
    #[cold]
    pub(super) fn report_sent(&mut self, at: u32) {
        let (fx, Some(conn)) = (&mut self.effects, self.conns.get(at as usize)) else { return };
        let remembered = fx.observers.clients.get(&at).cloned();
        let remembered = remembered.as_ref().map(|(id, peer)| client_identity(id, *peer));
        if let Some(client) = self.shard.directory().client_identity_at(ConnId(at)).or(remembered)
            && fx.observers.is_event_wanted(EventKind::PacketsSent, client)
        {
            let bytes = &fx.observers.take_unreported_output(at, &fx.outs[at as usize].out);
            fx.observers.notify(&Event::PacketsSent { client, version: conn.version, bytes }, fx.epoch);
        }
    }

    /// Reports a closed socket. `pending` is the client's address if no CONNECT was accepted or refused yet.
    #[cold]
    pub(super) fn report_closed(&mut self, at: u32, pending: Option<SocketAddr>, counter: &'static str) {
        let fx = &mut self.effects;
        fx.observers.mark_output_reported(at, 0);
        if let Some((id, peer)) = fx.observers.clients.remove(&at).or(pending.map(|peer| (String::new(), peer))) {
            fx.observers.notify(&Event::Closed { client: client_identity(&id, peer), counter }, fx.epoch);
        }
    }
}

/// The client id of a refused CONNECT. One that looks qualified is left out, or its events would count as those of a tenant.
fn claimed_id<'a>(connect: &Connect<'a>) -> &'a str {
    if mqtt::tenant::is_reserved(connect.client_id) { "" } else { connect.client_id }
}

fn client_identity(client_id: &str, peer: SocketAddr) -> ClientIdentity<'_> {
    ClientIdentity { client_id, username: None, peer }
}

fn connect_request<'a>(conn: &mut Conn, connect: &Connect<'a>) -> Option<ConnectRequest<'a>> {
    let peer = conn.pending()?.peer;
    Some(ConnectRequest::new(connect, peer, conn.local_address(), conn.gateway(), &conn.listener.zone))
}
