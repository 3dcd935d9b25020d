//! The user property `queue-gap`, with which a message tells its consumer that the queue has dropped earlier ones.

use crate::{Message, MessageRef, Properties, Property};

/// The encoded property. It is the last one of its message.
const PROPERTY: &[u8] = b"\x26\0\x09queue-gap\0\x04true";

/// True if a message has the property.
pub fn is_told_by(message: &Message) -> bool {
    matches!(message.view().properties.iter().last(), Some(Property::User(("queue-gap", "true"))))
}

/// The message with the property.
#[cold]
pub fn added_to(message: &Message) -> Message {
    if is_told_by(message) {
        return message.clone();
    }
    with_properties(message, &[message.view().properties.raw(), PROPERTY].concat())
}

/// The message without the property, if it has it. The property must not make a message too large for its client.
#[cold]
pub(crate) fn removed_from(message: &Message) -> Option<Message> {
    let others = message.view().properties.raw().strip_suffix(PROPERTY).filter(|_| is_told_by(message))?;
    Some(with_properties(message, others))
}

fn with_properties(message: &Message, list: &[u8]) -> Message {
    MessageRef { properties: Properties::from_trusted_bytes(list), ..message.view() }.to_message()
}
