//! Commands that look into a queue: `queues`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::time::{Duration, Instant};

use broker::routing::routes::split_shared_filter;
use hyper::Method;
use management::queue_view::message::{PayloadEncoding, QueuedMessage};
use platform::format::{size, uptime};

use super::api_client::percent_encode;
use super::clients::client_id;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::options::{self, Parameter};
use super::term::escape_control_characters;
use crate::api::queues::page::QueuePage;
use crate::api::queues::save::LastLine;
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "queues show <Queue> [Options]" => show, "List the queued messages of a client id or of $share/GROUP/FILTER: --limit, --position";
    "queues inflight <ClientId> [Options]" => inflight, "List the messages that a client has not acknowledged";
    "queues save <Queue> <File>" => save, "Save all messages of a queue as JSON Lines";
    "queues remove <ClientId> <MsgId>" => remove, "Give up the message that the alarm consumer_stalled names";
};

const OPTIONS: [Parameter; 2] = [Parameter::long("limit", "--limit"), Parameter::long("position", "--position")];
/// Bytes of a payload that a line shows. `--json` has the whole payload.
const SHOWN_BYTES: usize = 100;
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// More than the length of a [`LastLine`].
const TAIL_BYTES: usize = 128;

fn queue_path(call: &CommandCall<'_>) -> Result<String, Failure> {
    let name = client_id(call)?;
    let kind = if split_shared_filter(&name).is_some() { "shared" } else { "clients" };
    Ok(format!("/api/v4/{kind}/{}", percent_encode(&name)))
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("{}/mqueue_messages", queue_path(call)?);
    print_page(call, path)
}

fn inflight(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/clients/{}/inflight_messages", percent_encode(&client_id(call)?));
    print_page(call, path)
}

fn remove(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!(
        "/api/v4/clients/{}/inflight_messages/{}",
        percent_encode(&client_id(call)?),
        percent_encode(&call.arg(1))
    );
    let done: Done = call.api.send(Method::DELETE, &path, None)?;
    call.print(&done, "ok\n")
}

fn print_page(call: &mut CommandCall<'_>, mut path: String) -> Outcome {
    path += "?payload=plain";
    if !call.json {
        path += &format!("&truncate={SHOWN_BYTES}");
    }
    for (name, value) in options::parse(&call.args[1..], &[], &OPTIONS)?.as_object().into_iter().flatten() {
        path += &format!("&{name}={}", percent_encode(value.as_str().unwrap_or_default()));
    }
    let page: QueuePage = call.api.get(&path)?;
    let mut text = format!("{} messages, {}", page.size.count, size(page.size.bytes));
    text.extend((page.size.max_bytes > 0).then(|| format!(" of {}", size(page.size.max_bytes))));
    let age = page.size.oldest_age_ms.map(Duration::from_millis);
    text.extend(age.map(|age| format!("; the oldest has waited for {}", uptime(age))));
    text.push('\n');
    text.extend(page.messages.iter().map(message_line));
    text.extend(page.hasnext.then(|| format!("More: --position {}\n", page.position)));
    call.print(&page, text)
}

fn message_line(message: &QueuedMessage) -> String {
    let QueuedMessage { topic, qos, from_clientid, size, .. } = message;
    let (age, payload) = (message.age_ms / 1_000, message.payload.as_deref().unwrap_or_default());
    let field = if message.encoding == PayloadEncoding::Plain { "payload" } else { "base64" };
    let (field, payload) = message.decoded.json.as_deref().map_or((field, payload), |json| ("json", json));
    let more = if *size > SHOWN_BYTES { "..." } else { "" };
    let line =
        format!("Message({topic}, age={age}s, qos={qos}, from={from_clientid}, size={size}, {field}={payload}{more})");
    escape_control_characters(&line) + "\n"
}

/// The file gets its name only when it is complete.
fn save(call: &mut CommandCall<'_>) -> Outcome {
    let (path, name) = (format!("{}/mqueue_download?payload=plain", queue_path(call)?), call.arg(1));
    let partial = format!("{name}.partial");
    let failed = |why: String| {
        let message = format!("{name} was not saved: {why}");
        Failure::message("not_saved", &message, format!("Error: {}\n", escape_control_characters(&message)))
    };
    if fs::symlink_metadata(&name).is_ok() {
        return Err(failed("it exists".into()));
    }
    let file = File::options().write(true).create_new(true).mode(0o600).open(&partial);
    let file = file.map_err(|error| failed(format!("{partial}: {error}")))?;
    let saved = download(call, &path, file).and_then(|last| Ok(fs::rename(&partial, &name).map(|()| last)?));
    let last = saved.map_err(|failure| {
        let _ = fs::remove_file(&partial);
        match failure {
            Failure::Output(error) => failed(error.to_string()),
            Failure::Broken(why) => failed(why),
            other => other,
        }
    })?;
    if last.without_leader {
        call.api.warnings.push("no leader of the queue has answered, so its latest messages may be missing".into());
    }
    call.print(&last, format!("Saved {} messages to {}\n", last.messages, escape_control_characters(&name)))
}

fn download(call: &mut CommandCall<'_>, path: &str, mut file: File) -> Result<LastLine, Failure> {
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
    file.sync_all()?;
    let last = tail.rsplit(|byte| *byte == b'\n').nth(1).and_then(|line| serde_json::from_slice::<LastLine>(line).ok());
    last.filter(|last| last.complete && last.messages + 1 == lines).ok_or(Failure::Broken("its end is missing".into()))
}
