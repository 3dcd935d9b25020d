//! Turns the definitions of `rule_engine.definitions` into records (ADR 0085).
//!
//! A node acts only on the definitions that have changed since it last read the setting. So a change by the API lasts, and
//! nodes with older or fewer files undo nothing. Two kinds of records hold digests for that: `declared` has the definition that
//! was last taken over, and `declared_by` all that a node has last read.

mod alarm;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use config::Settings;
use integration::catalog;
use integration::defaults::HasParams;
use integration::definition::{Action, Resource, Rule, SharedAction};
use integration::engine::{check_resource, check_rule, check_shared_action};
use integration::environment::Environment;
use integration::sharing::Definitions;
use integration::warnings::{refuse_resource_mistakes, refuse_rule_mistakes};
use node::{Node, NodeEvent, RecordKind, RecordMap};
use platform::Clock;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::draft::{Draft, InTables};
use super::export::{read_resource, read_rule, read_shared_actions};
use super::import::assign_ids;
use super::records::Definition;
use super::store::{KINDS, Tables};
use crate::Admin;

const TAKEN: RecordKind = RecordKind("declared");
const READ_BY: RecordKind = RecordKind("declared_by");

/// The digests of definitions, each under `KIND/ID`.
type Digests = BTreeMap<String, String>;

/// The content of the setting.
#[derive(Default)]
struct Declaration {
    definitions: Definitions,
    /// The problems that the author of the text has found already. `None` if it has not looked.
    problems: Option<Vec<String>>,
    /// True for a file without any text, which an editor or a full disk may have left.
    is_blank: bool,
}

/// Applies the setting after each change, and when the node has left its cluster. Runs until the future is dropped.
pub async fn run(admin: Arc<Admin>) {
    let is_alone = admin.node.notify_on_events(|event| matches!(event, NodeEvent::LeftCluster));
    // The start applies the first value itself, once the node has the records of its peers.
    let (is_first, admin) = (Cell::new(true), &*admin);
    let after_change = |_| {
        let is_first = is_first.replace(false);
        async move {
            if !is_first {
                apply(admin).await;
            }
        }
    };
    let after_leaving = async {
        loop {
            is_alone.notified().await;
            apply(admin).await;
        }
    };
    tokio::select! {
        () = admin.node.clone().run_with_settings(|settings| settings.rule_engine.definitions.clone(), after_change) => {}
        () = after_leaving => {}
    }
}

/// Writes the definitions that have changed in the setting, and returns when the rule engine of this node uses them.
pub async fn apply(admin: &Admin) {
    let node = &admin.node;
    let declaration = match Declaration::parse(node.settings().rule_engine.definitions.reveal()) {
        Ok(declaration) => declaration,
        Err(why) => return alarm::report(node, &[format!("rule_engine.definitions: {why}")]),
    };
    let members = members(node).await;
    let Ok(tables) = admin.rules.lock().await else { return };
    let mut draft = Draft::new(&tables);
    let history = History::new(node.name(), &members, node.records_of_kinds([TAKEN, READ_BY]));
    let problems = declaration.add_changes(&history, &mut draft, &admin.integration.engine.environment()).problems;
    alarm::report(node, &problems);
    if draft.writes.is_empty() {
        return;
    }
    // These writes lose against those of an operator that this node has not got yet, and do not make a new node count as used.
    let bytes = |value: Value| value.to_string().into_bytes();
    node.write_records_low_priority(draft.writes.into_iter().map(|(key, value)| (key, value.map(bytes))).collect())
        .await;
    drop(tables);
    admin.rules.apply().await;
    for rule in draft.rules_with_buffers {
        if let Err(refusal) = crate::rule_engine::rollout::delete_removed_action_buffers(admin, &rule).await {
            tracing::warn!(rule, why = refusal.message, "the buffers of a changed rule remain");
        }
    }
}

async fn members(node: &Node) -> Vec<String> {
    let status = node.cluster_status().await;
    [status.running_nodes, status.stopped_nodes].concat()
}

/// Checks new settings before they replace the running ones. Returns the definitions that they would add, change or remove.
///
/// # Errors
/// The problems of those definitions.
pub async fn check_change(admin: &Admin, settings: &Settings) -> Result<Vec<String>, Vec<String>> {
    let (node, located) = (&admin.node, |why| vec![format!("rule_engine.definitions: {why}")]);
    let declaration = Declaration::parse(settings.rule_engine.definitions.reveal()).map_err(located)?;
    let history = History::new(node.name(), &members(node).await, node.records_of_kinds([TAKEN, READ_BY]));
    let mut tables = Tables::default();
    tables.update(node.records_of_kinds(KINDS));
    let Findings { changed, refused, .. } =
        declaration.add_changes(&history, &mut Draft::new(&tables), &admin.integration.engine.environment());
    if refused.is_empty() { Ok(changed) } else { Err(refused.into_iter().flat_map(located).collect()) }
}

/// Returns the problems of the definitions in the settings of a node that may not run. An action whose resource is not among them is
/// left out, as the API may have created that.
pub fn check_definitions(settings: &Settings) -> Vec<String> {
    let located = |why| format!("rule_engine.definitions: {why}");
    let mut declaration = match Declaration::parse(settings.rule_engine.definitions.reveal()) {
        // The translation of EMQX 5 has its own report.
        Ok(Declaration { problems: Some(_), .. }) => return Vec::new(),
        Ok(declaration) => declaration,
        Err(why) => return vec![located(why)],
    };
    let Definitions { resources, rules, .. } = &mut declaration.definitions;
    let is_known = |action: &Action| {
        let resource = json!(action.params)["$resource"].as_str().map(str::to_owned);
        !action.is_reference() && resource.is_none_or(|id| resources.iter().any(|it| it.id == id))
    };
    for rule in rules {
        rule.actions.retain(is_known);
        rule.actions.iter_mut().for_each(|action| action.fallbacks.retain(is_known));
    }
    let scratch = std::env::temp_dir().join(format!("emqx-check-{:x}", u128::from_ne_bytes(platform::random::bytes())));
    let (name, mut draft) = (&settings.node.name, Draft::new(&Tables::default()));
    let found = declaration.add_changes(
        &History::new(name, &[], Default::default()),
        &mut draft,
        &Environment::new(name, &scratch),
    );
    drop(std::fs::remove_dir_all(scratch));
    found.problems.into_iter().map(located).collect()
}

/// The result of one reading of the setting.
struct Findings {
    problems: Vec<String>,
    /// The keys of the new, changed and removed definitions, and the problems among them for which a reload fails.
    changed: Vec<String>,
    refused: Vec<String>,
}

/// The digests that the cluster has stored.
struct History<'a> {
    node: &'a str,
    taken: Digests,
    /// The definitions that this node has last read.
    read: Option<Digests>,
    /// The nodes that have a record, and are no members.
    former_nodes: Vec<String>,
}

impl<'a> History<'a> {
    fn new(node: &'a str, members: &[String], [taken, read_by]: [RecordMap; 2]) -> History<'a> {
        let decode = |record: &[u8]| serde_json::from_slice::<Value>(record).ok().filter(|it| it["format"] == 1);
        let digests =
            |name: &str| serde_json::from_value::<Digests>(decode(read_by.get(name)?)?["digests"].take()).ok();
        let is_former = |name: &String| name != node && !members.contains(name);
        let former_nodes: Vec<_> = read_by.keys().map(ToString::to_string).filter(is_former).collect();
        // A single node whose name has changed, such as a container with a new address, continues its own history.
        let of_former_name = || digests(former_nodes.first().filter(|_| members.len() <= 1)?);
        let digest = |(key, record): (&Arc<str>, &Arc<[u8]>)| {
            Some((key.to_string(), decode(record)?["digest"].as_str()?.to_owned()))
        };
        History {
            node,
            taken: taken.iter().filter_map(digest).collect(),
            read: digests(node).or_else(of_former_name),
            former_nodes,
        }
    }

    fn is_new(&self, key: &str, digest: &String) -> bool {
        self.read.as_ref().and_then(|read| read.get(key)) != Some(digest) && self.taken.get(key) != Some(digest)
    }
}

impl Declaration {
    fn parse(text: &str) -> Result<Declaration, String> {
        if text.trim().is_empty() {
            return Ok(Declaration { is_blank: !text.is_empty(), ..Declaration::default() });
        }
        let all: Value = text.parse().map_err(|why| format!("the text is no JSON: {why}"))?;
        if !all.is_object() || ["resources", "rules"].iter().any(|name| !all[name].is_array() && !all[name].is_null()) {
            return Err("the text must be an object with the arrays resources and rules".into());
        }
        for (name, field) in [("resources", "config"), ("rules", "rawsql")] {
            let is_misspelt = |(_, list): &(&String, &Value)| {
                all[name].is_null() && !list[0][field].is_null() && !list[0]["id"].is_null()
            };
            if let Some((other, _)) = all.as_object().into_iter().flatten().find(is_misspelt) {
                return Err(format!("the array {other:.40} must have the name {name}"));
            }
        }
        let rows = |name: &str| all[name].as_array().into_iter().flatten().zip(1..);
        let mut definitions = Definitions::default();
        for (row, number) in rows("resources") {
            let located = |why: String| format!("resource {number}: {why}");
            definitions.resources.push(read_resource(row, 0).map_err(located)?);
            definitions.shared_actions.extend(read_shared_actions(row).map_err(located)?);
        }
        for (row, number) in rows("rules") {
            definitions.rules.push(read_rule(row, 0).map_err(|why| format!("rule {number}: {why}"))?);
        }
        Ok(Declaration { definitions, problems: serde_json::from_value(all["problems"].clone()).ok(), is_blank: false })
    }

    /// Adds the new and removed definitions to a draft.
    fn add_changes(self, history: &History<'_>, draft: &mut Draft, environment: &Environment) -> Findings {
        let Definitions { resources, shared_actions, rules } = self.definitions;
        // An installation of EMQX 5 may have rules that can never run here. They must not stop each reload.
        let (is_strict, before) = (self.problems.is_none(), draft.tables.clone());
        let mut pass = Pass {
            history,
            draft,
            digests: Digests::new(),
            invalid: Vec::new(),
            unstored: Vec::new(),
            changed: Vec::new(),
            new_and_invalid: Vec::new(),
            now: Clock::epoch().0,
        };
        for resource in resources {
            pass.take(resource, |resource, draft, now| {
                let earlier = draft.tables.resources.by_id.get(&resource.id).map(|it| it.created_at);
                resource.created_at = creation_time(resource.created_at, earlier, now);
                draft.tables.expand_resource(resource);
                resource.config.check(catalog::resource_type(&resource.type_name)?.fields)?;
                let is_changed = before.resources.by_id.get(&resource.id).is_some_and(|it| it != resource);
                if is_strict {
                    refuse_resource_mistakes(resource, before.resources.by_id.get(&resource.id))?;
                }
                if is_strict && is_changed { check_resource(&mut resource.clone(), environment) } else { Ok(()) }
            });
        }
        for action in shared_actions {
            pass.take(action, |action, draft, now| {
                let earlier = draft.tables.shared_actions.by_id.get(&action.id).map(|it| it.created_at);
                action.created_at = creation_time(action.created_at, earlier, now);
                if !is_strict {
                    action.keep_former_texts();
                }
                let resource = draft.tables.resources.by_id.get(action.resource()).cloned();
                check_shared_action(action, resource.as_slice(), environment)
            });
        }
        let mut broken = Vec::new();
        for rule in rules {
            pass.take(rule, |rule, draft, now| {
                let earlier = draft.tables.rules.by_id.get(&rule.id);
                rule.created_at = creation_time(rule.created_at, earlier.map(|it| it.created_at), now);
                if !is_strict {
                    rule.keep_former_texts();
                }
                draft.tables.expand_rule(rule);
                assign_ids(rule, earlier);
                let resources = draft.tables.resources.used_by(rule);
                let statement = check_rule(rule, &resources, environment).map_err(|why| {
                    let has_run =
                        |it: &Rule| check_rule(&mut it.clone(), &before.resources.used_by(it), environment).is_ok();
                    broken.extend(
                        earlier.filter(|it| has_run(it)).map(|it| format!("{}/{}: {why}", Rule::KIND.0, it.id)),
                    );
                    why.to_string()
                })?;
                if is_strict {
                    refuse_rule_mistakes(rule, earlier, &resources, environment)?;
                }
                let mistake =
                    earlier.filter(|it| is_strict && *it != rule).and_then(|_| find_mistake(rule, statement.topics()));
                statement.missing_features().first().cloned().or(mistake).map_or(Ok(()), Err)
            });
        }
        broken.retain(|problem| !pass.unstored.iter().any(|known| known.starts_with(problem)));
        let mistakes =
            if is_strict { [std::mem::take(&mut pass.new_and_invalid), broken].concat() } else { Vec::new() };
        let has_mistake = !mistakes.is_empty() || (is_strict && !pass.unstored.is_empty());
        pass.finish(match (self.is_blank, has_mistake) {
            (true, _) => Some("the file is empty, and only {} removes all definitions"),
            (_, true) => Some("a file with a mistake removes nothing"),
            _ => None,
        });
        let refused = [mistakes, pass.unstored.clone()].concat();
        Findings {
            problems: [self.problems.unwrap_or(pass.invalid), pass.unstored].concat(),
            changed: pass.changed,
            refused,
        }
    }
}

/// Finds a cause for which a changed rule would silently do nothing.
pub fn find_mistake(rule: &Rule, topics: &[String]) -> Option<String> {
    let filter = topics.iter().find(|topic| !mqtt::topic::valid_filter(topic, None));
    let action = rule.all_actions().find(|action| action.is_reference()).and_then(Action::shared_id);
    filter
        .map(|it| format!("{it} is no valid topic filter"))
        .or(action.map(|id| format!("there is no shared action {id}")))
}

fn creation_time(declared: u64, earlier: Option<u64>, now: u64) -> u64 {
    Some(declared).filter(|time| *time > 0).or(earlier).unwrap_or(now)
}

/// One reading of the setting.
struct Pass<'a> {
    history: &'a History<'a>,
    draft: &'a mut Draft,
    digests: Digests,
    /// The definitions that are stored, and cannot run.
    invalid: Vec<String>,
    new_and_invalid: Vec<String>,
    unstored: Vec<String>,
    changed: Vec<String>,
    /// It grows with each definition, as rules run in the order of their creation.
    now: u64,
}

impl Pass<'_> {
    /// Completes and checks a definition by `prepare`, and stores it if it is new. An invalid one replaces no other. If there
    /// is none, it is stored, so that the API shows it with its error.
    fn take<T: InTables>(
        &mut self,
        mut definition: T,
        prepare: impl FnOnce(&mut T, &Draft, u64) -> Result<(), String>,
    ) {
        let key = format!("{}/{}", T::KIND.0, definition.id());
        let digest = auth::passwords::hex(&Sha256::digest(json!(definition).to_string())[..16]);
        if self.digests.contains_key(&key) {
            return self.unstored.push(format!("{key}: two definitions have this id"));
        }
        self.now += 1;
        let outcome = prepare(&mut definition, self.draft, self.now);
        let problem = outcome.as_ref().err().map(|why| format!("{key}: {why}"));
        if self.history.is_new(&key, &digest) {
            let has_earlier = T::table(&mut self.draft.tables).by_id.contains_key(definition.id());
            let outcome = outcome.or_else(|why| if has_earlier { Err(why) } else { Ok(()) });
            if let Err(why) = outcome.and_then(|()| self.draft.put(definition)) {
                return self.keep_earlier(key, &why);
            }
            self.draft.writes.insert(TAKEN.key(&key), Some(json!({"format": 1, "digest": digest})));
            self.new_and_invalid.extend(problem.clone());
            self.changed.push(key.clone());
        }
        self.invalid.extend(problem);
        self.digests.insert(key, digest);
    }

    /// Leaves a definition as this node has last read it, so that the next reading tries the change again.
    fn keep_earlier(&mut self, key: String, why: &str) {
        let earlier = self.history.read.as_ref().and_then(|read| read.get(&key));
        self.unstored
            .push(format!("{key}: {why}{}", if earlier.is_some() { "; its last valid definition stays" } else { "" }));
        self.digests.extend(earlier.map(|digest| (key, digest.clone())));
    }

    /// Says which rule needs a resource or a shared action.
    fn find_user(&self, kind: &str, id: &str) -> Option<String> {
        let Tables { rules, resources, .. } = &self.draft.tables;
        let uses_it = |rule: &&Rule| match kind {
            _ if kind == Resource::KIND.0 => resources.used_by(rule).iter().any(|it| it.id == id),
            _ => kind == SharedAction::KIND.0 && rule.all_actions().any(|action| action.shared_id() == Some(id)),
        };
        rules.by_id.values().find(uses_it).map(|rule| format!("the rule {} uses it", rule.id))
    }

    /// Removes the definitions that this node has read before and no longer finds, unless there is an `obstacle`. Stores what it has read now.
    fn finish(&mut self, obstacle: Option<&str>) {
        let History { node, taken, read, former_nodes } = self.history;
        let is_gone = |key: &&String| !self.digests.contains_key(*key) && taken.contains_key(*key);
        let mut gone = Vec::from_iter(read.iter().flat_map(Digests::keys).filter(is_gone));
        gone.sort_by_key(|key| key.split('/').next() != Some(Rule::KIND.0));
        for key in gone {
            let (kind, id) = key.split_once('/').unwrap_or_default();
            if let Some(why) = obstacle.map(str::to_owned).or_else(|| self.find_user(kind, id)) {
                self.keep_earlier(key.clone(), &format!("it is missing, but {why}"));
                continue;
            }
            match kind {
                _ if kind == Rule::KIND.0 => self.draft.remove::<Rule>(id),
                _ if kind == Resource::KIND.0 => self.draft.remove::<Resource>(id),
                _ => self.draft.remove::<SharedAction>(id),
            }
            self.changed.push(format!("{key} (removed)"));
            self.draft.writes.insert(TAKEN.key(key), None);
        }
        self.draft.writes.extend(former_nodes.iter().map(|name| (READ_BY.key(name), None)));
        let is_unused = read.is_none() && self.digests.is_empty() && taken.is_empty();
        if !is_unused && (read.as_ref() != Some(&self.digests) || !former_nodes.is_empty()) {
            self.draft.writes.insert(READ_BY.key(node), Some(json!({"format": 1, "digests": self.digests})));
        }
    }
}
