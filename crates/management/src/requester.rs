//! The sender of a request, with the rights that decide about a change.

use auth::AccountKind;

use crate::Consent;

#[derive(Clone, Default)]
pub struct Requester {
    pub account: String,
    /// The kind of that account. `None` on the Unix socket, and for a change that a node makes by itself.
    pub account_kind: Option<AccountKind>,
    /// True on the Unix socket, whose user may read every file that the node may read.
    pub owns_node: bool,
    /// True for an API key on the port of the dashboard. It must neither read nor change accounts and keys.
    pub is_api_key: bool,
    pub consent: Consent,
}
