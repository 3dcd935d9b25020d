//! The behaviour of the clients: connections, subscriptions and messages, all by chance. Reports to the oracle.

use cluster::{Incarnation, NodeId};
use mqtt::{QoS, Version};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::check;
use crate::client::{Client, ClientEvent, LastWill};
use crate::oracle::{Acceptance, Receipt};
use crate::world::World;

/// Topics. The last level is the QoS: `t/0`, `t/1`, `t/2`.
const TOPICS: [&str; 11] = ["t/0", "t/1", "t/2", "u/a/0", "u/a/1", "u/b/2", "r/a/1", "r/b/1", "r/c/2", "s/0", "s/1"];
/// Filters of plain subscriptions.
const FILTERS: [&str; 9] = ["t/0", "t/1", "t/2", "t/+", "t/#", "u/+/1", "u/#", "r/#", "w/#"];
/// Filters of shared subscriptions.
const SHARED: [&str; 3] = ["$share/g/s/+", "$queue/s/#", "$share/h/s/0"];
/// Filters of exclusive subscriptions. No client publishes to them.
const EXCLUSIVE: [&str; 3] = ["$exclusive/x/1", "$exclusive/x/+", "$exclusive/y"];
/// Unacknowledged messages that a client may have.
const PENDING_MAX: usize = 20;
/// Time after a SUBACK until all nodes know the route, if there are no faults, in milliseconds.
const ROUTE_TIME: u64 = 1_000;

/// Draws the clients of a run.
pub fn clients(rng: &mut StdRng) -> Vec<Client> {
    let count = rng.random_range(4..10);
    let client = |n: usize| {
        let version = if rng.random() { Version::V5 } else { Version::V311 };
        let mut client = Client::new(format!("c{n}"), version, rng.random_range(0..4) > 0);
        client.will = (rng.random_range(0..4) == 0).then(|| LastWill::plain(format!("w/c{n}")));
        client
    };
    (0..count).map(client).collect()
}

fn qos_of(topic: &str) -> QoS {
    let last = topic.rsplit('/').next().and_then(|level| level.parse().ok());
    last.and_then(QoS::from_bits).unwrap_or_default()
}

/// Returns the message number that a payload contains.
pub fn number_of(payload: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(payload).ok()?.strip_prefix('m')?;
    text.split(' ').next()?.parse().ok()
}

/// Lets a client do one random thing.
pub fn act(world: &mut World, client: usize) {
    let hosts = world.hosts.len();
    let action = world.rng.random_range(0..100);
    let Some(attempt) = world.clients[client].conn.as_ref().map(|conn| conn.attempt) else {
        if action < 40 {
            let host = world.rng.random_range(0..hosts);
            let clean = world.rng.random_range(0..12) == 0;
            world.connect(client, host, clean);
        }
        return;
    };
    if action == 0 {
        // This can happen before CONNACK.
        let host = world.rng.random_range(0..hosts);
        return move_to(world, client, host);
    }
    if !world.clients[client].is_connected() {
        return;
    }
    match action {
        1 => move_to_another(world, client),
        2 if world.fault_kinds.clients => {
            world.log(|| format!("c{client} loses its connection"));
            world.break_client_stream(attempt);
        }
        3 => disconnect(world, client),
        4..14 if world.uses_exclusive => change_exclusive(world, client, attempt),
        4..16 => subscribe(world, client),
        16..20 => unsubscribe(world, client),
        _ => publish(world, client),
    }
}

fn move_to_another(world: &mut World, client: usize) {
    let hosts = world.hosts.len();
    let Some(conn) = &world.clients[client].conn else { return };
    let host = conn.host;
    let other = (host + world.rng.random_range(1..hosts)) % hosts;
    move_to(world, client, other);
}

/// Connects a client to a node. The former connection stays open on its node.
fn move_to(world: &mut World, client: usize, host: usize) {
    world.clients[client].conn = None;
    connection_lost(world, client);
    world.connect(client, host, false);
}

/// Sends DISCONNECT and closes the connection.
pub fn disconnect(world: &mut World, client: usize) {
    let Some(attempt) = attempt_of(world, client) else { return };
    let bytes = world.clients[client].disconnect();
    world.log(|| format!("c{client} disconnects"));
    world.client_sends(attempt, bytes, false, 0);
    world.client_sends(attempt, Vec::new(), true, 0);
    world.clients[client].conn = None;
    connection_lost(world, client);
}

fn attempt_of(world: &World, client: usize) -> Option<u64> {
    world.clients[client].conn.as_ref().map(|conn| conn.attempt)
}

fn publish(world: &mut World, client: usize) {
    if world.clients[client].pending.len() >= PENDING_MAX {
        return;
    }
    let topic = TOPICS[world.rng.random_range(0..TOPICS.len())];
    let burst = if world.rng.random_range(0..10) == 0 { 8 } else { 1 };
    for _ in 0..burst {
        let length = if world.rng.random_range(0..20) == 0 { 3_000 } else { world.rng.random_range(0..40) };
        publish_to(world, client, topic, length);
    }
}

/// Publishes a message with so many bytes behind its number. Returns the number. A client without a connection sends nothing.
pub fn publish_to(world: &mut World, client: usize, topic: &str, length: usize) -> u64 {
    let (retain, qos) = (topic.starts_with("r/"), qos_of(topic));
    let message = world.oracle.published(client, topic, qos, retain, world.now);
    let payload = format!("m{message} {}", "x".repeat(length));
    world.log(|| format!("c{client} publishes m{message} to {topic}"));
    if let Some(attempt) = attempt_of(world, client) {
        let bytes = world.clients[client].publish(message, topic, qos, retain, payload.as_bytes());
        world.client_sends(attempt, bytes, false, 0);
    }
    message
}

fn subscribe(world: &mut World, client: usize) {
    let mut filters = Vec::new();
    let has_requests = !world.clients[client].requests.is_empty();
    for _ in 0..world.rng.random_range(1..3) {
        let filter = match world.rng.random_range(0..5) {
            0 => SHARED[world.rng.random_range(0..SHARED.len())],
            _ => FILTERS[world.rng.random_range(0..FILTERS.len())],
        };
        let qos = QoS::from_bits(world.rng.random_range(0..3)).unwrap_or_default();
        // Another SUBSCRIBE of a filter could lower its QoS while messages are in flight, so there is only one.
        let known = world.oracle.sessions[client].subscriptions.get(filter);
        if known.is_none_or(|known| known.until.is_some() || (known.since.is_none() && !has_requests))
            && filters.iter().all(|(known, _)| known != filter)
        {
            filters.push((filter.to_owned(), qos));
        }
    }
    if !filters.is_empty() {
        subscribe_to(world, client, filters);
    }
}

/// Sends a SUBSCRIBE.
pub fn subscribe_to(world: &mut World, client: usize, filters: Vec<(String, QoS)>) {
    let Some(attempt) = attempt_of(world, client) else { return };
    for (filter, qos) in &filters {
        world.oracle.subscribing(client, filter, *qos);
    }
    world.log(|| format!("c{client} subscribes {filters:?}"));
    let bytes = world.clients[client].subscribe(filters);
    world.client_sends(attempt, bytes, false, 0);
}

fn unsubscribe(world: &mut World, client: usize) {
    let known: Vec<_> = world.oracle.sessions[client]
        .subscriptions
        .iter()
        .filter(|(_, subscription)| subscription.since.is_some() && !subscription.ending)
        .map(|(filter, _)| filter.clone())
        .collect();
    if known.is_empty() {
        return;
    }
    let filter = known[world.rng.random_range(0..known.len())].clone();
    unsubscribe_from(world, client, filter);
}

/// Sends an UNSUBSCRIBE.
pub fn unsubscribe_from(world: &mut World, client: usize, filter: String) {
    let Some(attempt) = attempt_of(world, client) else { return };
    world.oracle.unsubscribing(client, &filter);
    world.log(|| format!("c{client} unsubscribes {filter}"));
    let bytes = world.clients[client].unsubscribe(filter);
    world.client_sends(attempt, bytes, false, 0);
}

/// Subscribes or unsubscribes an exclusive filter.
fn change_exclusive(world: &mut World, client: usize, attempt: u64) {
    let filter = EXCLUSIVE[world.rng.random_range(0..EXCLUSIVE.len())].to_owned();
    let subscribes = world.rng.random_range(0..3) > 0;
    world.log(|| format!("c{client} {} {filter}", if subscribes { "subscribes" } else { "unsubscribes" }));
    let known = &mut world.clients[client];
    let bytes = if subscribes { known.subscribe_exclusive(filter) } else { known.unsubscribe(filter) };
    world.client_sends(attempt, bytes, false, 0);
}

/// Called when a node is about to process a PUBLISH. Tells the oracle which sessions must get the message.
pub fn node_receives(world: &mut World, host: usize, message: u64, attempt: u64) {
    let Some(known) = world.oracle.messages.get(&message) else { return };
    let (topic, qos) = (known.topic.clone(), known.qos);
    let (now, run) = (world.now, world.hosts[host].run);
    let is_settled = world.oracle.is_settled(now);
    let routes = routes(world, host, &topic);
    let mut subscribers = Vec::new();
    for (client, session) in world.oracle.sessions.iter().enumerate() {
        if !session.exists || qos == QoS::AtMostOnce {
            continue;
        }
        let must_be_routed = session.matching(&topic).any(|(_, subscription)| {
            let since = subscription.since.unwrap_or(now);
            let is_local = session.host == host && session.connected_at <= since;
            let is_known =
                is_settled && world.in_same_cluster(host, session.host) && now.saturating_sub(since) > ROUTE_TIME;
            subscription.qos_min > QoS::AtMostOnce && (is_local || is_known)
        });
        let is_routed = session.matching(&topic).any(|(_, known)| known.qos_min > QoS::AtMostOnce)
            && world.hosts[session.host]
                .process
                .as_ref()
                .is_some_and(|p| routes.contains(&(p.identity().id, p.identity().incarnation)));
        if must_be_routed || is_routed {
            subscribers.push(client);
        }
    }
    world.log(|| format!("n{host} receives m{message} (attempt {attempt}) for {subscribers:?}"));
    world.oracle.received(message, Receipt { host, run, at: now }, &subscribers);
}

/// Returns the peers to which a node forwards messages of a topic, and their runs. Routes of a run that has ended do not count.
fn routes(world: &World, host: usize, topic: &str) -> Vec<(NodeId, Incarnation)> {
    let mut peers = Vec::new();
    if let Some(process) = &world.hosts[host].process {
        process.workers[0].io.interest.matches(topic, |_, share| {
            let all = world.hosts.iter().flat_map(|other| &other.process).map(|other| other.identity());
            let is_target = |id| {
                process.control.node.is_running(id) && process.control.destination_of(id) == Some(share.destination)
            };
            peers.extend(all.filter(|it| share.group.is_none() && is_target(it.id)).map(|it| (it.id, it.incarnation)));
        });
    }
    peers
}

/// A client receives bytes, and answers them.
pub fn client_receives(world: &mut World, client: usize, attempt: u64, bytes: &[u8]) {
    let (mut out, mut acks) = (Vec::new(), Vec::new());
    let events = world.clients[client].receive(bytes, &mut out, &mut acks);
    let Some((host, clean)) = world.clients[client].conn.as_ref().map(|conn| (conn.host, conn.clean)) else {
        return;
    };
    for event in events {
        world.log(|| match &event {
            ClientEvent::Message { topic, payload, qos, retain, .. } => {
                let number = number_of(payload).unwrap_or(0);
                let retained = if *retain { " retained" } else { "" };
                format!("c{client} gets m{number} of {topic} {qos:?}{retained}")
            }
            other => format!("c{client}: {other:?}"),
        });
        report(world, client, host, clean, event);
    }
    if !out.is_empty() {
        world.client_sends(attempt, out, false, 0);
    }
    if !acks.is_empty() && !world.clients[client].is_busy {
        let delay = if world.chaos { world.rng.random_range(0..30) } else { 0 };
        world.client_sends(attempt, acks, false, delay);
    }
}

/// Reports an event of a client to the oracle and the checks.
fn report(world: &mut World, client: usize, host: usize, clean: bool, event: ClientEvent) {
    let now = world.now;
    match event {
        ClientEvent::Connected { session_present } => {
            check::resumed::connected(world, client, host, clean, session_present);
            let session = &world.oracle.sessions[client];
            let acceptance = Acceptance {
                host,
                session_present,
                may_partition: world.fault_kinds.cuts || world.fault_kinds.pauses,
                same_cluster: session.nodes.is_empty() || world.in_same_cluster(host, session.host),
                is_forked: world.has_session_elsewhere(client, host),
            };
            world.oracle.connected(client, &acceptance, now);
        }
        ClientEvent::Message { topic, payload, qos, retain, .. } => {
            delivered(world, client, &topic, &payload, qos, retain);
        }
        ClientEvent::Acknowledged { message } => world.oracle.acknowledged(message),
        ClientEvent::Rejected { message } => check::accepted::refused(&mut world.oracle, message),
        ClientEvent::Subscribed(filters) => {
            for (filter, _) in filters {
                world.oracle.subscribed(client, &filter, now);
            }
        }
        ClientEvent::Unsubscribed(filter) => world.oracle.unsubscribed(client, &filter, now),
        ClientEvent::Exclusive { granted } => {
            let counts = &mut world.oracle.counts;
            *if granted { &mut counts.granted } else { &mut counts.refused } += 1;
            check::exclusive::now(world);
        }
        ClientEvent::Refused(_) | ClientEvent::Disconnected(_) => {}
    }
}

fn delivered(world: &mut World, client: usize, topic: &str, payload: &[u8], qos: QoS, retain: bool) {
    world.oracle.counts.delivered += 1;
    let Some(message) = number_of(payload) else {
        // Only wills have no message number.
        if !topic.starts_with("w/") {
            world.oracle.violate("matching", format!("c{client} got {payload:?} on {topic}"));
        }
        return;
    };
    let oracle = &mut world.oracle;
    check::matching::delivered(oracle, client, message, topic, qos, retain);
    oracle.delivered(client, message);
    // A retained message can come again with each SUBSCRIBE, also between newer messages.
    if !topic.starts_with("r/") {
        check::once::delivered(oracle, client, message, qos);
        check::order::delivered(oracle, client, message, qos);
    }
}

/// A client has lost or closed its connection.
pub fn connection_lost(world: &mut World, client: usize) {
    if !world.clients[client].keeps_session {
        world.oracle.session_ended(client);
    }
}

/// Connects every client with a persistent session, so that it gets its messages. Changes exclusive subscriptions meanwhile.
pub fn reconnect_all(world: &mut World) {
    for client in 0..world.clients.len() {
        if world.uses_exclusive
            && world.clients[client].is_connected()
            && let Some(attempt) = world.clients[client].conn.as_ref().map(|conn| conn.attempt)
        {
            change_exclusive(world, client, attempt);
        }
        if world.clients[client].persistent && world.clients[client].conn.is_none() {
            let host = world.rng.random_range(0..world.hosts.len());
            world.connect(client, host, false);
        }
    }
}
