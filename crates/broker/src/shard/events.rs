//! Counts dropped messages, and builds the events for observers. The hot path only tests whether an event is wanted; all
//! other work is not inlined.

use model::{ConnId, Destination, DropReason, Drops, Options, SessionChange, Stats};
use mqtt::packet::{Ack, AckKind, Connect, Packet, Publish};
use mqtt::session::CloseCause;
use mqtt::{Epoch, MessageRef, QoS, Reason};
use replica::PublishOrigin;
use replica::records::RecordingOutcome;

use super::deliver::to_delivery_options;
use crate::clients::client::State;
use crate::routing::subscriptions::Subscriptions;
use crate::{
    ConnInfo, ConnectRequest, Directory, Effects, Event, EventKind, NextHop, OwnedProfile, Profile, Selection,
    SentPublishFields, Shard,
};

/// Maximum number of matching filters that are reported for one message.
const FILTERS_MAX: usize = 20;
/// Maximum number of buffered acknowledgements that are scanned ahead to see whether an observer wants them.
const ACKS_MAX: usize = 64;

/// Details of the message that is being published, for its retained copy and the events and records of observers.
#[derive(Default)]
pub(crate) struct PublishSource {
    /// The DUP flag and the QoS of the last PUBLISH.
    pub(crate) is_dup: bool,
    pub(crate) qos: QoS,
    /// The client that the will belongs to, if the message is a will.
    pub(crate) will_of: Option<OwnedProfile>,
    pub(crate) recording: RecordingOutcome,
    /// The wait for the retained message that an observer derives from a client's PUBLISH, and the ticket of all such messages.
    pub(super) follow_up_wait: Option<crate::RetainedWait>,
    pub(super) follow_up_ticket: Option<crate::Ticket>,
    pub(super) late_input: Option<super::late_input::LateInput>,
}

/// The parts of a shard that count packets and dropped messages, and report them to observers.
pub struct Reporter<'a> {
    pub(crate) clients: &'a mut Directory,
    pub(crate) subscriptions: &'a Subscriptions,
    pub(crate) stats: &'a mut Stats,
    pub(crate) drops: &'a mut Drops,
    pub(crate) source: &'a PublishSource,
}

impl PublishSource {
    pub(crate) fn will_client_of(&self, message: &MessageRef<'_>) -> Option<Profile<'_>> {
        self.will_of
            .as_ref()
            .map(OwnedProfile::view)
            .filter(|client| client.0.acting_id().as_bytes() == message.publisher)
    }
}

impl Shard {
    /// The steps that only count and report.
    #[inline(always)]
    pub fn reporter(&mut self) -> Reporter<'_> {
        let Shard { clients, subscriptions, stats, drops, source, .. } = self;
        Reporter { clients, subscriptions, stats, drops, source }
    }

    /// Sets which events the shard reports to observers from now on.
    pub fn select_events(&mut self, selection: Selection) {
        self.sessions.set_sinks(&selection);
        self.subscriptions.set_selection(selection);
    }

    /// Takes the counts of the messages that were dropped or refused since the last call.
    pub fn take_drops(&mut self, fx: &mut impl Effects) -> Drops {
        let unlogged = self.sessions.take_drops();
        self.reporter().record_external_drops(&unlogged, fx);
        std::mem::take(&mut self.drops)
    }

    /// Runs `publish` and returns its result. Fails if the Raft log has refused a record of a QoS 1 or 2 message.
    pub fn with_records_required<T>(
        &mut self,
        root: PublishOrigin,
        publish: impl FnOnce(&mut Shard) -> T,
    ) -> Result<T, DropReason> {
        self.source.recording = RecordingOutcome { root, ..RecordingOutcome::default() };
        let result = publish(self);
        self.source.recording.root = PublishOrigin::Unknown;
        self.source.recording.failure.map_or(Ok(result), Err)
    }

    /// Sets whether the next PUBLISH is refused, before it has any effect.
    pub fn refuse_next_publish(&mut self, reason: Option<DropReason>) {
        self.source.recording.refusal = reason;
    }
}

impl Subscriptions {
    #[inline(always)]
    pub(crate) fn wants_event(&self, kind: EventKind) -> bool {
        self.selection().wants_event_kind(kind)
    }
}

impl Directory {
    /// True if an observer watches this client or message. A burst must then be split into single messages.
    #[cold]
    #[inline(never)]
    pub(super) fn is_watched(
        &self,
        slot: Option<u32>,
        message: Option<&MessageRef<'_>>,
        subscriptions: &Subscriptions,
    ) -> bool {
        subscriptions.selection().is_watched(self.client_profile(slot).map(Profile::identity), message)
    }

    fn client_profile(&self, slot: Option<u32>) -> Option<Profile<'_>> {
        self.get(slot?).map(Profile)
    }

    #[inline]
    pub(crate) fn report_session(
        &self,
        slot: u32,
        change: SessionChange,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        if subscriptions.wants_event(EventKind::Session) {
            fx.report_event(Event::Session { client: Profile(&self[slot]), change });
        }
    }

    #[cold]
    #[inline(never)]
    pub(super) fn report_published(
        &self,
        from: Option<u32>,
        message: &MessageRef<'_>,
        is_retained: bool,
        subscriptions: &Subscriptions,
        source: &PublishSource,
        fx: &mut impl Effects,
    ) {
        let client = self.client_profile(from).or_else(|| source.will_client_of(message));
        let is_dup = from.is_some() && source.is_dup;
        fx.report_event(Event::Published {
            client,
            message,
            is_retained,
            is_dup,
            is_lowered: self.is_qos_lowered(from, message, source),
        });
        self.report_matches(message, subscriptions, fx);
    }

    /// True if the QoS was lowered to 0, but a gateway waits for the acknowledgement. See [`Event::Published`].
    pub(super) fn is_qos_lowered(&self, from: Option<u32>, message: &MessageRef<'_>, source: &PublishSource) -> bool {
        message.qos < source.qos && from.is_some_and(|slot| self[slot].message_qos(source.qos) == QoS::AtMostOnce)
    }

    #[cold]
    #[inline(never)]
    pub(super) fn report_arrived(
        &self,
        from: Destination,
        message: &MessageRef<'_>,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        if from.is_peer() {
            fx.report_event(Event::Arrived { message, from: fx.interest().node_key(from) });
        }
        self.report_matches(message, subscriptions, fx);
    }

    fn report_matches(&self, message: &MessageRef<'_>, subscriptions: &Subscriptions, fx: &mut impl Effects) {
        if !subscriptions.wants_event(EventKind::Matched) || !self.is_watched(None, Some(message), subscriptions) {
            return;
        }
        let (index, mut left) = (&subscriptions.index, FILTERS_MAX);
        index.matches(message.topic, |filter, targets| {
            if left > 0 {
                left -= 1;
                fx.report_event(Event::Matched { message, filter: index.filter(filter), targets: targets.len() });
            }
        });
    }

    /// Reports that a message is about to be queued for a client, unless the mailbox will refuse the message.
    #[cold]
    #[inline(never)]
    pub(super) fn report_queued(&self, slot: u32, message: &MessageRef<'_>, qos: u8, fx: &mut impl Effects) {
        let client = &self[slot];
        if qos > 0 || client.is_connected() || client.arriving.is_some() || client.zone.mqueue_store_qos0 {
            fx.report_event(Event::Queued { client: client.identity(), message });
        }
    }

    #[cold]
    #[inline(never)]
    pub(super) fn report_delivered(
        &self,
        slot: u32,
        message: &MessageRef<'_>,
        options: Options,
        fx: &mut impl Effects,
    ) {
        let sent = to_delivery_options(options, &[options.identifier], 0).into();
        fx.report_event(Event::Delivered { client: Profile(&self[slot]), message, sent });
    }

    /// Reports the last `count` messages of the inflight window, which are sent again after a reconnect.
    #[cold]
    #[inline(never)]
    pub(crate) fn report_resent(&self, slot: u32, count: usize, fx: &mut impl Effects) {
        let client = &self[slot];
        let State::Connected { session, .. } = &client.state else { return };
        for entry in session.inflight_entries().skip(session.inflight_count().saturating_sub(count)) {
            if let Some(message) = entry.message() {
                let sent = SentPublishFields { is_dup: true, ..entry.options().into() };
                fx.report_event(Event::Delivered { client: Profile(client), message: &message.view(), sent });
            }
        }
    }

    /// Reports an acknowledgement before the session handles it. Returns the number of bytes at the start of `rest` that
    /// hold further acknowledgements which no observer wants, and which may be handled in the same step.
    #[cold]
    #[inline(never)]
    pub(super) fn report_ack(
        &self,
        slot: u32,
        packet: &Packet<'_>,
        rest: &[u8],
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) -> usize {
        let Packet::Ack(ack) = *packet else { return rest.len() };
        let client = &self[slot];
        let (State::Connected { session, .. }, AckKind::Puback | AckKind::Pubrec) = (&client.state, ack.kind) else {
            return rest.len();
        };
        let watched = |ack: &Ack<'_>| {
            let entry = session.inflight_entry(ack.packet_id)?;
            let message = entry.message()?.view();
            self.is_watched(Some(slot), Some(&message), subscriptions).then(|| (message, entry.options().into()))
        };
        if let Some((message, sent)) = watched(&ack) {
            fx.report_event(Event::Acknowledged { client: Profile(client), message: &message, sent, ack });
        }
        let further = rest.chunks(Ack::PLAIN_BYTES).take(ACKS_MAX).map_while(Ack::decode_plain);
        further.take_while(|next| watched(next).is_none()).count() * Ack::PLAIN_BYTES
    }

    /// Calls `look` with the event that a PUBLISH would cause, without publishing. `topic` is already rewritten.
    pub fn preview_publish_event<T>(
        &self,
        conn: ConnId,
        topic: &str,
        publish: &Publish<'_>,
        created: Epoch,
        look: impl FnOnce(&Event<'_>) -> Option<T>,
    ) -> Option<T> {
        let client = Profile(&self[self.slot_of_conn(conn)?]);
        let Publish { payload, properties, retain, dup, .. } = *publish;
        let qos = client.0.message_qos(publish.qos);
        let message = &MessageRef {
            topic,
            payload,
            properties,
            qos,
            retain,
            created,
            expiry: None,
            publisher: client.id().as_bytes(),
        };
        look(&Event::Published {
            client: Some(client),
            message,
            is_retained: retain,
            is_dup: dup,
            is_lowered: qos < publish.qos,
        })
    }
}

impl Reporter<'_> {
    /// Counts and reports a PUBLISH that the MQTT session has dropped: a duplicate, or one beyond the Receive Maximum.
    #[cold]
    #[inline(never)]
    pub(super) fn record_rejected_publish(
        &mut self,
        slot: u32,
        conn: ConnId,
        publish: Publish<'_>,
        fx: &mut impl Effects,
    ) {
        let reason = match fx.out(conn).close_cause() {
            None => DropReason::Duplicate,
            Some(CloseCause::ByServer(Reason::ReceiveMaximumExceeded)) => DropReason::ReceiveMaximum,
            Some(_) => return,
        };
        reason.count(self.stats, 1);
        if self.subscriptions.wants_event(EventKind::Dropped)
            && let Some(topic) = &self.subscriptions.effective_topic(conn, &publish, self.clients, fx)
        {
            let Publish { payload, properties, qos, retain, .. } = publish;
            let id = self.clients[slot].id.clone();
            let (created, publisher) = (fx.epoch(), id.as_bytes());
            let message = MessageRef { topic, payload, properties, qos, retain, created, expiry: None, publisher };
            self.report_drop(Some(slot), Some(&message), 1, reason, fx);
        }
    }

    /// Counts and reports a dropped or refused message from or to a client.
    #[inline(always)]
    pub(crate) fn record_drop(
        &mut self,
        slot: Option<u32>,
        message: &MessageRef<'_>,
        reason: DropReason,
        fx: &mut impl Effects,
    ) {
        self.count_drop(slot, Some(message), 1, reason, fx);
    }

    /// Counts and reports `count` dropped messages whose contents are not available.
    #[inline(always)]
    pub(crate) fn record_drops(&mut self, slot: Option<u32>, count: usize, reason: DropReason, fx: &mut impl Effects) {
        if count > 0 {
            self.count_drop(slot, None, count as u64, reason, fx);
        }
    }

    /// Counts a dropped message. Inlined so that only the counters for `reason` remain, as some drops are frequent.
    #[inline(always)]
    fn count_drop(
        &mut self,
        slot: Option<u32>,
        message: Option<&MessageRef<'_>>,
        count: u64,
        reason: DropReason,
        fx: &mut impl Effects,
    ) {
        // Do not count `$SYS` messages without subscribers as dropped, because the node publishes them in any case.
        if reason != DropReason::NoSubscribers || !message.is_some_and(|m| m.topic.starts_with("$SYS/")) {
            reason.count(self.stats, count);
        }
        if let Some(client) = slot.and_then(|slot| self.clients.get_mut(slot)) {
            client.info.counts.count_dropped(reason, count);
        }
        if !reason.alarm().is_empty() || self.subscriptions.wants_event(EventKind::Dropped) {
            self.report_drop(slot, message, count, reason, fx);
        }
    }

    #[cold]
    #[inline(never)]
    fn report_drop(
        &mut self,
        slot: Option<u32>,
        message: Option<&MessageRef<'_>>,
        count: u64,
        reason: DropReason,
        fx: &mut impl Effects,
    ) {
        let client = slot.and_then(|slot| self.clients.get(slot)).map(Profile);
        if !reason.alarm().is_empty() {
            let name = client.map(Profile::id).or_else(|| str::from_utf8(message?.publisher_id()).ok());
            self.drops.add(name.unwrap_or_default(), reason, count);
        }
        if self.subscriptions.wants_event(EventKind::Dropped) {
            let client = client.or_else(|| self.source.will_client_of(message?));
            fx.report_event(Event::Dropped { client, message, peer: None, reason, count });
        }
    }

    /// Reports the messages of a session that the node is about to end as dropped. A session with only unsent output counts
    /// as one message.
    pub(crate) fn report_session_drops(&mut self, slot: u32, reason: DropReason, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let inflight = match &client.state {
            State::Connected { session, .. } => session.inflight_count(),
            State::Disconnected(kept) => kept.inflight.len(),
            _ => 0,
        };
        self.record_drops(Some(slot), (client.mailbox.len() + inflight).max(1), reason, fx);
    }

    /// Reports drops that another component has counted, such as a lane to a peer or the Raft replica.
    pub fn record_external_drops(&mut self, drops: &Drops, fx: &mut impl Effects) {
        self.drops.merge(drops);
        for (reason, tally) in drops.iter() {
            fx.report_event(Event::Dropped { client: None, message: None, peer: None, reason, count: tally.total() });
        }
    }

    /// Reports dropped messages of a shared group. The key of the group may be unknown.
    pub(crate) fn record_group_drops(&mut self, key: &str, count: usize, reason: DropReason, fx: &mut impl Effects) {
        let mut drops = Drops::default();
        drops.add(key, reason, count as u64);
        self.record_external_drops(&drops, fx);
    }
}

#[cold]
#[inline(never)]
pub(super) fn report_connack(connect: &Connect<'_>, info: &ConnInfo, reason: Reason, fx: &mut impl Effects) {
    let connect = Connect { client_id: &info.client_id, ..*connect };
    let request = &ConnectRequest::new(&connect, info.peer, info.listener.address, info.listener.gateway, &info.zone);
    fx.report_event(Event::Connack { request, reason });
}

/// Reports the destinations of a message that are outside this node. `hop` tells whether they can be reached.
#[cold]
#[inline(never)]
pub(super) fn report_forwarded(
    message: &MessageRef<'_>,
    destinations: &[Destination],
    hop: fn(u64) -> NextHop,
    fx: &mut impl Effects,
) {
    for to in destinations.iter().filter(|to| to.is_peer()) {
        let to = if to.is_log() { NextHop::RaftLog } else { hop(fx.interest().node_key(*to)) };
        fx.report_event(Event::Forwarded { message, to });
    }
}
