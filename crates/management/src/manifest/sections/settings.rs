//! The values of the cluster in a manifest.

use config::ClusterValues;
use config::cluster_values::{self, normalize_boolean_word};
use config::secrets::{HIDDEN, is_secret, redacted_value};
use node::Node;

use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::Plan;
use crate::plugins::handle::ApplyMode;
use crate::settings::changes::{edit_settings, losses};
use crate::settings::edits::{EditRequest, check_size};
use crate::settings::history::History;
use crate::settings::report::{SettingEffect, fault_lines};
use crate::{Admin, Requester};

const SECTION: Section = Section::Settings;

pub fn check(declared: &ClusterValues, plan: &mut Plan) {
    for (key, value) in declared {
        plan.include(&EntryKey::named(SECTION, key));
        let value = if value == HIDDEN { "" } else { normalized(key, value) };
        if let Err(why) = cluster_values::check(key, value) {
            plan.add_problem(SECTION, None, key, why);
        }
    }
    let bytes = cluster_values::format_file(declared).len();
    for line in fault_lines(&check_size(declared.len(), bytes).err().unwrap_or_default()) {
        plan.add_problem(SECTION, None, "", line);
    }
}

/// A secret is not trimmed. The check then refuses one that a setting cannot hold.
fn normalized<'a>(key: &str, value: &'a str) -> &'a str {
    if is_secret(key) { value } else { normalize_boolean_word(key, value) }
}

/// Returns the one change that sets and unsets all values, after all nodes have checked it.
pub async fn plan(
    admin: &Admin,
    declared: &ClusterValues,
    requester: &Requester,
    plan: &mut Plan,
) -> Option<EditRequest> {
    let problems = plan.problems.len();
    check(declared, plan);
    let (present, mut edits) = (History::of_node(&admin.node).values(), EditRequest::default());
    for (key, value) in declared {
        let (value, old) = (normalized(key, value), present.get(key));
        if value == HIDDEN && old.is_none() {
            plan.add_problem(SECTION, None, key, format!("{key}: the cluster has no value that {HIDDEN} could keep"));
        }
        let difference = |old: &String| {
            let text = format!("{} -> {}", redacted_value(key, old), redacted_value(key, value));
            Vec::from_iter((value != HIDDEN && normalize_boolean_word(key, old) != value).then_some(text))
        };
        if plan.compare(&EntryKey::named(SECTION, key), old.map(difference)) {
            edits.set.insert(key.clone(), value.to_owned());
        }
    }
    edits.unset = plan.removals(SECTION, |key| present.contains_key(&key.1)).into_iter().map(|key| key.1).collect();
    if plan.problems.len() > problems || (edits.set.is_empty() && edits.unset.is_empty()) {
        return None;
    }
    match edit_settings(admin, edits.clone(), requester.clone(), ApplyMode::DryRun).await {
        Ok(report) => {
            match losses(admin, &report).await {
                Ok(losses) => plan.report.needs_yes.extend(losses.0),
                Err(refusal) => plan.add_problem(SECTION, None, "", refusal.message),
            }
            for change in report.changes {
                match (change.effect, change.by) {
                    (SettingEffect::Restart, _) => plan.warn(format!("{} needs a restart of the nodes", change.name)),
                    (SettingEffect::Shadowed, Some(by)) => plan.warn(format!("{by} overrides {}", change.name)),
                    _ => {}
                }
            }
            report.warnings.into_iter().for_each(|warning| plan.warn(warning));
        }
        Err(faults) => {
            for (fault, line) in faults.iter().zip(fault_lines(&faults)) {
                plan.add_problem(SECTION, None, fault.name.as_deref().unwrap_or_default(), line);
            }
        }
    }
    Some(edits)
}

pub fn dump(node: &Node) -> ClusterValues {
    let mut values = History::of_node(node).values();
    for (key, value) in &mut values {
        if redacted_value(key, value) != *value {
            *value = HIDDEN.to_owned();
        }
    }
    values
}
