//! Delivery, the last step of a message: into the window and the output of a connected client, at once or from its mailbox.

use config::Zone;
use model::routing::frame::{FrameHeader, FrameRecipients, PublicationId};
use model::routing::groups::{MemberSelector, PassStep};
use model::routing::linked;
use model::routing::subscription::Target;
use model::{DropReason, Options, Stats};
use mqtt::session::{DeliveryOptions, DeliveryOutcome, EncodeCache};
use mqtt::{MessageRef, QoS, gap};

use crate::clients::client::State;
use crate::clients::mailbox::QueuedMessage;
use crate::routing::assignments::Via;
use crate::shard::events::Reporter;
use crate::{Directory, Effects, EventKind, Shard};

/// Bytes in a connection's output buffer above which the client counts as too slow for more messages.
pub(crate) const OUTPUT_HIGH_BYTES: usize = 1 << 20;
/// The properties of a message that are the same for all its non-shared subscribers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageOrigin {
    pub(crate) publication: PublicationId,
    /// The slot of the client that has published the message, if it is known.
    pub(crate) from: Option<u32>,
    /// True if observers may want events about the message.
    pub(crate) is_observed: bool,
    /// See [`FrameHeader::is_ordered`].
    pub(crate) is_ordered: bool,
}

/// The subscription through which a session gets a message.
#[derive(Clone, Copy, Debug)]
struct DeliveryPath {
    /// The publication id, which detects a message that a non-shared subscription gets from two nodes. A shared subscription
    /// needs the id only for ordering in a handoff.
    publication: PublicationId,
    /// The tag of the shared group through which the session gets the message; 0 for a non-shared subscription.
    group: u32,
    is_observed: bool,
    is_ordered: bool,
}

impl DeliveryPath {
    /// True if a replicated session gets a delivery with this QoS from its Raft log.
    #[inline(always)]
    fn may_use_log(self, target: Target, qos: u8) -> bool {
        qos > 0 || (self.is_ordered && target.options().qos > 0)
    }
}

impl Shard {
    /// Delivers a message to a session with a plain subscription.
    #[inline(always)]
    pub(crate) fn deliver(
        &mut self,
        target: Target,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        MessageOrigin { publication, from, is_observed, is_ordered }: MessageOrigin,
        fx: &mut impl Effects,
    ) {
        let slot = target.session();
        if target.options().no_local && self.clients.is_own_message(slot, message, from) {
            return self.reporter().record_drop(Some(slot), message, DropReason::NoLocal, fx);
        }
        let via = DeliveryPath { publication, group: 0, is_observed, is_ordered };
        self.deliver_to_session(target, via, message, cache, fx);
    }

    /// Delivers a message to the selected local member of a shared group. With `shared_dispatch_ack_enabled`, a member whose
    /// mailbox is full is skipped if another has capacity. With [`FrameRecipients::Picks`] the message was redispatched from
    /// a member that has gone, or that may not receive it.
    pub(super) fn deliver_to_member(
        &mut self,
        group: u32,
        pick: MemberSelector,
        head: &FrameHeader,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) {
        let connected_first = self.subscriptions.rules().connected_first && message.qos > QoS::AtMostOnce;
        let group_mut = self.subscriptions.groups.group_mut(group);
        let picked = group_mut.and_then(|g| Some((g.select_member(pick, connected_first)?, g.tag)));
        let Some((mut member, tag)) = picked else {
            self.stats.shared_missed += 1;
            return;
        };
        if connected_first && !self.clients.has_capacity_for(member.session(), message) {
            let others = self.subscriptions.groups.group(group).map(|g| g.members_after(member.session(), true));
            let mut others = others.into_iter().flatten();
            if let Some(other) = others.find(|m| self.clients.has_capacity_for(m.session(), message)) {
                member = other;
            }
        }
        let step = || PassStep::from_selector(pick).map(|(step, _)| step);
        if self.acl().denies_member(member, message, fx) {
            let Some(reader) = self.pass_over_member((group, member), PassStep::after(step()), message, fx) else {
                return;
            };
            member = reader;
        }
        if matches!(head.reach, FrameRecipients::Picks(_)) && step().is_none() {
            self.clients.raise_mailbox_limit(member.session());
        }
        let is_observed =
            self.subscriptions.wants_event(EventKind::Delivered) || self.subscriptions.wants_event(EventKind::Queued);
        let via = DeliveryPath { publication: head.publication, group: tag, is_observed, is_ordered: false };
        self.deliver_to_session(member, via, message, cache, fx);
    }

    /// Sends a message to a session now, or queues it for later.
    #[inline(always)]
    fn deliver_to_session(
        &mut self,
        target: Target,
        via: DeliveryPath,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) {
        let DeliveryPath { publication, group, is_observed, is_ordered } = via;
        let Some(client) = self.clients.get(target.session()) else {
            if self.sessions.deliver_to_stand_in(target, is_ordered, message, cache) {
                return;
            }
            let publication = if group == 0 { publication } else { PublicationId::default() };
            return self.features.get_mut(&target.session()).map_or((), |it| it.deliver(publication, message, fx));
        };
        if client.zone.upgrade_qos || !client.verdicts.reads_all {
            return self.deliver_by_zone(target, (publication, group), (is_observed, is_ordered), message, cache, fx);
        }
        self.send_or_queue(target, target.options().qos.min(message.qos as u8), via, message, cache, fx);
    }

    /// Delivers to a session whose zone raises the QoS, or whose deliveries may need a check. The [`DeliveryPath`] comes in pairs, which
    /// are passed in registers: the caller would build a struct for each message, also in other zones.
    #[cold]
    #[inline(never)]
    fn deliver_by_zone(
        &mut self,
        target: Target,
        (publication, group): (PublicationId, u32),
        (is_observed, is_ordered): (bool, bool),
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) {
        let (slot, via) = (target.session(), DeliveryPath { publication, group, is_observed, is_ordered });
        let client = &mut self.clients[slot];
        let qos = delivery_qos(target.options().qos, message.qos, &client.zone);
        if !self.permissions.denies_delivery(client, &self.subscriptions, message.topic, qos, fx.epoch())
            || self.subscriptions.is_topic_assigned(slot, client, message.topic, Via::from_tag(group))
        {
            return self.send_or_queue(target, qos, via, message, cache, fx);
        }
        let options = options_of_delivery(target, qos, message);
        if !self.sessions.gets_through_log(slot, client, via.may_use_log(target, qos), options, message, cache) {
            self.reporter().record_denial(slot, message, fx);
        }
    }

    #[inline(always)]
    fn send_or_queue(
        &mut self,
        target: Target,
        qos: u8,
        via: DeliveryPath,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) {
        let (slot, options) = (target.session(), options_of_delivery(target, qos, message));
        let client = &mut self.clients[slot];
        let DeliveryPath { publication, group, is_observed, is_ordered } = via;
        if self.sessions.gets_through_log(slot, client, via.may_use_log(target, qos), options, message, cache) {
            return;
        }
        self.stats.messages_delivered += 1;
        if group == 0 && !self.sessions.is_new_to(slot, publication, options.qos) {
            return;
        }
        if client.arriving.is_none()
            && let State::Connected { conn, session } = &mut client.state
        {
            let epoch = fx.epoch();
            let out = fx.out(*conn);
            let is_slow = out.len() > OUTPUT_HIGH_BYTES;
            if is_slow && options.qos == 0 {
                client.mailbox.count_dropped();
                return self.reporter().record_drop(Some(slot), message, DropReason::SlowReader, fx);
            }
            let is_next = match options.qos {
                0 if !client.mailbox.may_need_to_queue_qos0() => true,
                0 => !self.sessions.must_delay_qos0(slot, &client.mailbox, message),
                _ => client.mailbox.is_empty() && !client.mailbox.has_gap(),
            };
            if is_next && !is_slow && (options.qos == 0 || session.has_inflight_capacity()) {
                let is_plain = options.qos == 0 && options.identifier == 0;
                if is_plain
                    && !is_observed
                    && session.deliver_cached_qos0(message, cache, options.retain_as_published, out)
                {
                    count_sent(&mut self.stats, 0);
                    client.info.counts.count_sent_qos0(1);
                    return;
                }
                let ids = [options.identifier];
                let delivery = to_delivery_options(options, &ids, group);
                match session.deliver(message, cache, &delivery, epoch, out) {
                    DeliveryOutcome::WindowFull => {}
                    outcome => {
                        if outcome == DeliveryOutcome::Sent {
                            count_sent(&mut self.stats, options.qos);
                            client.info.counts.count_sent(options.qos);
                            if is_observed {
                                self.clients.report_delivered(slot, message, options, fx);
                            }
                        } else {
                            self.reporter().report_not_sent(slot, message, outcome, fx);
                        }

                        return;
                    }
                }
            }
        }
        if is_observed {
            self.clients.report_queued(slot, message, options.qos, fx);
        }
        let queued = QueuedMessage::new(cache.shared_message(message).clone(), options, group);
        self.queue_for_later(slot, QueuedMessage { publication, ..queued }, is_ordered, fx);
    }

    /// Sends messages that wait for a client while its window and its output have capacity: first its mailbox, then retained
    /// messages for its new subscriptions.
    pub(crate) fn send_queued(&mut self, slot: u32, fx: &mut impl Effects) {
        self.send_from_mailbox(slot, fx);
        self.refill_mailbox(slot, fx);
    }

    pub(crate) fn send_from_mailbox(&mut self, slot: u32, fx: &mut impl Effects) {
        loop {
            let client = &mut self.clients[slot];
            let State::Connected { conn, session } = &mut client.state else { return };
            let out = fx.out(*conn);
            // Messages for a connection that is closing are kept for the client's next connection.
            if out.len() > OUTPUT_HIGH_BYTES || out.close_cause().is_some() {
                return;
            }
            let Some(next) = client.mailbox.peek() else {
                client.mailbox.shrink();
                if client.mailbox.replays().next().is_none()
                    || !session.has_inflight_capacity()
                    || self.pending.has_suback(client.serial)
                    || !self.fetch_retained_batch(slot, fx)
                {
                    return;
                }
                continue;
            };
            let options = next.options();
            if options.qos > 0 && !session.has_inflight_capacity() {
                self.window_stalls += 1;
                return;
            }
            let Some(queued) = client.mailbox.pop() else { return };
            self.send_message(slot, &queued, fx);
        }
    }

    /// Sends a message to a connected client whose window has capacity, unless the ACL denies it by now.
    #[inline(always)]
    pub(crate) fn send_message(&mut self, slot: u32, queued: &QueuedMessage, fx: &mut impl Effects) {
        let (client, options) = (&mut self.clients[slot], queued.options());
        self.sessions.choose_packet_id(slot, client, queued);
        if !client.verdicts.reads_all
            && self.permissions.denies_delivery(
                client,
                &self.subscriptions,
                queued.message.view().topic,
                options.qos,
                fx.epoch(),
            )
            && !self.subscriptions.is_topic_assigned(
                slot,
                client,
                queued.message.view().topic,
                Via::from_tag(queued.group),
            )
        {
            client.mailbox.pass_gap_on(&queued.message);
            self.pass_on_denied(Some(slot), queued, PassStep::default(), fx);
            return self.sessions.dropped_from_mailbox(slot, queued);
        }
        let State::Connected { conn, session } = &mut client.state else { return };
        let ids = [options.identifier];
        let delivery = to_delivery_options(options, &ids, queued.group);
        let (epoch, out) = (fx.epoch(), fx.out(*conn));
        // A message for which the property is too much goes without it.
        let has_told =
            client.mailbox.has_gap() && session.offer_queued(&gap::added_to(&queued.message), &delivery, epoch, out);
        let outcome = if has_told {
            client.mailbox.set_gap(false);
            DeliveryOutcome::Sent
        } else {
            session.deliver_queued(&queued.message, &delivery, epoch, out)
        };
        debug_assert!(outcome != DeliveryOutcome::WindowFull, "the window has capacity");
        if outcome != DeliveryOutcome::Sent {
            self.sessions.not_sent(slot, queued, outcome, &self.subscriptions);
            client.mailbox.pass_gap_on(&queued.message);
            return self.reporter().report_not_sent(slot, &queued.message.view(), outcome, fx);
        }
        client.info.counts.count_sent(options.qos);
        count_sent(&mut self.stats, options.qos);

        if self.subscriptions.wants_event(EventKind::Delivered) {
            self.clients.report_delivered(slot, &queued.message.view(), options, fx);
        }
    }
}

impl Directory {
    /// True if the client has published the message itself.
    pub(super) fn is_own_message(&self, slot: u32, message: &MessageRef<'_>, from: Option<u32>) -> bool {
        let by_id = || self.get(slot).is_some_and(|c| linked::is_own_message(message, &c.id));
        from.map_or_else(by_id, |from| from == slot)
    }

    pub(crate) fn raise_mailbox_limit(&mut self, slot: u32) {
        if let Some(client) = self.get_mut(slot).filter(|client| client.is_connected()) {
            client.mailbox.raise_limit_by_one();
        }
    }

    fn has_capacity_for(&self, slot: u32, message: &MessageRef<'_>) -> bool {
        let client = self.get(slot);
        // A feature that subscribes without a session has no mailbox, and so always has capacity.
        client.is_none_or(|c| c.mailbox.has_capacity(message.topic, &c.zone))
    }
}

impl Reporter<'_> {
    #[cold]
    #[inline(never)]
    fn report_not_sent(
        &mut self,
        slot: u32,
        message: &MessageRef<'_>,
        outcome: DeliveryOutcome,
        fx: &mut impl Effects,
    ) {
        let reason = if outcome == DeliveryOutcome::Expired { DropReason::Expired } else { DropReason::TooLarge };
        self.record_drop(Some(slot), message, reason, fx);
    }
}

/// The QoS of a delivery: the lesser of publication and subscription [MQTT-3.8.4-8], or the greater where the zone upgrades.
pub(crate) fn delivery_qos(wanted: u8, published: QoS, zone: &Zone) -> u8 {
    if zone.upgrade_qos { wanted.max(published as u8) } else { wanted.min(published as u8) }
}

/// The options of a subscription, with the QoS and the retain flag of one delivery.
#[inline(always)]
fn options_of_delivery(target: Target, qos: u8, message: &MessageRef<'_>) -> Options {
    let options = target.options();
    Options { qos, retain_as_published: options.retain_as_published & message.retain, ..options }
}

pub(crate) fn to_delivery_options<'a>(options: Options, ids: &'a [u32; 1], group: u32) -> DeliveryOptions<'a> {
    let qos = QoS::from_bits(options.qos).unwrap_or_default();
    let ids: &[u32] = if options.identifier == 0 { &[] } else { ids };
    DeliveryOptions { qos, retain: options.retain_as_published, subscription_ids: ids, tag: group }
}

#[inline(always)]
fn count_sent(stats: &mut Stats, qos: u8) {
    stats.messages_sent += 1;
    stats.packets_sent += 1;
    stats.packets_publish_sent += 1;
    *match qos {
        0 => &mut stats.messages_qos0_sent,
        1 => &mut stats.messages_qos1_sent,
        _ => &mut stats.messages_qos2_sent,
    } += 1;
}
