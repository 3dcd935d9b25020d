//! The devices take the packets of their nodes, and report them to the history and the checks.

use broker::ConnectionEndCause;
use broker::replica::SessionGroup;
use mqtt::QoS;
use rand::RngExt;

use super::check::refusals::{self, Refusal};
use super::check::{delayed, duplicates, exclusive, expiry, matching, order, retained, wills};
use super::device::Role;
use super::history::{Audience, Connection, number_of, will_of};
use super::periods::AGREE_MS;
use super::session::Subscription;
use super::{Phase, Run};
use crate::client::{ClientEvent, Delivery};

impl Run<'_> {
    /// The device that still uses this connection.
    fn user_of(&self, attempt: u64) -> Option<usize> {
        Some(self.history.connections[&attempt].device).filter(|n| self.devices[*n].attempt() == Some(attempt))
    }

    pub(super) fn device_receives(&mut self, attempt: u64, bytes: &[u8], is_end: bool) {
        let (Some(n), now) = (self.user_of(attempt), self.world.now) else { return };
        let (mut out, mut acks) = (Vec::new(), Vec::new());
        let events = self.devices[n].client.receive(bytes, &mut out, &mut acks);
        self.send(n, out);
        for event in events {
            if !matches!(event, ClientEvent::Message(_)) {
                self.world.log(|| format!("c{n} {event:?}"));
            }
            match event {
                ClientEvent::Connected { session_present } => self.connected(n, attempt, session_present),
                ClientEvent::Subscribed { filter, is_granted } => self.subscribed(n, filter, is_granted),
                ClientEvent::Unsubscribed(filter) => {
                    self.history.counts.unsubscribed += 1;
                    self.devices[n].session.subscriptions.insert(filter, Subscription::Until(now));
                }
                ClientEvent::Acknowledged { message } => self.acknowledged(n, message),
                ClientEvent::Rejected { message } => {
                    self.devices[n].owes_announcement = matches!(self.devices[n].role, Role::Presence { .. });
                    self.refused(n, Refusal::Message(message))
                }
                ClientEvent::Message(delivery) => self.delivered(n, &delivery),
                ClientEvent::Refused(_) | ClientEvent::Disconnected(_) => {}
            }
        }
        if !acks.is_empty() && !self.devices[n].client.is_busy {
            let is_slow = self.devices[n].role == Role::Roamer && self.phase == Phase::Traffic;
            let pause = if is_slow { self.world.rng.random_range(0..30) } else { 0 };
            self.world.client_sends(attempt, acks, false, pause);
        }
        if is_end {
            self.forget_connection(n);
        }
    }

    fn connected(&mut self, n: usize, attempt: u64, is_present: bool) {
        if !is_present && self.devices[n].session.alive_at.is_some() {
            self.troubles.update(self.world);
        }
        self.locate_session(n);
        self.judge(expiry::has_right_session(self, n, is_present));
        let alive_at = self.devices[n].session.alive_at.filter(|_| !self.plan.is_quorum());
        if alive_at.is_some_and(|at| expiry::explain_end_in_memory(self, n, at).is_some()) {
            self.devices[n].client.doubt_received_ids();
        }
        let (device, connection) = (&mut self.devices[n], self.history.connection_mut(attempt));
        connection.accepted_at = Some(self.world.now);
        let (host, sent_at) = (connection.host, connection.sent_at);
        self.history.counts.resumed += u64::from(is_present);
        if !is_present {
            self.history.counts.expired_sessions += u64::from(device.session.alive_at.is_some());
            device.session = Default::default();
        }
        device.session.alive_at = Some(sent_at);
        for pending in device.client.pending.iter().filter(|pending| !pending.released) {
            self.history.messages[pending.message as usize].hosts.push(host);
        }
        if matches!(device.role, Role::Presence { .. }) {
            self.publish_many(n, 1);
        }
        self.keep_up(n);
    }

    fn subscribed(&mut self, n: usize, filter: &'static str, is_granted: bool) {
        if is_granted {
            self.devices[n].session.subscriptions.insert(filter, Subscription::Since(self.world.now));
        }
        let counts = &mut self.history.counts;
        counts.subscribed_in_faults += u64::from(is_granted && self.has_faults && self.troubles.is_impaired);
        if filter.starts_with("$exclusive/") {
            *if is_granted { &mut counts.exclusive_granted } else { &mut counts.exclusive_refused } += 1;
            self.judge(exclusive::has_one_client(self));
        } else if !is_granted {
            self.refused(n, Refusal::Subscription);
        }
    }

    fn acknowledged(&mut self, n: usize, number: u64) {
        let (device, message) = (&mut self.devices[n], &mut self.history.messages[number as usize]);
        message.acknowledged_at = Some(self.world.now);
        if message.qos == QoS::AtMostOnce {
            return;
        }
        if matches!(device.role, Role::Presence { .. }) && device.attempt() == Some(message.attempt) {
            device.announced_at = message.acknowledged_at;
        }
        device.session.alive_at = device.session.alive_at.max(Some(message.sent_at));
        self.history.counts.acknowledged += 1;
        retained::note(self, number);
        order::acknowledged(self, number);
    }

    fn delivered(&mut self, n: usize, delivery: &Delivery) {
        let Delivery { topic, payload, qos, packet_id, .. } = delivery;
        if let Some(device) = topic.strip_prefix("p/").and_then(|it| it.parse().ok()) {
            self.history.last_words.insert(device, (will_of(payload), n));
        }
        if let Some(attempt) = will_of(payload) {
            self.world.log(|| format!("c{n} gets the will of attempt {attempt} on {topic} as {packet_id}"));
            self.judge(matching::has_filter(self, n, topic));
            return wills::delivered(self, n, attempt, *packet_id);
        }
        let (number, audience) = (number_of(payload), self.devices[n].audience());
        self.world.log(|| format!("c{n} gets m{number} on {topic} with {qos:?} as {packet_id}"));
        self.judge(matching::is_wanted(self, n, number, delivery));
        self.judge(delayed::is_due(self, number));
        if !self.devices[n].session.deliveries.contains_key(&number) {
            order::delivered(self, n, number, delivery);
        }
        duplicates::delivered(self, n, number, delivery);
        let counts = &mut self.history.counts;
        counts.delivered += 1;
        counts.delivered_with_qos_0 += u64::from(*qos == QoS::AtMostOnce);
        counts.delivered_to_clean += u64::from(!self.devices[n].client.keeps_session);
        counts.delayed_messages += u64::from(audience == Some(Audience::Late));
        self.history.message_mut(payload).receivers.extend(audience);
        self.devices[n].session.debts.remove(&number);
        if audience.is_some_and(Audience::is_shared) {
            let members = self.devices.iter_mut().filter(|device| device.audience() == audience);
            members.for_each(|member| _ = member.session.debts.remove(&number));
        }
    }

    pub(super) fn connect_is_read(&mut self, attempt: u64) {
        let (is_stray, now) = (self.user_of(attempt).is_none(), self.world.now);
        let connection = self.history.connection_mut(attempt);
        connection.read_at = Some(now);
        let (device, host) = (&mut self.devices[connection.device], connection.host);
        device.stray_clean_start.note_if(is_stray && connection.is_clean, now);
        device.visits[host].note(now);
        self.note_client(host);
    }

    /// Only a connection that its client still uses counts as refused.
    pub(super) fn connection_closed(&mut self, attempt: u64, cause: ConnectionEndCause) {
        self.history.note_end(attempt, self.world.now);
        self.history.connection_mut(attempt).cause = Some(cause);
        self.world.log(|| format!("attempt {attempt} is closed: {cause:?}"));
        let host = self.history.connections[&attempt].host;
        if cause == ConnectionEndCause::Stopping && self.changes_cluster(host) && !self.world.is_departing(host) {
            // The node joins, or has heard of its removal. It gets its new identity only after the wipe.
            self.troubles.hosts[host].note_wipe(self.world.now);
        }
        if matches!(cause, ConnectionEndCause::NoQuorum | ConnectionEndCause::Refused(_)) {
            let pending = &self.devices[self.history.connections[&attempt].device].client.pending;
            pending.iter().for_each(|it| self.history.messages[it.message as usize].has_ended_connection = true);
        }
        self.history.counts.disconnects += u64::from(cause == ConnectionEndCause::Normal);
        self.history.counts.timeouts += u64::from(cause == ConnectionEndCause::KeepAlive);
        if let Some(n) = self.user_of(attempt) {
            self.history.counts.dismissed += u64::from(cause == ConnectionEndCause::NoQuorum);
            self.refused(n, Refusal::Connection(cause));
        }
    }

    fn refused(&mut self, n: usize, refusal: Refusal) {
        self.history.counts.refusals += 1;
        self.troubles.update(self.world);
        self.locate_session(n);
        self.judge(refusals::has_cause(self, n, refusal));
    }

    pub(super) fn has_devices(&self, host: usize) -> bool {
        self.devices.iter().any(|device| device.client.conn.as_ref().is_some_and(|conn| conn.host == host))
    }

    /// The node of this host works for a client.
    pub(super) fn note_client(&mut self, host: usize) {
        // A node may need a second for its election after it has gone on alone. Its clients wait for that.
        let is_on_its_own = |own: consensus::GroupReport| {
            own.voters.len() == 1 && (own.is_alone || own.role == consensus::Role::Leader)
        };
        if self.plan.is_pair
            && self.world.metrics(host, SessionGroup::UNDIVIDED).is_some_and(|own| is_on_its_own(own.group))
        {
            self.history.forks.note_service(host);
        }
    }

    /// The latest connection of a device.
    pub(super) fn connection_of(&self, n: usize) -> &Connection {
        &self.history.connections[self.devices[n].attempts.last().expect("the device has connected")]
    }

    pub(super) fn is_replicated(&self, n: usize) -> bool {
        self.plan.is_quorum() && self.devices[n].client.keeps_session
    }

    pub(super) fn locate_sessions(&mut self) {
        (0..self.devices.len()).for_each(|n| self.locate_session(n));
    }

    /// Stops and evacuations move a session in memory without its client, so the run has to look for it in the shards.
    fn locate_session(&mut self, n: usize) {
        let (device, now, troubles) = (&mut self.devices[n], self.world.now, &self.troubles.hosts);
        device.client.conn.iter().for_each(|conn| device.visits[conn.host].note(now));
        if self.plan.is_quorum() {
            return;
        }
        for (host, visits) in self.world.hosts.iter().zip(&mut device.visits) {
            let mut workers = host.process.iter().flat_map(|process| &process.workers);
            visits.note_if(workers.any(|it| it.shard.directory().client(&device.client.id).is_some()), now);
        }
        let hosts: Vec<_> = device.hosts_during(now.saturating_sub(AGREE_MS), now).collect();
        let is_out_of_touch = |a: &usize| {
            let own = &troubles[*a];
            hosts.iter().any(|b| own.apart[*b].is_recent(now)) || own.lost.is_recent(now)
        };
        device.second_session.note_if(hosts.len() > 1 && hosts.iter().any(is_out_of_touch), now);
    }
}
