//! Messages within requests. Their bytes are validated when a request is decoded.

use consensus::{Blob, JournaledBytes};
use mqtt::Message;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::queues::item::JournalMessage;

/// An owned message that is validated when it is deserialized.
#[derive(Clone, Debug)]
pub struct CheckedMessage(pub Message);

impl Serialize for CheckedMessage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0.as_bytes())
    }
}

impl<'de> Deserialize<'de> for CheckedMessage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<CheckedMessage, D::Error> {
        let message = Message::from_bytes(<&[u8]>::deserialize(deserializer)?);
        message.map(CheckedMessage).map_err(|_| de::Error::custom("not a message"))
    }
}

/// The borrowed bytes of a message, which are validated when they are deserialized.
#[derive(Clone, Copy, Debug)]
pub struct CheckedMessageBytes<'a>(pub &'a [u8]);

impl CheckedMessageBytes<'_> {
    /// Describes this message as stored in the journal. The bytes must lie within `proposal`.
    pub fn to_journal_message(self, proposal: JournaledBytes<'_>) -> Option<JournalMessage> {
        Some(JournalMessage::new(Blob::new(proposal.address_of(self.0), self.0), &mqtt::message::decode(self.0).ok()?))
    }
}

impl Serialize for CheckedMessageBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for CheckedMessageBytes<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<CheckedMessageBytes<'a>, D::Error> {
        let bytes = <&[u8]>::deserialize(deserializer)?;
        mqtt::message::decode(bytes).map(|_| CheckedMessageBytes(bytes)).map_err(|_| de::Error::custom("not a message"))
    }
}
