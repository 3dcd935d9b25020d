//! The answer to a change of settings. It has no secrets.

use std::collections::BTreeSet;

use config::{ChangeEffect, Difference, Origin, Problems, Settings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::losses::local::Expiring;

pub type Outcome = Result<Report, Faults>;

/// The effects of a change of settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SettingsReport")]
pub struct Report {
    /// The entry in the history. A reload, a dry run and a request that changes nothing have none.
    pub id: Option<String>,
    pub dry_run: bool,
    /// A key has several rows if the nodes differ.
    pub changes: Vec<ChangedSetting>,
    /// All keys that wait for a restart, also those of earlier changes.
    pub needs_restart: BTreeSet<String>,
    pub warnings: BTreeSet<String>,
    /// The nodes that took part.
    pub nodes: Vec<String>,
    /// Members that are down, stopping or cut off. They get the values of the cluster when they are back.
    pub away: Vec<String>,
    /// Of a dry run that lowers a limit. It travels only between nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub expiring: Option<Expiring>,
    /// Of a dry run: the records that the rules file would delete, in sentences. It travels only between nodes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(skip)]
    pub lost_by_rules: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangedSetting {
    pub name: String,
    pub old: Option<String>,
    pub new: Option<String>,
    pub effect: SettingEffect,
    /// The stronger source of a shadowed value: a variable, or `cluster`.
    pub by: Option<String>,
    /// `at_once`, `unless_announced`, `unless_replicated`, `new_connections` or `restart`.
    pub applies: String,
    pub nodes: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SettingEffect {
    Live,
    Restart,
    Shadowed,
    None,
}

impl Report {
    /// Returns the report of one node.
    pub fn new(before: &Settings, after: &Settings, differences: Vec<Difference>) -> Report {
        let node = &before.node.name;
        let (mut warnings, known) = (settings_warnings(after), settings_warnings(before));
        // One wrong value in the place of another has the same warning.
        warnings.retain(|line| {
            !known.contains(line) || differences.iter().any(|it| line.starts_with(&format!("{} ", it.key)))
        });
        let unloaded = before.modules.plugins.enabled_names().filter(|name| !after.modules.plugins.is_on(name));
        warnings.extend(unloaded.map(|name| format!("this unloads {name}, as plugins.enabled does not list it")));
        for user in &before.access.users {
            if is_withdrawn(user, before, after) {
                let name = &user.name;
                warnings.insert(format!(
                    "this deletes the built-in user {name}, unless it existed before or has another password"
                ));
            } else if !after
                .access
                .users
                .iter()
                .any(|kept| (kept.is_client, &kept.name) == (user.is_client, &user.name))
            {
                warnings.insert(format!("{} can still log in until you delete that built-in user", user.name));
            }
        }
        for (name, zone) in &after.zones {
            if before.zones.get(name).is_some_and(|old| old.session_expiry_interval > zone.session_expiry_interval) {
                let secs = zone.session_expiry_interval.as_secs();
                warnings.insert(format!(
                    "sessions of MQTT 3.1.1 and of gateways in zone {name} end at once, with their queues, if they are absent for over {secs}s"
                ));
            }
        }
        let row = |Difference { key, old, new, consequence }| {
            let (effect, by) = match consequence {
                ChangeEffect::Live => (SettingEffect::Live, None),
                ChangeEffect::Restart => (SettingEffect::Restart, None),
                ChangeEffect::Shadowed(origin) => (SettingEffect::Shadowed, Some(source_name(Some(origin)))),
                ChangeEffect::None(why) => {
                    warnings.extend(new.as_ref().map(|_| format!("a value has no effect: {why}")));
                    (SettingEffect::None, None)
                }
            };
            let applies = config::when_change_applies(&key).as_str().to_owned();
            ChangedSetting { name: key, old, new, effect, by, applies, nodes: vec![node.clone()] }
        };
        let changes = differences.into_iter().map(row).collect();
        let needs_restart = after.waiting_for_restart().into_iter().collect();
        Report { changes, needs_restart, warnings, nodes: vec![node.clone()], ..Report::default() }
    }

    fn merge(&mut self, other: Report) {
        for change in other.changes {
            let is_same = |known: &&mut ChangedSetting| {
                known.name == change.name && **known == ChangedSetting { nodes: known.nodes.clone(), ..change.clone() }
            };
            match self.changes.iter_mut().find(is_same) {
                Some(known) => known.nodes.extend(change.nodes),
                None => self.changes.push(change),
            }
        }
        self.changes.sort_by(|a, b| a.name.cmp(&b.name));
        self.needs_restart.extend(other.needs_restart);
        self.warnings.extend(other.warnings);
        self.lost_by_rules.extend(other.lost_by_rules);
        self.nodes.extend(other.nodes);
        self.expiring = self.expiring.into_iter().chain(other.expiring).reduce(Expiring::merge);
    }
}

/// True if a value of the cluster has named a user, and neither such a value nor a file does so any longer.
pub fn is_withdrawn(user: &config::BuiltInUser, before: &Settings, after: &Settings) -> bool {
    let (start, end) = if user.is_client { ("auth.client.", ".clientid") } else { ("auth.user.", ".username") };
    let names_it = |key: &str, name: &str| key.starts_with(start) && key.ends_with(end) && name == user.name;
    let is_in_cluster = |it: &Settings| it.layers.cluster.iter().any(|(key, name)| names_it(key, name));
    is_in_cluster(before) && !is_in_cluster(after) && !after.values.iter().any(|(key, name)| names_it(key, name))
}

/// Returns a line for each setting that is valid but probably a mistake.
fn settings_warnings(settings: &Settings) -> BTreeSet<String> {
    let is_empty = |zone: &str| {
        let prefix = format!("zone.{}.", zone.replace('.', "\\."));
        settings.values.iter().all(|(key, _)| !key.starts_with(&prefix))
    };
    let empty = settings.zones_of_listeners().filter(|(_, zone)| is_empty(zone));
    let lines = empty.map(|(key, zone)| format!("{key}: the zone {zone} has no settings of its own"));
    lines.chain(settings.warnings.iter().cloned()).collect()
}

/// Combines the outcomes of several nodes. The result is a success only if all nodes have succeeded.
pub fn combine_outcomes(outcomes: Vec<(String, Outcome)>) -> Outcome {
    let (mut all, mut faults) = (Report::default(), Faults::new());
    for (node, outcome) in outcomes {
        for fault in outcome.map(|report| all.merge(report)).err().unwrap_or_default() {
            match faults.iter_mut().find(|known| known.message == fault.message) {
                Some(known) if known.nodes.contains(&node) => {}
                Some(known) => known.nodes.push(node.clone()),
                None => faults.push(Fault { nodes: vec![node.clone()], ..fault }),
            }
        }
    }
    if faults.is_empty() { Ok(all) } else { Err(faults) }
}

pub type Faults = Vec<Fault>;

/// A reason why a change is refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The key, if the fault has one.
    pub name: Option<String>,
    pub message: String,
    /// The nodes that report the fault. Empty if the request itself is invalid.
    pub nodes: Vec<String>,
    /// True if the change may be in effect on some nodes in spite of the fault.
    pub may_have_changed: bool,
}

impl From<String> for Fault {
    fn from(text: String) -> Fault {
        let message = text.split_whitespace().collect::<Vec<_>>().join(" ");
        Fault { name: None, message, nodes: Vec::new(), may_have_changed: false }
    }
}

impl Fault {
    pub fn list_of_one(message: impl Into<String>) -> Faults {
        vec![Fault::from(message.into())]
    }

    /// Returns a fault that occurred so late that the change may already be in effect.
    pub fn maybe_applied(message: String) -> Fault {
        Fault { may_have_changed: true, ..Fault::from(message) }
    }

    pub fn from_config_problems(problems: Problems) -> Faults {
        const PROBLEMS_MAX: usize = 100;
        let first = problems.0.into_iter().take(PROBLEMS_MAX);
        first.map(|problem| Fault { name: problem.key.clone(), ..Fault::from(problem.to_string()) }).collect()
    }
}

pub fn fault_lines(faults: &[Fault]) -> Vec<String> {
    let line = |Fault { message, nodes, .. }: &Fault| {
        if nodes.is_empty() { message.clone() } else { format!("{}: {message}", nodes.join(", ")) }
    };
    faults.iter().map(line).collect()
}

/// Returns the source of a value as the API names it.
pub fn source_name(origin: Option<Origin>) -> String {
    match origin {
        None | Some(Origin::Default) => "default".to_owned(),
        Some(Origin::Line { file, line }) => format!("{file}:{line}"),
        Some(Origin::Variable(name)) => name,
        Some(Origin::Cluster) => "cluster".to_owned(),
    }
}
