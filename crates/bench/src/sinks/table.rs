//! The table `readings` in PostgreSQL, seen from outside the broker.

use std::thread;
use std::time::{Duration, Instant};

use super::server::Server;
use crate::Fallible;
use crate::postgres::Postgres;
use crate::rules::DIGITS;

pub(super) const INSERT: &str = "INSERT INTO readings (clientid, temp, hum, payload) VALUES ";
/// The default `batch_size` of an action.
pub(super) const BATCH_ROWS: usize = 100;
const QUERY_LIMIT: Duration = Duration::from_secs(300);
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(5);

pub(super) struct Table {
    pub database: Postgres,
}

impl Table {
    pub fn open(server: &Server) -> Fallible<Table> {
        Ok(Table { database: Postgres::connect(server.address(), QUERY_LIMIT)? })
    }

    pub fn clear(&mut self) -> Fallible<()> {
        Ok(self.database.query("TRUNCATE readings RESTART IDENTITY").map(drop)?)
    }

    /// Waits until so many rows have an id. A count of the rows would slow the server down.
    pub fn await_ids(&mut self, count: u64) -> Fallible<()> {
        self.await_number("SELECT last_value * is_called::int FROM readings_id_seq", count)
    }

    /// Waits until so many different messages of the publishers are committed.
    pub fn await_messages(&mut self, count: u64) -> Fallible<()> {
        self.await_ids(count)?;
        self.await_number(&format!("SELECT count(*) FROM {}", first_copies()), count)
    }

    /// Waits until the result of a query reaches `count`, as long as it grows.
    pub fn await_number(&mut self, sql: &str, count: u64) -> Fallible<()> {
        let (mut most, mut since) = (0, Instant::now());
        loop {
            let asked_at = Instant::now();
            match self.database.number(sql)? {
                found if found >= count => return Ok(()),
                found if found > most => (most, since) = (found, Instant::now()),
                found if since.elapsed() > PROGRESS_LIMIT => {
                    return Err(format!("{} of {count} rows are missing", count - found).into());
                }
                _ => {}
            }
            thread::sleep(POLL + asked_at.elapsed());
        }
    }

    /// Checks that the first copies of each publisher have consecutive numbers. Returns the number of further copies.
    pub fn verify(&mut self, count: u64) -> Fallible<u64> {
        self.await_messages(count)?;
        let steps = format!(
            "SELECT number - lag(number) OVER (PARTITION BY clientid ORDER BY id) AS step FROM {}",
            first_copies()
        );
        match self.database.number(&format!("SELECT count(*) FROM ({steps}) steps WHERE step <> 1"))? {
            0 => Ok(self.database.number("SELECT count(*) FROM readings")? - count),
            wrong => Err(format!("{wrong} first copies are out of order").into()),
        }
    }
}

fn first_copies() -> String {
    let number = format!("substr(payload, {}, {})::bigint", DIGITS.start + 1, DIGITS.len());
    format!("(SELECT clientid, {number} AS number, min(id) AS id FROM readings GROUP BY 1, 2) first_copies")
}
