//! Commands that look into a queue: `queues`.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::time::{Duration, Instant};

use broker::routing::routes::split_shared_filter;
use platform::atomic_file::SteadyFile;
use platform::format::size;

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::option;
use super::term::escape_control_characters;
use crate::api::queues::save::LastLine;

pub(super) const COMMANDS: &[Command] = &[
    page("queues show <Queue>", "List the queued messages of a client id or of $share/GROUP/FILTER")
        .get("clients/{Queue}/mqueue_messages?payload=plain"),
    page("queues inflight <ClientId>", "List the messages that a client has not acknowledged")
        .get("clients/{ClientId}/inflight_messages?payload=plain"),
    command("queues save <Queue> <File>", "Save all messages of a queue as JSON Lines")
        .get("clients/{Queue}/mqueue_download?payload=plain")
        .run(save),
    command("queues remove <ClientId> <MsgId>", "Give up the message that the alarm consumer_stalled names")
        .delete("clients/{ClientId}/inflight_messages/{MsgId}"),
];

/// Bytes of a payload that a line shows. `--json` has the whole payload.
const SHOWN_BYTES: usize = 100;
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// More than the length of a [`LastLine`].
const TAIL_BYTES: usize = 128;

const fn page(words: &'static str, description: &'static str) -> Command {
    command(words, description)
        .options(const { &[option("limit", "N", "at most so many"), option("position", "POSITION", "go on after this page")] })
        .columns(
            "count bytes max_bytes oldest_age_ms hasnext position \
            | messages: msgid publish_at topic qos from_clientid size encoding json?payload",
        )
        .run(print_page)
}

/// Returns the path of the row, or that for a shared group.
fn queue_path(call: &CommandCall<'_>) -> Result<String, Failure> {
    let kind = if split_shared_filter(&call.arg("Queue")).is_some() { "shared" } else { "clients" };
    Ok(call.request_to(&call.command.path.replacen("clients", kind, 1))?.0)
}

fn print_page(call: &mut CommandCall<'_>) -> Outcome {
    let truncate = if call.json { String::new() } else { format!("&truncate={SHOWN_BYTES}") };
    let page = call.api.get(&(queue_path(call)? + &truncate))?;
    call.show(&page)
}

/// Lets `write` fill a new file, which gets its name only when it is complete.
pub(super) fn save_to<T>(name: &str, write: impl FnOnce(&mut dyn Write) -> Result<T, Failure>) -> Result<T, Failure> {
    let partial = format!("{name}.partial");
    let failed = |why: String| Failure::new("not_saved", format!("{name} was not saved: {why}"));
    if fs::symlink_metadata(name).is_ok() {
        return Err(failed("it exists".into()));
    }
    let file = File::options().write(true).create_new(true).mode(0o600).open(&partial);
    let mut file = BufWriter::new(SteadyFile::new(file.map_err(|error| failed(format!("{partial}: {error}")))?));
    let saved = write(&mut file).and_then(|result| {
        file.flush().and_then(|()| file.get_ref().file.sync_all()).and_then(|()| fs::rename(&partial, name))?;
        Ok(result)
    });
    saved.map_err(|failure| {
        let _ = fs::remove_file(&partial);
        match failure {
            Failure::Output(error) => failed(error.to_string()),
            Failure::Broken(why) => failed(why),
            other => other,
        }
    })
}

fn save(call: &mut CommandCall<'_>) -> Outcome {
    let (name, path) = (call.take("File").unwrap_or_default(), queue_path(call)?);
    let last = save_to(&name, |file| download(call, &path, file))?;
    if last.without_leader {
        call.api.warnings.push("no leader of the queue has answered, so its latest messages may be missing".into());
    }
    call.print(&last, format!("Saved {} messages to {}\n", last.messages, escape_control_characters(&name)))
}

fn download(call: &mut CommandCall<'_>, path: &str, file: &mut dyn Write) -> Result<LastLine, Failure> {
    let (mut lines, mut bytes, mut tail, mut report_at) = (0, 0, Vec::new(), Instant::now());
    call.api.get_lines(path, |total, chunk| {
        file.write_all(chunk)?;
        lines += chunk.iter().filter(|byte| **byte == b'\n').count() as u64;
        bytes += chunk.len() as u64;
        tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
        tail.extend_from_slice(&chunk[chunk.len().saturating_sub(TAIL_BYTES)..]);
        if lines < total && Instant::now() >= report_at {
            report_at = Instant::now() + PROGRESS_EVERY;
            let _ = writeln!(call.err, "saving: {lines} of {total} messages, {}", size(bytes));
        }
        io::Result::Ok(())
    })?;
    let last = tail.rsplit(|byte| *byte == b'\n').nth(1).and_then(|line| serde_json::from_slice::<LastLine>(line).ok());
    last.filter(|last| last.complete && last.messages + 1 == lines).ok_or(Failure::Broken("its end is missing".into()))
}
