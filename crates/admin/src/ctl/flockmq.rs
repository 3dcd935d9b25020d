//! The administration commands under the name `flockmq`: those of `emqx_ctl` with tables and sentences, `apply` and `dump`.

mod apply;
mod errors;
mod files;
mod help;
pub(super) mod table;
mod views;

use std::io::Write;
use std::sync::Arc;

pub use help::{complete, overview};

use super::api_client::ApiClient;
use super::command::Command;
use super::failure::{Failure, Outcome};
use super::options::invalid_options;
use super::remote::Server;
use super::{ControlledNode, Style, find_and_run, misuse, with_commands};

/// The options that choose a node on another machine, and their variables.
pub const SERVER_OPTIONS: [(&str, &str); 3] =
    [("--server", "FLOCKMQ_SERVER"), ("--api-key", "FLOCKMQ_API_KEY"), ("--cacert", "FLOCKMQ_CACERT")];

/// The exit status of `--exit-code` if something differs.
const DIFFERS: u8 = 2;

/// Runs one command and returns the exit status. `is_version_5` adds the commands of EMQX 5.
pub fn run(
    words: &[String],
    node: &ControlledNode,
    is_version_5: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    let mut words = Vec::from_iter(words.iter().map(String::as_str));
    let json = words.extract_if(.., |word| *word == "--json").count() > 0;
    let server = take_server(&mut words);
    let table = table(is_version_5 && matches!(server, Ok(None)));
    let outcome = server.and_then(|server| {
        if server.as_ref().is_some_and(Server::exposes_key) {
            writeln!(err, "Warning: the API key crosses the network in clear text. Use https.")?;
        }
        run_command(&table, &words, ApiClient::for_flockmq(node, server.map(Arc::new)), json, out, err)
    });
    match outcome.and_then(|()| Ok(out.flush()?)) {
        Ok(()) => 0,
        Err(Failure::Differs) => DIFFERS,
        Err(failure) => {
            // If the failure cannot be printed, the exit status still reports it.
            let _ = match json {
                true => failure.print(&node.name, json, out, err),
                false => errors::describe(failure, &words, &table, node).map_or(Ok(()), |text| writeln!(err, "{text}")),
            };
            1
        }
    }
}

fn table(is_version_5: bool) -> Vec<&'static Command> {
    let of_5 = if is_version_5 { crate::v5::FURTHER_COMMANDS } else { &[] };
    with_commands(&[&[apply::COMMANDS], of_5].concat())
}

/// Removes the options of [`SERVER_OPTIONS`] from a command line. Returns `None` for the node of this machine.
fn take_server(words: &mut Vec<&str>) -> Result<Option<Server>, Failure> {
    let mut take = |(option, variable): (&str, &str)| {
        let Some(at) = words.iter().position(|word| word.split('=').next() == Some(option)) else {
            return Ok(std::env::var(variable).ok());
        };
        let attached = words.remove(at).split_once('=').map(|(_, value)| value);
        let value = attached.or_else(|| (at < words.len()).then(|| words.remove(at)));
        value.map(|value| Some(value.to_owned())).ok_or_else(|| invalid_options(&format!("{option} needs a value")))
    };
    let [url, key, cacert] = SERVER_OPTIONS.map(&mut take);
    let (key, cacert) = (key?, cacert?.filter(|path| !path.is_empty()).map(Into::into));
    // An empty URL is refused too: an unset variable of a script must not select the node of this machine.
    url?.map(|url| Server::new(&url, key.as_deref(), cacert).map_err(|why| invalid_options(&why))).transpose()
}

fn run_command(
    table: &[&'static Command],
    words: &[&str],
    api: ApiClient,
    json: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Outcome {
    let (commands, first) = (|| table.iter().copied(), words.first().copied().unwrap_or_default());
    if !commands().any(|command| command.first_word() == first) {
        if help::first_words().any(|word| word == first) {
            return Err(Failure::message("only_on_node", &format!("`{first}` acts only on this machine"), ""));
        }
        let nearest = config::nearest_word(&first.to_lowercase(), help::first_words());
        let hint = nearest.map(|word| format!("; did you mean `{word}`?")).unwrap_or_default();
        let name = first.split('=').next().unwrap_or_default();
        return Err(Failure::message("unknown_group", &format!("there is no command `{name}`{hint}"), ""));
    }
    if matches!(words, [_, .., "--help"] | [_, "-h" | "help"]) {
        return Ok(out.write_all(help::of_group(first, table).as_bytes())?);
    }
    let mismatch = || Failure::message("unknown_command", &misuse::explain_mismatch(words, commands()), "");
    let style = if json { Style::Json } else { Style::Tables(views::of_command) };
    find_and_run(table, words, api, style, out, err)?.ok_or_else(mismatch)
}
