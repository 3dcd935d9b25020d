//! `log`. EMQX 5 has a handler for the console and any number for files; here one level and one format hold for all.

use std::path::Path;

use config::{Environment, Level, LogTo, Settings};
use serde_json::{Value, json};

use crate::entry::Entry;
use crate::translation::Translation;
use crate::units::bytes_text;

/// The keys of a handler that are objects. Any other object below `log.file` is a handler with a name.
const OBJECTS: [&str; 3] = ["rotation", "overload_kill", "burst_limit"];
const WITHOUT_EFFECT: &str = "timestamp_format time_offset single_line sync_mode_qlen drop_mode_qlen flush_qlen overload_kill \
                              burst_limit supervisor_reports max_depth with_mfa payload_encode";

/// A handler. Its keys may stand in several places, of which the first one wins.
struct Handler<'a> {
    log: Entry<'a>,
    places: Vec<String>,
}

impl<'a> Handler<'a> {
    fn get(&self, path: &str) -> Entry<'a> {
        let mut all: Vec<Entry> = self.places.iter().map(|place| self.log.get(&format!("{place}.{path}"))).collect();
        let winner = all.remove(all.iter().position(Entry::is_set).unwrap_or(0));
        all.iter().filter(|loser| !loser.is_object()).for_each(Entry::accept);
        winner
    }

    fn level(&self) -> Level {
        self.get("level").parse("a level such as warning", |text| text.parse().ok()).unwrap_or(Level::Warning)
    }
}

pub(super) fn translate(log: &Entry, environment: &Environment, out: &mut Translation) {
    let handler =
        |places: &[&str]| Handler { log: log.clone(), places: places.iter().map(|it| (*it).to_owned()).collect() };
    let console = handler(&["console|console_handler"]);
    let mut files = vec![handler(&["file|file_handlers.default", "file|file_handlers"])];
    for word in ["file", "file_handlers"] {
        let named = log.get(word).members().into_iter();
        let named = named.filter(|(name, it)| it.is_object() && *name != "default" && !OBJECTS.contains(name));
        files.extend(named.map(|(name, _)| handler(&[&format!("{word}.{name}")])));
    }
    let usual = environment.variable("EMQX_DEFAULT_LOG_HANDLER").filter(|it| !it.is_empty()).unwrap_or("file");
    let is_on = |handler: &Handler, kind| handler.get("enable").flag().unwrap_or([kind, "both"].contains(&usual));
    let has_console = is_on(&console, "console");
    let on: Vec<&Handler> = files.iter().filter(|file| is_on(file, "file")).collect();
    // The default handler of files always exists. One that has a name and a path is the one that the operator reads.
    let file = on.iter().find(|file| file.get("path|file|to").is_set()).or(on.first()).copied();
    let to = match (has_console, file) {
        (true, Some(_)) => "both",
        (false, Some(_)) => "file",
        (_, None) => "console",
    };
    out.set("log.to", to, &console.get("enable"));
    translate_file(file.unwrap_or(&files[0]), out);

    match has_console.then_some(&console).into_iter().chain(file).min_by_key(|handler| handler.level()) {
        Some(main) => translate_format(main, out),
        None => out.set("log.level", Level::Emergency.as_str(), &console.get("enable")),
    }
    for handler in files.iter().chain([&console]) {
        for path in WITHOUT_EFFECT.split_whitespace() {
            handler.get(path).ignore("an event is always one line with its time, and logging never delays clients");
        }
        for path in [
            "level",
            "formatter|format",
            "chars_limit",
            "path|file|to",
            "rotation_count",
            "rotation",
            "rotation_size|max_size",
        ] {
            handler.get(path).ignore("one file, one level and one format hold for the whole log");
        }
    }
    log.get("throttling").ignore("repeated events are always limited");
    log.get("audit").ignore("flockmq.log.audit.file names the audit log");
}

fn translate_format(handler: &Handler, out: &mut Translation) {
    out.set("log.level", handler.level().as_str(), &handler.get("level"));
    let (formatter, limit) = (handler.get("formatter|format"), handler.get("chars_limit"));
    out.set("log.formatter", formatter.word(&["text", "json"]).unwrap_or("text"), &formatter);
    if let Some(count) = Some(&limit).filter(|limit| !limit.is("unlimited")).and_then(Entry::integer::<u32>) {
        out.set("log.chars_limit", count, &limit);
    }
}

fn translate_file(handler: &Handler, out: &mut Translation) {
    let entry = handler.get("path|file|to");
    let path = entry.path().unwrap_or_else(|| entry.expand_path("${EMQX_LOG_DIR}/emqx.log"));
    let (dir, name) = path.rsplit_once('/').unwrap_or((".", &path));
    out.set("log.dir", if dir.is_empty() { "/" } else { dir }, &entry);
    out.set("log.file", name, &entry);

    // Before 5.1, `rotation` was an object.
    let is_object = handler.get("rotation").is_object();
    let count = handler.get(if is_object { "rotation.count" } else { "rotation_count|rotation" });
    out.set("log.rotation.count", count.integer::<u32>().unwrap_or(10), &count);
    let size = handler.get("rotation_size|max_size");
    let is_unlimited = size.is("infinity");
    let bytes = if is_unlimited { None } else { size.bytes() };
    out.set("log.rotation.size", bytes_text(bytes.unwrap_or(50 << 20)), &size);
    if is_unlimited || handler.get("rotation.enable").flag() == Some(false) {
        out.set("log.rotation", "off", &size);
    }
}

pub(super) fn show(settings: &Settings) -> Value {
    let log = &settings.log;
    let formatter = if log.json { "json" } else { "text" };
    let handler = |off: LogTo| json!({"enable": log.to != off, "level": log.level.as_str(), "formatter": formatter});
    let mut file = handler(LogTo::Console);
    let dir = Path::new(settings.effective_value("log.dir").unwrap_or_default());
    file["path"] = dir.join(&log.file).display().to_string().into();
    file["rotation_size"] = log.rotation.map_or_else(|| "infinity".to_owned(), |(size, _)| bytes_text(size)).into();
    file["rotation_count"] = log.rotation.map_or(10, |(_, count)| count).into();
    json!({"console": handler(LogTo::File), "file": {"default": file}})
}
