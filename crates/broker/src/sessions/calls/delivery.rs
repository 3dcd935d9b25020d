//! Calls for the delivery of a message: whether a session gets it directly or from the Raft log, and what is stored about it.

use model::routing::frame::PublicationId;
use model::routing::subscription::Target;
use model::{DropReason, Options};
use mqtt::session::{DeliveryOutcome, EncodeCache};
use mqtt::{Message, MessageRef, QoS};
use replica::queues::queue::packet_id;
use replica::request::{CheckedMessageBytes, DeclaredRequest};
use streams::cursor::Cursor;
use streams::log::Failure;

use crate::clients::client::{Client, State};
use crate::clients::mailbox::{Mailbox, QueuedMessage};
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::durability::Durability;
use crate::sessions::quorum::fetch::LIVE;
use crate::sessions::state::ShardSessions;
use crate::sessions::transit::{AdoptingSession, Transit};
use crate::shard::deliver::delivery_qos;
use crate::{Effects, EventKind, Shard};

/// Maximum number of messages that are held for a session during a handoff, unless its mailbox limit is higher.
const MOVING_MAX: usize = 10_000;

/// The way in which a session gets the messages of a burst.
pub(crate) enum BurstDelivery {
    /// All at once, if the connection allows that.
    Direct,
    OneByOne,
    /// The Raft log delivers the messages.
    ThroughLog,
}

impl ShardSessions {
    /// True if the session gets this message from the Raft log, and not from its publisher's shard. `may_use_log` is false for
    /// QoS 0 messages that bypass the log.
    #[inline(always)]
    pub(crate) fn gets_through_log(
        &mut self,
        slot: u32,
        client: &Client,
        may_use_log: bool,
        options: Options,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
    ) -> bool {
        let is_logged = client.is_replicated() && may_use_log;
        if is_logged && self.outbox.needs_direct_messages() && options.qos > 0 {
            self.outbox.hold_direct_message(slot, options, message, cache);
        }
        is_logged
    }

    /// False if the session has received this publication on another node.
    #[inline(always)]
    pub(crate) fn is_new_to(&mut self, slot: u32, publication: PublicationId, qos: u8) -> bool {
        self.dedup.is_new(slot, publication, qos)
    }

    /// Decides how a subscription gets a burst that was published with `qos`.
    #[inline(always)]
    pub(crate) fn burst_delivery(&self, target: Target, client: &Client, qos: QoS) -> BurstDelivery {
        // A session that has just moved from another node may already have received some of these messages there.
        if self.dedup.has_history(target.session()) {
            BurstDelivery::OneByOne
        } else if client.is_replicated() && delivery_qos(target.options().qos, qos, &client.zone) > 0 {
            if self.outbox.needs_direct_messages() { BurstDelivery::OneByOne } else { BurstDelivery::ThroughLog }
        } else if client.arriving.is_some() {
            BurstDelivery::OneByOne
        } else {
            BurstDelivery::Direct
        }
    }

    /// True if a QoS 0 message has to wait for earlier ones, or for a will of its publisher.
    #[inline(always)]
    pub(crate) fn must_delay_qos0(&mut self, slot: u32, mailbox: &Mailbox, message: &MessageRef<'_>) -> bool {
        self.outbox.must_delay_qos0(slot, mailbox, message)
    }

    /// Prepares the sending of a queued message. In a replicated session, its queue position decides its packet identifier.
    #[inline(always)]
    pub(crate) fn choose_packet_id(&mut self, slot: u32, client: &mut Client, queued: &QueuedMessage) {
        if client.is_replicated()
            && (queued.options().qos > 0 || queued.publication != LIVE)
            && let State::Connected { session, .. } = &mut client.state
            && let Some(attachment) = self.outbox.attachment_mut(slot)
        {
            attachment.sent = attachment.sent.max(queued.publication.0 + 1);
            session.set_next_packet_id(packet_id(queued.publication.0));
        }
    }

    /// A queued message has been dropped in the attempt to send it.
    #[cold]
    pub(crate) fn not_sent(
        &mut self,
        slot: u32,
        queued: &QueuedMessage,
        outcome: DeliveryOutcome,
        all: &Subscriptions,
    ) {
        if queued.group != 0 && all.streams.catalog.has_queues() {
            let cause = if outcome == DeliveryOutcome::Expired { Failure::Expired } else { Failure::TooLarge };
            self.outbox.reject_job(slot, packet_id(queued.publication.0), cause);
        }
        self.outbox.report_drop_to_raft_log(slot, queued);
    }

    /// A queued message has been dropped without an attempt to send it.
    pub(crate) fn dropped_from_mailbox(&mut self, slot: u32, queued: &QueuedMessage) {
        self.outbox.report_drop_to_raft_log(slot, queued);
    }

    /// True if further retained messages have to wait: earlier ones are in the Raft log, or the session is leaving that log.
    pub(crate) fn delays_retained(&mut self, slot: u32) -> bool {
        self.outbox.attachment_mut(slot).is_some_and(|own| own.awaits_retained || own.switch.is_some())
    }

    /// True if a session survives the loss of its node.
    pub(crate) fn outlives_node(&self, client: &Client) -> bool {
        client.is_replicated() && client.expiry > 0
    }

    /// Queues a batch of a stream, and stores the cursor after it. Returns false if the session is leaving the Raft log.
    pub(crate) fn queue_history(
        &mut self,
        slot: u32,
        client: &mut Client,
        mut batch: Vec<(Options, Message)>,
        cursor: &Cursor,
    ) -> bool {
        if self.outbox.attachment(slot).is_some_and(|own| own.switch.is_some()) {
            return false;
        }
        let is_replicated = client.is_replicated();
        for (options, message) in batch.extract_if(.., |(options, _)| !is_replicated || options.qos == 0) {
            self.queue_retained(slot, client, message, options);
        }
        if is_replicated {
            let (cursor, bytes) = (&cursor.to_string(), |message| CheckedMessageBytes(Message::as_bytes(message)));
            let messages = Vec::from_iter(batch.iter().map(|(options, message)| (options.pack(), bytes(message))));
            self.outbox.delay_replays(slot, client.serial);
            self.outbox
                .push_declared(slot, |own| Some(DeclaredRequest::Advance { handle: own.handle, cursor, messages }));
        }
        true
    }

    /// Queues a retained message for a new subscription. The caller has checked the capacity of the mailbox.
    pub(crate) fn queue_retained(&mut self, slot: u32, client: &mut Client, message: Message, options: Options) {
        if client.is_replicated() && options.qos > 0 {
            return self.outbox.queue_retained(slot, client.serial, &message, options.pack());
        }
        // Retained QoS 0 messages are queued even where other QoS 0 messages are not.
        let mut queued = QueuedMessage::new(message, options, 0);
        if client.is_replicated() {
            queued.publication = LIVE;
        }
        client.mailbox.push_unchecked(queued);
    }

    /// True if destinations with only replicated subscribers do not need this message, as the Raft log delivers it. They
    /// still get a retained message for their store, and any message while a trace follows messages across nodes. They get
    /// all messages while sessions move back into memory, whatever their routes say so far.
    #[inline]
    pub(crate) fn skips_qos0_routes(
        &self,
        message: &MessageRef<'_>,
        is_retained: bool,
        subscriptions: &Subscriptions,
    ) -> bool {
        message.qos > QoS::AtMostOnce
            && !is_retained
            && !self.outbox.is_switching_back()
            && !subscriptions.wants_event(EventKind::Arrived)
            && !subscriptions.wants_event(EventKind::Matched)
    }
}

impl Shard {
    /// Keeps a message for a session that cannot take it now, or that is in transit to or from another node.
    /// `is_ordered` marks a will, which later messages of its client must not overtake.
    #[inline(never)]
    pub(crate) fn queue_for_later(
        &mut self,
        slot: u32,
        queued: QueuedMessage,
        is_ordered: bool,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        if is_ordered && queued.options().qos > 0 && client.arriving.is_none() && client.is_here() {
            client.mailbox.record_will(&queued);
        }
        let queue = match (client.state.transit_mut(), &mut client.arriving) {
            (Some(Transit::Leaving(leaving)), _) => &mut leaving.late,
            // A will of the Raft log has no publication id. Clocks decide whether a prepared session queues it.
            (Some(Transit::Adopting(AdoptingSession { late: Some(late), .. })), _)
                if queued.group == 0 && queued.publication != PublicationId::default() =>
            {
                late
            }
            (_, Some(arriving)) => &mut arriving.held,
            _ if matches!(client.durability.0, Durability::Quorum { .. }) => {
                return self.enqueue_live_qos0(slot, queued.clear_id_if_shared(), fx);
            }
            // This message may wait only to tell of a gap.
            _ if client.mailbox.has_gap() && client.mailbox.is_empty() => {
                self.enqueue(slot, queued.clear_id_if_shared(), fx);
                return self.send_from_mailbox(slot, fx);
            }
            _ => return self.enqueue(slot, queued.clear_id_if_shared(), fx),
        };
        queue.push_back(queued);
        if queue.len() > client.zone.max_mqueue_len.map_or(MOVING_MAX, |max| max.max(MOVING_MAX)) {
            let Some(oldest) = queue.pop_front() else { return };
            client.mailbox.count_dropped();
            self.reporter().record_drop(Some(slot), &oldest.message.view(), DropReason::QueueFull, fx);
        }
    }

    /// The mailbox has sent all that it can. A replicated session may have further messages on disk.
    #[inline(always)]
    pub(crate) fn refill_mailbox(&mut self, slot: u32, fx: &mut impl Effects) {
        if self.clients[slot].is_replicated() {
            self.feed_mailbox(slot, fx);
        }
    }
}
