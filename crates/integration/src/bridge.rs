//! The plugin `emqx_bridge_mqtt` (decisions/rules.md#bridges-and-sources). A bridge is a source and a sink on one link
//! (decisions/rules.md#bridges-and-sources).
//!
//! ```text
//! out: any node → Forwarder on one shard → Queue → ConnectionOwner → MqttSink → Client → other broker
//! in:  other broker → Client → Receiver → SourceChannel → acknowledgement
//! ```
//!
//! With `at_least_once` or one connection, a Forwarder on each shard hears only its own node, if all nodes have the bridge.

mod connection;
mod forwarder;
mod greeting;
mod import;
mod instance;
mod owner;
mod retained;
mod services;
mod setup;
mod start_marker;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Settings;
use futures_util::future::join_all;
use mqtt::topic::ParsedFilter;
use node::{LifecyclePhase, Node, NodeEvent};
use tokio::sync::{Mutex, Notify};

use crate::delivery::{Delivery, Queue, RelayAnswer, RelayPart};
pub use import::import_queue;
use instance::{Bridge, SharedConnections};
use services::BridgeServices;
pub use setup::BridgeSetup;
pub use start_marker::START_MARKER;
pub use status::{BridgeChange, BridgeRole, BridgeState, BridgeStatus, BridgeSubscription, ChangeError};

const PLUGIN: &str = "emqx_bridge_mqtt";
/// The shortest and the longest time between two polls for peers that lack a bridge.
const COVER_PAUSE: Duration = Duration::from_millis(100);
const COVER_INTERVAL: Duration = Duration::from_secs(1);

/// The bridges of this node. A bridge that was never started has no subscription, no queue and no task.
pub struct Bridges {
    services: Arc<BridgeServices>,
    /// The bridges by name. They are kept while the plugin is unloaded, so that their queues survive.
    all: Mutex<BTreeMap<String, Bridge>>,
    shared: SharedConnections,
    /// The bridges that had invalid settings when the node started, with the causes.
    invalid: parking_lot::Mutex<Vec<(String, String)>>,
    /// Wakes [`Bridges::keep_covering_peers`].
    has_changed: Arc<Notify>,
}

impl Bridges {
    pub(crate) fn new(node: &Arc<Node>, delivery: &Delivery) -> Bridges {
        let (counters, forwarding, channels, all, shared, invalid) = Default::default();
        let services =
            Arc::new(BridgeServices { node: node.clone(), delivery: delivery.clone(), counters, forwarding, channels });
        let has_changed = node.notify_on_events(|event| matches!(event, NodeEvent::MembersChanged));
        Bridges { services, all, shared, invalid, has_changed }
    }

    /// Validates the settings of each bridge. Returns nothing while the plugin is off.
    pub fn validate_settings(settings: &Settings) -> impl Iterator<Item = Result<BridgeSetup, String>> {
        let all = settings.bridges.iter().filter(|_| settings.modules.plugins.is_on(PLUGIN));
        all.map(|bridge| {
            BridgeSetup::new(bridge, settings).map_err(|why| format!("bridge.mqtt.{}: {why}", bridge.name))
        })
    }

    /// Starts the bridges before clients can connect. A bridge with invalid settings raises an alarm; the node still starts.
    pub async fn start(&self) {
        let (settings, mut valid) = (self.services.node.settings(), Vec::new());
        let mut invalid = Vec::new();
        for (bridge, setup) in settings.bridges.iter().zip(Bridges::validate_settings(&settings)) {
            match setup {
                Ok(setup) => valid.push(setup),
                Err(why) => {
                    tracing::error!(why, "a bridge cannot start");
                    self.services.set_alarm(&bridge.name, Some(&why));
                    invalid.push((bridge.name.clone(), why));
                }
            }
        }
        self.apply(valid, false).await;
        *self.invalid.lock() = invalid;
    }

    /// Applies new settings. A bridge whose settings have changed reconnects, and its queue misses no message during that
    /// time. `is_reload` is true for a command about the plugin.
    pub async fn apply(&self, setups: Vec<BridgeSetup>, is_reload: bool) {
        let mut all = self.all.lock().await;
        self.invalid.lock().drain(..).for_each(|(name, _)| self.services.set_alarm(&name, None));
        let stays = |name: &String| setups.iter().any(|setup| setup.name == *name);
        join_all(all.iter_mut().filter(|(name, _)| !stays(name)).map(|(_, bridge)| bridge.unload())).await;
        all.retain(|name, _| stays(name) || !self.is_loaded());
        for setup in setups {
            all.entry(setup.name.clone())
                .or_insert_with(|| Bridge::new(setup.clone(), self.services.clone(), self.shared.clone()))
                .configure(setup, is_reload)
                .await;
        }
        drop(all);
        self.cover_peers().await;
        self.has_changed.notify_one();
    }

    /// Lets each bridge forward for the peers that lack it (decisions/rules.md#at-least-once-by-default). Returns false if no bridge has that task.
    async fn cover_peers(&self) -> bool {
        let covering = |(name, bridge): (&String, &Bridge)| bridge.covers_peers().then(|| name.clone());
        let (names, node) = (Vec::from_iter(self.all.lock().await.iter().filter_map(covering)), &self.services.node);
        for name in if node.phase() == LifecyclePhase::Running { &names[..] } else { &[] } {
            let poll = status::poll_roles(node, name).await;
            if let Some(bridge) = self.all.lock().await.get_mut(name) {
                bridge.cover_peers(&poll).await;
            }
        }
        !names.is_empty()
    }

    pub(crate) async fn keep_covering_peers(&self) {
        loop {
            if self.cover_peers().await {
                // A starting node is looked at again at once, as it gets the messages of its peers from then on.
                let is_starting = self.services.node.phase() == LifecyclePhase::Starting;
                let _ = tokio::time::timeout(
                    if is_starting { Duration::ZERO } else { COVER_INTERVAL },
                    self.has_changed.notified(),
                )
                .await;
                tokio::time::sleep(COVER_PAUSE).await;
            } else {
                self.has_changed.notified().await;
            }
        }
    }

    fn is_loaded(&self) -> bool {
        self.services.node.settings().modules.plugins.is_on(PLUGIN)
    }

    /// True if a bridge takes the messages of this topic. Most bridges hear them without a subscription.
    pub async fn forwards(&self, topic: &str) -> bool {
        let takes =
            |text: &String| ParsedFilter::parse(text, None).is_some_and(|it| mqtt::topic::matches(it.filter(), topic));
        self.list().await.iter().any(|it| it.status != BridgeState::Stopped && it.forwards.iter().any(takes))
    }

    pub async fn list(&self) -> Vec<BridgeStatus> {
        let mut list: Vec<_> =
            self.all.lock().await.values().filter(|_| self.is_loaded()).map(Bridge::status).collect();
        for (name, why) in self.invalid.lock().clone() {
            list.push(BridgeStatus {
                node: self.services.node.name().to_owned(),
                name,
                error: Some(why),
                ..BridgeStatus::default()
            });
        }
        list
    }

    pub async fn queue(&self, name: &str) -> Option<Queue> {
        self.all.lock().await.get(name)?.queue.clone()
    }

    /// Applies a change to a bridge, and waits until it takes effect at the remote broker. Returns false if already started.
    pub async fn apply_change(&self, name: &str, change: BridgeChange) -> Result<bool, ChangeError> {
        if let Some((_, why)) = self.invalid.lock().iter().find(|(other, _)| other == name) {
            return Err(ChangeError::Failed(why.clone()));
        }
        let mut all = self.all.lock().await;
        let bridge = all.get_mut(name).filter(|_| self.is_loaded()).ok_or(ChangeError::NotFound)?;
        if change == BridgeChange::Start && bridge.status().status == BridgeState::Connected {
            return Ok(false);
        }
        bridge.apply_change(&change).await.map_err(ChangeError::Failed)?;
        let confirmation = bridge.owner.clone().map(|owner| self.services.delivery.spawn(owner.confirm(change)));
        // Releases the lock, so that other commands do not have to wait for the remote broker.
        drop(all);
        self.cover_peers().await;
        self.has_changed.notify_one();
        let Some(confirmation) = confirmation else { return Ok(true) };
        confirmation.await.unwrap_or_else(|_| Err("the node stops".into())).map(|()| true).map_err(ChangeError::Failed)
    }

    /// Answers a peer's poll about a bridge.
    pub fn role(&self, name: &str) -> BridgeRole {
        let (forwards, hears_peers) = self.services.forwarding.lock().get(name).cloned().unwrap_or_default();
        if hears_peers {
            // The peer has this bridge, perhaps as the last one that lacked it.
            self.has_changed.notify_one();
        }
        let is_changing = self.services.node.phase() != LifecyclePhase::Running || self.services.node.is_joining();
        let role = self.shared.lock().get(name).map(|shared| shared.role()).unwrap_or_default();
        BridgeRole { forwards, is_changing, ..role }
    }

    /// Sends messages of a peer through the connection that this node holds.
    pub async fn relay(&self, part: RelayPart) -> RelayAnswer {
        let shared = self.shared.lock().get(&part.target).cloned().ok_or("the bridge is stopped")?;
        self.services.delivery.spawn(shared.relay(part)).await.map_err(|_| "the node stops")?
    }

    pub(crate) fn counters(&self) -> Vec<(String, u64)> {
        if self.is_loaded() { self.services.named_counts() } else { Vec::new() }
    }

    /// Queues the last messages of clients and their wills, and ends the subscriptions.
    pub(crate) async fn stop_forwarding(&self) {
        // Sends two barriers. A shard answers the second only after it has ended its loop iteration, and so has sent its
        // pending messages to the other shards.
        for _ in 0..2 {
            self.services.node.wait_for_shards().await;
        }
        self.all.lock().await.values_mut().for_each(|bridge| bridge.forwarder = None);
        self.services.node.wait_for_shards().await;
    }

    pub(crate) async fn disconnect(&self) {
        join_all(self.all.lock().await.values_mut().map(Bridge::unload)).await;
    }
}
