//! Continues with a message after its review by an external process (`review.rs`), or after its wait for routes or room.

use model::{ConnId, DropReason};
use mqtt::topic::valid_new_name;
use mqtt::{Message, MessageRef, Now, QoS, Reason};
use replica::SessionGroups;

use super::dispatch::{DispatchMetadata, Recipients};
use crate::clients::client::State;
use crate::observers::review::{PostponedPacket, UnroutedPublish};
use crate::routing::targets::{RouteCache, Targets};
use crate::sessions::PublishAnswer;
use crate::shard::events::Reporter;
use crate::{AllowedPackets, Directory, Effects, PostponedMessage, ReviewResult, Shard};

/// Maximum size of payload plus properties that fits into a packet with any topic.
const PAYLOAD_BYTES_MAX: usize = 255 << 20;

impl Shard {
    /// Continues with a message after its external review. The driver has already resumed the connection.
    pub fn on_review_done(
        &mut self,
        postponed: PostponedMessage,
        revision: ReviewResult,
        now: Now,
        fx: &mut impl Effects,
    ) {
        match postponed.packet {
            Some(packet) if self.clients.connection_awaiting_review(&postponed).is_some() => {
                let message = postponed.message;
                let routes =
                    packet.ack.qos2_packet_id().and_then(|_| self.sessions.routes_awaited_by(packet.slot, now, fx));
                let quorum = self.sessions.awaited_group(&self.clients[packet.slot], &message.view(), fx);
                match routes.or(quorum.map(|_| SessionGroups::NONE)) {
                    Some(awaited) => self.publish_when_routed(
                        Box::new(UnroutedPublish {
                            packet,
                            message,
                            revision,
                            awaited,
                            measured: SessionGroups::NONE,
                            turns: 0,
                        }),
                        now,
                        fx,
                    ),
                    None => self.resume_publish(packet, Ok(message), revision, now, fx),
                }
            }
            // The client will send this QoS 2 message again, and it must not be published twice. [MQTT-4.4.0-1]
            Some(packet) if packet.ack.qos2_packet_id().is_some() => {}
            _ => {
                self.source.will_of = Some(postponed.client);
                if let Ok(message) = self.reporter().apply_review_result(None, postponed.message, revision, fx) {
                    self.publish_rewritten(&message.view(), postponed.end, fx);
                }
                self.source.will_of = None;
            }
        }
    }

    /// Continues with a PUBLISH, unless it still has to wait for routes or because of its weight.
    pub(crate) fn publish_when_routed(&mut self, publish: Box<UnroutedPublish>, now: Now, fx: &mut impl Effects) {
        if let Some(publish) = self.sessions.await_routes(publish, now, &self.clients, fx) {
            self.resume_publish(publish.packet, Ok(publish.message), publish.revision, now, fx);
        }
    }

    /// `original` is an error if only the answer to the PUBLISH has waited.
    pub(crate) fn resume_publish(
        &mut self,
        mut packet: PostponedPacket,
        original: Result<Message, Reason>,
        revision: ReviewResult,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (PostponedPacket { conn, slot, is_dup, was_held, .. }, qos) = (packet, packet.ack.qos());
        let client = &mut self.clients[slot];
        let State::Connected { session, .. } = &mut client.state else { return };
        let ack = session.resume_publish(packet.ack, now);
        packet.ack = ack;
        if session.has_pending_acks() {
            fx.hold_back_input(conn, AllowedPackets::Messages);
        }
        (self.source.is_dup, self.source.qos) = (is_dup, qos);
        let answer = |cause| match cause {
            DropReason::Intercepted => Recipients::default().reason(qos),
            _ => Reason::ImplementationSpecific,
        };
        let reviewed =
            original.and_then(|it| self.reporter().apply_review_result(Some(slot), it, revision, fx).map_err(answer));
        match reviewed.as_ref().map(Message::view) {
            outcome if !was_held && self.hold_publish(slot, ack, outcome.as_ref().map_err(|it| **it), now, fx) => {}
            Ok(message) if self.settings.is_delayed(message.topic) => {
                self.accept_delayed_publish(slot, conn, ack, &message, now, fx)
            }
            Ok(message)
                if qos == QoS::ExactlyOnce
                    && self.refuse_before_dispatch((slot, conn), ack, &message, &mut Targets::default(), fx) => {}
            Ok(message) => self.publish_reviewed_message(packet, qos, &message, now, fx),
            Err(&reason) if reason.is_error() => self.answer_publish(slot, conn, ack, reason, None, fx),
            Err(&reason) => {
                let mark = self.sessions.publish_mark();
                self.answer_when_kept(PublishAnswer { slot, conn, ack, reason, ticket: None, mark }, now, fx);
            }
        }
        self.clients.arm_timer(slot);
        self.end_if_closing(slot, conn, now, fx);
    }

    /// Publishes a reviewed message, and answers its PUBLISH. `qos` is that of the packet, and may differ from that of the
    /// message.
    fn publish_reviewed_message(
        &mut self,
        packet: PostponedPacket,
        qos: QoS,
        message: &MessageRef<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let PostponedPacket { slot, conn, ack, .. } = packet;
        let mut cache = self.buffers.take_encode_cache();
        let stored = if message.retain {
            self.retain_published((slot, conn), ack, message, &mut cache, fx)
        } else {
            Some((None, None))
        };
        let Some((ticket, retained)) = stored else { return self.buffers.return_encode_cache(cache) };
        let (mut publisher, mut unused) = (self.clients[slot].publisher.take(), RouteCache::default());
        let routes = publisher.as_mut().map_or(&mut unused, |publisher| &mut publisher.routes);
        let mark = self.sessions.publish_mark();
        let recipients =
            self.dispatch(message, &mut cache, Some(slot), DispatchMetadata { retained, is_will: false }, routes, fx);
        if qos > QoS::AtMostOnce {
            self.answer_observed_publish(slot, ack, &recipients, ticket, mark, now, fx);
        }
        if recipients.include_publisher {
            self.deliver_to_publisher(slot, routes, message, &mut cache, fx);
        }
        if routes.trail.has_ended {
            self.end_log_ordering(slot, &mut routes.trail, now, fx);
        }
        self.targets.cache_if_large(&mut routes.targets);
        self.buffers.return_encode_cache(cache);
        self.clients[slot].publisher = publisher;
    }
}

impl Reporter<'_> {
    /// Applies an external process's decision: returns the message, or counts it as dropped. The driver passes no `client`.
    pub fn apply_review_result(
        &mut self,
        client: Option<u32>,
        message: Message,
        revision: ReviewResult,
        fx: &mut impl Effects,
    ) -> Result<Message, DropReason> {
        let reason = match revision {
            ReviewResult::Keep => return Ok(message),
            ReviewResult::Drop => DropReason::Intercepted,
            ReviewResult::Change { topic, payload, qos } => {
                let fits = topic.len() <= usize::from(u16::MAX)
                    && mqtt::tenant::is_same_owner(message.view().topic, &topic)
                    && payload.len() + message.view().properties.raw().len() <= PAYLOAD_BYTES_MAX;
                match u8::try_from(qos).ok().and_then(QoS::from_bits) {
                    Some(qos) if fits && valid_new_name(&topic, None) => {
                        return Ok(MessageRef { topic: &topic, payload: &payload, qos, ..message.view() }.to_message());
                    }
                    _ => DropReason::InvalidRevision,
                }
            }
        };
        self.record_drop(client, &message.view(), reason, fx);
        Err(reason)
    }
}

impl Directory {
    /// Returns the connection that published a message under review, if it is still connected.
    pub fn connection_awaiting_review(&self, postponed: &PostponedMessage) -> Option<ConnId> {
        postponed.packet.and_then(|packet| self.conn_with_serial(packet.slot, packet.serial))
    }
}
