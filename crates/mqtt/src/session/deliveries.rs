//! Writes messages to a client's output buffer in one of three ways: encoded for this client alone, copied from another
//! client's packet, or as part of a burst.

use super::encode_cache::CacheKey;
use super::{Burst, DeliveryOptions, DeliveryOutcome, EncodeCache, LARGE_PAYLOAD_BYTES, OutputBuffer, Session};
use crate::{Epoch, Message, MessageRef, QoS, gap};

impl Session {
    /// Sends a message to the client if possible. Encodings that other clients can use are kept in `cache`.
    #[inline(always)]
    pub fn deliver(
        &mut self,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        options: &DeliveryOptions<'_>,
        epoch: Epoch,
        out: &mut OutputBuffer,
    ) -> DeliveryOutcome {
        let outcome = self.try_deliver(message, cache, options, epoch, out);
        self.skip_id_if_dropped(options.qos, outcome)
    }

    /// Like [`Session::deliver`], for a message that has its own buffer and no other receiver.
    pub fn deliver_queued(
        &mut self,
        mut message: &Message,
        options: &DeliveryOptions<'_>,
        epoch: Epoch,
        out: &mut OutputBuffer,
    ) -> DeliveryOutcome {
        let outcome = self.outgoing.deliver(self.capabilities(), &message.view(), &mut message, options, epoch, out);
        if outcome == DeliveryOutcome::TooLarge
            && let Some(plain) = gap::removed_from(message)
        {
            return self.deliver_queued(&plain, options, epoch, out);
        }
        self.skip_id_if_dropped(options.qos, outcome)
    }

    /// Like [`Session::deliver_queued`], but a message that is not sent uses up no packet identifier. Returns whether it was sent.
    #[cold]
    pub fn offer_queued(
        &mut self,
        mut message: &Message,
        options: &DeliveryOptions<'_>,
        epoch: Epoch,
        out: &mut OutputBuffer,
    ) -> bool {
        let outcome = self.outgoing.deliver(self.capabilities(), &message.view(), &mut message, options, epoch, out);
        outcome == DeliveryOutcome::Sent
    }

    /// A dropped message uses up a packet identifier, as if it had been sent [MQTT-3.1.2-25]. Clients of Mosquitto see the same
    /// gap, because Mosquitto numbers messages on arrival.
    #[inline(always)]
    fn skip_id_if_dropped(&mut self, qos: QoS, outcome: DeliveryOutcome) -> DeliveryOutcome {
        if qos > QoS::AtMostOnce && matches!(outcome, DeliveryOutcome::TooLarge | DeliveryOutcome::Expired) {
            self.outgoing.next_id();
        }
        outcome
    }

    /// Sends the cached QoS 0 packet that another client has just received. Returns false if the packet is not suitable for
    /// this client; the caller must then use [`Session::deliver`].
    #[inline(always)]
    pub fn deliver_cached_qos0(
        &self,
        message: &MessageRef<'_>,
        cache: &EncodeCache,
        retain: bool,
        out: &mut OutputBuffer,
    ) -> bool {
        let (packet, _) = cache.packet();
        let fits = cache.has_packet(self.cache_key(QoS::AtMostOnce, retain))
            && message.expiry.is_none()
            && message.payload.len() < LARGE_PAYLOAD_BYTES
            && self.can_reuse_packet(packet.len());
        if fits {
            out.append_cached_packet(packet, None, None);
        }
        fits
    }

    fn try_deliver(
        &mut self,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        options: &DeliveryOptions<'_>,
        epoch: Epoch,
        out: &mut OutputBuffer,
    ) -> DeliveryOutcome {
        let is_plain = options.subscription_ids.is_empty() && !self.outgoing.rewrites_topics();
        if cache.has_several_receivers() && is_plain {
            if message.is_expired(epoch) {
                return DeliveryOutcome::Expired;
            }
            let key = self.cache_key(options.qos, options.retain);
            if !cache.has_packet(key) && !cache.encode_packet(key, message, self.version(), epoch) {
                return DeliveryOutcome::TooLarge;
            }
            return self.outgoing.deliver_cached(message, cache, options, self.rules.client_packet_max as usize, out);
        }
        self.outgoing.deliver(self.capabilities(), message, cache, options, epoch, out)
    }

    /// Sends a whole burst with QoS 0 to the client. `topic` is the topic of the messages. Returns false if the
    /// messages have to be delivered one by one.
    #[inline]
    pub fn deliver_burst(
        &self,
        burst: &Burst<'_>,
        topic: &str,
        cache: &mut EncodeCache,
        out: &mut OutputBuffer,
    ) -> bool {
        if !self.can_reuse_packet(burst.packet_bytes_max(topic)) {
            return false;
        }
        cache.write_burst(burst, topic, self.version(), out);
        true
    }

    #[inline(always)]
    fn cache_key(&self, qos: QoS, retain: bool) -> CacheKey {
        CacheKey { is_v5: self.version().is_v5(), qos, retain }
    }

    /// Returns whether this client can receive, unchanged, a packet of this size that was encoded for another client.
    #[inline(always)]
    fn can_reuse_packet(&self, packet_bytes: usize) -> bool {
        packet_bytes <= self.rules.client_packet_max as usize && !self.outgoing.rewrites_topics()
    }
}
