//! The text of a packet, in the format of the log of EMQ X 4.4: `PUBLISH(Q1, R0, D0, Topic=t, PacketId=7, Payload="x")`.

use std::fmt::Write;

use broker::{Gateway, Protocol};
use mqtt::gateway::{CONTROL, Control};
use mqtt::packet::{AckKind, Packet, Will, kind};
use mqtt::{Frame, Properties, Property, Reason, Version};

/// Maximum number of bytes of a payload that are shown.
const SHOWN_BYTES_MAX: usize = 1024;

/// Describes the packet in a frame, or the reason why it is invalid. Passwords and authentication data are left out.
pub fn describe(
    frame: &Frame<'_>,
    packet: &Result<Packet<'_>, Reason>,
    version: Version,
    gateway: Option<Gateway>,
) -> String {
    if gateway.is_some()
        && frame.kind == CONTROL
        && let Ok(control) = Control::decode(frame.body)
    {
        return match control {
            Control::SetWill(Some(will)) => format!("GATEWAY(SetWill({}))", will_text(&will)),
            other => format!("GATEWAY({other:?})"),
        };
    }
    let packet = match packet {
        Ok(packet) => packet,
        Err(reason) => {
            let has_secrets = matches!(frame.kind, kind::CONNECT | kind::AUTH);
            let body = if has_secrets { "******".to_owned() } else { format_bytes(frame.body) };
            return format!("a wrong packet of type {}, {}: {body}", frame.kind, reason.name());
        }
    };
    let (qos, retain, dup) = (frame.flags >> 1 & 3, frame.flags & 1, frame.flags >> 3);
    let mut text = format!("{}(Q{qos}, R{retain}, D{dup}", packet_name(packet));
    // Writing into a String cannot fail.
    let _ = write_packet_fields(packet, version, gateway, &mut text);
    text.push(')');
    text
}

fn format_bytes(bytes: &[u8]) -> String {
    let (mut text, shown) = match std::str::from_utf8(bytes) {
        Ok(all) => {
            let shown = all.floor_char_boundary(SHOWN_BYTES_MAX);
            (format!("{:?}", &all[..shown]), shown)
        }
        Err(_) => {
            let shown = bytes.len().min(SHOWN_BYTES_MAX);
            let digits = bytes[..shown].iter().map(|byte| format!("{byte:02x}"));
            (digits.fold("0x".to_owned(), |text, byte| text + &byte), shown)
        }
    };
    if shown < bytes.len() {
        let _ = write!(text, "... ({} bytes)", bytes.len());
    }
    text
}

fn will_text(will: &Will<'_>) -> String {
    let (qos, retain) = (will.qos as u8, u8::from(will.retain));
    format!("Q{qos}, R{retain}, Topic={}, Payload={}", will.topic, format_bytes(will.payload))
}

fn packet_name(packet: &Packet<'_>) -> &'static str {
    match packet {
        Packet::Connect(_) => "CONNECT",
        Packet::Connack(_) => "CONNACK",
        Packet::Publish(_) => "PUBLISH",
        Packet::Ack(ack) => match ack.kind {
            AckKind::Puback => "PUBACK",
            AckKind::Pubrec => "PUBREC",
            AckKind::Pubrel => "PUBREL",
            AckKind::Pubcomp => "PUBCOMP",
        },
        Packet::Subscribe(_) => "SUBSCRIBE",
        Packet::Suback(_) => "SUBACK",
        Packet::Unsubscribe(_) => "UNSUBSCRIBE",
        Packet::Unsuback(_) => "UNSUBACK",
        Packet::Pingreq => "PINGREQ",
        Packet::Pingresp => "PINGRESP",
        Packet::Disconnect(_) => "DISCONNECT",
        Packet::Auth(_) => "AUTH",
    }
}

fn write_packet_fields(
    packet: &Packet<'_>,
    version: Version,
    gateway: Option<Gateway>,
    text: &mut String,
) -> std::fmt::Result {
    let properties = match packet {
        Packet::Connect(p) => {
            let protocol = Protocol::new(p.version.level(), gateway);
            write!(text, ", ClientId={}, ProtoName={}", p.client_id, protocol.name())?;
            write!(text, ", ProtoVsn={}, CleanStart={}", protocol.version, p.clean_start)?;
            write!(text, ", KeepAlive={}, Username={}", p.keep_alive, p.username.unwrap_or("undefined"))?;
            write!(text, ", Password={}", if p.password.is_some() { "******" } else { "undefined" })?;
            if let Some(will) = &p.will {
                write!(text, ", Will({})", will_text(will))?;
            }
            p.properties
        }
        Packet::Connack(p) => {
            let code = if version.is_v5() { p.reason.code() } else { p.reason.connack_v3() };
            write!(text, ", AckFlags={}, ReasonCode={code}", u8::from(p.session_present))?;
            p.properties
        }
        Packet::Publish(p) => {
            write!(text, ", Topic={}, PacketId=", p.topic)?;
            match p.packet_id {
                0 => write!(text, "undefined")?,
                id => write!(text, "{id}")?,
            }
            write!(text, ", Payload={}", format_bytes(p.payload))?;
            p.properties
        }
        Packet::Ack(p) => {
            write!(text, ", PacketId={}, ReasonCode={}", p.packet_id, p.reason.code())?;
            p.properties
        }
        Packet::Subscribe(p) => {
            let filters = p.filters().map(|one| format!("{}(Q{})", one.filter, one.options.qos as u8));
            let filters: Vec<String> = filters.collect();
            write!(text, ", PacketId={}, TopicFilters=[{}]", p.packet_id, filters.join(", "))?;
            p.properties
        }
        Packet::Suback(p) => {
            write!(text, ", PacketId={}, ReasonCodes={:?}", p.packet_id, p.codes)?;
            p.properties
        }
        Packet::Unsubscribe(p) => {
            let filters: Vec<&str> = p.filters().collect();
            write!(text, ", PacketId={}, TopicFilters=[{}]", p.packet_id, filters.join(", "))?;
            p.properties
        }
        Packet::Unsuback(p) => {
            write!(text, ", PacketId={}, ReasonCodes={:?}", p.packet_id, p.codes)?;
            p.properties
        }
        Packet::Pingreq | Packet::Pingresp => Properties::NONE,
        Packet::Disconnect(p) => {
            write!(text, ", ReasonCode={}", p.reason.code())?;
            p.properties
        }
        Packet::Auth(p) => {
            write!(text, ", ReasonCode={}", p.reason.code())?;
            p.properties
        }
    };
    for property in properties.iter() {
        match property {
            Property::AuthData(_) => write!(text, ", AuthData(******)")?,
            property => write!(text, ", {property:?}")?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(version: Version, bytes: &[u8]) -> String {
        let frame = mqtt::frame(bytes, usize::MAX).unwrap().unwrap();
        describe(&frame, &Packet::decode(version, &frame), version, None)
    }

    #[test]
    fn valid_and_invalid_packets_are_shown_without_secrets() {
        let connect = b"\x10\x2a\0\x04MQTT\x05\xc2\0\x3c\x0b\x15\0\x01m\x16\0\x04keep\0\x01c\0\x01u\0\x04pass";
        let mut connect = connect.to_vec();
        connect[1] = connect.len() as u8 - 2;
        let valid = text(Version::V5, &connect);
        assert!(valid.ends_with("Password=******, AuthMethod(\"m\"), AuthData(******))"), "{valid}");
        // An invalid length of the user name. The password is in the rest of the body.
        connect[28] = 0xFF;
        let invalid = text(Version::V5, &connect);
        assert!(invalid.contains("a wrong packet of type 1") && !invalid.contains("pass"), "{invalid}");
    }

    #[test]
    fn a_payload_is_shown_as_text_or_in_hexadecimal_and_cut_if_it_is_long() {
        assert_eq!(format_bytes(b"a\n\"b\""), "\"a\\n\\\"b\\\"\"");
        assert_eq!(format_bytes(&[0xff, 1]), "0xff01");
        let long = "é".repeat(600);
        assert!(format_bytes(long.as_bytes()).ends_with("é\"... (1200 bytes)"));
    }
}
