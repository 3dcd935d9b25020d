//! Keeps the rule engine of this node in sync with the replicated rules and resources.

use std::sync::Arc;

use integration::definition::{Resource, Rule};
use integration::engine::Engine;
use node::Node;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::records::{Definition, DefinitionTable, encode};
use crate::access::records;
use crate::rest::refusal::{Refusal, Result};

#[derive(Clone)]
pub struct RuleStore {
    node: Arc<Node>,
    engine: Arc<Engine>,
    tables: Arc<Mutex<Tables>>,
}

/// The rules and resources that the engine has.
#[derive(Default)]
pub struct Tables {
    pub rules: DefinitionTable<Rule>,
    pub resources: DefinitionTable<Resource>,
}

impl RuleStore {
    pub fn new(node: Arc<Node>, engine: Arc<Engine>) -> RuleStore {
        RuleStore { node, engine, tables: Arc::default() }
    }

    /// Applies the latest records, and returns the locked tables. A change holds the lock from its checks until it is
    /// written. The lock must not be held during a query to other nodes, because they need their own locks to reply.
    pub async fn lock(&self) -> Result<OwnedMutexGuard<Tables>> {
        let RuleStore { node, engine, tables } = self.clone();
        let mut tables = tables.lock_owned().await;
        // The spawned task continues if the request is cancelled, so that no change is applied only in part.
        let applied = tokio::spawn(async move {
            let [rules, resources] = node.records_of_kinds([Rule::KIND, Resource::KIND]);
            if tables.rules.update(rules) | tables.resources.update(resources) {
                engine.apply(tables.rules.all(), tables.resources.all()).await;
            }
            tables
        });
        applied.await.map_err(|_| Refusal::stopping())
    }

    /// Applies the latest rules and resources, and waits until the shards use them.
    pub async fn apply(&self) {
        drop(self.lock().await);
    }

    /// Makes the rule engine reread the settings and the on/off state of its plugin.
    pub async fn apply_settings(&self) {
        if let Ok(tables) = self.lock().await {
            self.engine.apply(tables.rules.all(), tables.resources.all()).await;
        }
    }

    /// Applies each change of rules and resources. Runs until the future is dropped.
    pub async fn run_apply_loop(self) {
        let has_changed = self.node.watch_records(&[Rule::KIND, Resource::KIND]);
        loop {
            self.apply().await;
            has_changed.notified().await;
        }
    }

    /// Writes a rule or a resource in the whole cluster.
    pub async fn write<T: Definition>(&self, table: &DefinitionTable<T>, definition: &T) -> Result<()> {
        let record = encode(definition, table.count_except(definition.id())).map_err(Refusal::bad_arguments)?;
        records::write(&self.node, vec![(T::KIND.key(definition.id()), Some(record))]).await
    }

    /// Removes a rule or a resource in the whole cluster, if it exists.
    pub async fn remove<T: Definition>(&self, table: &DefinitionTable<T>, id: &str) -> Result<bool> {
        records::remove(&self.node, table.by_id.contains_key(id), T::KIND.key(id)).await
    }
}
