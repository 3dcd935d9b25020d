//! PostgreSQL: the connection to the server and the types of its answers.

use std::error::Error;
use std::pin::pin;

use bytes::BytesMut;
use config::{Secret, ServerAddress, SqlBackEnd};
use futures_util::TryStreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{Format, FromSql, IsNull, Kind, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, Config, NoTls};

use crate::connection::{Connection, Servers, connect};
use crate::sql::{self, Database, Failure, Query, ROWS_MAX, Sql, Table, Value};

/// The request for TLS: the length of the message and its code.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

pub struct Postgresql {
    servers: Servers,
    /// Without the password.
    login: Config,
    password: Option<Secret>,
}

/// Returns the back end.
///
/// # Errors
/// A text for the operator: a file for TLS cannot be used, or the password hash is unknown.
pub fn open(settings: &SqlBackEnd) -> Result<Sql<Postgresql>, String> {
    let mut login = Config::new();
    login.user(&settings.username).application_name("flockmq").ssl_mode(SslMode::Disable);
    if !settings.database.is_empty() {
        login.dbname(&settings.database);
    }
    let servers = Servers::new(&settings.addresses, settings.tls.as_ref());
    let servers = servers.map_err(|why| format!("auth.pgsql: {why}"))?;
    Sql::new(Postgresql { servers, login, password: settings.password.clone() }, settings)
}

impl Database for Postgresql {
    const NAME: &'static str = "pgsql";
    const MISSING_USERNAME: Option<&'static str> = None;
    const SUPERUSER: Value = Value::Boolean(true);
    const NAMES_COLUMNS: bool = false;

    type Connection = Connection<Client>;

    fn parameter(number: usize) -> String {
        format!("${number}")
    }

    async fn connect(&self) -> Result<Connection<Client>, String> {
        self.servers.first(|address| self.open(address)).await
    }
}

impl Postgresql {
    async fn open(&self, address: &ServerAddress) -> Result<Connection<Client>, String> {
        let mut socket = connect(address).await?;
        if self.servers.tls.is_some() {
            let mut answer = [0];
            let asked = async {
                socket.write_all(&SSL_REQUEST).await?;
                socket.read_exact(&mut answer).await
            };
            asked.await.map_err(|why| why.to_string())?;
            // In 4.4 the passwords would travel in clear text then.
            if answer != *b"S" {
                return Err("the server does not support TLS".into());
            }
        }
        let stream = self.servers.encrypt(address, socket).await?;
        let mut login = self.login.clone();
        if let Some(password) = &self.password {
            login.password(password.reveal());
        }
        let (client, connection) = login.connect_raw(stream, NoTls).await.map_err(|why| reason(&why))?;
        // The question that waits gets the error.
        Ok(Connection::new(client, async { drop(connection.await) }))
    }
}

impl sql::Connection for Connection<Client> {
    /// A name that its column cannot hold, such as one that is no number, counts as NULL. It fits no row, but rows for the other
    /// names and for all clients still count: they may deny a right.
    async fn ask(&mut self, query: &Query, parameters: &[Option<&str>]) -> Result<Table, Failure> {
        let mut answer = rows(&self.handle, query, parameters).await;
        if is_bad_value(&answer) {
            // The error does not say which names it means. So they come in one by one, and stay unless they cause it.
            let mut usable = vec![None; parameters.len()];
            answer = rows(&self.handle, query, &usable).await;
            for (at, name) in parameters.iter().enumerate() {
                usable[at] = *name;
                match rows(&self.handle, query, &usable).await {
                    refused if is_bad_value(&refused) => usable[at] = None,
                    other => answer = other,
                }
            }
        }
        let table = answer.map_err(|why| failure(&self.handle, &why))?;
        table.ok_or_else(|| Failure::Refused(format!("a query returns more than {ROWS_MAX} rows")))
    }

    fn is_usable(&self) -> bool {
        !self.handle.is_closed()
    }
}

/// `None`: too many rows.
type Rows = Result<Option<Table>, tokio_postgres::Error>;

/// Asks without a prepared statement, so that connections may lead through PgBouncer.
async fn rows(client: &Client, query: &Query, parameters: &[Option<&str>]) -> Rows {
    let parameters = parameters.iter().map(|value| (Parameter(*value), Type::UNKNOWN));
    let mut rows = pin!(client.query_typed_raw(&query.text, parameters).await?);
    let mut table = Table::default();
    while let Some(row) = rows.try_next().await? {
        if table.rows.len() == ROWS_MAX {
            return Ok(None);
        }
        let values = (0..row.len()).map(|column| row.try_get(column));
        table.rows.push(values.collect::<Result<_, _>>()?);
    }
    Ok(Some(table))
}

/// True for a data exception, the class 22 of SQLSTATE.
fn is_bad_value(answer: &Rows) -> bool {
    answer.as_ref().is_err_and(|why| why.code().is_some_and(|code| code.code().starts_with("22")))
}

fn failure(client: &Client, why: &tokio_postgres::Error) -> Failure {
    let code = why.code().map_or("", |code| code.code());
    // The server ends, or a proxy has lost it.
    let is_lost = client.is_closed() || ["08", "57P"].iter().any(|class| code.starts_with(class));
    if is_lost { Failure::Lost(reason(why)) } else { Failure::Refused(reason(why)) }
}

/// Returns the server's message, or the innermost error.
fn reason(error: &tokio_postgres::Error) -> String {
    if let Some(error) = error.as_db_error() {
        return error.message().to_owned();
    }
    let mut innermost: &dyn Error = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

/// A parameter as text. The server gives it the type that the query needs, like a text in quotes.
#[derive(Debug)]
struct Parameter<'a>(Option<&'a str>);

impl ToSql for Parameter<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        let Some(text) = self.0 else { return Ok(IsNull::Yes) };
        out.extend_from_slice(text.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Value {
    fn from_sql(kind: &Type, raw: &'a [u8]) -> Result<Value, Box<dyn Error + Sync + Send>> {
        Ok(match *kind {
            Type::BOOL => Value::Boolean(bool::from_sql(kind, raw)?),
            Type::INT2 => Value::Integer(i16::from_sql(kind, raw)?.into()),
            Type::INT4 => Value::Integer(i32::from_sql(kind, raw)?.into()),
            Type::INT8 => Value::Integer(i64::from_sql(kind, raw)?),
            _ if *kind == Type::BYTEA
                || <&str as FromSql>::accepts(kind)
                || matches!(kind.kind(), Kind::Enum(_)) =>
            {
                Value::Text(str::from_utf8(raw)?.to_owned())
            }
            _ => return Err(format!("a column has the type {kind}; convert it by `::text`").into()),
        })
    }

    fn from_sql_null(_: &Type) -> Result<Value, Box<dyn Error + Sync + Send>> {
        Ok(Value::Null)
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}
