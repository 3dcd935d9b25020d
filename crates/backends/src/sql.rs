//! Logins and rights in the tables of an SQL database. `pgsql` and `mysql` connect to the databases.

mod connections;
mod query;
mod rights;
mod value;

use std::time::Duration;

use auth::{Answering, BackEnd, ClientProfile, Denial, Fault, Grant, LoginAnswer};
use broker::access::{Operation, Verdict};
use config::SqlBackEnd;

use crate::connection::{Server, TimeLimits};
use crate::password_hash::PasswordHash;
use crate::placeholders::subject;
use crate::superuser::SuperuserErrors;
use connections::Connections;
pub use query::Query;
pub use value::Value;

/// Most rows of an answer.
pub const ROWS_MAX: usize = 10_000;
/// Longest row of an answer.
pub const ROW_BYTES_MAX: usize = 1 << 20;

/// A kind of database, and the account of the node in it.
pub trait Database: Send + Sync + 'static {
    /// The name in `auth_order` and in the settings.
    const NAME: &'static str;
    /// Stands for the user name of a client without one.
    const MISSING_USERNAME: Option<&'static str>;
    /// Answer to `super_query` for a superuser.
    const SUPERUSER: Value;
    /// The columns of `auth_query` must be named `password` and `salt`.
    const NAMES_COLUMNS: bool;

    type Connection: Connection;

    /// Returns the text that stands for a parameter of a query. The first has the number 1.
    fn parameter(number: usize) -> String;

    /// Connects and logs in.
    fn connect(&self, server: &Server) -> impl Future<Output = Result<Self::Connection, String>> + Send;
}

/// A connection to a database. It closes when this is dropped.
pub trait Connection: Send {
    fn ask(
        &mut self,
        query: &Query,
        parameters: &[Option<&str>],
    ) -> impl Future<Output = Result<Table, Failure>> + Send;

    /// Returns whether its last answer was read to the end.
    fn is_usable(&self) -> bool;
}

/// Reason why a query has no answer.
#[derive(Debug)]
pub enum Failure {
    /// The query fails for this client, or its answer cannot be used.
    Client(String),
    /// The query fails for every client.
    Query(String),
    /// The connection has ended. Another one may answer.
    Lost(String),
    /// The server is silent or in trouble. Another one may answer.
    Server(String),
}

/// Answer of a database.
#[derive(Debug, Default)]
pub struct Table {
    pub columns: Vec<String>,
    pub rows: Vec<Vec<Value>>,
    /// Rows of the further results of a procedure.
    pub later_rows: Vec<Vec<Value>>,
}

/// Back end of a database.
pub struct Sql<D: Database> {
    connections: Connections<D>,
    auth_query: Option<Query>,
    super_query: Option<Query>,
    acl_query: Option<Query>,
    password_hash: PasswordHash,
    limits: TimeLimits,
    superuser_errors: SuperuserErrors,
}

impl<D: Database> Sql<D> {
    /// # Errors
    /// A text for the operator: a file for TLS cannot be used, or the password hash is unknown.
    pub fn new(database: D, settings: &SqlBackEnd) -> Result<Sql<D>, String> {
        let query = |text: &Option<String>| text.as_ref().map(|text| Query::new(text, D::parameter));
        let limits = TimeLimits { connect: settings.connect_timeout, answer: settings.query_timeout };
        let servers = Server::all(&settings.addresses, settings.tls.as_ref(), limits)
            .map_err(|why| format!("auth.{}: {why}", D::NAME))?;
        Ok(Sql {
            connections: Connections::new(database, &servers, settings.pool),
            auth_query: query(&settings.auth_query),
            super_query: query(&settings.super_query),
            acl_query: query(&settings.acl_query),
            password_hash: PasswordHash::parse(&settings.password_hash)
                .map_err(|why| format!("auth.{}.password_hash: {why}", D::NAME))?,
            limits,
            superuser_errors: SuperuserErrors::default(),
        })
    }

    async fn ask(&self, query: &Query, client: &ClientProfile) -> Result<Table, Fault> {
        let address = client.peer.ip().to_canonical().to_string();
        let parameters = query.values(client, &address, D::MISSING_USERNAME);
        self.connections.ask(query, &parameters).await
    }

    async fn check(&self, client: &ClientProfile, password: Option<&[u8]>) -> Result<LoginAnswer, Fault> {
        let Some(query) = &self.auth_query else { return Ok(LoginAnswer::Unknown) };
        let table = self.ask(query, client).await?;
        let of = |why| Fault::BadAnswer(format!("auth_query: {why}"));
        let Some([stored, salt]) = stored_password(&table, D::NAMES_COLUMNS).map_err(of)? else {
            return Ok(LoginAnswer::Unknown);
        };
        let matches = match stored {
            Some(stored) => self.password_hash.matches(&stored, salt.as_deref(), password).await?,
            None => false,
        };
        if !matches {
            return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
        }
        let is_superuser = match &self.super_query {
            Some(query) => self.is_superuser(query, client).await?,
            None => false,
        };
        Ok(LoginAnswer::Allow(Grant { is_superuser, ..Grant::default() }))
    }

    async fn is_superuser(&self, query: &Query, client: &ClientProfile) -> Result<bool, Fault> {
        let table = match self.ask(query, client).await {
            Ok(table) => table,
            Err(fault) => return self.superuser_errors.tolerate(D::NAME, fault),
        };
        match table.rows.as_slice() {
            [] => Ok(false),
            [row] if row.len() == 1 => match &row[0] {
                value if *value == D::SUPERUSER => Ok(true),
                Value::Decimal(digits) if digits == "1" && D::SUPERUSER == Value::Integer(1) => Ok(true),
                // As in 4.4, a value of another type gives no rights.
                value if value.number() == Some(1) => {
                    let why = format!(
                        "the column {} has {value}, but only {} counts",
                        table.columns.concat(),
                        D::SUPERUSER
                    );
                    self.superuser_errors.tolerate(D::NAME, Fault::BadAnswer(why))
                }
                _ => Ok(false),
            },
            _ => Err(Fault::BadAnswer("super_query must return one row with one column".into())),
        }
    }

    async fn decide(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        let Some(query) = &self.acl_query else { return Ok(None) };
        let mut table = self.ask(query, client).await?;
        // All results count, as a later one may deny a right.
        table.rows.append(&mut table.later_rows);
        let rules =
            rights::rules(&table.rows).map_err(|why| Fault::BadAnswer(format!("acl_query: {why}")))?;
        Ok(rules.first(&subject(client), operation, topic).map(|(_, rule)| rule.verdict))
    }
}

type HashAndSalt = [Option<Vec<u8>>; 2];

/// Returns the password hash and the salt in the answer to `auth_query`; `None`: the client is not known.
fn stored_password(table: &Table, names_columns: bool) -> Result<Option<HashAndSalt>, String> {
    let row = match table.rows.as_slice() {
        [] => return Ok(None),
        [row] => row,
        _ => return Err("it returns several rows; add `limit 1`".into()),
    };
    if row.is_empty() || row.len() > 2 {
        return Err(
            "it must return one column with the password hash, or two with the hash and the salt".into()
        );
    }
    let is_named = table.columns.iter().zip(["password", "salt"]).all(|(name, expected)| name == expected);
    if names_columns && !is_named {
        return Err("its columns must be named password and salt, in this order; use `as password`".into());
    }
    let column = |index: usize| table.columns.get(index).map_or("", String::as_str);
    // With `select count(*)` everybody would have the password 0.
    if matches!(row[0], Value::Integer(_) | Value::Decimal(_)) {
        return Err(format!("the column {} must be text or bytes, but has another type", column(0)));
    }
    let salt = row.get(1).map_or(Ok(None), |salt| salt.bytes(column(1)))?;
    Ok(Some([row[0].bytes(column(0))?, salt]))
}

impl<D: Database> BackEnd for Sql<D> {
    fn name(&self) -> &'static str {
        D::NAME
    }

    fn time_limit(&self) -> Duration {
        self.limits.of_question()
    }

    fn login<'a>(
        &'a self,
        client: &'a ClientProfile,
        password: Option<&'a [u8]>,
    ) -> Answering<'a, LoginAnswer> {
        Box::pin(self.check(client, password))
    }

    fn knows_rights(&self) -> bool {
        self.acl_query.is_some()
    }

    fn right<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> Answering<'a, Option<Verdict>> {
        Box::pin(self.decide(client, operation, topic))
    }
}
