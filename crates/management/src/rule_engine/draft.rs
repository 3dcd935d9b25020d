//! A change of several definitions, which is checked on a copy of the tables and then written at once.

use std::collections::{BTreeMap, BTreeSet};

use integration::definition::{Resource, Rule, SharedAction};
use serde_json::Value;

use super::records::{Definition, DefinitionTable, encode};
use super::store::Tables;

pub struct Draft {
    /// The definitions with the changes so far.
    pub tables: Tables,
    /// The records to write. `None` removes one.
    pub writes: BTreeMap<Vec<u8>, Option<Value>>,
    /// The changed rules that may leave buffers behind in the Raft log.
    pub rules_with_buffers: BTreeSet<String>,
    /// The other changed rules. An earlier version of one may have had such buffers.
    pub other_rules: BTreeSet<String>,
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
    pub fn new(tables: &Tables) -> Draft {
        let (writes, rules_with_buffers, other_rules) = Default::default();
        Draft { tables: tables.clone(), writes, rules_with_buffers, other_rules }
    }

    /// Adds or replaces a definition.
    ///
    /// # Errors
    /// The definition exceeds a limit.
    pub fn put<T: InTables>(&mut self, definition: T) -> Result<(), String> {
        let id = definition.id().to_owned();
        let record = encode(&definition, T::table(&mut self.tables).count_except(&id))?;
        self.record_change::<T>(&id, Some(record));
        T::table(&mut self.tables).by_id.insert(id, definition);
        Ok(())
    }

    pub fn remove<T: InTables>(&mut self, id: &str) {
        if T::table(&mut self.tables).by_id.contains_key(id) {
            self.record_change::<T>(id, None);
            T::table(&mut self.tables).by_id.remove(id);
        }
    }

    /// Adds or replaces an expanded rule, and the shared actions whose values it changes.
    pub fn put_rule_with_its_actions(&mut self, rule: Rule) -> Result<(), String> {
        for action in rule.all_actions().filter(|action| !action.is_reference()) {
            let Some(id) = action.shared_id() else { continue };
            let earlier = self.tables.shared_actions.by_id.get(id);
            let new =
                SharedAction { id: id.to_owned(), created_at: platform::Clock::epoch().0, ..SharedAction::default() };
            let shared = earlier.cloned().unwrap_or(new).with_values_of(action);
            if earlier != Some(&shared) {
                self.put(shared)?;
            }
        }
        self.put(rule)
    }

    fn record_change<T: Definition>(&mut self, id: &str, record: Option<Value>) {
        let rule = self.tables.rules.by_id.get(id).filter(|_| T::KIND == Rule::KIND);
        if rule.is_some_and(|rule| rule.all_actions().any(|action| action.params.is_at_least_once())) {
            self.rules_with_buffers.insert(id.to_owned());
        } else if rule.is_some() {
            self.other_rules.insert(id.to_owned());
        }
        self.writes.insert(T::KIND.key(id), record);
    }
}
