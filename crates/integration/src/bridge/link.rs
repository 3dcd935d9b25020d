//! The connection of a started bridge, with its alarm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster::ClusterId;
use connectors::mqtt::{Client, Status, Subscriptions};
use node::Node;
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::greeting::{LocalState, greet_each_connection};
use super::receiver::BridgeReceiver;
use super::retained::RestoringSink;
use super::setup::{BridgeSetup, DOWN};
use super::status::{BridgeChange, BridgeState, Counters};
use crate::delivery::Delivery;
use crate::sinks::mqtt::MqttSink;
use crate::sinks::mqtt::echoes::ExpectedEchoes;
use crate::sinks::mqtt::own_echoes::OwnEchoes;
use crate::sinks::mqtt::subscribed::RemoteFilterFile;

/// Maximum time that a command waits for the confirmation of the remote broker.
const CONFIRM_LIMIT: Duration = Duration::from_secs(15);

type Forwarding = BTreeMap<String, (Vec<String>, bool)>;

/// The parts of the node that all bridges use.
#[derive(Clone)]
pub(super) struct BridgeServices {
    pub node: Arc<Node>,
    pub delivery: Delivery,
    pub counters: Arc<Counters>,
    /// The filters of each bridge that has a forwarder, and whether that hears the peers.
    pub forwarding: Arc<Mutex<Forwarding>>,
}

impl BridgeServices {
    pub fn set_alarm(&self, bridge: &str, error: Option<&str>) {
        let (alarms, name) = (self.node.alarms(), format!("bridge_down/{bridge}"));
        let Some(error) = error else { return alarms.deactivate(&name) };
        alarms.update(
            &name,
            json!({"bridge": bridge, "error": error, "fault": crate::fault_kind::FaultKind::from_error_text(error)}),
            format!("The bridge {bridge} does not work: {error}"),
        );
    }
}

pub(super) struct BridgeConnection {
    pub sink: Arc<RestoringSink>,
    client: Arc<Client>,
    receiver: Arc<BridgeReceiver>,
    delivery: Delivery,
    local_state: Option<Arc<LocalState>>,
    tasks: Vec<JoinHandle<()>>,
}

impl BridgeConnection {
    /// Starts to connect. The connection keeps `is_down` up to date.
    pub fn open(
        setup: &BridgeSetup,
        cluster: ClusterId,
        services: &BridgeServices,
        is_down: &Arc<AtomicBool>,
    ) -> BridgeConnection {
        let BridgeServices { node, delivery, counters, .. } = services;
        let setup = &setup.in_cluster(cluster, node.name());
        let listener = format!("{}/{}", node.name(), setup.name);
        let may_echo = !setup.options.version.is_v5() && !setup.options.bridge_mode;
        let own_echoes = (may_echo && !setup.has_late_echoes).then(Arc::<OwnEchoes>::default);
        let receiver = Arc::new(
            BridgeReceiver::new(
                &setup.name,
                setup.broker,
                &setup.receive_mountpoint,
                listener.clone(),
                node,
                counters.clone(),
            )
            .with_own_echoes(own_echoes.clone())
            .with_version(setup.options.version)
            .with_topics(setup.incoming_topics.clone()),
        );
        receiver.set_outgoing(setup.all_outgoing());
        let client = Arc::new(Client::new(setup.server.clone(), setup.options.clone(), Some(receiver.clone())));
        let sink = Arc::new(MqttSink {
            clients: vec![client.clone()],
            is_v5: setup.options.version.is_v5(),
            echoes: ExpectedEchoes::for_broker(setup.broker),
            no_local: (!may_echo || own_echoes.is_some()).then_some(listener),
            own_echoes: own_echoes.clone(),
            sent: counters.sent.clone(),
        });
        subscribe(&client, &receiver, &setup.subscriptions);
        let mut tasks = vec![
            delivery.spawn(receiver.clone().announce_periodically()),
            delivery.spawn(run(client.clone(), setup.clone(), services.clone(), is_down.clone())),
        ];
        tasks.extend(own_echoes.map(|own| delivery.spawn(own.expire_missing_echoes(client.clone()))));
        let local_state = LocalState::new(setup, node);
        tasks.extend(local_state.clone().map(|state| delivery.spawn(state.follow(client.clone()))));
        if setup.syncs_retained || setup.options.bridge.will.is_some() {
            tasks.push(delivery.spawn(greet_each_connection(setup.clone(), node.clone(), sink.clone())));
        }
        let restorer = (!setup.options.bridge.clears_retain).then(|| receiver.clone());
        let sink = Arc::new(RestoringSink::new(sink, restorer, node.clone()));
        BridgeConnection { sink, client, receiver, delivery: delivery.clone(), local_state, tasks }
    }

    pub fn subscribe(&self, all: &Subscriptions) {
        subscribe(&self.client, &self.receiver, all);
    }

    pub fn update_forwards(&self, setup: &BridgeSetup) {
        self.receiver.set_outgoing(setup.all_outgoing());
    }

    pub fn state(&self) -> (BridgeState, Option<String>) {
        let status = self.client.status().borrow().clone();
        let state =
            if matches!(status, Status::Connected(_)) { BridgeState::Connected } else { BridgeState::Connecting };
        (state, status.error())
    }

    /// Waits until the peer nodes and the remote broker have applied a change.
    pub fn wait_until_applied(&self, change: BridgeChange) -> JoinHandle<Result<(), String>> {
        let (client, receiver) = (self.client.clone(), self.receiver.clone());
        let confirmed = async move {
            let (filter, is_wanted) = match change {
                BridgeChange::Start => {
                    return tokio::join!(client.check_connection(), receiver.announce_filters()).0;
                }
                BridgeChange::AddSubscription(added) => (added.topic, true),
                BridgeChange::DeleteSubscription(filter) => (filter, false),
                _ => return Ok(()),
            };
            receiver.announce_filters().await;
            // If the client is not connected, the change takes effect when it connects next.
            let is_open = |status: &Status| matches!(status, Status::Connected(grants) if grants.contains_key(&filter) != is_wanted);
            match client.status().wait_for(|status| !is_open(status)).await.as_deref() {
                Ok(Status::Connected(grants)) => grants.get(&filter).cloned().unwrap_or(Ok(())),
                _ => Ok(()),
            }
        };
        self.delivery.spawn(async {
            timeout(CONFIRM_LIMIT, confirmed).await.map_err(|_| "the other broker has not answered yet")?
        })
    }

    pub async fn close(self) {
        for task in self.tasks {
            task.abort();
            let _ = task.await;
        }
        self.client.close().await;
        self.local_state.inspect(|state| state.set(DOWN));
        self.receiver.set_echo_filters(Vec::new());
    }
}

fn subscribe(client: &Client, receiver: &BridgeReceiver, all: &Subscriptions) {
    receiver.set_echo_filters(all.keys().cloned().collect());
    client.subscribe(all.clone());
}

async fn run(client: Arc<Client>, setup: BridgeSetup, services: BridgeServices, is_down: Arc<AtomicBool>) {
    let watching = watch_connection(&client, &setup.name, &services, &is_down);
    let Some(subscribed) = load_remote_filters(&setup, &services.node).await else { return watching.await };
    tokio::join!(subscribed.sync_with_client(&client), watching);
}

/// Returns `None` for a bridge that keeps no session.
pub(super) async fn load_remote_filters(setup: &BridgeSetup, node: &Node) -> Option<RemoteFilterFile> {
    if setup.options.clean_start {
        return None;
    }
    let name = format!("bridge.mqtt.{}", setup.name);
    Some(RemoteFilterFile::load(node, &name, &setup.options, &setup.subscriptions).await)
}

/// Connects to the remote broker, and keeps the alarm of the bridge up to date.
async fn watch_connection(client: &Client, bridge: &str, services: &BridgeServices, is_down: &AtomicBool) {
    let (mut status, mut reported) = (client.status(), None);
    let _ = client.wait_connected().await;
    while status.changed().await.is_ok() {
        let error = status.borrow_and_update().error();
        is_down.store(matches!(*status.borrow(), Status::Down(_)), Ordering::Relaxed);
        if error.is_none() {
            tracing::info!(bridge, "a bridge is connected");
        }
        if error != reported {
            services.set_alarm(bridge, error.as_deref());
            reported = error;
        }
    }
}
