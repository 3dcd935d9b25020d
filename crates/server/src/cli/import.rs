//! `emqx import-4.4`: takes over the settings and data of EMQ X 4.4. Without `--yes` it only reports.
//!
//! The old files stay as they are. Settings in another directory are copied to this installation.

mod certificates;
mod files;
mod old_data;
mod report;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use config::text_file;
use emqx4::{Data, Database};

use super::lock::{self, LockError};
use super::{Install, user};
use crate::run;
use certificates::OldDirs;
use files::Files;
use old_data::OldData;
use report::Report;

const USAGE: &str = "Usage: emqx import-4.4 [--yes] [--json] [ETC DATA] [EXPORT.json]";
const OF_5: &str = "The database is of EMQX 5. Its settings, rules, accounts and messages are not taken over";

/// The words behind the command.
#[derive(Default)]
struct Arguments {
    /// Directories with the settings and the data of EMQ X 4.4. Without them its package was replaced by this one, and they are
    /// those of this installation.
    old: Option<(PathBuf, OldData)>,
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
                path if Path::new(path).is_file() && arguments.export.is_none() => {
                    arguments.export = Some(path.into())
                }
                path => return Err(format!("{path} is no directory and no file\n{USAGE}")),
            }
        }
        match <[PathBuf; 2]>::try_from(dirs) {
            Ok([etc, data]) if etc.join("emqx.conf").exists() => {
                let failed = |path: &Path, error| format!("{}: {error}", path.display());
                let etc = fs::canonicalize(&etc).map_err(|error| failed(&etc, error))?;
                arguments.old = Some((etc, OldData::named(&data).map_err(|error| failed(&data, error))?));
            }
            Ok([etc, _]) => return Err(format!("There is no {}/emqx.conf\n{USAGE}", etc.display())),
            Err(none) if none.is_empty() => {}
            Err(_) => return Err(USAGE.to_owned()),
        }
        Ok(arguments)
    }
}

/// Executes the command with these words.
pub(super) fn import(install: &Install, words: &[String]) -> ExitCode {
    let arguments = match Arguments::parse(words) {
        Ok(arguments) => arguments,
        Err(why) => return super::fail(&why),
    };
    // Otherwise the node could not change the files that root creates.
    user::become_previous_user(&install.data_dir);
    let report = match examine(install, &arguments).and_then(|found| found.take_over(install, &arguments)) {
        Ok(report) => report,
        Err(why) => return super::fail(&why),
    };
    super::print(report.text(arguments.json).trim_end());
    if report.is_fine() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The old settings and data, and what can be said about them without a change.
struct Found {
    files: Option<Files>,
    data: Data,
    report: Report,
}

fn examine(install: &Install, arguments: &Arguments) -> Result<Found, String> {
    let is = |own: &Path, old: &Path| fs::canonicalize(own).is_ok_and(|own| own == old);
    let has_other_etc = arguments.old.as_ref().is_some_and(|(etc, _)| !is(&install.root.join("etc"), etc));
    // Files of other directories are examined in a copy, as the import would leave them.
    let files = match &arguments.old {
        Some((etc, data)) if has_other_etc => Some(Files::read(etc)?.moved(etc, &data.dir).with_data(data)?),
        Some((etc, data)) if !is(&install.data_dir, &data.dir) => Some(Files::read(etc)?.with_data(data)?),
        _ => None,
    };
    let trial = files.as_ref().map(Files::trial).transpose()?;
    let root = trial.as_ref().map_or(&install.root, |trial| &trial.0);
    let settings = config::load(root, &install.environment)
        .map_err(|problems| format!("Nothing was changed, as the settings are not valid:\n{problems}"))?;
    let own = &settings.node.data_dir;
    let (data_dir, database) =
        arguments.old.as_ref().map_or((own, own), |(_, data)| (&data.dir, &data.database));
    let shown = |text: &str| text.replace(&root.display().to_string(), &install.root.display().to_string());
    let of_5 = run::emqx5::unapplied(&settings, data_dir);
    if !of_5.is_empty() {
        return Err(format!("Nothing was changed. {}", shown(&run::emqx5::refusal(&of_5))));
    }

    let mut report = Report::new(&settings, shown);
    report.installation.clone_from(&install.root);
    report.files = files.as_ref().map_or(0, Files::len);
    let mut data = Data::default();
    let found = Database::find(database, &settings.node.name)?;
    if let Some(mut database) = found {
        data = database.read_all();
        report.notes.extend(report::missing_lists(&settings));
        // In its own place the old node ran without the list too.
        report.missing_plugins = files.as_ref().and_then(|_| report::missing_plugins(&settings, data_dir));
        report.notes.extend(database.is_of_5().then(|| OF_5.to_owned()));
        report.running = process_with(&database.dir.join("LATEST.LOG"));
        report.notes.extend(database.damaged);
        // An export has the users, ACL rules and bans of all files.
        let of_export = arguments.export.is_some();
        if of_export { &mut report.notes } else { &mut report.unreadable }.extend(database.unreadable);
        report.database = Some(database.dir);
    } else if !has_other_etc && arguments.export.is_none() {
        return Err(format!("There is no database of EMQ X 4.4 in {}/mnesia", data_dir.display()));
    }
    if let Some(export) = &arguments.export {
        let failed = |why: String| format!("{} cannot be imported: {why}", export.display());
        let text = text_file::read(export, None).map_err(|error| failed(error.to_string()))?;
        data.complete(Data::from_export(&text).map_err(|why| failed(why.to_string()))?);
    }
    let etc = arguments.old.as_ref().map_or_else(|| root.join("etc"), |(etc, _)| etc.clone());
    let old = OldDirs { etc: &etc, data: data_dir };
    data.rule_rows.resources.iter_mut().for_each(|resource| old.adopt_files(resource));
    admin::RuleImport::new(&settings, &std::env::temp_dir()).convert(&mut data);
    report.describe(&settings, &mut data);
    Ok(Found { files, data, report })
}

impl Found {
    /// Does what the report says, if that is wanted.
    fn take_over(self, install: &Install, arguments: &Arguments) -> Result<Report, String> {
        let Found { files, data, mut report } = self;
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
        if lock::holder(&install.data_dir).is_some() {
            return Err("Nothing was changed. This node runs. Stop it first: emqx stop".to_owned());
        }
        if let Some(files) = files {
            report.backup = files.write(&install.root)?;
        }
        let settings =
            config::load(&install.root, &install.environment).map_err(|problems| problems.to_string())?;
        let dir = &settings.node.data_dir;
        let failed = |why: String| format!("The data directory {} cannot be used: {why}", dir.display());
        fs::create_dir_all(dir).map_err(|error| failed(error.to_string()))?;
        let _lock = lock::take(dir).map_err(|error| match error {
            LockError::Held(_) => failed("another process uses it".to_owned()),
            LockError::Io(error) => failed(error.to_string()),
        })?;
        report.stored = Some(run::import(&settings, &data)?);
        Ok(report)
    }
}

/// Returns the id of the process that has a file open, if it is visible.
fn process_with(file: &Path) -> Option<u32> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut pids = processes.filter_map(|process| process.file_name().to_str()?.parse::<u32>().ok());
    pids.find(|pid| {
        let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.into_iter().any(|open| fs::read_link(open.path()).is_ok_and(|path| path == file))
    })
}
