//! A connection gets its replicated session from the Raft log, and hands it back at its end. The shard has the client only
//! in between.
//!
//! The Raft log is asked only when no node has a session of the client in memory. So `handoff.rs` has already ended any
//! older connection on a reachable node. A connection on an unreachable node is fenced by the Raft log.

use std::sync::Arc;

use consensus::codec::{self, Raw};
use model::access::Approval;
use model::ownership::{OwnerIdentity, TakeoverRestriction};
use model::{ConnId, Settings};
use mqtt::{Now, Reason};
use replica::SessionGroup;
use replica::request::{
    AttachRequest, ConnAddress, ConnectionFacts, GRANTED_MOUNT_MARK, QueueRules, Request, SessionParameters,
    SessionProbe, SessionRules, SessionUpdate,
};

use crate::clients::client::Client;
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::sessions::claims::claim;
use crate::sessions::quorum::attachment::Attachment;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::AfterCommit;
use crate::sessions::transit::{AttachingSession, SessionRequest, Transit};
use crate::{Directory, Effects, Pressure, Shard};

impl Client {
    pub(super) fn session_terms<'a>(&'a self, buffer: &'a mut Vec<u8>) -> SessionParameters<'a> {
        let (info, zone) = (&self.info, &self.zone);
        let marked = self.is_mount_granted().then(|| format!("{}{GRANTED_MOUNT_MARK}", info.listener.id));
        let tenant = self.encode_tenant();
        let reader_grant = self
            .grant()
            .filter(|it| zone.checks_deliveries() && !it.has_only_names() && !it.is_superuser)
            .map(|grant| grant.encode(Approval::Unknown));
        let mut facts = ConnectionFacts {
            level: info.version.level(),
            is_bridge: info.is_bridge,
            clean_start: info.clean_start,
            can_be_banned: zone.enable_ban,
            keepalive: info.keepalive,
            connected_at: info.connected_at,
            peer: info.peer.into(),
            listener: marked.as_deref().unwrap_or(&info.listener.id),
            zone: &zone.name,
            username: self.username(),
            mount: self.mountpoint(),
            window: match self.state.transit() {
                Some(Transit::Attaching(attaching)) if zone.mqueue_priorities.is_empty() => attaching.window,
                _ => 0,
            },
            queue_bytes_max: 0,
            refuses_at: None,
            qos0_max: 0,
            restriction: match self.state.transit() {
                Some(Transit::Attaching(attaching)) => attaching.restriction,
                _ => Default::default(),
            },
            reader: self.reader_facts(),
            read_rules: Raw::default(),
            qos0_since: None,
            tenant: tenant.as_deref().map(Raw),
            reader_grant: Raw(reader_grant.as_deref().unwrap_or_default()),
            is_reduced: matches!(self.state.transit(), Some(Transit::Attaching(it)) if it.is_reduced),
            proof: OwnerIdentity::from(self).proof,
            approval: info.approval,
        };
        let mut rules =
            SessionRules { expiry: self.expiry, queue_max: 0, keeps_qos0: false, upgrades_qos: zone.upgrade_qos };
        QueueRules::from_zone(zone).write_into(&mut rules, &mut facts);
        codec::put(buffer, &facts);
        SessionParameters { id: &self.id, rules, facts: Raw(buffer) }
    }

    /// See [`ConnectionFacts::reader`].
    fn reader_facts(&self) -> Option<&str> {
        let is_attaching = matches!(self.state.transit(), Some(Transit::Attaching(_)));
        match self.grant() {
            _ if !self.zone.checks_deliveries() => None,
            Some(grant) => grant.has_only_names().then(|| grant.common_name().unwrap_or_default()),
            // A restored session has lost the permissions of its login.
            None => (is_attaching || self.serial != 0).then_some(""),
        }
    }
}

impl Shard {
    /// Makes a connection wait for its session from the Raft log. Its client is already in the directory, without a session.
    pub(in crate::sessions) fn request_replicated_session(
        &mut self,
        slot: u32,
        pending: PendingConn,
        now: Now,
        fx: &mut impl Effects,
    ) {
        fx.pause(pending.conn);
        self.clients.bind_conn(pending.conn, slot);
        let client = &mut self.clients[slot];
        // The Raft log orders rivals by this time, and the CONNECT may have waited for a cut-off node.
        let arrival = pending.arrival(fx.epoch(), now);
        (client.info, client.zone) = (pending.latest_connection(arrival), Arc::clone(&pending.info.zone));
        (client.names, client.expiry) = (pending.login_attributes().map(Box::new), pending.expiry_secs());
        self.clients.tag(slot);
        let client = &mut self.clients[slot];
        client.will = pending.will(client.mountpoint(), fx.epoch()).map(Box::new);
        let probe = if fx.pressure() >= Pressure::Admission { SessionProbe::Queue } else { SessionProbe::Session };
        let is_reduced = pending.is_reduced && !pending.clean_start;
        let restriction = match pending.is_admitted_by_proof {
            true => TakeoverRestriction::None,
            false => client.takeover_restriction(self.settings.session_owner),
        };
        let (window, waiting) = (pending.inflight_max(), Some(WaitingConn { pending, since: client.stamp }));
        client.state = Transit::Attaching(AttachingSession {
            waiting,
            serial: 0,
            since: now,
            window,
            probe,
            awaits_rival: false,
            is_deferred: false,
            restriction,
            is_reduced,
        })
        .into_state();
        if probe == SessionProbe::Session
            && (self.sessions.outbox.should_replicate(client) || self.sessions.outbox.has_pending_release(&client.id))
        {
            return self.send_attach_request(slot, now, fx);
        }
        self.sessions.outbox.send_probe(slot, probe, &mut self.clients);
    }

    pub(super) fn send_attach_request(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        if let Some(Transit::Attaching(attaching)) = client.state.transit_mut() {
            attaching.is_deferred = !client.info.clean_start && self.sessions.outbox.paths.has_stand_in(&client.id);
            if attaching.is_deferred {
                return;
            }
        }
        let group = self.sessions.outbox.group_of(&self.clients[slot].id);
        if self.sessions.outbox.is_full(group.into()) {
            return self.give_up_attaching(slot, Reason::QuotaExceeded, fx);
        }
        let (address, will) =
            (self.clients.new_attach_address(slot, self.sessions.outbox.shard), self.acl().will_for_log(slot, now, fx));
        let (client, mut buffer) = (&self.clients[slot], Vec::new());
        let (clean_start, creates) = (client.info.clean_start, self.sessions.outbox.should_replicate(client));
        self.sessions.outbox.push_request(
            group,
            &Request::Attach(AttachRequest {
                address,
                terms: client.session_terms(&mut buffer),
                clean_start,
                creates,
                will,
            }),
        );
        self.sessions.outbox.wait_for_log(group, slot, address.serial, AfterCommit::Attach, now, &self.clients);
    }

    /// Refuses the connection that waits for the Raft log, and forgets its client.
    pub(in crate::sessions) fn give_up_attaching(&mut self, slot: u32, reason: Reason, fx: &mut impl Effects) {
        let mut client = self.sessions.remove_client(slot, &mut self.clients, &mut self.subscriptions, fx);
        claim(&self.settings, &client.id, None, fx);
        if let Some(waiting) = client.waiting_conn_mut().and_then(Option::take) {
            self.reporter().refuse_waiting(waiting, reason, fx);
        }
    }

    /// Hands the session of a client whose connection has ended back to the Raft log.
    pub(in crate::sessions) fn detach_replicated_session(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let (will, expiry) = (self.acl().will_for_log(slot, now, fx), self.clients[slot].expiry);
        if let Some(Attachment { group, handle, sent, .. }) = self.sessions.outbox.set_attachment(slot, None) {
            self.sessions
                .outbox
                .push_request(group, &Request::Session(handle, SessionUpdate::Detach { sent, expiry, will }));
        }
        self.sessions.remove_replicated_client(slot, now, &mut self.clients, &mut self.subscriptions, fx);
    }
}

impl RaftOutbox {
    /// True if a CONNECT must consult the Raft log. False for a clean session whose client id has no replicated session.
    #[inline]
    pub(in crate::sessions) fn needs_raft_log(&self, pending: &PendingConn, fx: &impl Effects) -> bool {
        pending.expiry_secs() > 0
            || fx.pressure() >= Pressure::Admission
            || self.may_have_session_or_will(&pending.info.client_id)
    }

    pub(super) fn send_probe(&mut self, slot: u32, probe: SessionProbe, clients: &mut Directory) {
        let address = clients.new_attach_address(slot, self.shard);
        self.push_probe(address, Arc::clone(&clients[slot].id), probe);
    }

    /// Answers another node's session request with "no session in memory", once the Raft log has committed this shard's
    /// requests for that session.
    pub(in crate::sessions) fn refuse_session(&mut self, client: &str, request: SessionRequest, fx: &mut impl Effects) {
        // Wait for the commit even during a Raft election, because the new connection has to wait for the election anyway.
        let may_commit = |group| self[group].is_ready() || self[group].quorum_timeout.reaches_quorum();
        let expects_commit = self.paths.has_stand_in(client)
            || self.releasing.get(client).is_some_and(|release| release.groups().any(may_commit));
        match self.releasing.get_mut(client) {
            Some(release) if expects_commit => release.requests.push(request),
            _ => request.refuse(client, fx),
        }
    }

    pub(super) fn release_claim(
        &mut self,
        group: SessionGroup,
        id: &Arc<str>,
        serial: u64,
        clients: &Directory,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        let Some(release) = self.releasing.get_mut(id) else { return };
        let is_free = release.end_wait(group, serial);
        if self.paths.has_stand_in(id) {
            return;
        }
        if is_free {
            release.requests.drain(..).for_each(|request| request.refuse(id, fx));
        }
        if release.is_over() && self.releasing.remove(id).is_some() && clients.find(id).is_none() {
            claim(settings, id, None, fx);
        }
    }
}

impl Directory {
    fn new_attach_address(&mut self, slot: u32, shard: u16) -> ConnAddress {
        debug_assert!(
            matches!(self[slot].state.transit(), Some(Transit::Attaching(_))),
            "the client awaits the answer"
        );
        let serial = self.next_serial();
        if let Some(Transit::Attaching(attaching)) = self[slot].state.transit_mut() {
            attaching.serial = serial;
        }
        ConnAddress { shard, slot, serial }
    }

    /// The state of the client in `slot`, if it waits for the Raft log's answer with this serial number.
    pub(super) fn attaching_state(&mut self, slot: u32, serial: u64) -> Option<&mut AttachingSession> {
        match self.get_mut(slot)?.state.transit_mut() {
            Some(Transit::Attaching(attaching)) if attaching.serial == serial => Some(attaching),
            _ => None,
        }
    }

    /// True if the Raft log stores the zone limits of the connection's session, or is about to get them.
    pub fn is_connection_replicated(&self, conn: ConnId) -> bool {
        self.slot_of_conn(conn).map(|slot| &self[slot]).is_some_and(|client| {
            client.is_replicated()
                || (matches!(client.state.transit(), Some(Transit::Attaching(_))) && client.expiry > 0)
        })
    }
}

impl ShardSessions {
    /// Forgets a client whose session is in the Raft log. Its id stays claimed until the Raft log has all requests so far:
    /// otherwise a CONNECT on another node could overtake its acknowledgements and its DISCONNECT.
    pub(super) fn remove_replicated_client(
        &mut self,
        slot: u32,
        now: Now,
        clients: &mut Directory,
        subscriptions: &mut Subscriptions,
        fx: &mut impl Effects,
    ) -> Client {
        let (id, serial) = (Arc::clone(&clients[slot].id), clients.next_serial());
        let group = self.outbox.group_of(&id);
        let release = self.outbox.releasing.entry(Arc::clone(&id)).or_default();
        release.asks_log = true;
        release.await_in(group, serial);
        self.outbox.wait_for_log(group, slot, serial, AfterCommit::Release(id), now, clients);
        self.remove_client(slot, clients, subscriptions, fx)
    }
}
