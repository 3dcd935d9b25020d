//! `emqx import-4.4`: takes over the settings and data of EMQ X 4.4. Without `--yes` it only reports.
//!
//! The old files stay as they are. Settings in another directory are copied to this installation.

mod certificates;
mod files;
mod former_tls;
mod old_data;
mod report;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use config::Settings;
use emqx4::{Database, ImportedData};
use management::transfer::import::open_file;
use management::transfer::reader::ExportReader;

use super::lock::{self, LockError};
use super::{Installation, Outcome, user};
use crate::files::{entries, find_process};
use crate::run;
use certificates::OldDirs;
use files::ImportedFiles;
use old_data::OldDataDir;
use report::ImportReport;

const USAGE: &str = "Usage: emqx import-4.4 [--yes] [--json] [ETC DATA] [EXPORT.json]";
const OF_5: &str = "The database is of EMQX 5. Its settings, rules, accounts and messages are taken over only by a start with EMQX_COMPAT=5";

/// The arguments of `emqx import-4.4`.
#[derive(Default)]
struct Arguments {
    /// Directories with the settings and the data of EMQ X 4.4. If they are not given, this program has replaced EMQ X in
    /// place, and the directories are those of this installation.
    old: Option<(PathBuf, OldDataDir)>,
    export: Option<PathBuf>,
    is_wanted: bool,
    json: bool,
}

impl Arguments {
    fn parse(words: &[String]) -> Result<Arguments, String> {
        let mut arguments = Arguments::default();
        let mut dirs = Vec::new();
        for word in words {
            match word.as_str() {
                "--yes" => arguments.is_wanted = true,
                "--json" => arguments.json = true,
                option if option.starts_with('-') => return Err(USAGE.to_owned()),
                path if Path::new(path).is_dir() => dirs.push(PathBuf::from(path)),
                path if Path::new(path).is_file() && arguments.export.is_none() => arguments.export = Some(path.into()),
                path => return Err(format!("{path} is no directory and no file\n{USAGE}")),
            }
        }
        match <[PathBuf; 2]>::try_from(dirs) {
            Ok([etc, data]) if etc.join("emqx.conf").exists() => {
                let failed = |path: &Path, error| format!("{}: {error}", path.display());
                let etc = fs::canonicalize(&etc).map_err(|error| failed(&etc, error))?;
                arguments.old = Some((etc, OldDataDir::from_path(&data).map_err(|error| failed(&data, error))?));
            }
            Ok([etc, _]) => return Err(format!("There is no {}/emqx.conf\n{USAGE}", etc.display())),
            Err(none) if none.is_empty() => {}
            Err(_) => return Err(USAGE.to_owned()),
        }
        Ok(arguments)
    }
}

/// Executes `emqx import-4.4` with these arguments.
pub(super) fn import(install: &Installation, words: &[String]) -> Outcome {
    let arguments = Arguments::parse(words)?;
    // Switch from root to the node's user. Otherwise the node could not change the files that the import creates.
    user::become_previous_user(&install.data_dir);
    let report = plan_import(install, &arguments)?.execute(install, &arguments)?;
    super::print(report.text(arguments.json).trim_end());
    Ok(if report.is_ready_to_start() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The old settings and data, and the report on them, before anything is changed.
struct ImportPlan {
    files: Option<ImportedFiles>,
    data: ImportedData,
    /// The long lists of the export file.
    export: Option<ExportReader>,
    report: ImportReport,
}

fn plan_import(install: &Installation, arguments: &Arguments) -> Result<ImportPlan, String> {
    let is = |own: &Path, old: &Path| fs::canonicalize(own).is_ok_and(|own| own == old);
    let has_other_etc = arguments.old.as_ref().is_some_and(|(etc, _)| !is(&install.root.join("etc"), etc));
    // Files from other directories are checked in a temporary copy, in the form that the import would give them.
    let mut files = match &arguments.old {
        Some((etc, data)) if has_other_etc => {
            Some(ImportedFiles::read(etc)?.with_rewritten_paths(etc, &data.dir).with_data_files(data)?)
        }
        Some((etc, data)) if !is(&install.data_dir, &data.dir) => {
            Some(ImportedFiles::read(etc)?.with_data_files(data)?)
        }
        _ => None,
    };
    let trial = files.as_ref().map(ImportedFiles::write_to_temp_dir).transpose()?;
    let root = trial.as_ref().map_or(install.root.as_path(), tempfile::TempDir::path);
    let settings = config::load(root, &install.environment)
        .map_err(|problems| format!("Nothing was changed, as the settings are not valid:\n{problems}"))?;
    let own = &settings.node.data_dir;
    let (data_dir, database) = arguments.old.as_ref().map_or((own, own), |(_, data)| (&data.dir, &data.database));
    let shown = |text: &str| text.replace(&root.display().to_string(), &install.root.display().to_string());
    let of_5 = run::emqx5::unapplied_access_control(&settings, data_dir);
    if !of_5.is_empty() {
        return Err(format!("Nothing was changed. {}", shown(&run::emqx5::refusal_message(&of_5))));
    }

    let mut report = ImportReport::new(&settings, shown);
    report.installation.clone_from(&install.root);
    for (file, line) in former_tls::missing_lines(&settings) {
        let is_added = files.as_mut().is_some_and(|files| files.append_line(&file, &line));
        report.notes.push(match is_added {
            true => format!("{file} gets the line `{line}`, as EMQ X does not check that. Remove it to be safer"),
            false => format!("TLS is checked more strictly here. If logins then fail, add `{line}` to {file}"),
        });
    }
    report.files = files.as_ref().map_or(0, ImportedFiles::len);
    let mut data = ImportedData::default();
    let found = Database::find(database, &settings.node.name)?;
    if let Some(mut database) = found {
        data = database.read_all();
        report.notes.extend(report::missing_list_notes(&settings));
        // A missing plugin list matters only for copied files. In place, the old node also ran without that list.
        report.missing_plugins = files.as_ref().and_then(|_| report::missing_plugins_advice(&settings, data_dir));
        report.notes.extend(database.is_from_emqx5().then(|| OF_5.to_owned()));
        report.running = process_with_open_file(&database.dir.join("LATEST.LOG"));
        report.notes.extend(database.damaged);
        // With an export file, unreadable database files are only a note, as the export has all users, ACL rules and bans.
        let of_export = arguments.export.is_some();
        if of_export { &mut report.notes } else { &mut report.unreadable }.extend(database.unreadable);
        report.database = Some(database.dir);
    } else if !has_other_etc && arguments.export.is_none() {
        return Err(format!("There is no database of EMQ X 4.4 in {}/mnesia", data_dir.display()));
    }
    let read = |path: &PathBuf| {
        check_export(path, &settings, &mut data, &mut report)
            .map_err(|why| format!("{} cannot be imported: {why}", path.display()))
    };
    let export = arguments.export.as_ref().map(read).transpose()?;
    let etc = arguments.old.as_ref().map_or_else(|| root.join("etc"), |(etc, _)| etc.clone());
    let old = OldDirs { etc: &etc, data: data_dir };
    data.rule_rows.resources.iter_mut().for_each(|resource| old.rewrite_file_fields(resource));
    management::rule_engine::import::RuleImport::new(&settings, &std::env::temp_dir()).convert(&mut data);
    report.drop_unused_data(&settings, &mut data);
    report.note_missing_retained(&settings, &data);
    report.count(&data);
    data.is_of_old_installation = true;
    Ok(ImportPlan { files, data, export, report })
}

/// Adds the short sections of an export to `data`, and checks and counts its long lists.
fn check_export(
    path: &Path,
    settings: &Settings,
    data: &mut ImportedData,
    report: &mut ImportReport,
) -> Result<ExportReader, String> {
    let file = open_file(path).map_err(|error| error.to_string())?;
    let (mut reader, short, _) = ExportReader::open(file, Default::default(), &std::env::temp_dir())?;
    data.add_missing_from(short);
    reader.access::<String>(&mut |mut part, _| {
        part.remove_entries_of(data);
        report.drop_unused_data(settings, &mut part);
        report.count(&part);
        Ok(())
    })?;
    Ok(reader)
}

impl ImportPlan {
    /// Carries out the import that the report describes, if `--yes` was given.
    fn execute(self, install: &Installation, arguments: &Arguments) -> Result<ImportReport, String> {
        let ImportPlan { files, data, mut export, mut report } = self;
        if !arguments.is_wanted {
            return Ok(report);
        }
        if let Some(pid) = report.running {
            return Err(format!(
                "Nothing was changed. EMQ X 4.4 still runs as process {pid}. Stop it first: systemctl stop emqx"
            ));
        }
        if !report.unreadable.is_empty() {
            return Err(format!(
                "Nothing was changed.\n{}\nName a file of `emqx_ctl data export` too. It replaces what these files have, except messages",
                report.unreadable.join("\n")
            ));
        }
        if let Some(advice) = report.missing_plugins {
            return Err(format!("Nothing was changed. {advice}"));
        }
        if lock::holder_pid(&install.data_dir).is_some() {
            return Err("Nothing was changed. This node runs. Stop it first: emqx stop".to_owned());
        }
        if let Some(files) = files {
            report.backup = files.write(&install.root)?;
        }
        let settings = install.load_settings()?;
        let dir = &settings.node.data_dir;
        let failed = |why: String| format!("The data directory {} cannot be used: {why}", dir.display());
        fs::create_dir_all(dir).map_err(|error| failed(error.to_string()))?;
        let _lock = lock::acquire_data_lock(dir).map_err(|error| match error {
            LockError::Held(_) => failed("another process uses it".to_owned()),
            LockError::Io(error) => failed(error.to_string()),
        })?;
        let stored = run::import(&settings, &data, &mut |store| {
            let Some(reader) = &mut export else { return Ok(()) };
            reader.access(&mut |mut part, _| {
                part.remove_entries_of(&data);
                report.drop_unused_data(&settings, &mut part);
                store(&part)
            })
        });
        report.stored = Some(stored?);
        Ok(report)
    }
}

/// Returns the id of the process that has a file open, if it is visible.
fn process_with_open_file(file: &Path) -> Option<u32> {
    find_process(|dir| entries(&dir.join("fd")).any(|open| fs::read_link(open).is_ok_and(|path| path == file)))
}
