//! The limits that a zone and a client set for the packets of one connection.

use std::num::NonZeroU64;

use config::Zone;

use crate::codec::PACKET_BYTES_MAX;
use crate::{QoS, Reason, Version, topic};

/// Settings and limits that the session needs for each packet.
#[derive(Clone, Copy, Debug)]
pub(super) struct PacketLimits {
    pub version: Version,
    /// Highest QoS of messages from the client.
    pub qos_max: u8,
    /// True if the QoS of a message above `qos_max` is downgraded. Otherwise such a message is refused.
    pub lowers_qos: bool,
    pub retain_available: bool,
    /// True if the session existed before this connection. Then the client may repeat a PUBREL that an earlier
    /// connection has handled.
    pub is_resumed: bool,
    pub topic_levels_max: Option<u16>,
    /// Maximum size in bytes of a packet to the client.
    pub client_packet_max: u32,
    /// Receive Maximum of the client. The inflight window must not exceed it, even after the zone settings change.
    pub client_receive_max: u16,
    pub await_rel_timeout_ms: Option<NonZeroU64>,
}

impl PacketLimits {
    pub fn new(version: Version, zone: &Zone, client_packet_max: u32) -> PacketLimits {
        PacketLimits {
            version,
            qos_max: zone.max_qos_allowed,
            lowers_qos: false,
            retain_available: zone.retain_available,
            is_resumed: false,
            topic_levels_max: zone.max_topic_levels,
            client_packet_max,
            client_receive_max: u16::MAX,
            await_rel_timeout_ms: zone.await_rel_timeout.and_then(|time| NonZeroU64::new(time.as_millis() as u64)),
        }
    }

    /// Checks the QoS and retain flag of a PUBLISH against the limits in the CONNACK [MQTT-3.2.2-11] [MQTT-3.2.2-14].
    /// Returns the QoS of the resulting message.
    #[inline]
    pub fn check_qos_and_retain(&self, mut qos: QoS, retain: bool) -> Result<QoS, Reason> {
        if qos as u8 > self.qos_max {
            qos = self.lowered_qos().ok_or(Reason::QosNotSupported)?;
        }
        if retain && !self.retain_available {
            return Err(Reason::RetainNotSupported);
        }
        Ok(qos)
    }

    #[cold]
    #[inline]
    fn lowered_qos(&self) -> Option<QoS> {
        QoS::from_bits(self.qos_max).filter(|_| self.lowers_qos)
    }

    /// Checks the topic of a PUBLISH. The codec has already checked all other rules for topic names.
    #[inline]
    pub fn check_topic(&self, topic: &str) -> Result<(), Reason> {
        if !topic::has_at_most_levels(topic, self.topic_levels_max) {
            return Err(Reason::TopicNameInvalid);
        }
        Ok(())
    }
}

/// Checks a message of a client against the limits of its zone. Does not check the ACL.
///
/// # Errors
/// Returns the reason code for the client if the message violates a limit.
pub fn check_publish(topic: &str, qos: QoS, retain: bool, zone: &Zone) -> Result<(), Reason> {
    let rules = PacketLimits::new(Version::V5, zone, PACKET_BYTES_MAX);
    rules.check_qos_and_retain(qos, retain)?;
    if !topic::valid_new_name(topic, None) {
        return Err(Reason::TopicNameInvalid);
    }
    rules.check_topic(topic)
}
