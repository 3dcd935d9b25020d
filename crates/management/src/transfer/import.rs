//! Imports a file in two passes: the first checks all of it, and the second writes it in batches. Entries that exist are
//! overwritten, and none are deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use auth::Latch;
use auth::passwords::LegacyHash;
use config::{ReloadSection, Settings};
use emqx4::{ExportError, ImportedData, Record};
use emqx5::Trust;
use emqx5::data::archive::{Archive, Backup};
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::entries::Entries;
use super::json_file::BATCH;
use super::reader::{ExportReader, OwnSections};
use super::setting_files::path_of;
use super::spool::Source;
use super::tenants::{self, Selection};
use super::{Accounts, Job, TenantChoice, import_failed, refusal, upload};
use crate::manifest::owners::Owners;
use crate::plugins::handle::ApplyMode;
use crate::refusal::run_blocking;
use crate::rule_engine::backlog;
use crate::rule_engine::import::RuleImport;
use crate::rule_engine::risk::AtRisk;
use crate::settings::changes::{self, edit_settings};
use crate::settings::edits::{EditRequest, check_size};
use crate::settings::history::lenient_identity_check;
use crate::settings::report::{Faults, fault_lines};
use crate::streams::export::ImportPlan;
use crate::{Admin, Refusal, Requester, Result};

/// Maximum number of skipped entries of one kind that an answer names.
const NAMES_MAX: usize = 1_000;

const RETAINED: &str = "retained messages";

/// An export, the saved answer of a download, or an archive.
pub enum ImportSource {
    Content(Source),
    File {
        filename: String,
        /// A path on the host, used if no export has the name `filename`. Only requests on the Unix socket may set it.
        path: Option<PathBuf>,
    },
}

pub struct ImportRequest {
    pub source: ImportSource,
    /// Top-level JSON fields that override those in the file.
    pub env: Map<String, Value>,
    pub tenants: TenantChoice,
    pub requester: Requester,
}

/// `POST /data/import`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Imported {
    /// Numbers of entries by their kind.
    pub imported: BTreeMap<String, u64>,
    /// Names of the entries that were not imported, by their kind.
    pub skipped: BTreeMap<String, Vec<String>>,
    /// The numbers of the skipped entries beyond [`NAMES_MAX`].
    #[serde(skip)]
    unnamed: BTreeMap<String, usize>,
}

impl Imported {
    pub(crate) fn count(&mut self, kind: &str, count: usize) {
        if !kind.is_empty() && count > 0 {
            *self.imported.entry(kind.to_owned()).or_default() += count as u64;
        }
    }

    /// Lists an entry that its writer has refused.
    pub(super) fn refused(&mut self, kind: &str, name: &str, why: &Refusal) {
        self.skip(kind, [format!("{name} ({})", why.message)]);
    }

    pub fn skip(&mut self, kind: &str, names: impl IntoIterator<Item = String>) {
        for name in names {
            let named = self.skipped.entry(kind.to_owned()).or_default();
            if named.len() < NAMES_MAX {
                named.push(name);
                continue;
            }
            let more = self.unnamed.entry(kind.to_owned()).or_default();
            *more += 1;
            named.splice(NAMES_MAX.., [format!("and {more} more")]);
        }
    }
}

impl From<ExportError> for Refusal {
    fn from(error: ExportError) -> Refusal {
        match error {
            ExportError::Version(version) => refusal("unsupported_version", format!("\"{version}\"")),
            ExportError::Invalid(why) => import_failed(why),
            ExportError::Field(why) => refusal("bad_parameter", why),
        }
    }
}

/// An import that has written nothing yet.
pub struct Import {
    /// The configuration of a backup of EMQX 5. The caller loads its rules and connectors.
    pub document: Option<Value>,
    job: Job,
    requester: Requester,
    /// The short sections of an export.
    data: ImportedData,
    own: OwnSections,
    /// The long lists of an export.
    reader: Option<ExportReader>,
    /// A backup of EMQX 5, with a copy of its tables. Their conversion needs the new settings.
    backup: Option<(Backup, Source)>,
    /// The texts of the files that the settings name.
    files: Vec<String>,
    selection: Selection,
    accounts: Entries,
    /// The buffers that the imported rules could harm.
    at_risk: Vec<AtRisk>,
    done: Imported,
}

impl Import {
    /// Opens the source, and reads its short sections.
    pub async fn open(admin: &Admin, request: ImportRequest) -> Result<Import> {
        let ImportRequest { source, env, tenants, requester } = request;
        let (job, (data, own, files, selection, accounts, at_risk, done)) =
            (admin.transfer.begin("import").await?, Default::default());
        let import = Import {
            document: None,
            job,
            requester,
            data,
            own,
            reader: None,
            backup: None,
            files,
            selection,
            accounts,
            at_risk,
            done,
        };
        import.step(move |import| import.read(source, env, &tenants)).await
    }

    /// Checks all of the source, and then writes it. Returns when all running nodes use the imported settings.
    pub async fn run(mut self, admin: &Admin) -> Result<Imported> {
        let edits = self.take_settings()?;
        self = self.step(Import::check).await?;
        let streams = ImportPlan::new(&admin.node, std::mem::take(&mut self.own.streams), &self.own.tenants).await;
        let streams = streams.map_err(import_failed)?;
        // The files have no effect until a setting names them, but the check of the settings reads them.
        crate::cluster_files::store(admin, &self.files).await.map_err(nothing_imported)?;
        let requester = Requester { owns_node: true, ..self.requester.clone() };
        let (count, values) = (edits.set.len(), edits.set.clone());
        let mut losses = backlog::losses(admin, &self.at_risk).await?;
        if count > 0 {
            let checked = edit_settings(admin, edits.clone(), requester.clone(), ApplyMode::DryRun).await;
            losses.0.extend(changes::losses(admin, &checked.map_err(refusal_of_faults)?).await?.0);
        }
        losses.allow(requester.consent)?;
        // Users and ACL rules come before the settings, so that a new source never runs without them.
        self = self.step(move |import| import.write_records(values)).await?;
        streams.write(&mut self.done).await;
        std::mem::take(&mut self.accounts).write_accounts(&admin.accounts, &mut self.done).await;
        let applied =
            if count > 0 { edit_settings(admin, edits, requester, ApplyMode::Apply).await.err() } else { None };
        // Messages come after the settings, which may raise the limits of the retainer.
        let Import { mut done, .. } = self.step(Import::write_messages).await?;
        if ["rules", "resources"].iter().any(|kind| done.imported.contains_key(*kind)) {
            // The error is ignored: the query fails only while this node stops, and the imported records are already on disk.
            let _ = crate::rule_engine::rollout::apply_on_all_nodes(admin).await;
        }
        if let Some(faults) = applied {
            let why = fault_lines(&faults).join("; ");
            return Err(import_failed(format!("the data is imported, but not the settings: {why}")));
        }
        done.count("settings", count);
        Ok(done)
    }

    async fn step(mut self, work: impl FnOnce(&mut Import) -> Result<()> + Send + 'static) -> Result<Import> {
        run_blocking(move || work(&mut self).map(|()| self)).await?
    }

    fn read(&mut self, source: ImportSource, env: Map<String, Value>, choice: &TenantChoice) -> Result<()> {
        match source {
            ImportSource::Content(content) => self.read_content(content, env)?,
            ImportSource::File { filename, path } => {
                let file = self.find(&filename, path)?;
                let content = if file.is_dir() { self.job.export_set_aside(&file) } else { open_file(&file) };
                let is_yaml = file.extension().is_some_and(|end| end == "yaml" || end == "yml");
                let advice = if is_yaml { ". `flockmq apply` takes the files of `flockmq dump`" } else { "" };
                let named = |it: Refusal| match it.error.as_str() {
                    "import_failed" => import_failed(format!("{}: {}{advice}", file.display(), it.message)),
                    _ => it,
                };
                self.read_content(content.map_err(|error| unreadable(&file, &error))?, env).map_err(named)?;
            }
        }
        self.selection = choice.select(&self.job.node, &mut self.data, &mut self.own).map_err(import_failed)?;
        let settings = self.job.node.settings();
        for (key, text) in &self.own.setting_files {
            self.own.settings.insert(key.clone(), path_of(text, &settings));
            self.files.push(text.clone());
        }
        self.read_configuration(&settings).map_err(nothing_imported)
    }

    fn find(&self, filename: &str, path: Option<PathBuf>) -> Result<PathBuf> {
        // The path is from the caller's working directory. EMQX starts a relative one in the installation.
        let in_root = || Some(self.job.node.settings().root.join(filename)).filter(|file| file.is_file());
        let path = path.map(|path| if path.exists() { path } else { in_root().unwrap_or(path) });
        let found = self.job.exports.find(filename).or(self.job.exports.find_set_aside(filename)).or(path);
        found.ok_or_else(|| refusal("not_found", format!("there is no file {filename}")))
    }

    fn read_content(&mut self, mut content: Source, env: Map<String, Value>) -> Result<()> {
        if upload::is_archive(&mut content) {
            let archive;
            (archive, content) = upload::unpack(&self.job.exports, &mut content)?;
            if let Archive::Backup(backup) = archive {
                self.backup = Some((backup, content));
                return Ok(());
            }
        }
        let reader;
        (reader, self.data, self.own) = ExportReader::open(content, env, &self.job.exports.data_dir)?;
        self.reader = Some(reader);
        Ok(())
    }

    /// Translates the `cluster.hocon` of a backup of EMQX 5.
    fn read_configuration(&mut self, settings: &Settings) -> std::result::Result<(), String> {
        let found = self.backup.as_ref().and_then(|(it, _)| it.with_certificate_paths(&|text| path_of(text, settings)));
        let Some((mut tree, files)) = found else { return Ok(()) };
        let trust = if self.requester.owns_node { Trust::Owner } else { Trust::Request };
        let sources = self.job.node.access_control().sources();
        let changes = emqx5::data::backup_changes(settings, &mut tree, trust, sources.rule_file())
            .map_err(|problems| Vec::from_iter(problems.0.iter().map(ToString::to_string)).join("; "))?;
        let document = tree.to_json();
        if let Some(text) = emqx5::access::inline_acl_rules(&document) {
            auth::acl_file::parse(text)
                .map_err(|faults| format!("the ACL file in cluster.hocon, {}", faults.join("; ")))?;
            self.own.acl_file = Some(text.to_owned());
        }
        self.done.skip("keys that etc/emqx.conf or a variable sets", BTreeSet::from_iter(changes.overridden));
        changes.notes.iter().for_each(|note| tracing::info!(note, "a key of a backup has no effect"));
        (self.own.settings, self.files, self.document) = (changes.values, files, Some(document));
        Ok(())
    }

    /// Returns the settings that the requester may change.
    fn take_settings(&mut self) -> Result<EditRequest> {
        let mut edits = EditRequest { set: std::mem::take(&mut self.own.settings), ..EditRequest::default() };
        let withheld = edits.set.extract_if(.., |key, _| !Accounts::of(&self.requester).allows_setting(key));
        self.done.skip("settings that an API key cannot change", withheld.map(|(key, _)| key));
        if check_size(edits.set.len(), config::cluster_values::format_file(&edits.set).len()).is_err() {
            // The values of `cluster.hocon` need no room among those of the cluster, if this node has that file.
            let settings = self.job.node.settings();
            let of_file = emqx5::cluster_layer_values(&settings);
            edits.set.retain(|key, value| of_file.get(key) != Some(value) || settings.layers.cluster.contains_key(key));
        }
        let edits = edits.validate().map_err(refusal_of_faults)?;
        if !self.requester.owns_node && !edits.set.is_empty() {
            // A file that the import brings itself reveals nothing of the host.
            let mut named = edits.clone();
            named.set.retain(|key, _| !self.own.setting_files.contains_key(key));
            named.check_paths(&self.job.node.settings()).map_err(refusal_of_faults)?;
        }
        Ok(edits)
    }

    /// The first pass. It also makes the records of the short sections.
    fn check(&mut self) -> Result<()> {
        let Import { job, data, own, reader, selection, .. } = self;
        let (node, settings) = (&job.node, job.node.settings());
        tenants::check_tenants(node, own).and_then(|()| tenants::check_logins(node, data)).map_err(import_failed)?;
        if let Some(reader) = reader {
            job.begin_pass(reader.count()).is_checking = true;
            let mut check = |mut part, rows| {
                selection.filter(&mut part);
                job.advance(rows);
                tenants::check_logins(node, &part).map_err(import_failed)?;
                part.users.clear();
                part.acl.clear();
                let entries = Entries::new(part.records(LegacyHash::Plain), &mut Imported::default());
                entries.check(node).map_err(|why| nothing_imported(why.message))
            };
            reader.access(&mut check)?;
            reader.retained(&mut check)?;
            reader.applied_sets::<Refusal>(&mut |_| Ok(()))?;
        }
        tenants::keep_states(node, data);
        tenants::add_tombstones(node, own, data);
        self.at_risk = RuleImport::new(&settings, &settings.node.data_dir).with_stored_definitions(node).convert(data);
        if let Some(text) = &own.acl_file {
            let record = node::acl_file::record(text);
            let (key, value) =
                record.map_err(|faults| import_failed(format!("the ACL file: {}", faults.join("; "))))?;
            data.more_records.push(Record { kind: "ACL file", key, value: value.unwrap_or_default(), written_at: 0 });
        }
        let (rows, names) = (std::mem::take(&mut own.schemas), own.tenants.keys().cloned().collect());
        let schemas = crate::schemas::export::records(node, rows, &names, &data.rule_records);
        data.more_records.extend(schemas.map_err(import_failed)?);
        let change = lenient_identity_check(&settings).filter(|_| data.is_of_old_installation);
        data.more_records.extend(change.map(|(key, value)| Record { kind: "", key, value, written_at: 0 }));
        Ok(())
    }

    /// The second pass, without the messages. `values` are the new values of the cluster.
    fn write_records(&mut self, values: config::ClusterValues) -> Result<()> {
        let Import { job, requester, data, own, reader, backup, selection, done, .. } = self;
        // The new settings name the hash of the users, and have the chains of those of a backup.
        let mut settings = job.node.settings();
        if !values.is_empty() {
            let cluster = settings.layers.cluster.clone().into_iter().chain(values).collect();
            let next = config::reload(&settings, &settings.modules, ReloadSection::None, cluster);
            settings = Arc::new(next.map_err(nothing_imported)?);
        }
        // This pass checks all tables, and keeps only the accounts.
        read_tables(backup, &settings, &mut |mut part| {
            tenants::check_logins(&job.node, &part).map_err(import_failed)?;
            data.more_records.extend(part.more_records.extract_if(.., |record| record.is_account()));
            Ok(())
        })?;
        let accounts = Accounts::of(requester);
        if accounts == Accounts::Excluded
            && (!data.accounts.is_empty() || data.more_records.iter().any(Record::is_account))
        {
            data.accounts.clear();
            data.more_records.retain(|record| !record.is_account());
            done.skip("accounts", ["an API key cannot import them".to_owned()]);
        }
        job.begin_pass(reader.as_mut().map_or(0, ExportReader::count)).is_checking = false;
        // An interrupted import must leave nothing open.
        let latches = own.latches.iter().filter_map(|name| Latch::parse(name));
        store(job, latches.map(|latch| Record::new("", latch.key(), json!({}))), done)?;
        let hash = LegacyHash::from_settings(&settings);
        self.accounts = store(job, data.records(hash), done)?;
        report_skipped(data, done);
        read_tables(backup, &settings, &mut |mut part| {
            report_skipped(&mut part, done);
            store(job, part.more_records.into_iter().filter(|record| !record.is_account()), done).map(drop)
        })?;
        let Some(reader) = reader else { return Ok(()) };
        reader.access(&mut |mut part, rows| {
            selection.filter(&mut part);
            report_skipped(&mut part, done);
            store(job, part.records(hash), done).map(|_| job.advance(rows))
        })?;
        let owners = Owners::of_node(&job.node);
        reader.applied_sets(&mut |sets| {
            let merged =
                sets.iter().filter(|_| selection.wants(None)).filter_map(|(id, keys)| owners.merged_with(id, keys));
            store(job, merged.map(|(key, value)| Record { kind: "", key, value, written_at: 0 }), done).map(drop)
        })
    }

    fn write_messages(&mut self) -> Result<()> {
        let Import { job, reader, backup, selection, done, .. } = self;
        let mut write = |mut part: ImportedData, rows| {
            selection.filter(&mut part);
            report_skipped(&mut part, done);
            for batch in part.retained.chunks(BATCH) {
                let refused = if job.node.settings().retainer.enabled {
                    let written = job.node.write_retained(batch.to_vec());
                    written.blocking_recv().map_err(|_| import_failed("the node stops"))?
                } else {
                    batch.iter().map(|message| message.view().topic.to_owned()).collect()
                };
                done.count(RETAINED, batch.len() - refused.len());
                done.skip(RETAINED, refused);
            }
            job.advance(rows);
            Ok(())
        };
        match reader {
            Some(reader) => reader.retained(&mut write),
            None => read_tables(backup, &job.node.settings(), &mut |part| {
                write(ImportedData { retained: part.retained, ..ImportedData::default() }, 0)
            }),
        }
    }
}

/// Gives `take` the rows of a backup in parts, until it fails.
fn read_tables(
    backup: &mut Option<(Backup, Source)>,
    settings: &Settings,
    take: &mut dyn FnMut(ImportedData) -> Result<()>,
) -> Result<()> {
    let Some((backup, copy)) = backup else { return Ok(()) };
    let mut fault = None;
    let mut take = |part| fault = fault.take().or_else(|| take(part).err());
    backup.read_tables(copy, settings, Clock::epoch(), &mut take).map_err(nothing_imported)?;
    fault.map_or(Ok(()), Err)
}

/// Returns the accounts, which it has not written.
fn store(job: &Job, records: impl Iterator<Item = Record>, done: &mut Imported) -> Result<Entries> {
    let mut entries = Entries::new(records, done);
    entries.write(&job.node, done).map(|()| entries)
}

fn report_skipped(data: &mut ImportedData, done: &mut Imported) {
    std::mem::take(&mut data.others).into_iter().for_each(|(kind, names)| done.skip(&kind, names));
    done.skip("entries that are not valid", data.invalid.drain(..));
}

/// Opens a regular file. A pipe can be read only once, and might never end.
pub fn open_file(path: &Path) -> io::Result<Source> {
    if path.metadata()?.is_file() {
        Ok(Box::new(File::open(path)?))
    } else {
        Err(io::Error::other("it is no regular file"))
    }
}

fn unreadable(file: &Path, error: &io::Error) -> Refusal {
    let word = if error.kind() == io::ErrorKind::NotFound { "not_found" } else { "import_failed" };
    refusal(word, format!("{} cannot be read: {error}", file.display()))
}

pub fn nothing_imported(why: impl std::fmt::Display) -> Refusal {
    import_failed(format!("nothing is imported: {why}"))
}

fn refusal_of_faults(faults: Faults) -> Refusal {
    nothing_imported(fault_lines(&faults).join("; "))
}
