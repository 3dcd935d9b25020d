//! Connects and subscribes many clients. Each step runs to its end before the next begins, so that a scenario starts from a known
//! state.

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

use mio::Events;

use crate::Fallible;
use crate::connections::{Callbacks, Connections};
use crate::wire::{Connect, Packet, connect, disconnect, subscribe};

/// A step fails after this time without progress.
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);
/// Longest wait of one turn.
const TURN: Duration = Duration::from_millis(20);

/// User name and password of clients that log in.
pub const LOGIN: (&str, &str) = ("device", "secret");

/// Client id, session and broker address of a client.
#[derive(Clone, Debug)]
pub struct ClientSpec {
    /// The client id.
    pub client_id: String,
    /// Clean session or clean start.
    pub clean: bool,
    /// Session expiry in seconds (version 5).
    pub expiry: u32,
    /// Index of the broker's address in [`crate::connections::Target`].
    pub address: usize,
    /// The user name. With it the client sends the password of [`LOGIN`].
    pub user: Option<&'static str>,
}

impl ClientSpec {
    /// A client with a clean session.
    pub fn clean(client_id: String) -> ClientSpec {
        ClientSpec { client_id, clean: true, expiry: 0, address: 0, user: None }
    }

    /// A client whose session outlives its connection.
    pub fn persistent(client_id: String) -> ClientSpec {
        ClientSpec { client_id, clean: false, expiry: 7200, address: 0, user: None }
    }

    /// The same client at another address.
    pub fn at(mut self, address: usize) -> ClientSpec {
        self.address = address;
        self
    }

    /// The same client with a session that outlives its connection.
    pub fn kept(self) -> ClientSpec {
        ClientSpec::persistent(self.client_id).at(self.address)
    }

    /// The same client with a user name and a password.
    pub fn with_login(mut self) -> ClientSpec {
        self.user = Some(LOGIN.0);
        self
    }

    /// Starts a connection, and queues its CONNECT. Returns its id.
    pub fn dial(&self, connections: &mut Connections) -> io::Result<usize> {
        let id = connections.dial(self.address)?;
        let options = Connect {
            version: connections.version(),
            client_id: &self.client_id,
            clean: self.clean,
            keep_alive: 300,
            username: self.user,
            password: self.user.and(Some(LOGIN.1)),
            session_expiry: self.expiry,
            will: None,
        };
        connect(connections.out(id), &options);
        Ok(id)
    }
}

/// Passes the packets of a turn to a function, and keeps the first failure.
struct Receiver<F> {
    receive: F,
    outcome: Fallible<()>,
}

impl<F: FnMut(&mut Connections, usize, Packet<'_>) -> Fallible<()>> Callbacks for Receiver<F> {
    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        if self.outcome.is_ok() {
            self.outcome = (self.receive)(connections, id, packet);
        }
    }

    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        if self.outcome.is_ok() {
            self.outcome = Err(format!("a connection ended: {why}").into());
        }
    }
}

/// Runs one turn, and passes each packet to `receive`. Returns the number of connections with input.
///
/// # Errors
/// `receive` fails, or a connection ends.
pub fn turn(
    connections: &mut Connections,
    wait: Duration,
    receive: impl FnMut(&mut Connections, usize, Packet<'_>) -> Fallible<()>,
) -> Fallible<usize> {
    let mut receiver = Receiver { receive, outcome: Ok(()) };
    let with_input = connections.turn(&mut Events::with_capacity(1024), wait, &mut receiver)?;
    receiver.outcome.map(|()| with_input)
}

/// Runs turns until the packets add up to `total`. `count` handles a packet, and says how much it is worth.
pub fn await_total(
    connections: &mut Connections,
    total: usize,
    what: &str,
    mut count: impl FnMut(&mut Connections, usize, Packet<'_>) -> Fallible<usize>,
) -> Fallible<()> {
    let (mut sum, mut progress_at) = (0, Instant::now());
    while sum < total {
        let before = sum;
        turn(connections, TURN, |connections, id, packet| count(connections, id, packet).map(|more| sum += more))?;
        if sum > before {
            progress_at = Instant::now();
        } else if progress_at.elapsed() > PROGRESS_LIMIT {
            return Err(format!("{sum} of {total} {what}, then silence").into());
        }
    }
    Ok(())
}

fn connect_clients(
    connections: &mut Connections,
    specs: &[ClientSpec],
    at_once: usize,
    disconnects: bool,
) -> Fallible<Vec<usize>> {
    let mut ids = specs.iter().take(at_once).map(|spec| spec.dial(connections)).collect::<io::Result<Vec<_>>>()?;
    await_total(connections, specs.len(), "clients connected", |connections, id, packet| {
        let Packet::ConnAck { reason, .. } = packet else { return Ok(0) };
        if reason != 0 {
            return Err(format!("CONNECT was refused with {reason:#04x}").into());
        }
        if disconnects {
            disconnect(connections.out(id));
            connections.close(id);
        }
        ids.extend(specs.get(ids.len()).map(|next| next.dial(connections)).transpose()?);
        Ok(1)
    })?;
    Ok(ids)
}

/// Connects all clients, `at_once` at a time. Returns their connection ids in the order of `specs`.
pub fn connect_all(connections: &mut Connections, specs: &[ClientSpec], at_once: usize) -> Fallible<Vec<usize>> {
    connect_clients(connections, specs, at_once, false)
}

/// Connects all clients, `at_once` at a time. Each sends DISCONNECT after its CONNACK.
pub fn connect_and_disconnect(connections: &mut Connections, specs: &[ClientSpec], at_once: usize) -> Fallible<()> {
    connect_clients(connections, specs, at_once, true)?;
    while connections.open() > 0 {
        turn(connections, TURN, |_, _, _| Ok(()))?;
    }
    Ok(())
}

/// Disconnects clients with DISCONNECT.
pub fn disconnect_all(connections: &mut Connections, ids: &[usize]) -> Fallible<()> {
    for &id in ids {
        disconnect(connections.out(id));
        connections.close(id);
    }
    turn(connections, TURN, |_, _, _| Ok(())).map(drop)
}

/// Waits for `time` and ignores all packets.
///
/// # Errors
/// A connection ends.
pub fn wait_idle(connections: &mut Connections, time: Duration) -> Fallible<()> {
    let until = Instant::now() + time;
    while let Some(left) = until.checked_duration_since(Instant::now()) {
        turn(connections, left.min(TURN), |_, _, _| Ok(()))?;
    }
    Ok(())
}

/// Filters that a client subscribes to.
#[derive(Clone, Debug)]
pub struct Subscriptions {
    /// The connection.
    pub id: usize,
    /// The filters.
    pub filters: Vec<String>,
}

/// Subscribes all filters at `qos`, `per_packet` of them in each SUBSCRIBE. Each client may have `ahead` unanswered SUBSCRIBEs.
pub fn subscribe_all(
    connections: &mut Connections,
    subscriptions: &[Subscriptions],
    qos: u8,
    per_packet: usize,
    ahead: usize,
) -> Fallible<()> {
    let packets = subscriptions.iter().map(|one| (one.id, one.filters.chunks(per_packet).zip((1..=u16::MAX).cycle())));
    let (mut unsent, version) = (HashMap::<_, _>::from_iter(packets), connections.version());
    let mut send_next = |connections: &mut Connections, id| {
        if let Some((filters, packet_id)) = unsent.get_mut(&id).and_then(Iterator::next) {
            subscribe(
                connections.out(id),
                version,
                packet_id,
                &Vec::from_iter(filters.iter().map(String::as_str)),
                qos,
            );
        }
    };
    for Subscriptions { id, .. } in subscriptions {
        (0..ahead).for_each(|_| send_next(connections, *id));
    }
    let total = subscriptions.iter().map(|one| one.filters.len()).sum();
    await_total(connections, total, "subscriptions answered", |connections, id, packet| {
        let Packet::SubAck { reasons, .. } = packet else { return Ok(0) };
        if let Some(reason) = reasons.iter().find(|&&reason| reason >= 0x80) {
            return Err(format!("SUBSCRIBE was refused with {reason:#04x}").into());
        }
        send_next(connections, id);
        Ok(reasons.len())
    })
}
