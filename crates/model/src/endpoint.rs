//! The node's side of a connection: its listener, and the protocol that the client speaks there.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use config::gateways::Kind;
use mqtt::{QoS, Version};

/// Maximum number of bytes that are kept of the protocol version text that a device sends.
const VERSION_BYTES_MAX: usize = 15;

/// The node's side of a connection. The clients of a listener share it.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The listener, such as `mqtt:tcp:external`.
    pub id: String,
    /// The address of the listener. It may be a wildcard, unless an observer has selected [`crate::Event::Connecting`].
    pub address: SocketAddr,
    /// `None` for clients that speak MQTT themselves.
    pub gateway: Option<Gateway>,
}

impl Endpoint {
    /// Creates an endpoint for a listener of which only the id is known.
    pub fn from_listener_id(id: &str) -> Arc<Endpoint> {
        Arc::new(Endpoint { id: id.to_owned(), address: ([0; 4], 0).into(), gateway: Gateway::from_listener_id(id) })
    }
}

/// A gateway that translates the protocol of its client into MQTT 5.0 (decisions/gateways.md#gateways-are-clients-of-the-node).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gateway {
    pub kind: Kind,
    /// See [`mqtt::session::Session::configure_for_gateway`].
    pub publish_qos: u8,
    version: ProtocolVersion,
}

impl Gateway {
    /// The gateway of a listener, before a client has named its version.
    pub fn new(kind: Kind, publish_qos: u8) -> Gateway {
        Gateway { kind, publish_qos, version: ProtocolVersion::Number(1) }
    }

    /// Derives the gateway from a listener id, as stored sessions have only that id.
    pub fn from_listener_id(id: &str) -> Option<Gateway> {
        let (word, _) = id.split_once(':')?;
        let kind = Kind::ALL.into_iter().find(|kind| kind.listener_prefix() == word)?;
        Some(Gateway::new(kind, QoS::ExactlyOnce as u8))
    }

    /// Returns a copy with the client's protocol version, if its protocol has versions.
    pub fn with_version(self, text: &str) -> Gateway {
        if self.kind.properties().has_version_text {
            return Gateway { version: ProtocolVersion::Text(VersionText::new(text)), ..self };
        }
        self
    }

    /// True if an expiry above that of the zone may be for the sleep of a client, and so has to stay.
    pub fn may_need_expiry(self, secs: u32, of_zone: u32) -> bool {
        (of_zone..=self.kind.properties().sleep_secs_max).contains(&secs)
    }
}

/// The protocol of a client, as lists and events name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// `None` for MQTT.
    pub gateway: Option<Kind>,
    /// The protocol version, shown as `proto_ver`.
    pub version: ProtocolVersion,
}

impl Protocol {
    /// The protocol of a client whose connection to the shard has this level of MQTT.
    pub fn new(level: u8, gateway: Option<Gateway>) -> Protocol {
        Protocol {
            gateway: gateway.map(|gateway| gateway.kind),
            version: gateway.map_or(ProtocolVersion::Number(level), |gateway| gateway.version),
        }
    }

    /// `proto_name`, such as `MQTT` or `CoAP`.
    pub fn name(self) -> &'static str {
        let is_oldest = self.version == ProtocolVersion::Number(Version::V31.level());
        self.gateway.map_or(if is_oldest { Version::V31 } else { Version::V5 }.name(), Kind::protocol_name)
    }

    /// The value of the field `protocol` in events and in requests to back ends.
    pub fn lowercase_name(gateway: Option<Kind>) -> &'static str {
        gateway.map_or("mqtt", |kind| kind.properties().lowercase_name)
    }
}

/// The version of a protocol. JSON has it as a number or as a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolVersion {
    Number(u8),
    Text(VersionText),
}

impl fmt::Display for ProtocolVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProtocolVersion::Number(number) => number.fmt(f),
            ProtocolVersion::Text(text) => text.as_str().fmt(f),
        }
    }
}

impl serde::Serialize for ProtocolVersion {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            ProtocolVersion::Number(number) => serializer.serialize_u8(*number),
            ProtocolVersion::Text(text) => serializer.serialize_str(text.as_str()),
        }
    }
}

/// The first printable ASCII characters of a version, padded with spaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionText([u8; VERSION_BYTES_MAX]);

impl VersionText {
    fn new(text: &str) -> VersionText {
        let mut printable = text.bytes().filter(u8::is_ascii_graphic);
        VersionText(std::array::from_fn(|_| printable.next().unwrap_or(b' ')))
    }

    /// The text without its padding.
    pub fn as_str(&self) -> &str {
        str::from_utf8(self.0.trim_ascii_end()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocols_have_the_names_of_4_4() {
        let of = |kind, version| Some(Gateway::new(kind, 0).with_version(version));
        let cases = [
            (3, None, "MQIsdp 3 mqtt"),
            (5, Gateway::from_listener_id("mqtt:tcp:coap"), "MQTT 5 mqtt"),
            (5, Gateway::from_listener_id("mqttsn:udp"), "MQTT-SN 1 mqtt-sn"),
            (5, of(Kind::Coap, ""), "CoAP 1 coap"),
            (5, of(Kind::Stomp, "1.2"), "STOMP 1.2 stomp"),
            (5, of(Kind::Lwm2m, "1.\né0123456789abcdef"), "LwM2M 1.0123456789abc lwm2m"),
        ];
        for (level, gateway, expected) in cases {
            let protocol = Protocol::new(level, gateway);
            assert_eq!(
                format!("{} {} {}", protocol.name(), protocol.version, Protocol::lowercase_name(protocol.gateway)),
                expected
            );
        }
    }
}
