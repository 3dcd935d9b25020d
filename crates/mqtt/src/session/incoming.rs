//! PUBLISH packets from the client: topic aliases, duplicates with QoS 2, and the Receive Maximum.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::num::NonZeroU64;

use super::ack_queue::{AckQueue, AckTicket};
use super::alias::InboundAliases;
use super::limits::PacketLimits;
use super::{AcceptedPublish, Session, Topic};
use crate::codec::Property;
use crate::message::is_forwarded;
use crate::packet::Publish;
use crate::{Epoch, MessageRef, Now, Properties, QoS, Reason};

/// Maximum number of unsent acknowledgements. It is the number of packet identifiers.
const PENDING_ACKS_MAX: usize = 65_535;
/// Number of unsent acknowledgements at which the server should stop reading from the client (back-pressure).
const PENDING_ACKS_MANY: usize = 512;

impl Session {
    /// Encodes the message that a PUBLISH would become, without the payload; `None` if invalid. The session is not changed.
    pub fn encode_message_head(
        &self,
        publish: &Publish<'_>,
        mountpoint: &str,
        publisher: &[u8],
        created: Epoch,
    ) -> Option<Vec<u8>> {
        let PublishProperties { forwarded, expiry, .. } = PublishProperties::split(publish).ok()?;
        let topic = self.topic_of(publish)?;
        let topic = if mountpoint.is_empty() { topic } else { &[mountpoint, topic].concat() };
        let (qos, retain, properties) =
            (self.message_qos(publish.qos), publish.retain, Properties::from_trusted_bytes(&forwarded));
        let mut head = Vec::new();
        MessageRef { topic, payload: &[], properties, qos, retain, created, expiry, publisher }.encode(&mut head);
        crate::message::decode(&head).is_ok().then_some(head)
    }
}

/// State of the messages that the client sends.
#[derive(Debug)]
pub(super) struct IncomingState {
    /// QoS 2 messages that wait for PUBREL. `None` if there are none, to save memory.
    awaiting_rel: Option<Box<AwaitingRel>>,
    /// Maximum number of messages in `awaiting_rel`.
    awaiting_rel_max: Option<u16>,
    alias_max: u16,
    aliases: Option<Box<InboundAliases>>,
}

/// QoS 2 messages from the client between PUBLISH and PUBREL.
#[derive(Debug)]
struct AwaitingRel {
    /// Packet identifiers in ascending order, with the time of arrival. Usually new ones are added at the end and the
    /// first one is removed.
    ids: VecDeque<(u16, Now)>,
    /// Lower bound for the arrival times in `ids`. May be earlier than the actual oldest arrival.
    oldest: Now,
}

impl AwaitingRel {
    fn insert(&mut self, id: u16, now: Now) {
        if self.ids.is_empty() {
            self.oldest = now;
        }
        match self.find(id) {
            Err(at) if at == self.ids.len() => self.ids.push_back((id, now)),
            Err(at) => self.ids.insert(at, (id, now)),
            Ok(_) => {}
        }
    }

    fn remove(&mut self, id: u16) -> bool {
        self.find(id).is_ok_and(|at| if at == 0 { self.ids.pop_front() } else { self.ids.remove(at) }.is_some())
    }

    /// Returns the index of the identifier, or as an error the index at which to insert it.
    fn find(&self, id: u16) -> Result<usize, usize> {
        if self.ids.front().is_some_and(|(first, _)| *first == id) {
            return Ok(0);
        }
        if self.ids.back().is_none_or(|(last, _)| *last < id) {
            return Err(self.ids.len());
        }
        self.ids.binary_search_by_key(&id, |(other, _)| *other)
    }
}

/// The reason why a PUBLISH is not accepted as a new message.
pub(super) enum PublishRejection {
    /// A QoS 2 message that arrived before. Only the PUBREC is repeated [MQTT-4.3.3-10].
    Duplicate(u16),
    /// A QoS 2 message that arrived before and whose PUBREC is not sent yet.
    DuplicatePending,
    /// The client has violated the protocol or a limit. The connection has to be closed.
    Violation(Reason),
}

impl From<Reason> for PublishRejection {
    fn from(reason: Reason) -> PublishRejection {
        PublishRejection::Violation(reason)
    }
}

impl IncomingState {
    pub(super) fn new(
        awaiting_rel_max: Option<u16>,
        alias_max: u16,
        awaiting_rel: Vec<u16>,
        now: Now,
    ) -> IncomingState {
        let mut ids: VecDeque<(u16, Now)> = awaiting_rel.into_iter().map(|id| (id, now)).collect();
        ids.make_contiguous().sort_unstable();
        let awaiting_rel = (!ids.is_empty()).then(|| Box::new(AwaitingRel { ids, oldest: now }));
        IncomingState { awaiting_rel, awaiting_rel_max, alias_max, aliases: None }
    }

    pub(super) fn handle_publish<'p>(
        &mut self,
        publish: &Publish<'p>,
        rules: &PacketLimits,
        acks: &mut AckQueue,
        now: Now,
    ) -> Result<AcceptedPublish<'p>, PublishRejection> {
        let qos = rules.check_qos_and_retain(publish.qos, publish.retain)?;
        let properties = PublishProperties::split(publish)?;
        let topic = self.resolve_topic(publish.topic, properties.alias)?;
        rules.check_topic(&topic)?;
        if publish.qos == QoS::ExactlyOnce && self.is_awaiting_rel(publish.packet_id) {
            let is_pending = acks.is_pubrec_pending(publish.packet_id);
            return Err(if is_pending {
                PublishRejection::DuplicatePending
            } else {
                PublishRejection::Duplicate(publish.packet_id)
            });
        }
        self.check_receive_max(publish.qos, rules, acks, now)?;
        if publish.qos == QoS::ExactlyOnce {
            self.start_awaiting_pubrel(publish.packet_id, now);
        }
        Ok(AcceptedPublish {
            topic,
            qos,
            retain: publish.retain,
            dup: publish.dup,
            properties: properties.forwarded,
            expiry: properties.expiry,
            payload: publish.payload,
            ticket: acks.issue_ticket(publish.qos, publish.packet_id),
        })
    }

    #[inline(always)]
    fn start_awaiting_pubrel(&mut self, packet_id: u16, now: Now) {
        let empty = || Box::new(AwaitingRel { ids: VecDeque::new(), oldest: now });
        self.awaiting_rel.get_or_insert_with(empty).insert(packet_id, now);
    }

    /// Checks the Receive Maximum [MQTT-3.3.4-7]. A QoS 1 message counts until its PUBACK, a QoS 2 message until its
    /// PUBREL. Clients of 3.x do not know this limit, so only their QoS 2 messages count.
    fn check_receive_max(&mut self, qos: QoS, rules: &PacketLimits, acks: &AckQueue, now: Now) -> Result<(), Reason> {
        if qos == QoS::AtMostOnce {
            return Ok(());
        }
        let qos1 = if rules.version.is_v5() { acks.pending_puback_count() } else { 0 };
        let counts = qos == QoS::ExactlyOnce || rules.version.is_v5();
        if counts
            && let Some(max) = self.awaiting_rel_max.map(usize::from)
            && self.awaiting_rel_count() + qos1 >= max
        {
            self.expire(now, rules.await_rel_timeout_ms);
            if self.awaiting_rel_count() + qos1 >= max {
                return Err(Reason::ReceiveMaximumExceeded);
            }
        }
        if acks.len() >= PENDING_ACKS_MAX { Err(Reason::ReceiveMaximumExceeded) } else { Ok(()) }
    }

    fn resolve_topic<'p>(&mut self, name: &'p str, alias: Option<u16>) -> Result<Topic<'p>, Reason> {
        let Some(alias) = alias else {
            return if name.is_empty() { Err(Reason::ProtocolError) } else { Ok(Topic::Packet(name)) };
        };
        // An alias must be between 1 and the Topic Alias Maximum [MQTT-3.3.2-8] [MQTT-3.3.2-9].
        if alias == 0 || alias > self.alias_max {
            return Err(Reason::TopicAliasInvalid);
        }
        if name.is_empty() {
            let known = self.aliases.as_ref().and_then(|a| a.topic(alias));
            return known.cloned().map(Topic::Alias).ok_or(Reason::ProtocolError);
        }
        self.aliases.get_or_insert_default().set(alias, name)?;
        Ok(Topic::Packet(name))
    }

    /// Returns the topic of a PUBLISH that has not been handled yet; `None` if its alias is unknown.
    pub(super) fn topic_of<'p>(&'p self, publish: &Publish<'p>) -> Option<&'p str> {
        if !publish.topic.is_empty() {
            return Some(publish.topic);
        }
        let alias = publish.properties.iter().find_map(|property| match property {
            Property::TopicAlias(alias) => Some(alias),
            _ => None,
        })?;
        self.aliases.as_ref()?.topic(alias).map(|topic| &**topic)
    }

    /// Handles a PUBREL. Returns whether the packet identifier was known.
    pub(super) fn handle_pubrel(&mut self, packet_id: u16) -> bool {
        self.awaiting_rel.as_mut().is_some_and(|waiting| waiting.remove(packet_id))
    }

    pub(super) fn is_awaiting_rel(&self, packet_id: u16) -> bool {
        self.awaiting_rel.as_ref().is_some_and(|waiting| waiting.find(packet_id).is_ok())
    }

    pub(super) fn awaiting_rel_count(&self) -> usize {
        self.awaiting_rel.as_ref().map_or(0, |waiting| waiting.ids.len())
    }

    pub(super) fn awaiting_rel_ids(&self) -> Vec<u16> {
        self.awaiting_rel.iter().flat_map(|waiting| waiting.ids.iter().map(|(id, _)| *id)).collect()
    }

    /// Returns the time at which the first PUBREL may be overdue.
    pub(super) fn next_pubrel_deadline(&self, timeout_ms: Option<NonZeroU64>) -> Option<Now> {
        let awaiting_rel = self.awaiting_rel.as_ref().filter(|waiting| !waiting.ids.is_empty())?;
        Some(awaiting_rel.oldest.plus(timeout_ms?.get()))
    }

    /// Removes messages whose PUBREL is overdue, and frees memory that is not needed.
    pub(super) fn expire(&mut self, now: Now, timeout_ms: Option<NonZeroU64>) {
        if self.next_pubrel_deadline(timeout_ms).is_some_and(|at| now >= at)
            && let (Some(awaiting_rel), Some(timeout_ms)) = (&mut self.awaiting_rel, timeout_ms)
        {
            awaiting_rel.ids.retain(|(_, arrived_at)| now.since(*arrived_at) < timeout_ms.get());
            awaiting_rel.oldest = awaiting_rel.ids.iter().map(|(_, arrived_at)| *arrived_at).min().unwrap_or(now);
        }
        self.awaiting_rel.take_if(|waiting| waiting.ids.is_empty());
    }
}

/// The properties of a PUBLISH, split into properties to forward to subscribers and properties for the server.
struct PublishProperties<'p> {
    forwarded: Cow<'p, [u8]>,
    expiry: Option<u32>,
    alias: Option<u16>,
}

impl<'p> PublishProperties<'p> {
    #[inline(always)]
    fn split(publish: &Publish<'p>) -> Result<PublishProperties<'p>, Reason> {
        let mut properties = PublishProperties { forwarded: Cow::Borrowed(&[]), expiry: None, alias: None };
        let raw = publish.properties.raw();
        if raw.is_empty() {
            return Ok(properties);
        }
        // Find the byte range of the forwarded properties. They are usually contiguous, and then need not be copied.
        let (mut at, mut run, mut runs) = (0, 0..0, 0);
        for (property, bytes) in publish.properties.iter_with_bytes() {
            if is_forwarded(&property) {
                if run.end != at || runs == 0 {
                    runs += 1;
                    run.start = at;
                }
                run.end = at + bytes.len();
            }
            at += bytes.len();
            match property {
                Property::MessageExpiry(seconds) => properties.expiry = Some(seconds),
                Property::TopicAlias(alias) => properties.alias = Some(alias),
                // A client must not send a subscription identifier [MQTT-3.3.4-6].
                Property::SubscriptionId(_) => return Err(Reason::ProtocolError),
                _ => {}
            }
        }
        properties.forwarded = if runs <= 1 {
            Cow::Borrowed(&raw[run])
        } else {
            let forwarded = publish.properties.iter_with_bytes().filter(|(p, _)| is_forwarded(p));
            Cow::Owned(forwarded.flat_map(|(_, bytes)| bytes).copied().collect())
        };
        Ok(properties)
    }
}

impl super::Session {
    /// Undoes [`Self::forget_publish`], as if the PUBLISH had arrived now. Returns its new ticket.
    pub fn resume_publish(&mut self, ticket: AckTicket, now: Now) -> AckTicket {
        self.restart_keep_alive(now);
        if let Some(packet_id) = ticket.qos2_packet_id() {
            self.incoming.start_awaiting_pubrel(packet_id, now);
        }
        self.acks.issue_ticket(ticket.qos(), ticket.packet_id())
    }

    /// Returns whether a QoS 2 message of the client waits for its PUBREL.
    pub fn awaits_pubrel(&self, packet_id: u16) -> bool {
        self.incoming.is_awaiting_rel(packet_id)
    }

    /// Returns whether the next PUBLISH might exceed a limit, and so should wait until earlier messages are acknowledged.
    pub fn has_many_pending_acks(&self) -> bool {
        self.has_pending_acks() && self.capacity_for_pending_acks() == 0
    }

    /// Returns how many more unacknowledged QoS 1 messages are allowed before the next PUBLISH has to wait.
    pub fn capacity_for_pending_acks(&self) -> usize {
        let counted = self.incoming.awaiting_rel_count()
            + if self.rules.version.is_v5() { self.acks.pending_puback_count() } else { 0 };
        let allowed = self.incoming.awaiting_rel_max.map_or(usize::MAX, usize::from);
        allowed.saturating_sub(counted).min(PENDING_ACKS_MANY.saturating_sub(self.acks.len()))
    }

    /// Returns the topic of a PUBLISH that has not been handled yet; `None` if its alias is unknown.
    pub fn topic_of<'p>(&'p self, publish: &Publish<'p>) -> Option<&'p str> {
        self.incoming.topic_of(publish)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(list: &[Property<'_>]) -> (Vec<u8>, bool, Option<u32>, Option<u16>) {
        let mut raw = Vec::new();
        list.iter().for_each(|p| p.write(&mut raw));
        let publish = Publish {
            dup: false,
            qos: QoS::AtMostOnce,
            retain: false,
            topic: "t",
            packet_id: 0,
            properties: Properties::from_trusted_bytes(&raw),
            payload: b"",
        };
        let properties = PublishProperties::split(&publish).unwrap();
        let is_borrowed = matches!(properties.forwarded, Cow::Borrowed(_));
        (properties.forwarded.into_owned(), is_borrowed, properties.expiry, properties.alias)
    }

    #[test]
    fn forwarded_properties_are_copied_only_if_they_are_not_contiguous() {
        let (user, format) = (Property::User(("k", "v")), Property::PayloadFormat(1));
        let (expiry, alias) = (Property::MessageExpiry(9), Property::TopicAlias(3));
        let mut both = Vec::new();
        user.write(&mut both);
        format.write(&mut both);
        assert_eq!(split(&[]), (vec![], true, None, None));
        assert_eq!(split(&[expiry, alias]), (vec![], true, Some(9), Some(3)));
        assert_eq!(split(&[user, format]), (both.clone(), true, None, None));
        assert_eq!(split(&[expiry, user, format, alias]), (both.clone(), true, Some(9), Some(3)));
        assert_eq!(split(&[user, expiry, format]), (both, false, Some(9), None));
    }
}
