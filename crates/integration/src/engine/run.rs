//! One result of a rule, as its actions get it.

use mqtt::Epoch;
use rules::Value;

use crate::component::Origin;

pub(super) struct Run<'a> {
    pub result: &'a Value<'a>,
    pub origin: Origin<'a>,
    pub now: Epoch,
    /// It is about the fate of a message: a delivery, a drop, or a failure in a queue.
    pub is_indirect: bool,
}

impl<'a> Run<'a> {
    /// Reads the value that [`Run::encode`] has written.
    pub fn decode(kept: &'a Value<'a>, now: Epoch) -> Option<Run<'a>> {
        let client_id = kept.get("client")?.as_str()?;
        let message = mqtt::message::decode(kept.get("message")?.as_bytes()?).ok();
        Some(Run {
            result: kept.get("result")?,
            origin: Origin { client_id, message, ..Origin::default() },
            now,
            is_indirect: true,
        })
    }

    /// The bytes that a record keeps for fallbacks, also on disk.
    pub fn encode(&self) -> Box<[u8]> {
        let (mut head, mut bytes) = (Vec::new(), Vec::new());
        self.origin.message.inspect(|message| message.encode_head(&mut head));
        let parts = [
            ("client", self.origin.client_id.into()),
            ("message", head[..].into()),
            ("result", self.result.clone()),
        ];
        Value::object(parts).encode(&mut bytes);
        bytes.into()
    }
}
