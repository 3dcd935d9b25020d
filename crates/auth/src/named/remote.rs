//! The interface of the named sources that have a server or keys.

use std::borrow::Cow;

use config::SourceDatabase;
use connectors::{Server, TimeLimits};
use model::access::Verdict;

use super::values::Values;
use crate::back_end::{BackEndFuture, LoginAnswer};

/// An answer, and its cause in words for a test of the source. The cause has no secret.
pub(super) type Explained<T> = (T, Cow<'static, str>);

/// A named source with a server or with keys.
pub(super) trait Remote: Send + Sync {
    fn limits(&self) -> TimeLimits;

    fn login<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>>;

    /// See [`crate::back_end::BackEnd::bypassed_server`].
    fn bypassed_server(&self) -> Option<String> {
        None
    }

    /// See [`crate::back_end::BackEnd::try_login_inline`].
    fn try_login_inline(&self, _values: Values<'_>) -> Option<LoginAnswer> {
        None
    }

    fn authorize<'a>(&'a self, _values: Values<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async { Ok((None, "it has no ACL rules".into())) })
    }
}

/// Returns the servers of a database, and their time limits.
pub(super) fn database_servers(database: &SourceDatabase) -> Result<(Vec<Server>, TimeLimits), String> {
    let connection = &database.connection;
    let limits = TimeLimits { connect: connection.connect_timeout, answer: connection.timeout };
    let tls = database.has_tls.then_some(&connection.tls);
    Ok((Server::for_addresses(&database.addresses, tls, limits)?, limits))
}
