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

/// Most rows of an answer.
const ROWS_MAX: usize = 10_000;
/// Longest row of an answer.
pub(crate) const ROW_BYTES_MAX: usize = 1 << 20;
/// Most memory of an answer. The two limits above would allow 10 GB, and more with many columns of NULL.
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

    /// A query that counts the commits of this account that wait for a standby. Its parameter is their least age in seconds.
    const WAITING_COMMITS: &str;

    /// Returns the text that stands for a parameter of a query. The first has the number 1.
    fn parameter(number: usize) -> String;

    /// Connects and logs in.
    fn connect(
        server: &Server,
        account: &Account,
    ) -> impl Future<Output = Result<Self::Connection, String>> + Send;
}

/// A connection to a database. It closes when this is dropped.
pub trait Connection: Send {
    /// Runs a query that only reads: it may run several times, and a parameter that its column cannot hold counts as NULL.
    fn look_up(
        &mut self,
        query: &str,
        parameters: &[Option<&str>],
    ) -> impl Future<Output = Result<Table, Failure>> + Send;

    /// Commits the first rows in one transaction, and returns their number. Without rows the server only checks the statement.
    /// The server itself gives up after waiting for `limit`, which is the same in each call.
    fn write(
        &mut self,
        rows: &Rows<'_>,
        limit: Duration,
    ) -> impl Future<Output = Result<usize, WriteError>> + Send;

    /// Has the server end a request that was given up, if the protocol can do so without another login. The outcome stays unknown.
    fn cancel(&mut self, _server: &Server) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Returns whether its last answer was read to the end.
    fn is_usable(&self) -> bool;
}

/// Reason why a query has no answer.
#[derive(Debug)]
pub enum Failure {
    /// The query fails with these parameters, or its answer cannot be used.
    Data(String),
    /// The query fails with any parameters.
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

impl Table {
    /// Returns the first value as a number.
    pub(crate) fn number(&self) -> Option<i64> {
        self.rows.first()?.first()?.number()
    }
}

/// The size of an answer so far. Its functions fail with the reason when it exceeds a limit.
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
