//! The JSON messages that report a device's answers, notifications and Send requests to applications.
#![deny(clippy::indexing_slicing)]

use super::command::{Command, Operation};
use super::content::Format;
use super::content::entries::{ContentError, ContentWriter, append_json_string};
use super::objects::Objects;
use crate::coap::code::{self, BAD_REQUEST, CONTENT, TOO_LARGE, UNSUPPORTED_FORMAT};

/// A CoAP response of a device.
#[derive(Debug, Clone, Copy)]
pub struct Response<'a> {
    /// The code, such as 0x45 for 2.05.
    pub code: u8,
    /// The Content-Format option.
    pub format: Option<u16>,
    /// The Observe option.
    pub observe: Option<u32>,
    /// The payload of all blocks.
    pub payload: &'a [u8],
}

/// A message to publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Uplink {
    /// The `msgType`.
    pub msg_type: &'static str,
    /// The payload.
    pub json: Vec<u8>,
}

impl Uplink {
    /// Whether the message goes to `lwm2m.topics.notify` instead of `lwm2m.topics.response`.
    pub fn is_notification(&self) -> bool {
        matches!(self.msg_type, "notify" | "send")
    }
}

/// Reports an empty ACK: the device has the command, and will answer later.
pub fn encode_ack(command: &Command) -> Vec<u8> {
    ["{", &command.own_fields, r#""msgType":"ack","data":"#, &command.data, "}"].concat().into()
}

/// Reports a response or a notification.
///
/// Unreadable content gives the code 4.00, and content that would make the message exceed `bytes_max` gives 4.13.
pub fn from_response(command: &Command, response: &Response, objects: &Objects, bytes_max: usize) -> Uplink {
    let is_success = code::is_success(response.code);
    let mut json = Vec::with_capacity(192 + command.own_fields.len() + response.payload.len());
    append(&mut json, &["{", &command.own_fields]);
    let mut msg_type = command.msg_type();
    if let Some(number @ 1..) = response.observe
        && is_success
        && command.starts_observation()
    {
        msg_type = "notify";
        json.truncate(1 + command.notified_bytes);
        json.extend(br#""seqNum":"#);
        serde_json::to_writer(&mut json, &number).expect("a vector takes all bytes");
        json.push(b',');
    }
    append(&mut json, &[r#""msgType":""#, msg_type, r#"","data":{"reqPath":"#]);
    append_json_string(&mut json, command.path());
    let before_code = json.len();
    append_code(&mut json, response.code);
    let outcome = match command.kind.operation {
        Operation::Read | Operation::ReadComposite if is_success => append_content(&mut json, bytes_max, |out| {
            let format = response.format.map_or(Some(Format::Text), Format::from_number);
            format.ok_or(ContentError::Malformed)?.read(command.path(), response.payload, objects, out)
        }),
        Operation::Discover if is_success => {
            append_content(&mut json, bytes_max, |out| append_links(out.json, response.payload))
        }
        _ => Ok(()),
    };
    if let Err(code) = outcome {
        // Copying, unlike truncating, frees the memory of the partial content.
        json = json.get(..before_code).unwrap_or_default().to_vec();
        append_code(&mut json, code);
    }
    json.extend(b"}}");
    Uplink { msg_type, json }
}

/// Reports the values that a device has sent to `/dp`. The error is the CoAP code that refuses them.
pub fn from_send_request(
    format: Option<u16>,
    payload: &[u8],
    objects: &Objects,
    bytes_max: usize,
) -> Result<Uplink, u8> {
    let format = format.and_then(Format::from_number).filter(|format| format.is_senml()).ok_or(UNSUPPORTED_FORMAT)?;
    if payload.is_empty() {
        return Err(BAD_REQUEST);
    }
    let mut json = br#"{"msgType":"send","data":{"reqPath":"/""#.to_vec();
    // A Send operation gets the same JSON fields as a notification, so that readers of the notify topic can parse it.
    append_code(&mut json, CONTENT);
    append_content(&mut json, bytes_max, |out| format.read("/", payload, objects, out))?;
    json.extend(b"}}");
    Ok(Uplink { msg_type: "send", json })
}

fn append(json: &mut Vec<u8>, parts: &[&str]) {
    parts.iter().for_each(|part| json.extend(part.as_bytes()));
}

fn append_content(
    json: &mut Vec<u8>,
    bytes_max: usize,
    fill: impl FnOnce(&mut ContentWriter) -> Result<(), ContentError>,
) -> Result<(), u8> {
    json.extend(br#","content":["#);
    let outcome = fill(&mut ContentWriter { json, bytes_max });
    json.push(b']');
    match outcome {
        Ok(()) if json.len() + "}}".len() <= bytes_max => Ok(()),
        Ok(()) | Err(ContentError::TooLarge) => Err(TOO_LARGE),
        Err(ContentError::Malformed) => Err(BAD_REQUEST),
    }
}

/// Appends the links as JSON strings. Like EMQ X 4.4, it splits the list at the first comma only.
fn append_links(json: &mut Vec<u8>, payload: &[u8]) -> Result<(), ContentError> {
    for part in str::from_utf8(payload).map_err(|_| ContentError::Malformed)?.splitn(2, ',') {
        append_json_string(json, part);
        json.push(b',');
    }
    json.pop();
    Ok(())
}

fn append_code(json: &mut Vec<u8>, code: u8) {
    let (class, detail) = (code >> 5, code & 31);
    let name = match (class, detail) {
        (2, 1) => "created",
        (2, 2) => "deleted",
        (2, 3) => "valid",
        (2, 4) => "changed",
        (2, 5) => "content",
        (2, 31) => "continue",
        (4, 0) => "bad_request",
        // The misspelling is deliberate: EMQ X 4.4 has it.
        (4, 1) => "uauthorized",
        (4, 2) => "bad_option",
        (4, 3) => "forbidden",
        (4, 4) => "not_found",
        (4, 5) => "method_not_allowed",
        (4, 6) => "not_acceptable",
        (4, 8) => "request_entity_incomplete",
        (4, 12) => "precondition_failed",
        (4, 13) => "request_entity_too_large",
        (4, 15) => "unsupported_content_format",
        (5, 0) => "internal_server_error",
        (5, 1) => "not_implemented",
        (5, 2) => "bad_gateway",
        (5, 3) => "service_unavailable",
        (5, 4) => "gateway_timeout",
        (5, 5) => "proxying_not_supported",
        _ => "unknown",
    };
    json.extend(br#","code":""#);
    json.extend([b'0' + class, b'.', b'0' + detail / 10, b'0' + detail % 10]);
    append(json, &[r#"","codeMsg":""#, name, "\""]);
}

#[cfg(test)]
mod tests;
