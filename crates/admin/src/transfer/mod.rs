//! Exports and imports of the data that all nodes of a cluster have. The methods of [`Transfer`] that do the work take their time:
//! call them in [`Transfer::spawn`].

pub mod backups;
pub mod exports;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use auth::passwords::LegacyHash;
use config::foreign_file::{self, Expected};
use config::{ClusterValues, text_file};
use emqx4::{Data, ExportError, ExportWriter};
use mqtt::Message;
use node::Node;
use node::control::message::RecordCommand;
use parking_lot::Mutex;
use platform::Clock;
use platform::format::local_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::rule_engine::export;
use crate::rule_engine::import::RuleImport;
use crate::settings::history::History;
use crate::transfer::exports::{Export, Exports};

/// Time that a job waits for the one before it.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Records that the control thread writes at once, and retained messages that are read at once.
const BATCH: usize = 200;

/// Largest file that is imported, in bytes. Its JSON takes several times as much memory.
const IMPORT_BYTES_MAX: u64 = 256 << 20;

/// Most names of skipped entries of one kind in an answer.
const NAMES_MAX: usize = 1_000;

/// The export that is imported.
#[derive(Debug, Clone, PartialEq)]
pub enum Source {
    Json(Value),
    /// The content of a file.
    Text(String),
    File {
        filename: String,
        /// A file elsewhere on the host, for the case that there is none of that name. Only the owner of the node may name one.
        path: Option<PathBuf>,
        /// Keys that replace those of the file.
        env: Map<String, Value>,
    },
}

/// `POST /data/import`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Imported {
    /// Numbers of entries by their kind.
    pub imported: BTreeMap<String, u64>,
    /// Names of the entries that were not imported, by their kind.
    pub skipped: BTreeMap<String, Vec<String>>,
}

/// `GET /data/progress`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// `export`, `import`, or nothing.
    pub job: Option<String>,
    /// Entries that are done.
    pub done: u64,
    /// All entries, as far as they are known.
    pub total: u64,
}

/// The reason why a job has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The word of 4.4.
    pub error: String,
    /// A sentence.
    pub message: String,
}

impl Failure {
    pub fn new(error: &str, message: impl ToString) -> Failure {
        Failure { error: error.to_owned(), message: message.to_string() }
    }

    fn import(message: impl ToString) -> Failure {
        Failure::new("import_failed", message)
    }
}

/// Exports and imports, one at a time.
#[derive(Clone)]
pub struct Transfer {
    pub exports: Exports,
    node: Arc<Node>,
    turn: Arc<Mutex<()>>,
    progress: Arc<Mutex<Progress>>,
}

impl Transfer {
    pub fn new(node: Arc<Node>) -> Transfer {
        let exports = Exports::new(node.settings().node.data_dir.clone());
        Transfer { exports, node, turn: Arc::default(), progress: Arc::default() }
    }

    /// Runs a job on a thread for blocking work. The job goes on if the caller gives up.
    pub async fn spawn<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Transfer) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let transfer = self.clone();
        let done = tokio::task::spawn_blocking(move || job(&transfer)).await;
        done.unwrap_or_else(|_| Err(Failure::new("failed", "the node stops")))
    }

    /// Returns how far the running job is.
    pub fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Does a job when no other one runs.
    fn run<T>(&self, name: &str, job: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        let Some(_turn) = self.turn.try_lock_for(TURN_TIMEOUT) else {
            return Err(Failure::new("busy", "another export or import is running"));
        };
        *self.progress.lock() = Progress { job: Some(name.to_owned()), done: 0, total: 0 };
        let done = job();
        *self.progress.lock() = Progress::default();
        done
    }

    fn expect(&self, entries: usize) {
        self.progress.lock().total += entries as u64;
    }

    /// Writes an export. Its users, ACL rules, bans and accounts are those of one moment. Retained messages are read one after the other.
    pub fn export(&self, with_retained: bool) -> Result<Export, Failure> {
        self.run("export", || {
            let (name, at) = self.exports.new_name(now_secs());
            self.write(&name, at, with_retained)
        })
    }

    /// Writes a backup of the schedule, and deletes the oldest ones beyond `keep`.
    pub fn back_up(&self, keep: usize) -> Result<(), Failure> {
        self.run("export", || {
            let at = now_secs();
            self.write(&exports::backup_name(at), at, false)?;
            let backups = self.exports.backups();
            for old in backups.iter().take(backups.len().saturating_sub(keep)) {
                self.exports.delete(&old.name).map_err(|error| Failure::new("failed", error))?;
            }
            Ok(())
        })
    }

    fn write(&self, name: &str, at: u64, with_retained: bool) -> Result<Export, Failure> {
        let snapshot = self.node.control.ask(RecordCommand::AccessSnapshot).blocking_recv();
        let lists = snapshot.map_err(|_| Failure::new("failed", "the node stops"))?.into_lists();
        self.expect(lists.count() + if with_retained { self.node.shared.retained.read().len() } else { 0 });
        let progress = self.progress.clone();
        let written = Box::new(move || progress.lock().done += 1);
        let mut last = None;
        let messages = || if with_retained { self.next_retained(&mut last) } else { Vec::new() };
        let file = self.exports.create(name, at, |out| {
            ExportWriter::new(out, written).write(
                &lists,
                export::rows(&lists),
                &History::of(&lists).values(),
                &local_time(at * 1_000),
                messages,
            )
        });
        file.map_err(|error| Failure::new("failed", error))
    }

    /// Returns the next retained messages of clients that have not expired; none at the end.
    fn next_retained(&self, last: &mut Option<Message>) -> Vec<Message> {
        loop {
            let after = last.as_ref().map(|message| message.view().topic);
            let mut next = self.node.shared.retained.read().after(after, BATCH);
            *last = next.last().cloned().or(last.take());
            let is_last = next.len() < BATCH;
            next.retain(|message| {
                let view = message.view();
                !view.topic.starts_with("$SYS/") && !view.is_expired(Clock::epoch())
            });
            if is_last || !next.is_empty() {
                return next;
            }
        }
    }

    /// Stores the text of an export as a file.
    pub fn store(&self, filename: Option<&str>, text: &str) -> Result<Export, Failure> {
        self.run("export", || {
            let (new, at) = self.exports.new_name(now_secs());
            let name = filename.unwrap_or(&new);
            let is_json = serde_json::from_str::<serde::de::IgnoredAny>(text);
            if let (Err(_), Some(why)) = (&is_json, foreign_file::explain(text.as_bytes(), Expected::Export))
            {
                return Err(Failure::new("foreign_file", why));
            }
            if !exports::is_valid(name) {
                return Err(Failure::new(
                    "bad_filename",
                    "a name that ends in .json is needed, without a directory",
                ));
            }
            if let Err(error) = is_json {
                return Err(Failure::new("bad_json", error));
            }
            let written =
                self.exports.create(name, at, |mut out| out.write_all(text.as_bytes()).map(|()| out));
            written.map_err(|error| Failure::new("failed", error))
        })
    }

    /// Imports an export into the cluster: entries that exist are overwritten, and none are deleted. Nothing is written unless the
    /// export can be read. The settings are returned, since all nodes have to check them.
    pub fn import(&self, source: Source) -> Result<(Imported, ClusterValues), Failure> {
        self.run("import", || {
            let (mut data, settings) = (self.read(source)?, self.node.settings());
            RuleImport::new(&settings, &settings.node.data_dir).with_stored(&self.node).convert(&mut data);
            self.expect(data.count() + data.retained.len());
            let mut done = Imported::default();
            let legacy_hash = LegacyHash::of(&settings);
            let mut records = data.records(legacy_hash).peekable();
            while records.peek().is_some() {
                let batch: Vec<_> = records.by_ref().take(BATCH).collect();
                batch
                    .iter()
                    .for_each(|record| *done.imported.entry(record.kind.to_owned()).or_default() += 1);
                let count = batch.len() as u64;
                let records = batch.into_iter().map(|record| (record.key, Some(record.value))).collect();
                let written = self.node.control.ask(|reply| RecordCommand::WriteAccess { records, reply });
                if !written.blocking_recv().unwrap_or(false) {
                    return Err(Failure::import("the disk takes nothing: a part of the entries is imported"));
                }
                self.progress.lock().done += count;
            }
            drop(records);
            let Data { retained, others, invalid, settings, .. } = data;
            let refused = self.import_retained(retained, &mut done)?;
            done.skipped =
                others.into_iter().map(|(kind, names)| (kind, names.into_iter().collect())).collect();
            done.skipped.insert("retained messages".to_owned(), refused);
            done.skipped.insert("entries that are not valid".to_owned(), invalid);
            done.skipped.retain(|_, names| !names.is_empty());
            done.skipped.values_mut().for_each(limit);
            Ok((done, settings))
        })
    }

    /// Returns the topics of the messages that the retainer does not take.
    fn import_retained(&self, messages: Vec<Message>, done: &mut Imported) -> Result<Vec<String>, Failure> {
        let mut refused = Vec::new();
        for batch in messages.chunks(BATCH) {
            let topics = if self.node.settings().retainer.enabled {
                let messages = batch.to_vec();
                let written = self.node.control.ask(|reply| RecordCommand::WriteRetained { messages, reply });
                written.blocking_recv().map_err(|_| Failure::import("the node stops"))?
            } else {
                batch.iter().map(|message| message.view().topic.to_owned()).collect()
            };
            let count = (batch.len() - topics.len()) as u64;
            *done.imported.entry("retained messages".to_owned()).or_default() += count;
            self.progress.lock().done += batch.len() as u64;
            refused.extend(topics);
        }
        Ok(refused)
    }

    fn read(&self, source: Source) -> Result<Data, Failure> {
        let json = match source {
            Source::Json(json) => json,
            Source::Text(text) => Data::json_of_export(&text).map_err(Failure::import)?,
            Source::File { filename, path, env } => {
                let Some(file) = self.exports.find(&filename).or(path) else {
                    return Err(Failure::new("not_found", format!("there is no file {filename}")));
                };
                let mut json = read_file(&file)?;
                if let Value::Object(keys) = &mut json {
                    keys.extend(env);
                }
                json
            }
        };
        Data::from_json(&json).map_err(|error| match error {
            ExportError::Version(version) => Failure::new("unsupported_version", format!("\"{version}\"")),
            ExportError::Invalid(why) => Failure::import(why),
            ExportError::Field(why) => Failure::new("bad_parameter", why),
        })
    }
}

fn read_file(file: &PathBuf) -> Result<Value, Failure> {
    let failed = |error: io::Error| {
        let word = if error.kind() == io::ErrorKind::NotFound { "not_found" } else { "import_failed" };
        Failure::new(word, format!("{} cannot be read: {error}", file.display()))
    };
    let found = file.metadata().map_err(failed)?;
    // A pipe would never end.
    if !found.is_file() || found.len() > IMPORT_BYTES_MAX {
        let message = format!("{} is no file of up to {} MB", file.display(), IMPORT_BYTES_MAX >> 20);
        return Err(Failure::import(message));
    }
    let text = text_file::read(Path::new(file), None).map_err(failed)?;
    Data::json_of_export(&text).map_err(|why| Failure::import(format!("{}: {why}", file.display())))
}

/// Bounds a list of names, and says how many are missing.
fn limit(names: &mut Vec<String>) {
    let more = names.len().saturating_sub(NAMES_MAX);
    if more > 0 {
        names.truncate(NAMES_MAX);
        names.push(format!("and {more} more"));
    }
}

fn now_secs() -> u64 {
    Clock::epoch().0 / 1_000
}
