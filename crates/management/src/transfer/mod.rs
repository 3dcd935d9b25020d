//! Exports and imports of the data that all nodes of a cluster have. The methods of [`Transfer`] that do the work block for
//! a long time: call them in [`Transfer::spawn`].

pub mod backups;
pub mod exports;
pub mod import;
pub mod setting_files;
mod tenants;

pub use tenants::TenantChoice;

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::{Latch, TenantRecord};
use config::foreign_file::{self, ExpectedFormat};
use emqx4::{ExportWriter, ExportedTenants};
use emqx5::data::archive::{self, Archive};
use mqtt::Message;
use node::acl_file::{self, ACL_FILE};
use node::{Node, RecordSnapshot};
use parking_lot::Mutex;
use platform::Clock;
use platform::format::local_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::manifest::owners::OWNED;
use crate::rule_engine::export;
use crate::settings::history::{History, SETTINGS_CHANGES};
use crate::transfer::exports::{Export, Exports};

/// Maximum time that an export or import waits for the previous one to end.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Batch size: the number of records that the control thread writes at once, and of retained messages read at once.
const BATCH: usize = 200;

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

    pub fn import(message: impl ToString) -> Failure {
        Failure::new("import_failed", message)
    }
}

/// Whether a transfer has the accounts of operators, and the settings about them. An API key must not reach those.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accounts {
    Included,
    Excluded,
}

impl Accounts {
    pub fn allows_setting(self, key: &str) -> bool {
        self == Accounts::Included || !(key.starts_with("management.") || key.starts_with("dashboard."))
    }
}

/// Runs exports and imports, one at a time.
#[derive(Clone)]
pub struct Transfer {
    pub exports: Exports,
    /// Locked while the shared files are exchanged with the cluster. True if the node has not loaded a changed one yet.
    pub has_unread_files: Arc<tokio::sync::Mutex<bool>>,
    node: Arc<Node>,
    turn: Arc<Mutex<()>>,
    progress: Arc<Mutex<Progress>>,
}

impl Transfer {
    pub fn new(node: Arc<Node>) -> Transfer {
        let mut exports = Exports::new(node.settings().node.data_dir.clone());
        exports.has_archives = emqx5::is_on(&node.settings());
        Transfer { exports, has_unread_files: Arc::default(), node, turn: Arc::default(), progress: Arc::default() }
    }

    /// Runs a job on a thread for blocking work. The job continues even if the caller is cancelled.
    pub async fn spawn<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Transfer) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let transfer = self.clone();
        let done = platform::task::spawn_blocking(move || job(&transfer)).await;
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

    /// Writes an export with the records and the retained messages of one tenant, and nothing of the platform.
    pub fn export_tenant(&self, tenant: &str) -> Result<Export, Failure> {
        self.run_exclusively("export", || {
            let (snapshot, (name, at)) = (self.snapshot()?, self.exports.new_name(now_secs()));
            let latch = Latch::Acl(Some(tenant)).key();
            let is_own = |(key, value): &(&[u8], &[u8])| {
                *key == latch || TenantRecord::parse(key, value).is_some_and(|(it, _)| it == tenant)
            };
            let (lists, tenants) = ExportedTenants::split(snapshot.entries().filter(is_own));
            let (prefix, mut last) = (mqtt::tenant::qualify(tenant, ""), None);
            let messages = || loop {
                let mut next = self.next_retained_batch(&mut last);
                let has_ended = next.is_empty();
                next.retain(|message| message.view().topic.starts_with(&prefix));
                if has_ended || !next.is_empty() {
                    break next;
                }
            };
            let file = self.exports.create(&name.replacen("export", &format!("export-{tenant}"), 1), at, |out| {
                let mut writer = ExportWriter::new(out, Box::new(|| ()));
                writer.tenants = tenants;
                writer.declared = crate::streams::export::rows(&snapshot, Some(tenant));
                writer.schemas = crate::schemas::export::rows(&snapshot, Some(tenant));
                writer.write(&lists, Default::default(), &Default::default(), &local_time(at * 1_000), messages)
            });
            file.map_err(|error| Failure::new("failed", error))
        })
    }

    /// Returns the text of an export with the data that a join or a leave has set aside. It replaces nothing in the present cluster.
    fn export_set_aside(&self, dir: &Path) -> Result<Vec<u8>, String> {
        let (mut snapshot, mut retained) = node::set_aside::read(dir).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => "it is no data that release 0.6 or a later one has set aside".to_owned(),
            _ => error.to_string(),
        })?;
        snapshot.prefer(&self.snapshot().map_err(|failure| failure.message)?);
        retained.retain(|message| is_exported(message) && self.node.retained().find(message.view().topic).is_none());
        let ((lists, tenants), rows) = (ExportedTenants::split(snapshot.entries()), export::rows(&snapshot));
        let mut writer = ExportWriter::new(Vec::new(), Box::new(|| ()));
        writer.tenants = tenants;
        let text = writer.write(&lists, rows, &Default::default(), "", || std::mem::take(&mut retained));
        text.map_err(|error| error.to_string())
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

    /// Writes an export with the retained messages as an archive.
    pub fn export_archive(&self, accounts: Accounts) -> Result<Export, Failure> {
        self.run_exclusively("export", || {
            let (snapshot, now) = (self.snapshot()?, Clock::epoch().0);
            let (name, at) = (exports::archive_name(now), now / 1_000);
            let file = self.exports.create(&name, at, |out| {
                let export = self.write_export(Vec::new(), &snapshot, at, true, accounts)?;
                Archive::write_own(out, &name, at, &export)
            });
            file.map_err(|error| Failure::new("failed", error))
        })
    }

    fn snapshot(&self) -> Result<RecordSnapshot, Failure> {
        self.node.snapshot_records().blocking_recv().map_err(|_| Failure::new("failed", "the node stops"))
    }

    fn write_export_file(&self, name: &str, at: u64, with_retained: bool) -> Result<Export, Failure> {
        let snapshot = self.snapshot()?;
        let file = self
            .exports
            .create(name, at, |out| self.write_export(out, &snapshot, at, with_retained, Accounts::Included));
        file.map_err(|error| Failure::new("failed", error))
    }

    fn write_export<W: Write>(
        &self,
        out: W,
        snapshot: &RecordSnapshot,
        at: u64,
        with_retained: bool,
        accounts: Accounts,
    ) -> io::Result<W> {
        let ((lists, tenants), rows) = (ExportedTenants::split(snapshot.entries()), export::rows(snapshot));
        self.add_to_progress_total(tenants.record_count());
        let retained = if with_retained { self.node.retained().len() } else { 0 };
        self.add_to_progress_total(lists.count() + rows.rules.len() + rows.resources.len() + retained);
        let progress = self.progress.clone();
        let mut writer = ExportWriter::new(out, Box::new(move || progress.lock().done += 1));
        // `cluster.hocon` lies in the data directory, so a restored node would lack its values.
        let settings = self.node.settings();
        let mut values = emqx5::cluster_layer_values(&settings);
        values.extend(History::from_records(&snapshot.records(SETTINGS_CHANGES)).values());
        values.retain(|key, _| accounts.allows_setting(key));
        writer.tenants = tenants;
        writer.tenants.deleted = tenants::deletions_in(snapshot);
        writer.has_accounts = accounts == Accounts::Included;
        let sets = snapshot.records(OWNED);
        writer.applied_sets =
            sets.iter().filter_map(|(id, keys)| Some((id.to_string(), serde_json::from_slice(keys).ok()?))).collect();
        writer.declared = crate::streams::export::rows(snapshot, None);
        writer.schemas = crate::schemas::export::rows(snapshot, None);
        writer.acl_file = acl_file::text_in(&snapshot.records(ACL_FILE));
        writer.setting_files = setting_files::named_by(&values, &settings, &snapshot.records(setting_files::FILES));
        let mut last = None;
        let messages = || if with_retained { self.next_retained_batch(&mut last) } else { Vec::new() };
        writer.write(&lists, rows, &values, &local_time(at * 1_000), messages)
    }

    /// Returns the next batch of retained messages, without expired and `$SYS` messages. It is empty at the end.
    fn next_retained_batch(&self, last: &mut Option<Message>) -> Vec<Message> {
        loop {
            let after = last.as_ref().map(|message| message.view().topic);
            let mut next = self.node.retained().messages_after(after, BATCH);
            *last = next.last().cloned().or(last.take());
            let is_last = next.len() < BATCH;
            next.retain(is_exported);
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
            if !(name.ends_with(".json") && self.exports.is_valid_name(name)) {
                return Err(Failure::new("bad_filename", "a name that ends in .json is needed, without a directory"));
            }
            if let Err(error) = is_json {
                return Err(Failure::new("bad_json", error));
            }
            let written = self.exports.create(name, at, |mut out| out.write_all(text.as_bytes()).map(|()| out));
            written.map_err(|error| Failure::new("failed", error))
        })
    }

    /// Stores an archive as a file, if it can be read. An existing file stays.
    pub fn save_uploaded_archive(&self, name: &str, bytes: &[u8]) -> Result<Export, Failure> {
        self.run_exclusively("export", || {
            self.read_archive(bytes)?;
            if !(name.ends_with(archive::ENDING) && self.exports.is_valid_name(name)) {
                return Err(Failure::new("bad_filename", "a name that ends in .tar.gz is needed, without a directory"));
            }
            if self.exports.find(name).is_some() {
                return Err(Failure::new("bad_filename", format!("the file {name} exists already")));
            }
            let written = self.exports.create(name, now_secs(), |mut out| out.write_all(bytes).map(|()| out));
            written.map_err(|error| Failure::new("failed", error))
        })
    }

    fn read_archive(&self, bytes: &[u8]) -> Result<Archive, Failure> {
        if !self.exports.has_archives {
            let why = "it is a gzip archive, such as a backup of EMQX 5, which a node with EMQX_COMPAT=5 imports";
            return Err(Failure::import(why));
        }
        Archive::read(bytes).map_err(Failure::import)
    }
}

fn is_exported(message: &Message) -> bool {
    let view = message.view();
    !view.topic.starts_with("$SYS/") && !view.is_expired(Clock::epoch())
}

fn now_secs() -> u64 {
    Clock::epoch().0 / 1_000
}
