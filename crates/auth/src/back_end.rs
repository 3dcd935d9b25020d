//! Back ends: the user's own systems that know who may connect and what clients may do, such as a database.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use broker::access::{Grant, Operation, Verdict};

use crate::Denial;
use crate::method::Answer;

/// A client as back ends see it. The names are as the client has sent them: they travel as parameters, never as a part of a
/// query, path, filter or command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientProfile {
    pub client_id: String,
    pub username: Option<String>,
    pub peer: SocketAddr,
    /// Port of the listener.
    pub listener_port: u16,
    /// From the client's certificate.
    pub common_name: Option<String>,
    pub subject: Option<String>,
    /// With the client's names filled in.
    pub mountpoint: Option<String>,
}

impl ClientProfile {
    /// A client that nothing else is known about.
    pub fn new(client_id: String, username: Option<String>, peer: SocketAddr) -> ClientProfile {
        ClientProfile {
            client_id,
            username,
            peer,
            listener_port: 0,
            common_name: None,
            subject: None,
            mountpoint: None,
        }
    }

    /// The same client, whatever port it connects from: the answers of back ends are the same then.
    pub(crate) fn at_any_port(self) -> ClientProfile {
        ClientProfile { peer: SocketAddr::new(self.peer.ip(), 0), ..self }
    }
}

/// Answer about a login.
#[derive(Clone, Debug, PartialEq)]
pub enum LoginAnswer {
    Allow(Grant),
    Deny(Denial),
    /// The back end does not know this client. The next one is asked.
    Unknown,
}

impl From<LoginAnswer> for Answer {
    fn from(answer: LoginAnswer) -> Answer {
        match answer {
            LoginAnswer::Allow(grant) => Answer::Allow((grant != Grant::default()).then(|| Arc::new(grant))),
            LoginAnswer::Deny(reason) => Answer::Deny(reason),
            LoginAnswer::Unknown => Answer::Unknown,
        }
    }
}

/// Reason why a question has no useful answer, for the log. It has no secrets in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// No server answers, or each reports trouble of its own. The back end gets a pause after some of these.
    NoAnswer(String),
    /// The server refuses this query for every client, for example as a table is missing. Its other queries may work.
    BadQuery(String),
    /// Something is wrong with this answer alone.
    BadAnswer(String),
}

impl Fault {
    /// Returns the reason.
    pub fn why(&self) -> &str {
        let (Fault::NoAnswer(why) | Fault::BadQuery(why) | Fault::BadAnswer(why)) = self;
        why
    }
}

/// An answer that takes time.
pub type Answering<'a, T> = Pin<Box<dyn Future<Output = Result<T, Fault>> + Send + 'a>>;

/// A system that knows clients. Its futures run on a thread of their own, many at a time, and are dropped when they take too long.
pub trait BackEnd: Send + Sync {
    /// The name in `auth_order`, such as `mysql`.
    fn name(&self) -> &'static str;

    /// Returns the time that its settings allow for a question. The future is not dropped before, so that the back end's own
    /// limits end first, and close silent connections.
    fn time_limit(&self) -> Duration;

    /// Returns whether a client may connect.
    fn login<'a>(
        &'a self,
        client: &'a ClientProfile,
        password: Option<&'a [u8]>,
    ) -> Answering<'a, LoginAnswer>;

    /// Returns the answer of [`BackEnd::login`] if it needs no other system, and no more work than a connect. This runs on a shard
    /// thread.
    fn login_at_once(&self, _client: &ClientProfile, _password: Option<&[u8]>) -> Option<LoginAnswer> {
        None
    }

    /// Returns whether the back end is asked about rights.
    fn knows_rights(&self) -> bool;

    /// Returns false if [`BackEnd::right`] answers for this client without a request to the server.
    fn looks_up_rights_of(&self, _client: &ClientProfile) -> bool {
        true
    }

    /// Returns whether a client may publish to a topic or subscribe a filter; `None`: the next source is asked.
    fn right<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> Answering<'a, Option<Verdict>>;
}
