//! Turns the definitions of `rule_engine.definitions` into records (decisions/rules.md#declared-definitions-and-dialects).
//!
//! A node acts only on the definitions that have changed since it last read the setting. So a change by the API lasts, and
//! nodes with older or fewer files undo nothing. Two kinds of records hold digests for that: `declared` has the definition that
//! was last taken over, and `declared_by` all that a node has last read.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Settings;
use futures_util::FutureExt;
use integration::defaults::HasParams;
use integration::definition::{Resource, Rule, SharedAction};
use integration::sharing::Definitions;
use node::{AlarmKind, Node, RecordKind, RecordMap};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::backlog;
use super::check::Checked;
use super::draft::{Draft, Origin};
use super::export::{read_resource, read_rule, read_shared_actions};
use super::records::Definition;
use crate::{Admin, Consent, Losses};

/// The pause before the next attempt at a change that would have deleted records.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const TAKEN: RecordKind = RecordKind("declared");
const READ_BY: RecordKind = RecordKind("declared_by");

/// The digests of definitions, each under `KIND/ID`.
type Digests = BTreeMap<String, String>;

/// The content of the setting.
#[derive(Clone, Default)]
struct Declaration {
    definitions: Definitions,
    /// The problems that the author of the text has found already. `None` if it has not looked.
    problems: Option<Vec<String>>,
    /// True for a file without any text, which an editor or a full disk may have left.
    is_blank: bool,
}

/// Applies the setting after each change, when the node has left its cluster, and while it waits for a buffer.
/// Runs until the future is dropped.
pub async fn run(admin: Arc<Admin>) {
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
    let when_due = async {
        loop {
            admin.rules.file_is_due.notified().await;
            apply(admin).await;
        }
    };
    tokio::select! {
        () = admin.node.clone().run_with_settings(|settings| settings.rule_engine.definitions.clone(), after_change) => {}
        () = when_due => {}
    }
}

/// Writes the definitions that have changed in the setting, and returns when the rule engine of this node uses them.
pub async fn apply(admin: &Admin) {
    apply_with(admin, Consent::Missing).await;
}

/// Like [`apply`]. With consent it also makes the changes that delete records.
pub(super) async fn apply_with(admin: &Admin, consent: Consent) {
    let node = &admin.node;
    let declaration = match Declaration::parse(node.settings().rule_engine.definitions.reveal()) {
        Ok(declaration) => declaration,
        Err(why) => return update_alarm(node, &[located(why)]),
    };
    let Some((mut draft, findings)) = declaration.plan(admin, consent).await else { return };
    update_alarm(node, &findings.problems);
    if findings.waits {
        let is_due = admin.rules.file_is_due.clone();
        platform::task::spawn(tokio::time::sleep(RETRY_PAUSE).map(move |()| is_due.notify_one()));
    }
    if draft.writes.is_empty() {
        return;
    }
    // These writes lose against those of an operator that this node has not got yet, and do not make a new node count as used.
    let write = |(key, value): (_, Option<Value>)| (key, value.map(|it| it.to_string().into_bytes()));
    node.write_records_low_priority(std::mem::take(&mut draft.writes).into_iter().map(write).collect()).await;
    drop(draft);
    admin.rules.apply().await;
}

/// Raises the alarm about declared definitions that cannot run, or ends it if there is no problem.
fn update_alarm(node: &Node, problems: &[String]) {
    const PROBLEMS_MAX: usize = 100;
    if problems.is_empty() {
        return node.alarms().deactivate(AlarmKind::RuleDefinitions);
    }
    let problems = &problems[..problems.len().min(PROBLEMS_MAX)];
    let message = format!("Rules or resources of the configuration cannot run: {}", problems.join("; "));
    node.alarms().update(AlarmKind::RuleDefinitions, json!({ "problems": problems }), message);
}

fn located(why: String) -> String {
    format!("rule_engine.definitions: {why}")
}

async fn members(node: &Node) -> Vec<String> {
    let status = node.cluster_status().await;
    [status.running_nodes, status.stopped_nodes].concat()
}

/// Checks new settings before they replace the running ones. Returns the definitions that they would add, change or remove, and
/// the losses of that. These are problems unless the operator `can_consent`.
///
/// # Errors
/// The problems of those definitions.
pub async fn check_change(
    admin: &Admin,
    settings: &Settings,
    can_consent: bool,
) -> Result<(Vec<String>, Losses), Vec<String>> {
    let declaration =
        Declaration::parse(settings.rule_engine.definitions.reveal()).map_err(|why| vec![located(why)])?;
    let (_, Findings { changed, refused, losses, .. }) =
        declaration.plan(admin, can_consent.into()).await.ok_or_else(|| vec!["the node stops".to_owned()])?;
    if refused.is_empty() { Ok((changed, losses)) } else { Err(refused.into_iter().map(located).collect()) }
}

/// Returns the problems of the definitions in the settings of a node that may not run.
pub fn check_definitions(settings: &Settings) -> Vec<String> {
    let name = &settings.node.name;
    let problems = match Declaration::parse(settings.rule_engine.definitions.reveal()) {
        // The translation of EMQX 5 has its own report.
        Ok(Declaration { problems: Some(_), .. }) => Vec::new(),
        Ok(declaration) => Draft::without_cluster(name, Origin::RulesFile, |draft| {
            declaration.add_changes(&History::new(name, &[], Default::default()), draft, None).problems
        }),
        Err(why) => vec![why],
    };
    problems.into_iter().map(located).collect()
}

/// The result of one reading of the setting.
struct Findings {
    problems: Vec<String>,
    /// The keys of the new, changed and removed definitions, and the problems among them for which a reload fails.
    changed: Vec<String>,
    refused: Vec<String>,
    /// True if a change is held back, because it would delete records.
    waits: bool,
    /// The records that are deleted with consent.
    losses: Losses,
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
            definitions.resources.push(read_resource(row).map_err(located)?);
            definitions.shared_actions.extend(read_shared_actions(row).map_err(located)?);
        }
        for (row, number) in rows("rules") {
            definitions.rules.push(read_rule(row).map_err(|why| format!("rule {number}: {why}"))?);
        }
        Ok(Declaration { definitions, problems: serde_json::from_value(all["problems"].clone()).ok(), is_blank: false })
    }

    fn origin(&self) -> Origin {
        if self.problems.is_some() { Origin::FilesOfEmqx5 } else { Origin::RulesFile }
    }

    /// Returns a finished draft that deletes no record without consent. `None` if the node stops.
    async fn plan(self, admin: &Admin, consent: Consent) -> Option<(Draft, Findings)> {
        let (node, mut obstacle) = (&admin.node, None::<String>);
        let members = members(node).await;
        loop {
            let mut draft = Draft::begin(&admin.rules, self.origin()).await.ok()?;
            let history = History::new(node.name(), &members, node.records_of_kinds([TAKEN, READ_BY]));
            let (findings, at_risk) =
                (self.clone().add_changes(&history, &mut draft, obstacle.as_deref()), draft.finish());
            if at_risk.is_empty() || obstacle.is_some() {
                return Some((draft, findings));
            }
            draft.unlock();
            obstacle = Some(match backlog::losses(admin, &at_risk).await {
                Ok(losses) if losses.0.is_empty() || consent == Consent::Given => {
                    return Some((draft, Findings { losses, ..findings }));
                }
                Ok(losses) => format!("with this file {}", losses.into_sentences().join(", ")),
                Err(_) => "there is no quorum, so the waiting records cannot be counted".to_owned(),
            });
        }
    }

    /// Adds the new, changed and removed definitions to a draft. With an `obstacle` it adds only the new ones.
    fn add_changes(self, history: &History<'_>, draft: &mut Draft, obstacle: Option<&str>) -> Findings {
        let Definitions { resources, shared_actions, rules } = self.definitions;
        let (digests, invalid, new_and_invalid, unstored, changed) = Default::default();
        let mut pass = Pass { history, draft, obstacle, digests, invalid, new_and_invalid, unstored, changed };
        // An installation of EMQX 5 may have rules that can never run here. They must not stop each reload.
        let is_strict = self.problems.is_none();
        resources.into_iter().for_each(|resource| pass.take(resource, false));
        shared_actions.into_iter().for_each(|action| pass.take(action, !is_strict));
        rules.into_iter().for_each(|rule| pass.take(rule, !is_strict));
        let resources = &pass.draft.tables.resources;
        let changed = resources.changed.iter().filter_map(|id| resources.by_id.get(id));
        let broken =
            changed.filter_map(|it| Some(format!("resource/{}: {}", it.id, pass.draft.check_users_of(it).err()?)));
        let mistakes = Vec::from_iter(pass.new_and_invalid.iter().cloned().chain(broken).filter(|_| is_strict));
        let has_mistake = !mistakes.is_empty() || (is_strict && !pass.unstored.is_empty());
        pass.finish(obstacle.or(match (self.is_blank, has_mistake) {
            (true, _) => Some("the file is empty, and only {} removes all definitions"),
            (_, true) => Some("a file with a mistake removes nothing"),
            _ => None,
        }));
        let refused = [mistakes, pass.unstored.clone()].concat();
        let problems = [self.problems.unwrap_or(pass.invalid), pass.unstored].concat();
        Findings { problems, changed: pass.changed, refused, waits: obstacle.is_some(), losses: Losses::default() }
    }
}

/// One reading of the setting.
struct Pass<'a> {
    history: &'a History<'a>,
    draft: &'a mut Draft,
    /// The reason why no stored definition may change.
    obstacle: Option<&'a str>,
    digests: Digests,
    /// The definitions that are stored, and cannot run.
    invalid: Vec<String>,
    new_and_invalid: Vec<String>,
    unstored: Vec<String>,
    changed: Vec<String>,
}

impl Pass<'_> {
    /// Checks a definition, and stores it if its text has changed. An invalid one replaces no other. If there is none, it is
    /// stored, so that the API shows it with its error.
    fn take<T: Checked>(&mut self, mut definition: T, keeps_former_texts: bool) {
        let key = format!("{}/{}", T::KIND.0, definition.id());
        let digest = auth::passwords::hex(&Sha256::digest(json!(definition).to_string())[..16]);
        if self.digests.contains_key(&key) {
            return self.unstored.push(format!("{key}: two definitions have this id"));
        }
        if keeps_former_texts {
            HasParams::keep_former_texts(&mut definition);
        }
        let mistake = definition.complete_and_check(self.draft).err().map(String::from);
        let problem = mistake.as_ref().map(|why| format!("{key}: {why}"));
        if self.history.is_new(&key, &digest) {
            let has_earlier = T::table(&mut self.draft.tables).by_id.contains_key(definition.id());
            let refusal = mistake.or(self.obstacle.map(str::to_owned)).filter(|_| has_earlier);
            if let Some(why) = refusal.or_else(|| self.draft.put(definition).err()) {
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
        let (rules, resources) = (&self.draft.tables.rules, &self.draft.tables.resources);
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
