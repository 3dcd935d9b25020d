//! Compares the settings of all running nodes.

use std::collections::{BTreeMap, BTreeSet};

use config::secrets::redacted_value;
use config::{ClusterValues, Settings};
use management::Admin;
use management::settings::history::History;
use management::settings::rollout::Members;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{ListCompared, SettingJson, SourcedValue, setting_json};
use crate::rest::{Answer, Request, Result, Scope, query, silent};

/// The settings of all running nodes.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ClusterSettings {
    pub settings: Vec<ComparedSetting>,
    /// The values that are set for the cluster. An empty one hides lines of the files.
    pub values: ClusterValues,
    /// Always empty, because all members tell their settings.
    pub older: Vec<String>,
}

/// A setting of the node that answers, or of the first one that has it.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ComparedSetting {
    #[serde(flatten)]
    pub setting: SettingJson,
    /// True if all nodes use the same value.
    pub agree: bool,
    /// Empty unless the nodes differ in one of these fields.
    pub nodes: Vec<NodeValue>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NodeValue {
    pub node: String,
    pub value: Option<String>,
    pub source: String,
    pub after_restart: Option<SourcedValue>,
}

/// A node's settings by key. A secret has two bytes of its hash, which allow comparing it but not guessing it.
pub type ComparableSettings = BTreeMap<String, (SettingJson, Option<[u8; 2]>)>;

pub(super) fn local_comparable_settings(settings: &Settings, prefix: &str) -> ComparableSettings {
    let listed = settings.list_settings(Some(prefix)).into_iter().filter(|one| one.key.starts_with(prefix));
    let row = |one: config::ListedSetting| {
        let text = settings.values.entry(&one.key).map(|(text, _)| text);
        let hash = text.filter(|text| Some(*text) != one.value.as_deref()).map(Sha256::digest);
        (one.key.clone(), (setting_json(one, settings), hash.map(|hash| [hash[0], hash[1]])))
    };
    listed.map(row).collect()
}

pub(super) async fn compare_nodes(admin: &Admin, request: Request) -> Result<Answer> {
    let prefix = request.query("prefix").unwrap_or_default();
    let members = Members::query_cluster(admin, Scope::Cluster).await;
    silent::record_missing_nodes([members.silent, members.away].concat());
    let mut all =
        query::ask_nodes(admin, members.running.clone(), query::TIMEOUT, ListCompared(prefix.to_owned())).await;
    silent::record_missing_nodes(members.running.into_iter().filter(|node| all.iter().all(|(name, _)| name != node)));
    all.sort_by_key(|(node, _)| *node != admin.node.name());
    let keys: BTreeSet<&String> = all.iter().flat_map(|(_, rows)| rows.keys()).collect();
    let settings = keys.into_iter().filter_map(|key| compare_setting(&all, key)).collect();
    let mut values = History::of_node(&admin.node).values();
    values.retain(|key, _| key.starts_with(prefix));
    values.iter_mut().for_each(|(key, value)| *value = redacted_value(key, value));
    Answer::data(&ClusterSettings { settings, values, older: Vec::new() })
}

fn compare_setting(all: &[(String, ComparableSettings)], key: &str) -> Option<ComparedSetting> {
    let (first, hash) = all.iter().find_map(|(_, rows)| rows.get(key))?;
    let agree =
        all.iter().all(|(_, rows)| rows.get(key).is_some_and(|(its, other)| its.value == first.value && other == hash));
    let of_node = |(node, rows): &(String, ComparableSettings)| {
        let its = rows.get(key).map(|(setting, _)| setting);
        NodeValue {
            node: node.clone(),
            value: its.and_then(|its| its.value.clone()),
            source: its.map_or("default", |its| &its.source).to_owned(),
            after_restart: its.and_then(|its| its.after_restart.clone()),
        }
    };
    let mut nodes: Vec<NodeValue> = all.iter().map(of_node).collect();
    // Two sources that differ only in the line number count as equal.
    let is_alike = |its: &NodeValue| {
        its.source.split(':').next() == first.source.split(':').next() && its.after_restart == first.after_restart
    };
    if agree && nodes.iter().all(is_alike) {
        nodes.clear();
    }
    Some(ComparedSetting { setting: first.clone(), agree, nodes })
}
