//! The settings of a node, with the sources of their values.

use std::path::Path;
use std::sync::Arc;

use config::{EditedSetting, Environment, ListedSetting, Origin, Problem, Settings, Values};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::refusal::blocking;
use crate::rest::{Answer, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table};
use crate::state::Admin;

/// Errors of the files that an answer names.
const ERRORS_MAX: usize = 20;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/settings" settings, "Lists the settings of this node with their values, defaults and sources. Secrets are ******." -> Vec<SettingJson>;
    GET "/api/v4/nodes/{node}/settings" settings, "Lists the settings of one node." -> Vec<SettingJson>;
    GET "/api/v4/nodes/{node}/settings/pending" pending, "Reads the configuration files of one node, and lists the edits that are not in effect yet." -> PendingSettings;
};

query_table! {
    "Settings" ListSettings -> Vec<SettingJson> = |admin| local_settings(&admin.node.settings().values);
    "PendingSettings" ListPending -> Option<PendingSettings> = |admin| local_pending(admin.node.settings()).await;
}

/// A setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingJson {
    /// The key in `etc/emqx.conf` or the file of a plugin.
    pub name: String,
    /// `None`: it is not set, and has no default.
    pub value: Option<String>,
    pub default: Option<String>,
    /// `etc/emqx.conf:123`, the name of an environment variable, or `default`.
    pub source: String,
    /// False for settings that are accepted and ignored.
    pub has_effect: bool,
    pub description: String,
    /// True if the shipped files give another value. An older node does not say.
    pub is_changed: Option<bool>,
    /// The plugin whose file has the setting.
    pub plugin: Option<String>,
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
    Answer::data(&query::one(admin, request.one_node(), ListPending).await?.ok_or_else(Refusal::stopping)?)
}

async fn settings(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&query::one(admin, request.one_node(), ListSettings).await?)
}

fn local_settings(values: &Values) -> Vec<SettingJson> {
    values.listed().into_iter().map(|one| setting_json(one, values)).collect()
}

async fn local_pending(settings: Arc<Settings>) -> Option<PendingSettings> {
    blocking(move || compare(&settings.values, &settings.root)).await.ok()
}

/// Reads the files as the next start would, and compares them with the values in use.
fn compare(values: &Values, root: &Path) -> PendingSettings {
    let edit = |EditedSetting { in_use, in_files }| PendingSetting {
        plugin: plugin(values, &in_use.key),
        name: in_use.key,
        in_use: in_use.value,
        in_files: in_files.value,
        source: source(in_files.origin),
    };
    let location = |problem: Problem| match problem.origin {
        None => {
            problem.key.or_else(|| syntax_error_location(&problem.text)).unwrap_or_else(|| "etc".to_owned())
        }
        origin => source(origin),
    };
    let (edits, errors) = match config::load(root, &Environment::of_process()) {
        Ok(files) => (values.edited(&files.values).into_iter().map(edit).collect(), Vec::new()),
        Err(problems) => (Vec::new(), problems.0.into_iter().take(ERRORS_MAX).map(location).collect()),
    };
    PendingSettings { edits, errors }
}

/// A syntax error has its location only in its text, whose form is that of EMQ X.
fn syntax_error_location(text: &str) -> Option<String> {
    let (file, rest) = text.strip_prefix("Syntax error in ")?.split_once(" after line ")?;
    Some(format!("{file}:{}", rest.split(' ').next()?))
}

fn setting_json(setting: ListedSetting, values: &Values) -> SettingJson {
    SettingJson {
        is_changed: Some(values.is_changed(&setting.key)),
        plugin: plugin(values, &setting.key),
        name: setting.key,
        value: setting.value,
        default: setting.default.map(str::to_owned),
        source: source(setting.origin),
        has_effect: setting.has_effect,
        description: setting.description,
    }
}

fn plugin(values: &Values, key: &str) -> Option<String> {
    Some(values.group_of(key)).filter(|group| *group != "core").map(str::to_owned)
}

fn source(origin: Option<Origin>) -> String {
    match origin {
        None => "default".to_owned(),
        Some(Origin::Line { file, line }) => format!("{file}:{line}"),
        Some(Origin::Variable(name)) => name,
    }
}
