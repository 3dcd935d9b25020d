//! The connection of a started bridge, with its alarm.

use std::sync::Arc;
use std::time::Duration;

use connectors::mqtt::{Client, Status, Subscriptions};
use node::Node;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::receiver::Receiver;
use super::setup::Setup;
use super::status::{BridgeState, Change, Counters};
use crate::delivery::Delivery;
use crate::sinks::mqtt::MqttSink;
use crate::sinks::mqtt::echoes::Echoes;
use crate::sinks::mqtt::own_echoes::OwnEchoes;
use crate::sinks::mqtt::subscribed::Subscribed;

/// A command waits so long for the other broker.
const CONFIRM_LIMIT: Duration = Duration::from_secs(15);

/// The parts of the node that all bridges use.
#[derive(Clone)]
pub(super) struct Services {
    pub node: Arc<Node>,
    pub delivery: Delivery,
    pub counters: Arc<Counters>,
}

impl Services {
    pub fn set_alarm(&self, bridge: &str, error: Option<&str>) {
        let (control, name) = (&self.node.control, format!("bridge_down/{bridge}"));
        let Some(error) = error else { return control.deactivate(&name) };
        control.update_alarm(
            &name,
            json!({"bridge": bridge, "error": error, "fault": crate::fault_kind::FaultKind::of(error)}),
            format!("The bridge {bridge} does not work: {error}"),
        );
    }
}

pub(super) struct Link {
    pub sink: Arc<MqttSink>,
    client: Arc<Client>,
    receiver: Arc<Receiver>,
    delivery: Delivery,
    tasks: Vec<JoinHandle<()>>,
}

impl Link {
    pub fn open(setup: &Setup, services: &Services) -> Link {
        let Services { node, delivery, counters } = services;
        let listener = format!("{}/{}", node.name, setup.name);
        let may_echo = !setup.options.version.is_v5() && !setup.options.bridge_mode;
        let own_echoes = (may_echo && !setup.has_late_echoes).then(Arc::<OwnEchoes>::default);
        let receiver = Arc::new(
            Receiver::new(
                &setup.name,
                setup.broker,
                &setup.receive_mountpoint,
                listener.clone(),
                node,
                counters.clone(),
            )
            .with_own_echoes(own_echoes.clone()),
        );
        let client =
            Arc::new(Client::new(setup.server.clone(), setup.options.clone(), Some(receiver.clone())));
        let sink = Arc::new(MqttSink {
            clients: vec![client.clone()],
            echoes: Echoes::of(setup.broker),
            no_local: (!may_echo || own_echoes.is_some()).then_some(listener),
            own_echoes: own_echoes.clone(),
            sent: counters.sent.clone(),
        });
        subscribe(&client, &receiver, &setup.subscriptions);
        let mut tasks = vec![
            delivery.spawn(receiver.clone().keep_announced()),
            delivery.spawn(run(client.clone(), setup.clone(), services.clone())),
        ];
        tasks.extend(own_echoes.map(|own| delivery.spawn(own.watch(client.clone()))));
        Link { sink, client, receiver, delivery: delivery.clone(), tasks }
    }

    pub fn subscribe(&self, all: &Subscriptions) {
        subscribe(&self.client, &self.receiver, all);
    }

    pub fn state(&self) -> (BridgeState, Option<String>) {
        let status = self.client.status().borrow().clone();
        let state = if matches!(status, Status::Connected(_)) {
            BridgeState::Connected
        } else {
            BridgeState::Connecting
        };
        (state, status.error())
    }

    /// Waits until the peers and the other broker know of a change.
    pub fn confirm(&self, change: Change) -> JoinHandle<Result<(), String>> {
        let (client, receiver) = (self.client.clone(), self.receiver.clone());
        let confirmed = async move {
            let (filter, is_wanted) = match change {
                Change::Start => return tokio::join!(client.check(), receiver.announce()).0,
                Change::AddSubscription(added) => (added.topic, true),
                Change::DeleteSubscription(filter) => (filter, false),
                _ => return Ok(()),
            };
            receiver.announce().await;
            // Without a connection the change takes effect on the next one.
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
        self.receiver.listen(Vec::new());
    }
}

fn subscribe(client: &Client, receiver: &Receiver, all: &Subscriptions) {
    receiver.listen(all.keys().cloned().collect());
    client.subscribe(all.clone());
}

async fn run(client: Arc<Client>, setup: Setup, services: Services) {
    if setup.options.clean_start {
        return watch(&client, &setup.name, &services).await;
    }
    let name = format!("bridge.mqtt.{}", setup.name);
    let subscribed = Subscribed::load(&services.node, &name, &setup.subscriptions).await;
    tokio::join!(subscribed.follow(&client), watch(&client, &setup.name, &services));
}

/// Connects, and keeps the alarm up to date.
async fn watch(client: &Client, bridge: &str, services: &Services) {
    let (mut status, mut reported) = (client.status(), None);
    let _ = client.connected().await;
    while status.changed().await.is_ok() {
        let error = status.borrow_and_update().error();
        if error.is_none() {
            tracing::info!(bridge, "a bridge is connected");
        }
        if error != reported {
            services.set_alarm(bridge, error.as_deref());
            reported = error;
        }
    }
}
