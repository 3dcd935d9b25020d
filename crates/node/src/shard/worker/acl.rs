//! ACL checks by back ends. A packet waits for the answer, and so do later packets of the same client. Other clients are not
//! delayed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use auth::{AclRequest, Authorizer, ClientProfile};
use broker::access::{AclAnswer, AclFailure, Operation, Verdict};
use control::lifecycle::LifecyclePhase;
use mqtt::Frame;

use super::*;
use crate::shard::message::{AclAnswers, ShardCommand};

/// The state of a client whose ACL is checked by back ends.
pub(super) struct BackendAclClient {
    pub profile: Arc<ClientProfile>,
    awaited: Option<AwaitedAclRequest>,
}

impl BackendAclClient {
    /// Replaces the client's profile with one for the address `peer`.
    pub fn renew_profile(&mut self, peer: std::net::SocketAddr) {
        self.profile = Arc::new(ClientProfile { peer, ..(*self.profile).clone() });
    }
}

/// An ACL request that a packet waits for.
struct AwaitedAclRequest {
    query: u64,
    /// True if the packet is a QoS 1 or 2 PUBLISH, which must not be acknowledged and dropped just because a back end has
    /// failed.
    is_message: bool,
    version: Version,
}

impl Worker {
    /// Stores the profile of a client that has logged in, for later ACL requests.
    pub(super) fn remember_profile(&mut self, at: u32, profile: Arc<ClientProfile>) {
        self.asked_clients.insert(at, BackendAclClient { profile, awaited: None });
    }

    /// Returns whether a packet has to wait for ACL back ends, and sends them the request if needed.
    pub(super) fn awaits_acl(&mut self, at: u32, version: Version, frame: &Frame<'_>, now: Now) -> bool {
        if self.asked_clients.get(&at).is_some_and(|client| client.awaited.is_some())
            || self.shard.awaits_will(ConnId(at))
        {
            return true;
        }
        let packet = Packet::decode_from_client(version, frame);
        let wanted = match &packet {
            Ok(packet) => self.shard.acl().missing_verdicts(ConnId(at), packet, now),
            Err(_) => {
                let Some(control) = self.decode_gateway_control(at, frame) else { return false };
                self.shard.acl().missing_gateway_verdicts(ConnId(at), &control, now)
            }
        };
        if wanted.is_empty() {
            return false;
        }
        let is_message = matches!(&packet, Ok(Packet::Publish(publish)) if publish.qos > mqtt::QoS::AtMostOnce);
        let query = self.request_acl(at, wanted);
        if let Some(client) = self.asked_clients.get_mut(&at) {
            client.awaited = query.map(|query| AwaitedAclRequest { query, is_message, version });
        }
        // An external hook may check this message after the ACL does. From now on a new connection of the same client must
        // wait, because its session takeover would discard the message.
        if frame.kind == kind::PUBLISH
            && self.effects.observers.selection.wants_event_kind(broker::EventKind::Publishing)
        {
            self.effects.reviews.conns.entry(at).or_default();
        }
        true
    }

    /// Sends an ACL request to the back ends. Returns the id of the request.
    fn request_acl(&mut self, at: u32, wanted: Vec<(Operation, String)>) -> Option<u64> {
        let asked = self.build_acl_request(at, wanted)?;
        self.login_checks += 1;
        let (query, home) = (self.login_checks, self.effects.siblings[self.number].sender.clone());
        let done = move |answers| {
            let answered = AclAnswers { connection: at, query, answers };
            home.send(ShardMessage::AclAnswered(Box::new(answered)));
        };
        self.shared.access_control.request_acl(asked, done);
        Some(query)
    }

    /// Handles the answers of ACL back ends, and reads again the packet that has waited for them.
    pub(super) fn handle_acl_answers(&mut self, answered: AclAnswers, now: Now) {
        let AclAnswers { connection: at, query, answers } = answered;
        // The slot may belong to another connection by now.
        let Some(client) = self.asked_clients.get_mut(&at) else { return };
        let Some(awaited) = client.awaited.take_if(|awaited| awaited.query == query) else { return };
        let is_undecided = |answer: &AclAnswer| match answer.failure {
            // Before MQTT 5.0, the denial by a later source would be an ordinary acknowledgement.
            Some(AclFailure::Skipped) => answer.verdict == Verdict::Deny && awaited.version != Version::V5,
            failure => failure.is_some(),
        };
        if awaited.is_message && answers.iter().any(is_undecided) {
            // A back end has failed, so disconnect the client. It sends the message again when it reconnects.
            self.shard.handle_malformed_packet(ConnId(at), Reason::ServerBusy, now, &mut self.effects);
            return;
        }
        self.shard.acl().on_verdicts(ConnId(at), answers);
        self.end_acl_wait(at, now);
    }

    /// Switches to the current authentication and ACL sources. Answers of the old sources are not used for later packets.
    pub(super) fn reload_access_sources(&mut self) {
        self.sources = self.shared.access_control.sources();
        self.shard.set_access(Box::new(Authorizer::new(self.sources.clone())));
        self.is_acl_new_for_replica = true;
        let open: Vec<u32> = self.conns.iter().filter(|(_, conn)| conn.is_open()).map(|(at, _)| at as u32).collect();
        for &at in &open {
            if self.asked_clients.get_mut(&at).and_then(|client| client.awaited.take()).is_some() {
                self.end_acl_wait(at, self.shared.clock.now());
            }
        }
    }

    /// Checks the subscriptions of some clients against the ACL, and schedules the remaining clients for the next loop
    /// iteration.
    pub(super) fn recheck_acl(&mut self, now: Now) {
        self.is_acl_new_for_replica = true;
        if self.shard.recheck_subscriptions(now, &mut self.effects) {
            self.effects.siblings[self.number].tell(ShardCommand::RecheckAcl);
        }
    }

    /// Gives the replica the ACL for absent sessions. An incomplete ACL would keep readable messages out of their queues,
    /// so that of a node that starts or joins is not used.
    #[cold]
    pub(super) fn give_acl_to_replica(&mut self) {
        let has_started = self.shared.service.read().phase() != LifecyclePhase::Starting;
        let Some(host) = self.host.as_mut().filter(|_| has_started) else { return };
        let (sources, is_joining) = (self.sources.clone(), self.shared.is_closed.clone());
        host.driver.set_read_rule_source(Arc::new(move |who| {
            if is_joining.load(Ordering::Acquire) { None } else { sources.read_rules(who) }
        }));
        self.is_acl_new_for_replica = false;
    }

    /// Builds an ACL request. Creates the client's profile if the client connected before the back end was loaded.
    fn build_acl_request(&mut self, at: u32, wanted: Vec<(Operation, String)>) -> Option<AclRequest> {
        let listener = &self.conns.get(at as usize)?.listener;
        let (zone, listener_port) = (listener.zone.clone(), listener.address.port());
        if !self.asked_clients.contains_key(&at) {
            let client = self.shard.directory().client_info_at(ConnId(at))?;
            let id = self.shard.directory().client_identity_at(ConnId(at))?.client_id.to_owned();
            let profile = ClientProfile {
                listener_port,
                gateway: client.protocol.gateway,
                zone: zone.name.clone(),
                placeholders: zone.placeholders,
                attributes: client.attributes().clone(),
                has_unproved_username: client.grant.as_ref().is_some_and(|grant| grant.has_unproved_username),
                mountpoint: Some(mqtt::tenant::device_name(&client.mountpoint).to_owned())
                    .filter(|mount| !mount.is_empty()),
                ..ClientProfile::new(id, client.username, client.peer)
            };
            self.remember_profile(at, Arc::new(profile));
        }
        Some(AclRequest { client: self.asked_clients.get(&at)?.profile.clone(), zone, wanted })
    }

    fn end_acl_wait(&mut self, at: u32, now: Now) {
        if self.effects.reviews.conns.contains_key(&at) {
            let is_lost = self.end_review_wait(at);
            self.resume_reading_after_review(at, is_lost, now);
        } else {
            self.queue_deferred_input(at);
        }
    }

    pub(super) fn queue_deferred_input(&mut self, at: u32) {
        if let Some(conn) = self.conns.get_mut(at as usize) {
            conn.input_deferred = true;
            if !std::mem::replace(&mut conn.in_read_queue, true) {
                self.read_queue.push(at);
            }
        }
    }
}
