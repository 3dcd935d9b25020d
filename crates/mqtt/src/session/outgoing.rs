//! Messages to the client: packet identifiers, the window of unacknowledged messages, and topic aliases.
//!
//! Messages are never sent again on the same connection. 5.0 forbids it [MQTT-4.4.0-1], and in 3.x it is useless
//! because the transport is reliable.

use std::collections::VecDeque;

use super::alias::OutboundAliases;
use super::encode_cache::{EncodeCache, SharedBuffer};
use super::inflight::{InflightEntry, InflightState, SubscriptionIds};
use super::output_buffer::LARGE_PAYLOAD_BYTES;
use super::{ClientCapabilities, OutputBuffer};
use crate::packet::{Ack, AckKind, ForwardedPublish};
use crate::{Epoch, Message, MessageRef, QoS, Reason, Version};

/// Options for one delivery of a message.
#[derive(Clone, Copy, Debug)]
pub struct DeliveryOptions<'a> {
    /// QoS of this delivery. It may differ from the QoS of the message.
    pub qos: QoS,
    /// Retain flag of the PUBLISH to the client.
    pub retain: bool,
    /// Identifiers of all matching subscriptions, each from 1 to 268,435,455.
    pub subscription_ids: &'a [u32],
    /// Opaque value from the caller, which is kept with the message until the client acknowledges the message.
    pub tag: u32,
}

/// The result of delivering a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// The message is in the output buffer and, if its QoS is not 0, in the window.
    Sent,
    /// The window is full and nothing was changed. Try again after [`super::Request::Acked`].
    WindowFull,
    /// The message exceeds the Maximum Packet Size of the client or of the protocol. It is dropped as if it had been
    /// delivered [MQTT-3.1.2-25].
    TooLarge,
    /// The message has expired [MQTT-3.3.2-5].
    Expired,
}

/// Changes the topics of messages to a client that has a mountpoint or uses topic aliases.
#[derive(Debug)]
struct TopicRewrite {
    /// Prefix that is removed from topics.
    mountpoint: Box<str>,
    aliases: OutboundAliases,
}

impl TopicRewrite {
    fn new(alias_max: u16) -> Box<TopicRewrite> {
        Box::new(TopicRewrite { mountpoint: Box::default(), aliases: OutboundAliases::new(alias_max) })
    }

    /// Removes the mountpoint from the topic. A session may still have subscriptions from a connection with another
    /// mountpoint. Topics with a different prefix stay unchanged.
    fn apply<'a>(&self, message: &MessageRef<'a>) -> MessageRef<'a> {
        let topic = message.topic.strip_prefix(&*self.mountpoint).filter(|topic| !topic.is_empty());
        MessageRef { topic: topic.unwrap_or(message.topic), ..*message }
    }
}

/// The effect of an acknowledgement from the client.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AckOutcome {
    /// Send a PUBREL with this reason.
    SendPubrel(Reason),
    /// The exchange is complete, and there is capacity in the window.
    Completed,
    /// The packet identifier is unknown. Nothing changes.
    UnknownId,
    /// The type of the acknowledgement does not fit the message. This is a protocol error.
    Violation,
}

/// State of the messages to one client.
#[derive(Debug)]
pub(super) struct OutgoingState {
    /// Maximum number of messages in the window; not 0.
    inflight_max: u16,
    /// Last packet identifier that was used; 0 in a new session.
    last_id: u16,
    /// The inflight window. `None` while the client is idle, to save memory.
    window: Option<Box<InflightWindow>>,
    topic_rewrite: Option<Box<TopicRewrite>>,
}

/// Messages that the client has not acknowledged.
#[derive(Debug)]
struct InflightWindow {
    /// Messages in the order of sending.
    entries: VecDeque<InflightEntry>,
    /// True if the packet identifiers in `entries` are in ascending order, starting from the first one and wrapping
    /// around.
    is_sorted: bool,
    /// Number of messages at the end of `entries` that are not sent yet on this connection. They belong to an earlier
    /// connection and did not fit in the window.
    unsent: u16,
}

impl OutgoingState {
    /// Continues with the state of an earlier connection. Also returns the identifiers of QoS 2 messages from the
    /// client that wait for PUBREL.
    pub(super) fn resume(inflight: InflightState, inflight_max: u16, alias_max: u16) -> (OutgoingState, Vec<u16>) {
        let InflightState { entries, awaiting_rel, last_id } = inflight;
        let outgoing = OutgoingState {
            inflight_max: inflight_max.max(1),
            last_id,
            window: (!entries.is_empty()).then(|| Box::new(InflightWindow::resume(entries))),
            topic_rewrite: (alias_max > 0).then(|| TopicRewrite::new(alias_max)),
        };
        (outgoing, awaiting_rel)
    }

    pub(super) fn set_mountpoint(&mut self, mountpoint: &str) {
        if !mountpoint.is_empty() {
            self.topic_rewrite.get_or_insert_with(|| TopicRewrite::new(0)).mountpoint = mountpoint.into();
        }
    }

    /// Returns the total size of the messages in the window.
    pub(super) fn inflight_bytes(&self) -> usize {
        let entries = self.window.iter().flat_map(|window| &window.entries);
        entries.filter_map(|e| e.message.as_ref()).map(|m| m.as_bytes().len()).sum()
    }

    /// Sends a message with the QoS of `options`. The message is copied to a shared buffer if its QoS is 1 or 2 or its
    /// payload is large.
    #[inline(never)]
    pub(super) fn deliver(
        &mut self,
        client: ClientCapabilities,
        message: &MessageRef<'_>,
        cache: &mut impl SharedBuffer,
        options: &DeliveryOptions<'_>,
        epoch: Epoch,
        out: &mut OutputBuffer,
    ) -> DeliveryOutcome {
        if message.is_expired(epoch) {
            return DeliveryOutcome::Expired;
        }
        let rewritten = self.topic_rewrite.as_ref().map(|rewrite| rewrite.apply(message));
        let forwarded = rewritten.as_ref().unwrap_or(message);
        let mut packet = ForwardedPublish {
            message: forwarded,
            dup: false,
            qos: options.qos,
            retain: options.retain,
            packet_id: 0,
            expiry: message.seconds_left(epoch),
            subscription_ids: options.subscription_ids,
            alias: None,
        };
        let bytes = packet.encoded_len(client.version);
        if bytes > client.packet_bytes_max as usize || forwarded.topic.len() > usize::from(u16::MAX) {
            return DeliveryOutcome::TooLarge;
        }
        if options.qos > QoS::AtMostOnce {
            let Some(id) = self.add_to_window(message, cache, options) else {
                return DeliveryOutcome::WindowFull;
            };
            packet.packet_id = id;
        } else if message.payload.len() >= LARGE_PAYLOAD_BYTES {
            cache.shared_message(message);
        }
        // A new alias adds at most seven bytes to the packet.
        if let Some(TopicRewrite { aliases, .. }) = self.topic_rewrite.as_deref_mut()
            && bytes + 7 <= client.packet_bytes_max as usize
        {
            packet.alias = aliases.alias_for(forwarded.topic);
        }
        send_publish(&packet, client.version, cache.message(), out);
        DeliveryOutcome::Sent
    }

    /// Sends the packet in `cache`, which must have been encoded for these options.
    #[inline(always)]
    pub(super) fn deliver_cached(
        &mut self,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        options: &DeliveryOptions<'_>,
        packet_bytes_max: usize,
        out: &mut OutputBuffer,
    ) -> DeliveryOutcome {
        let is_large = message.payload.len() >= LARGE_PAYLOAD_BYTES;
        let payload = if is_large { message.payload.len() } else { 0 };
        if cache.packet().0.len() + payload > packet_bytes_max {
            return DeliveryOutcome::TooLarge;
        }
        let mut id = None;
        if options.qos > QoS::AtMostOnce {
            id = self.add_to_window(message, cache, options);
            if id.is_none() {
                return DeliveryOutcome::WindowFull;
            }
        } else if is_large {
            cache.shared_message(message);
        }
        let (packet, packet_id_offset) = cache.packet();
        out.append_cached_packet(packet, id.map(|id| (packet_id_offset, id)), cache.message().filter(|_| is_large));
        DeliveryOutcome::Sent
    }

    /// Returns whether a mountpoint or topic aliases change topics for this client, so that it cannot use cached packets.
    pub(super) fn rewrites_topics(&self) -> bool {
        self.topic_rewrite.is_some()
    }

    /// Adds a QoS 1 or 2 message to the window. Returns its packet identifier, or `None` if the window is full.
    #[inline(always)]
    fn add_to_window(
        &mut self,
        message: &MessageRef<'_>,
        cache: &mut impl SharedBuffer,
        options: &DeliveryOptions<'_>,
    ) -> Option<u16> {
        if !self.has_capacity() {
            return None;
        }
        let id = self.next_id();
        // The window comes first, so that the entry need not be kept on the stack during its allocation.
        let window = self.window.get_or_insert_with(|| Box::new(InflightWindow::resume(VecDeque::new())));
        window.push(InflightEntry {
            id,
            qos: options.qos,
            retain: options.retain,
            message: Some(cache.shared_message(message).clone()),
            subscription_ids: SubscriptionIds::new(options.subscription_ids),
            tag: options.tag,
        });
        Some(id)
    }

    /// Returns whether messages of an earlier connection wait to be sent again.
    pub(super) fn has_unsent(&self) -> bool {
        self.window.as_ref().is_some_and(|window| window.unsent > 0)
    }

    /// Sends messages of an earlier connection again while there is capacity in the window: a PUBLISH with DUP or, after a
    /// PUBREC, a PUBREL. Identifiers and order stay the same [MQTT-4.4.0-1] [MQTT-4.6.0-1].
    pub(super) fn resend_messages(&mut self, client: ClientCapabilities, epoch: Epoch, out: &mut OutputBuffer) {
        // Send nothing if the connection is closing: no packet may follow a CONNACK that closes it.
        let Some(window) = self.window.as_mut().filter(|_| out.close_cause().is_none()) else { return };
        while window.unsent > 0 && window.entries.len() - usize::from(window.unsent) < usize::from(self.inflight_max) {
            let position = window.entries.len() - usize::from(window.unsent);
            window.unsent -= 1;
            let entry = &window.entries[position];
            let Some(message) = &entry.message else {
                send_pubrel(entry.id, client, out);
                continue;
            };
            let view = message.view();
            let view = self.topic_rewrite.as_ref().map_or(view, |rewrite| rewrite.apply(&view));
            // Expired messages are sent too, because their delivery has already started.
            let packet = retransmission_packet(entry, &view, epoch);
            if packet.encoded_len(client.version) > client.packet_bytes_max as usize {
                // The client's Maximum Packet Size is smaller than on the earlier connection.
                match crate::gap::removed_from(message) {
                    Some(plain) => (window.entries[position].message, window.unsent) = (Some(plain), window.unsent + 1),
                    None => drop(window.entries.remove(position)),
                }
                continue;
            }
            send_publish(&packet, client.version, Some(message), out);
        }
    }

    /// Sends the PUBRELs that are queued behind messages which do not fit in the inflight window. The window limits only
    /// PUBLISH packets [MQTT-3.3.4-10].
    pub(super) fn resend_pubrels(&mut self, client: ClientCapabilities, out: &mut OutputBuffer) {
        let Some(window) = self.window.as_mut().filter(|window| window.unsent > 0 && out.close_cause().is_none())
        else {
            return;
        };
        let unsent = window.entries.split_off(window.entries.len() - usize::from(window.unsent));
        let (released, waiting): (Vec<InflightEntry>, Vec<InflightEntry>) =
            unsent.into_iter().partition(|entry| entry.message.is_none());
        window.unsent -= released.len() as u16;
        released.iter().for_each(|entry| send_pubrel(entry.id, client, out));
        window.entries.extend(released.into_iter().chain(waiting));
        window.is_sorted = is_sorted(&window.entries);
    }

    /// Handles a PUBACK or PUBCOMP, which completes an exchange.
    #[inline(always)]
    pub(super) fn handle_final_ack(&mut self, id: u16, kind: AckKind) -> AckOutcome {
        // Nearly always this is about the oldest message.
        if let Some(window) = self.window.as_mut().filter(|window| window.unsent == 0)
            && window.entries.front().is_some_and(|first| first.id == id && awaited_ack(first) == kind)
        {
            window.entries.pop_front();
            window.is_sorted |= window.entries.is_empty();
            return AckOutcome::Completed;
        }
        self.complete_exchange(id, kind)
    }

    fn complete_exchange(&mut self, id: u16, kind: AckKind) -> AckOutcome {
        let Some(window) = &mut self.window else { return AckOutcome::UnknownId };
        let Some(position) = window.find(id) else { return AckOutcome::UnknownId };
        if awaited_ack(&window.entries[position]) != kind {
            return AckOutcome::Violation;
        }
        window.remove(position);
        AckOutcome::Completed
    }

    /// Handles a PUBREC. The message can be discarded, but its packet identifier stays in use [MQTT-4.3.3-4].
    pub(super) fn handle_pubrec(&mut self, id: u16, reason: Reason) -> AckOutcome {
        let found = self.window.as_mut().and_then(|window| window.find(id).map(|position| (window, position)));
        match found {
            Some((window, position)) if window.entries[position].qos != QoS::ExactlyOnce => AckOutcome::Violation,
            // A PUBREC with an error completes the exchange. No PUBREL may follow.
            Some((window, position)) if reason.is_error() => {
                window.remove(position);
                AckOutcome::Completed
            }
            Some((window, position)) => {
                let entry = &mut window.entries[position];
                entry.message = None;
                entry.subscription_ids = SubscriptionIds::new(&[]);
                AckOutcome::SendPubrel(Reason::Success)
            }
            None if reason.is_error() => AckOutcome::UnknownId,
            None => AckOutcome::SendPubrel(Reason::PacketIdNotFound),
        }
    }

    pub(super) fn entry(&self, id: u16) -> Option<&InflightEntry> {
        let window = self.window.as_ref()?;
        window.entries.get(window.find(id)?)
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.inflight_count() < usize::from(self.inflight_max)
    }

    /// Returns the number of messages in the window.
    pub(super) fn inflight_count(&self) -> usize {
        self.window.as_ref().map_or(0, |window| window.entries.len())
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &InflightEntry> {
        self.window.iter().flat_map(|window| &window.entries)
    }

    pub(super) fn set_inflight_max(&mut self, max: u16) {
        self.inflight_max = max.max(1);
    }

    pub(super) fn inflight_max(&self) -> u16 {
        self.inflight_max
    }

    pub(super) fn into_inflight_state(self, awaiting_rel: Vec<u16>) -> InflightState {
        let mut entries = self.window.map(|window| window.entries).unwrap_or_default();
        // The client may never reconnect, so free the spare capacity of the queue.
        entries.shrink_to_fit();
        InflightState { entries, awaiting_rel, last_id: self.last_id }
    }

    /// Frees memory that an idle client does not need.
    pub(super) fn shrink(&mut self) {
        self.window.take_if(|window| window.entries.is_empty());
    }

    #[cfg(test)]
    pub(super) fn allocated_capacity(&self) -> usize {
        self.window.as_ref().map_or(0, |window| window.entries.capacity())
    }

    /// Returns the next packet identifier from 1 to 65,535 that is not in use [MQTT-2.2.1-4].
    pub(super) fn next_id(&mut self) -> u16 {
        while !self.advance_id() {}
        self.last_id
    }

    /// Advances to the next packet identifier and returns whether it is free. Not inlined, to spare callers the loop setup.
    #[inline(never)]
    fn advance_id(&mut self) -> bool {
        self.last_id = self.last_id.checked_add(1).unwrap_or(1);
        self.window.as_ref().is_none_or(|window| window.find(self.last_id).is_none())
    }
}

impl super::Session {
    /// Sets the packet identifier of the next message, for a caller that assigns identifiers itself. `id` must not be in
    /// use.
    pub fn set_next_packet_id(&mut self, id: u16) {
        self.outgoing.last_id = id.wrapping_sub(1);
    }

    /// Gives up a message of an earlier connection before it is sent again. A QoS 2 message still gets its PUBREL, as the
    /// client may have received it and keeps its packet identifier until then [MQTT-4.3.3-10].
    pub fn withdraw(&mut self, id: u16) {
        let Some(window) = &mut self.outgoing.window else { return };
        match window.find(id) {
            Some(position) if window.entries[position].qos == QoS::ExactlyOnce => {
                window.entries[position].message = None;
            }
            Some(position) => window.remove(position),
            None => {}
        }
    }

    /// Retransmits a message of an earlier connection, or its PUBREL, even if the inflight window is full. Returns false if
    /// the message is too large for this connection.
    pub fn retransmit(&mut self, entry: InflightEntry, epoch: Epoch, out: &mut OutputBuffer) -> bool {
        let (client, OutgoingState { window, topic_rewrite, .. }) = (self.capabilities(), &mut self.outgoing);
        match &entry.message {
            _ if out.close_cause().is_some() => {}
            None => send_pubrel(entry.id, client, out),
            Some(message) => {
                let view = topic_rewrite.as_ref().map_or(message.view(), |rewrite| rewrite.apply(&message.view()));
                let packet = retransmission_packet(&entry, &view, epoch);
                if packet.encoded_len(client.version) > client.packet_bytes_max as usize {
                    let message = crate::gap::removed_from(message);
                    return message.is_some() && self.retransmit(InflightEntry { message, ..entry }, epoch, out);
                }
                send_publish(&packet, client.version, Some(message), out);
            }
        }
        window.get_or_insert_with(|| Box::new(InflightWindow::resume(VecDeque::new()))).push(entry);
        true
    }
}

impl InflightWindow {
    fn resume(entries: VecDeque<InflightEntry>) -> InflightWindow {
        let unsent = u16::try_from(entries.len()).unwrap_or(u16::MAX);
        InflightWindow { is_sorted: is_sorted(&entries), entries, unsent }
    }

    #[inline(always)]
    fn push(&mut self, entry: InflightEntry) {
        if let (Some(first), Some(last)) = (self.entries.front(), self.entries.back()) {
            self.is_sorted &= packet_id_distance(first.id, last.id) < packet_id_distance(first.id, entry.id);
        }
        self.entries.push_back(entry);
    }

    fn remove(&mut self, position: usize) {
        if position >= self.entries.len() - usize::from(self.unsent) {
            self.unsent -= 1;
        }
        if position == 0 {
            self.entries.pop_front();
        } else {
            self.entries.remove(position);
        }
        self.is_sorted |= self.entries.is_empty();
    }

    /// Returns the index of the message with this packet identifier. The common case, the oldest message, is checked first.
    /// Other lookups are also fast, even in the largest window.
    #[inline(always)]
    fn find(&self, id: u16) -> Option<usize> {
        let first = self.entries.front()?.id;
        if first == id {
            return Some(0);
        }
        if self.is_sorted {
            let wanted = packet_id_distance(first, id);
            // Fast path: a newly assigned packet identifier is usually higher than all identifiers in use.
            if self.entries.back().is_some_and(|last| packet_id_distance(first, last.id) < wanted) {
                return None;
            }
            // Identifiers are consecutive unless the client has acknowledged messages out of order.
            if self.entries.get(wanted.into()).is_some_and(|entry| entry.id == id) {
                return Some(wanted.into());
            }
            return self.entries.binary_search_by_key(&wanted, |e| packet_id_distance(first, e.id)).ok();
        }
        self.entries.iter().position(|e| e.id == id)
    }
}

#[inline(always)]
fn awaited_ack(entry: &InflightEntry) -> AckKind {
    match (entry.qos, &entry.message) {
        (QoS::ExactlyOnce, None) => AckKind::Pubcomp,
        (QoS::ExactlyOnce, Some(_)) => AckKind::Pubrec,
        _ => AckKind::Puback,
    }
}

/// Builds the PUBLISH, with DUP set, that retransmits a message.
fn retransmission_packet<'a>(
    entry: &'a InflightEntry,
    message: &'a MessageRef<'a>,
    epoch: Epoch,
) -> ForwardedPublish<'a> {
    ForwardedPublish {
        message,
        dup: true,
        qos: entry.qos,
        retain: entry.retain,
        packet_id: entry.id,
        expiry: message.seconds_left(epoch),
        subscription_ids: entry.subscription_ids.as_slice(),
        alias: None,
    }
}

fn send_pubrel(id: u16, client: ClientCapabilities, out: &mut OutputBuffer) {
    let pubrel = Ack::new(AckKind::Pubrel, id, Reason::Success);
    out.append_packet(|bytes| pubrel.encode(client.version, bytes));
}

#[inline(always)]
fn send_publish(packet: &ForwardedPublish<'_>, version: Version, shared: Option<&Message>, out: &mut OutputBuffer) {
    out.append_publish(
        #[inline(always)]
        |bytes| packet.encode_head(version, bytes),
        packet.message.payload,
        shared,
    );
}

/// Returns the distance from `first` to `id`, wrapping around.
fn packet_id_distance(first: u16, id: u16) -> u16 {
    id.wrapping_sub(first)
}

fn is_sorted(entries: &VecDeque<InflightEntry>) -> bool {
    let Some(first) = entries.front() else { return true };
    entries.iter().map(|e| packet_id_distance(first.id, e.id)).is_sorted_by(|a, b| a < b)
}
