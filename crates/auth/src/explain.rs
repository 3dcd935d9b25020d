//! Explains access decisions to operators. The same functions that decide for real clients record their steps in a
//! [`DecisionTrace`].

use std::sync::Arc;

use config::Zone;
use model::access::{AclSubject, Grant, Verdict};

use crate::access_control::AccessControl;
use crate::authentication::Decision;
use crate::lists::{AclEntry, Ban, Kind};
use crate::method::{Denial, LoginRequest};

/// One step of an authentication or ACL decision: the source that was consulted, and its verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionStep {
    pub source: DecisionSource,
    /// The verdict of this source; `None` if it does not decide and the next source is consulted.
    pub verdict: Option<Verdict>,
    /// An explanatory sentence, or the text of the matching rule.
    pub text: String,
}

/// The part of the access control that a step belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecisionSource {
    Ban,
    /// A built-in user.
    User,
    /// An ACL entry that was granted or denied by command.
    AclEntry,
    /// Permissions that came with the client's login: superuser status, or the ACL in its token.
    Login,
    AclFile,
    NoMatch,
    /// A setting of the client's zone.
    Zone,
    /// The state of the node.
    Node,
    /// An external back end, by its name in `acl_order`.
    BackEnd(&'static str),
}

impl DecisionSource {
    /// Returns the name of this source in the REST API.
    pub fn as_str(self) -> &'static str {
        match self {
            DecisionSource::Ban => "ban",
            DecisionSource::User => "user",
            DecisionSource::AclEntry => "right",
            DecisionSource::Login => "login",
            DecisionSource::AclFile => "acl.conf",
            DecisionSource::NoMatch => "acl_nomatch",
            DecisionSource::Zone => "zone",
            DecisionSource::Node => "node",
            DecisionSource::BackEnd(name) => name,
        }
    }
}

/// Collects the steps of a decision when an explanation was requested. Holds `None` for real clients.
#[derive(Default)]
pub(crate) struct DecisionTrace<'a>(pub Option<&'a mut Vec<DecisionStep>>);

impl DecisionTrace<'_> {
    /// Returns whether the decision is for a real client. Decisions made only for an explanation are not counted in metrics.
    pub fn is_for_real_client(&self) -> bool {
        self.0.is_none()
    }

    /// Records a step. `text` is called only if an explanation was requested, because this also runs for every real client.
    #[inline]
    pub fn record_step(&mut self, source: DecisionSource, verdict: Option<Verdict>, text: impl FnOnce() -> String) {
        if let Some(steps) = &mut self.0 {
            steps.push(DecisionStep { source, verdict, text: text() });
        }
    }
}

/// Result of [`AccessControl::explain_login`].
#[derive(Default)]
pub struct ExplainedLogin {
    pub steps: Vec<DecisionStep>,
    /// The permissions that the login would give.
    pub grant: Option<Arc<Grant>>,
    /// The back end that would be asked. Only its answer tells the permissions.
    pub back_end: Option<&'static str>,
}

impl AccessControl {
    /// Explains whether a client may connect. The password is assumed to be correct and is not compared.
    pub fn explain_login(&self, request: &LoginRequest<'_>, zone: &Zone) -> ExplainedLogin {
        let (sources, mut login) = (self.sources.load(), ExplainedLogin::default());
        let (request, trail) =
            (&LoginRequest { password: Some(b""), ..*request }, &mut DecisionTrace(Some(&mut login.steps)));
        match sources.decide_step_by_step(request, zone, None, trail) {
            Decision::Allow(grant) => {
                login.grant = grant;
                if let Err(Denial::Tenant(fault)) = sources.choose_tenant(&mut login.grant, request, zone) {
                    trail.record_step(DecisionSource::Login, Some(Verdict::Deny), || fault.text().into());
                }
            }
            Decision::Later(check) => login.back_end = check.asked,
            Decision::Deny(_) => {}
        }
        login
    }
}

/// The explanation for a decision that `acl_nomatch` made.
pub(crate) const NO_RULE: &str = "acl_nomatch decides, as no rule applies.";

pub(crate) fn describe_ban(kind: Kind, ban: &Ban) -> String {
    let of = match kind {
        Kind::ClientId | Kind::ClientIdRe => "client id",
        Kind::Username | Kind::UsernameRe => "user name",
        Kind::PeerHost | Kind::PeerHostNet | Kind::All => "address",
        Kind::Certificate => "certificate",
    };
    let reason = if ban.reason.is_empty() { String::new() } else { format!(": {}", ban.reason) };
    format!("Its {of} is banned by {}{reason}.", ban.by)
}

pub(crate) fn describe_acl_entry(kind: Kind, entry: &AclEntry) -> String {
    let of = match kind {
        Kind::ClientId => "its client id",
        Kind::Username => "its user name",
        _ => "all clients",
    };
    let only = if entry.only.is_unrestricted() { String::new() } else { format!(" ({})", entry.only) };
    format!("An ACL rule of {of}, for {}{only}.", entry.topic)
}

pub(crate) fn describe_grant(who: &AclSubject<'_>) -> String {
    let is_superuser = who.grant.is_some_and(|grant| grant.is_superuser);
    if is_superuser { "It logged in as a superuser, which may do everything." } else { "The ACL in its token decides." }
        .into()
}

pub(crate) fn describe_unknown_user() -> String {
    "Neither its client id nor its user name has a password here.".into()
}
