//! Authentication and ACL by the tables of MySQL or PostgreSQL.

mod acl;
mod query;

use std::time::Duration;

use config::SqlBackEnd;
use connectors::mysql::Mysql;
use connectors::pgsql::Postgresql;
use connectors::sql::{Account, Database, Pool, Table, Value};
use connectors::{Fault, Server, TimeLimits};
use model::access::{Grant, Operation, Verdict};

use crate::back_end::password_hash::PasswordHash;
use crate::back_end::superuser::SuperuserErrors;
use crate::back_end::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer, request_time_limit};
use crate::method::Denial;
use query::Query;

/// The differences between the SQL plugins of 4.4.
pub(crate) trait Dialect: Database {
    /// The name in `auth_order` and in the settings.
    const NAME: &'static str;
    /// The value that replaces the user name in queries if a client has none.
    const MISSING_USERNAME: Option<&'static str>;
    /// The value that `super_query` returns for a superuser.
    const SUPERUSER: Value;
    /// Whether the columns of `auth_query` must be named `password` and `salt`.
    const NAMES_COLUMNS: bool;
}

impl Dialect for Mysql {
    const NAME: &'static str = "mysql";
    const MISSING_USERNAME: Option<&'static str> = Some("undefined");
    const SUPERUSER: Value = Value::Integer(1);
    const NAMES_COLUMNS: bool = true;
}

impl Dialect for Postgresql {
    const NAME: &'static str = "pgsql";
    const MISSING_USERNAME: Option<&'static str> = None;
    const SUPERUSER: Value = Value::Boolean(true);
    const NAMES_COLUMNS: bool = false;
}

/// The authentication and ACL back end for an SQL database.
pub(crate) struct Sql<D: Dialect> {
    pool: Pool<D>,
    pool_size: usize,
    auth_query: Option<Query>,
    super_query: Option<Query>,
    acl_query: Option<Query>,
    password_hash: PasswordHash,
    limits: TimeLimits,
    superuser_errors: SuperuserErrors,
}

impl<D: Dialect> Sql<D> {
    /// # Errors
    /// A text for the operator: a file for TLS cannot be used, or the password hash is unknown.
    pub fn new(settings: &SqlBackEnd) -> Result<Sql<D>, String> {
        let query = |text: &Option<String>| text.as_ref().map(|text| Query::new(text, D::placeholder));
        let limits = TimeLimits { connect: settings.connect_timeout, answer: settings.query_timeout };
        let servers = Server::for_addresses(&settings.addresses, settings.tls.as_ref(), limits)
            .map_err(|why| format!("auth.{}: {why}", D::NAME))?;
        let SqlBackEnd { database, username, password, .. } = settings.clone();
        let account = Account { database, username, password };
        Ok(Sql {
            pool: Pool::new(account, &servers, settings.pool),
            pool_size: settings.pool,
            auth_query: query(&settings.auth_query),
            super_query: query(&settings.super_query),
            acl_query: query(&settings.acl_query),
            password_hash: PasswordHash::parse(&settings.password_hash)
                .map_err(|why| format!("auth.{}.password_hash: {why}", D::NAME))?,
            limits,
            superuser_errors: SuperuserErrors::default(),
        })
    }

    async fn run_query(&self, query: &Query, client: &ClientProfile) -> Result<Table, Fault> {
        let address = client.peer.ip().to_canonical().to_string();
        let parameters = query.values(client, &address, D::MISSING_USERNAME);
        self.pool.look_up(&query.text, &parameters).await
    }

    async fn is_superuser(&self, query: &Query, client: &ClientProfile) -> Result<bool, Fault> {
        let table = match self.run_query(query, client).await {
            Ok(table) => table,
            Err(fault) => return self.superuser_errors.treat_as_not_superuser(D::NAME, fault),
        };
        match table.rows.as_slice() {
            [] => Ok(false),
            [row] if row.len() == 1 => match &row[0] {
                value if *value == D::SUPERUSER => Ok(true),
                Value::Decimal(digits) if digits == "1" && D::SUPERUSER == Value::Integer(1) => Ok(true),
                // As in EMQ X 4.4, a value of another type does not make the client a superuser.
                value if value.number() == Some(1) => {
                    let why =
                        format!("the column {} has {value}, but only {} counts", table.columns.concat(), D::SUPERUSER);
                    self.superuser_errors.treat_as_not_superuser(D::NAME, Fault::BadAnswer(why))
                }
                _ => Ok(false),
            },
            _ => Err(Fault::BadAnswer("super_query must return one row with one column".into())),
        }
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
        return Err("it must return one column with the password hash, or two with the hash and the salt".into());
    }
    let is_named = table.columns.iter().zip(["password", "salt"]).all(|(name, expected)| name == expected);
    if names_columns && !is_named {
        return Err("its columns must be named password and salt, in this order; use `as password`".into());
    }
    let column = |index: usize| table.columns.get(index).map_or("", String::as_str);
    // Reject numeric columns: with `select count(*)`, every client would have the password 0.
    if matches!(row[0], Value::Integer(_) | Value::Decimal(_)) {
        return Err(format!("the column {} must be text or bytes, but has another type", column(0)));
    }
    let salt = row.get(1).map_or(Ok(None), |salt| salt.bytes(column(1)))?;
    Ok(Some([row[0].bytes(column(0))?, salt]))
}

impl<D: Dialect> BackEnd for Sql<D> {
    fn name(&self) -> &'static str {
        D::NAME
    }

    fn pool_size(&self) -> Option<usize> {
        Some(self.pool_size)
    }

    fn bypassed_server(&self) -> Option<String> {
        self.pool.bypassed_server()
    }

    fn time_limit(&self) -> Duration {
        request_time_limit(self.limits)
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        Box::pin(async move {
            let Some(query) = &self.auth_query else { return Ok(LoginAnswer::Unknown) };
            let table = self.run_query(query, client).await?;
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
        })
    }

    fn has_acl(&self) -> bool {
        self.acl_query.is_some()
    }

    fn authorize<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        Box::pin(async move {
            let Some(query) = &self.acl_query else { return Ok(None) };
            let mut table = self.run_query(query, client).await?;
            // Use the rows of all result sets, because a later result set may deny the operation.
            table.rows.append(&mut table.later_rows);
            let rules =
                acl::rules_from_rows(&table.rows).map_err(|why| Fault::BadAnswer(format!("acl_query: {why}")))?;
            Ok(rules.first_match(&client.as_subject(), operation, topic).map(|(_, rule)| rule.verdict))
        })
    }
}
