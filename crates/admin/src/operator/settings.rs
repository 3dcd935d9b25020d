//! The settings of the nodes.

use std::path::Path;

use crate::api::settings::{PendingSetting, PendingSettings, SettingJson, Settings};
use crate::api::{Refusal, Result, Scope};
use config::{EditedSetting, Environment, ListedSetting, Origin, Problem, Values};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;

/// Errors of the files that an answer names.
const ERRORS_MAX: usize = 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum SettingsQuestion {
    Settings,
    PendingSettings,
}

impl Question for SettingsQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let settings = node.settings_in_force();
        match self {
            SettingsQuestion::Settings => {
                let values = &settings.values;
                json!(values.listed().into_iter().map(|one| setting_json(one, values)).collect::<Vec<_>>())
            }
            SettingsQuestion::PendingSettings => {
                let compare = move || pending(&settings.values, &settings.root);
                json!(tokio::task::spawn_blocking(compare).await.ok())
            }
        }
    }
}

impl Settings for Operator {
    async fn settings(&self, scope: Scope) -> Result<Vec<SettingJson>> {
        let answer = self.ask_nodes(scope, SettingsQuestion::Settings).await?.pop();
        answer.map(|(_, settings)| settings).ok_or_else(|| Refusal::node_down(&self.name))
    }

    async fn pending_settings(&self, scope: Scope) -> Result<PendingSettings> {
        let answer = self.ask_nodes(scope, SettingsQuestion::PendingSettings).await?.pop();
        answer.map(|(_, pending)| pending).ok_or_else(|| Refusal::node_down(&self.name))
    }
}

/// Reads the files as the next start would, and compares them with the values in use.
fn pending(values: &Values, root: &Path) -> PendingSettings {
    let edit = |EditedSetting { in_use, in_files }| PendingSetting {
        plugin: plugin(values, &in_use.key),
        name: in_use.key,
        in_use: in_use.value,
        in_files: in_files.value,
        source: source(in_files.origin),
    };
    let place = |problem: Problem| match problem.origin {
        None => problem.key.or_else(|| syntax_error_place(&problem.text)).unwrap_or_else(|| "etc".to_owned()),
        origin => source(origin),
    };
    let (edits, errors) = match config::load(root, &Environment::of_process()) {
        Ok(files) => (values.edited(&files.values).into_iter().map(edit).collect(), Vec::new()),
        Err(problems) => (Vec::new(), problems.0.into_iter().take(ERRORS_MAX).map(place).collect()),
    };
    PendingSettings { edits, errors }
}

/// A syntax error has its place only in its text, whose form is that of EMQ X.
fn syntax_error_place(text: &str) -> Option<String> {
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
