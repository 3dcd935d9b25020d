//! Keeps the rule engine of this node in sync with the replicated rules and resources.

use std::sync::Arc;

use integration::definition::{Resource, Rule, SharedAction};
use integration::engine::Engine;
use node::{Node, RecordKind, RecordMap};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::records::{Definition, DefinitionTable, encode};
use crate::access::records;
use crate::refusal::{Refusal, Result};

#[derive(Clone)]
pub struct RuleStore {
    node: Arc<Node>,
    engine: Arc<Engine>,
    tables: Arc<Mutex<Tables>>,
}

pub const KINDS: [RecordKind; 3] = [Rule::KIND, Resource::KIND, SharedAction::KIND];

/// The definitions that the engine has, in their expanded form. See [`integration::sharing`].
#[derive(Clone, Default)]
pub struct Tables {
    pub rules: DefinitionTable<Rule>,
    pub resources: DefinitionTable<Resource>,
    pub shared_actions: DefinitionTable<SharedAction>,
}

impl Tables {
    /// Decodes the records of [`KINDS`] that have changed. Returns true if there are any.
    pub fn update(&mut self, [rules, resources, shared_actions]: [RecordMap; 3]) -> bool {
        let has_changed =
            self.rules.update(rules) | self.resources.update(resources) | self.shared_actions.update(shared_actions);
        if has_changed {
            self.expand_all();
        }
        has_changed
    }

    /// Renews the copies that rules and sources have of other definitions.
    pub fn expand_all(&mut self) {
        for rule in self.rules.by_id.values_mut() {
            rule.collapse();
            rule.expand(|id| self.shared_actions.by_id.get(id));
        }
        let sources: Vec<_> = self.resources.by_id.values().filter(|it| it.connection().is_some()).cloned().collect();
        for mut source in sources {
            self.expand_resource(&mut source);
            self.resources.by_id.insert(source.id.clone(), source);
        }
    }

    pub fn expand_rule(&self, rule: &mut Rule) {
        rule.expand(|id| self.shared_actions.by_id.get(id));
    }

    pub fn expand_resource(&self, resource: &mut Resource) {
        resource.expand(self.connection_of(resource));
    }

    pub fn connection_of(&self, source: &Resource) -> Option<&Resource> {
        self.resources.by_id.get(source.connection()?)
    }

    /// Gives the definitions to the engine, together with the rules that actions and sources imply.
    async fn apply_to(&self, engine: &Engine) {
        let (mut rules, mut resources) = (self.rules.all(), self.resources.all());
        rules.extend(self.shared_actions.by_id.values().filter_map(SharedAction::implicit_rule));
        rules.extend(resources.iter().filter_map(Resource::implicit_rule));
        for resource in &mut resources {
            resource.disabled |= self.connection_of(resource).is_some_and(|connection| connection.disabled);
        }
        engine.apply(rules, resources).await;
    }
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
        let applied = platform::task::spawn(async move {
            if tables.update(node.records_of_kinds(KINDS)) {
                tables.apply_to(&engine).await;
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
            tables.apply_to(&self.engine).await;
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
