//! Alarms about connections: listeners at their limit, clients that read too slowly or that the ACL cuts off, and messages that wait for other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use node::listeners::Listeners;
use node::{AlarmHandle, AlarmKind, AlarmName, CongestedClient, Node};
use platform::Clock;
use platform::format::local_time;
use serde_json::json;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Milliseconds for which a lack of file descriptors counts. A listener tries again more often.
const FILES_MS: u64 = 5_000;

/// The alarms of congested clients, by name: when the congestion was last seen, and how long it must be absent to end the
/// alarm.
type CongestionAlarms = BTreeMap<AlarmName, (Instant, Duration)>;

/// Activates and deactivates the alarms about connections, until the future is dropped.
pub async fn watch(node: &Node) {
    let (mut congested, mut full) = (CongestionAlarms::new(), BTreeSet::new());
    let mut cut_off = Default::default();
    loop {
        platform::task::tick(CHECK_EVERY).await;
        check_listeners(&mut full, node.listeners(), node.alarms());
        check_cut_off(&mut cut_off, node);
        if node.has_peers() {
            node.check_lane_lags().await;
        }
        let watches_clients = node.settings().listeners.iter().any(|listener| listener.zone.conn_congestion_alarm);
        if watches_clients || !congested.is_empty() {
            check_clients(&mut congested, node).await;
        }
    }
}

/// Raises and clears the alarms about clients that the ACL cuts off. `named` has the clients that each alarm names.
fn check_cut_off(named: &mut [Vec<String>; 2], node: &Node) {
    let mut found: [Vec<String>; 2] = Default::default();
    for (client, operation, topic) in node.cut_off_clients() {
        found[usize::from(operation.is_publish())].push(format!(
            "{} ({})",
            client.escape_debug(),
            topic.escape_debug()
        ));
    }
    let [sessions, messages] = found.each_ref().map(|clients| clients.join(", "));
    let of_sessions = format!(
        "This node has lately refused these clients, as the ACL no longer allows a subscription. Their messages wait. \
         Add a rule that allows it, or delete the session and its messages by `flockmq clients kick`: {sessions}"
    );
    let of_messages = format!(
        "These clients are disconnected, as the ACL denies a message that they will send again. \
         Add a rule that allows it, or set acl_deny_action = ignore to acknowledge and drop it: {messages}"
    );
    let alarms = [(AlarmKind::AclDeniesSession, of_sessions), (AlarmKind::AclDeniesMessages, of_messages)];
    for (((alarm, text), found), named) in alarms.into_iter().zip(found).zip(named) {
        match found.is_empty() {
            _ if found == *named => {}
            true => node.alarms().deactivate(alarm),
            false => node.alarms().update(alarm, json!({ "clients": found }), text),
        }
        *named = found;
    }
}

/// Raises and clears the alarms about listeners at their connection limit. `full` has the listeners with an alarm. An alarm
/// ends only when 1 % of the connections are free, so that it does not flap.
fn check_listeners(full: &mut BTreeSet<Arc<String>>, listeners: &Listeners, alarms: &AlarmHandle) {
    for removed in full.extract_if(.., |id| listeners.all_with_status().all(|(listener, _)| listener.id != *id)) {
        alarms.deactivate(AlarmKind::ListenerFull.of(removed));
    }
    for (listener, is_open) in listeners.all_with_status() {
        let (id, current, max) = (&listener.id, listener.open_connection_count(), listener.connections_max);
        if is_open && current >= max {
            full.insert(id.clone());
            let message = format!("{id} has reached max_connections ({max}) and refuses new clients");
            alarms.activate(AlarmKind::ListenerFull.of(id), json!({ "max_connections": max }), message);
        } else if is_open
            && Clock::epoch().0.abs_diff(listener.counts.lacked_files_at.load(Ordering::Relaxed)) < FILES_MS
        {
            full.insert(id.clone());
            let (_, max) = platform::host::open_descriptors_and_limit();
            let message = format!(
                "{id} accepts no clients, as the open files are used up. Raise their limit ({max}) by LimitNOFILE or `ulimit -n`"
            );
            alarms.activate(AlarmKind::ListenerFull.of(id), json!({ "max_open_files": max }), message);
        } else if (!is_open || current < max - max / 100) && full.remove(id) {
            alarms.deactivate(AlarmKind::ListenerFull.of(id));
        }
    }
}

async fn check_clients(congested: &mut CongestionAlarms, node: &Node) {
    for client in node.congested_clients().await {
        let name = raise_congestion_alarm(&client, node.alarms());
        congested.insert(name, (Instant::now(), client.sustained));
    }
    congested.retain(|name, (seen, sustained)| {
        let lasts = seen.elapsed() < *sustained;
        if !lasts {
            node.alarms().deactivate(name);
        }
        lasts
    });
}

/// Activates the congestion alarm of a client, and returns the name of the alarm.
fn raise_congestion_alarm(congested: &CongestedClient, alarms: &AlarmHandle) -> AlarmName {
    let CongestedClient { client, bytes, .. } = congested;
    let username = client.username.as_deref().unwrap_or("unknown_user");
    let details = json!({
        "clientid": client.client_id,
        "username": username,
        "peername": client.peer.to_string(),
        "listener": client.listener,
        "proto_name": client.protocol.name(),
        "proto_ver": client.protocol.version,
        "connected_at": local_time(client.connected_at),
        "conn_state": "connected",
        "send_pend": bytes,
        "mqueue_len": client.mqueue_len,
    });
    let name = AlarmKind::ConnCongestion.of(format_args!("{}/{username}", client.client_id));
    let message = format!("connection congested: {details}");
    alarms.activate(&name, details, message);
    name
}
