//! Commands about the sessions of offline clients, in the whole cluster: `sessions`.

use std::fmt::Write;
use std::time::Duration;

use config::value::{byte_size, duration};
use hyper::Method;
use platform::format::{size, uptime};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, FailureMessage, Outcome};
use super::options::{self, Parameter};
use super::term::escape_control_characters;
use crate::api::absent::Ended;
use crate::api::clients::Client;

pub(super) const COMMANDS: &[Command] = command_table! {
    "sessions list [Options]" => list, "List absent sessions: --absent 2h --messages N --bytes 1MB --clientid PART --username U --zone Z --sort messages|bytes|absence --limit N";
    "sessions end [Options]" => delete_offline_sessions, "Count the absent sessions with these filters; with --yes, delete them";
};

const OPTIONS: [Parameter; 8] = [
    Parameter::text("absent", "-a", "--absent"),
    Parameter::text("messages", "-m", "--messages"),
    Parameter::text("bytes", "-b", "--bytes"),
    Parameter::text("clientid", "-c", "--clientid"),
    Parameter::text("username", "-u", "--username"),
    Parameter::text("zone", "-z", "--zone"),
    Parameter::text("sort", "-s", "--sort"),
    Parameter::text("limit", "-l", "--limit"),
];
/// Number of entries at the start of `OPTIONS` that are filters.
const FILTERS: usize = 6;
const LISTED: &str = "50";

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let given = options::parse(&call.args, &[], &OPTIONS)?;
    let order = match given["sort"].as_str() {
        None | Some("messages") => "mqueue_len&_order=desc",
        Some("bytes") => "mqueue_bytes&_order=desc",
        Some("absence") => "disconnected_at",
        Some(_) => return Err(options::invalid_options("--sort is messages, bytes or absence")),
    };
    let limit = parse_number("--limit", given["limit"].as_str().unwrap_or(LISTED))?;
    if limit == 0 {
        return Err(options::invalid_options("--limit is at least 1"));
    }
    let path = format!("/api/v4/clients?{}&_sort={order}&_limit={limit}", filter_query_string(&given)?);
    let (clients, silent) = call.api.get_from_all_nodes::<Client>(&path)?;
    call.api.silent.extend(silent);
    let mut text = format!("{:>10} {:>9}  {:<42} CLIENT ID\n", "MESSAGES", "BYTES", "ABSENT FOR");
    for Client { clientid, disconnected_at_ms, counts, .. } in &clients {
        let away = platform::Clock::epoch().0.saturating_sub(disconnected_at_ms.unwrap_or(u64::MAX));
        let (bytes, away) = (size(counts.mqueue_bytes), uptime(Duration::from_millis(away)));
        let _ =
            writeln!(text, "{:>10} {bytes:>9}  {away:<42} {}", counts.mqueue_len, escape_control_characters(clientid));
    }
    if clients.len() as u64 == limit {
        text += "There may be more: raise --limit. `sessions end` without --yes counts them all.\n";
    }
    call.print(&clients, if clients.is_empty() { "No absent session matches.\n" } else { &text })
}

fn delete_offline_sessions(call: &mut CommandCall<'_>) -> Outcome {
    let (yes, words): (Vec<&str>, Vec<&str>) = call.args.iter().partition(|word| **word == "--yes");
    let path =
        format!("/api/v4/sessions/end?{}", filter_query_string(&options::parse(&words, &[], &OPTIONS[..FILTERS])?)?);
    let ended: Ended = call.api.send(Method::POST, &path, Some(json!({"dry_run": yes.is_empty()})))?;
    let Ended { dry_run, sessions, messages, bytes, examples, unfinished } = &ended;
    let verb = if *dry_run { "Nothing has been changed. --yes would delete" } else { "Deleted" };
    let mut text = format!("{verb} {sessions} sessions with {messages} queued messages ({})\n", size(*bytes));
    examples.iter().for_each(|id| _ = writeln!(text, "  {}", escape_control_characters(id)));
    if *sessions > examples.len() as u64 {
        let _ = writeln!(text, "  and {} more", sessions - examples.len() as u64);
    }
    if unfinished.is_empty() {
        return call.print(&ended, text);
    }
    let message = format!("Sessions may be left: {} did not answer or had no quorum.", unfinished.join(", "));
    Err(Failure::Message(Box::new(FailureMessage {
        error: "unfinished".into(),
        text: format!("{text}{}\n", escape_control_characters(&message)),
        message,
        node: None,
        details: Some(("ended", json!(ended))),
    })))
}

/// Converts the filter options into the query string for the API.
fn filter_query_string(given: &Value) -> Result<String, Failure> {
    let mut query = "conn_state=disconnected".to_owned();
    for (option, value) in given.as_object().into_iter().flatten() {
        let text = value.as_str().unwrap_or_default();
        let invalid = |why: String| options::invalid_options(&format!("--{option}: {why}"));
        let (name, value) = match option.as_str() {
            // An unset variable of a script must not select all sessions.
            _ if text.is_empty() => return Err(invalid("the value is empty".into())),
            "absent" => {
                let now = platform::Clock::epoch().0 / 1_000;
                ("_lte_disconnected_at", now.saturating_sub(duration(text).map_err(invalid)?.as_secs()).to_string())
            }
            "messages" => ("_gte_mqueue_len", parse_number("--messages", text)?.to_string()),
            "bytes" => ("_gte_mqueue_bytes", byte_size(text).map_err(invalid)?.to_string()),
            "clientid" => ("_like_clientid", percent_encode(text)),
            "username" | "zone" => (option.as_str(), percent_encode(text)),
            _ => continue,
        };
        let _ = write!(query, "&{name}={value}");
    }
    Ok(query)
}

fn parse_number(option: &str, text: &str) -> Result<u64, Failure> {
    text.parse().map_err(|_| options::invalid_options(&format!("{option} needs a number")))
}
