//! The handle of a running node: the one way in which features reach it (ADR 0037).

mod publish;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::Settings;
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::alarms::problems::Problems;
use crate::control::message::{ControlCommand, ControlHandle};
use crate::drop_alarms::NodeDrops;
use crate::listeners::Listeners;
use crate::settings::LiveSettings;
use crate::shard::Shared;
use crate::shard::message::{Reply, ShardCommand, ShardHandle, home};
use crate::status::ClusterStatus;

pub use publish::{Busy, Publisher, Receipt};

/// The part of its life that a node is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The listeners are not open yet.
    Starting,
    Running,
    Stopping,
}

/// A running node, for any thread.
pub struct Node {
    /// `Name@Host`.
    pub name: String,
    pub control: ControlHandle,
    pub shards: Vec<ShardHandle>,
    pub listeners: Arc<Listeners>,
    /// The stores and gauges that all threads share.
    pub shared: Arc<Shared>,
    pub drops: Arc<NodeDrops>,
    pub problems: Problems,
    phase: RwLock<Phase>,
    settings: watch::Sender<Arc<Settings>>,
    /// Number of publishers so far.
    publishers: AtomicUsize,
}

impl Node {
    pub fn new(
        settings: &Settings,
        shared: Arc<Shared>,
        shards: Vec<ShardHandle>,
        listeners: Arc<Listeners>,
        problems: Problems,
    ) -> Node {
        Node {
            name: settings.node.name.clone(),
            control: shared.control.clone(),
            shards,
            listeners,
            shared,
            drops: Arc::default(),
            problems,
            publishers: AtomicUsize::new(0),
            phase: RwLock::new(Phase::Starting),
            settings: watch::Sender::new(Arc::new(settings.clone())),
        }
    }

    /// The settings of the start, with the changes of plugins since.
    pub fn settings(&self) -> Arc<Settings> {
        self.settings.borrow().clone()
    }

    pub fn live_settings(&self) -> LiveSettings {
        self.settings.subscribe()
    }

    pub fn replace_settings(&self, settings: Arc<Settings>) {
        self.settings.send_replace(settings);
    }

    pub fn phase(&self) -> Phase {
        *self.phase.read()
    }

    pub fn set_phase(&self, phase: Phase) {
        *self.phase.write() = phase;
    }

    pub async fn status(&self) -> ClusterStatus {
        self.control.ask(ControlCommand::Status).await.unwrap_or_default()
    }

    pub async fn uptime(&self) -> Duration {
        self.control.ask(ControlCommand::Uptime).await.unwrap_or_default()
    }

    /// Returns a new publisher. Publishers take the shards in turn, and shard 0 last, because it also drives the replica.
    pub fn publisher(&self) -> Publisher {
        let number = self.publishers.fetch_add(1, Ordering::Relaxed) + 1;
        Publisher { shard: self.shards[number % self.shards.len()].clone() }
    }

    /// Returns the publisher for messages about a client: that of its home shard.
    pub fn publisher_about(&self, client: &str) -> Publisher {
        Publisher { shard: self.shards[home(client, self.shards.len())].clone() }
    }

    /// Queries the home shard of a client id. `None` if the shard is stopping.
    pub async fn ask_home<T>(
        &self,
        client: &str,
        command: impl FnOnce(Reply<T>) -> ShardCommand,
    ) -> Option<T> {
        self.shards[home(client, self.shards.len())].ask(command).await.ok()
    }

    /// Changes a session where it is: on its home shard, or on shard 0 if it is replicated and has no connection.
    pub async fn change_session(&self, client: &str, command: impl Fn(Reply<bool>) -> ShardCommand) -> bool {
        self.ask_home(client, &command).await == Some(true) || self.shards[0].ask(command).await == Ok(true)
    }

    /// Queries all shards at once.
    pub async fn ask_all<T>(&self, command: impl Fn(Reply<T>) -> ShardCommand) -> Vec<T> {
        let asked: Vec<_> = self.shards.iter().map(|shard| shard.ask(&command)).collect();
        let mut all = Vec::new();
        for answer in asked {
            all.extend(answer.await.ok());
        }
        all
    }
}
