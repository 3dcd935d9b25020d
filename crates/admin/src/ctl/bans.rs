//! Commands about bans: `banned`.

use platform::Clock;
use serde_json::Value;

use super::command::{Command, command};
use super::failure::NOT_FOUND;
use super::parameter::argument;

pub(super) const COMMANDS: &[Command] = &[
    command("banned list", "List the banned").list("banned").columns("as who by at until reason"),
    command(
        "banned add <As> <Who> [Duration]",
        "Ban a clientid, username, peerhost, peerhost_net, clientid_re, username_re or certificate; seconds, an age such as 7d, or the end may follow",
    )
    .options(&[argument("Duration").field("until").read(end_of_ban)])
    .post("banned")
    .fields(r#"{"until":null,"by":"emqx_ctl"}"#),
    command("banned del <As> <Who>", "End a ban").delete("banned/{As}/{Who}").missing(NOT_FOUND),
];

/// Reads a duration or a time. A number of ten digits is a time, and one that looks like a date is refused.
fn end_of_ban(text: &str) -> Result<Value, String> {
    // The current time is rounded up, so that the ban does not end early.
    let now = Clock::epoch_secs() + 1;
    let is_time = match text.parse::<u64>() {
        Ok(number @ 20_000_101..=20_991_231) => {
            (1..=12).contains(&(number / 100 % 100)) && (1..=31).contains(&(number % 100))
        }
        Ok(number) => number >= 1_000_000_000,
        Err(_) => text.contains('-'),
    };
    if !is_time {
        return Ok(now.saturating_add(super::parameter::seconds(text)?).into());
    }
    let end = platform::format::read_seconds(text)?;
    if end >= now { Ok(end.into()) } else { Err(format!("{text} is in the past")) }
}
