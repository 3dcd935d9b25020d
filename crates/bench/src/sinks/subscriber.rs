//! A subscriber of all readings on a thread of its own, which may insert them into PostgreSQL: the alternative to a sink.
//!
//! It is as cheap as such a program can be. It acknowledges all messages of a read in one write, and allocates nothing for a message.

use std::io;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::server::Server;
use super::table::{BATCH_ROWS, INSERT, Table};
use crate::blocking::BlockingConnection;
use crate::durable::{await_packets, open};
use crate::fleet::ClientSpec;
use crate::postgres::Postgres;
use crate::wire::{Ack, Packet, Version, ack, subscribe};
use crate::{Fallible, process};

const COLUMNS: usize = 4;
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);

pub(super) struct Subscriber {
    connection: BlockingConnection,
    batch: Option<Batch>,
}

/// Rows that wait for one prepared INSERT.
struct Batch {
    database: Postgres,
    values: Vec<Vec<u8>>,
    rows: usize,
}

impl Subscriber {
    pub fn connect(address: SocketAddr, spec: &ClientSpec, server: Option<&Server>) -> Fallible<Subscriber> {
        let mut connection = open(address, spec, None)?;
        subscribe(&mut connection.out, Version::V4, 1, &["in/+"], 1);
        await_packets(&mut connection, 1, |packet| matches!(packet, Packet::SubAck { .. }))?;
        Ok(Subscriber { connection, batch: server.map(Batch::prepare).transpose()? })
    }

    /// Receives `count` messages while `publish` runs. Returns the CPU time that this has taken.
    pub fn receive<T>(&mut self, count: u64, publish: impl FnOnce() -> Fallible<T>) -> Fallible<Duration> {
        thread::scope(|scope| {
            let reader = scope.spawn(|| self.read(count).and_then(|()| process::thread_cpu()));
            publish()?;
            Ok(reader.join().expect("the subscriber does not panic")?)
        })
    }

    fn read(&mut self, count: u64) -> io::Result<()> {
        let (mut received, mut heard_at) = (0, Instant::now());
        while received < count {
            let (before, mut inserted) = (received, Ok(()));
            self.connection.turn(|packet, out| {
                let Packet::Publish { id, topic, payload, .. } = packet else { return };
                ack(out, Ack::PubAck, id);
                received += 1;
                if let (Some(batch), Ok(())) = (&mut self.batch, &inserted) {
                    inserted = batch.add([topic, field(payload, b"\"temp\":"), field(payload, b"\"hum\":"), payload]);
                }
            })?;
            inserted?;
            if received > before {
                heard_at = Instant::now();
            } else if heard_at.elapsed() > PROGRESS_LIMIT {
                return Err(io::Error::other(format!("the subscriber has only {received} of {count} messages")));
            }
        }
        self.connection.flush()
    }
}

impl Batch {
    fn prepare(server: &Server) -> Fallible<Batch> {
        let mut database = Table::open(server)?.database;
        let parameters: Vec<_> = (1..=BATCH_ROWS * COLUMNS).map(|n| format!("${n}")).collect();
        let rows: Vec<_> = parameters.chunks(COLUMNS).map(|row| format!("({})", row.join(", "))).collect();
        database.prepare(&format!("{INSERT}{}", rows.join(", ")))?;
        Ok(Batch { database, values: vec![Vec::new(); parameters.len()], rows: 0 })
    }

    fn add(&mut self, row: [&[u8]; COLUMNS]) -> io::Result<()> {
        for (value, place) in row.into_iter().zip(&mut self.values[self.rows * COLUMNS..]) {
            value.clone_into(place);
        }
        self.rows = (self.rows + 1) % BATCH_ROWS;
        if self.rows == 0 { self.database.execute(&self.values) } else { Ok(()) }
    }
}

/// Returns the number behind a key of a reading.
fn field<'a>(payload: &'a [u8], key: &[u8]) -> &'a [u8] {
    let start = payload.windows(key.len()).position(|bytes| bytes == key);
    start.and_then(|start| payload[start + key.len()..].split(|byte| *byte == b',').next()).unwrap_or_default()
}
