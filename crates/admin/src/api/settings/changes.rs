//! Changes of settings that come from the API, from an import or from SIGHUP, and the history of these changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::secrets::redacted_value;
use platform::Clock;
use platform::log::NOTICE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::signal::unix::Signal;

use super::rollout::{self, ChangeRequest};
use crate::audit::change::{Change, Details};
use crate::plugins::handle::{ApplyMode, SettingsJob};
use crate::rest::{Answer, Code, Refusal, Request, Result};
use crate::settings::edits::EditRequest;
use crate::settings::history::{ChangeRecord, Edit, History};
use crate::settings::report::{Fault, Faults, Outcome, Report, fault_lines};
use crate::settings::undo::check_undo;
use crate::state::Admin;

/// A mistyped `dry_run` must not make the change, so these bodies refuse unknown fields.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct SettingsBody {
    /// Texts, numbers or booleans by key. `******` keeps a secret.
    set: BTreeMap<String, Value>,
    /// Keys, zones or `listener.TYPE.NAME.*` for which the files count again.
    unset: Vec<String>,
    /// Keys, listeners or zones that go, also if the files have them.
    remove: Vec<String>,
    dry_run: bool,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct UndoBody {
    id: Option<String>,
    dry_run: bool,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ReloadBody {
    dry_run: bool,
}

/// A change of the cluster's values.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PastChange {
    pub id: String,
    /// Milliseconds since 1970.
    pub at: u64,
    /// The node that was asked.
    pub node: String,
    pub account: String,
    /// The id of the change that this one takes back.
    pub undoes: Option<String>,
    pub is_undone: bool,
    pub changes: Vec<PastValue>,
}

/// Without a value the files count. An empty one hides their lines.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PastValue {
    pub name: String,
    pub old: Option<String>,
    pub new: Option<String>,
}

/// The sender of a request.
#[derive(Clone, Default)]
pub struct Requester {
    pub account: String,
    /// True on the Unix socket, whose user may read every file that the node may read.
    pub owns_node: bool,
    /// True for an API key on the port of the dashboard. It must neither read nor change accounts and keys.
    pub is_api_key: bool,
}

impl Requester {
    pub fn from_request(request: &Request) -> Requester {
        let (account, is_api_key) = (request.account.clone(), request.is_api_key);
        Requester { account, owns_node: request.owns_node(), is_api_key }
    }
}

pub(super) async fn change(admin: &Admin, request: Request) -> Result<Answer> {
    // The error message of the JSON parser is replaced, because it may quote a secret.
    let form = |_| {
        refusal_from_faults(Fault::list_of_one(
            r#"the body must be JSON with some of these fields: {"set": {"KEY": "VALUE"}, "unset": ["KEY"], "remove": ["KEY"], "dry_run": true}"#,
        ))
    };
    let SettingsBody { set, unset, remove, dry_run } = request.body().map_err(form)?;
    let text = |(key, value): (String, Value)| match value {
        Value::String(text) => Ok((key, text)),
        Value::Bool(_) | Value::Number(_) => Ok((key, value.to_string())),
        _ => Err(refusal_from_faults(Fault::list_of_one(
            "a value must be a text, a number or a boolean. The items of a list have commas between them",
        ))),
    };
    let edits = EditRequest { set: set.into_iter().map(text).collect::<Result<_>>()?, unset, remove };
    outcome_to_answer(edit_settings(admin, edits, Requester::from_request(&request), dry_run.into()).await)
}

/// Changes values for the whole cluster, all or none. The refusal has a line for each fault.
pub async fn apply(admin: &Admin, edits: EditRequest, requester: Requester) -> Result<Report> {
    edit_settings(admin, edits, requester, ApplyMode::Apply).await.map_err(refusal_from_faults)
}

pub async fn edit_settings(admin: &Admin, request: EditRequest, requester: Requester, mode: ApplyMode) -> Outcome {
    let request = request.validate()?;
    let is_about_accounts = |key: &String| key.starts_with("management.") || key.starts_with("dashboard.");
    let quotes_accounts = |value: &String| value.contains("$(management.") || value.contains("$(dashboard.");
    let mut keys = request.set.keys().chain(&request.unset).chain(&request.remove);
    if requester.is_api_key && (keys.any(is_about_accounts) || request.set.values().any(quotes_accounts)) {
        return Err(Fault::list_of_one("an API key cannot change `management.*` and `dashboard.*`"));
    }
    if !requester.owns_node {
        request.check_paths(&admin.node.settings())?;
    }
    rollout::submit_change(admin, ChangeRequest::Edit(request), requester.account, mode).await
}

pub(super) async fn undo(admin: &Admin, request: Request) -> Result<Answer> {
    let UndoBody { mut id, dry_run } = request.body()?;
    if !Requester::from_request(&request).owns_node {
        let checked = check_undo(&History::of_node(&admin.node), id.as_deref(), &admin.node.settings());
        id = Some(checked.map_err(refusal_from_faults)?);
    }
    outcome_to_answer(rollout::submit_change(admin, ChangeRequest::Undo(id), request.account, dry_run.into()).await)
}

pub(super) async fn reload(admin: &Admin, request: Request) -> Result<Answer> {
    let ReloadBody { dry_run } = request.body()?;
    outcome_to_answer(rollout::reload(admin, request.scope(), dry_run.into()).await)
}

pub(super) async fn history(admin: &Admin, _: Request) -> Result<Answer> {
    let history = History::of_node(&admin.node);
    let undone = history.undone_ids();
    let value = |(name, Edit { old, new }): (String, Edit)| {
        let [old, new] = [old, new].map(|value| value.map(|value| redacted_value(&name, &value)));
        PastValue { name, old, new }
    };
    let row = |ChangeRecord { id, at, author, undoes, edits, .. }| PastChange {
        is_undone: undone.contains(id.as_str()),
        id,
        at,
        node: author.node,
        account: author.account,
        undoes,
        changes: edits.into_iter().map(value).collect(),
    };
    Answer::data(&history.0.iter().rev().cloned().map(row).collect::<Vec<_>>())
}

/// Reloads the configuration files after each SIGHUP, and writes the result to the log file.
pub async fn reload_on_sighup(mut hangup: Signal, admin: Arc<Admin>) {
    while hangup.recv().await.is_some() {
        let (code, answer) = match admin.plugins.run_settings_job(SettingsJob::Reload(ApplyMode::Apply)).await {
            // Log rotation also sends SIGHUP, so a reload without changes is normal.
            Ok(report) if report.changes.is_empty() => {
                tracing::info!("SIGHUP: the files have not changed");
                continue;
            }
            Ok(report) => {
                let changes: Vec<_> =
                    report.changes.iter().map(|it| format!("{} ({:?})", it.name, it.effect)).collect();
                tracing::warn!(target: NOTICE, changes = changes.join(", "), "SIGHUP: the files were read again");
                report.warnings.iter().for_each(|line| tracing::warn!("{line}"));
                (0, json!({"data": report}))
            }
            Err(faults) => {
                tracing::error!(
                    why = fault_lines(&faults).join("; "),
                    "SIGHUP: the files cannot be applied, and nothing has changed"
                );
                (Code::BadRequest as u16, json!({"problems": faults}))
            }
        };
        let change = Change {
            at: Clock::epoch().0,
            node: admin.node.name().to_owned(),
            account: "SIGHUP".to_owned(),
            tenant: None,
            from: "signal".to_owned(),
            method: "POST".to_owned(),
            path: "/api/v4/nodes/self/settings/reload".to_owned(),
            status: 200,
            code: Some(code),
            details: Details::from_settings_answer(&answer),
        };
        admin.audit.record(change, None).await;
    }
}

fn outcome_to_answer(outcome: Outcome) -> Result<Answer> {
    Answer::data(&outcome.map_err(refusal_from_faults)?)
}

fn refusal_from_faults(faults: Faults) -> Refusal {
    let mut lines = fault_lines(&faults);
    lines.extend(faults.iter().all(|fault| !fault.may_have_changed).then(|| "Nothing has changed.".to_owned()));
    Refusal::new(Code::BadRequest, "settings_refused", lines.join("\n")).with_field("problems", json!(faults))
}
