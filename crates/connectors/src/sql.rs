//! The parts that the clients of all SQL databases share.

mod abandoned;
#[cfg(test)]
pub(crate) mod fuzz;
mod pool;
mod rows;
mod value;

use std::time::Duration;

use config::Secret;

use crate::server::Server;

pub use pool::{Pool, WritePool};
pub(crate) use rows::PREPARED_MAX;
pub use rows::{ErrorClass, PARAMETERS_MAX, Parameter, ParameterKind, Rows, Statement, WriteError};
pub use value::Value;

/// Maximum number of rows in a query result.
const ROWS_MAX: usize = 10_000;
/// Maximum size of one row of a query result, in bytes.
pub(crate) const ROW_BYTES_MAX: usize = 1 << 20;
/// Maximum memory for a query result. The row count and row size limits alone would allow 10 GB, or more with many NULLs.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// The account of the node in a database.
pub struct Account {
    pub database: String,
    pub username: String,
    pub password: Option<Secret>,
}

/// A kind of database.
pub trait Database: Send + Sync + 'static {
    type Connection: Connection;

    /// A query whose answer is 1 if the server takes no writes.
    const IS_READ_ONLY: &str;

    /// A query that counts this account's commits that wait for a standby. Its parameter is their minimum age in seconds.
    const WAITING_COMMITS: &str;

    /// The class of a write that gets no answer in time.
    const UNANSWERED_WRITE: ErrorClass;

    /// Returns the SQL placeholder for the parameter with this number. The first parameter has the number 1.
    fn placeholder(number: usize) -> String;

    /// Connects and logs in.
    fn connect(server: &Server, account: &Account) -> impl Future<Output = Result<Self::Connection, String>> + Send;
}

/// A connection to a database. It closes when this is dropped.
pub trait Connection: Send {
    /// Runs a read-only query. It may be run several times, and a parameter that its column cannot hold is treated as NULL.
    fn look_up(
        &mut self,
        query: &str,
        parameters: &[Option<&str>],
    ) -> impl Future<Output = Result<Table, QueryError>> + Send;

    /// Commits the first rows in one transaction, and returns their number. Without rows the server only checks the
    /// statement. `limit` is the server-side timeout, and must be the same in each call.
    fn write(&mut self, rows: &Rows<'_>, limit: Duration) -> impl Future<Output = Result<usize, WriteError>> + Send;

    /// Asks the server to cancel an abandoned request, if that needs no new authentication. The outcome stays unknown.
    fn cancel(&mut self, _server: &Server) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Returns whether the connection can be reused, because its last response was read completely.
    fn is_usable(&self) -> bool;
}

/// Reason why a query has no answer.
#[derive(Debug)]
pub enum QueryError {
    /// The query fails with these parameters, or its answer cannot be used.
    Data(String),
    /// The query fails with any parameters.
    Query(String),
    /// The connection has ended. A new connection may succeed.
    Lost(String),
    /// The server does not answer or has a problem. Another server may succeed.
    Server(String),
}

/// Answer of a database.
#[derive(Debug, Default)]
pub struct Table {
    pub columns: Vec<String>,
    pub rows: Vec<Vec<Value>>,
    /// The rows of a stored procedure's result sets after the first.
    pub later_rows: Vec<Vec<Value>>,
}

impl Table {
    /// Returns the first value as a number.
    pub(crate) fn first_number(&self) -> Option<i64> {
        self.rows.first()?.first()?.number()
    }
}

/// The size of a query result read so far. Its methods return an error when a limit is exceeded.
#[derive(Default)]
pub(crate) struct AnswerSize {
    rows: usize,
    bytes: usize,
}

impl AnswerSize {
    pub fn add_row(&mut self, row: &Vec<Value>) -> Result<(), String> {
        self.rows += 1;
        if self.rows > ROWS_MAX {
            return Err(format!("a query returns more than {ROWS_MAX} rows"));
        }
        self.add_bytes(row.capacity() * size_of::<Value>() + row.iter().map(Value::heap_bytes).sum::<usize>())
    }

    pub fn add_bytes(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes;
        if self.bytes > ANSWER_BYTES_MAX {
            return Err(format!("a query returns more than {} MB", ANSWER_BYTES_MAX >> 20));
        }
        Ok(())
    }
}
