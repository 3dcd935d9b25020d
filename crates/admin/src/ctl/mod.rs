//! The administration commands, under the names `emqx_ctl` and `flockmq` (decisions/management.md#a-command-is-a-row).
//!
//! A command is a request to the node's REST API over the Unix socket in its data directory. So all that a command does is also
//! possible over that API. Each topic has a file with its rows (`command.rs`). `parser.rs` finds the row of a command line,
//! `call.rs` runs it, and `help.rs` describes it.
//!
//! With `--json` the output is one JSON document: the data of the answer, or an object with `error` and `message`.

mod accounts;
mod acl;
mod alarms;
pub(crate) mod api_client;
mod backup;
mod bans;
mod bridges;
mod buffers;
pub(crate) mod call;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod command;
pub(crate) mod conf;
pub(crate) mod data;
mod declared;
mod devices;
mod draining;
mod durable;
pub(crate) mod failure;
pub mod flockmq;
mod help;
mod hook_servers;
pub(crate) mod listeners;
mod log;
mod measured;
mod message_trace;
mod modules;
pub(crate) mod node;
pub(crate) mod parameter;
mod parser;
mod proto_files;
mod queues;
mod remote;
mod replays;
mod retained;
mod rules;
mod schemas;
mod secrets;
mod security;
mod sessions;
pub(crate) mod subscriptions;
mod table;
mod tenants;
pub(crate) mod term;
#[cfg(test)]
mod tests;
mod traces;
mod users;
mod vm;

use std::io::Write;
use std::sync::Arc;

use serde_json::{Value, json};

use api_client::ApiClient;
use call::CommandCall;
use command::Command;
use failure::{Failure, Outcome, denied_message};
use parser::{Mismatch, Parser};
use remote::Server;
use term::Program;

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
    declared::COMMANDS,
    schemas::COMMANDS,
    subscriptions::COMMANDS,
    durable::COMMANDS,
    draining::COMMANDS,
    security::COMMANDS,
    bans::COMMANDS,
    devices::COMMANDS,
    users::COMMANDS,
    acl::COMMANDS,
    accounts::COMMANDS,
    tenants::COMMANDS,
    data::COMMANDS,
    backup::COMMANDS,
    conf::COMMANDS,
    modules::COMMANDS,
    hook_servers::COMMANDS,
    measured::COMMANDS,
    rules::COMMANDS,
    replays::COMMANDS,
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

/// The exit status of `--exit-code` if something differs.
const DIFFERS: u8 = 2;

/// Runs one command of `emqx_ctl` and returns the exit status.
///
/// The status is 0 for success, which includes the output `Ignore.` and a requested usage text. Otherwise it is 1.
pub fn run(words: &[String], node: &ControlledNode, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    run_with(&[], words, node, out, err)
}

/// Like [`run`], with further commands. They win over those with the same words.
pub(crate) fn run_with(
    further: &[&'static [Command]],
    words: &[String],
    node: &ControlledNode,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    run_line(&parser(Program::EmqxCtl, further), words, node, out, err)
}

fn parser(program: Program, further: &[&'static [Command]]) -> Parser {
    let rows = further.iter().chain(TOPICS).copied().flatten().collect();
    Parser { program, rows, further: further.iter().map(|rows| rows.len()).sum() }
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

fn run_line(parser: &Parser, line: &[String], node: &ControlledNode, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    // A line that fits no command gets its error as JSON too.
    let json = line.iter().take_while(|word| *word != "--").any(|word| word == "--json");
    let mut group = String::new();
    let outcome = parser.command_words(line).and_then(|words| {
        group.extend(words.first().cloned());
        let Some((command, given)) = find_command(parser, line, &words, json, out, err)? else { return Ok(()) };
        let api = ApiClient::new(node);
        run_command(CommandCall { command, given, api, program: parser.program, json, out, err })
    });
    let failure = match outcome.and_then(|()| Ok(out.flush()?)) {
        Ok(()) => return 0,
        Err(Failure::Differs) => return DIFFERS,
        Err(failure) => failure,
    };
    // If the failure cannot be printed, the exit status still reports it.
    let _ = match parser.program {
        Program::Flockmq if !json => {
            failure.explain(&node.data_dir, |error| help::next_step(parser, &group, error), out, err)
        }
        _ => failure.print(&node.name, json, out, err),
    };
    1
}

/// Returns the row of a line and its values, or `None` after printing the help that the line asks for.
fn find_command(
    parser: &Parser,
    line: &[String],
    words: &[String],
    json: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<Option<(&'static Command, Value)>, Failure> {
    let is_help = |word: &str| ["help", "--help", "-h"].contains(&word);
    let words = Vec::from_iter(words.iter().map(String::as_str));
    let asks_first = words.first().is_none_or(|word| is_help(word));
    let words = if asks_first { words.get(1..).unwrap_or_default() } else { &words };
    let group = words.first().copied();
    if let Some(unknown) = group.filter(|group| parser.group(group).next().is_none()) {
        return Err(unknown_group(parser, unknown));
    }
    if !asks_first && !matches!(words, [_, word] if is_help(word)) {
        match parser.parse(line, words) {
            Ok(found) => return Ok(Some(found)),
            Err(_) if words.contains(&"--help") || words.last().is_some_and(|word| is_help(word)) => {}
            Err(Mismatch::Options(failure)) => return Err(failure),
            Err(Mismatch::Words(why)) if parser.program == Program::Flockmq => {
                return Err(Failure::new("unknown_command", why));
            }
            Err(Mismatch::Words(why)) => {
                if !json {
                    writeln!(err, "Error: {why}. Nothing was done.")?;
                }
                let (text, rows) = help::usage(parser, group);
                return Err(Failure::new("unknown_command", why).with_text(text).with_field("usage", rows));
            }
        }
    }
    let text = match parser.program {
        Program::Flockmq if group.is_none() => help::overview(parser),
        Program::Flockmq => help::of_commands(parser, words),
        Program::EmqxCtl if json => format!("{}\n", json!({"usage": help::usage(parser, group).1})),
        Program::EmqxCtl => help::usage(parser, group).0,
    };
    Ok(out.write_all(text.as_bytes()).map(|()| None)?)
}

fn unknown_group(parser: &Parser, word: &str) -> Failure {
    let name = word.split('=').next().unwrap_or_default();
    if parser.program == Program::EmqxCtl {
        let nearest = config::nearest_word(&name.to_lowercase(), parser.rows.iter().map(|row| row.group()));
        let hint = nearest.map(|word| format!(" Did you mean `{word}`?")).unwrap_or_default();
        let text = format!("Unknown command `{name}`.{hint}\n`emqx_ctl help` lists all commands.\n");
        return Failure::new("unknown_command", format!("there is no command {name}")).with_text(text);
    }
    let groups = help::groups(parser);
    if groups.contains(&word) {
        return Failure::new("only_on_node", format!("`{word}` acts only on this machine"));
    }
    let nearest = config::nearest_word(&name.to_lowercase(), groups.into_iter());
    let hint = nearest.map(|word| format!("; did you mean `{word}`?")).unwrap_or_default();
    Failure::new("unknown_group", format!("there is no command `{name}`{hint}"))
}

fn run_command(mut call: CommandCall<'_>) -> Outcome {
    if call.program == Program::Flockmq {
        call.api.server = Server::chosen(&call.given)?.map(Arc::new);
    }
    if call.api.server.as_deref().is_some_and(Server::exposes_key) {
        writeln!(call.err, "Warning: the API key crosses the network in clear text. Use https.")?;
    }
    // A row with its own option `--tenant` names a tenant, but acts as the platform.
    let is_own = call.command.options.iter().any(|option| option.name == "tenant");
    call.api.tenant = call.given["tenant"].as_str().filter(|_| !is_own).map(str::to_owned);
    if let Some(name) = parser::argument_of_tenant(call.command)
        && let Some(tenant) = call.api.tenant.take()
    {
        call.given[name] = mqtt::tenant::qualify(&tenant, &call.arg(name)).into();
    }
    call.api.has_consent = call.flag("yes");
    secrets::check_arguments(&mut call)?;
    let outcome = (call.command.run)(&mut call).map_err(|failure| call.with_text_of_row(failure));
    call.api.warnings.dedup();
    for warning in &call.api.warnings {
        writeln!(call.err, "Warning: {}", term::escape_control_characters(warning))?;
    }
    // The `cluster` and `durable` commands already list these nodes in their own output.
    if !call.api.silent.is_empty() && !["cluster", "durable"].contains(&call.command.group()) {
        let nodes = Vec::from_iter(call.api.silent).join(", ");
        writeln!(call.err, "No answer from {nodes}: the result may be incomplete.")?;
    }
    outcome
}
