//! The endpoints that change settings, and list the history of these changes.

use std::collections::BTreeMap;

use config::secrets::redacted_value;
use management::Admin;
use management::settings::changes::{edit_settings, guarded, refusal_from_faults};
use management::settings::edits::EditRequest;
use management::settings::history::{ChangeRecord, Edit, History};
use management::settings::report::{ChangedSetting, Fault, Report, SettingEffect};
use management::settings::rollout::{self, ChangeRequest};
use management::settings::undo::check_undo;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::listeners::ListListeners;
use crate::rest::{Answer, Request, Result, query};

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
    let edit = |mode| edit_settings(admin, edits.clone(), request.requester(), mode);
    answer(admin, guarded(admin, request.consent, dry_run.into(), edit).await?, dry_run).await
}

pub(super) async fn undo(admin: &Admin, request: Request) -> Result<Answer> {
    let UndoBody { mut id, dry_run } = request.body()?;
    if !request.requester().owns_node {
        let checked = check_undo(&History::of_node(&admin.node), id.as_deref(), &admin.node.settings());
        id = Some(checked.map_err(refusal_from_faults)?);
    }
    let undo = |mode| rollout::submit_change(admin, ChangeRequest::Undo(id.clone()), request.caller.name.clone(), mode);
    answer(admin, guarded(admin, request.consent, dry_run.into(), undo).await?, dry_run).await
}

pub(super) async fn reload(admin: &Admin, request: Request) -> Result<Answer> {
    let ReloadBody { dry_run } = request.body()?;
    let reload = |mode| rollout::reload(admin, request.scope(), mode);
    answer(admin, guarded(admin, request.consent, dry_run.into(), reload).await?, dry_run).await
}

/// A dry run also counts the clients of the listeners that the change removes.
async fn answer(admin: &Admin, mut report: Report, is_dry_run: bool) -> Result<Answer> {
    let is_removal = |it: &&ChangedSetting| is_dry_run && it.new.is_none() && it.effect == SettingEffect::Live;
    let removed = report.changes.iter().filter(is_removal).filter_map(|it| it.name.strip_prefix("listener."));
    for id in
        removed.filter(|name| name.matches('.').count() == 1).map(|name| format!("mqtt:{}", name.replace('.', ":")))
    {
        let all = query::ask_cluster(admin, ListListeners).await?.concat();
        let count: u64 = all.iter().filter(|it| it.identifier == id).map(|it| it.current_conns).sum();
        let why =
            format!("The clients of {id} are disconnected, and their wills are published. Connected now: {count}.");
        report.warnings.insert(why);
    }
    Answer::data(&report)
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
    Answer::items(history.0.iter().rev().cloned().map(row))
}
