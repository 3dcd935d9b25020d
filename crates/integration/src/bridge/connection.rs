//! The connection of a started bridge: a link, and a sink on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use connectors::mqtt::Status;
use tokio::time::timeout;

use super::greeting::{LocalState, greet_each_connection};
use super::retained::Restorer;
use super::services::BridgeServices;
use super::setup::{BridgeSetup, DOWN};
use super::status::{BridgeChange, BridgeState};
use crate::delivery::{Outcome, Record, Sink};
use crate::link::Link;
use crate::link::echoes::ExpectedEchoes;
use crate::link::own_echoes::OwnEchoes;
use crate::link::receiver::{Receiver, Route};
use crate::sinks::mqtt::MqttSink;

/// Maximum time that a command waits for the confirmation of the remote broker.
const CONFIRM_LIMIT: Duration = Duration::from_secs(15);

pub(super) struct BridgeConnection {
    link: Link,
    receiver: Arc<Receiver>,
    pub sink: Arc<MqttSink>,
    /// `None` if the bridge clears the retain flag of outgoing messages.
    restorer: Option<Restorer>,
    local_state: Option<Arc<LocalState>>,
}

impl BridgeConnection {
    /// Starts to connect. The connection keeps `is_down` and the alarm up to date. Call it on the thread `sinks`.
    pub async fn open(
        setup: BridgeSetup,
        services: &Arc<BridgeServices>,
        is_down: &Arc<AtomicBool>,
    ) -> BridgeConnection {
        let (node, options, is_v5) = (&services.node, setup.options.clone(), setup.options.version.is_v5());
        let listener = format!("{}/{}", node.name(), setup.name);
        let may_echo = !is_v5 && !options.bridge_mode;
        let own_echoes = (may_echo && !setup.settings.has_late_echoes).then(Arc::<OwnEchoes>::default);
        let route = Route {
            name: setup.name.clone(),
            broker: setup.broker,
            mountpoint: setup.receive_mountpoint.clone(),
            topics: setup.incoming_topics.clone(),
            own_echoes: own_echoes.clone(),
            for_rules: None,
        };
        let receiver = Receiver::new(&services.channel(&setup.name), route, listener.clone(), is_v5);
        let report = report_status(setup.name.clone(), services.clone(), is_down.clone());
        let link = Link::subscribe((&setup.server, options), &receiver, &setup.subscriptions, report).await;
        let sink = Arc::new(MqttSink {
            clients: vec![link.client.clone()],
            is_v5,
            echoes: ExpectedEchoes::for_broker(setup.broker),
            no_local: (!may_echo || own_echoes.is_some()).then_some(listener),
            own_echoes: own_echoes.clone(),
            sent: services.counters.sent.clone(),
        });
        let local_state = LocalState::new(&setup, node);
        own_echoes.into_iter().for_each(|own| link.spawn(own.expire_missing_echoes(link.client.clone())));
        local_state.iter().for_each(|state| link.spawn(state.clone().follow(link.client.clone())));
        if setup.settings.syncs_retained || setup.options.bridge.will.is_some() {
            link.spawn(greet_each_connection(setup.clone(), node.clone(), sink.clone()));
        }
        let restorer = (!setup.options.bridge.clears_retain).then(Restorer::default);
        let connection = BridgeConnection { link, receiver, sink, restorer, local_state };
        connection.set_topics(&setup);
        connection
    }

    pub fn set_topics(&self, setup: &BridgeSetup) {
        *self.receiver.outgoing.lock() = setup.all_outgoing();
        self.receiver.set_echo_filters(setup.subscriptions.keys().cloned().collect());
        self.link.client.subscribe(setup.subscriptions.clone());
    }

    pub fn state(&self) -> (BridgeState, Option<String>) {
        let status = self.link.client.status().borrow().clone();
        let state =
            if matches!(status, Status::Connected(_)) { BridgeState::Connected } else { BridgeState::Connecting };
        (state, status.error())
    }

    pub async fn send(&self, batch: &[Record]) -> Result<Vec<Outcome>, String> {
        if let Some(restorer) = &self.restorer {
            restorer.restore(&self.link.client, &self.receiver, batch).await?;
        }
        Ok(self.sink.send(0, batch).await)
    }

    /// Waits until the peer nodes and the remote broker have applied a change.
    pub async fn wait_until_applied(&self, change: BridgeChange) -> Result<(), String> {
        let (client, receiver) = (&self.link.client, &self.receiver);
        let confirmed = async {
            let (filter, is_wanted) = match change {
                BridgeChange::Start => return tokio::join!(client.check_connection(), receiver.announce_filters()).0,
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
        timeout(CONFIRM_LIMIT, confirmed).await.map_err(|_| "the other broker has not answered yet")?
    }

    pub async fn close(&self) {
        self.link.close().await;
        self.local_state.iter().for_each(|state| state.set(DOWN));
        self.receiver.set_echo_filters(Vec::new());
    }
}

fn report_status(bridge: String, services: Arc<BridgeServices>, is_down: Arc<AtomicBool>) -> impl FnMut(&Status) {
    let mut reported = None;
    move |status| {
        let error = status.error();
        is_down.store(matches!(status, Status::Down(_)), Ordering::Relaxed);
        if error.is_none() {
            tracing::info!(bridge, "a bridge is connected");
        }
        if error != reported {
            services.set_alarm(&bridge, error.as_deref());
            reported = error;
        }
    }
}
