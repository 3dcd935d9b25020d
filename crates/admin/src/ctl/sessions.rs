//! Commands about the sessions of offline clients, in the whole cluster: `sessions`.

use std::fmt::Write;

use hyper::Method;
use platform::Clock;
use platform::format::size;
use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome, invalid_options};
use super::parameter::{Parameter, option};
use super::term::escape_control_characters;
use crate::api::absent::Ended;

const OPTIONS: &[Parameter] = &[
    option("absent", "AGE", "absent for at least so long")
        .short('a')
        .read(ago)
        .field("_lte_disconnected_at")
        .in_query(),
    option("messages", "N", "with at least so many messages").short('m').number().field("_gte_mqueue_len").in_query(),
    option("bytes", "SIZE", "with a queue of at least this size")
        .short('b')
        .read(bytes)
        .field("_gte_mqueue_bytes")
        .in_query(),
    option("clientid", "PART", "with this text in the client id")
        .short('c')
        .not_empty()
        .field("_like_clientid")
        .in_query(),
    option("username", "NAME", "of this user").short('u').not_empty().in_query(),
    option("zone", "ZONE", "in this zone").short('z').not_empty().in_query(),
    option("sort", "ORDER", "the largest first").short('s').one_of(&["messages", "bytes", "absence"]),
    option("limit", "N", "at most so many (50)").short('l').number(),
];
/// The options that select sessions.
const FILTERS: &[Parameter] = OPTIONS.split_at(6).0;
const LISTED: u64 = 50;

pub(super) const COMMANDS: &[Command] = &[
    command("sessions list", "List absent sessions")
        .options(OPTIONS)
        .get("clients?conn_state=disconnected")
        .columns("clientid mqueue_len inflight mqueue_bytes disconnected_at")
        .empty("No absent session matches.\n")
        .run(list),
    command("sessions end", "Count the absent sessions with these filters; with --yes, delete them")
        .options(FILTERS)
        .post("sessions/end?conn_state=disconnected")
        .run(end),
];

fn ago(text: &str) -> Result<Value, String> {
    Ok(Clock::epoch_secs().saturating_sub(config::human::age(text)?.as_secs()).into())
}

fn bytes(text: &str) -> Result<Value, String> {
    Ok(config::human::size(text)?.into())
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let order = match call.take("sort").as_deref() {
        Some("bytes") => "mqueue_bytes&_order=desc",
        Some("absence") => "disconnected_at",
        _ => "mqueue_len&_order=desc",
    };
    let limit = call.take("limit").and_then(|limit| limit.parse().ok()).unwrap_or(LISTED);
    if limit == 0 {
        return Err(invalid_options("--limit is at least 1"));
    }
    let clients: Vec<Value> = call.api.get(&format!("{}&_sort={order}&_limit={limit}", call.request()?.0))?;
    if clients.len() as u64 == limit && !call.json {
        call.api
            .warnings
            .push("There may be more: raise --limit. `sessions end` without --yes counts them all".to_owned());
    }
    call.show(&clients.into())
}

fn end(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"dry_run": !call.api.has_consent});
    let ended: Ended = call.api.send(Method::POST, &call.request()?.0, Some(body))?;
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
    Err(Failure::new("unfinished", message).with_report(text).with_field("ended", json!(ended)))
}
