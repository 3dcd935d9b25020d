//! Commands about bans: `banned`.

use serde_json::Value;

use super::command::{Command, command};
use super::failure::NOT_FOUND;
use super::parameter::argument;

pub(super) const COMMANDS: &[Command] = &[
    command("banned list", "List the banned").list("banned").columns("as who by at until reason"),
    command(
        "banned add <As> <Who> [Duration]",
        "Ban a clientid, username, peerhost, peerhost_net, clientid_re or username_re; seconds or an age such as 7d may follow",
    )
    .options(&[argument("Duration").field("until").read(end_of_ban)])
    .post("banned")
    .fields(r#"{"until":null,"by":"emqx_ctl"}"#),
    command("banned del <As> <Who>", "End a ban").delete("banned/{As}/{Who}").missing(NOT_FOUND),
];

fn end_of_ban(text: &str) -> Result<Value, String> {
    // The current time is rounded up, so that the ban does not end early.
    Ok((platform::Clock::epoch().0 / 1_000 + 1).saturating_add(super::parameter::seconds(text)?).into())
}
