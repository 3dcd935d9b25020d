//! `rules replay`: runs a rule over the history of a stream.

use std::time::{Duration, Instant};

use hyper::Method;
use management::rule_engine::replay::Progress;
use platform::format::local_time;

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::option;
use super::term::escape_control_characters;
use crate::api::replays::ReplayJson;

const PATH: &str = "rules/{RuleId}/replay";
const POLL: Duration = Duration::from_millis(100);
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

pub(super) const COMMANDS: &[Command] = &[
    command("rules replay <RuleId> --cancel", "End the replay of a rule").delete(PATH),
    command(
        "rules replay <RuleId>",
        "Run a rule on the stored messages of a stream, or wait for the replay that it has",
    )
    .options(&[
        option("stream", "NAME", "begin a replay of this stream. It goes on without this command"),
        option("from", "TIME", "its beginning, such as 2027-03-01 or -2h").not_empty(),
        option("until", "TIME", "its end; now without this").not_empty(),
    ])
    .post(PATH)
    .run(replay),
];

fn replay(call: &mut CommandCall<'_>) -> Outcome {
    let ((path, _), mut report_at) = (call.request()?, Instant::now() + PROGRESS_EVERY);
    if ["stream", "from", "until"].iter().any(|name| call.value(name).is_some()) {
        call.send::<ReplayJson>()?;
    }
    let began = Instant::now();
    let state = loop {
        let state: ReplayJson = call.api.send(Method::GET, &path, None)?;
        let Progress { messages, next, has_ended, .. } = state.progress;
        if has_ended {
            break state;
        } else if Instant::now() >= report_at {
            report_at = Instant::now() + PROGRESS_EVERY;
            let _ = writeln!(call.err, "replaying: {messages} messages, up to {}", local_time(next / 1_000));
        }
        std::thread::sleep(began.elapsed().clamp(POLL / 20, POLL));
    };
    let Progress { messages, failed, next, has_gap, error, .. } = &state.progress;
    if let Some(why) = error {
        let text = format!("The replay has ended at {} after {messages} messages: {why}", local_time(next / 1_000));
        return Err(Failure::new("failed", escape_control_characters(&text)));
    }
    let gap = if *has_gap { "The stream began later, or has dropped messages of that time.\n" } else { "" };
    if *failed > 0 {
        let text = format!(
            "The rule has failed on {failed} of {messages} messages. `flockmq rules show` has its errors. {gap}"
        );
        return Err(Failure::new("failed", text.trim_end().to_owned()));
    }
    call.print(&state, format!("The rule has run on {messages} messages. Its buffers send the records.\n{gap}"))
}
