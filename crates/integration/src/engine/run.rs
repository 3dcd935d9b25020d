//! The input of an action: one result of a rule, with its origin and time.

use mqtt::Epoch;
use rules::Value;

use crate::component::ResultOrigin;

pub(super) struct ActionInput<'a> {
    pub result: &'a Value<'a>,
    pub origin: ResultOrigin<'a>,
    pub now: Epoch,
    /// Whether the result reports what happened to a message: a delivery, a drop, or a failure in a queue.
    pub is_indirect: bool,
}

impl<'a> ActionInput<'a> {
    /// Reads the value that [`ActionInput::encode`] has written.
    pub fn decode(kept: &'a Value<'a>, now: Epoch) -> Option<ActionInput<'a>> {
        let client_id = kept.get("client")?.as_str()?;
        let message = mqtt::message::decode(kept.get("message")?.as_bytes()?).ok();
        Some(ActionInput {
            result: kept.get("result")?,
            origin: ResultOrigin { client_id, message, ..ResultOrigin::default() },
            now,
            is_indirect: true,
        })
    }

    /// Encodes this input as the fallback data that a record keeps, in memory or on disk.
    pub fn encode(&self) -> Box<[u8]> {
        let (mut head, mut bytes) = (Vec::new(), Vec::new());
        self.origin.message.inspect(|message| message.encode_head(&mut head));
        let parts =
            [("client", self.origin.client_id.into()), ("message", head[..].into()), ("result", self.result.clone())];
        Value::object(parts).encode(&mut bytes);
        bytes.into()
    }
}
