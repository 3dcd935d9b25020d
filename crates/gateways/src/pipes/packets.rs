//! Encodes logins and requests as MQTT 5.0 packets, and converts the broker's packets to events.

use config::Zone;
use mqtt::gateway::{Control, MOUNTPOINT};
use mqtt::packet::{Ack, Connect, Subscribe, SubscribeFilter, Unsubscribe};
use mqtt::{Packet, Properties, Property, QoS, Reason, Version};
use protocols::session::{Event, Login, Request};

/// Maximum length of a text or binary field in MQTT. The encoder would truncate a longer field.
const FIELD_BYTES_MAX: usize = u16::MAX as usize;

/// Appends the CONNECT of a login, unless MQTT cannot carry one of its fields.
pub fn encode_connect(login: &Login<'_>, zone: &Zone, out: &mut Vec<u8>) -> Result<(), Reason> {
    let Login { client_id, username, password, will, keep_alive, .. } = *login;
    let is_text = |text: &str| text.len() <= FIELD_BYTES_MAX && !text.contains('\0');
    if !is_text(client_id) {
        return Err(Reason::ClientIdNotValid);
    }
    if !username.is_none_or(is_text) || password.is_some_and(|bytes| bytes.len() > FIELD_BYTES_MAX) {
        return Err(Reason::BadUserNameOrPassword);
    }
    if will.is_some_and(|will| !is_text(will.topic) || will.payload.len() > FIELD_BYTES_MAX) {
        return Err(Reason::MalformedPacket);
    }
    let mut list = Vec::new();
    if login.is_persistent {
        Property::SessionExpiry(zone.session_expiry_interval.as_secs().try_into().unwrap_or(u32::MAX)).write(&mut list);
    }
    if let Some(messages) = login.inflight_max {
        Property::ReceiveMax(messages).write(&mut list);
    }
    let (version, clean_start, properties) = (Version::V5, !login.is_persistent, Properties::from_trusted_bytes(&list));
    Connect { version, clean_start, keep_alive, client_id, username, password, will, properties, bridge: false }
        .encode(out);
    Ok(())
}

/// Appends the packet of a request.
pub fn encode_request(request: Request<'_>, out: &mut Vec<u8>) {
    match request {
        Request::Publish(publish) => publish.encode(Version::V5, out),
        Request::Ack { kind, packet_id } => Ack::new(kind, packet_id, Reason::Success).encode(Version::V5, out),
        Request::Subscribe { packet_id, filter, options, subscription_id } => {
            let mut list = Vec::new();
            if let Some(id) = subscription_id {
                Property::SubscriptionId(id).write(&mut list);
            }
            let filters = [SubscribeFilter { filter, options }];
            Subscribe::encode_with_filters(
                Version::V5,
                packet_id,
                Properties::from_trusted_bytes(&list),
                &filters,
                out,
            );
        }
        Request::Unsubscribe { packet_id, filter } => {
            Unsubscribe::encode_with_filters(Version::V5, packet_id, &[filter], out)
        }
        Request::Ping => Packet::Pingreq.encode(Version::V5, out),
        Request::Authorize { packet_id, topic, access } => Control::Authorize { packet_id, topic, access }.encode(out),
        Request::SetWill(will) => Control::SetWill(will).encode(out),
        Request::Moved(address) => Control::Moved(address).encode(out),
        Request::KeepSession(secs) => Control::KeepSession(secs).encode(out),
        Request::Dropped { topic, qos, loss } => Control::Dropped { topic, qos, loss }.encode(out),
    }
}

/// Converts a packet from the broker to an event.
pub fn to_event(packet: Packet<'_>) -> Event<'_> {
    match packet {
        Packet::Connack(connack) if connack.reason.is_error() => Event::Ended(connack.reason),
        Packet::Connack(connack) => Event::Connected {
            session_present: connack.session_present,
            assigned_id: connack
                .properties
                .find(|p| if let Property::AssignedClientId(id) = p { Some(id) } else { None }),
            mountpoint: connack
                .properties
                .find(|p| if let Property::User((MOUNTPOINT, text)) = p { Some(text) } else { None })
                .unwrap_or_default(),
        },
        Packet::Publish(publish) => Event::Message(publish),
        Packet::Ack(Ack { kind, packet_id, reason, .. }) => Event::Ack { kind, packet_id, reason },
        Packet::Suback(suback) => {
            let code = suback.codes.first().copied().unwrap_or(Reason::Unspecified.code());
            let outcome = QoS::from_bits(code).ok_or(Reason::from_code(code).unwrap_or(Reason::Unspecified));
            Event::Subscribed { packet_id: suback.packet_id, outcome }
        }
        Packet::Unsuback(unsuback) => Event::Unsubscribed { packet_id: unsuback.packet_id },
        Packet::Pingresp => Event::Pong,
        Packet::Disconnect(disconnect) => Event::Ended(disconnect.reason),
        Packet::Connect(_) | Packet::Subscribe(_) | Packet::Unsubscribe(_) | Packet::Pingreq | Packet::Auth(_) => {
            Event::Ended(Reason::ProtocolError)
        }
    }
}
