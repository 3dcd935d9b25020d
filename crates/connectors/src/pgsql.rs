//! PostgreSQL. Queries are unnamed statements with text results, so they work through PgBouncer and with any column type.
//!
//! The crate `postgres-protocol` encodes the messages. decisions/access.md#failover-of-back-ends says why its client `tokio-postgres` is not used.

#[cfg(test)]
mod fuzz;
mod handshake;
mod parameter;
mod row;
mod wire;
mod write;

use std::time::Duration;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use postgres_protocol::{IsNull, Oid};
use tokio::io::AsyncWriteExt;

use crate::server::Server;
use crate::sql::{Account, AnswerSize, Connection, Database, ErrorClass, QueryError, Rows, Table, WriteError};
use wire::{ExchangeError, MessageStream};
use write::Session;

/// The type `unknown`, used for all parameters. The server infers the real type, as it does for a quoted literal.
const UNKNOWN: Oid = 705;

/// SQLSTATE prefixes after which a new connection may work: the server shuts down, a proxy has lost the server, or the query
/// was in conflict with another transaction.
const LOST: [&str; 3] = ["08", "57P", "40"];
/// Trouble of the server: a lack of disk or memory, time-outs of locks and statements, I/O errors, damaged data.
const OF_SERVER: [&str; 6] = ["53", "55P03", "57", "58", "XX001", "XX002"];
/// SQLSTATE prefixes that do not depend on parameters: bad syntax, a missing table, column or privilege, a write on a
/// standby.
const OF_QUERY: [&str; 5] = ["0A", "25", "3F", "42", "55"];

pub struct Postgresql;

impl Database for Postgresql {
    type Connection = OpenConnection;

    const IS_READ_ONLY: &str = "SELECT current_setting('transaction_read_only') = 'on'";

    const WAITING_COMMITS: &str = "SELECT count(*) FROM pg_stat_activity WHERE usename = session_user \
        AND wait_event = 'SyncRep' AND query_start <= now() - $1::float8 * interval '1 second'";

    /// The server cancels a slow statement, so a write without an answer is a commit, which may wait for a standby.
    const UNANSWERED_WRITE: ErrorClass = ErrorClass::Timeout;

    fn placeholder(number: usize) -> String {
        format!("${number}")
    }

    async fn connect(server: &Server, account: &Account) -> Result<OpenConnection, String> {
        let wire = handshake::open(server, account).await.map_err(ExchangeError::into_reason)?;
        Ok(OpenConnection { wire, session: Session::default(), is_idle: true })
    }
}

pub struct OpenConnection {
    wire: MessageStream,
    session: Session,
    /// True if all responses were read completely, so the connection can be reused.
    is_idle: bool,
}

impl Connection for OpenConnection {
    /// A parameter that its column cannot hold, such as text for a number, is replaced by NULL. It matches no row, but rows
    /// that match the other parameters still count.
    async fn look_up(&mut self, query: &str, parameters: &[Option<&str>]) -> Result<Table, QueryError> {
        let mut answer = self.run_query(query, parameters).await;
        if is_bad_value(&answer) {
            // The error does not name the bad parameters. So add the parameters one by one, and keep those that cause no
            // error.
            let mut usable = vec![None; parameters.len()];
            answer = self.run_query(query, &usable).await;
            for (at, name) in parameters.iter().enumerate() {
                if !self.is_idle {
                    break;
                }
                usable[at] = *name;
                match self.run_query(query, &usable).await {
                    refused if is_bad_value(&refused) => usable[at] = None,
                    other => answer = other,
                }
            }
        }
        answer.map_err(classify_lookup_error)
    }

    async fn write(&mut self, rows: &Rows<'_>, limit: Duration) -> Result<usize, WriteError> {
        self.write_rows(rows, limit).await
    }

    /// Cancels the running request and ignores the result: a cancelled commit reports success even if no standby has it.
    async fn cancel(&mut self, server: &Server) {
        let mut request = BytesMut::new();
        frontend::cancel_request(self.wire.process_id, self.wire.secret_key, &mut request);
        let Ok(mut socket) = server.connect().await else { return };
        if socket.write_all(&request).await.is_ok() {
            while !matches!(self.wire.next().await, Ok(Message::ReadyForQuery(_)) | Err(_)) {}
        }
    }

    fn is_usable(&self) -> bool {
        self.is_idle
    }
}

impl OpenConnection {
    async fn run_query(&mut self, query: &str, parameters: &[Option<&str>]) -> Result<Table, ExchangeError> {
        self.is_idle = false;
        encode(query, parameters, &mut self.wire.output)?;
        let answer = self.read_table().await;
        self.finish_exchange(answer).await
    }

    /// Ends an exchange: after a server error, reads the `ReadyForQuery` that follows. Records whether the connection is
    /// reusable.
    async fn finish_exchange<T>(&mut self, answer: Result<T, ExchangeError>) -> Result<T, ExchangeError> {
        self.is_idle = match answer {
            Ok(_) => true,
            // After a fatal error the server closes the connection instead.
            Err(ExchangeError::Server { .. }) => {
                matches!(self.wire.next().await, Ok(Message::ReadyForQuery(_)))
            }
            Err(_) => false,
        };
        match answer {
            Err(ExchangeError::Server { message, .. }) if !self.is_idle => Err(ExchangeError::Broken(message)),
            answer => answer,
        }
    }

    async fn read_table(&mut self) -> Result<Table, ExchangeError> {
        let (mut table, mut types, mut size) = (Table::default(), Vec::new(), AnswerSize::default());
        loop {
            match self.wire.next().await? {
                Message::RowDescription(columns) if table.rows.is_empty() => {
                    (table.columns, types) =
                        columns.fields().map(|column| Ok((column.name().to_owned(), column.type_oid()))).unzip()?;
                }
                Message::DataRow(row) => {
                    let row = row::parse_row(&row, &types).ok_or_else(ExchangeError::malformed)?;
                    size.add_row(&row).map_err(ExchangeError::Useless)?;
                    table.rows.push(row);
                }
                Message::ReadyForQuery(_) => return Ok(table),
                Message::ParseComplete
                | Message::BindComplete
                | Message::NoData
                | Message::CommandComplete(_)
                | Message::EmptyQueryResponse => {}
                _ => return Err(ExchangeError::malformed()),
            }
        }
    }
}

/// Encodes the protocol messages for one query. An empty list of format codes means text.
fn encode(query: &str, parameters: &[Option<&str>], out: &mut BytesMut) -> Result<(), ExchangeError> {
    frontend::parse("", query, parameters.iter().map(|_| UNKNOWN), out)?;
    let put = |value: &Option<&str>, out: &mut BytesMut| {
        let Some(text) = value else { return Ok(IsNull::Yes) };
        out.extend_from_slice(text.as_bytes());
        Ok(IsNull::No)
    };
    frontend::bind("", "", [], parameters, put, [], out)
        .map_err(|_| ExchangeError::Useless("a query has too many placeholders".into()))?;
    frontend::describe(b'P', "", out)?;
    frontend::execute("", 0, out)?;
    frontend::sync(out);
    Ok(())
}

/// True for a data exception, the class 22 of SQLSTATE.
fn is_bad_value(answer: &Result<Table, ExchangeError>) -> bool {
    matches!(answer, Err(ExchangeError::Server { code, .. }) if code.starts_with("22"))
}

fn classify_lookup_error(trouble: ExchangeError) -> QueryError {
    let is_in = |code: &str, classes: &[&str]| classes.iter().any(|class| code.starts_with(class));
    match trouble {
        ExchangeError::Server { code, message } if is_in(&code, &LOST) => QueryError::Lost(message),
        ExchangeError::Server { code, message } if is_in(&code, &OF_SERVER) => QueryError::Server(message),
        ExchangeError::Server { code, message } if is_in(&code, &OF_QUERY) => QueryError::Query(message),
        ExchangeError::Server { message: why, .. } | ExchangeError::Useless(why) => QueryError::Data(why),
        ExchangeError::Broken(why) => QueryError::Lost(why),
    }
}
