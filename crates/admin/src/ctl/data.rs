//! Commands about exports: `data`.

use std::time::Duration;

use management::transfer::Progress;
use management::transfer::import::Imported;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::options::{self, Parameter};
use super::term::escape_control_characters;
use crate::api::data::ExportFile;

/// Time limit for an export or import. A million users take minutes.
pub(crate) const JOB_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// The data that no export has. Scripts read the path from standard output, so this goes to standard error.
pub(super) const NOT_EXPORTED: &str = "Not in an export: sessions and their queues, the messages of streams and declared queues, delayed \
    messages, the buffers and dead letters of rules, and the files in etc.\n";

pub(super) const COMMANDS: &[Command] = command_table! {
    "data export" => |call| export(call, "export?retained=true"), "Export users, acls, bans, accounts, rules and retained messages to a file";
    "data export --retained" => |call| export(call, "export?retained=true"), "";
    "data export --tenant <Name>" => |call| export(call, &format!("tenants/{}/export", percent_encode(&call.arg(0)))), "Export one tenant with its retained messages";
    "data import <File> [Options]" => import, "Import an export of this broker or of EMQ X 4, or a directory that a join has set aside. --env JSON replaces keys of the file, --tenant NAME takes only that tenant, --restore-deleted also takes deleted tenants";
};

fn export(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    let failed = |failure| match failure {
        Failure::Refused(refused) => {
            let text = format!("The emqx data export failed due to {}.\n", escape_control_characters(&refused.message));
            Failure::message(&refused.error, &refused.message, text)
        }
        other => other,
    };
    let file: ExportFile = run_job_with_progress(call, &format!("/api/v4/data/{path}"), None).map_err(failed)?;
    let path = call.api.data_dir().join("backup").join(&file.filename);
    let text = format!("The emqx data has been successfully exported to {}.\n", path.display());
    call.print(&file, text)?;
    Ok(call.err.write_all(if call.json { "" } else { NOT_EXPORTED }.as_bytes())?)
}

fn import(call: &mut CommandCall<'_>) -> Outcome {
    import_and_say(call, "The emqx data has been imported successfully.")
}

/// Imports the file of the first argument, and prints `success` and the skipped entries.
pub(crate) fn import_and_say(call: &mut CommandCall<'_>, success: &str) -> Outcome {
    let file = call.arg(0);
    let mut body = json!({"filename": file, "path": std::path::absolute(&file).unwrap_or_default()});
    if call.api.is_remote() && std::path::Path::new(&file).is_file() {
        let unreadable = |why| Failure::message("import_failed", &format!("{file} cannot be read: {why}"), "");
        body = json!({"file": config::text_file::read(file.as_ref(), None).map_err(unreadable)?});
    }
    let (flags, words): (Vec<_>, Vec<_>) =
        call.args[1..].iter().copied().partition(|word| *word == "--restore-deleted");
    let given = options::parse(&words, &[], &[Parameter::long("env", "--env"), Parameter::long("tenant", "--tenant")])?;
    let tenant = given["tenant"].as_str().map(|name| format!("tenants/{}/", percent_encode(name))).unwrap_or_default();
    if !flags.is_empty() {
        body["restore_deleted"] = true.into();
    }
    if let Some(env) = given["env"].as_str() {
        if body["file"].is_string() {
            return Err(options::invalid_options("--env works only with a file that the node has"));
        }
        body["env"] = serde_json::from_str::<serde_json::Map<_, _>>(env).map(Value::Object).map_err(|why| {
            let text = format!("The emqx data import failed: --env is not a JSON object: {why}\n");
            Failure::message("bad_parameter", "--env is not a JSON object", text)
        })?;
    }
    let failed = |failure| match failure {
        Failure::Refused(refused) => {
            let reason = match refused.error.as_str() {
                "not_found" => format!("not_found while reading {}.", escape_control_characters(&file)),
                _ => escape_control_characters(&refused.message),
            };
            let text = format!("The emqx data import failed: {reason}\n");
            Failure::message(&refused.error, &refused.message, text)
        }
        other => other,
    };
    let done: Imported =
        run_job_with_progress(call, &format!("/api/v4/data/{tenant}import"), Some(body)).map_err(failed)?;
    let mut text = format!("{success}\n");
    for (kind, names) in &done.skipped {
        text += &format!("Not imported: {kind}: {}\n", escape_control_characters(&names.join(", ")));
    }
    call.print(&done, text)
}

/// Requests an export or import job. While it runs, standard error shows its progress.
fn run_job_with_progress<T: DeserializeOwned + Send>(
    call: &mut CommandCall<'_>,
    path: &str,
    body: Option<Value>,
) -> Result<T, Failure> {
    call.post_with_progress(path, body, JOB_TIMEOUT, |api| {
        let Progress { job, done, total } = api.get("/api/v4/data/progress").ok()?;
        let far = if total == 0 { "reading".to_owned() } else { format!("{done} of {total} entries") };
        Some(format!("{}: {far}", job?))
    })
}
