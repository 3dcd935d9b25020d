//! A back end with a server has two parts (decisions/access.md#named-sources-and-dialects). An *adapter* asks the server. A *dialect* builds the
//! requests and judges the replies, as a plugin of EMQ X 4.4 or as a named source of EMQX 5. `docs/dev/back-ends.md` has the table of their answers.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use config::HashScheme;
use connectors::Fault;
use model::access::{Grant, Operation, Verdict};

use super::password_hash::{PasswordHash, matches_scheme};
use super::question::Question;
use super::{BackEnd, BackEndFuture, ClientProfile, Explained, LoginAnswer, Opened, Outline, directory_hash};
use crate::method::Denial;

/// The connections to one kind of server.
pub(crate) trait Adapter: Send + Sync + 'static {
    type Request: Send;
    type Reply: Send;

    fn ask(&self, request: Self::Request) -> impl Future<Output = Result<Self::Reply, Fault>> + Send;

    /// Returns whether a directory accepts the password of an entry.
    fn bind(&self, _dn: &str, _password: &[u8]) -> impl Future<Output = Result<bool, Fault>> + Send {
        async { Ok(false) }
    }

    /// See [`BackEnd::bypassed_server`].
    fn bypassed_server(&self) -> Option<String> {
        None
    }
}

/// The requests to one kind of server, and the meaning of its replies. No method waits.
pub(crate) trait Dialect<Request, Reply>: Send + Sync + 'static {
    /// Builds the request for a login or for an ACL check.
    fn request(&self, question: Question<'_>) -> Result<Request, Unasked>;

    fn judge_login(&self, reply: Reply, question: Question<'_>) -> Result<Finding, Fault>;

    fn judge_acl(&self, reply: Reply, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault>;

    /// Builds the second request about a client that may connect. Only plugins have one.
    fn superuser_request(&self, _question: Question<'_>) -> Option<Request> {
        None
    }

    fn judge_superuser(&self, _reply: Result<Reply, Fault>) -> Result<bool, Fault> {
        Ok(false)
    }
}

/// The result of a question for which no request can be built.
pub(crate) enum Unasked {
    /// The next source is asked, for this cause.
    Pass(&'static str),
    Refuse,
    Fault(Fault),
}

impl Unasked {
    /// A plugin has no such request, or the client lacks the name for it.
    pub const NO_REQUEST: Unasked = Unasked::Pass("");
    pub const BINARY_PASSWORD: Unasked = Unasked::Pass("the password is not UTF-8, and cannot be sent");
}

/// The meaning of a reply about a login.
pub(crate) enum Finding {
    Answer(LoginAnswer, Cow<'static, str>),
    /// The client gets the grant if its password passes the check, and else the denial.
    Check(PasswordCheck, Grant, Denial),
}

impl Finding {
    /// Leaves a client to the next source.
    pub fn pass_on(cause: impl Into<Cow<'static, str>>) -> Finding {
        Finding::Answer(LoginAnswer::Unknown, cause.into())
    }

    pub fn deny(denial: Denial, cause: impl Into<Cow<'static, str>>) -> Finding {
        Finding::Answer(LoginAnswer::Deny(denial), cause.into())
    }
}

pub(crate) enum PasswordCheck {
    /// A stored hash and its salt, which must have the form that EMQ X 4.4 expects.
    Strict(PasswordHash, Vec<u8>, Option<Vec<u8>>),
    /// A stored hash and its salt. A missing salt counts as empty.
    Lenient(HashScheme, Vec<u8>, Option<Vec<u8>>),
    /// The hashes in the entry of a directory, and the beginning of an error about them.
    Entry(Vec<Vec<u8>>, String),
    /// The name of an entry, and the password that its directory must accept.
    Bind(String, Vec<u8>),
}

struct Server<A, D> {
    outline: Outline,
    adapter: A,
    dialect: D,
}

/// Joins the two parts.
pub(crate) fn back_end<A: Adapter>(
    outline: Outline,
    adapter: A,
    dialect: impl Dialect<A::Request, A::Reply>,
) -> Opened {
    Ok(Arc::new(Server { outline, adapter, dialect }))
}

impl<A: Adapter, D> Server<A, D> {
    async fn passes(&self, check: &PasswordCheck, password: Option<&[u8]>) -> Result<bool, Fault> {
        match (check, password) {
            // A bind with an empty password is anonymous, and may succeed for everybody (RFC 4513, 5.1.2).
            (PasswordCheck::Bind(dn, password), _) => {
                Ok(!password.is_empty() && self.adapter.bind(dn, password).await?)
            }
            (_, None) => Ok(false),
            (PasswordCheck::Strict(scheme, hash, salt), _) => scheme.matches(hash, salt.as_deref(), password).await,
            (PasswordCheck::Lenient(scheme, hash, salt), Some(password)) => {
                matches_scheme(*scheme, hash, salt.as_deref().unwrap_or_default(), password).await
            }
            (PasswordCheck::Entry(hashes, place), Some(password)) => {
                let matches = directory_hash::any_matches(hashes, password).await;
                matches.map_err(|fault| Fault::BadAnswer(format!("{place}{}", fault.reason())))
            }
        }
    }
}

impl<A: Adapter, D: Dialect<A::Request, A::Reply>> BackEnd for Server<A, D> {
    fn outline(&self) -> Outline {
        self.outline
    }

    fn bypassed_server(&self) -> Option<String> {
        self.adapter.bypassed_server()
    }

    fn ask_login<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            let finding = match self.dialect.request(question) {
                Ok(request) => self.dialect.judge_login(self.adapter.ask(request).await?, question)?,
                Err(Unasked::Pass(cause)) => Finding::pass_on(cause),
                Err(Unasked::Refuse) => Finding::deny(Denial::BadUserNameOrPassword, ""),
                Err(Unasked::Fault(fault)) => return Err(fault),
            };
            let (mut answer, cause) = match finding {
                Finding::Answer(answer, cause) => (answer, cause),
                Finding::Check(check, grant, denial) => match (self.passes(&check, question.password).await?, check) {
                    (true, _) => (LoginAnswer::Allow(grant), "the password matches".into()),
                    (false, PasswordCheck::Lenient(scheme, ..)) => {
                        let cause = format!("the password does not match the stored hash, read as {scheme}");
                        (LoginAnswer::Deny(denial), cause.into())
                    }
                    (false, _) => (LoginAnswer::Deny(denial), "the password is not that of the entry".into()),
                },
            };
            if let LoginAnswer::Allow(grant) = &mut answer
                && let Some(request) = self.dialect.superuser_request(question)
            {
                grant.is_superuser = self.dialect.judge_superuser(self.adapter.ask(request).await)?;
            }
            Ok((answer, cause))
        })
    }

    fn looks_up_acl_of(&self, client: &ClientProfile) -> bool {
        !matches!(self.dialect.request(Question::of_acl(client, Operation::PUBLISH, "")), Err(Unasked::Pass(_)))
    }

    fn ask_acl<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async move {
            match self.dialect.request(question) {
                Ok(request) => self.dialect.judge_acl(self.adapter.ask(request).await?, question),
                Err(Unasked::Pass(cause)) => Ok((None, cause.into())),
                Err(Unasked::Refuse) => Ok((Some(Verdict::Deny), "".into())),
                Err(Unasked::Fault(fault)) => Err(fault),
            }
        })
    }
}

/// Treats a superuser query that the server rejects as "not a superuser", as EMQ X 4.4 does: the default settings have such
/// queries, and many databases lack their columns.
#[derive(Default)]
pub(crate) struct SuperuserErrors {
    has_warned: AtomicBool,
}

impl SuperuserErrors {
    /// Turns a rejected superuser query into `Ok(false)`. Only the first such error is logged.
    ///
    /// # Errors
    /// No server responds. The client should retry, as a superuser would otherwise lack its privileges until it reconnects.
    pub fn treat_as_not_superuser(&self, back_end: &str, fault: Fault) -> Result<bool, Fault> {
        if matches!(fault, Fault::NoAnswer(_)) {
            return Err(fault);
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(back_end, error = fault.reason(), "the query for superusers fails, so the client is none");
        }
        Ok(false)
    }
}
