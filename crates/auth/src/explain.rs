//! Explains the decisions about a client to operators. The functions that decide for real clients note their steps in a [`Trail`].

use broker::access::{Subject, Verdict};

use crate::lists::{AclEntry, Ban, Kind};

/// A step of a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub source: Source,
    /// `None`: this source does not decide, and the next one is asked.
    pub verdict: Option<Verdict>,
    /// A sentence, or the rule.
    pub text: String,
}

/// The part of the access control that a step belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Ban,
    /// A built-in user.
    User,
    /// An ACL entry that was granted or denied by command.
    AclEntry,
    /// Facts that came with the client's login.
    Login,
    AclFile,
    NoMatch,
    /// A setting of the client's zone.
    Zone,
    /// The state of the node.
    Node,
    /// A system of the user's, by its name in `acl_order`.
    BackEnd(&'static str),
}

impl Source {
    /// Returns the word for it in the REST API.
    pub fn word(self) -> &'static str {
        match self {
            Source::Ban => "ban",
            Source::User => "user",
            Source::AclEntry => "right",
            Source::Login => "login",
            Source::AclFile => "acl.conf",
            Source::NoMatch => "acl_nomatch",
            Source::Zone => "zone",
            Source::Node => "node",
            Source::BackEnd(name) => name,
        }
    }
}

/// Collects the steps of a decision, if anybody wants them.
#[derive(Default)]
pub(crate) struct Trail<'a>(pub Option<&'a mut Vec<Step>>);

impl Trail<'_> {
    /// True if the decision is about a real client. An explanation counts in no statistics.
    pub fn is_real(&self) -> bool {
        self.0.is_none()
    }

    /// Adds a step. Its text is only made on request, as this also runs for each client.
    #[inline]
    pub fn note(&mut self, source: Source, verdict: Option<Verdict>, text: impl FnOnce() -> String) {
        if let Some(steps) = &mut self.0 {
            steps.push(Step { source, verdict, text: text() });
        }
    }
}

/// The reason for `acl_nomatch`.
pub(crate) const NO_RULE: &str = "acl_nomatch decides, as no rule applies.";

pub(crate) fn ban(kind: Kind, ban: &Ban) -> String {
    let of = match kind {
        Kind::ClientId => "client id",
        Kind::Username => "user name",
        Kind::PeerHost | Kind::All => "address",
    };
    let reason = if ban.reason.is_empty() { String::new() } else { format!(": {}", ban.reason) };
    format!("Its {of} is banned by {}{reason}.", ban.by)
}

pub(crate) fn entry(kind: Kind, entry: &AclEntry) -> String {
    let of = match kind {
        Kind::ClientId => "its client id",
        Kind::Username => "its user name",
        Kind::PeerHost | Kind::All => "all clients",
    };
    let only = if entry.only.is_none() { String::new() } else { format!(" ({})", entry.only) };
    format!("An ACL rule of {of}, for {}{only}.", entry.topic)
}

pub(crate) fn grant(who: &Subject<'_>) -> String {
    let is_superuser = who.grant.is_some_and(|grant| grant.is_superuser);
    if is_superuser {
        "It logged in as a superuser, which may do everything."
    } else {
        "The ACL in its token decides."
    }
    .into()
}

pub(crate) fn no_user() -> String {
    "Neither its client id nor its user name has a password here.".into()
}
