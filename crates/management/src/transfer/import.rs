//! Reads the source of an import, and writes its records and retained messages.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use auth::Latch;
use auth::passwords::LegacyHash;
use config::text_file;
use emqx4::{ExportError, ImportedData, Record};
use emqx5::data::archive::{self, Archive, Backup};
use mqtt::Message;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Accounts, BATCH, Failure, TenantChoice, Transfer};
use crate::rule_engine::import::RuleImport;
use crate::settings::history::lenient_identity_check;

/// Maximum size of an imported file without its retained messages, in bytes. The parsed JSON takes several times as much memory.
const IMPORT_BYTES_MAX: u64 = 256 << 20;

/// Maximum number of skipped entries of one kind that an answer names.
const NAMES_MAX: usize = 1_000;

/// The input of an import: parsed JSON, a text, an archive, or a file.
#[derive(Debug, Clone, PartialEq)]
pub enum ImportSource {
    Json(Value),
    /// The content of a file.
    Text(String),
    Archive(Vec<u8>),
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

/// The content of a source.
pub enum ImportContent {
    Export(Box<ImportedData>),
    Backup(Backup),
}

/// The result of [`Transfer::import`].
pub enum ImportStep {
    /// The source has no settings, and its records are written.
    Stored(Imported),
    /// Nothing is written yet: the settings protect the data, so they have to be checked first.
    Read(Box<ImportContent>),
}

impl Transfer {
    /// Begins an import into the cluster: entries that exist are overwritten, and none are deleted. Nothing is written unless the
    /// source can be read.
    pub fn import(
        &self,
        source: ImportSource,
        accounts: Accounts,
        choice: &TenantChoice,
    ) -> Result<ImportStep, Failure> {
        self.run_exclusively("import", || match choice.apply(&self.node, self.read_import_source(source)?)? {
            ImportContent::Export(data) if data.settings.is_empty() && data.setting_files.is_empty() => {
                self.write_data(*data, accounts).map(ImportStep::Stored)
            }
            content => Ok(ImportStep::Read(Box::new(content))),
        })
    }

    /// Writes the data of [`ImportStep::Read`], without its settings.
    pub fn finish_import(&self, data: ImportedData, accounts: Accounts) -> Result<Imported, Failure> {
        self.run_exclusively("import", || self.write_data(data, accounts))
    }

    /// True if an archive of this node's making has no accounts.
    pub fn lacks_accounts(&self, bytes: &[u8]) -> bool {
        matches!(self.read_archive_content(bytes), Ok(ImportContent::Export(data))
            if data.accounts.is_empty()
                && !data.more_records.iter().any(Record::is_account)
                && data.settings.keys().all(|key| Accounts::Excluded.allows_setting(key)))
    }

    fn write_data(&self, mut data: ImportedData, accounts: Accounts) -> Result<Imported, Failure> {
        super::tenants::check_import(&self.node, &data).map_err(Failure::import)?;
        super::tenants::keep_states(&self.node, &mut data);
        super::tenants::add_tombstones(&self.node, &mut data);
        let settings = self.node.settings();
        RuleImport::new(&settings, &settings.node.data_dir).with_stored_definitions(&self.node).convert(&mut data);
        if let Some(text) = data.acl_file.take() {
            let record = node::acl_file::record(&text);
            let (key, value) =
                record.map_err(|faults| Failure::import(format!("the ACL file: {}", faults.join("; "))))?;
            data.more_records.push(Record { kind: "ACL file", key, value: value.unwrap_or_default(), written_at: 0 });
        }
        let (rows, tenants) = (std::mem::take(&mut data.schemas), data.tenants());
        let schemas = crate::schemas::export::records(&self.node, rows, &tenants, &data.rule_records);
        data.more_records.extend(schemas.map_err(Failure::import)?);
        crate::streams::export::add_records(&self.node, &mut data).map_err(Failure::import)?;
        let owners = crate::manifest::owners::Owners::of_node(&self.node);
        let sets = data.applied_sets.iter().filter_map(|(id, keys)| owners.merged_with(id, keys));
        data.more_records.extend(sets.map(|(key, value)| Record { kind: "", key, value, written_at: 0 }));
        if data.is_of_old_installation {
            let change = lenient_identity_check(&settings);
            data.more_records.extend(change.map(|(key, value)| Record { kind: "", key, value, written_at: 0 }));
        }
        self.add_to_progress_total(data.count() + data.retained.len());
        let mut done = Imported::default();
        let has_accounts = !data.accounts.is_empty() || data.more_records.iter().any(Record::is_account);
        if accounts == Accounts::Excluded && has_accounts {
            data.accounts.clear();
            data.more_records.retain(|record| !record.is_account());
            data.others.entry("accounts".to_owned()).or_default().insert("an API key cannot import them".to_owned());
        }
        // An interrupted import must leave nothing open.
        let latches = data.latches.iter().filter_map(|name| Latch::parse(name));
        self.write_records(latches.map(|latch| Record::new("", latch.key(), json!({}))), &mut done)?;
        self.write_records(data.records(LegacyHash::from_settings(&settings)), &mut done)?;
        let ImportedData { retained, others, invalid, .. } = data;
        let refused = self.import_retained(retained, &mut done)?;
        done.skipped = others.into_iter().map(|(kind, names)| (kind, names.into_iter().collect())).collect();
        done.skipped.insert("retained messages".to_owned(), refused);
        done.skipped.insert("entries that are not valid".to_owned(), invalid);
        done.skipped.retain(|_, names| !names.is_empty());
        done.skipped.values_mut().for_each(truncate_names);
        Ok(done)
    }

    fn write_records(&self, records: impl Iterator<Item = Record>, done: &mut Imported) -> Result<(), Failure> {
        let mut records = records.peekable();
        while records.peek().is_some() {
            let batch: Vec<_> = records.by_ref().take(BATCH).collect();
            let counted = batch.iter().filter(|record| !record.kind.is_empty());
            counted.for_each(|record| *done.imported.entry(record.kind.to_owned()).or_default() += 1);
            let count = batch.len() as u64;
            let written =
                self.node.write_records(batch.into_iter().map(|record| (record.key, Some(record.value))).collect());
            if !written.blocking_recv().unwrap_or(false) {
                return Err(Failure::import("the disk takes nothing: a part of the entries is imported"));
            }
            self.progress.lock().done += count;
        }
        Ok(())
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

    fn read_import_source(&self, source: ImportSource) -> Result<ImportContent, Failure> {
        match source {
            ImportSource::Json(json) => read_export(&json),
            ImportSource::Text(text) => read_export(&ImportedData::json_of_export(&text).map_err(Failure::import)?),
            ImportSource::Archive(bytes) => self.read_archive_content(&bytes),
            ImportSource::File { filename, path, env } => {
                // The path is from the caller's working directory. EMQX starts a relative one in the installation.
                let in_root = || Some(self.node.settings().root.join(&filename)).filter(|file| file.is_file());
                let path = path.map(|path| if path.exists() { path } else { in_root().unwrap_or(path) });
                let Some(file) = self.exports.find(&filename).or(self.exports.find_set_aside(&filename)).or(path)
                else {
                    return Err(Failure::new("not_found", format!("there is no file {filename}")));
                };
                let named = |why: String| Failure::import(format!("{}: {why}", file.display()));
                if file.is_dir() {
                    let text = self.export_set_aside(&file).map_err(named)?;
                    return read_export(&serde_json::from_slice(&text).map_err(Failure::import)?);
                }
                if env.is_empty() && file.metadata().is_ok_and(|it| it.is_file() && it.len() > IMPORT_BYTES_MAX) {
                    let text = BufReader::new(File::open(&file).map_err(|error| unreadable(&file, &error))?);
                    let data = ImportedData::from_large_export(text, IMPORT_BYTES_MAX);
                    return Ok(ImportContent::Export(Box::new(data.map_err(|why| named(why.to_string()))?)));
                }
                if let Some(bytes) = read_if_archive(&file)? {
                    return self.read_archive_content(&bytes).map_err(|failure| named(failure.message));
                }
                let text = text_file::read(&file, None).map_err(|error| unreadable(&file, &error))?;
                let mut json = ImportedData::json_of_export(&text).map_err(|why| named(why.to_string()))?;
                if let Value::Object(keys) = &mut json {
                    keys.extend(env);
                }
                read_export(&json)
            }
        }
    }

    fn read_archive_content(&self, bytes: &[u8]) -> Result<ImportContent, Failure> {
        match self.read_archive(bytes)? {
            Archive::Backup(backup) => Ok(ImportContent::Backup(backup)),
            Archive::Own(text) => read_export(&ImportedData::json_of_export(&text).map_err(Failure::import)?),
        }
    }
}

fn read_export(json: &Value) -> Result<ImportContent, Failure> {
    let data = ImportedData::from_json(json).map_err(|error| match error {
        ExportError::Version(version) => Failure::new("unsupported_version", format!("\"{version}\"")),
        ExportError::Invalid(why) => Failure::import(why),
        ExportError::Field(why) => Failure::new("bad_parameter", why),
    })?;
    Ok(ImportContent::Export(Box::new(data)))
}

/// Checks the size of a file, and returns its bytes if it is an archive.
fn read_if_archive(file: &Path) -> Result<Option<Vec<u8>>, Failure> {
    let found = file.metadata().map_err(|error| unreadable(file, &error))?;
    // Accept only regular files, because reading a pipe might never end.
    if !found.is_file() || found.len() > IMPORT_BYTES_MAX {
        let message = format!("{} is no file of up to {} MB", file.display(), IMPORT_BYTES_MAX >> 20);
        return Err(Failure::import(message));
    }
    let mut start = Vec::new();
    let read = File::open(file).and_then(|open| open.take(2).read_to_end(&mut start));
    read.and_then(|_| archive::is_archive(&start).then(|| std::fs::read(file)).transpose())
        .map_err(|error| unreadable(file, &error))
}

fn unreadable(file: &Path, error: &io::Error) -> Failure {
    let word = if error.kind() == io::ErrorKind::NotFound { "not_found" } else { "import_failed" };
    Failure::new(word, format!("{} cannot be read: {error}", file.display()))
}

/// Truncates a list of names to `NAMES_MAX`, and appends the number of omitted names.
fn truncate_names(names: &mut Vec<String>) {
    let more = names.len().saturating_sub(NAMES_MAX);
    if more > 0 {
        names.truncate(NAMES_MAX);
        names.push(format!("and {more} more"));
    }
}
