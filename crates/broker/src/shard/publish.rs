//! PUBLISH of a client, and messages that the node itself publishes: permission, limits, retained and delayed messages, and
//! the answer. `dispatch.rs` gives the message to its subscribers.

use cluster::Stamp;
use config::DenyAction;
use model::access::{Operation, Verdict};
use model::delayed;
use model::will_time::ConnectionEnd;
use model::{ConnId, DropReason};
use mqtt::session::{AcceptedPublish, AckTicket, EncodeCache};
use mqtt::{Message, MessageRef, Now, QoS, Reason};

use super::deliver::MessageOrigin;
use super::dispatch::{DispatchMetadata, ObserverOutcome};
use super::retained_wills::will_stamp;
use crate::clients::client::{PublisherCache, State};
use crate::routing::lookup::ShardTargetCache;
use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::RouteCache;
use crate::sessions::PublishAnswer;
use crate::shard::events::Reporter;
use crate::{
    Completion, Directory, Effects, Event, EventKind, InvalidRewrite, PacketInput, Pressure, Profile, RetainedWait,
    Rewritten, Shard, Ticket,
};

impl Shard {
    /// Publishes the message of a client. Returns the number of input bytes after the packet that were handled in the same
    /// burst.
    #[inline(always)]
    pub(super) fn publish_from_client(
        &mut self,
        slot: u32,
        conn: ConnId,
        published: &AcceptedPublish<'_>,
        input: PacketInput<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        if published.ticket.qos() == QoS::ExactlyOnce && self.answer_if_qos2_duplicate(slot, published, now, fx) {
            return 0;
        }
        self.reporter().count_published(slot, published.qos, 1);
        if let Err(reason) = self.admit_publish(slot, conn, published, now, fx) {
            self.record_refused_publish(slot, published, reason, fx);
            return 0;
        }
        let client = &mut self.clients[slot];
        let (mut publisher, client) = match client.publisher.take() {
            Some(publisher) => (publisher, &*client),
            None => (self.new_publisher_cache(slot, fx), &self.clients[slot]),
        };
        let PublisherCache { client_id, routes } = &mut *publisher;
        let mut mounted = String::new();
        let topic = match client.mountpoint() {
            "" => &*published.topic,
            mount => {
                mounted = std::mem::take(&mut self.buffers.topic);
                mounted.clear();
                mounted.push_str(mount);
                mounted.push_str(&published.topic);
                &mounted
            }
        };
        let original = published.message(topic, client_id.as_bytes(), fx.epoch());
        let mut used = 0;
        'publish: {
            let (replacement, replaced);
            let mut message = &original;
            if topic.len() > usize::from(u16::MAX)
                || ((self.subscriptions.wants_event(EventKind::Publishing)
                    | self.subscriptions.wants_event(EventKind::Judged))
                    && self.targets.is_observed(topic, routes, &self.subscriptions, fx))
            {
                match self.rewrite_and_report(slot, conn, published.ticket, &original, fx) {
                    Ok(None) => {}
                    Err(InvalidRewrite) => break 'publish,
                    Ok(Some(other)) => {
                        replacement = other;
                        replaced = replacement_view(&replacement, &original);
                        message = &replaced;
                    }
                }
                if self.submit_publish_for_review(slot, conn, published.ticket, message, fx) {
                    break 'publish;
                }
            }
            if self.settings.is_delayed(message.topic) {
                if !self.hold_publish(slot, published.ticket, Ok(message), now, fx) {
                    self.accept_delayed_publish(slot, conn, published.ticket, message, now, fx);
                }
                break 'publish;
            }
            let (ack, targets) = (published.ticket, &mut routes.targets);
            let is_held = match ack.qos() {
                QoS::AtMostOnce => false,
                QoS::AtLeastOnce => {
                    self.sessions.may_postpone()
                        && (self.postpone_until_routed(slot, ack, message, targets, now, fx)
                            || self.hold_publish(slot, ack, Ok(message), now, fx))
                }
                QoS::ExactlyOnce if !self.sessions.may_hold_qos2(slot, &self.clients) => false,
                QoS::ExactlyOnce => {
                    self.postpone_until_routed(slot, ack, message, targets, now, fx)
                        || self.hold_publish(slot, ack, Ok(message), now, fx)
                        || self.refuse_before_dispatch((slot, conn), ack, message, targets, fx)
                }
            };
            if !is_held {
                used = self.publish_now(slot, conn, published, message, input, routes, now, fx);
            }
        }
        if !mounted.is_empty() {
            self.buffers.topic = mounted;
        }
        self.clients[slot].publisher = Some(publisher);
        used
    }

    #[cold]
    fn new_publisher_cache(&mut self, slot: u32, fx: &impl Effects) -> Box<PublisherCache> {
        if self.clients[slot].info.listener.gateway.is_some() {
            self.gateways.add_publisher(slot, &mut self.clients);
        }
        let trail = self.sessions.new_trail(&self.clients[slot].id, fx);
        let routes = RouteCache { token: self.rng.next_u64(), trail, ..RouteCache::default() };
        Box::new(PublisherCache { client_id: self.clients[slot].acting_id().clone(), routes })
    }

    /// Accepts a message if the ACL allows it, there is memory, and the client's quota is not used up. Otherwise the client
    /// gets the refusal here.
    #[inline(always)]
    fn admit_publish(
        &mut self,
        slot: u32,
        conn: ConnId,
        published: &AcceptedPublish<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) -> Result<(), DropReason> {
        let operation = Operation::Publish { qos: published.qos, retain: published.retain };
        if self.acl().authorize(slot, operation, &published.topic, now, fx) == Verdict::Deny {
            let client = Profile(&self.clients[slot]);
            fx.report_event(Event::Denied { client, operation, topic: &published.topic });
            if !self.clients.disconnect_unauthorized(slot, published.ticket, (operation, &published.topic), fx) {
                self.answer_early(slot, conn, published.ticket, Reason::NotAuthorized, fx);
            }
            return Err(DropReason::NotAuthorized);
        }
        if self.refuse_if_memory_short(slot, conn, published, fx) {
            return Err(DropReason::MemoryShort);
        }
        if let Some(reason) = self.source.recording.refusal {
            match self.clients[slot].info.version.is_v5() {
                true => self.answer_early(slot, conn, published.ticket, Reason::QuotaExceeded, fx),
                false => self.clients.refuse_publish(slot, conn, published.ticket, fx),
            }
            return Err(reason);
        }
        if self.clients[slot].zone.has_routing_quota() && !fx.try_consume_quota(conn) {
            self.answer_early(slot, conn, published.ticket, Reason::QuotaExceeded, fx);
            return Err(DropReason::Quota);
        }
        Ok(())
    }

    /// Rewrites the topic of a message, and reports [`Event::Publishing`]. Refuses a message whose topic becomes invalid.
    #[cold]
    #[inline(never)]
    fn rewrite_and_report(
        &mut self,
        slot: u32,
        conn: ConnId,
        ack: AckTicket,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) -> Rewritten<Message> {
        // The mountpoint may make the topic longer than any packet can hold.
        let is_valid = (1..=usize::from(u16::MAX)).contains(&message.topic.len());
        let client = Profile(&self.clients[slot]);
        let Some(new) = self.subscriptions.rewritten_message(Some(client), message, fx).ok().filter(|_| is_valid)
        else {
            self.reporter().record_drop(Some(slot), message, DropReason::InvalidTopic, fx);
            self.answer_early(slot, conn, ack, Reason::TopicNameInvalid, fx);
            return Err(InvalidRewrite);
        };
        let rewritten = &new.as_ref().map_or(*message, Message::view);
        fx.report_event(Event::Publishing { client, message: rewritten });
        self.acl().report_verdict(slot, message.topic, rewritten, Verdict::Allow, fx);
        Ok(new)
    }

    /// Retains a message, delivers it to its subscribers, and answers the client. Returns the number of input bytes after
    /// the packet that were handled in the same burst.
    #[inline(always)]
    #[allow(clippy::too_many_arguments, reason = "a client, its packet, and the message in it")]
    fn publish_now(
        &mut self,
        slot: u32,
        conn: ConnId,
        published: &AcceptedPublish<'_>,
        message: &MessageRef<'_>,
        input: PacketInput<'_>,
        routes: &mut RouteCache,
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        let mut cache = self.buffers.take_encode_cache();
        let stored = if !message.retain {
            Some((None, None))
        } else if self.sessions.awaited_group(&self.clients[slot], message, fx).is_some()
            && self.settings.retains
            && self.postpone_until_routed(slot, published.ticket, message, &mut routes.targets, now, fx)
        {
            None
        } else {
            self.retain_published((slot, conn), published.ticket, message, &mut cache, fx)
        };
        let Some((ticket, retained)) = stored else {
            self.buffers.return_encode_cache(cache);
            return 0;
        };
        let is_alone = input.packet == input.bytes.len() || published.qos > QoS::AtLeastOnce;
        let burst = if is_alone { None } else { self.detect_burst(slot, published, message, input, routes, fx) };
        let mark = self.sessions.publish_mark();
        let recipients = match &burst {
            Some(burst) => self.publish_burst(slot, burst, message, &mut cache, routes, fx),
            None => self.dispatch_inline(
                message,
                &mut cache,
                Some(slot),
                DispatchMetadata { retained, is_will: false },
                routes,
                fx,
            ),
        };
        if published.ticket.qos() > QoS::AtMostOnce {
            let (ack, reason) = (published.ticket, recipients.reason(message.qos));
            let answer = PublishAnswer { slot, conn, ack, reason, ticket, mark };
            if recipients.observed == ObserverOutcome::Done {
                self.answer_dispatched(answer, message, burst.as_ref(), routes, now, fx);
            } else {
                self.answer_observed_publish(slot, ack, &recipients, ticket, mark, now, fx);
            }
        }
        // The client gets its own message after the answer.
        if recipients.include_publisher {
            self.deliver_to_publisher(slot, routes, message, &mut cache, fx);
        }
        if routes.trail.has_ended {
            self.end_log_ordering(slot, &mut routes.trail, now, fx);
        }
        self.targets.cache_if_large(&mut routes.targets);
        self.buffers.return_encode_cache(cache);
        burst.map_or(0, |burst| burst.total_bytes() - input.packet)
    }

    /// Delivers a message to the client that has published it.
    #[inline(never)]
    pub(super) fn deliver_to_publisher(
        &mut self,
        slot: u32,
        RouteCache { targets, trail, .. }: &RouteCache,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) {
        let origin = MessageOrigin {
            publication: self.publications.last_id(),
            from: Some(slot),
            is_observed: targets.is_observed,
            is_ordered: trail.is_last_ordered,
        };
        for target in targets.own.iter().filter(|t| t.is_session(slot)) {
            self.deliver(*target, message, cache, origin, fx);
        }
    }

    /// Publishes a message that does not come from a client's connection: `$SYS`, an operator's or a delayed message. The
    /// message is retained if it has the retain flag.
    pub fn publish_local(&mut self, message: &MessageRef<'_>, fx: &mut impl Effects) {
        self.publish_from_node(message, None, fx);
    }

    /// Publishes a message that the node itself creates. `end` is the end of the connection, and is set only for a will.
    pub(crate) fn publish_from_node(
        &mut self,
        message: &MessageRef<'_>,
        end: Option<ConnectionEnd>,
        fx: &mut impl Effects,
    ) {
        let will_of = self.source.will_client_of(message);
        let Ok(new) = self.subscriptions.rewritten_message(will_of, message, fx) else {
            return self.reporter().record_drop(None, message, DropReason::InvalidTopic, fx);
        };
        let message = &new.as_ref().map_or(*message, Message::view);
        if !will_of.is_some_and(|client| self.submit_for_review(client, None, end, message, fx)) {
            self.skip_review(message, fx);
            self.publish_rewritten(message, end, fx);
        }
    }

    /// Publishes a node's message whose topic is already rewritten. Returns the ticket of the disk write, if it is retained
    /// or delayed.
    pub(crate) fn publish_rewritten(
        &mut self,
        message: &MessageRef<'_>,
        end: Option<ConnectionEnd>,
        fx: &mut impl Effects,
    ) -> Option<Ticket> {
        if self.settings.is_delayed(message.topic) {
            return self.store_delayed_message(None, message, fx).1;
        }
        let mut cache = self.buffers.take_encode_cache();
        let at = end.and_then(|end| will_stamp(message, end, fx));
        let (ticket, retained) = if message.retain {
            let of_client = self.source.follow_up_wait.take();
            let wait = of_client.unwrap_or_else(|| self.sessions.own_retained_wait(&self.source, &self.settings, fx));
            let (ticket, stamp) = self.retain(message, at, wait, &mut cache, fx);
            if of_client.is_some() {
                self.source.follow_up_ticket = self.tickets.join(self.source.follow_up_ticket, ticket);
            }
            (ticket, stamp)
        } else {
            (None, None)
        };
        self.stats.messages_publish += 1;
        let mut routes = self.targets.relayed.take().unwrap_or_default();
        routes.token = self.rng.next_u64();
        self.dispatch(
            message,
            &mut cache,
            None,
            DispatchMetadata { retained, is_will: end.is_some() },
            &mut routes,
            fx,
        );
        self.targets.relayed = Some(routes);
        self.buffers.return_encode_cache(cache);
        ticket
    }

    /// Passes a message to the retained store. Returns a ticket if the store answers later, and the stamp of the message if
    /// it is retained.
    pub(crate) fn retain(
        &mut self,
        message: &MessageRef<'_>,
        at: Option<Stamp>,
        wait: RetainedWait,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) -> (Option<Ticket>, Option<Stamp>) {
        if !self.settings.retains {
            return (None, None);
        }
        self.stats.messages_retained += 1;
        let ticket = self.tickets.add_hold(None);
        let (wait, stamp) = fx.retain(cache.shared_message(message), at, ticket, wait);
        if wait == Completion::Over {
            self.tickets.cancel(ticket);
        }
        ((wait == Completion::Later).then_some(ticket), stamp)
    }

    /// [`Shard::retain`] for the PUBLISH of a client. Returns `None` if it has refused the message for a limit. With QoS 0 such a
    /// message is delivered, and not retained.
    #[inline(never)]
    pub(super) fn retain_published(
        &mut self,
        (slot, conn): (u32, ConnId),
        ack: AckTicket,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) -> Option<(Option<Ticket>, Option<Stamp>)> {
        let is_promised = message.qos > QoS::AtMostOnce && self.settings.retains;
        if is_promised && self.sessions.is_too_large_to_retain(&self.clients[slot], message, fx) {
            self.reporter().record_drop(Some(slot), message, DropReason::Retained, fx);
            self.clients.refuse_publish(slot, conn, ack, fx);
            return None;
        }
        let at = self.clients.stamp_of_late_input(slot, message.topic, &self.source, fx);
        let wait = self.sessions.retained_wait(&self.clients[slot], self.source.qos, fx);
        let (ticket, stamp) = self.retain(message, at, wait, cache, fx);
        // Only the write can tell, as other shards fill the store too. A late message that a newer one has replaced is no refusal.
        if is_promised && stamp.is_none() && at.is_none_or(|at| fx.retained_stamp(message.topic) < Some(at)) {
            self.clients.refuse_publish(slot, conn, ack, fx);
            return None;
        }
        if let (QoS::ExactlyOnce, Some(stamp)) = (self.source.qos, stamp) {
            self.sessions.keep_retained_with_packet_id(slot, cache.shared_message(message), stamp);
        }
        Some((ticket, stamp))
    }

    /// Stores the delayed message of a client, and answers its PUBLISH.
    #[inline(never)]
    pub(super) fn accept_delayed_publish(
        &mut self,
        slot: u32,
        conn: ConnId,
        ack: AckTicket,
        message: &MessageRef<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if self.sessions.refuses_delayed(Some(slot), message, &self.clients, &self.settings) {
            self.reporter().record_drop(Some(slot), message, DropReason::NoCapacity, fx);
            return self.clients.refuse_publish(slot, conn, ack, fx);
        }
        let mark = self.sessions.publish_mark();
        let (reason, ticket) = self.store_delayed_message(Some(slot), message, fx);
        if reason.is_error() && ack.qos() > QoS::AtMostOnce && !self.clients[slot].info.version.is_v5() {
            return self.clients.refuse_publish(slot, conn, ack, fx);
        } else if reason.is_error() {
            return self.answer_publish(slot, conn, ack, reason, ticket, fx);
        }
        self.answer_when_kept(PublishAnswer { slot, conn, ack, reason, ticket, mark }, now, fx);
    }

    /// Stores a delayed message. Returns the reason code and, if the message was accepted, the ticket that the answer waits
    /// for.
    fn store_delayed_message(
        &mut self,
        publisher: Option<u32>,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) -> (Reason, Option<Ticket>) {
        let Some((topic, due)) = delayed::parse(message.topic, message.created) else {
            self.reporter().record_drop(publisher, message, DropReason::InvalidTopic, fx);
            return (Reason::TopicNameInvalid, None);
        };
        let ticket = self.tickets.add_hold(None);
        let topic = &*mqtt::tenant::stored_name(mqtt::tenant::of(message.topic), topic);
        let later = MessageRef { topic, ..*message };
        let stamp = delayed::stamp_in(self.sessions.delayed_group(publisher, &self.clients), fx.next_stamp());
        if !fx.store_delayed(&later, due, stamp, ticket) {
            self.tickets.cancel(ticket);
            self.reporter().record_drop(publisher, message, DropReason::Delayed, fx);
            return (Reason::QuotaExceeded, None);
        }
        self.stats.messages_delayed += 1;
        self.sessions.keep_delayed_copy(publisher, delayed::key(due, stamp), &later, &self.clients, &self.settings);
        fx.report_event(Event::Delayed { message });
        // The subscribers of a delayed message are looked up only when it is published, so the answer is always success.
        (Reason::Success, Some(ticket))
    }

    /// Drops or refuses a message if the node is short of memory. Returns false if the message is accepted.
    fn refuse_if_memory_short(
        &mut self,
        slot: u32,
        conn: ConnId,
        published: &AcceptedPublish<'_>,
        fx: &mut impl Effects,
    ) -> bool {
        let pressure = fx.pressure_for(conn);
        // A tenant may always delete its retained messages.
        if pressure < Pressure::Shed
            || (published.retain && published.payload.is_empty() && fx.pressure() < Pressure::Shed)
        {
            return false;
        }
        if published.qos == QoS::AtMostOnce {
            self.stats.overload_qos0 += 1;
            // Answer even a QoS 0 message, because a gateway may wait for the answer.
            self.answer_early(slot, conn, published.ticket, Reason::QuotaExceeded, fx);
            return true;
        }
        // Before 5.0 a PUBLISH cannot be refused: the driver does not read from such connections.
        let is_v5 = self.clients[slot].info.version.is_v5();
        if is_v5 && pressure >= Pressure::Refuse {
            self.stats.overload_refused += 1;
            self.answer_early(slot, conn, published.ticket, Reason::QuotaExceeded, fx);
            return true;
        }
        false
    }

    #[cold]
    #[inline(never)]
    fn record_refused_publish(
        &mut self,
        slot: u32,
        published: &AcceptedPublish<'_>,
        reason: DropReason,
        fx: &mut impl Effects,
    ) {
        let client = &self.clients[slot];
        let (id, topic) = (client.acting_id().clone(), [client.mountpoint(), &published.topic].concat());
        let message = &published.message(&topic, id.as_bytes(), fx.epoch());
        if reason == DropReason::NotAuthorized {
            self.acl().report_verdict(slot, &topic, message, Verdict::Deny, fx);
        } else if self.subscriptions.wants_event(EventKind::OverLimit) {
            fx.report_event(Event::OverLimit { message });
        }
        self.reporter().record_drop(Some(slot), message, reason, fx);
    }
}

impl Reporter<'_> {
    /// Counts the messages that a client has published, and their PUBACK or PUBREC packets.
    #[inline(always)]
    pub(super) fn count_published(&mut self, slot: u32, qos: QoS, count: u64) {
        self.clients[slot].info.counts.count_received(qos, count);
        let stats = &mut *self.stats;
        stats.messages_received += count;
        stats.messages_publish += count;
        match qos {
            QoS::AtMostOnce => stats.messages_qos0_received += count,
            QoS::AtLeastOnce => {
                stats.messages_qos1_received += count;
                stats.packets_puback_sent += count;
                stats.packets_sent += count;
            }
            QoS::ExactlyOnce => {
                stats.messages_qos2_received += count;
                stats.packets_pubrec_sent += count;
                stats.packets_sent += count;
            }
        }
    }
}

impl ShardTargetCache {
    /// True if an observer watches the topic. Reuses the route look-up, so an observer costs nothing for other topics.
    #[inline(never)]
    fn is_observed(
        &mut self,
        topic: &str,
        routes: &mut RouteCache,
        subscriptions: &Subscriptions,
        fx: &impl Effects,
    ) -> bool {
        self.look_up_targets(&mut routes.targets, topic, subscriptions, fx);
        routes.targets.is_observed
    }
}

impl Directory {
    /// Returns true if a denied PUBLISH ends its connection.
    #[cold]
    fn disconnect_unauthorized(
        &mut self,
        slot: u32,
        ack: AckTicket,
        (operation, topic): (Operation, &str),
        fx: &mut impl Effects,
    ) -> bool {
        let client = &mut self[slot];
        // Before MQTT 5.0 an acknowledgement has no reason code, so the client would take its message for delivered.
        let would_mislead = operation.qos() > QoS::AtMostOnce && !client.info.version.is_v5();
        let is_cut_off = would_mislead && client.zone.acl_deny_action == DenyAction::Auto;
        if is_cut_off {
            fx.report_cut_off(&client.id, operation, topic);
        }
        let disconnect = is_cut_off || client.zone.acl_deny_action == DenyAction::Disconnect;
        if disconnect && let State::Connected { conn, session } = &mut client.state {
            session.forget_publish(ack);
            session.close(Reason::NotAuthorized, fx.out(*conn));
        }
        disconnect
    }
}

/// Returns a rewritten message, with the QoS and the publisher of the original.
#[cold]
#[inline(never)]
fn replacement_view<'a>(replacement: &'a Message, original: &MessageRef<'a>) -> MessageRef<'a> {
    MessageRef { qos: original.qos, publisher: original.publisher, ..replacement.view() }
}
