//! Commands that trace messages through the cluster: `message`.

use std::collections::{HashMap, HashSet};
use std::fmt::Write;
use std::time::Duration;

use observe::traced_message::{TracedMessage, TracedStep};
use platform::format::local_time;

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::{argument, seconds};
use super::term::escape_control_characters;
use crate::api::message_trace::TracedMessages;

/// Polling interval for new trace steps.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Above this number of printed messages, those that have left the trace are forgotten.
const PRINTED_MAX: usize = 5_000;

pub(super) const COMMANDS: &[Command] = &[
    follow("message follow <Topic> [Seconds]", "Trace the messages of a topic filter; seconds may follow (60)"),
    follow(
        "message follow-client <ClientId> [Seconds]",
        "Trace the messages from and to a client; seconds may follow (60)",
    ),
];

const fn follow(words: &'static str, description: &'static str) -> Command {
    command(words, description)
        .options(const { &[argument("Seconds").read(|text| Ok(seconds(text)?.into()))] })
        .post("messages/trace")
        .fields(r#"{"seconds":60}"#)
        .run(trace)
}

/// Prints the trace steps as they happen. With `--json` it prints all of them at the end.
fn trace(call: &mut CommandCall<'_>) -> Outcome {
    let mut seen: TracedMessages = call.send()?;
    let mut printed = HashMap::new();
    let mut has_gap = false;
    loop {
        has_gap |= seen.truncated && seen.messages.first().is_some_and(|oldest| !printed.contains_key(&oldest.id));
        if !call.json {
            let text = format_new_steps(&seen, &mut printed);
            call.out.write_all(text.as_bytes())?;
            call.out.flush()?;
        }
        if !seen.running {
            break;
        }
        std::thread::sleep(LOOK_EVERY);
        let next: TracedMessages = call.api.get("/api/v4/messages/trace")?;
        if next.until > 0 && !next.has_subject_of(&seen) {
            return Err(Failure::new("replaced", "another message trace has replaced this one"));
        }
        seen = next;
    }
    if has_gap || seen.lost_steps > 0 {
        call.api.warnings.push("the trace was too busy to show all messages and steps".into());
    }
    for node in &seen.untraced_nodes {
        call.api.warnings.push(format!("the steps on {node} are missing: it has restarted or joined during the trace"));
    }
    call.print(&seen, if seen.messages.is_empty() { "No message has come.\n" } else { "" })
}

/// Formats the trace steps that are not yet in `printed`, under a heading for their message, and adds them to `printed`.
fn format_new_steps(seen: &TracedMessages, printed: &mut HashMap<String, HashSet<String>>) -> String {
    if printed.len() > PRINTED_MAX {
        *printed = seen.messages.iter().filter_map(|message| printed.remove_entry(&message.id)).collect();
    }
    let mut text = String::new();
    for TracedMessage { id, topic, publisher, qos, size, at, steps } in &seen.messages {
        let printed = printed.entry(id.clone()).or_default();
        let mut is_new = |step: &&TracedStep| {
            let TracedStep { at, node, text, .. } = step;
            printed.insert(format!("{at} {node} {text}"))
        };
        let steps: Vec<_> = steps.iter().filter(|step| is_new(step)).collect();
        if steps.is_empty() {
            continue;
        }
        let (time, topic, from) =
            (local_time(*at), escape_control_characters(topic), escape_control_characters(publisher));
        let _ = writeln!(text, "{time}.{:03} {topic} from {from}, QoS {qos}, {size} bytes", at % 1000);
        // The steps are in the order of their causes, which the clocks may contradict.
        let mut since = 0.0;
        for TracedStep { at: time, node, text: words, .. } in steps {
            let skew = seen.clock_skew_ms.get(node).copied().unwrap_or_default();
            since = (time - skew - *at as f64).max(since);
            let _ = writeln!(text, "{since:>11.3} ms {node}: {}", escape_control_characters(words));
        }
    }
    text
}
