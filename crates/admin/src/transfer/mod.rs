//! Exports and imports of the data that all nodes of a cluster have. The methods of [`Transfer`] that do the work block for
//! a long time: call them in [`Transfer::spawn`].

pub mod backups;
pub mod exports;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use auth::passwords::LegacyHash;
use config::foreign_file::{self, ExpectedFormat};
use config::{ClusterValues, text_file};
use emqx4::{ExportError, ExportWriter, ImportedData};
use mqtt::Message;
use node::Node;
use parking_lot::Mutex;
use platform::Clock;
use platform::format::local_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::rule_engine::export;
use crate::rule_engine::import::RuleImport;
use crate::settings::history::{History, SETTINGS_CHANGES};
use crate::transfer::exports::{Export, Exports};

/// Maximum time that an export or import waits for the previous one to end.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Batch size: the number of records that the control thread writes at once, and of retained messages read at once.
const BATCH: usize = 200;

/// Maximum size of an imported file, in bytes. The parsed JSON takes several times as much memory.
const IMPORT_BYTES_MAX: u64 = 256 << 20;

/// Maximum number of skipped entries of one kind that an answer names.
const NAMES_MAX: usize = 1_000;

/// The input of an import: parsed JSON, a text, or a file.
#[derive(Debug, Clone, PartialEq)]
pub enum ImportSource {
    Json(Value),
    /// The content of a file.
    Text(String),
    File {
        filename: String,
        /// A path on the host, used if no export has the name `filename`. Only requests on the Unix socket may set it.
        path: Option<PathBuf>,
        /// Top-level JSON fields that override those in the file.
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

/// The reason why an export or import has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The one-word error code of EMQ X 4.4.
    pub error: String,
    /// A human-readable error message.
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

/// Runs exports and imports, one at a time.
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

    /// Runs a job on a thread for blocking work. The job continues even if the caller is cancelled.
    pub async fn spawn<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Transfer) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let transfer = self.clone();
        let done = tokio::task::spawn_blocking(move || job(&transfer)).await;
        done.unwrap_or_else(|_| Err(Failure::new("failed", "the node stops")))
    }

    /// Returns the progress of the running export or import.
    pub fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Runs a job under the lock that allows only one export or import at a time.
    fn run_exclusively<T>(&self, name: &str, job: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        let Some(_turn) = self.turn.try_lock_for(TURN_TIMEOUT) else {
            return Err(Failure::new("busy", "another export or import is running"));
        };
        *self.progress.lock() = Progress { job: Some(name.to_owned()), done: 0, total: 0 };
        let done = job();
        *self.progress.lock() = Progress::default();
        done
    }

    fn add_to_progress_total(&self, entries: usize) {
        self.progress.lock().total += entries as u64;
    }

    /// Writes an export. Users, ACL rules, bans and accounts come from one snapshot. Retained messages are read in batches.
    pub fn export(&self, with_retained: bool) -> Result<Export, Failure> {
        self.run_exclusively("export", || {
            let (name, at) = self.exports.new_name(now_secs());
            self.write_export_file(&name, at, with_retained)
        })
    }

    /// Writes a scheduled backup, and deletes all but the latest `keep` backups.
    pub fn back_up(&self, keep: usize) -> Result<(), Failure> {
        self.run_exclusively("export", || {
            let at = now_secs();
            self.write_export_file(&exports::backup_name(at), at, false)?;
            let backups = self.exports.backups();
            for old in backups.iter().take(backups.len().saturating_sub(keep)) {
                self.exports.delete(&old.name).map_err(|error| Failure::new("failed", error))?;
            }
            Ok(())
        })
    }

    fn write_export_file(&self, name: &str, at: u64, with_retained: bool) -> Result<Export, Failure> {
        let snapshot = self.node.snapshot_records().blocking_recv();
        let snapshot = snapshot.map_err(|_| Failure::new("failed", "the node stops"))?;
        let (lists, rows) = (snapshot.lists(), export::rows(&snapshot));
        let retained = if with_retained { self.node.retained().len() } else { 0 };
        self.add_to_progress_total(lists.count() + rows.rules.len() + rows.resources.len() + retained);
        let progress = self.progress.clone();
        let written = Box::new(move || progress.lock().done += 1);
        let (mut last, is_new_installation) = (None, self.node.is_new_installation());
        let messages = || if with_retained { self.next_retained_batch(&mut last) } else { Vec::new() };
        let file = self.exports.create(name, at, |out| {
            ExportWriter::new(out, written).write(
                &lists,
                rows,
                &History::from_records(&snapshot.records(SETTINGS_CHANGES)).values(),
                is_new_installation,
                &local_time(at * 1_000),
                messages,
            )
        });
        file.map_err(|error| Failure::new("failed", error))
    }

    /// Returns the next batch of retained messages, without expired and `$SYS` messages. It is empty at the end.
    fn next_retained_batch(&self, last: &mut Option<Message>) -> Vec<Message> {
        loop {
            let after = last.as_ref().map(|message| message.view().topic);
            let mut next = self.node.retained().messages_after(after, BATCH);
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
    pub fn save_uploaded_export(&self, filename: Option<&str>, text: &str) -> Result<Export, Failure> {
        self.run_exclusively("export", || {
            let (new, at) = self.exports.new_name(now_secs());
            let name = filename.unwrap_or(&new);
            let is_json = serde_json::from_str::<serde::de::IgnoredAny>(text);
            if let (Err(_), Some(why)) =
                (&is_json, foreign_file::describe_actual_format(text.as_bytes(), ExpectedFormat::Export))
            {
                return Err(Failure::new("foreign_file", why));
            }
            if !exports::is_valid_file_name(name) {
                return Err(Failure::new("bad_filename", "a name that ends in .json is needed, without a directory"));
            }
            if let Err(error) = is_json {
                return Err(Failure::new("bad_json", error));
            }
            let written = self.exports.create(name, at, |mut out| out.write_all(text.as_bytes()).map(|()| out));
            written.map_err(|error| Failure::new("failed", error))
        })
    }

    /// Imports an export into the cluster: entries that exist are overwritten, and none are deleted. Nothing is written unless the
    /// export can be read. The settings are returned, since all nodes have to check them.
    pub fn import(&self, source: ImportSource) -> Result<(Imported, ClusterValues), Failure> {
        self.run_exclusively("import", || {
            let (mut data, settings) = (self.read_import_source(source)?, self.node.settings());
            RuleImport::new(&settings, &settings.node.data_dir).with_stored_definitions(&self.node).convert(&mut data);
            self.add_to_progress_total(data.count() + data.retained.len());
            if data.is_of_old_installation && self.node.is_new_installation() {
                tracing::warn!("the export is of an older installation, so lwm2m.check_identity = auto now only warns");
                if !self.node.mark_installation_as_old().blocking_recv().unwrap_or(false) {
                    return Err(Failure::import("the disk takes nothing: no entry is imported"));
                }
            }
            let mut done = Imported::default();
            let legacy_hash = LegacyHash::from_settings(&settings);
            let mut records = data.records(legacy_hash).peekable();
            while records.peek().is_some() {
                let batch: Vec<_> = records.by_ref().take(BATCH).collect();
                batch.iter().for_each(|record| *done.imported.entry(record.kind.to_owned()).or_default() += 1);
                let count = batch.len() as u64;
                let records = batch.into_iter().map(|record| (record.key, Some(record.value))).collect();
                let written = self.node.write_records(records);
                if !written.blocking_recv().unwrap_or(false) {
                    return Err(Failure::import("the disk takes nothing: a part of the entries is imported"));
                }
                self.progress.lock().done += count;
            }
            drop(records);
            let ImportedData { retained, others, invalid, settings, .. } = data;
            let refused = self.import_retained(retained, &mut done)?;
            done.skipped = others.into_iter().map(|(kind, names)| (kind, names.into_iter().collect())).collect();
            done.skipped.insert("retained messages".to_owned(), refused);
            done.skipped.insert("entries that are not valid".to_owned(), invalid);
            done.skipped.retain(|_, names| !names.is_empty());
            done.skipped.values_mut().for_each(truncate_names);
            Ok((done, settings))
        })
    }

    /// Imports retained messages. Returns the topics of the messages that the retainer has refused.
    fn import_retained(&self, messages: Vec<Message>, done: &mut Imported) -> Result<Vec<String>, Failure> {
        let mut refused = Vec::new();
        for batch in messages.chunks(BATCH) {
            let topics = if self.node.settings().retainer.enabled {
                let written = self.node.write_retained(batch.to_vec());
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

    fn read_import_source(&self, source: ImportSource) -> Result<ImportedData, Failure> {
        let json = match source {
            ImportSource::Json(json) => json,
            ImportSource::Text(text) => ImportedData::json_of_export(&text).map_err(Failure::import)?,
            ImportSource::File { filename, path, env } => {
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
        ImportedData::from_json(&json).map_err(|error| match error {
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
    // Accept only regular files, because reading a pipe might never end.
    if !found.is_file() || found.len() > IMPORT_BYTES_MAX {
        let message = format!("{} is no file of up to {} MB", file.display(), IMPORT_BYTES_MAX >> 20);
        return Err(Failure::import(message));
    }
    let text = text_file::read(Path::new(file), None).map_err(failed)?;
    ImportedData::json_of_export(&text).map_err(|why| Failure::import(format!("{}: {why}", file.display())))
}

/// Truncates a list of names to `NAMES_MAX`, and appends the number of omitted names.
fn truncate_names(names: &mut Vec<String>) {
    let more = names.len().saturating_sub(NAMES_MAX);
    if more > 0 {
        names.truncate(NAMES_MAX);
        names.push(format!("and {more} more"));
    }
}

fn now_secs() -> u64 {
    Clock::epoch().0 / 1_000
}
