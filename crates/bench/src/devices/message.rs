//! The payloads of a fleet.

use std::fmt;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::dice::Dice;

/// The usual size of a payload, and the least.
pub(crate) const PAYLOAD_BYTES: usize = 100;
pub(super) const PROBE: &[u8] = b"probe";

/// The identity of a message. A flow is the numbered messages of one publisher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Message {
    pub flow: usize,
    pub number: usize,
}

/// All that a device needs to send a message.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Publication {
    pub message: Message,
    pub topic: String,
    pub qos: u8,
    pub bytes: usize,
}

/// The clock that all processes share.
pub(super) fn unix_micros() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64)
}

impl Message {
    /// Returns a reading in JSON. A hash of its fields and its size fills it up, so any change of it shows.
    pub(super) fn payload(self, sent_at: u64, bytes: usize) -> String {
        let Message { flow, number } = self;
        let mut text = format!(r#"{{"flow":{flow},"number":{number},"at":{sent_at},"temp":21.5,"hum":40,"proof":""#);
        let proof = format!("{:016x}", Dice::new(bytes as u64, &text).roll(0..u64::MAX));
        text += &proof.repeat(bytes / proof.len());
        text.truncate(bytes.max(PAYLOAD_BYTES) - 2);
        text + "\"}"
    }

    /// Returns the message that has exactly this payload, and the time of its first attempt.
    pub(super) fn parse(payload: &[u8]) -> Option<(Message, u64)> {
        let mut values = str::from_utf8(payload).ok()?.split([':', ',']).skip(1).step_by(2);
        let mut next = || values.next()?.parse::<u64>().ok();
        let (message, sent_at) = (Message { flow: next()? as usize, number: next()? as usize }, next()?);
        (message.payload(sent_at, payload.len()).as_bytes() == payload).then_some((message, sent_at))
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}#{}", self.flow, self.number)
    }
}

/// An announcement or a will, with the number of the device's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Presence {
    Online(u64),
    Offline(u64),
}

impl Presence {
    pub(super) fn payload(self) -> String {
        serde_json::json!(self).to_string()
    }

    pub fn parse(payload: &[u8]) -> Option<Presence> {
        serde_json::from_slice(payload).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_shortened_payload_is_no_message() {
        let message = Message { flow: 199_999, number: 99_999 };
        for bytes in [PAYLOAD_BYTES, 135, 1_000] {
            let mut payload = message.payload(1_799_446_701_000_000, bytes).into_bytes();
            assert_eq!((payload.len(), Message::parse(&payload)), (bytes, Some((message, 1_799_446_701_000_000))));
            assert_eq!(serde_json::from_slice::<serde_json::Value>(&payload).unwrap()["temp"], 21.5);
            for at in 0..bytes {
                payload[at] ^= 1;
                assert_eq!(Message::parse(&payload), None, "byte {at}");
                payload[at] ^= 1;
            }
            payload.drain(bytes - 18..bytes - 2);
            assert_eq!(Message::parse(&payload), None);
        }
    }
}
