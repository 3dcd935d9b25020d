//! Delivery, the last step of a message: into the window and the output of a connected client, into its mailbox, or to the
//! queue of a session that moves between nodes.

use config::{Overflow, SessionDurability, Zone};
use mqtt::session::{DeliveryOptions, DeliveryOutcome, EncodeCache};
use mqtt::{MessageRef, QoS};

use super::Shard;
use crate::client::State;
use crate::drops::DropReason;
use crate::effects::Effects;
use crate::event::EventKind;
use crate::frame::{Head, Publication, Reach};
use crate::groups::Pick;
use crate::linked;
use crate::mailbox::{Pushed, QueuedMessage};
use crate::replicated::queue::packet_id;
use crate::stats::Stats;
use crate::subscription::{Options, Target};

/// Bytes of output above which a client is too slow for more.
pub(super) const OUTPUT_HIGH_BYTES: usize = 1 << 20;
/// Messages that are held for a session while it moves between nodes, where its mailbox is smaller.
const MOVING_MAX: usize = 10_000;
/// Bytes in the mailbox of a clean session, where `max_mqueue_bytes` is meant for queues on disk.
const CLEAN_BYTES_MAX: u64 = 64 << 20;

/// The facts about a message that are the same for all its plain subscribers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) publication: Publication,
    /// The slot of the client that has published it, if that is known.
    pub(super) from: Option<u32>,
    /// Observers may want its events.
    pub(super) is_observed: bool,
    /// See [`Head::is_ordered`].
    pub(super) is_ordered: bool,
}

/// The subscription through which a session gets a message.
#[derive(Clone, Copy, Debug)]
struct Via {
    /// A plain subscription may get the same publication from two nodes. A shared one needs it only for the order during a handoff.
    publication: Publication,
    /// The tag of the shared group, of which no other member gets the message; 0: a plain subscription.
    group: u32,
    is_observed: bool,
    is_ordered: bool,
}

impl Shard {
    /// Delivers a message to a session with a plain subscription.
    #[inline(always)]
    pub(super) fn deliver(
        &mut self,
        target: Target,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        Origin { publication, from, is_observed, is_ordered }: Origin,
        fx: &mut impl Effects,
    ) {
        let slot = target.session();
        let mut options = target.options();
        if options.no_local && self.is_own(slot, message, from) {
            return self.dropped(Some(slot), message, DropReason::NoLocal, fx);
        }
        options.retain_as_published &= message.retain;
        self.hand_over(
            slot,
            options,
            Via { publication, group: 0, is_observed, is_ordered },
            message,
            cache,
            fx,
        );
    }

    /// True if the client has published the message itself.
    pub(super) fn is_own(&self, slot: u32, message: &MessageRef<'_>, from: Option<u32>) -> bool {
        let by_id = || self.clients.get(slot).is_some_and(|c| linked::is_own(message, &c.id));
        from.map_or_else(by_id, |from| from == slot)
    }

    /// Delivers a message to the picked member of a shared group here. With `shared_dispatch_ack_enabled`, a member whose mailbox
    /// is full is passed over if another one has capacity. With [`Reach::Picks`] the message comes from a member that has gone.
    pub(super) fn deliver_to_member(
        &mut self,
        group: u32,
        pick: Pick,
        head: &Head,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) {
        let connected_first = self.subscriptions.rules().connected_first && message.qos > QoS::AtMostOnce;
        let group_mut = self.subscriptions.groups.group_mut(group);
        let picked = group_mut.and_then(|g| Some((g.pick(pick, connected_first)?, g.tag)));
        let Some((mut member, tag)) = picked else {
            self.stats.shared_missed += 1;
            return;
        };
        if connected_first && !self.has_capacity_for(member.session(), message) {
            let others = self.subscriptions.groups.group(group).map(|g| g.after(member.session(), true));
            let mut others = others.into_iter().flatten();
            if let Some(other) = others.find(|m| self.has_capacity_for(m.session(), message)) {
                member = other;
            }
        }
        if matches!(head.reach, Reach::Picks(_)) {
            self.allow_inherited(member.session());
        }
        let mut options = member.options();
        options.retain_as_published &= message.retain;
        let is_observed = self.wants(EventKind::Delivered) || self.wants(EventKind::Queued);
        let via = Via { publication: head.publication, group: tag, is_observed, is_ordered: false };
        self.hand_over(member.session(), options, via, message, cache, fx);
    }

    pub(super) fn allow_inherited(&mut self, slot: u32) {
        if let Some(client) = self.clients.get_mut(slot).filter(|client| client.is_connected()) {
            client.mailbox.allow_inherited();
        }
    }

    fn has_capacity_for(&self, slot: u32, message: &MessageRef<'_>) -> bool {
        let client = self.clients.get(slot);
        // A feature has no mailbox.
        client.is_none_or(|c| c.mailbox.has_capacity(message.topic, &c.zone))
    }

    /// Puts a message into the output of a session, or where the session gets it from later. `options.retain_as_published` is the
    /// retain flag of this delivery.
    #[inline(always)]
    fn hand_over(
        &mut self,
        slot: u32,
        mut options: Options,
        via: Via,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        fx: &mut impl Effects,
    ) {
        let Some(client) = self.clients.get_mut(slot) else {
            let publication = if via.group == 0 { via.publication } else { Publication::default() };
            return self.deliver_to_feature(slot, publication, message, fx);
        };
        let wanted = options.qos;
        options.qos = granted(wanted, message.qos, &client.zone);
        if client.is_replicated && (options.qos > 0 || (via.is_ordered && wanted > 0)) {
            // It comes through the Raft log.
            if self.outbox.holds_live_copies() && options.qos > 0 {
                self.hold_live_copy(slot, options, message, cache);
            }
            return;
        }
        self.stats.messages_delivered += 1;
        let Via { publication, group, is_observed, is_ordered } = via;
        if group == 0 && !self.dedup.is_new(slot, publication, options.qos) {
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
                return self.dropped(Some(slot), message, DropReason::SlowReader, fx);
            }
            let is_next = match options.qos {
                0 if !client.mailbox.may_hold_qos0() => true,
                0 => !self.outbox.holds_qos0(slot, &client.mailbox, message),
                _ => client.mailbox.is_empty(),
            };
            if is_next && !is_slow && (options.qos == 0 || session.has_capacity()) {
                let is_plain = options.qos == 0 && options.identifier == 0;
                if is_plain
                    && !is_observed
                    && session.deliver_again(message, cache, options.retain_as_published, out)
                {
                    count_sent(&mut self.stats, 0);
                    client.info.counts.sent_qos0(1);
                    return;
                }
                let ids = [options.identifier];
                let delivery = delivery(options, &ids, group);
                match session.deliver(message, cache, &delivery, epoch, out) {
                    DeliveryOutcome::WindowFull => {}
                    outcome => {
                        let is_stored = client.is_stored;
                        if outcome == DeliveryOutcome::Sent {
                            count_sent(&mut self.stats, options.qos);
                            client.info.counts.sent(options.qos);
                            if is_observed {
                                self.report_delivered(slot, message, options, fx);
                            }
                        } else {
                            self.not_sent(slot, message, outcome, fx);
                        }
                        if is_stored && options.qos > 0 {
                            self.clients.note_stored_change(slot, true);
                            if options.qos == 2 {
                                self.store_before_output(slot, fx);
                            }
                        }
                        return;
                    }
                }
            }
        }
        if is_observed {
            self.report_queued(slot, message, options.qos, fx);
        }
        let queued = QueuedMessage::new(cache.shared_message(message).clone(), options, group);
        let client = &mut self.clients[slot];
        if is_ordered && options.qos > 0 && client.arriving.is_none() && client.is_here() {
            client.mailbox.note_will(&queued);
        }
        self.hold(slot, QueuedMessage { publication, ..queued }, fx);
    }

    /// Keeps a message for a session that cannot take it now, or that is in transit to or from another node.
    #[inline(never)]
    fn hold(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        if queued.options().qos > 0 {
            self.clients.note_awaited_change(slot);
        }
        let client = &mut self.clients[slot];
        let queue = match (&mut client.state, &mut client.arriving) {
            (State::Leaving(leaving), _) => &mut leaving.late,
            (_, Some(arriving)) => &mut arriving.held,
            _ if client.is_replicated => return self.hold_live(slot, queued.for_mailbox(), fx),
            _ => return self.enqueue(slot, queued.for_mailbox(), fx),
        };
        queue.push_back(queued);
        if queue.len() > client.zone.max_mqueue_len.map_or(MOVING_MAX, |max| max.max(MOVING_MAX)) {
            let Some(oldest) = queue.pop_front() else { return };
            client.mailbox.count_dropped();
            self.dropped(Some(slot), &oldest.message.view(), DropReason::QueueFull, fx);
        }
    }

    /// Puts a message into a mailbox.
    pub(super) fn enqueue(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        self.clients.note_change(slot);
        let client = &mut self.clients[slot];
        if client.is_replicated && client.zone.mqueue_overflow == Overflow::Refuse {
            client.mailbox.allow_inherited();
        }
        if client.is_replicated
            && let Some(oldest) = client.mailbox.displaced_by(queued.message.view().topic, &client.zone)
        {
            let oldest = oldest.clone();
            self.log_dropped(slot, &oldest);
        }
        let client = &mut self.clients[slot];
        // The old node has accepted the QoS 0 messages of an arriving session: they are kept.
        let keeps_qos0 = client.is_connected() || client.arriving.is_some();
        let before = (client.mailbox.bytes() - client.mailbox.followers().1) as u64;
        let pushed = client.mailbox.push(queued, &client.zone, keeps_qos0);
        if let Some(max) = client.zone.max_mqueue_bytes
            && client.mailbox.bytes() as u64 > max.min(CLEAN_BYTES_MAX)
            && !client.is_replicated
        {
            let is_for_disk =
                client.zone.session_durability == SessionDurability::Quorum && client.expiry == 0;
            let max = if is_for_disk { max.min(CLEAN_BYTES_MAX) } else { max };
            // A queue above a lowered limit keeps its size: a new message displaces only the bytes that it needs.
            while let Some(oldest) = self.clients[slot].mailbox.drop_above(max.max(before)) {
                self.dropped(Some(slot), &oldest.view(), DropReason::QueueFull, fx);
            }
        }
        if self.clients[slot].is_overfull() {
            // The client is ended when the other subscribers have this message.
            self.clients.arm(slot);
        }
        match pushed {
            Pushed::Kept => {}
            Pushed::Displaced(oldest) => self.dropped(Some(slot), &oldest.view(), DropReason::QueueFull, fx),
            Pushed::Refused(message) => self.dropped(Some(slot), &message.view(), DropReason::Offline, fx),
        }
    }

    /// Puts many messages into a mailbox. A connected client is sent what would have no capacity there.
    pub(super) fn enqueue_all(
        &mut self,
        slot: u32,
        messages: impl IntoIterator<Item = QueuedMessage>,
        fx: &mut impl Effects,
    ) {
        for queued in messages {
            let client = &self.clients[slot];
            if !client.mailbox.has_capacity(queued.message.view().topic, &client.zone) {
                self.pump(slot, fx);
            }
            self.enqueue(slot, queued, fx);
        }
    }

    /// Sends messages that wait for a client while its window and its output have capacity: first its mailbox, then retained
    /// messages for its new subscriptions.
    pub(super) fn pump(&mut self, slot: u32, fx: &mut impl Effects) {
        self.pump_mailbox(slot, fx);
        if self.clients[slot].is_replicated {
            self.feed(slot, fx);
        }
    }

    pub(super) fn pump_mailbox(&mut self, slot: u32, fx: &mut impl Effects) {
        self.clients.note_change(slot);
        loop {
            let client = &mut self.clients[slot];
            let State::Connected { conn, session } = &mut client.state else { return };
            let out = fx.out(*conn);
            // Messages for a connection that is closing are kept for the next one.
            if out.len() > OUTPUT_HIGH_BYTES || out.closing().is_some() {
                return;
            }
            let Some(next) = client.mailbox.next() else {
                client.mailbox.shrink();
                if client.mailbox.replays().next().is_none()
                    || !session.has_capacity()
                    || self.pending.has_suback(client.serial)
                    || !self.fetch_replay(slot, fx)
                {
                    return;
                }
                continue;
            };
            let options = next.options();
            if options.qos > 0 && !session.has_capacity() {
                self.window_stalls += 1;
                return;
            }
            let Some(queued) = client.mailbox.pop() else { return };
            self.send(slot, &queued, fx);
        }
    }

    /// Sends a message of the Raft log at once if nothing waits before it.
    pub(super) fn send_or_enqueue(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let State::Connected { conn, session } = &client.state else { return };
        if client.mailbox.is_empty() && session.has_capacity() && fx.out(*conn).len() <= OUTPUT_HIGH_BYTES {
            return self.send(slot, &queued, fx);
        }
        self.enqueue(slot, queued, fx);
        self.pump_mailbox(slot, fx);
    }

    /// Sends a message to a connected client whose window has capacity.
    #[inline(always)]
    fn send(&mut self, slot: u32, queued: &QueuedMessage, fx: &mut impl Effects) {
        let (client, options) = (&mut self.clients[slot], queued.options());
        let State::Connected { conn, session } = &mut client.state else { return };
        if client.is_replicated
            && (options.qos > 0 || queued.publication != super::fetch::LIVE)
            && let Some(attachment) = self.outbox.attachment(slot)
        {
            attachment.sent = attachment.sent.max(queued.publication.0 + 1);
            session.set_next_packet_id(packet_id(queued.publication.0));
        }
        let ids = [options.identifier];
        let delivery = delivery(options, &ids, queued.group);
        let mut cache = EncodeCache::with_message(queued.message.clone());
        let message = queued.message.view();
        let outcome = session.deliver(&message, &mut cache, &delivery, fx.epoch(), fx.out(*conn));
        debug_assert!(outcome != DeliveryOutcome::WindowFull, "the window has capacity");
        if outcome != DeliveryOutcome::Sent {
            self.not_sent(slot, &message, outcome, fx);
            return self.log_dropped(slot, queued);
        }
        client.info.counts.sent(options.qos);
        count_sent(&mut self.stats, options.qos);
        if client.is_stored && options.qos == 2 {
            self.store_before_output(slot, fx);
        }
        if self.wants(EventKind::Delivered) {
            self.report_delivered(slot, &message, options, fx);
        }
    }

    #[cold]
    #[inline(never)]
    fn not_sent(
        &mut self,
        slot: u32,
        message: &MessageRef<'_>,
        outcome: DeliveryOutcome,
        fx: &mut impl Effects,
    ) {
        let reason =
            if outcome == DeliveryOutcome::Expired { DropReason::Expired } else { DropReason::TooLarge };
        self.dropped(Some(slot), message, reason, fx);
    }
}

/// The QoS of a delivery: the lesser of publication and subscription [MQTT-3.8.4-8], or the greater where the zone upgrades.
pub(super) fn granted(wanted: u8, published: QoS, zone: &Zone) -> u8 {
    if zone.upgrade_qos { wanted.max(published as u8) } else { wanted.min(published as u8) }
}

pub(super) fn delivery<'a>(options: Options, ids: &'a [u32; 1], group: u32) -> DeliveryOptions<'a> {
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
