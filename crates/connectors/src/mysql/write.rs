//! Writes batches of rows to MySQL.
//!
//! The server runs a command even if the previous command has failed, so a `COMMIT` must wait for all responses. A multi-row
//! `INSERT` needs no `COMMIT`: it takes as many rows as fit into one statement, and leaves the rest to the next batch.

use std::time::Duration;

use bytes::BytesMut;
use mysql_common::constants::Command;
use mysql_common::io::ParseBuf;
use mysql_common::proto::codec::packet_to_chunks;

use super::packet::{BoundValue, column_count, encode_execute, has_more_results, is_eof_packet};
use super::{
    ExchangeError, LOST, Mysql, OF_QUERY, OF_SERVER, OpenConnection, UNKNOWN_CHARACTERS, malformed_packet_error,
    write_frames,
};
use crate::sql::{Database, ErrorClass, PREPARED_MAX, Parameter, ParameterKind, Rows, WriteError};

/// After this many bytes of pipelined commands, their responses are read. Otherwise both sides could block on writing.
const PIPELINE_BYTES: usize = 32 << 10;

const PACKET_TOO_LARGE: u16 = 1153;
/// Violated constraints: unique and foreign keys, `NOT NULL`, checks, and the ranges of partitions.
const OF_CONSTRAINT: [u16; 14] = [1022, 1048, 1062, 1169, 1216, 1217, 1263, 1369, 1451, 1452, 1526, 1586, 3819, 4025];
/// Error codes for values that are too large, out of range, or not a valid number, time, geometry or JSON.
const OF_VALUE: [u16; 24] = [
    1118,
    PACKET_TOO_LARGE,
    1264,
    1265,
    1292,
    1300,
    1365,
    1367,
    1406,
    1411,
    1416,
    1441,
    1525,
    1690,
    1916,
    1918,
    3037,
    3140,
    3141,
    3144,
    3146,
    3151,
    3156,
    3157,
];
/// The columns of the statement do not fit the table: one is ambiguous, named twice, missing or generated; or a function has the wrong
/// number of arguments.
const OF_COLUMNS: [u16; 6] = [1052, 1110, 1136, 1364, 1582, 3105];
/// Error codes for conflicts: a row changed by another transaction, a deadlock, and a conflict in a replication group.
const OF_CONFLICT: [u16; 3] = [1020, 1213, 3101];
const READ_ONLY: [u16; 4] = [1036, 1290, 1792, 1836];
/// Errors of files, of the commit, of the binary log and of replication, and exhausted counters and quotas.
const OF_WRITES: [u16; 10] = [3, 1026, 1180, 1197, 1461, 1467, 1598, 1637, 1665, 3100];
/// Error codes that `SIGNAL` raises in a trigger or procedure.
const RAISED: [u16; 2] = [1643, 1644];
const LOCK_WAIT: u16 = 1205;
/// Counts the statements that have run for a second, and now wait for a replica, a lock or a commit. An account sees at least
/// its own sessions.
const STALLED: &str = "SELECT count(*) FROM information_schema.processlist WHERE time >= 1 AND db = database() AND command <> 'Sleep' \
    AND (state LIKE 'waiting for %' OR state IN ('commit', 'query end'))";
/// Counts the tables of the account that a rollback may not restore.
const WITHOUT_ROLLBACK: &str = "SELECT count(*) FROM information_schema.tables WHERE engine <> 'InnoDB' \
    AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')";

/// The state that a connection caches about its session at the server.
#[derive(Default)]
pub(super) struct Session {
    /// `max_allowed_packet`; 0 before the first write.
    packet_bytes_max: usize,
    /// For each prepared statement: its number of rows, its SQL text and its statement id.
    statements: Vec<(usize, String, u32)>,
}

impl OpenConnection {
    pub(super) async fn write_rows(&mut self, rows: &Rows<'_>, limit: Duration) -> Result<usize, WriteError> {
        self.prepare_session(limit).await.map_err(classify_write_error)?;
        let (count, parameters) = rows.chunks().next().unwrap_or((1, &[]));
        let statement =
            self.cached_or_new_statement(rows, count).await.map_err(|trouble| match classify_write_error(trouble) {
                WriteError { class: ErrorClass::Value, why } => ErrorClass::Statement.into_error(why),
                other => other,
            })?;
        let written = match rows.statement.split_at_row() {
            _ if rows.is_trial => self.trial_write(statement, rows, limit).await,
            _ if rows.count() == 0 => Ok(0),
            Some(_) => self.insert(statement, parameters).await.map(|()| count),
            None => self.write_in_transaction(statement, rows).await.map(|_| rows.count()),
        };
        written.map_err(classify_write_error)
    }

    /// Sets the character set and the lock timeouts, and closes the prepared statements if there are too many.
    async fn prepare_session(&mut self, limit: Duration) -> Result<(), ExchangeError> {
        if self.session.packet_bytes_max == 0 {
            let seconds = limit.as_secs().max(1);
            // Set the character set again: a server may ignore that of the handshake, or replace it by `init_connect`.
            self.query(&format!(
                "SET NAMES utf8mb4 COLLATE utf8mb4_general_ci, autocommit = 1, innodb_lock_wait_timeout = {seconds}, lock_wait_timeout = {seconds}"
            ))
            .await?;
            let bytes = self.run_query("SELECT @@max_allowed_packet", &[]).await?.first_number();
            self.session.packet_bytes_max = bytes.ok_or_else(malformed_packet_error)? as usize;
        }
        if self.session.statements.len() >= PREPARED_MAX {
            for (_, _, statement) in std::mem::take(&mut self.session.statements) {
                self.send(&[&[Command::COM_STMT_CLOSE as u8][..], &statement.to_le_bytes()].concat()).await?;
            }
        }
        Ok(())
    }

    async fn cached_or_new_statement(&mut self, rows: &Rows<'_>, count: usize) -> Result<u32, ExchangeError> {
        let known = self.session.statements.iter().find(|(size, text, _)| *size == count && text == rows.statement.0);
        if let Some((_, _, statement)) = known.filter(|_| rows.count() > 0) {
            return Ok(*statement);
        }
        let statement = self.prepare(&rows.statement.to_sql(count, Mysql::placeholder), count * rows.width).await?;
        self.session.statements.push((count, rows.statement.0.to_owned(), statement));
        Ok(statement)
    }

    async fn insert(&mut self, statement: u32, parameters: &[Parameter<'_>]) -> Result<(), ExchangeError> {
        let values = parameters.iter().map(|parameter| match parameter.kind {
            // Send booleans as integers, because a BIT column does not accept digits as text.
            ParameterKind::Boolean => BoundValue::Integer((parameter.bytes == b"true").into()),
            _ => to_bound_value(parameter),
        });
        self.send(&self.check_packet_size(encode_execute(statement, values))?).await?;
        self.skip_results().await.map(drop)
    }

    /// Tests a write and rolls it back. A rollback never waits for a replica, so stalled replication is checked separately
    /// first.
    async fn trial_write(&mut self, statement: u32, rows: &Rows<'_>, limit: Duration) -> Result<usize, ExchangeError> {
        self.is_idle = false;
        if self.is_stalled(limit).await? {
            return Err(ExchangeError::Broken("writes wait for a replica, a lock or the disk".into()));
        }
        if rows.count() > 0 && self.run_query(WITHOUT_ROLLBACK, &[]).await?.first_number() == Some(0) {
            return self.write_in_transaction(statement, rows).await;
        }
        self.is_idle = true;
        Ok(0)
    }

    /// Asks twice, with a pause. The server has only the age of a statement, so the ordinary commit of a slow one looks like a stall.
    async fn is_stalled(&mut self, limit: Duration) -> Result<bool, ExchangeError> {
        if self.run_query(STALLED, &[]).await?.first_number() == Some(0) {
            return Ok(false);
        }
        self.query(&format!("DO SLEEP({:.3})", (limit / 4).as_secs_f64().min(1.0))).await?;
        Ok(self.run_query(STALLED, &[]).await?.first_number() != Some(0))
    }

    /// Writes the rows in a transaction and returns the number changed. A refused value rolls back; other errors end the
    /// connection.
    async fn write_in_transaction(&mut self, statement: u32, rows: &Rows<'_>) -> Result<usize, ExchangeError> {
        // Autocommit is switched off instead of using `BEGIN`: a deadlock would end that transaction, and the following
        // pipelined commands would then auto-commit.
        self.is_idle = false;
        self.query("SET autocommit = 0").await?;
        let written = self.execute_pipelined(statement, rows).await;
        match &written {
            Ok(_) => self.query(if rows.is_trial { "ROLLBACK" } else { "COMMIT" }).await?,
            Err(ExchangeError::Server(code, _)) if keeps_transaction_open(*code) => self.query("ROLLBACK").await?,
            Err(_) => return written,
        }
        // Restore autocommit. If this fails, only the connection is discarded; the result of the write is still valid.
        self.is_idle = self.query("SET autocommit = 1").await.is_ok();
        written
    }

    async fn execute_pipelined(&mut self, statement: u32, rows: &Rows<'_>) -> Result<usize, ExchangeError> {
        let (mut packets, mut unanswered, mut refused) = (BytesMut::new(), 0, Ok(()));
        let mut changed = 0_usize;
        for (index, row) in rows.iter_rows().enumerate() {
            let command = self.check_packet_size(encode_execute(statement, row.iter().map(to_bound_value)))?;
            packet_to_chunks(0, &mut &command[..], &mut packets);
            unanswered += 1;
            if packets.len() < PIPELINE_BYTES && index + 1 < rows.count() {
                continue;
            }
            write_frames(&mut self.stream, &packets.split()).await.map_err(ExchangeError::Broken)?;
            for _ in 0..std::mem::take(&mut unanswered) {
                match self.skip_results().await {
                    Err(error @ ExchangeError::Server(code, _)) if keeps_transaction_open(code) => {
                        refused = refused.and(Err(error))
                    }
                    other => changed = changed.saturating_add(other?),
                }
            }
            if refused.is_err() {
                break;
            }
        }
        refused.map(|()| changed)
    }

    /// Rejects a command above `max_allowed_packet`. The server would close the connection for it, which looks like an
    /// outage.
    fn check_packet_size(&self, command: Vec<u8>) -> Result<Vec<u8>, ExchangeError> {
        let max = self.session.packet_bytes_max;
        if command.len() >= max {
            return Err(ExchangeError::Server(
                PACKET_TOO_LARGE,
                format!("the values exceed max_allowed_packet, which is {max}"),
            ));
        }
        Ok(command)
    }

    async fn query(&mut self, text: &str) -> Result<(), ExchangeError> {
        self.send(&[&[Command::COM_QUERY as u8], text.as_bytes()].concat()).await?;
        self.skip_results().await.map(drop)
    }

    /// Reads the answer to one command, with the rows that a procedure returns. Returns the number of changed rows.
    async fn skip_results(&mut self) -> Result<usize, ExchangeError> {
        loop {
            let mut packet = self.read_response_packet().await?;
            let columns = column_count(&packet).ok_or_else(malformed_packet_error)?;
            self.read_columns(columns).await?;
            while columns > 0 && !is_eof_packet(&packet) {
                packet = self.read_response_packet().await?;
            }
            if !has_more_results(&packet).ok_or_else(malformed_packet_error)? {
                let changed =
                    packet.get(1..).filter(|_| columns == 0).and_then(|ok| ParseBuf(ok).checked_eat_lenenc_int());
                return Ok(changed.unwrap_or(0) as usize);
            }
        }
    }
}

/// Binds only arithmetic operands as numbers. Otherwise a device could send 0, which MySQL finds equal to most strings in
/// `WHERE name = ?`.
fn to_bound_value<'a>(&Parameter { kind, bytes }: &Parameter<'a>) -> BoundValue<'a> {
    match (kind, str::from_utf8(bytes)) {
        (ParameterKind::Null, _) => BoundValue::Null,
        (ParameterKind::Boolean, _) => BoundValue::Text(if bytes == b"true" { "1" } else { "0" }),
        (ParameterKind::Operand, Ok(digits)) => digits.parse().map_or(BoundValue::Decimal(digits), BoundValue::Integer),
        (_, Ok(text)) => BoundValue::Text(text),
        (_, Err(_)) => BoundValue::Bytes(bytes),
    }
}

/// True if the error refuses only one statement, so that the transaction continues.
fn keeps_transaction_open(code: u16) -> bool {
    matches!(error_class_of_code(code), ErrorClass::Value | ErrorClass::Raised)
}

fn classify_write_error(trouble: ExchangeError) -> WriteError {
    match trouble {
        ExchangeError::Server(code, why) => error_class_of_code(code).into_error(format!("error {code}: {why}")),
        ExchangeError::Broken(why) => ErrorClass::Server.into_error(why),
        ExchangeError::Useless(why) => ErrorClass::Unknown.into_error(why),
    }
}

/// Classifies an error by its code, as several value errors have no SQLSTATE of their own. See
/// <https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html>.
fn error_class_of_code(code: u16) -> ErrorClass {
    let classes: [(ErrorClass, &[&[u16]]); 6] = [
        (ErrorClass::Value, &[&OF_VALUE, &OF_CONSTRAINT, &UNKNOWN_CHARACTERS]),
        (ErrorClass::Statement, &[&OF_QUERY, &OF_COLUMNS]),
        (ErrorClass::Conflict, &[&OF_CONFLICT]),
        (ErrorClass::Raised, &[&RAISED]),
        (ErrorClass::Timeout, &[&[LOCK_WAIT]]),
        (ErrorClass::Server, &[&LOST, &OF_SERVER, &READ_ONLY, &OF_WRITES]),
    ];
    let found = classes.into_iter().find(|(_, lists)| lists.iter().any(|list| list.contains(&code)));
    found.map_or(ErrorClass::Unknown, |(class, _)| class)
}
