//! The decoded definitions of a cluster, and the removed actions whose buffers still send (decisions/rules.md#removed-rules).

use std::collections::BTreeMap;

use integration::defaults::HasParams;
use integration::definition::{Action, Resource, Rule, SharedAction};
use integration::engine::SQL_BUFFER;
use integration::form::{Field, Params, STRICT};
use node::{RecordKind, RecordMap};
use serde::{Deserialize, Serialize};

use super::records::{Definition, DefinitionTable};

pub const KINDS: [RecordKind; 4] = [Rule::KIND, Resource::KIND, SharedAction::KIND, Retired::KIND];

/// The definitions in their expanded form. See [`integration::sharing`]. A clone shares all entries, and copies none.
#[derive(Clone, Default)]
pub struct Tables {
    pub rules: DefinitionTable<Rule>,
    pub resources: DefinitionTable<Resource>,
    pub shared_actions: DefinitionTable<SharedAction>,
    /// An entry has no effect while a rule has its action again. See [`Tables::retired`].
    pub(super) retired: DefinitionTable<Retired>,
    /// The creation time of the newest rule, unless that lies in the future.
    pub(super) latest_time: u64,
}

/// A removed action. It takes no new records, and lasts until its buffer has neither records nor dead letters.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Retired {
    /// The name of its buffer.
    pub id: String,
    /// Its rule, with no other action.
    pub rule: Rule,
    /// The last form of its resource, once that is removed too.
    pub resource: Option<Resource>,
}

impl Definition for Retired {
    const KIND: RecordKind = RecordKind("retired1");

    fn id(&self) -> &str {
        &self.id
    }
}

impl HasParams for Retired {
    fn for_each_params(&mut self, change: &mut dyn FnMut(&mut Params, &[Field])) {
        self.rule.for_each_params(change);
        self.resource.iter_mut().for_each(|resource| resource.for_each_params(change));
    }
}

impl Retired {
    fn new(rule: &Rule, action: &Action) -> Retired {
        let mut own = Action { fallbacks: Vec::new(), ..action.clone() };
        own.params.0.shift_remove(integration::catalog::SHARED_ID);
        // The fallbacks would have got the expired records.
        own.params.0.retain(|name, _| name != "request_ttl" || action.fallbacks.is_empty());
        let id = buffer_name(rule, action);
        Retired { id, rule: Rule { enabled: false, actions: vec![own], ..rule.clone() }, resource: None }
    }

    pub fn resource_id(&self) -> Option<&str> {
        self.rule.actions.first()?.resource()
    }
}

pub fn buffer_name(rule: &Rule, action: &Action) -> String {
    format!("{}/{}", rule.id, action.id)
}

/// The actions that can have a buffer. That of `republish` has only dead letters.
fn buffered_actions(rule: &Rule) -> impl Iterator<Item = &Action> {
    rule.all_actions().filter(|action| action.resource().is_some() || action.name == "republish")
}

impl Tables {
    /// Decodes the records of [`KINDS`] that have changed. Returns true if there are any.
    pub fn update(&mut self, [rules, resources, shared_actions, retired]: [RecordMap; 4]) -> bool {
        let has_changed = self.rules.update(rules)
            | self.resources.update(resources)
            | self.shared_actions.update(shared_actions)
            | self.retired.update(retired);
        if has_changed {
            self.expand_all();
            let (now, times) = (platform::Clock::epoch().0, self.rules.by_id.values().map(|rule| rule.created_at));
            self.latest_time = times.filter(|time| *time < now + 1_000).max().unwrap_or(0);
        }
        has_changed
    }

    /// Returns the same definitions, of which none counts as changed.
    pub fn unchanged(&self) -> Tables {
        Tables {
            rules: self.rules.unchanged(),
            resources: self.resources.unchanged(),
            shared_actions: self.shared_actions.unchanged(),
            retired: self.retired.unchanged(),
            latest_time: self.latest_time,
        }
    }

    /// Renews the copies that rules and sources have of other definitions.
    fn expand_all(&mut self) {
        let sharing = self.rules.by_id.values().filter(|rule| rule.all_actions().any(|it| it.shared_id().is_some()));
        for rule in Vec::from_iter(sharing.map(|rule| self.renewed(rule))) {
            self.rules.by_id.insert_mut(rule.id.clone(), rule);
        }
        for mut source in Vec::from_iter(self.resources.by_id.values().filter(|it| it.connection().is_some()).cloned())
        {
            self.expand_resource(&mut source);
            self.resources.by_id.insert_mut(source.id.clone(), source);
        }
    }

    fn renewed(&self, rule: &Rule) -> Rule {
        let mut rule = rule.clone();
        rule.collapse();
        self.expand_rule(&mut rule);
        rule
    }

    pub fn expand_rule(&self, rule: &mut Rule) {
        rule.expand(|id| self.shared_actions.by_id.get(id));
    }

    pub fn expand_resource(&self, resource: &mut Resource) {
        resource.expand(self.connection_of(resource));
    }

    fn connection_of(&self, source: &Resource) -> Option<&Resource> {
        self.resources.by_id.get(source.connection()?)
    }

    /// Returns a stored rule, or one that a shared action implies.
    fn running_rule(&self, id: &str) -> Option<Rule> {
        let implied = || self.shared_actions.by_id.get(id.strip_prefix("implicit:")?)?.implicit_rule();
        self.rules.by_id.get(id).map(|rule| self.renewed(rule)).or_else(implied)
    }

    /// Returns the ids of the rules, sources and shared actions that name a resource.
    pub fn users_of(&self, id: &str) -> impl Iterator<Item = &String> {
        let uses_it = move |rule: &&Rule| self.renewed(rule).all_actions().any(|it| it.resource() == Some(id));
        let sources = self.resources.by_id.values().filter(move |it| it.connection() == Some(id)).map(|it| &it.id);
        let actions = self.shared_actions.by_id.values().filter(move |it| it.resource() == id).map(|it| &it.id);
        self.rules.by_id.values().filter(uses_it).map(|it| &it.id).chain(sources).chain(actions)
    }

    /// Returns the earlier and the present form of each rule that the changes since `before` concern. New rules are left out.
    pub(super) fn changed_rules(&self, before: &Tables) -> Vec<(Rule, Option<Rule>)> {
        let (rules, resources, shared) = (&self.rules.changed, &self.resources.changed, &self.shared_actions.changed);
        let mut earlier = Vec::from_iter(rules.iter().filter_map(|id| before.rules.by_id.get(id).cloned()));
        if !resources.is_empty() || !shared.is_empty() {
            let names_changed = |action: &Action| {
                action.shared_id().is_some_and(|id| shared.contains(id))
                    || action.resource().is_some_and(|id| resources.contains(id))
            };
            let depends = |rule: &Rule| !rules.contains(&rule.id) && rule.all_actions().any(names_changed);
            earlier.extend(before.rules.by_id.values().filter(|rule| depends(rule)).cloned());
            earlier
                .extend(before.shared_actions.by_id.values().filter_map(SharedAction::implicit_rule).filter(depends));
        }
        earlier.into_iter().map(|old| (self.running_rule(&old.id), old)).map(|(new, old)| (old, new)).collect()
    }

    /// Returns the entries that must be stored, so that the changes since `before` end no buffer.
    pub(super) fn retirements(&self, before: &Tables) -> Vec<Retired> {
        let mut found = Vec::new();
        for (old, new) in self.changed_rules(before) {
            let is_gone = |action: &&Action| new.iter().flat_map(buffered_actions).all(|kept| kept.id != action.id);
            found.extend(buffered_actions(&old).filter(is_gone).map(|action| Retired::new(&old, action)));
        }
        let is_stored = |new: &Retired| self.retired.by_id.get(&new.id).is_some_and(|stored| stored.rule == new.rule);
        found.retain(|new| !self.retired.changed.contains(&new.id) && !is_stored(new));
        let lost_resource = |retired: &Retired| {
            let old = before.resources.by_id.get(retired.resource_id()?)?;
            self.resources.by_id.get(&old.id).is_none_or(|new| new.type_name != old.type_name).then(|| old.clone())
        };
        if !self.resources.changed.is_empty() {
            let is_outdated = |it: &&Retired| {
                let is_later = |last: Resource| {
                    it.resource.as_ref().is_none_or(|old| old.type_name == last.type_name && *old != last)
                };
                lost_resource(it).is_some_and(is_later)
            };
            found.extend(self.retired().filter(is_outdated).cloned());
        }
        found.into_iter().map(|retired| Retired { resource: lost_resource(&retired), ..retired }).collect()
    }

    pub fn retired(&self) -> impl Iterator<Item = &Retired> {
        self.retired.by_id.keys().filter_map(|name| self.find_retired(name))
    }

    /// Returns the removed action that has this buffer.
    pub fn find_retired(&self, name: &str) -> Option<&Retired> {
        let is_back = |rule: Rule| buffered_actions(&rule).any(|action| buffer_name(&rule, action) == name);
        self.retired.by_id.get(name).filter(|retired| !self.running_rule(&retired.rule.id).is_some_and(is_back))
    }

    /// Warns of the buffers of removed actions that a new resource takes over by its id.
    pub fn takeover_warnings(&self, new: &Resource) -> Vec<String> {
        let is_taken = |it: &&Retired| {
            it.resource_id() == Some(&new.id) && it.resource.as_ref().is_none_or(|old| old.type_name == new.type_name)
        };
        let taken = self.retired().take_while(|_| !self.resources.by_id.contains_key(&new.id)).filter(is_taken);
        taken.map(|it| format!("the waiting records of the removed action {} now go to this resource", it.id)).collect()
    }

    /// Returns the buffers that end with a removed action. A rule has `sql:RULE` only while it has an action with a resource.
    pub fn buffers_of(&self, retired: &Retired) -> Vec<String> {
        let sends = |rule: &Rule| rule.all_actions().any(|action| action.resource().is_some());
        let is_last = sends(&retired.rule) && !self.running_rule(&retired.rule.id).is_some_and(|rule| sends(&rule));
        [retired.id.clone()].into_iter().chain(is_last.then(|| format!("{SQL_BUFFER}{}", retired.rule.id))).collect()
    }

    /// Returns all that the engine runs: also the rules that actions and sources imply, and the removed actions, switched off.
    pub(super) fn for_engine(&self) -> (Vec<Rule>, Vec<Resource>) {
        let of_actions = self.shared_actions.by_id.values().filter_map(SharedAction::implicit_rule);
        let implied = of_actions.chain(self.resources.by_id.values().filter_map(Resource::implicit_rule));
        let mut rules = BTreeMap::from_iter(self.rules.all().into_iter().chain(implied).map(|it| (it.id.clone(), it)));
        let mut resources = BTreeMap::from_iter(self.resources.all().into_iter().map(|it| (it.id.clone(), it)));
        for resource in resources.values_mut() {
            resource.disabled |= self.connection_of(resource).is_some_and(|connection| connection.disabled);
        }
        for Retired { rule: mut former, resource, .. } in self.retired().cloned() {
            let Some(mut action) = former.actions.pop() else { continue };
            let is_back = |old: &Resource| resources.get(&old.id).is_some_and(|new| new.type_name == old.type_name);
            if let Some(old) = resource.filter(|old| !is_back(old)) {
                let id = format!("removed:{}", old.id);
                action.params.0.insert("$resource".into(), id.clone().into());
                resources.insert(id.clone(), Resource { id, ..old });
            }
            let rule = rules.entry(former.id.clone()).or_insert(former);
            if rule.enabled {
                action.params.0.insert("enabled".into(), false.into());
                // The action must not change the texts that the statement gives to the other actions.
                action.params.0.retain(|name, _| name != STRICT.name || !rule.is_strict());
            }
            rule.actions.push(action);
        }
        (rules.into_values().collect(), resources.into_values().collect())
    }
}
