//! Keeps the rule engine of this node in sync with the replicated rules and resources.

use std::sync::Arc;

use integration::engine::Engine;
use node::Node;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};

use super::records::{Definition, to_record};
use super::tables::{KINDS, Retired, Tables};
use crate::refusal::{Refusal, Result};

#[derive(Clone)]
pub struct RuleStore {
    node: Arc<Node>,
    pub(super) engine: Arc<Engine>,
    tables: Arc<Mutex<Tables>>,
    /// Notified when the rules file has to be read again.
    pub(super) file_is_due: Arc<Notify>,
}

impl RuleStore {
    pub fn new(node: Arc<Node>, engine: Arc<Engine>) -> RuleStore {
        let file_is_due = node.notify_on_events(|event| matches!(event, node::NodeEvent::LeftCluster));
        RuleStore { node, engine, tables: Arc::default(), file_is_due }
    }

    /// Applies the latest records, and returns the locked tables. A change holds the lock from its checks until it is
    /// written. The lock must not be held during a query to other nodes, because they need their own locks to reply.
    pub async fn lock(&self) -> Result<OwnedMutexGuard<Tables>> {
        let (store, mut tables) = (self.clone(), self.tables.clone().lock_owned().await);
        // The spawned task continues if the request is cancelled, so that no change is applied only in part.
        let applied = platform::task::spawn(async move {
            store.update(&mut tables).await;
            tables
        });
        applied.await.map_err(|_| Refusal::stopping())
    }

    async fn update(&self, tables: &mut Tables) {
        let before = tables.clone();
        if !tables.update(self.node.records_of_kinds(KINDS)) {
            return;
        }
        // A removal may come without the entries that keep its buffers: from a node of 0.6, or before them.
        let missing = if self.engine.has_changed_cluster() { Vec::new() } else { tables.retirements(&before) };
        if !missing.is_empty() {
            let write = |it: &Retired| (Retired::KIND.key(&it.id), Some(to_record(it).to_string().into_bytes()));
            self.node.write_records_low_priority(missing.iter().map(write).collect()).await;
            tables.retired.update(self.node.records(Retired::KIND).all());
        }
        // A new rule takes over the buffers of a removed one with its id, but not the counters.
        let new = tables.rules.changed.iter().filter(|id| !before.rules.by_id.contains_key(*id));
        new.for_each(|id| self.engine.reset_metrics(id));
        *tables = tables.unchanged();
        self.run(tables).await;
    }

    async fn run(&self, tables: &Tables) {
        let (rules, resources) = tables.for_engine();
        self.engine.apply(rules, resources).await;
    }

    /// Applies the latest rules and resources, and waits until the shards use them.
    pub async fn apply(&self) {
        drop(self.lock().await);
    }

    /// Makes the rule engine reread the settings and the on/off state of its plugin.
    pub async fn apply_settings(&self) {
        if let Ok(tables) = self.lock().await {
            self.run(&tables).await;
        }
    }

    /// Applies each change of rules and resources. Runs until the future is dropped.
    pub async fn run_apply_loop(self) {
        let has_changed = self.node.watch_records(&KINDS);
        loop {
            self.apply().await;
            has_changed.notified().await;
        }
    }
}
