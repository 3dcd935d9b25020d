//! Commands about exports: `data`.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use management::transfer::Progress;
use management::transfer::import::Imported;
use serde_json::{Value, json};

use super::api_client::ApiClient;
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome, invalid_options};
use super::parameter::{flag, option};
use super::term::{Program, escape_control_characters};
use crate::api::data::ExportFile;

/// Time limit for an export or import. A million users take minutes.
pub(crate) const JOB_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// The data that no export has. Scripts read the path from standard output, so this goes to standard error.
pub(super) const NOT_EXPORTED: &str = "Not in an export: sessions and their queues, the messages of streams and declared queues, delayed \
    messages, the buffers and dead letters of rules, the births of Sparkplug, the files in etc, and the plugins \
    and modules that each node has loaded.\n";

const EXPORT: Command =
    command("data export", "Export users, acls, bans, accounts, rules and retained messages to a file")
        .post("data/export?retained=true")
        .refusal("The emqx data export failed due to {cause}.")
        .run(export);

pub(crate) const IMPORT: Command = command(
    "data import <File>",
    "Import an export of this broker or of EMQ X 4, or a directory that a join has set aside",
)
.options(&[
    option("env", "JSON", "replace these keys of the file"),
    option("tenant", "NAME", "take only this tenant").not_empty(),
    flag("restore-deleted", "also take tenants that were deleted"),
])
.post("data/import")
.refusal("The emqx data import failed: {cause}")
.missing("The emqx data import failed: not_found while reading {File}.");

pub(super) const COMMANDS: &[Command] = &[
    EXPORT,
    Command { words: "data export --retained", description: "", ..EXPORT },
    Command {
        words: "data export --tenant <Name>",
        description: "Export one tenant with its retained messages",
        ..EXPORT
    }
    .post("data/tenants/{Name}/export"),
    IMPORT.run(|call| import(call, "The emqx data has been imported successfully.")),
];

fn export(call: &mut CommandCall<'_>) -> Outcome {
    let file: ExportFile = call.post_with_progress(&call.request()?.0, None, JOB_TIMEOUT, progress)?;
    let path = match call.api.is_remote() {
        true => format!("data/backup/{} of {}", file.filename, file.node),
        false => call.api.node.data_dir.join("backup").join(&file.filename).display().to_string(),
    };
    call.print(&file, format!("The emqx data has been successfully exported to {path}.\n"))?;
    Ok(call.err.write_all(if call.json { "" } else { NOT_EXPORTED }.as_bytes())?)
}

/// Imports a file, and prints `success`, the skipped entries and the numbers of the others.
pub(crate) fn import(call: &mut CommandCall<'_>, success: &str) -> Outcome {
    let file = call.arg("File");
    let mut body = json!({"filename": file, "path": std::path::absolute(&file).unwrap_or_default()});
    if call.api.is_remote() && std::path::Path::new(&file).is_file() {
        let unreadable = |why| Failure::new("import_failed", format!("{file} cannot be read: {why}"));
        body = json!({"file": BASE64_STANDARD.encode(std::fs::read(&file).map_err(unreadable)?), "encoding": "base64"});
    }
    if call.flag("restore-deleted") {
        body["restore_deleted"] = true.into();
    }
    if let Some(env) = call.value("env") {
        if body["file"].is_string() {
            return Err(invalid_options("--env works only with a file that the node has"));
        }
        body["env"] = serde_json::from_str::<serde_json::Map<_, _>>(&env).map(Value::Object).map_err(|why| {
            let text = format!("The emqx data import failed: --env is not a JSON object: {why}\n");
            Failure::new("bad_parameter", "--env is not a JSON object").with_text(text)
        })?;
    }
    let path = if call.value("tenant").is_some() { "data/tenants/{tenant}/import" } else { call.command.path };
    let done: Imported = call.post_with_progress(&call.request_to(path)?.0, Some(body), JOB_TIMEOUT, progress)?;
    let mut text = format!("{success}\n");
    // The text of EMQ X has no numbers.
    for (kind, count) in done.imported.iter().filter(|_| call.program == Program::Flockmq) {
        text += &format!("Imported {kind}: {count}\n");
    }
    if done.imported.is_empty() && call.program == Program::Flockmq {
        text += "No entry is imported.\n";
    }
    for (kind, names) in &done.skipped {
        text += &format!("Not imported: {kind}: {}\n", escape_control_characters(&names.join(", ")));
    }
    call.print(&done, text)
}

/// Returns the line that standard error shows while an export or import runs.
pub(crate) fn progress(api: &mut ApiClient) -> Option<String> {
    let Progress { job, is_checking, done, total } = api.get("/api/v4/data/progress").ok()?;
    let far = if total == 0 { "reading".to_owned() } else { format!("{done} of {total} entries") };
    Some(format!("{}: {far}{}", job?, if is_checking { " checked" } else { "" }))
}
