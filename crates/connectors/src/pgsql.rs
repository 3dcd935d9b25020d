//! PostgreSQL: queries as unnamed statements with answers in text, so that they pass PgBouncer and columns may have any type.
//!
//! The crate `postgres-protocol` encodes the messages. ADR 0031 says why its client `tokio-postgres` is not used.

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
use crate::sql::{Account, AnswerSize, Connection, Database, Failure, Rows, Table, WriteError};
use wire::{Trouble, Wire};
use write::Session;

/// Type of all parameters. The server gives each the type that the query needs, like a text in quotes.
const UNKNOWN: Oid = 705;

/// Beginnings of the SQLSTATE after which another connection may answer: the server ends, a proxy has lost it, or the query was in
/// conflict with another transaction.
const LOST: [&str; 3] = ["08", "57P", "40"];
/// Trouble of the server: a lack of disk or memory, time-outs of locks and statements, I/O errors, damaged data.
const OF_SERVER: [&str; 6] = ["53", "55P03", "57", "58", "XX001", "XX002"];
/// Errors that a query has with any parameters: its syntax, a missing table, column or privilege, a write on a standby.
const OF_QUERY: [&str; 5] = ["0A", "25", "3F", "42", "55"];

pub struct Postgresql;

impl Database for Postgresql {
    type Connection = OpenConnection;

    const IS_READ_ONLY: &str = "SELECT current_setting('transaction_read_only') = 'on'";

    const WAITING_COMMITS: &str = "SELECT count(*) FROM pg_stat_activity WHERE usename = session_user \
        AND wait_event = 'SyncRep' AND query_start <= now() - $1::float8 * interval '1 second'";

    fn parameter(number: usize) -> String {
        format!("${number}")
    }

    async fn connect(server: &Server, account: &Account) -> Result<OpenConnection, String> {
        let wire = handshake::open(server, account).await.map_err(Trouble::into_reason)?;
        Ok(OpenConnection { wire, session: Session::default(), is_idle: true })
    }
}

pub struct OpenConnection {
    wire: Wire,
    session: Session,
    /// All answers were read to their ends.
    is_idle: bool,
}

impl Connection for OpenConnection {
    /// A name that its column cannot hold, such as one that is no number, counts as NULL. It fits no row, but rows for the other
    /// names still count.
    async fn look_up(&mut self, query: &str, parameters: &[Option<&str>]) -> Result<Table, Failure> {
        let mut answer = self.run(query, parameters).await;
        if is_bad_value(&answer) {
            // The error does not say which names it means. So they come in one by one, and stay unless they cause it.
            let mut usable = vec![None; parameters.len()];
            answer = self.run(query, &usable).await;
            for (at, name) in parameters.iter().enumerate() {
                if !self.is_idle {
                    break;
                }
                usable[at] = *name;
                match self.run(query, &usable).await {
                    refused if is_bad_value(&refused) => usable[at] = None,
                    other => answer = other,
                }
            }
        }
        answer.map_err(failure)
    }

    async fn write(&mut self, rows: &Rows<'_>, limit: Duration) -> Result<usize, WriteError> {
        self.write_rows(rows, limit).await
    }

    /// A commit that waits for its standby then reports success, although only this server has it. So the answer is not looked at.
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
    async fn run(&mut self, query: &str, parameters: &[Option<&str>]) -> Result<Table, Trouble> {
        self.is_idle = false;
        encode(query, parameters, &mut self.wire.output)?;
        let answer = self.table().await;
        self.conclude(answer).await
    }

    /// Reads the message that follows an error.
    async fn conclude<T>(&mut self, answer: Result<T, Trouble>) -> Result<T, Trouble> {
        self.is_idle = match answer {
            Ok(_) => true,
            // After a fatal error the server closes the connection instead.
            Err(Trouble::Server { .. }) => matches!(self.wire.next().await, Ok(Message::ReadyForQuery(_))),
            Err(_) => false,
        };
        match answer {
            Err(Trouble::Server { message, .. }) if !self.is_idle => Err(Trouble::Broken(message)),
            answer => answer,
        }
    }

    async fn table(&mut self) -> Result<Table, Trouble> {
        let (mut table, mut types, mut size) = (Table::default(), Vec::new(), AnswerSize::default());
        loop {
            match self.wire.next().await? {
                Message::RowDescription(columns) if table.rows.is_empty() => {
                    (table.columns, types) = columns
                        .fields()
                        .map(|column| Ok((column.name().to_owned(), column.type_oid())))
                        .unzip()?;
                }
                Message::DataRow(row) => {
                    let row = row::values(&row, &types).ok_or_else(Trouble::malformed)?;
                    size.add_row(&row).map_err(Trouble::Useless)?;
                    table.rows.push(row);
                }
                Message::ReadyForQuery(_) => return Ok(table),
                Message::ParseComplete
                | Message::BindComplete
                | Message::NoData
                | Message::CommandComplete(_)
                | Message::EmptyQueryResponse => {}
                _ => return Err(Trouble::malformed()),
            }
        }
    }
}

/// Writes the messages of one query. Empty lists of formats stand for text.
fn encode(query: &str, parameters: &[Option<&str>], out: &mut BytesMut) -> Result<(), Trouble> {
    frontend::parse("", query, parameters.iter().map(|_| UNKNOWN), out)?;
    let put = |value: &Option<&str>, out: &mut BytesMut| {
        let Some(text) = value else { return Ok(IsNull::Yes) };
        out.extend_from_slice(text.as_bytes());
        Ok(IsNull::No)
    };
    frontend::bind("", "", [], parameters, put, [], out)
        .map_err(|_| Trouble::Useless("a query has too many placeholders".into()))?;
    frontend::describe(b'P', "", out)?;
    frontend::execute("", 0, out)?;
    frontend::sync(out);
    Ok(())
}

/// True for a data exception, the class 22 of SQLSTATE.
fn is_bad_value(answer: &Result<Table, Trouble>) -> bool {
    matches!(answer, Err(Trouble::Server { code, .. }) if code.starts_with("22"))
}

fn failure(trouble: Trouble) -> Failure {
    let is_in = |code: &str, classes: &[&str]| classes.iter().any(|class| code.starts_with(class));
    match trouble {
        Trouble::Server { code, message } if is_in(&code, &LOST) => Failure::Lost(message),
        Trouble::Server { code, message } if is_in(&code, &OF_SERVER) => Failure::Server(message),
        Trouble::Server { code, message } if is_in(&code, &OF_QUERY) => Failure::Query(message),
        Trouble::Server { message: why, .. } | Trouble::Useless(why) => Failure::Data(why),
        Trouble::Broken(why) => Failure::Lost(why),
    }
}
