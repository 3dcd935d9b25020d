//! Connects and subscribes many clients. Each step runs to its end before the next begins, so that a scenario starts from a known
//! state.

use std::time::{Duration, Instant};

use mio::Events;

use crate::Fallible;
use crate::connections::{Callbacks, Connections};
use crate::wire::{Connect, Packet, connect, disconnect, subscribe};

/// A step fails after this time without progress.
const PROGRESS_LIMIT: Duration = Duration::from_secs(10);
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

    /// Sends CONNECT on a connection that has just opened.
    pub fn connect(&self, connections: &mut Connections, id: usize) {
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
    }
}

struct Connecting<'s> {
    specs: &'s [ClientSpec],
    /// Index of the client, by connection id.
    clients: Vec<usize>,
    /// Connection id of each client.
    ids: Vec<usize>,
    connected: usize,
    /// Clients that wait for CONNACK.
    waiting: usize,
    disconnects: bool,
    failed: Option<String>,
}

impl Callbacks for Connecting<'_> {
    fn opened(&mut self, connections: &mut Connections, id: usize) {
        self.specs[self.clients[id]].connect(connections, id);
    }

    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        match packet {
            Packet::ConnAck { reason: 0, .. } => {
                self.connected += 1;
                self.waiting -= 1;
                self.ids[self.clients[id]] = id;
                if self.disconnects {
                    disconnect(connections.out(id));
                    connections.close(id);
                }
            }
            Packet::ConnAck { reason, .. } => {
                self.failed.get_or_insert(format!("CONNECT was refused with {reason:#04x}"));
            }
            _ => {}
        }
    }

    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        self.failed.get_or_insert(format!("a connection ended before its CONNACK: {why}"));
    }
}

fn connect_clients(
    connections: &mut Connections,
    specs: &[ClientSpec],
    at_once: usize,
    disconnects: bool,
) -> Fallible<Vec<usize>> {
    let mut connecting = Connecting {
        specs,
        clients: Vec::new(),
        ids: vec![0; specs.len()],
        connected: 0,
        waiting: 0,
        disconnects,
        failed: None,
    };
    let mut events = Events::with_capacity(1024);
    let mut dialed = 0;
    let (mut progress, mut progress_at) = (0, Instant::now());
    while connecting.connected < specs.len() {
        while dialed < specs.len() && connecting.waiting < at_once {
            let id = connections.dial(specs[dialed].address)?;
            if connecting.clients.len() <= id {
                connecting.clients.resize(id + 1, 0);
            }
            connecting.clients[id] = dialed;
            connecting.waiting += 1;
            dialed += 1;
        }
        connections.turn(&mut events, TURN, &mut connecting)?;
        if let Some(why) = connecting.failed {
            return Err(why.into());
        }
        if connecting.connected > progress {
            (progress, progress_at) = (connecting.connected, Instant::now());
        } else if progress_at.elapsed() > PROGRESS_LIMIT {
            return Err(format!("{progress} of {} clients connected, then silence", specs.len()).into());
        }
    }
    Ok(connecting.ids)
}

/// Connects all clients, `at_once` at a time. Returns their connection ids in the order of `specs`.
pub fn connect_all(connections: &mut Connections, specs: &[ClientSpec], at_once: usize) -> Fallible<Vec<usize>> {
    connect_clients(connections, specs, at_once, false)
}

/// Connects all clients, `at_once` at a time. Each sends DISCONNECT after its CONNACK.
pub fn connect_and_disconnect(connections: &mut Connections, specs: &[ClientSpec], at_once: usize) -> Fallible<()> {
    connect_clients(connections, specs, at_once, true)?;
    while connections.open() > 0 {
        connections.turn(&mut Events::with_capacity(1024), TURN, &mut Idle::default())?;
    }
    Ok(())
}

/// Disconnects clients with DISCONNECT.
pub fn disconnect_all(connections: &mut Connections, ids: &[usize]) -> Fallible<()> {
    for &id in ids {
        disconnect(connections.out(id));
        connections.close(id);
    }
    connections.turn(&mut Events::with_capacity(1024), TURN, &mut Idle::default())?;
    Ok(())
}

/// Waits for `time` and ignores all packets.
///
/// # Errors
/// A connection ends.
pub fn wait_idle(connections: &mut Connections, time: Duration) -> Fallible<()> {
    let until = Instant::now() + time;
    let mut idle = Idle::default();
    let mut events = Events::with_capacity(1024);
    while let Some(left) = until.checked_duration_since(Instant::now()) {
        connections.turn(&mut events, left.min(TURN), &mut idle)?;
    }
    match idle.failed {
        Some(why) => Err(why.into()),
        None => Ok(()),
    }
}

/// Ignores all packets.
#[derive(Default)]
struct Idle {
    failed: Option<String>,
}

impl Callbacks for Idle {
    fn opened(&mut self, _: &mut Connections, _: usize) {}
    fn packet(&mut self, _: &mut Connections, _: usize, _: Packet<'_>) {}
    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        self.failed.get_or_insert(format!("a connection ended: {why}"));
    }
}

/// Filters that a client subscribes to.
#[derive(Clone, Debug)]
pub struct Subscriptions {
    /// The connection.
    pub id: usize,
    /// The filters.
    pub filters: Vec<String>,
}

struct Subscribing<'s> {
    subscriptions: &'s [Subscriptions],
    /// By connection id: index of its subscriptions, and number of filters that are sent.
    state: Vec<Option<(usize, usize)>>,
    per_packet: usize,
    qos: u8,
    answered: usize,
    failed: Option<String>,
}

impl Subscribing<'_> {
    /// Sends the next SUBSCRIBE of a client, if there are filters left.
    fn send(&mut self, connections: &mut Connections, id: usize) {
        let Some(Some((index, sent))) = self.state.get_mut(id) else { return };
        let rest = &self.subscriptions[*index].filters[*sent..];
        let filters: Vec<&str> = rest.iter().take(self.per_packet).map(String::as_str).collect();
        if !filters.is_empty() {
            let version = connections.version();
            let packet_id = u16::try_from(*sent % 60_000 + 1).unwrap_or(1);
            *sent += filters.len();
            subscribe(connections.out(id), version, packet_id, &filters, self.qos);
        }
    }
}

impl Callbacks for Subscribing<'_> {
    fn opened(&mut self, _: &mut Connections, _: usize) {}

    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        if let Packet::SubAck { reasons, .. } = packet {
            self.answered += reasons.len();
            if let Some(reason) = reasons.iter().find(|&&reason| reason >= 0x80) {
                self.failed.get_or_insert(format!("SUBSCRIBE was refused with {reason:#04x}"));
            }
            self.send(connections, id);
        }
    }

    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        self.failed.get_or_insert(format!("a connection ended before its SUBACK: {why}"));
    }
}

/// Subscribes all filters at `qos`, `per_packet` of them in each SUBSCRIBE. Each client may have `ahead` unanswered SUBSCRIBEs.
pub fn subscribe_all(
    connections: &mut Connections,
    subscriptions: &[Subscriptions],
    qos: u8,
    per_packet: usize,
    ahead: usize,
) -> Fallible<()> {
    let total: usize = subscriptions.iter().map(|one| one.filters.len()).sum();
    let state = Vec::new();
    let mut subscribing = Subscribing { subscriptions, state, per_packet, qos, answered: 0, failed: None };
    for (index, Subscriptions { id, .. }) in subscriptions.iter().enumerate() {
        if subscribing.state.len() <= *id {
            subscribing.state.resize(id + 1, None);
        }
        subscribing.state[*id] = Some((index, 0));
        for _ in 0..ahead {
            subscribing.send(connections, *id);
        }
    }
    let mut events = Events::with_capacity(1024);
    let (mut progress, mut progress_at) = (0, Instant::now());
    while subscribing.answered < total {
        connections.turn(&mut events, TURN, &mut subscribing)?;
        if let Some(why) = subscribing.failed {
            return Err(why.into());
        }
        if subscribing.answered > progress {
            (progress, progress_at) = (subscribing.answered, Instant::now());
        } else if progress_at.elapsed() > PROGRESS_LIMIT {
            return Err(format!("{progress} of {total} subscriptions answered, then silence").into());
        }
    }
    Ok(())
}
