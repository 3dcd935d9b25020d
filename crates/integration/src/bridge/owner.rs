//! The owner of the connection of a started bridge, and the sink of its queue.
//!
//! With `connections = one` only the *active* node has the connection, and the others relay their batches to it. Each node
//! queues the messages that are published on it. So the loss of the active node costs no message of the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster::ClusterId;
use node::LifecyclePhase;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::connection::BridgeConnection;
use super::services::BridgeServices;
use super::setup::{BridgeSetup, Connections};
use super::start_marker::StartMarker;
use super::status::{BridgeChange, BridgeRole, BridgeState, poll_roles};
use crate::delivery::relay::{self, Reassembly, RelayAnswer, RelayPart};
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits};
use crate::environment::PAUSED;
use crate::link::election::{Election, POLL_INTERVAL, Poll};
use crate::link::subscribed::RemoteFilterFile;
use crate::sinks::mqtt::{self, BATCH_MAX};

/// Maximum time that a batch or a command waits for an election and the first attempt to connect.
const CONNECT_WAIT: Duration = Duration::from_secs(5);
const NO_HOLDER: &str = "no node has the connection";
const WAITS: &str = "this node waits until it has joined a cluster; `flockmq bridges start` lets it connect alone";

/// The connection as this node last saw it.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Holder {
    /// The active node.
    pub node: Option<String>,
    pub state: BridgeState,
    pub error: Option<String>,
}

pub(super) struct ConnectionOwner {
    setup: BridgeSetup,
    services: Arc<BridgeServices>,
    is_down: Arc<AtomicBool>,
    /// The connection, while this node is active.
    own: Mutex<Option<Arc<BridgeConnection>>>,
    is_candidate: AtomicBool,
    /// Stays true until the connection has been closed.
    is_active: AtomicBool,
    holder: watch::Sender<Holder>,
    reassembly: Mutex<Reassembly>,
    stop: Notify,
    /// The task of the election. `None` if each node connects.
    task: Mutex<Option<JoinHandle<()>>>,
}

impl ConnectionOwner {
    pub async fn open(
        setup: &BridgeSetup,
        services: &Arc<BridgeServices>,
        is_down: &Arc<AtomicBool>,
    ) -> Arc<ConnectionOwner> {
        let owner = Arc::new(ConnectionOwner {
            setup: setup.clone(),
            services: services.clone(),
            is_down: is_down.clone(),
            own: Mutex::default(),
            is_candidate: AtomicBool::default(),
            is_active: AtomicBool::default(),
            holder: watch::Sender::new(Holder { state: BridgeState::Connecting, ..Holder::default() }),
            reassembly: Mutex::default(),
            stop: Notify::new(),
            task: Mutex::default(),
        });
        let own = owner.clone();
        if owner.is_shared() {
            *owner.task.lock() = Some(services.delivery.spawn(own.run()));
        } else {
            let _ =
                services.delivery.spawn(async move { own.connect(own.services.node.cluster_id().await).await }).await;
        }
        owner
    }

    pub fn is_shared(&self) -> bool {
        self.setup.connections != Connections::EachNode
    }

    pub fn connection(&self) -> Option<Arc<BridgeConnection>> {
        self.own.lock().clone()
    }

    async fn connect(&self, cluster: ClusterId) {
        let setup = self.setup.in_cluster(cluster, self.services.node.name());
        let connection = BridgeConnection::open(setup, &self.services, &self.is_down).await;
        *self.own.lock() = Some(Arc::new(connection));
    }

    pub async fn close(&self) {
        self.stop.notify_one();
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ = task.await;
        } else if let Some(connection) = self.connection() {
            connection.close().await;
        }
    }

    pub fn holder(&self) -> Holder {
        match self.connection().filter(|_| !self.is_shared()).map(|it| it.state()) {
            Some((state, error)) => Holder { node: None, state, error },
            None => self.holder.borrow().clone(),
        }
    }

    pub fn role(&self) -> BridgeRole {
        let (state, error) = self.connection().map_or((BridgeState::Connecting, None), |it| it.state());
        let [is_candidate, is_active] = [&self.is_candidate, &self.is_active].map(|flag| flag.load(Ordering::Relaxed));
        BridgeRole { is_candidate, is_active, state, error, ..BridgeRole::default() }
    }

    /// Takes part in the election until the bridge is stopped.
    async fn run(self: Arc<Self>) {
        let node = &self.services.node;
        let (mut election, mut marker) = (Election::new(node.name(), &self.setup.name), StartMarker::new(node));
        let needs_marker = self.setup.connections == Connections::One { waits_for_cluster: true };
        let BridgeSetup { name, options, subscriptions, .. } = &self.setup;
        RemoteFilterFile::load(&self.services.channel(name), options, subscriptions).await;
        let mut last_cluster = None;
        loop {
            let survey = async {
                let is_running =
                    node.phase() == LifecyclePhase::Running && !node.is_joining() && !node.is_paused_after_restore();
                let waits = is_running && needs_marker && !marker.allows(node).await;
                self.is_candidate.store(is_running && !waits, Ordering::Relaxed);
                (waits, poll_roles(node, name).await, node.cluster_id().await)
            };
            let (waits, poll, cluster) = tokio::select! {
                () = self.stop.notified() => break,
                result = survey => result,
            };
            // A node that has joined a cluster leaves the connection to the node that has it there.
            if last_cluster.replace(cluster.id) != Some(cluster.id) {
                self.set_active(None).await;
            }
            self.set_active(election.decide(&self.role(), node.phase(), &poll).then_some(cluster)).await;
            self.update_holder(&poll, node.is_paused_after_restore().then_some(PAUSED).or(waits.then_some(WAITS)));
            if timeout(POLL_INTERVAL, self.stop.notified()).await.is_ok() {
                break;
            }
        }
        self.is_candidate.store(false, Ordering::Relaxed);
        self.set_active(None).await;
        self.holder.send_replace(Holder { error: Some("the bridge is stopped".into()), ..Holder::default() });
    }

    /// Opens the connection for a cluster, or closes it.
    async fn set_active(&self, cluster: Option<ClusterId>) {
        let is_active = cluster.is_some();
        if is_active == self.is_active.load(Ordering::Relaxed) {
            return;
        }
        tracing::info!(bridge = self.setup.name, is_active, "the role of this node for a bridge has changed");
        self.services.set_alarm(&self.setup.name, None);
        let old = self.own.lock().take();
        if let Some(cluster) = cluster {
            self.connect(cluster).await;
        } else if let Some(old) = old {
            old.close().await;
            self.services.set_alarm(&self.setup.name, None);
        }
        self.is_active.store(is_active, Ordering::Relaxed);
    }

    /// `obstacle` is the reason why this node does not stand for election.
    fn update_holder(&self, poll: &Poll<BridgeRole>, obstacle: Option<&str>) {
        self.reassembly.lock().retain_peers(|name| poll.iter().any(|(peer, _)| peer == name));
        let (own, before) = (self.role(), self.holder());
        let peers = poll.iter().filter_map(|(peer, role)| Some((peer.as_str(), role.as_ref()?)));
        let active = [(self.services.node.name(), &own)].into_iter().chain(peers).find(|(_, role)| role.is_active);
        let holder = match active {
            Some((node, role)) => Holder { node: Some(node.to_owned()), state: role.state, error: role.error.clone() },
            None => Holder { node: None, state: BridgeState::Connecting, error: obstacle.map(str::to_owned) },
        };
        if holder == before {
            return;
        }
        // On the active node the connection itself keeps the flag and the alarm.
        if !own.is_active {
            let is_down = holder.state != BridgeState::Connected && holder.error.is_some();
            self.is_down.store(is_down, Ordering::Relaxed);
            self.services.set_alarm(&self.setup.name, obstacle);
        }
        self.holder.send_replace(holder);
    }

    /// Waits for a short time until a node is connected or has failed to connect, and returns the connected node.
    async fn connected_node(&self) -> Result<String, String> {
        let mut holder = self.holder.subscribe();
        let is_settled = |holder: &Holder| holder.state == BridgeState::Connected || holder.error.is_some();
        let _ = timeout(CONNECT_WAIT, async { drop(holder.wait_for(is_settled).await) }).await;
        match self.holder() {
            Holder { node: Some(node), state: BridgeState::Connected, .. } => Ok(node),
            Holder { error, .. } => Err(error.unwrap_or_else(|| NO_HOLDER.into())),
        }
    }

    /// Waits until a command has taken effect at the remote broker. A start lets this node connect although it has no peers.
    pub async fn confirm(self: Arc<Self>, change: BridgeChange) -> Result<(), String> {
        if let Some(connection) = self.connection().filter(|_| !self.is_shared()) {
            return connection.wait_until_applied(change).await;
        } else if change != BridgeChange::Start {
            return Ok(());
        }
        if self.setup.connections == (Connections::One { waits_for_cluster: true }) && !self.services.node.has_peers() {
            StartMarker::new(&self.services.node).write(String::new()).await;
        }
        let mut holder = self.holder.subscribe();
        let _ = timeout(CONNECT_WAIT, async { drop(holder.wait_for(|holder| holder.node.is_some()).await) }).await;
        self.check().await
    }

    /// Takes a part of a peer's batch, and sends the batch when it is complete.
    pub async fn relay(self: Arc<Self>, part: RelayPart) -> RelayAnswer {
        let connection = self.connection().ok_or(NO_HOLDER)?;
        let records = self.reassembly.lock().add(part)?;
        if records.is_empty() {
            return Ok(Vec::new());
        }
        Ok(connection.send(&records).await?.into_iter().map(Into::into).collect())
    }

    async fn send_batch(&self, batch: &[Record]) -> Result<Vec<Outcome>, String> {
        let peer = if self.connection().is_some() { String::new() } else { self.connected_node().await? };
        if let Some(connection) = self.connection() {
            return connection.send(batch).await;
        }
        // A peer that only misses a poll may still be sending the batch.
        let mut holder = self.holder.subscribe();
        let is_replaced = |holder: &Holder| {
            holder.state == BridgeState::Stopped || holder.node.as_ref().is_some_and(|node| *node != peer)
        };
        tokio::select! {
            biased;
            outcomes = relay::send(&self.services.node, &peer, ("BridgeRelay", &self.setup.name), batch) => outcomes,
            () = async { drop(holder.wait_for(is_replaced).await) } => Err(format!("{peer} no longer has the connection")),
        }
    }
}

impl Sink for ConnectionOwner {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async { self.send_batch(batch).await.unwrap_or_else(|why| vec![Outcome::Retry(why); batch.len()]) })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            match self.connection() {
                Some(connection) => connection.sink.check().await,
                None => self.connected_node().await.map(drop),
            }
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async {
            match self.connection() {
                Some(connection) => connection.sink.probe().await,
                // The other node shows an outage by the outcomes of the records.
                None => Ok(ProbeResult::Answers),
            }
        })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: BATCH_MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        mqtt::describe(data)
    }
}
