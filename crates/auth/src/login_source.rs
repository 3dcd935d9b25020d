//! One source in the chain of a login: a plugin, a named source or the hook.

use std::sync::Arc;

use config::{NamedSource, SourceType, Zone};

use crate::method::{Answer, CheckOutcome, Denial, LoginRequest, Method};
use crate::proof::WithoutUsername;

#[derive(Clone)]
pub(crate) struct LoginSource {
    /// The name in `auth_order`, or the key of a named source.
    pub name: &'static str,
    pub method: Arc<dyn Method>,
    /// True if the method queries an external system.
    pub is_back_end: bool,
    /// The settings of a named source.
    pub named: Option<Arc<NamedSource>>,
    pub without_username: Option<WithoutUsername>,
    /// An answer that takes the place of the check, for the security report.
    pub assumed: Option<Answer>,
}

impl LoginSource {
    pub fn users(name: &'static str, method: Arc<dyn Method>) -> LoginSource {
        LoginSource { name, method, is_back_end: false, named: None, without_username: None, assumed: None }
    }

    pub fn back_end(
        name: &'static str,
        method: Arc<dyn Method>,
        without_username: Option<WithoutUsername>,
    ) -> LoginSource {
        LoginSource { is_back_end: true, without_username, ..LoginSource::users(name, method) }
    }

    /// Checks a client. One that is not real is taken to have the right password.
    pub fn check(&self, request: &LoginRequest<'_>, zone: &Zone, is_real: bool) -> CheckOutcome {
        match (&self.assumed, self.named.as_ref().map(|source| source.kind), self.without_username) {
            (Some(answer), ..) => CheckOutcome::Done(answer.clone()),
            // A client that has passed the exchange does not come here.
            (_, Some(SourceType::Scram), _) => CheckOutcome::Done(Answer::Unknown),
            // This comes before the circuit breaker, so that an outage does not hand such a client to the next source.
            (_, Some(kind), _) if is_real && request.password.is_none() && needs_password(kind) => {
                CheckOutcome::Done(Answer::Deny(Denial::BadUserNameOrPassword))
            }
            (.., Some(names)) => names.check(&*self.method, request, zone),
            _ if is_real => self.method.check(request, zone),
            _ => self.method.check_without_password(request, zone),
        }
    }
}

/// Returns whether a source of this type refuses a client without a password, whoever it is.
pub(crate) fn needs_password(kind: SourceType) -> bool {
    !matches!(kind, SourceType::Http | SourceType::Jwt | SourceType::Scram)
}
