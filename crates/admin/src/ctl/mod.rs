//! `emqx_ctl`: the commands of EMQ X 4.4, with the same words and texts.
//!
//! A command is a request to the node's REST API over the Unix socket in its data directory. So all that `emqx_ctl` does is
//! also possible over that API. Each topic has a file with its rows of the table of commands and their functions. The usage
//! is made from the same table.
//!
//! With `--json` as the last word the output is one JSON document: the data of the answer, or an object with `error` and
//! `message`.

mod accounts;
mod acl;
mod alarms;
pub(crate) mod api_client;
mod bans;
mod bridges;
mod buffers;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod command;
pub(crate) mod conf;
pub(crate) mod data;
mod declared;
mod draining;
mod durable;
pub(crate) mod failure;
pub mod flockmq;
mod hook_servers;
mod listeners;
mod log;
mod login_options;
mod measured;
mod message_trace;
mod misuse;
mod modules;
mod node;
pub(crate) mod options;
mod proto_files;
mod queues;
mod remote;
mod retained;
mod rules;
mod schemas;
mod security;
mod sessions;
mod subscriptions;
mod tenants;
pub(crate) mod term;
#[cfg(test)]
mod tests;
mod traces;
mod users;
mod vm;

use std::io::Write;

use serde_json::{Value, json};

use api_client::ApiClient;
use command::{Command, CommandCall};
use failure::{Failure, FailureMessage, Outcome, denied_message};
use login_options::LoginOptions;

pub use self::security::security_report;
pub use api_client::ControlledNode;
pub use term::erlang_atom;

/// All commands in groups, in the order of the usage text.
static TOPICS: &[&[Command]] = &[
    node::COMMANDS,
    cluster::COMMANDS,
    clients::COMMANDS,
    sessions::COMMANDS,
    queues::COMMANDS,
    declared::QUEUES,
    declared::STREAMS,
    schemas::COMMANDS,
    subscriptions::COMMANDS,
    durable::COMMANDS,
    draining::COMMANDS,
    security::COMMANDS,
    bans::COMMANDS,
    users::COMMANDS,
    acl::COMMANDS,
    accounts::COMMANDS,
    tenants::COMMANDS,
    data::COMMANDS,
    conf::COMMANDS,
    modules::COMMANDS,
    hook_servers::COMMANDS,
    measured::COMMANDS,
    rules::COMMANDS,
    listeners::COMMANDS,
    vm::COMMANDS,
    alarms::COMMANDS,
    log::COMMANDS,
    traces::COMMANDS,
    message_trace::COMMANDS,
    retained::COMMANDS,
    bridges::COMMANDS,
    buffers::COMMANDS,
];

fn commands() -> impl Iterator<Item = &'static Command> {
    TOPICS.iter().copied().flatten()
}

/// Runs one command and returns the exit status.
///
/// The status is 0 for success, which includes the output `Ignore.` and a requested usage text. Otherwise it is 1.
pub fn run(words: &[String], node: &ControlledNode, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    run_with(&[], words, node, out, err)
}

/// Like [`run`], with further commands. They replace those with the same words.
pub(crate) fn run_with(
    further: &[&'static [Command]],
    words: &[String],
    node: &ControlledNode,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    let table = with_commands(further);
    let mut words: Vec<&str> = words.iter().map(String::as_str).collect();
    let json = words.pop_if(|last| *last == "--json").is_some();
    let outcome = run_command(&table, &words, node, json, out, err);
    match outcome.and_then(|()| Ok(out.flush()?)) {
        Ok(()) => 0,
        Err(failure) => {
            // If the failure cannot be printed, the exit status still reports it.
            let _ = failure.print(&node.name, json, out, err);
            1
        }
    }
}

fn with_commands(further: &[&'static [Command]]) -> Vec<&'static Command> {
    let further = || further.iter().copied().flatten();
    further().chain(commands().filter(|own| further().all(|other| other.words != own.words))).collect()
}

/// True if the node answers.
pub fn ping(node: &ControlledNode) -> bool {
    ApiClient::new(node).get_text("/status").is_ok()
}

/// The name of the node that runs in this data directory.
pub fn running_node_name(node: &ControlledNode) -> Option<String> {
    let status = ApiClient::new(node).get_text("/status").ok()?;
    Some(status.strip_prefix("Node ")?.split_once(" is ")?.0.to_owned())
}

/// Returns an error message if the current user is not allowed to control the node.
pub fn permission_error(node: &ControlledNode) -> Option<String> {
    match ApiClient::new(node).get_text("/status") {
        Err(Failure::Denied(socket)) => Some(denied_message(&socket)),
        _ => None,
    }
}

fn run_command(
    table: &[&'static Command],
    words: &[&str],
    node: &ControlledNode,
    json: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Outcome {
    let commands = || table.iter().copied();
    let is_help = |word: &str| ["help", "--help", "-h"].contains(&word);
    let is_topic = |word: &str| commands().any(|command| command.first_word() == word);
    let first = match words {
        [] => return print_usage(table, None, json, out),
        [word] if is_help(word) => return print_usage(table, None, json, out),
        [word, topic, ..] if is_help(word) && is_topic(topic) => return print_usage(table, Some(topic), json, out),
        [word, unknown, ..] if is_help(word) => return Err(misuse::unknown_first_word(unknown, commands())),
        [topic, .., "--help"] if is_topic(topic) => return print_usage(table, Some(topic), json, out),
        [first, ..] => first,
    };
    let style = if json { Style::Json } else { Style::Classic };
    if find_and_run(table, words, ApiClient::new(node), style, out, err)?.is_some() {
        return Ok(());
    }
    let words = &LoginOptions::split(words)?.1;
    if !is_topic(first) {
        return Err(misuse::unknown_first_word(first, commands()));
    }
    if words.last().is_some_and(|last| is_help(last)) {
        return print_usage(table, Some(first), json, out);
    }
    let message = misuse::explain_mismatch(words, commands());
    if !json {
        writeln!(err, "Error: {message}. Nothing was done.")?;
    }
    let (text, usage) = usage(table, Some(first));
    let (error, details) = ("unknown_command".to_owned(), Some(("usage", usage)));
    Err(Failure::Message(Box::new(FailureMessage { error, message, text, node: None, details })))
}

/// The form of the output.
#[derive(Clone, Copy)]
enum Style {
    /// The texts of EMQ X.
    Classic,
    Json,
    /// That of `flockmq`, with the view of each command.
    Tables(fn(&Command) -> Option<&'static str>),
}

/// Returns `None` if the words match no command.
fn find_and_run(
    table: &[&'static Command],
    words: &[&str],
    mut api: ApiClient,
    style: Style,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<Option<()>, Failure> {
    let (login, words) = LoginOptions::split(words)?;
    // The commands of version 5 would ignore these options.
    let candidates = if login == LoginOptions::default() { table.to_vec() } else { commands().collect() };
    let Some((command, args)) = candidates.into_iter().find_map(|it| Some((it, it.matches(&words)?))) else {
        return Ok(None);
    };
    api.tenant = login.tenant.map(str::to_owned);
    let view = if let Style::Tables(view_of) = style { view_of(command) } else { None };
    let mut call = CommandCall { args, login, api, json: matches!(style, Style::Json), view, out, err };
    let outcome = (command.run)(&mut call);
    call.api.warnings.dedup();
    for warning in &call.api.warnings {
        writeln!(call.err, "Warning: {}", call.api.with_own_name(&term::escape_control_characters(warning)))?;
    }
    // The `cluster` and `durable` commands already list these nodes in their own output.
    if !call.api.silent.is_empty() && !["cluster", "durable"].contains(&command.first_word()) {
        let nodes: Vec<String> = call.api.silent.into_iter().collect();
        writeln!(err, "No answer from {}: the result may be incomplete.", nodes.join(", "))?;
    }
    outcome.map(Some)
}

fn print_usage(table: &[&Command], first: Option<&str>, json: bool, out: &mut dyn Write) -> Outcome {
    let (text, rows) = usage(table, first);
    Ok(if json { writeln!(out, "{}", json!({"usage": rows})) } else { out.write_all(text.as_bytes()) }?)
}

/// Returns the usage as text and as JSON: of the commands with the first word `first`, or with `None` of all commands.
fn usage(table: &[&Command], first: Option<&str>) -> (String, Value) {
    let rows = table.iter().filter(|command| !command.description.is_empty());
    let mut rows: Vec<_> = rows.filter(|command| first.is_none_or(|word| word == command.first_word())).collect();
    if table.len() > commands().count() {
        // Further commands join the group of their first word.
        rows.sort_by_key(|row| table.iter().position(|other| other.first_word() == row.first_word()));
    }
    let mut text = if first.is_none() { "Usage: emqx_ctl\n".to_owned() } else { String::new() };
    let mut group = first.unwrap_or_default();
    for row in &rows {
        if row.first_word() != group {
            group = row.first_word();
            text += &format!("{:-<110}\n", "");
        }
        text += &format!("{:<70}# {}\n", row.words, row.description);
    }
    (text, rows.iter().map(|row| json!({"command": row.words, "description": row.description})).collect())
}
