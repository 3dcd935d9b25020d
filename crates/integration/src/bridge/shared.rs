//! The one connection that all nodes of a cluster share for a bridge (`connections = one`).
//!
//! Each node queues the messages that are published on it. So the loss of the *active* node, which holds the connection,
//! costs no message of the others.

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

use super::election::{BridgeRole, Election, Poll, StartMarker, poll_peers};
use super::link::{BridgeConnection, BridgeServices, load_remote_filters};
use super::retained::RestoringSink;
use super::setup::{BridgeSetup, Connections};
use super::status::BridgeState;
use crate::delivery::relay::{self, Reassembly, RelayAnswer, RelayPart};
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits};
use crate::sinks::mqtt::{self, BATCH_MAX};
use crate::source::election::POLL_INTERVAL;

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

pub(super) struct SharedConnection {
    setup: BridgeSetup,
    services: BridgeServices,
    is_down: Arc<AtomicBool>,
    /// The connection, while this node is active.
    own: Mutex<Option<BridgeConnection>>,
    is_candidate: AtomicBool,
    /// Stays true until the connection has been closed.
    is_active: AtomicBool,
    holder: watch::Sender<Holder>,
    reassembly: Mutex<Reassembly>,
    stop: Notify,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl SharedConnection {
    pub fn open(setup: &BridgeSetup, services: &BridgeServices, is_down: &Arc<AtomicBool>) -> Arc<SharedConnection> {
        let shared = Arc::new(SharedConnection {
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
        *shared.task.lock() = Some(services.delivery.spawn(shared.clone().run()));
        shared
    }

    pub async fn close(&self) {
        self.stop.notify_one();
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ = task.await;
        }
    }

    pub fn holder(&self) -> Holder {
        self.holder.borrow().clone()
    }

    pub fn role(&self) -> BridgeRole {
        let (state, error) = self.own.lock().as_ref().map_or((BridgeState::Connecting, None), BridgeConnection::state);
        let [is_candidate, is_active] = [&self.is_candidate, &self.is_active].map(|flag| flag.load(Ordering::Relaxed));
        BridgeRole { is_candidate, is_active, state, error, ..BridgeRole::default() }
    }

    /// Takes part in the election until the bridge is stopped.
    async fn run(self: Arc<Self>) {
        let node = &self.services.node;
        let (mut election, mut marker) = (Election::new(node.name(), &self.setup.name), StartMarker::new(node));
        let needs_marker = self.setup.connections == Connections::One { waits_for_cluster: true };
        // A standby node records the subscriptions too, because it may be the active node after their next change.
        load_remote_filters(&self.setup, node).await;
        let mut last_cluster = None;
        loop {
            let survey = async {
                let is_running = node.phase() == LifecyclePhase::Running && !node.is_joining();
                let waits = is_running && needs_marker && !marker.allows(node).await;
                self.is_candidate.store(is_running && !waits, Ordering::Relaxed);
                (waits, poll_peers(node, &self.setup.name).await, node.cluster_id().await)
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
            self.update_holder(&poll, waits.then_some(WAITS));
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
        let new = cluster.map(|cluster| BridgeConnection::open(&self.setup, cluster, &self.services, &self.is_down));
        let old = std::mem::replace(&mut *self.own.lock(), new);
        if let Some(old) = old {
            old.close().await;
            self.services.set_alarm(&self.setup.name, None);
        }
        self.is_active.store(is_active, Ordering::Relaxed);
    }

    /// `obstacle` is the reason why this node does not stand for election.
    fn update_holder(&self, poll: &Poll, obstacle: Option<&str>) {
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

    /// Lets this node connect although it has no peers, and waits for the connection.
    pub async fn start_by_command(self: Arc<Self>) -> Result<(), String> {
        if self.setup.connections == (Connections::One { waits_for_cluster: true }) && !self.services.node.has_peers() {
            StartMarker::new(&self.services.node).write(String::new()).await;
        }
        let mut holder = self.holder.subscribe();
        let _ = timeout(CONNECT_WAIT, async { drop(holder.wait_for(|holder| holder.node.is_some()).await) }).await;
        self.check().await
    }

    fn own_sink(&self) -> Option<Arc<RestoringSink>> {
        self.own.lock().as_ref().map(|own| own.sink.clone())
    }

    /// Takes a part of a peer's batch, and sends the batch when it is complete.
    pub async fn relay(self: Arc<Self>, part: RelayPart) -> RelayAnswer {
        let sink = self.own_sink().ok_or(NO_HOLDER)?;
        let records = self.reassembly.lock().add(part)?;
        if records.is_empty() {
            return Ok(Vec::new());
        }
        Ok(sink.send(0, &records).await.into_iter().map(Into::into).collect())
    }

    async fn send_batch(&self, batch: &[Record]) -> Result<Vec<Outcome>, String> {
        let peer = if self.own_sink().is_some() { String::new() } else { self.connected_node().await? };
        if let Some(sink) = self.own_sink() {
            return Ok(sink.send(0, batch).await);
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

impl Sink for SharedConnection {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async { self.send_batch(batch).await.unwrap_or_else(|why| vec![Outcome::Retry(why); batch.len()]) })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            match self.own_sink() {
                Some(sink) => sink.check().await,
                None => self.connected_node().await.map(drop),
            }
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async {
            match self.own_sink() {
                Some(sink) => sink.probe().await,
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
