//! Commands about streams and declared queues.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::time::{Duration, Instant};

use hyper::Method;
use management::queue_view::message::{PayloadEncoding, QueuedMessage};
use platform::format::local_time;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::options::{self, Parameter, invalid_options};
use super::term::escape_control_characters;
use crate::api::streams::messages::{DeadJob, HistoryPage, LetterPage, StoredMessage};

pub(super) const QUEUES: &[Command] = command_table! {
    "queues list" => |call| list(call, "queues"), "List the declared queues, with their jobs, workers and dead letters";
    "queues create <Name> <Filter> [Options]" => |call| put(call, "queues", Method::POST), "Declare the shared group $share/NAME/FILTER a queue that loses no job\n\
        --ack-timeout 60s    a worker that acknowledges nothing for so long loses its jobs\n\
        --max-deliveries 5   a job that fails so often is a dead letter\n\
        --max-jobs N, --max-bytes auto   a full queue refuses publishers\n\
        --allow-clean        workers may have QoS 0 or a clean session\n\
        --tenant NAME        also for the other commands";
    "queues update <Name> [Options]" => |call| put(call, "queues", Method::PUT), "Change the given options";
    "queues delete <Name> [Options]" => |call| delete(call, "queues"), "Delete a declared queue; with jobs or dead letters it needs --yes";
    "queues dead-letters <Name> resend [Options]" => |call| remove_letters(call, Method::POST, "/resend", "resent"), "Make all dead letters jobs again, or that of --id";
    "queues dead-letters <Name> delete [Options]" => |call| remove_letters(call, Method::DELETE, "", "deleted"), "Delete all dead letters, or that of --id";
    "queues dead-letters <Name> [Options]" => dead_letters, "List the jobs that have failed: --limit, --after ID";
};

pub(super) const STREAMS: &[Command] = command_table! {
    "streams list" => |call| list(call, "streams"), "List the streams with their sizes";
    "streams create <Name> <Filter> [Options]" => |call| put(call, "streams", Method::POST), "Keep the history of the topics of a filter\n\
        --max-age 7d, --max-bytes auto   the oldest messages beyond these go\n\
        --overflow refuse    a full stream refuses publishers instead\n\
        --tenant NAME        also for the other commands";
    "streams show <Name>" => show, "Show a stream";
    "streams update <Name> [Options]" => |call| put(call, "streams", Method::PUT), "Change the given options; lower limits delete the oldest messages";
    "streams delete <Name> [Options]" => |call| delete(call, "streams"), "Delete a stream; with messages it needs --yes";
    "streams read <Name> [Options]" => read, "Print the messages of a stream, or of the filter after its name\n\
        --from -2h, --until 2027-01-31T12:00:00Z   an age, a time, or microseconds since 1970\n\
        --limit N            at most so many\n\
        --save FILE          write them as JSON Lines, which --json prints";
};

const QUEUE_OPTIONS: [Parameter; 5] = [
    Parameter::long("ack_timeout", "--ack-timeout"),
    Parameter::long("max_deliveries", "--max-deliveries").json(),
    Parameter::long("max_jobs", "--max-jobs").json(),
    Parameter::long("max_bytes", "--max-bytes"),
    Parameter::long("allow_clean", "--allow-clean").json(),
];
const STREAM_OPTIONS: [Parameter; 3] = [
    Parameter::long("max_age", "--max-age"),
    Parameter::long("max_bytes", "--max-bytes"),
    Parameter::long("overflow", "--overflow"),
];
const PAGE_MESSAGES: u64 = 5_000;
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// Returns the path of the named stream or queue, with the options as its query.
fn path(call: &CommandCall<'_>, kind: &str, rest: &str, options: &Value) -> String {
    let pair = |(name, value): (&String, &Value)| Some(format!("{name}={}&", percent_encode(value.as_str()?)));
    let query = String::from_iter(options.as_object().into_iter().flatten().filter_map(pair));
    format!("/api/v4/{kind}/{}{rest}?{query}", percent_encode(&call.arg(0)))
}

fn state_line(kind: &str, state: &Value) -> String {
    let field = |(name, value): (&String, &Value)| {
        value.as_str().map_or_else(|| format!("{name}={value}"), |it| format!("{name}='{it}'"))
    };
    let fields = Vec::from_iter(state.as_object().into_iter().flatten().map(field));
    escape_control_characters(&format!("{}({})", kind.trim_end_matches('s'), fields.join(", "))) + "\n"
}

fn list(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let all: Vec<Value> = call.api.get(&format!("/api/v4/{kind}"))?;
    call.print(&all, String::from_iter(all.iter().map(|state| state_line(kind, state))))
}

fn show(call: &mut CommandCall<'_>) -> Outcome {
    let state: Value = call.api.get(&path(call, "streams", "", &Value::Null))?;
    call.print(&state, state_line("streams", &state))
}

fn put(call: &mut CommandCall<'_>, kind: &str, method: Method) -> Outcome {
    let is_new = method == Method::POST;
    let words = call.args[1 + usize::from(is_new)..].iter();
    let words = Vec::from_iter(words.map(|word| if *word == "--allow-clean" { "--allow-clean=true" } else { word }));
    let mut body = options::parse(&words, &[], if kind == "queues" { &QUEUE_OPTIONS } else { &STREAM_OPTIONS })?;
    let mut target = path(call, kind, "", &Value::Null);
    if is_new {
        (body["name"], body["filter"]) = (call.arg(0).into(), call.arg(1).into());
        target = format!("/api/v4/{kind}");
    }
    let state: Value = call.api.send(method, &target, Some(body))?;
    let filter =
        state["subscription"].as_str().map_or_else(|| format!("$stream/{}@earliest", call.arg(0)), str::to_owned);
    let who = if kind == "queues" { "Workers" } else { "Readers" };
    let text = if is_new {
        format!("Created. {who} subscribe to {}\n", escape_control_characters(&filter))
    } else {
        "ok\n".into()
    };
    call.print(&state, text)
}

fn delete(call: &mut CommandCall<'_>, kind: &str) -> Outcome {
    let (yes, words): (Vec<&str>, Vec<&str>) = call.args[1..].iter().partition(|word| **word == "--yes");
    let path = path(call, kind, "", &options::parse(&words, &[], &[])?);
    let state: Value = call.api.get(&path)?;
    let counts = ["messages", "waiting", "dead_letters"].into_iter().filter_map(|name| state.get(name));
    if yes.is_empty() && counts.into_iter().any(|count| count != 0) {
        let why = "it has messages, which would be deleted. --yes allows that";
        return Err(Failure::message("needs_yes", why, format!("Error: {why}\n")));
    }
    let done: Value = call.api.send(Method::DELETE, &path, None)?;
    call.print(&done, "ok\n")
}

fn remove_letters(call: &mut CommandCall<'_>, method: Method, rest: &str, verb: &str) -> Outcome {
    let given = options::parse(&call.args[1..], &[], &[Parameter::long("id", "--id")])?;
    let done: Value = call.api.send(method, &path(call, "queues", &format!("/dead_letters{rest}"), &given), None)?;
    call.print(&done, format!("Dead letters {verb}: {}\n", done["count"]))
}

fn payload_text(message: &QueuedMessage) -> String {
    let prefix = if message.encoding == PayloadEncoding::Base64 { "base64:" } else { "" };
    let fault =
        message.decoded.json_error.as_ref().map(|why| format!("  (does not decode: {why})")).unwrap_or_default();
    let raw = || format!("{prefix}{}{fault}", message.payload.as_deref().unwrap_or_default());
    message.decoded.json.clone().unwrap_or_else(raw)
}

fn dead_letters(call: &mut CommandCall<'_>) -> Outcome {
    let known = [Parameter::long("limit", "--limit"), Parameter::long("after", "--after")];
    let mut given = options::parse(&call.args[1..], &[], &known)?;
    given["payload"] = "plain".into();
    let page: LetterPage = call.api.get(&path(call, "queues", "/dead_letters", &given))?;
    let line = |DeadJob { id, failed_at, cause, deliveries, message }: &DeadJob| {
        let (time, topic, payload) = (local_time(*failed_at), &message.topic, payload_text(message));
        let text = format!(
            "dead_letter(id={id}, time='{time}', cause='{cause}', deliveries={deliveries}, topic='{topic}', payload={payload})"
        );
        escape_control_characters(&text) + "\n"
    };
    if let Some(last) = page.messages.last().filter(|_| page.hasnext) {
        call.api.warnings.push(format!("there are more: --after {}", last.id));
    }
    call.print(&page, String::from_iter(page.messages.iter().map(line)))
}

fn read(call: &mut CommandCall<'_>) -> Outcome {
    let known = ["from", "until", "limit", "save"].into_iter().zip(["--from", "--until", "--limit", "--save"]);
    let known = Vec::from_iter(known.map(|(field, long)| Parameter::long(field, long)));
    let has_filter = call.args.get(1).is_some_and(|word| !word.starts_with("--"));
    let mut given = options::parse(&call.args[1..], &[Parameter::long("filter", "")][..has_filter.into()], &known)?;
    let limit = given["limit"].take().as_str().map_or(Ok(u64::MAX), str::parse);
    let limit = limit.map_err(|_| invalid_options("--limit must be a number"))?;
    let Some(name) = given["save"].take().as_str().map(str::to_owned) else {
        return read_pages(call, given, limit, None).map(drop);
    };
    // The file gets its name only when it is complete.
    let partial = format!("{name}.partial");
    let failed = |why: &dyn std::fmt::Display| {
        let message = format!("{name} was not saved: {why}");
        Failure::message("not_saved", &message, format!("Error: {}\n", escape_control_characters(&message)))
    };
    if fs::symlink_metadata(&name).is_ok() {
        return Err(failed(&"it exists"));
    }
    let file = File::options().write(true).create_new(true).mode(0o600).open(&partial);
    let mut file = BufWriter::new(file.map_err(|error| failed(&format!("{partial}: {error}")))?);
    let saved = read_pages(call, given, limit, Some(&mut file)).and_then(|count| {
        file.flush().and_then(|()| file.get_ref().sync_all()).and_then(|()| fs::rename(&partial, &name))?;
        Ok(count)
    });
    let count = saved.map_err(|failure| {
        let _ = fs::remove_file(&partial);
        if let Failure::Output(error) = failure { failed(&error) } else { failure }
    })?;
    call.print(&json!({"messages": count}), format!("Saved {count} messages to {}\n", escape_control_characters(&name)))
}

/// Writes the messages up to the end that the stream has now, and returns their number.
fn read_pages(
    call: &mut CommandCall<'_>,
    mut query: Value,
    limit: u64,
    mut file: Option<&mut dyn Write>,
) -> Result<u64, Failure> {
    let (mut count, mut report_at, mut has_gap) = (0, Instant::now() + PROGRESS_EVERY, false);
    query["payload"] = "plain".into();
    while count < limit {
        query["limit"] = PAGE_MESSAGES.min(limit - count).to_string().into();
        let page: HistoryPage = call.api.get(&path(call, "streams", "/messages", &query))?;
        let mut text = String::new();
        for stored @ StoredMessage { ts, message } in &page.messages {
            text += &match file.is_some() || call.json {
                true => json!(stored).to_string(),
                false => escape_control_characters(&format!(
                    "{}  {}  {}",
                    local_time(ts / 1_000),
                    message.topic,
                    payload_text(message)
                )),
            };
            text.push('\n');
        }
        (count, has_gap) = (count + page.messages.len() as u64, has_gap || page.has_gap);
        match &mut file {
            Some(file) => file.write_all(text.as_bytes())?,
            None => call.out.write_all(text.as_bytes())?,
        }
        if !page.hasnext {
            break;
        } else if file.is_some() && Instant::now() >= report_at {
            report_at = Instant::now() + PROGRESS_EVERY;
            let _ = writeln!(call.err, "saving: {count} messages, up to {}", local_time(page.next / 1_000));
        }
        (query["from"], query["until"]) = (page.next.to_string().into(), page.until.to_string().into());
    }
    call.api.warnings.extend(has_gap.then(|| "some messages are damaged on all disks, and are missing".to_owned()));
    Ok(count)
}
