//! The part of the broker in links between clusters (ADR 0044). The link of another cluster is an ordinary client with a known prefix
//! in its id. A client that imitates it gains nothing.

use std::sync::Arc;

use mqtt::{Message, MessageRef, Properties, Property};

pub const CLIENT_PREFIX: &str = "flockmq-link:";
/// The publisher of a message that a link has brought. U+0000 and the number of this format follow the name.
pub const PUBLISHER: &[u8] = b"link\x001";
/// A user property of the retained messages for a link's new subscription: their creation, in milliseconds since 1970.
pub const RETAINED_AT: &str = "flockmq-retained-at";
/// Filters that are examined for one [`FilterPage`].
pub(crate) const PAGE_FILTERS: usize = 2_048;

/// Some of the filters that clients other than links have subscribed, without the names of groups.
#[derive(Default)]
pub struct FilterPage {
    pub filters: Vec<Arc<str>>,
    pub has_more: bool,
}

pub(crate) fn is_link(client_id: &str) -> bool {
    client_id.starts_with(CLIENT_PREFIX)
}

/// True if *no local* keeps a message from a client. All links count as one client, so a message crosses only one of them.
pub(crate) fn is_own(message: &MessageRef<'_>, client_id: &str) -> bool {
    message.publisher == client_id.as_bytes() || (message.publisher == PUBLISHER && is_link(client_id))
}

/// Adds [`RETAINED_AT`], so that the other cluster can keep a newer message.
#[cold]
pub(crate) fn with_time(message: &MessageRef<'_>) -> Message {
    let mut list = message.properties.raw().to_vec();
    Property::User((RETAINED_AT, &message.created.0.to_string())).write(&mut list);
    MessageRef { properties: Properties::trusted(&list), ..*message }.to_message()
}
