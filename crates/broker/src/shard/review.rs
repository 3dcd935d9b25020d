//! Messages that wait for a review by an external process, see [`crate::ObserverEffects::review`]. A delayed message is reviewed when it is
//! due.

use model::ConnId;
use model::will_time::ConnectionEnd;
use mqtt::session::AckTicket;
use mqtt::{MessageRef, Now};
use replica::SessionGroups;

use crate::clients::client::State;
use crate::observers::review::{PostponedPacket, UnroutedPublish};
use crate::routing::targets::Targets;
use crate::{Effects, EventKind, OwnedProfile, PostponedMessage, Profile, ReviewResult, Shard};

impl Shard {
    /// False if no observer can want an external process to check this message before it is published.
    pub fn is_reviewable(&self, message: &MessageRef<'_>) -> bool {
        self.subscriptions.wants_event(EventKind::Publishing) && !self.settings.is_delayed(message.topic)
    }

    /// Returns true if the message of a PUBLISH now waits for a review by an external process.
    #[cold]
    #[inline(never)]
    pub(super) fn submit_publish_for_review(
        &mut self,
        slot: u32,
        conn: ConnId,
        ack: AckTicket,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) -> bool {
        let client = &self.clients[slot];
        let packet =
            PostponedPacket { conn, slot, serial: client.serial, ack, is_dup: self.source.is_dup, was_held: false };
        let is_postponed = self.submit_for_review(Profile(client), Some(packet), None, message, fx);
        if is_postponed && let State::Connected { session, .. } = &mut self.clients[slot].state {
            // The session may be stored or handed off during the external check. A resent PUBLISH must then count as new.
            session.forget_publish(ack);
        }
        is_postponed
    }

    /// Returns true if a message now waits for routes (QoS 2) or because of its weight. It then continues like a reviewed message.
    #[inline(never)]
    pub(super) fn postpone_until_routed(
        &mut self,
        slot: u32,
        ack: AckTicket,
        message: &MessageRef<'_>,
        targets: &mut Targets,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let awaited = ack.qos2_packet_id().and_then(|_| self.sessions.routes_awaited_by(slot, now, fx));
        if awaited.is_none()
            && self.sessions.awaited_group(&self.clients[slot], message, fx).is_none()
            && !self.sessions.delays_broadcast(message.topic, targets, &self.subscriptions, &mut self.targets, fx)
        {
            return false;
        }
        let client = &mut self.clients[slot];
        let State::Connected { conn, session } = &mut client.state else { return false };
        session.forget_publish(ack);
        let packet = PostponedPacket {
            conn: *conn,
            slot,
            serial: client.serial,
            ack,
            is_dup: self.source.is_dup,
            was_held: false,
        };
        let (message, awaited) = (message.to_message(), awaited.unwrap_or(SessionGroups::NONE));
        let publish = UnroutedPublish {
            packet,
            message,
            revision: ReviewResult::Keep,
            awaited,
            measured: SessionGroups::NONE,
            turns: 0,
        };
        self.sessions.await_routes(Box::new(publish), now, &self.clients, fx).is_none()
    }

    pub(super) fn submit_for_review(
        &self,
        client: Profile<'_>,
        packet: Option<PostponedPacket>,
        end: Option<ConnectionEnd>,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) -> bool {
        let postponed = || PostponedMessage {
            message: message.to_message(),
            client: OwnedProfile::from_client(client.0),
            packet,
            end,
        };
        self.is_reviewable(message) && fx.review(client, message, postponed)
    }

    /// Reports a message that is published without its external review, because it cannot wait.
    pub(crate) fn skip_review(&self, message: &MessageRef<'_>, fx: &mut impl Effects) {
        if self.is_reviewable(message) {
            fx.review_skipped(self.source.will_client_of(message), message);
        }
    }
}
