//! Commands about streams and declared queues.

use std::io::Write;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Instant;

use platform::format::{local_time, read_time};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::api_client::{ApiClient, percent_encode};
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::{Parameter, flag, option};
use super::queues::{PROGRESS_EVERY, save_to};
use super::term::{escape_control_characters, items, printable};
use crate::api::streams::messages::{HistoryPage, StoredMessage};
use management::queue_view::message::{PayloadEncoding, QueuedMessage};

const QUEUE_OPTIONS: &[Parameter] = &[
    option("ack-timeout", "AGE", "a worker that keeps its oldest job for so long loses its jobs (60s)"),
    option("max-deliveries", "N", "a job that fails so often is a dead letter (5)").json(),
    option("retry-after", "AGES", "the pauses before a failed job returns (1s,5s,30s); 0 is none"),
    option("prefetch", "N", "a worker has at most so many jobs (auto: two, and more if it is fast)"),
    option("max-jobs", "N", "a queue with so many jobs refuses publishers").json(),
    option("max-bytes", "SIZE", "a queue of this size refuses publishers (auto)"),
    flag("allow-clean", "workers may have QoS 0 or a clean session; --allow-clean=false ends that").switch(),
];
const STREAM_OPTIONS: &[Parameter] = &[
    option("max-age", "AGE", "older messages are deleted (7d); with 0 they do not age"),
    option("max-bytes", "SIZE", "the oldest messages beyond this size are deleted (auto)"),
    option("overflow", "MODE", "with refuse, a full stream refuses publishers instead"),
];
const ONE_LETTER: &[Parameter] = &[option("id", "ID", "only this dead letter").not_empty().in_query()];

pub(super) const COMMANDS: &[Command] = &[
    command("queues list", "List the declared queues, with their jobs, workers and dead letters")
        .get("queues")
        .columns("name tenant filter waiting working workers dead_letters is_full"),
    command("queues create <Name> <Filter>", "Declare the shared group $share/NAME/FILTER a queue that loses no job")
        .options(QUEUE_OPTIONS)
        .post("queues")
        .text("Created. Workers subscribe to {subscription}"),
    command("queues update <Name>", "Change the given options").options(QUEUE_OPTIONS).put("queues/{Name}"),
    command("queues delete <Name>", "Delete a declared queue; with jobs or dead letters it needs --yes")
        .delete("queues/{Name}"),
    command("queues dead-letters <Name>", "List the jobs that have failed")
        .options(&[option("limit", "N", "at most so many"), option("after", "ID", "those after this one")])
        .get("queues/{Name}/dead_letters?payload=plain")
        .columns("| messages: id failed_at cause deliveries topic encoding json?payload json_error")
        .run(dead_letters),
    command("queues dead-letters <Name> resend", "Make the dead letters jobs again")
        .options(ONE_LETTER)
        .post("queues/{Name}/dead_letters/resend")
        .text("Dead letters resent: {count}"),
    command("queues dead-letters <Name> delete", "Delete the dead letters")
        .options(ONE_LETTER)
        .delete("queues/{Name}/dead_letters")
        .text("Dead letters deleted: {count}"),
    command("streams list", "List the streams with their sizes")
        .get("streams")
        .columns("name tenant filter messages bytes max_bytes max_age complete_since"),
    command("streams create <Name> <Filter>", "Keep the history of the topics of a filter")
        .options(STREAM_OPTIONS)
        .post("streams")
        .text("Created. Readers subscribe to $share/$stream:{Name}@earliest/{Filter}"),
    command("streams show <Name>", "Show a stream").get("streams/{Name}").columns("*"),
    command("streams update <Name>", "Change the given options; a limit that deletes messages needs --yes")
        .options(STREAM_OPTIONS)
        .put("streams/{Name}"),
    command("streams delete <Name>", "Delete a stream; with messages it needs --yes").delete("streams/{Name}"),
    command("streams read <Name> [Filter]", "Print the messages of a stream; a topic filter may follow")
        .options(&[
            option("from", "TIME", "an age such as -2h, a date, or a time such as 2027-01-31T12:00:00Z").read(time),
            option("until", "TIME", "the same for the end").read(time),
            option("limit", "N", "at most so many").number(),
            option("save", "FILE", "write them as JSON Lines, which --json prints"),
        ])
        .get("streams/{Name}/messages?payload=plain")
        .run(read),
];

const PAGE_MESSAGES: u64 = 5_000;

type RawPage = HistoryPage<Box<RawValue>>;

/// The command reads a time itself, as it prints times in the zone of this machine.
fn time(text: &str) -> Result<Value, String> {
    let time = read_time(text)?;
    // An age counts from the clock of the node. A date such as 9999-12-31 has no number that the node would read.
    let is_for_node = text.starts_with(['-', '+']) || text == "now" || read_time(&time.to_string()) != Ok(time);
    Ok(if is_for_node { text.into() } else { time.into() })
}

fn dead_letters(call: &mut CommandCall<'_>) -> Outcome {
    let page: Value = call.send()?;
    let last = items(&page["messages"]).last().filter(|_| page["hasnext"] == true);
    call.api.warnings.extend(last.map(|last| format!("there are more: --after {}", printable(&last["id"]))));
    call.show(&page)
}

fn read(call: &mut CommandCall<'_>) -> Outcome {
    let limit = call.given["limit"].as_u64().unwrap_or(u64::MAX);
    let Some(name) = call.take("save") else { return read_pages(call, limit, None).map(drop) };
    let count = save_to(&name, |file| read_pages(call, limit, Some(file)))?;
    call.print(&json!({"messages": count}), format!("Saved {count} messages to {}\n", escape_control_characters(&name)))
}

/// Writes the messages up to the end that the stream has now, and returns their number. Meanwhile another thread gets the next page.
fn read_pages(call: &mut CommandCall<'_>, limit: u64, mut file: Option<&mut dyn Write>) -> Result<u64, Failure> {
    let ends = ["from", "until"].map(|name| call.take(name).map(|it| format!("&{name}={}", percent_encode(&it))));
    call.take("limit");
    let (path, ends) = (call.request()?.0, String::from_iter(ends.into_iter().flatten()));
    let (sender, pages) = sync_channel(0);
    let CommandCall { api, out, err, json, .. } = call;
    let (mut count, mut report_at, mut has_gap) = (0, Instant::now() + PROGRESS_EVERY, false);
    thread::scope(|threads| {
        threads.spawn(|| get_pages(api, &path, ends, limit, sender));
        pages.into_iter().try_for_each(|page| -> Outcome {
            let (page, mut text) = (page?, String::new());
            for stored in page.messages.iter().map(|it| it.get()) {
                match &mut file {
                    Some(file) => file.write_all(stored.as_bytes()).and_then(|()| file.write_all(b"\n"))?,
                    None if *json => text.extend([stored, "\n"]),
                    None => {
                        text += &message_line(&serde_json::from_str(stored).map_err(Failure::invalid_answer)?);
                        text.push('\n');
                    }
                }
            }
            out.write_all(text.as_bytes())?;
            (count, has_gap) = (count + page.messages.len() as u64, has_gap || page.has_gap);
            if page.hasnext && file.is_some() && Instant::now() >= report_at {
                report_at = Instant::now() + PROGRESS_EVERY;
                let _ = writeln!(err, "saving: {count} messages, up to {}", local_time(page.next / 1_000));
            }
            Ok(())
        })
    })?;
    api.warnings.extend(has_gap.then(|| "some messages are damaged on all disks, and are missing".to_owned()));
    Ok(count)
}

/// `ends` has the parameters `from` and `until` of the first page.
fn get_pages(
    api: &mut ApiClient,
    path: &str,
    mut ends: String,
    mut left: u64,
    to: SyncSender<Result<RawPage, Failure>>,
) {
    while left > 0 {
        let page = api.get::<RawPage>(&format!("{path}&limit={}{ends}", PAGE_MESSAGES.min(left)));
        (left, ends) = match &page {
            Ok(page) if page.hasnext => {
                (left.saturating_sub(page.messages.len() as u64), format!("&from={}&until={}", page.next, page.until))
            }
            _ => (0, ends),
        };
        if to.send(page).is_err() {
            return;
        }
    }
}

fn message_line(StoredMessage { ts, message }: &StoredMessage) -> String {
    // A position in the future is no time.
    let time = Some(ts / 1_000).filter(|at| *at <= platform::Clock::epoch().0).unwrap_or(message.publish_at);
    escape_control_characters(&format!("{}  {}  {}", local_time(time), message.topic, payload_text(message)))
}

fn payload_text(message: &QueuedMessage) -> String {
    let prefix = if message.encoding == PayloadEncoding::Base64 { "base64:" } else { "" };
    let fault =
        message.decoded.json_error.as_ref().map(|why| format!("  (does not decode: {why})")).unwrap_or_default();
    let raw = || format!("{prefix}{}{fault}", message.payload.as_deref().unwrap_or_default());
    message.decoded.json.clone().unwrap_or_else(raw)
}
