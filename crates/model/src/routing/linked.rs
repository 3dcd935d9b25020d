//! The broker's part of cluster links (decisions/rules.md#cluster-links). The link of another cluster is an ordinary client with a known prefix in
//! its client id. A client that imitates the prefix gains nothing.

use std::sync::Arc;

use mqtt::{Message, MessageRef, Properties, Property};

pub const CLIENT_PREFIX: &str = "flockmq-link:";
/// The publisher name of messages that came over a cluster link: `link`, then U+0000 and the version of this format.
pub const PUBLISHER: &[u8] = b"link\x001";
/// User property with the creation time of a retained message, in milliseconds since 1970. It is added when a cluster link
/// gets the message for a new subscription.
pub const RETAINED_AT: &str = "flockmq-retained-at";
/// Maximum number of filters that are examined for one [`FilterPage`].
pub const PAGE_FILTERS: usize = 2_048;

/// One page of the filters to which clients other than cluster links subscribe, without the names of shared groups.
#[derive(Default)]
pub struct FilterPage {
    pub filters: Vec<Arc<str>>,
    pub has_more: bool,
}

pub fn is_cluster_link(client_id: &str) -> bool {
    client_id.starts_with(CLIENT_PREFIX)
}

/// True if the No Local option withholds the message from the client. All cluster links count as one client, so that a
/// message crosses at most one link.
pub fn is_own_message(message: &MessageRef<'_>, client_id: &str) -> bool {
    message.publisher == client_id.as_bytes() || (message.publisher == PUBLISHER && is_cluster_link(client_id))
}

/// Adds [`RETAINED_AT`], so that the other cluster can keep a newer message.
#[cold]
pub fn with_retained_at(message: &MessageRef<'_>) -> Message {
    let mut list = message.properties.raw().to_vec();
    Property::User((RETAINED_AT, &message.created.0.to_string())).write(&mut list);
    MessageRef { properties: Properties::from_trusted_bytes(&list), ..*message }.to_message()
}
