//! A *burst* is a sequence of consecutive messages from one client to one topic. All subscribers get all of them, and every
//! decision for the first message also applies to the others.

use model::access::Operation;
use model::routing::frame::{self, Frame, FrameHeader, FrameRecipients, PublicationId};
use model::routing::subscription::Target;
use model::{Destination, DropReason};
use mqtt::session::{AcceptedPublish, Burst, BurstLimits, EncodeCache, Topic, packet_bytes_max};
use mqtt::{MessageRef, QoS};
use smallvec::SmallVec;

use super::deliver::{MessageOrigin, OUTPUT_HIGH_BYTES};
use super::dispatch::{DispatchMetadata, Recipients};
use crate::clients::client::State;
use crate::routing::targets::{RouteCache, Targets};
use crate::sessions::BurstDelivery;
use crate::{Effects, EventKind, PacketInput, Pressure, Shard};

/// Maximum number of deliveries for one burst, so that other clients are served too.
const DELIVERIES_MAX: usize = 50_000;
impl Shard {
    /// Returns a PUBLISH of QoS 0 or 1 and the packets after it as a burst, if they can be handled together. `message` has the topic with
    /// its mountpoint. `targets` is updated to the subscribers of that topic.
    pub(super) fn detect_burst<'a>(
        &mut self,
        slot: u32,
        published: &'a AcceptedPublish<'_>,
        message: &MessageRef<'_>,
        input: PacketInput<'a>,
        RouteCache { targets, trail, .. }: &mut RouteCache,
        fx: &impl Effects,
    ) -> Option<Burst<'a>> {
        if published.retain {
            return None;
        }
        let Topic::Packet(text) = &published.topic else { return None };
        let is_plain = published.properties.is_empty()
            && published.expiry.is_none()
            && (!text.starts_with('$') || mqtt::tenant::is_reserved(text));
        let client = &self.clients[slot];
        let is_short = fx.pressure() >= Pressure::Shed || !fx.accepts_client_messages();
        let is_replaced = !std::ptr::eq(message.payload, published.payload);
        if !is_plain || is_replaced || client.zone.has_routing_quota() || is_short {
            return None;
        }
        let is_answered = published.qos > QoS::AtMostOnce;
        let State::Connected { session, .. } = &client.state else { return None };
        let is_behind_others = is_answered && session.has_pending_acks();
        let topic = message.topic;
        self.targets.look_up_targets(targets, topic, &self.subscriptions, fx);
        // Handle the messages one by one if observers watch them: an observed client on any node may get them, and the
        // messages of a burst would all have the same timestamp.
        if targets.is_observed || self.subscriptions.wants_event(EventKind::AclChecked) {
            return None;
        }
        let mut count_max = DELIVERIES_MAX / (targets.own.len() + targets.groups.len()).max(1);
        if targets.has_log() {
            count_max = count_max.min(self.sessions.burst_capacity(slot, message, targets, trail, &self.clients)?);
        } else if is_behind_others {
            // Acknowledgements are sent in order, and only those that wait for the Raft log can queue up behind others.
            return None;
        }
        if is_answered && targets.unreachable_nodes().next().is_some() {
            return None;
        }
        // Handle the messages one by one if the publisher subscribes to them itself: each must follow its own
        // acknowledgement, or alternate with the deliveries to shared group members.
        if (is_answered || !targets.groups.is_empty()) && targets.own.iter().any(|t| t.is_session(slot)) {
            return None;
        }
        let client = &self.clients[slot];
        let is_forwarded = targets.has_log() || !targets.destinations.is_empty();
        let limits = BurstLimits { packet_bytes_max: packet_bytes_max(&client.zone), count_max, is_forwarded };
        let burst = Burst::scan(text, published.qos, client.info.version, input.bytes, limits);
        (burst.count() > 1).then_some(burst)
    }

    /// Gives a burst to all subscribers of its topic except the Raft log. `first` is its first message, from which the
    /// others differ only in the payload.
    pub(super) fn publish_burst(
        &mut self,
        from: u32,
        burst: &Burst<'_>,
        first: &MessageRef<'_>,
        cache: &mut EncodeCache,
        routes: &mut RouteCache,
        fx: &mut impl Effects,
    ) -> Recipients {
        let count = burst.count() as u64;
        // The first message has already been counted.
        let others = count - 1;
        self.permissions.count_allowed(&self.clients[from], Operation::PUBLISH, others, &mut self.stats);
        self.reporter().count_published(from, first.qos, others);
        self.clients[from].info.counts.packets_in += others;
        self.stats.packets_received += others;
        self.stats.packets_publish_received += others;
        let mut recipients = Recipients::default();
        let targets = &mut routes.targets;
        if targets.is_empty() {
            self.reporter().record_drops(Some(from), burst.count(), DropReason::NoSubscribers, fx);
            return recipients;
        }
        if !targets.groups.is_empty() {
            // Dispatch the messages one by one, as the members of a shared group take turns.
            for payload in burst.payloads() {
                cache.begin_burst_message(payload);
                let message = MessageRef { payload, ..*first };
                recipients = self.dispatch_to(&message, cache, Some(from), DispatchMetadata::default(), routes, fx);
            }
            return recipients;
        }
        recipients.count = targets.own.len() + targets.destinations.len();
        let publication = self.publications.reserve_ids(count);
        self.deliver_burst(burst, (publication, first), Some(from), cache, targets, fx);
        let destinations =
            targets.destinations_for(|| self.sessions.skips_qos0_routes(first, false, &self.subscriptions));
        self.forward_burst(burst, (publication, first), destinations, fx);
        recipients
    }

    /// Takes a burst from another destination. See [`Shard::handle_forwarded`].
    pub(super) fn on_forwarded_burst(
        &mut self,
        from: Destination,
        frame: &Frame<'_>,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) {
        let is_plain = !message.retain && message.expiry.is_none() && message.properties.raw().is_empty();
        let read = if from.is_peer() { Burst::decode } else { Burst::decode_trusted };
        let Some(burst) =
            read(message.topic, message.qos, message.payload).filter(|_| is_plain && !frame.has_selected_members())
        else {
            self.stats.frames_bad += 1;
            return;
        };
        let first = frame.head.publication;
        self.publications.record_arrival(nth_publication_id(first, burst.count() - 1), fx.epoch().0 / 1000);
        let mut routes = self.targets.relayed.take().unwrap_or_default();
        let mut cache = self.buffers.take_encode_cache();
        self.targets.look_up_targets(&mut routes.targets, message.topic, &self.subscriptions, fx);
        if routes.targets.is_observed && self.clients.is_watched(None, Some(message), &self.subscriptions) {
            burst.payloads().for_each(|payload| {
                self.clients.report_arrived(from, &MessageRef { payload, ..*message }, &self.subscriptions, fx)
            });
        }
        self.deliver_burst(&burst, (first, message), None, &mut cache, &mut routes.targets, fx);
        if from.is_peer() {
            let all = routes
                .targets
                .destinations_for(|| self.sessions.skips_qos0_routes(message, false, &self.subscriptions));
            let siblings: SmallVec<Destination, 8> =
                all.iter().copied().filter(|destination| !destination.is_peer()).collect();
            self.forward_burst(&burst, (first, message), &siblings, fx);
        }
        self.targets.relayed = Some(routes);
        self.buffers.return_encode_cache(cache);
    }

    /// Delivers a burst to the sessions of this shard: as a whole where that is possible, else message by message.
    fn deliver_burst(
        &mut self,
        burst: &Burst<'_>,
        first: (PublicationId, &MessageRef<'_>),
        from: Option<u32>,
        cache: &mut EncodeCache,
        targets: &mut Targets,
        fx: &mut impl Effects,
    ) {
        // A client with two matching subscriptions must get both copies of a message before the next message.
        let may_be_whole = !targets.has_duplicate_session();
        cache.begin_burst();
        cache.expect_receivers(targets.own.len());
        let mut single = std::mem::take(&mut self.buffers.single);
        single.clear();
        let is_observed = targets.is_observed;
        for target in &targets.own {
            let is_whole = may_be_whole
                && !(target.options().no_local && self.clients.is_own_message(target.session(), first.1, from))
                && !(is_observed
                    && self.clients.is_watched(Some(target.session()), Some(first.1), &self.subscriptions))
                && self.deliver_whole_burst(*target, burst, first.1, cache, fx);
            if !is_whole {
                single.push(*target);
            }
        }
        let count = if single.is_empty() { 0 } else { burst.count() };
        for (n, payload) in burst.payloads().take(count).enumerate() {
            let message = MessageRef { payload, ..*first.1 };
            cache.begin_burst_message(payload);
            let origin = MessageOrigin {
                publication: nth_publication_id(first.0, n),
                from,
                is_observed: targets.is_observed,
                is_ordered: false,
            };
            for target in &single {
                self.deliver(*target, &message, cache, origin, fx);
            }
        }
        self.buffers.single = single;
    }

    /// Sends a burst to other destinations, in one frame each.
    fn forward_burst(
        &mut self,
        burst: &Burst<'_>,
        (publication, message): (PublicationId, &MessageRef<'_>),
        destinations: &[Destination],
        fx: &mut impl Effects,
    ) {
        let destinations = destinations.iter().filter(|destination| !destination.is_log());
        if destinations.clone().next().is_none() {
            return;
        }
        let head = FrameHeader {
            publication,
            reach: FrameRecipients::Everyone,
            retained: None,
            is_burst: true,
            is_ordered: false,
        };
        let mut bytes = std::mem::take(&mut self.buffers.frame);
        frame::write_header(&mut bytes, head);
        // The payload is the last part of an encoded message, so the burst can directly follow the encoded header.
        message.encode_head(&mut bytes);
        let packets = burst.write(message.topic, &mut bytes);
        for destination in destinations.clone() {
            self.send_frame(*destination, [&bytes, packets], fx);
        }
        self.buffers.frame = bytes;
        let peers = destinations.filter(|destination| destination.is_peer()).count();
        self.stats.messages_forward += (peers * (burst.count() - 1)) as u64;
    }

    /// Puts a burst into the output of a client as a whole, or drops it if the ACL denies it. Returns false if neither is
    /// possible; nothing has changed then.
    fn deliver_whole_burst(
        &mut self,
        target: Target,
        burst: &Burst<'_>,
        first: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) -> bool {
        let options = target.options();
        let Some(client) = self.clients.get_mut(target.session()) else { return false };
        match self.sessions.burst_delivery(target, client, first.qos) {
            BurstDelivery::Direct => {}
            BurstDelivery::OneByOne => return false,
            BurstDelivery::ThroughLog => return true,
        }
        let is_plain = (first.qos == QoS::AtMostOnce || options.qos == 0)
            && options.identifier == 0
            && !client.zone.upgrade_qos
            && !client.mailbox.may_need_to_queue_qos0();
        if !is_plain {
            return false;
        }
        if self.permissions.denies_delivery(client, &self.subscriptions, first.topic, 0, fx.epoch()) {
            if self.subscriptions.assignments.has_session(target.session()) {
                return false;
            }
            self.reporter().record_drops(Some(target.session()), burst.count(), DropReason::DeliveryNotAuthorized, fx);
            return true;
        }
        let State::Connected { conn, session } = &mut client.state else { return false };
        let out = fx.out(*conn);
        let is_slow = out.len() + burst.total_bytes() > OUTPUT_HIGH_BYTES;
        if is_slow || !session.deliver_burst(burst, first.topic, cache, out) {
            return false;
        }
        let count = burst.count() as u64;
        client.info.counts.count_sent_qos0(count);
        self.reporter().count_qos0_deliveries(count);
        true
    }
}

/// The publication id of the n-th message of a burst.
fn nth_publication_id(first: PublicationId, n: usize) -> PublicationId {
    PublicationId(first.0.wrapping_add(n as u64))
}
