//! The settings of a node, with the sources of their values. `settings/` compares and changes those of all nodes.

pub mod changes;
pub mod comparison;

use std::sync::Arc;

use config::{EditedSetting, InactiveValue, ListedSetting, Problem, Settings, Values};
use management::Admin;
use management::refusal::run_blocking;
use management::settings::report::{Report, source_name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::changes::{PastChange, ReloadBody, SettingsBody, UndoBody, change, history, reload, undo};
use self::comparison::{ClusterSettings, ComparableSettings, compare_nodes};
use crate::rest::{Answer, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table};

/// Maximum number of configuration file errors in an answer.
const ERRORS_MAX: usize = 20;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/settings" settings, "Lists the settings of this node with their values, defaults and sources. Secrets are ******." -> Vec<SettingJson>;
    GET "/api/v4/nodes/{node}/settings" settings, "Lists the settings of one node." -> Vec<SettingJson>;
    GET "/api/v4/nodes/{node}/settings/pending" pending, "Reads the configuration files of one node, and lists the edits that are not in effect yet." -> PendingSettings;
    GET "/api/v4/settings/cluster" compare_nodes, "Lists the settings of all running nodes, and says whether they agree." -> ClusterSettings where ["prefix"];
    PUT "/api/v4/settings" change, "Changes values for the whole cluster, all or none. Fields: set, unset, remove, dry_run." (SettingsBody) -> Report;
    GET "/api/v4/settings/history" history, "Lists the changes of the cluster's values, the newest first." -> Vec<PastChange>;
    POST "/api/v4/settings/undo" undo, "Takes back a change; without an id the latest one. Fields: id, dry_run." (UndoBody) -> Report;
    POST "/api/v4/settings/reload" reload, "Has all running nodes read their configuration files again. Fields: dry_run." (ReloadBody) -> Report;
    POST "/api/v4/nodes/{node}/settings/reload" reload, "Has one node read its configuration files again. Fields: dry_run." (ReloadBody) -> Report;
};

query_table! {
    "Settings" ListSettings -> Vec<SettingJson> = |admin| local_settings(&admin.node.settings());
    "ComparedSettings" ListCompared(prefix: String) -> ComparableSettings = |admin| comparison::local_comparable_settings(&admin.node.settings(), &prefix);
    "PendingSettings" ListPending -> Option<PendingSettings> = |admin| local_pending_settings(admin.node.settings()).await;
}

/// A setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingJson {
    /// The key in `etc/emqx.conf` or the file of a plugin.
    pub name: String,
    /// `None`: it is not set, and has no default.
    pub value: Option<String>,
    pub default: Option<String>,
    /// `etc/emqx.conf:123`, the name of an environment variable, `cluster` or `default`.
    pub source: String,
    /// False for settings that are accepted and ignored.
    pub has_effect: bool,
    pub description: String,
    /// True if the shipped files give another value.
    pub is_changed: Option<bool>,
    /// The plugin whose file has the setting.
    pub plugin: Option<String>,
    /// True if a change needs no restart.
    pub is_live: Option<bool>,
    /// `at_once`, `unless_announced`, `unless_replicated`, `new_connections` or `restart`.
    pub applies: Option<String>,
    pub is_secret: Option<bool>,
    /// True if the cluster cannot have a value for it.
    pub is_per_node: Option<bool>,
    /// The values of weaker sources.
    #[serde(default)]
    pub shadowed: Vec<SourcedValue>,
    /// A new value that waits for a restart.
    pub after_restart: Option<SourcedValue>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourcedValue {
    pub value: Option<String>,
    pub source: String,
}

/// Edits of the configuration files that are not in effect.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingSettings {
    pub edits: Vec<PendingSetting>,
    /// Locations of errors with which the node would not start; then there are no `edits`. `emqx check_conf` has their texts, which may
    /// quote a secret.
    pub errors: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingSetting {
    pub name: String,
    pub in_use: Option<String>,
    pub in_files: Option<String>,
    /// `etc/emqx.conf:123`, or `default` if the line was removed.
    pub source: String,
    pub plugin: Option<String>,
}

async fn pending(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&query::ask_one(admin, request.single_node_scope(), ListPending).await?.ok_or_else(Refusal::stopping)?)
}

async fn settings(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&query::ask_one(admin, request.single_node_scope(), ListSettings).await?)
}

fn local_settings(settings: &Settings) -> Vec<SettingJson> {
    settings.list_settings(None).into_iter().map(|one| setting_json(one, settings)).collect()
}

async fn local_pending_settings(settings: Arc<Settings>) -> Option<PendingSettings> {
    run_blocking(move || compare_with_files(&settings)).await.ok()
}

/// Reads the files as the next start would, and compares them with the values in use.
fn compare_with_files(settings: &Settings) -> PendingSettings {
    let values = &settings.values;
    let edit = |EditedSetting { in_use, in_files }| PendingSetting {
        plugin: plugin_of_setting(values, &in_use.key),
        name: in_use.key,
        in_use: in_use.value,
        in_files: in_files.value,
        source: source_name(in_files.origin),
    };
    let location = |problem: Problem| match problem.origin {
        None => problem.key.or_else(|| syntax_error_location(&problem.text)).unwrap_or_else(|| "etc".to_owned()),
        origin => source_name(origin),
    };
    let (edits, errors) = match config::load(&settings.root, &settings.layers.environment) {
        Ok(files) => (values.edited_settings(&files.values).into_iter().map(edit).collect(), Vec::new()),
        Err(problems) => (Vec::new(), problems.0.into_iter().take(ERRORS_MAX).map(location).collect()),
    };
    PendingSettings { edits, errors }
}

/// Extracts `file:line` from the text of a syntax error, which has the format of EMQ X and no separate location.
fn syntax_error_location(text: &str) -> Option<String> {
    let (file, rest) = text.strip_prefix("Syntax error in ")?.split_once(" after line ")?;
    Some(format!("{file}:{}", rest.split(' ').next()?))
}

fn setting_json(setting: ListedSetting, settings: &Settings) -> SettingJson {
    let (key, values) = (&setting.key, &settings.values);
    let sourced = |(value, origin): InactiveValue| SourcedValue { value, source: source_name(origin) };
    SettingJson {
        is_live: Some(setting.applies.is_live()),
        applies: Some(setting.applies.as_str().to_owned()),
        is_secret: Some(config::secrets::is_secret(key)),
        is_per_node: Some(config::cluster_values::is_per_node(key)),
        shadowed: settings.overridden_values(key).into_iter().map(sourced).collect(),
        after_restart: settings.value_after_restart(key).map(sourced),
        is_changed: Some(values.is_changed(&setting.key)),
        plugin: plugin_of_setting(values, &setting.key),
        name: setting.key,
        value: setting.value,
        default: setting.default.map(str::to_owned),
        source: source_name(setting.origin),
        has_effect: setting.has_effect,
        description: setting.description,
    }
}

fn plugin_of_setting(values: &Values, key: &str) -> Option<String> {
    Some(values.group_of(key)).filter(|group| *group != "core").map(str::to_owned)
}
