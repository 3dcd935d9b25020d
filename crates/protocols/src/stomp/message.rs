//! SEND frames as messages of MQTT 5.0, and messages as MESSAGE frames. Headers travel as properties, so they cross nodes.

use std::borrow::Cow;

use config::Zone;
use mqtt::codec::varint_len;
use mqtt::packet::Publish;
use mqtt::session::packet_bytes_max;
use mqtt::{Properties, Property, QoS, topic};

use super::fault::Fault;
use super::frame::{Frame, FrameWriter, Version};
use crate::session::Request;

/// Repeated headers are removed only for this many names, so that the search stays linear. STOMP allows repeats.
const NAMES_COMPARED: usize = 16;

/// The MQTT message that a SEND frame publishes.
pub(super) struct Message<'a> {
    pub topic: Cow<'a, str>,
    properties: Vec<u8>,
    payload: Cow<'a, [u8]>,
}

impl<'a> Message<'a> {
    /// Converts a SEND frame, and makes the broker's checks in advance, except for the ACL.
    pub fn new(topic: Cow<'a, str>, frame: &Frame<'a>, version: Version, zone: &Zone) -> Result<Message<'a>, Fault> {
        if !topic::valid_new_name(&topic, zone.max_topic_levels) {
            return Err(Fault::Rule("The destination is not a valid topic"));
        }
        let message = Message { topic, properties: headers_to_properties(frame, version)?, payload: frame.body.into() };
        // The length of the topic and the packet id take two bytes each.
        let remaining = message.bytes() + 4 + varint_len(message.properties.len());
        if 1 + varint_len(remaining) + remaining > packet_bytes_max(zone) {
            return Err(Fault::Limit("mqtt.max_packet_size", packet_bytes_max(zone)));
        }
        Ok(message)
    }

    pub fn bytes(&self) -> usize {
        self.topic.len() + self.properties.len() + self.payload.len()
    }

    pub fn into_owned(mut self) -> Message<'static> {
        self.properties.shrink_to_fit();
        Message {
            topic: self.topic.into_owned().into(),
            properties: self.properties,
            payload: self.payload.into_owned().into(),
        }
    }

    pub fn publish_request(&self, packet_id: u16) -> Request<'_> {
        let (topic, payload, qos) = (&*self.topic, &*self.payload, QoS::AtLeastOnce);
        let properties = Properties::from_trusted_bytes(&self.properties);
        Request::Publish(Publish { dup: false, qos, retain: false, topic, packet_id, properties, payload })
    }
}

fn headers_to_properties(frame: &Frame<'_>, version: Version) -> Result<Vec<u8>, Fault> {
    let (mut list, mut names, mut has_type) = (Vec::new(), [""; NAMES_COMPARED], false);
    for (name, value) in frame.headers() {
        let is_type = name == "content-type" && !std::mem::replace(&mut has_type, true);
        if !is_type && (is_reserved_header(name) || names.contains(&name)) {
            continue;
        }
        if let Some(free) = names.iter_mut().find(|name| name.is_empty()) {
            *free = name;
        }
        let (name, value) = (version.unescape(name)?, version.unescape(value)?);
        if name.len().max(value.len()) > usize::from(u16::MAX) {
            return Err(Fault::Rule("A header is longer than 65535 bytes"));
        }
        if list.is_empty() {
            list.reserve(2 * frame.head.len());
        }
        let property = if is_type { Property::ContentType(&value) } else { Property::User((&name, &value)) };
        property.write(&mut list);
    }
    Ok(list)
}

/// Returns whether a header name is reserved by STOMP. Like some clients, the check trims the name and ignores its case.
fn is_reserved_header(name: &str) -> bool {
    let name = name.trim_matches(|c: char| c <= ' ' || c.is_whitespace() || c == '\u{FEFF}');
    ["destination", "content-length", "content-type", "receipt", "transaction", "subscription", "message-id", "ack", ""]
        .iter()
        .any(|reserved| name.eq_ignore_ascii_case(reserved))
}

/// Ends a MESSAGE frame with the parts that are the same for all subscribers.
pub(super) fn finish_message_frame(publish: &Publish<'_>, frame: &mut FrameWriter<'_>) {
    frame.header("destination", publish.topic);
    let mut content_type = "text/plain";
    for property in publish.properties.iter() {
        match property {
            Property::ContentType(text) => content_type = text,
            Property::User((name, value)) if !is_reserved_header(name) => _ = frame.user_header(name, value),
            _ => {}
        }
    }
    frame.header("content-type", content_type).finish_with_body(publish.payload);
}
