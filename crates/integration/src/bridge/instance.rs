//! One bridge. Its queue, forwarder and connection have different lifetimes, so a stop, reload or unload loses no queued
//! message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::election::Poll;
use super::forwarder::{Forwarder, ForwarderRegistration};
use super::link::{BridgeConnection, BridgeServices};
use super::setup::{BridgeSetup, Connections};
use super::shared::SharedConnection;
use super::status::{BridgeChange, BridgeState, BridgeStatus, BridgeSubscription};
use crate::delivery::{Queue, Sink};

/// The shared connections by the names of their bridges. Peers reach them without the lock that commands hold.
pub(super) type SharedConnections = Arc<Mutex<BTreeMap<String, Arc<SharedConnection>>>>;

enum Link {
    Own(BridgeConnection),
    Shared(Arc<SharedConnection>),
}

pub(super) struct Bridge {
    setup: BridgeSetup,
    services: BridgeServices,
    /// The queue of outgoing messages. It exists from the first start of the bridge on.
    pub queue: Option<Queue>,
    /// The forwarder exists from a start of the bridge until the plugin is unloaded.
    pub forwarder: Option<ForwarderRegistration>,
    /// The connection to the remote broker. It exists from a start of the bridge until its stop.
    link: Option<Link>,
    shared: SharedConnections,
    is_down: Arc<AtomicBool>,
    /// False until `setup` has taken effect, and after an unload.
    is_configured: bool,
}

impl Bridge {
    pub fn new(setup: BridgeSetup, services: BridgeServices, shared: SharedConnections) -> Bridge {
        setup.warn_of_old_queue();
        Bridge {
            setup,
            services,
            queue: None,
            forwarder: None,
            link: None,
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
        let starts = setup.starts_itself || self.link.is_some();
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
        let cluster = self.services.node.cluster_id().await;
        let open = || match self.setup.connections {
            Connections::EachNode => {
                Link::Own(BridgeConnection::open(&self.setup, cluster, &self.services, &self.is_down))
            }
            Connections::One { .. } => {
                let shared = SharedConnection::open(&self.setup, &self.services, &self.is_down);
                self.shared.lock().insert(self.setup.name.clone(), shared.clone());
                Link::Shared(shared)
            }
        };
        let sink: Arc<dyn Sink> = match self.link.get_or_insert_with(open) {
            Link::Own(own) => own.sink.clone(),
            Link::Shared(shared) => shared.clone(),
        };
        let queue =
            self.services.delivery.open(&format!("bridge:{}", self.setup.name), self.setup.queue.clone(), sink)?;
        queue.set_sink_stopped(false);
        self.queue = Some(queue);
        self.replace_forwarder().await;
        Ok(())
    }

    async fn replace_forwarder(&mut self) {
        if let Some(Link::Own(own)) = &self.link {
            own.update_forwards(&self.setup);
        }
        if let Some(queue) = self.queue.clone().filter(|_| self.forwarder.is_some() || self.link.is_some()) {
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
    pub async fn cover_peers(&mut self, poll: &Poll) {
        let hears_peers = poll.iter().any(|(_, role)| match role.as_ref().filter(|role| !role.is_changing) {
            Some(role) => self.setup.forwards.iter().any(|filter| !role.forwards.contains(filter)),
            None => self.setup.hears_peers,
        });
        if self.covers_peers() && std::mem::replace(&mut self.setup.hears_peers, hears_peers) != hears_peers {
            self.replace_forwarder().await;
        }
    }

    async fn stop(&mut self) {
        match self.link.take() {
            Some(Link::Own(own)) => own.close().await,
            Some(Link::Shared(shared)) => {
                shared.close().await;
                self.shared.lock().remove(&self.setup.name);
            }
            None => return,
        }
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
            BridgeChange::Start => self.start().await?,
            BridgeChange::Stop => self.stop_and_hand_over().await,
            BridgeChange::AddForward(_)
            | BridgeChange::DeleteForward(_)
            | BridgeChange::AddSubscription(_)
            | BridgeChange::DeleteSubscription(_)
                if self.setup.connections != Connections::EachNode && self.services.node.has_peers() =>
            {
                return Err("with connections = one all nodes need the same topics: change the settings".into());
            }
            BridgeChange::AddForward(filter) => self.setup.add_forward(filter)?,
            BridgeChange::DeleteForward(filter) => self.setup.forwards.retain(|other| other != filter),
            BridgeChange::AddSubscription(added) => self.setup.add_subscription(&added.topic, added.qos)?,
            BridgeChange::DeleteSubscription(filter) => _ = self.setup.subscriptions.remove(filter),
        }
        match (change, &self.link) {
            (BridgeChange::Start | BridgeChange::Stop, _) => {}
            // The shared connection has a copy of the settings.
            (_, Some(Link::Shared(_))) => {
                self.stop().await;
                self.start().await?;
            }
            (BridgeChange::AddForward(_) | BridgeChange::DeleteForward(_), _) => self.replace_forwarder().await,
            (BridgeChange::AddSubscription(_) | BridgeChange::DeleteSubscription(_), Some(Link::Own(link))) => {
                link.subscribe(&self.setup.subscriptions);
                // The subscriptions decide which Response Topics it maps.
                self.replace_forwarder().await;
            }
            _ => {}
        }
        Ok(())
    }

    /// Starts a task that waits until a change has taken effect at the remote broker.
    pub fn confirm(&self, change: BridgeChange) -> Option<JoinHandle<Result<(), String>>> {
        match self.link.as_ref()? {
            Link::Own(own) => Some(own.wait_until_applied(change)),
            Link::Shared(shared) => {
                (change == BridgeChange::Start).then(|| self.services.delivery.spawn(shared.clone().start_by_command()))
            }
        }
    }

    pub fn status(&self) -> BridgeStatus {
        let ((status, error), active_node, echoes) = match &self.link {
            Some(Link::Own(own)) => {
                (own.state(), None, own.sink.inner.own_echoes.as_ref().and_then(|echoes| echoes.returns_own_messages()))
            }
            Some(Link::Shared(shared)) => {
                let holder = shared.holder();
                ((holder.state, holder.error), holder.node, None)
            }
            None => Default::default(),
        };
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
