//! Batches of writes.
//!
//! The server runs a command even if the one before it has failed, so a `COMMIT` has to wait for all answers. An `INSERT` of many rows
//! needs none: it takes as many rows as one statement can, and leaves the others to the next batch.

use std::time::Duration;

use super::packet::{Bound, Packet, execute, has_more_results, is_end, put_frames};
use super::{LOST, Mysql, OF_QUERY, OF_SERVER, OpenConnection, Trouble, UNKNOWN_CHARACTERS, malformed};
use crate::sql::{Database, ErrorClass, PREPARED_MAX, Parameter, ParameterKind, Rows, WriteError};

const QUERY: u8 = 0x03;
const CLOSE: u8 = 0x19;
/// After so many bytes of commands their answers are read. Otherwise both sides could wait for the other to read.
const PIPELINE_BYTES: usize = 32 << 10;

const PACKET_TOO_LARGE: u16 = 1153;
/// Violated constraints: unique and foreign keys, `NOT NULL`, checks, and the ranges of partitions.
const OF_CONSTRAINT: [u16; 14] =
    [1022, 1048, 1062, 1169, 1216, 1217, 1263, 1369, 1451, 1452, 1526, 1586, 3819, 4025];
/// Values that are too large, out of range, or no number, time, geometry or JSON.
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
/// A row that another transaction has changed, a deadlock, and a conflict in a replication group.
const OF_CONFLICT: [u16; 3] = [1020, 1213, 3101];
const READ_ONLY: [u16; 4] = [1036, 1290, 1792, 1836];
/// Errors of files, of the commit, of the binary log and of replication, and exhausted counters and quotas.
const OF_WRITES: [u16; 10] = [3, 1026, 1180, 1197, 1461, 1467, 1598, 1637, 1665, 3100];
/// `SIGNAL` in a trigger or procedure.
const RAISED: [u16; 2] = [1643, 1644];
const LOCK_WAIT: u16 = 1205;
/// Counts the sessions that have waited for a replica, a lock or a commit for a second. The account sees at least its own.
const STALLED: &str = "SELECT count(*) FROM information_schema.processlist WHERE time >= 1 AND db = database() AND command <> 'Sleep' \
    AND (state LIKE 'waiting for %' OR state IN ('commit', 'query end'))";
/// Counts the tables of the account that a rollback may not restore.
const WITHOUT_ROLLBACK: &str = "SELECT count(*) FROM information_schema.tables WHERE engine <> 'InnoDB' \
    AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')";

/// The knowledge of a connection about its session at the server.
#[derive(Default)]
pub(super) struct Session {
    /// `max_allowed_packet`; 0 before the first write.
    packet_bytes_max: usize,
    /// The number of rows, the text and the number at the server of each prepared statement.
    statements: Vec<(usize, String, u32)>,
}

impl OpenConnection {
    pub(super) async fn write_rows(&mut self, rows: &Rows<'_>, limit: Duration) -> Result<usize, WriteError> {
        self.set_up(limit).await.map_err(classify)?;
        let (count, parameters) = rows.chunks().next().unwrap_or((1, &[]));
        let statement = self.prepared(rows, count).await.map_err(|trouble| match classify(trouble) {
            WriteError { class: ErrorClass::Value, why } => ErrorClass::Statement.because(why),
            other => other,
        })?;
        let written = match rows.statement.split() {
            _ if rows.is_trial => self.trial(statement, rows).await,
            _ if rows.count() == 0 => Ok(0),
            Some(_) => self.insert(statement, parameters).await.map(|()| count),
            None => self.transaction(statement, rows).await.map(|_| rows.count()),
        };
        written.map_err(classify)
    }

    /// Sets the character set and the time limit, and makes room for statements.
    async fn set_up(&mut self, limit: Duration) -> Result<(), Trouble> {
        if self.session.packet_bytes_max == 0 {
            let seconds = limit.as_secs().max(1);
            // A server may ignore the character set of the login, or replace it by `init_connect`.
            self.query(&format!(
                "SET NAMES utf8mb4 COLLATE utf8mb4_general_ci, autocommit = 1, innodb_lock_wait_timeout = {seconds}, lock_wait_timeout = {seconds}"
            ))
            .await?;
            let bytes = self.run("SELECT @@max_allowed_packet", &[]).await?.number();
            self.session.packet_bytes_max = bytes.ok_or_else(malformed)? as usize;
        }
        if self.session.statements.len() >= PREPARED_MAX {
            for (_, _, statement) in std::mem::take(&mut self.session.statements) {
                self.send(&[&[CLOSE][..], &statement.to_le_bytes()].concat()).await?;
            }
        }
        Ok(())
    }

    async fn prepared(&mut self, rows: &Rows<'_>, count: usize) -> Result<u32, Trouble> {
        let known =
            self.session.statements.iter().find(|(size, text, _)| *size == count && text == rows.statement.0);
        if let Some((_, _, statement)) = known.filter(|_| rows.count() > 0) {
            return Ok(*statement);
        }
        let statement =
            self.prepare(&rows.statement.text(count, Mysql::parameter), count * rows.width).await?;
        self.session.statements.push((count, rows.statement.0.to_owned(), statement));
        Ok(statement)
    }

    async fn insert(&mut self, statement: u32, parameters: &[Parameter<'_>]) -> Result<(), Trouble> {
        let values = parameters.iter().map(|parameter| match parameter.kind {
            // A column of bits takes no digits.
            ParameterKind::Boolean => Bound::Integer((parameter.bytes == b"true").into()),
            _ => bound(parameter),
        });
        self.send(&self.within_limit(execute(statement, values))?).await?;
        self.skip_results().await.map(drop)
    }

    /// A write that is rolled back waits for no replica, so the sessions of earlier attempts have to tell of that.
    async fn trial(&mut self, statement: u32, rows: &Rows<'_>) -> Result<usize, Trouble> {
        self.is_idle = false;
        if self.run(STALLED, &[]).await?.number() != Some(0) {
            return Err(Trouble::Broken("writes wait for a replica, a lock or the disk".into()));
        }
        if rows.count() > 0 && self.run(WITHOUT_ROLLBACK, &[]).await?.number() == Some(0) {
            return self.transaction(statement, rows).await;
        }
        self.is_idle = true;
        Ok(0)
    }

    /// Returns the number of changed rows. A refused value is followed by a rollback. Other errors end the connection.
    async fn transaction(&mut self, statement: u32, rows: &Rows<'_>) -> Result<usize, Trouble> {
        // `BEGIN` would not do: a deadlock ends its transaction, and the commands behind it would commit themselves.
        self.is_idle = false;
        self.query("SET autocommit = 0").await?;
        let written = self.pipeline(statement, rows).await;
        match &written {
            Ok(_) => self.query(if rows.is_trial { "ROLLBACK" } else { "COMMIT" }).await?,
            Err(Trouble::Server(code, _)) if is_refusal(*code) => self.query("ROLLBACK").await?,
            Err(_) => return written,
        }
        // The outcome stands even if the connection ends now.
        self.is_idle = self.query("SET autocommit = 1").await.is_ok();
        written
    }

    async fn pipeline(&mut self, statement: u32, rows: &Rows<'_>) -> Result<usize, Trouble> {
        let (mut packets, mut unanswered, mut refused) = (Vec::new(), 0, Ok(()));
        let mut changed = 0_usize;
        for (index, row) in rows.each().enumerate() {
            put_frames(&mut packets, &self.within_limit(execute(statement, row.iter().map(bound)))?);
            unanswered += 1;
            if packets.len() < PIPELINE_BYTES && index + 1 < rows.count() {
                continue;
            }
            self.send_packets(&std::mem::take(&mut packets)).await?;
            for _ in 0..std::mem::take(&mut unanswered) {
                match self.skip_results().await {
                    Err(error @ Trouble::Server(code, _)) if is_refusal(code) => {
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

    /// The server would close the connection while a longer command is being sent, which looks like an outage.
    fn within_limit(&self, command: Vec<u8>) -> Result<Vec<u8>, Trouble> {
        let max = self.session.packet_bytes_max;
        if command.len() >= max {
            return Err(Trouble::Server(
                PACKET_TOO_LARGE,
                format!("the values exceed max_allowed_packet, which is {max}"),
            ));
        }
        Ok(command)
    }

    async fn query(&mut self, text: &str) -> Result<(), Trouble> {
        self.send(&[&[QUERY], text.as_bytes()].concat()).await?;
        self.skip_results().await.map(drop)
    }

    /// Reads the answer to one command, with the rows that a procedure returns. Returns the number of changed rows.
    async fn skip_results(&mut self) -> Result<usize, Trouble> {
        loop {
            let mut packet = self.answer().await?;
            let columns = Packet(&packet).number().ok_or_else(malformed)?;
            self.columns(columns).await?;
            while columns > 0 && !is_end(&packet) {
                packet = self.answer().await?;
            }
            if !has_more_results(&packet).ok_or_else(malformed)? {
                let changed = packet.get(1..).filter(|_| columns == 0).and_then(|ok| Packet(ok).number());
                return Ok(changed.unwrap_or(0) as usize);
            }
        }
    }
}

/// Only operands go as numbers. A device could otherwise send 0, which equals most texts in `WHERE name = ?`.
fn bound<'a>(&Parameter { kind, bytes }: &Parameter<'a>) -> Bound<'a> {
    match (kind, str::from_utf8(bytes)) {
        (ParameterKind::Null, _) => Bound::Null,
        (ParameterKind::Boolean, _) => Bound::Text(if bytes == b"true" { "1" } else { "0" }),
        (ParameterKind::Operand, Ok(digits)) => digits.parse().map_or(Bound::Decimal(digits), Bound::Integer),
        (_, Ok(text)) => Bound::Text(text),
        (_, Err(_)) => Bound::Bytes(bytes),
    }
}

/// True if the transaction goes on after this error.
fn is_refusal(code: u16) -> bool {
    matches!(class_of(code), ErrorClass::Value | ErrorClass::Raised)
}

fn classify(trouble: Trouble) -> WriteError {
    match trouble {
        Trouble::Server(code, why) => class_of(code).because(format!("error {code}: {why}")),
        Trouble::Broken(why) => ErrorClass::Server.because(why),
        Trouble::Useless(why) => ErrorClass::Unknown.because(why),
    }
}

/// The codes: <https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html>. Several errors of values have no SQLSTATE of
/// their own.
fn class_of(code: u16) -> ErrorClass {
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
