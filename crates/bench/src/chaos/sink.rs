//! Passes the rows that a rule has inserted into PostgreSQL to the checker. `tests/lab/chaos/sink.sh` has the table and the rule.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};

use super::checker::Event;
use super::history::History;
use super::workload::{Message, SINK};
use crate::postgres::Postgres;

const INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn run(history: &History, is_over: &AtomicBool, address: SocketAddr) {
    let mut checked = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        if let Err(e) = read(history, is_over, address, &mut checked) {
            history.note(SINK, &format!("cannot be read: {e}"));
            thread::sleep(INTERVAL);
        }
    }
}

/// Transactions do not commit in the order of their ids, so the highest id is no cursor. Each query deletes the rows of the previous
/// answer instead. A lost answer then hides no row.
fn read(history: &History, is_over: &AtomicBool, address: SocketAddr, checked: &mut Vec<String>) -> io::Result<()> {
    let mut database = Postgres::connect(address, TIMEOUT)?;
    while !is_over.load(Ordering::Relaxed) {
        let rows = database.query(&format!(
            "DELETE FROM records WHERE id = ANY('{{{}}}'); SELECT id, record_id, topic, payload FROM records ORDER BY id",
            checked.join(",")
        ))?;
        checked.clear();
        for row in rows {
            let message = Message::parse(row[2].as_bytes(), row[3].as_bytes());
            let event = match (message, u128::from_str_radix(&row[1], 16)) {
                (Some(message), Ok(record_id)) => Event::Inserted { message, record_id },
                _ => Event::Corrupt,
            };
            history.record(SINK, event);
            checked.push(row[0].clone());
        }
        thread::sleep(INTERVAL);
    }
    Ok(())
}
