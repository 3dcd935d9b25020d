//! The hook through which a feature takes part in authentication and ACL decisions (decisions/rules.md#hook-servers). Unlike a back end, a hook
//! receives the result so far, may return a provisional result, and runs its own requests.

use std::sync::Arc;
use std::time::Duration;

use config::{AnonymousPolicy, Zone};
use model::access::{Operation, Verdict};

use crate::back_end::ClientProfile;
use crate::method::{Answer, CheckOutcome, Denial, LoginRequest, Method};
use crate::usage::Outcome;

/// An authentication and ACL source that [`crate::AccessControl::set_hook`] installs. No method may block.
pub trait AccessHook: Send + Sync {
    fn has_login(&self) -> bool;

    fn has_acl(&self) -> bool;

    /// Returns the maximum time until a request gets its answer.
    fn time_limit(&self) -> Duration;

    /// Starts a request. `done` may be called on any thread.
    fn ask(self: Arc<Self>, request: HookRequest, done: Box<dyn FnOnce(HookAnswer) + Send>);
}

pub struct HookRequest {
    pub client: ClientProfile,
    pub permission: Permission,
    /// The result if no source decides: `allow_anonymous` or `acl_nomatch`.
    pub is_allowed: bool,
}

/// The permission that a hook is asked about: to connect, publish or subscribe.
pub enum Permission {
    Login { password: Vec<u8> },
    Topic(Operation, String),
}

/// The answer of a hook. `true` allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookAnswer {
    /// A provisional answer, which applies unless a later source decides.
    Provisional(bool),
    Final(bool),
    /// A final refusal that is not cached, with its cause.
    Failed(String),
    /// The answer of the other servers, after the failure of one was ignored. It is not cached.
    AfterFailure {
        is_allowed: bool,
        is_final: bool,
    },
}

impl HookAnswer {
    /// Returns the final verdict, `None` if the next source is asked, or the cause of the failure.
    pub(crate) fn outcome(&self) -> Outcome<'_> {
        match self {
            HookAnswer::Provisional(_) | HookAnswer::AfterFailure { is_final: false, .. } => Ok(None),
            HookAnswer::Final(_) | HookAnswer::AfterFailure { .. } => Ok(Some(self.verdict())),
            HookAnswer::Failed(why) => Err(why),
        }
    }

    /// Returns the verdict, whether it is final or not.
    pub(crate) fn verdict(&self) -> Verdict {
        match self {
            HookAnswer::Provisional(true)
            | HookAnswer::Final(true)
            | HookAnswer::AfterFailure { is_allowed: true, .. } => Verdict::Allow,
            _ => Verdict::Deny,
        }
    }
}

/// Adapts an access hook to the interface of an authentication method.
pub(crate) struct HookMethod(pub Arc<dyn AccessHook>);

impl Method for HookMethod {
    fn check(&self, login: &LoginRequest<'_>, zone: &Zone) -> CheckOutcome {
        let request = HookRequest {
            client: login.profile(),
            permission: Permission::Login { password: login.password.unwrap_or_default().to_vec() },
            is_allowed: zone.allow_anonymous == AnonymousPolicy::Allow,
        };
        let answer = |ruling: HookAnswer| match ruling.outcome() {
            Ok(None) => Answer::Provisional(ruling.verdict() == Verdict::Allow),
            Ok(Some(Verdict::Allow)) => Answer::Allow(None),
            Ok(Some(Verdict::Deny)) => Answer::Deny(Denial::NotAuthorized),
            Err(why) => Answer::FailedClosed(why.to_owned()),
        };
        let hook = self.0.clone();
        CheckOutcome::Asked(Box::new(move |done| hook.ask(request, Box::new(move |ruling| done(answer(ruling))))))
    }
}
