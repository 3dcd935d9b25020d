//! The owners of the persistent sessions that a node keeps itself. Its peers decide by their copy while it is down (decisions/access.md#session-owners).

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ownership::OwnerIdentity;
use serde::{Deserialize, Serialize};

/// The encoded owner of each client id of one node.
pub type OwnerTable = BTreeMap<Arc<str>, Box<[u8]>>;

/// A value of an [`OwnerTable`]. It is sent to peers in the encoding of [`consensus::codec`].
#[derive(Serialize, Deserialize)]
pub(crate) struct AnnouncedOwner<'a> {
    #[serde(borrow)]
    pub names: OwnerIdentity<'a>,
    /// The encoding of `names` lacks this field.
    pub is_anonymous_device: bool,
    /// True if the session outlives the process of its node. Only a node of 0.6 with `local` says so.
    pub is_stored: bool,
}
