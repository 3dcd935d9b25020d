//! The place of a feature among the sources of authentication and ACL (ADR 0040). Unlike a back end it learns the result so far, may
//! give a provisional one, and runs its requests itself.

use std::sync::Arc;
use std::time::Duration;

use broker::access::Operation;
use config::{Anonymous, HOOK_SOURCE, Zone};

use crate::back_end::ClientProfile;
use crate::method::{Answer, Check, Denial, LoginRequest, Method};

/// A source that [`crate::AccessControl::set_hook`] adds. No method may block.
pub trait AccessHook: Send + Sync {
    fn has_login(&self) -> bool;

    fn has_acl(&self) -> bool;

    /// The time after which each request has its ruling.
    fn time_limit(&self) -> Duration;

    /// Starts a request. `done` may be called on any thread.
    fn ask(self: Arc<Self>, request: HookRequest, done: Box<dyn FnOnce(Ruling) + Send>);
}

pub struct HookRequest {
    pub client: ClientProfile,
    pub permission: Permission,
    /// The result if no source decides: `allow_anonymous` or `acl_nomatch`.
    pub is_allowed: bool,
}

/// The permission that a client needs.
pub enum Permission {
    Login { password: Vec<u8> },
    Topic(Operation, String),
}

/// The answer of a hook. `true` allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ruling {
    /// It counts unless a later source decides.
    Provisional(bool),
    Final(bool),
    /// A final refusal that is not cached, with its cause.
    Failed(String),
}

/// A hook as a login method.
pub(crate) struct HookMethod(pub Arc<dyn AccessHook>);

impl Method for HookMethod {
    fn name(&self) -> &'static str {
        HOOK_SOURCE
    }

    fn is_back_end(&self) -> bool {
        true
    }

    fn check(&self, login: &LoginRequest<'_>, zone: &Zone) -> Check {
        let request = HookRequest {
            client: login.profile(),
            permission: Permission::Login { password: login.password.unwrap_or_default().to_vec() },
            is_allowed: zone.allow_anonymous == Anonymous::Allow,
        };
        let answer = |ruling| match ruling {
            Ruling::Provisional(is_allowed) => Answer::Provisional(is_allowed),
            Ruling::Final(true) => Answer::Allow(None),
            Ruling::Final(false) | Ruling::Failed(_) => Answer::Deny(Denial::NotAuthorized),
        };
        let hook = self.0.clone();
        Check::Asked(Box::new(move |done| hook.ask(request, Box::new(move |ruling| done(answer(ruling))))))
    }
}
