//! The one writer of rules, resources and shared actions: a batch of changes that is checked first, and then written at once.

use std::collections::BTreeMap;
use std::path::PathBuf;

use integration::definition::{Action, Resource, Rule, SharedAction};
use integration::engine::{DropLimits, SQL_BUFFER};
use integration::environment::Environment;
use platform::Clock;
use serde_json::Value;
use tokio::sync::OwnedMutexGuard;

use super::records::{Definition, DefinitionTable, encode, to_record};
use super::risk::{AtRisk, Threat};
use super::store::RuleStore;
use super::tables::{Retired, Tables, buffer_name};

/// The way by which definitions come in. [`super::check`] has the few points in which the ways differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    ApiV4,
    ApiV5,
    Manifest,
    RulesFile,
    /// The configuration of EMQX 5, which may have definitions that can never run here.
    FilesOfEmqx5,
    /// An export, or the database of EMQ X 4.4. Its definitions have run before, so they need only be able to run.
    Import,
}

/// The facts that a check can use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Knowledge {
    Cluster,
    /// The stored definitions, their secrets and the files of the nodes are unknown.
    FilesOnly,
}

pub struct Draft {
    pub before: Tables,
    /// The definitions with the changes so far.
    pub tables: Tables,
    /// The records to write. `None` removes one.
    pub writes: BTreeMap<Vec<u8>, Option<Value>>,
    pub environment: Environment,
    pub(super) origin: Origin,
    pub(super) knowledge: Knowledge,
    /// The base directory for relative paths. It is empty in a node, which runs there.
    pub(super) root: PathBuf,
    /// The last creation time that was given out.
    now: u64,
    lock: Option<OwnedMutexGuard<Tables>>,
}

/// A definition with its place in [`Tables`].
pub trait InTables: Definition {
    fn table(tables: &mut Tables) -> &mut DefinitionTable<Self>;
}

impl InTables for Rule {
    fn table(tables: &mut Tables) -> &mut DefinitionTable<Rule> {
        &mut tables.rules
    }
}

impl InTables for Resource {
    fn table(tables: &mut Tables) -> &mut DefinitionTable<Resource> {
        &mut tables.resources
    }
}

impl InTables for SharedAction {
    fn table(tables: &mut Tables) -> &mut DefinitionTable<SharedAction> {
        &mut tables.shared_actions
    }
}

impl Draft {
    /// Begins a change of the cluster. No other change begins on this node until [`Draft::unlock`].
    pub async fn begin(store: &RuleStore, origin: Origin) -> crate::Result<Draft> {
        let lock = store.lock().await?;
        let draft = Draft::new(&lock, store.engine.environment(), origin);
        Ok(Draft { lock: Some(lock), ..draft })
    }

    pub fn new(tables: &Tables, environment: Environment, origin: Origin) -> Draft {
        let (before, now) = (tables.unchanged(), Clock::epoch().0.saturating_sub(1).max(tables.latest_time));
        let (tables, knowledge, (writes, root, lock)) = (before.clone(), Knowledge::Cluster, Default::default());
        Draft { before, tables, writes, environment, origin, knowledge, root, now, lock }
    }

    /// Runs checks on a draft that begins empty and is never written.
    pub fn without_cluster<T>(node: &str, origin: Origin, check: impl FnOnce(&mut Draft) -> T) -> T {
        let scratch =
            std::env::temp_dir().join(format!("emqx-check-{:x}", u128::from_ne_bytes(platform::random::bytes())));
        let draft = Draft::new(&Tables::default(), Environment::new(node, &scratch), origin);
        let found = check(&mut Draft { knowledge: Knowledge::FilesOnly, ..draft });
        drop(std::fs::remove_dir_all(scratch));
        found
    }

    pub fn unlock(&mut self) {
        self.lock = None;
    }

    /// Gives a definition without a creation time that of its earlier form, or a new one. Rules run in the order of these times.
    pub(super) fn complete_time(&mut self, time: &mut u64, earlier: Option<u64>) {
        if *time == 0 {
            self.now += u64::from(earlier.is_none());
            *time = earlier.unwrap_or(self.now);
        }
    }

    /// Adds or replaces a definition, and checks only its limits.
    pub fn put<T: InTables>(&mut self, definition: T) -> Result<(), String> {
        let (id, table) = (definition.id().to_owned(), T::table(&mut self.tables));
        self.writes.insert(T::KIND.key(&id), Some(encode(&definition, table.count_except(&id))?));
        table.set(&id, Some(definition));
        Ok(())
    }

    pub fn remove<T: InTables>(&mut self, id: &str) {
        if T::table(&mut self.tables).by_id.contains_key(id) {
            self.writes.insert(T::KIND.key(id), None);
            T::table(&mut self.tables).set(id, None);
        }
    }

    /// Adds or replaces an expanded rule, and the shared actions whose values it changes.
    pub fn put_rule_with_its_actions(&mut self, rule: Rule) -> Result<(), String> {
        for action in rule.all_actions().filter(|action| !action.is_reference()) {
            let Some(id) = action.shared_id() else { continue };
            let earlier = self.tables.shared_actions.by_id.get(id);
            let new = SharedAction { id: id.to_owned(), created_at: self.now, ..SharedAction::default() };
            let shared = earlier.cloned().unwrap_or(new).with_values_of(action);
            if earlier != Some(&shared) {
                self.put(shared)?;
            }
        }
        self.put(rule)
    }

    /// Adds the records that keep the buffers of removed actions. Returns the buffers that the change could still harm.
    pub fn finish(&mut self) -> Vec<AtRisk> {
        let Draft { before, tables, .. } = &*self;
        let is_removed = |id: &str| before.resources.by_id.contains_key(id) && !tables.resources.by_id.contains_key(id);
        let mut at_risk = Vec::new();
        for (old, new) in tables.changed_rules(before) {
            at_risk.extend(new.iter().flat_map(|new| self.threats_to(&old, new, is_removed)));
        }
        // Nobody can allow the rules file a deletion, so those buffers go on with the last form of their resource.
        if !tables.resources.changed.is_empty() && !matches!(self.origin, Origin::RulesFile | Origin::FilesOfEmqx5) {
            for retired in before.retired().filter(|it| it.resource_id().is_some_and(is_removed)) {
                at_risk.extend(AtRisk::with_action(tables, retired));
            }
        }
        for retired in tables.retirements(before) {
            self.writes.insert(Retired::KIND.key(&retired.id), Some(to_record(&retired)));
            self.tables.retired.set(&retired.id.clone(), Some(retired));
        }
        at_risk
    }

    /// Returns the threats to the buffers that a rule keeps: lower limits, and the removal of a resource.
    fn threats_to(&self, old: &Rule, new: &Rule, is_removed: impl Fn(&str) -> bool) -> Vec<AtRisk> {
        let limits = |tables: &Tables, action: &Action| {
            action.resource().map(|id| DropLimits::of(action, tables.resources.by_id.get(id)))
        };
        let mut found = Vec::new();
        for earlier in old.all_actions() {
            let Some(action) = new.all_actions().find(|action| action.id == earlier.id) else { continue };
            let Some((was, is)) = limits(&self.before, earlier).zip(limits(&self.tables, action)) else { continue };
            let threats = [
                (is.bytes < was.bytes).then_some(Threat::Size(is.bytes)),
                (is.age < was.age).then_some(Threat::Age),
                action.resource().is_some_and(&is_removed).then_some(Threat::NoReceiver),
            ];
            let (name, is_replicated) = (buffer_name(old, action), earlier.params.is_at_least_once());
            found.extend(threats.into_iter().flatten().map(|threat| AtRisk {
                buffer: name.clone(),
                threat,
                is_replicated,
            }));
        }
        let letter_bytes =
            |tables, rule: &Rule| rule.all_actions().filter_map(|it| Some(limits(tables, it)?.letter_bytes)).max();
        if let Some(bytes) =
            letter_bytes(&self.tables, new).filter(|bytes| Some(*bytes) < letter_bytes(&self.before, old))
        {
            let buffer = format!("{SQL_BUFFER}{}", old.id);
            found.push(AtRisk { buffer, threat: Threat::LetterSize(bytes), is_replicated: true });
        }
        found
    }
}
