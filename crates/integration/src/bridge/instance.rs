//! One bridge. Its queue, forwarder and connection have different lifetimes, so a stop, reload or unload loses no queued
//! message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::forwarder::{Forwarder, ForwarderRegistration};
use super::owner::{ConnectionOwner, Holder};
use super::services::BridgeServices;
use super::setup::{BridgeSetup, Connections};
use super::status::{BridgeChange, BridgeRole, BridgeState, BridgeStatus, BridgeSubscription};
use crate::delivery::Queue;
use crate::link::election::Poll;

/// The shared connections by the names of their bridges. Peers reach them without the lock that commands hold.
pub(super) type SharedConnections = Arc<Mutex<BTreeMap<String, Arc<ConnectionOwner>>>>;

pub(super) struct Bridge {
    setup: BridgeSetup,
    services: Arc<BridgeServices>,
    /// The queue of outgoing messages. It exists from the first start of the bridge on.
    pub queue: Option<Queue>,
    /// The forwarder exists from a start of the bridge until the plugin is unloaded.
    pub forwarder: Option<ForwarderRegistration>,
    /// It exists from a start of the bridge until its stop.
    pub owner: Option<Arc<ConnectionOwner>>,
    shared: SharedConnections,
    is_down: Arc<AtomicBool>,
    /// False until `setup` has taken effect, and after an unload.
    is_configured: bool,
}

impl Bridge {
    pub fn new(setup: BridgeSetup, services: Arc<BridgeServices>, shared: SharedConnections) -> Bridge {
        setup.warn_of_old_queue();
        Bridge {
            setup,
            services,
            queue: None,
            forwarder: None,
            owner: None,
            shared,
            is_down: Arc::default(),
            is_configured: false,
        }
    }

    /// Applies settings that differ from those in force. A reload of the plugin also undoes the commands, and restarts a
    /// bridge that does not work.
    pub async fn configure(&mut self, setup: BridgeSetup, is_reload: bool) {
        if self.is_configured && self.setup.has_same_origin(&setup) && (!is_reload || self.works_with_topics_of(&setup))
        {
            return;
        }
        let starts = setup.settings.starts_itself || self.owner.is_some();
        self.stop().await;
        let hears_peers = self.setup.hears_peers && setup.covers_peers;
        (self.setup, self.is_configured) = (setup, true);
        self.setup.hears_peers = hears_peers;
        if !starts {
            self.replace_forwarder().await;
        } else if let Err(why) = self.start().await {
            self.is_configured = false;
            self.services.set_alarm(&self.setup.name, Some(&why));
        }
    }

    fn works_with_topics_of(&self, setup: &BridgeSetup) -> bool {
        let BridgeStatus { status, error, .. } = self.status();
        let has_topics = self.setup.forwards == setup.forwards && self.setup.subscriptions == setup.subscriptions;
        has_topics && status == BridgeState::Connected && error.is_none()
    }

    async fn start(&mut self) -> Result<(), String> {
        let owner = match self.owner.clone() {
            Some(owner) => owner,
            None => ConnectionOwner::open(&self.setup, &self.services, &self.is_down).await,
        };
        self.shared.lock().extend(owner.is_shared().then(|| (self.setup.name.clone(), owner.clone())));
        self.owner = Some(owner.clone());
        let queue =
            self.services.delivery.open(&format!("bridge:{}", self.setup.name), self.setup.queue.clone(), owner)?;
        queue.set_sink_stopped(false);
        self.queue = Some(queue);
        self.replace_forwarder().await;
        Ok(())
    }

    async fn replace_forwarder(&mut self) {
        if let Some(queue) = self.queue.clone().filter(|_| self.forwarder.is_some() || self.owner.is_some()) {
            let forwarder = Forwarder::new(&self.setup, queue, self.services.counters.clone(), self.is_down.clone());
            ForwarderRegistration::replace_forwarder(&mut self.forwarder, &self.services.node, forwarder).await;
            let state = (self.setup.forwards.clone(), self.setup.hears_peers);
            self.services.forwarding.lock().insert(self.setup.name.clone(), state);
        }
    }

    pub fn covers_peers(&self) -> bool {
        self.setup.covers_peers && self.forwarder.is_some()
    }

    /// Makes the forwarder hear the whole cluster while a peer does not forward the messages of its own clients.
    pub async fn cover_peers(&mut self, poll: &Poll<BridgeRole>) {
        let hears_peers = poll.iter().any(|(_, role)| match role.as_ref().filter(|role| !role.is_changing) {
            Some(role) => self.setup.forwards.iter().any(|filter| !role.forwards.contains(filter)),
            None => self.setup.hears_peers,
        });
        if self.covers_peers() && std::mem::replace(&mut self.setup.hears_peers, hears_peers) != hears_peers {
            self.replace_forwarder().await;
        }
    }

    async fn stop(&mut self) {
        let Some(owner) = self.owner.take() else { return };
        owner.close().await;
        self.shared.lock().remove(&self.setup.name);
        self.is_down.store(false, Ordering::Relaxed);
        self.services.set_alarm(&self.setup.name, None);
    }

    /// Stops the bridge for an unknown time, so that another node continues with its replicated buffer.
    async fn stop_and_hand_over(&mut self) {
        self.stop().await;
        if let Some(queue) = &self.queue {
            queue.set_sink_stopped(true);
        }
    }

    pub async fn unload(&mut self) {
        self.setup.server.unlist_certificates();
        (self.forwarder, self.is_configured) = (None, false);
        self.services.forwarding.lock().remove(&self.setup.name);
        self.stop_and_hand_over().await;
    }

    pub async fn apply_change(&mut self, change: &BridgeChange) -> Result<(), String> {
        match change {
            BridgeChange::Start => return self.start().await,
            BridgeChange::Stop => {
                self.stop_and_hand_over().await;
                return Ok(());
            }
            _ if self.setup.connections != Connections::EachNode && self.services.node.has_peers() => {
                return Err("with connections = one all nodes need the same topics: change the settings".into());
            }
            BridgeChange::AddForward(filter) => self.setup.add_forward(filter)?,
            BridgeChange::DeleteForward(filter) => self.setup.forwards.retain(|other| other != filter),
            BridgeChange::AddSubscription(added) => self.setup.add_subscription(&added.topic, added.qos)?,
            BridgeChange::DeleteSubscription(filter) => _ = self.setup.subscriptions.remove(filter),
        }
        // A shared connection has a copy of the settings.
        if self.owner.as_ref().is_some_and(|owner| owner.is_shared()) {
            self.stop().await;
            return self.start().await;
        }
        self.owner.iter().filter_map(|owner| owner.connection()).for_each(|it| it.set_topics(&self.setup));
        // Also the subscriptions concern it, as they decide which Response Topics it maps.
        self.replace_forwarder().await;
        Ok(())
    }

    pub fn status(&self) -> BridgeStatus {
        let Holder { node: active_node, state: status, error } =
            self.owner.as_ref().map(|it| it.holder()).unwrap_or_default();
        let own = self.owner.as_ref().filter(|owner| !owner.is_shared()).and_then(|owner| owner.connection());
        let echoes = own.and_then(|it| it.sink.own_echoes.as_ref()?.returns_own_messages());
        let subscriptions = self.setup.subscriptions.iter();
        BridgeStatus {
            node: self.services.node.name().to_owned(),
            name: self.setup.name.clone(),
            address: self.setup.address.clone(),
            status,
            error,
            forwards: self.setup.forwards.clone(),
            subscriptions: subscriptions
                .map(|(topic, options)| BridgeSubscription { topic: topic.clone(), qos: options.qos as u8 })
                .collect(),
            echoes,
            active_node,
            queue: self.queue.as_ref().map(Queue::metrics).unwrap_or_default(),
        }
    }
}
