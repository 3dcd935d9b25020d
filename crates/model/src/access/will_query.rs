//! The questions of a shard to the ACL back ends about wills, as its driver sees them.

use std::sync::Arc;

/// Identifies a question about a will. The driver passes it back to `Shard::on_will_answered`.
#[derive(Debug)]
pub struct WillQuery {
    pub client: Arc<str>,
    pub number: u64,
    pub kind: WillQueryKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WillQueryKind {
    /// The client has just set its will.
    New,
    /// A back end has failed, or the sources have changed.
    Repeated,
    Due,
    /// The query is not about a will, but about the subscriptions that a login would resume.
    Resume,
}

/// The reason why a will is not published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WillDropCause {
    Denied,
    Banned,
    Unanswered,
}

impl WillDropCause {
    /// The cause in words, for the log file.
    pub fn text(self) -> &'static str {
        match self {
            WillDropCause::Denied => "the ACL denies it",
            WillDropCause::Banned => "its client is banned",
            WillDropCause::Unanswered => "an ACL back end has not answered",
        }
    }
}
