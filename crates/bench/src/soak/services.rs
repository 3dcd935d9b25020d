//! The receivers: workers that share the readings, a monitor of presence, and a reader of the table in PostgreSQL. After the upgrade
//! there are also a reader of the stream, and the workers of the declared queue.

use std::io;
use std::net::SocketAddr;
use std::thread::Scope;
use std::time::Duration;

use super::ledger::Receiver;
use super::messages::{self, PRESENCE, Presence, QUEUE, READINGS, SERVICE, STREAM};
use super::plan::NODES;
use super::progress::{POLL, Progress};
use crate::Fallible;
use crate::blocking::BlockingConnection;
use crate::durable::Cluster;
use crate::postgres::Postgres;
use crate::wire::{self, Ack, Packet, Version};

/// The monitor and the workers.
pub(super) const SUBSCRIBERS: usize = 9;
const QUEUE_WORKERS: usize = 4;
const TABLE_INTERVAL: Duration = Duration::from_secs(4);

pub(super) fn start<'s>(scope: &'s Scope<'s, '_>, progress: &'s Progress<'_>, cluster: &Cluster, database: SocketAddr) {
    for index in 0..=SUBSCRIBERS + QUEUE_WORKERS {
        let (name, filter, receiver) = match index {
            0 => ("monitor".to_owned(), format!("{PRESENCE}/+"), Receiver::Workers),
            1..SUBSCRIBERS => (format!("worker-{index}"), format!("$share/workers/{READINGS}/+"), Receiver::Workers),
            SUBSCRIBERS => ("reader".to_owned(), format!("$stream/{STREAM}@earliest"), Receiver::Stream),
            _ => (format!("worker-{index}"), format!("$share/{QUEUE}/{READINGS}/+"), Receiver::Queue),
        };
        let (mut subscriber, addresses) =
            (Subscriber { name, filter, receiver, has_subscribed: false }, cluster.addresses());
        progress.spawn(scope, move || {
            for node in (0..NODES).cycle().skip(index).take_while(|_| progress.pause(POLL)) {
                let is_needed = progress.state().ledger.receivers.contains(&receiver);
                let is_ready = progress.state().orders.is_ready(node);
                if is_needed
                    && is_ready
                    && let Err(e) = subscriber.serve(progress, addresses[node])
                {
                    *progress.state().ledger.causes.entry(format!("services: {e}")).or_default() += 1;
                }
            }
            Ok(())
        });
    }
    progress.spawn(scope, move || read_table(progress, database));
}

/// Takes the rows out of the table, so that each query reads only new ones.
fn read_table(progress: &Progress<'_>, address: SocketAddr) -> Fallible<()> {
    let mut database = Postgres::connect(address, progress.plan.patience())?;
    while progress.pause(TABLE_INTERVAL) {
        for row in database.query("DELETE FROM readings RETURNING clientid, payload")? {
            progress.state().ledger.receive(Receiver::Database, row[0].as_bytes(), row[1].as_bytes());
        }
    }
    Ok(())
}

/// Enters a message into a list with the presence of each device.
pub(super) fn note_presence(view: &mut [Option<Presence>], topic: &[u8], payload: &[u8]) {
    if let Some(seen) = messages::device_of(topic).and_then(|device| view.get_mut(device)) {
        *seen = Presence::decode(payload);
    }
}

struct Subscriber {
    name: String,
    filter: String,
    receiver: Receiver,
    has_subscribed: bool,
}

impl Subscriber {
    /// Receives until the connection or the run ends.
    fn serve(&mut self, progress: &Progress<'_>, address: SocketAddr) -> io::Result<()> {
        let password = messages::password(SERVICE);
        let login = messages::login(Version::V5, &self.name, SERVICE, &password);
        let mut connection = BlockingConnection::open(address, &login, POLL)?;
        while !progress.is_over() {
            connection.turn(|packet, out| self.receive(progress, &packet, out))?;
        }
        Ok(())
    }

    fn receive(&mut self, progress: &Progress<'_>, packet: &Packet<'_>, out: &mut Vec<u8>) {
        let mut state = progress.state();
        match *packet {
            Packet::ConnAck { session_present, .. } if !(session_present && self.has_subscribed) => {
                if self.has_subscribed {
                    state.ledger.lose_session(&self.name);
                }
                wire::subscribe(out, Version::V5, 1, &[&self.filter], 1);
            }
            Packet::SubAck { reasons: [1], .. } => {
                state.subscribers += usize::from(!std::mem::replace(&mut self.has_subscribed, true));
            }
            Packet::SubAck { .. } => wire::disconnect(out),
            Packet::Publish { id, topic, payload, .. } => {
                if topic.starts_with(PRESENCE.as_bytes()) {
                    note_presence(&mut state.monitored, topic, payload);
                } else {
                    state.ledger.receive(self.receiver, topic, payload);
                }
                wire::ack(out, Ack::PubAck, id);
            }
            _ => {}
        }
    }
}
