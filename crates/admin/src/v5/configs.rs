//! The settings as HOCON, and the commands `conf`.

use std::path::Path;

use axum::http::{Method, StatusCode};
use config::{Origin, Settings};
use emqx5::{Overlay, Tree, Trust, hocon};
use management::Admin;
use management::Requester;
use management::plugins::handle::ApplyMode;
use management::refusal::run_blocking;
use management::settings::changes;
use management::settings::edits::EditRequest;
use management::settings::report::{SettingEffect, fault_lines};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::listener_settings::check_switched_off;
use super::rebalance::is_operator;
use super::rules::{self, LoadMode};
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::ctl::api_client::percent_encode;
use crate::ctl::call::CommandCall;
use crate::ctl::command::{Command, command};
use crate::ctl::conf;
use crate::ctl::failure::{Failure, Outcome};

/// The name of a request's text in messages.
const BODY: &str = "the body";
/// The sections that a running node cannot change.
const READ_ONLY: [&str; 2] = ["node", "rpc"];

pub(super) const ROUTES: &[Route] = route_table! {
    GET "configs" Viewer show, "Shows the settings that have an effect as HOCON, without secrets. `key` selects one section.";
    PUT "configs" Administrator update, "Applies HOCON on all nodes. `mode` is `merge` or `replace`. `ignore_readonly=true` skips the keys that the caller cannot change.";
    POST "configs/load" Administrator load, "Serves `emqx ctl conf load`, only on the Unix socket.";
};

pub(super) const COMMANDS: &[Command] = &[
    command("conf show", "Show the settings as HOCON").run(show_command),
    command("conf show <Key>", "Show one section of the settings as HOCON").run(show_command),
    command("conf show_keys", "List the sections of the settings").run(show_sections),
    command("conf load --merge <File>", "Lay a HOCON file over the settings of all nodes").post(LOAD).run(load_command),
    command("conf load --replace <File>", "Replace the sections that a HOCON file has, on all nodes")
        .post(LOAD)
        .run(load_command),
    command("conf load <File>", "").post(LOAD).run(load_command),
    conf::change("conf reload --merge", "").post("settings/reload"),
    conf::change("conf reload --replace", "").post("settings/reload"),
];

const LOAD: &str = "/api/v5/configs/load";

#[derive(Serialize, Deserialize)]
struct LoadBody {
    /// The name of the file, for messages.
    file: String,
    text: String,
    replace: bool,
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    let mut document = emqx5::to_document(&admin.node.settings());
    let key = request.query("key");
    if key.is_none_or(|key| emqx5::RULE_SECTIONS.contains(&key)) {
        document.extend(rules::document(admin).await?);
    }
    if let Some(key) = key {
        let section = document.remove(key).or_else(|| emqx5::is_section(key).then(|| json!({})));
        document = Map::from_iter([(key.to_owned(), section.ok_or_else(|| Error::bad_request("key_not_found"))?)]);
    }
    if request.caller.role < auth::Role::Administrator {
        document.values_mut().for_each(management::concealing::conceal);
    }
    if request.accepts_json() { Reply::ok(&document) } else { Reply::text(hocon::write(&document)) }
}

/// Translates a layer into edits of the cluster's values, and notes about its keys without an effect.
///
/// # Errors
/// A line for each problem.
pub(crate) fn edits(
    settings: &Settings,
    layer: &Tree,
    overlay: Overlay,
    requester: &Requester,
) -> std::result::Result<(EditRequest, Vec<String>), Vec<String>> {
    let trust = if requester.owns_node { Trust::Owner } else { Trust::Request };
    match emqx5::changes(settings, layer, overlay, trust) {
        Ok(changes) => Ok((EditRequest { set: changes.values, ..EditRequest::default() }, changes.notes)),
        Err(problems) => Err(problems.0.iter().map(ToString::to_string).collect()),
    }
}

async fn update(admin: &Admin, request: Request) -> Result<Reply> {
    let overlay = match request.query("mode") {
        None | Some("merge") => Overlay::Merge,
        Some("replace") => Overlay::Replace,
        Some(_) => return Err(Error::bad_request("mode must be merge or replace")),
    };
    match apply_text(admin, &request, overlay).await {
        Err(error) if error.status == StatusCode::BAD_REQUEST => {
            Reply::json(error.status, &json!({"errors": error.message}))
        }
        outcome => outcome.and_then(|()| Reply::empty()),
    }
}

fn skips_read_only(request: &Request) -> Result<bool> {
    Ok(request.query_as("ignore_readonly")?.unwrap_or(false))
}

async fn apply_text(admin: &Admin, request: &Request, overlay: Overlay) -> Result<()> {
    let bytes = request.body.clone();
    let parsed = run_blocking(move || hocon::parse_bytes(&bytes, BODY)).await?;
    let mut layer = parsed.map_err(|problem| Error::bad_request(problem.to_string()))?;
    if skips_read_only(request)? {
        READ_ONLY.iter().for_each(|section| layer.remove(section));
    } else if let Some(section) = READ_ONLY.iter().find(|section| layer.member(section).is_some()) {
        return Err(Error::bad_request(format!("{section} is read-only: remove it, or add ignore_readonly=true")));
    }
    for note in apply_whole_text(admin, request, layer, overlay).await? {
        tracing::warn!(note, "a part of the new configuration is not in effect");
    }
    Ok(())
}

/// Applies a layer that a route has made from its JSON.
pub(super) async fn apply_json(admin: &Admin, request: &Request, layer: &Value, overlay: Overlay) -> Result<()> {
    let layer = Tree::from_json(layer, &Origin::Line { file: BODY.into(), line: 1 });
    for note in apply(admin, request, layer, overlay).await? {
        tracing::info!(note, "a part of the new configuration is not in effect");
    }
    Ok(())
}

async fn load(admin: &Admin, request: Request) -> Result<Reply> {
    if !request.requester().owns_node {
        return Err(Error::forbidden("only `emqx ctl conf load` loads a configuration"));
    }
    let LoadBody { file, text, replace } = request.body()?;
    let parsed = run_blocking(move || hocon::parse(&text, &file)).await?;
    let layer = parsed.map_err(|problem| Error::bad_request(problem.to_string()))?;
    Reply::ok(&apply_whole_text(admin, &request, layer, if replace { Overlay::Replace } else { Overlay::Merge }).await?)
}

/// Like [`apply`], for a text that may name any listener.
async fn apply_whole_text(admin: &Admin, request: &Request, layer: Tree, overlay: Overlay) -> Result<Vec<String>> {
    // The operator repeats all keys of a listener when it switches that on again.
    let mut notes = match layer.member("listeners").filter(|_| !is_operator(request)) {
        Some(listeners) => check_switched_off(admin, &listeners.to_json(), overlay)?,
        None => Vec::new(),
    };
    notes.extend(apply(admin, request, layer, overlay).await?);
    Ok(notes)
}

/// Applies a layer on all nodes, and returns the notes about it.
async fn apply(admin: &Admin, request: &Request, layer: Tree, overlay: Overlay) -> Result<Vec<String>> {
    let (requester, settings) = (request.requester(), admin.node.settings());
    let translated =
        run_blocking(move || edits(&settings, &layer, overlay, &requester).map(|edits| (edits, layer.to_json())));
    let refuse = |lines: Vec<String>| Error::bad_request(lines.join("\n"));
    let ((mut edits, mut notes), mut document) = translated.await?.map_err(refuse)?;
    emqx5::keep_files_of_connectors(&admin.node.settings(), &mut document);
    // EMQX's operator sends its whole file, and gives it to new pods only after the answer 200.
    if request.is_api_key() && skips_read_only(request)? {
        let withheld = edits.set.extract_if(.., |key, _| management::settings::edits::reaches_accounts(key));
        notes.extend(withheld.map(|(key, _)| format!("an API key cannot change {key}")));
    }
    // All checks come before the first change.
    let checked = changes::edit_settings(admin, edits.clone(), request.requester(), ApplyMode::DryRun).await;
    let checked = checked.map_err(|faults| refuse(fault_lines(&faults)))?;
    changes::losses(admin, &checked).await?.allow(request.consent())?;
    let acl = emqx5::access::inline_acl_rules(&document);
    if let Some(text) = acl.map(str::to_owned) {
        run_blocking(move || node::acl_file::record(&text).map(drop)).await?.map_err(refuse)?;
    }
    if emqx5::RULE_SECTIONS.iter().any(|section| document.get(section).is_some()) {
        notes.extend(rules::load(admin, &document, overlay, LoadMode::Store, request.consent()).await?);
    }
    if let Some(text) = acl {
        let stored = admin.node.store_acl_file(Some(text.to_owned())).await;
        notes.extend(stored.map_err(|_| Error::internal("the rules of the ACL could not be stored"))?);
    }
    let report = changes::apply(admin, edits, request.requester()).await?;
    notes.extend(report.changes.iter().filter_map(|change| match change.effect {
        SettingEffect::Restart => Some(format!("{} needs a restart", change.name)),
        SettingEffect::Shadowed => Some(format!("{} is not in effect: {} wins", change.name, change.by.as_deref()?)),
        SettingEffect::Live | SettingEffect::None => None,
    }));
    notes.extend(report.warnings);
    Ok(notes)
}

fn show_command(call: &mut CommandCall<'_>) -> Outcome {
    let text = call.api.v5_text(Method::GET, &format!("configs?key={}", percent_encode(&call.arg("Key"))), "")?;
    let document = hocon::parse(&text, "the answer").map_err(Failure::invalid_answer)?.to_json();
    call.print(&document, text + "\n")
}

fn show_sections(call: &mut CommandCall<'_>) -> Outcome {
    let text = call.api.v5_text(Method::GET, "configs", "")?;
    let document = hocon::parse(&text, "the answer").map_err(Failure::invalid_answer)?.to_json();
    let sections: Vec<&str> = document.as_object().into_iter().flat_map(Map::keys).map(String::as_str).collect();
    call.print(&sections, sections.join("\n") + "\n")
}

fn load_command(call: &mut CommandCall<'_>) -> Outcome {
    let (file, replace) = (call.arg("File"), call.flag("replace"));
    let text = config::text_file::read(Path::new(&file), config::text_file::Comments::Hocon).map_err(|why| {
        let message = format!("{file} cannot be read: {why}");
        Failure::new("bad_parameter", message)
    })?;
    let notes: Vec<String> =
        call.api.v5(Method::POST, "configs/load", Some(json!(LoadBody { file: file.clone(), text, replace })))?;
    let lines: String = notes.iter().map(|note| format!("WARNING: {note}\n")).collect();
    call.print(&notes, format!("{lines}load {file} on cluster ok\n"))
}
