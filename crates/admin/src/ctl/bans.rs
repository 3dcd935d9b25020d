//! Commands about bans: `banned`.

use std::time::{SystemTime, UNIX_EPOCH};

use hyper::Method;
use platform::format::local_time;
use serde_json::json;

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use super::users::send_access_change;
use crate::api::bans::Banned;

pub(super) const COMMANDS: &[Command] = command_table! {
    "banned list" => list, "List the banned";
    "banned add <As> <Who>" => add, "Ban a clientid, username, peerhost, peerhost_net, clientid_re or username_re for good";
    "banned add <As> <Who> <Seconds>" => add, "The same for a while";
    "banned del <As> <Who>" => delete, "End a ban";
};

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let time = |at: Option<u64>| at.map_or_else(|| "infinity".to_owned(), |at| local_time(at.saturating_mul(1_000)));
    call.print_list("/api/v4/banned", |ban: &Banned| {
        format!(
            "Banned({}={}, by={}, reason={}, at={}, until={})\n",
            ban.kind,
            escape_control_characters(&ban.who),
            escape_control_characters(ban.by.as_deref().unwrap_or_default()),
            escape_control_characters(ban.reason.as_deref().unwrap_or_default()),
            time(ban.at),
            time(ban.until),
        )
    })
}

fn add(call: &mut CommandCall<'_>) -> Outcome {
    let seconds = match call.args.get(2).map(|text| text.parse::<u64>()) {
        None => None,
        Some(Ok(seconds)) if seconds > 0 => Some(seconds),
        Some(_) => {
            let message = "SECONDS should be a number from 1";
            return Err(Failure::message("bad_parameter", message, format!("Error: {message}\n")));
        }
    };
    // The current time is rounded up, so that the ban does not end early.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() + 1);
    let until = seconds.map(|seconds| now.saturating_add(seconds));
    let body = json!({"as": call.arg(0), "who": call.arg(1), "until": until, "by": "emqx_ctl"});
    send_access_change(call, Method::POST, "/api/v4/banned", Some(body))
}

fn delete(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/banned/{}/{}", percent_encode(&call.arg(0)), percent_encode(&call.arg(1)));
    send_access_change(call, Method::DELETE, &path, None)
}
