//! `emqx import-mosquitto`: converts an installation of Mosquitto into this node (decisions/migration.md#mosquitto-is-converted-once). Without
//! `--yes` it only reports.
//!
//! The crate `mosquitto` translates. This module checks the result in a trial installation, and writes all of it or nothing.

mod checks;
mod etc;
pub(super) mod markers;
mod process;
mod report;
mod section;
mod trial;
mod write;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use mosquitto::{Conversion, Version};
use platform::Clock;

use super::installation::Installation;
use super::output::{self, print, warn};
use etc::EtcFiles;
use report::{Outcome, Report};
use trial::Trial;

const USAGE: &str = "Usage: emqx import-mosquitto [--yes] [--json] [--from-version 1.6|2.0|2.1] PATH/mosquitto.conf";
/// Interval of the lines that show that a long step still runs.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

struct Arguments {
    conf: PathBuf,
    is_wanted: bool,
    json: bool,
    version: Version,
    /// The command that repeats this import from any directory.
    command: String,
}

impl Arguments {
    fn parse(words: &[String]) -> Result<Arguments, String> {
        let has = |option: &str| words.iter().any(|word| word == option);
        let is_option = |word: &str| ["--yes", "--json"].contains(&word);
        let others: Vec<&str> = words.iter().map(String::as_str).filter(|word| !is_option(word)).collect();
        let (path, version) = match others[..] {
            [path] => (path, None),
            ["--from-version", version, path] | [path, "--from-version", version] => (path, Some(version)),
            _ => return Err(USAGE.to_owned()),
        };
        if path.is_empty() || path.starts_with('-') {
            return Err(USAGE.to_owned());
        }
        let option = version.map(|version| format!(" --from-version {version}")).unwrap_or_default();
        let version = match version {
            Some(named) => Version::parse(named).ok_or(USAGE)?,
            None => process::installed_version().unwrap_or(Version::Unknown),
        };
        let conf = Path::new(path);
        let conf = if conf.is_dir() { conf.join("mosquitto.conf") } else { conf.to_owned() };
        let source = std::path::absolute(&conf).unwrap_or_else(|_| conf.clone());
        let command = format!("emqx import-mosquitto --yes{option} {}", source.display());
        Ok(Arguments { conf, version, command, is_wanted: has("--yes"), json: has("--json") })
    }
}

/// Executes `emqx import-mosquitto` with these arguments.
pub(super) fn import(install: &Installation, words: &[String]) -> output::Outcome {
    let Arguments { conf, is_wanted, json, version, command } = Arguments::parse(words)?;
    // Root reads as root, because the files of Mosquitto belong to another user than the node.
    let mut conversion =
        with_progress("Reading the files of Mosquitto", || mosquitto::convert(&conf, version, Clock::epoch()));
    let mut report = Report::new(&install.root, &conf, &mut conversion);
    report.obstacles.extend(write::check_node(install).err());
    let mut files = None;
    if report.faults.is_empty() {
        files = plan_files(install, &conversion, &mut report).map_err(|why| report.obstacles.push(why)).ok();
    }
    report.running = process::find_mosquitto(&conf);
    if let Some(pid) = report.running.take_if(|_| conversion.database.is_none()) {
        report.node_notes.push(format!("Mosquitto still runs as process {pid}. Stop it before you start this node"));
    }
    if let Some(files) = files.filter(|_| !report.has_problems()) {
        report.outcome = match report.running {
            _ if !is_wanted => Outcome::Ready,
            Some(_) => Outcome::Refused,
            None => write_all(install, &files, &conversion, &command, &mut report),
        };
    }
    print(&if json { report.json() } else { report.text() });
    let is_good = matches!(report.outcome, Outcome::Ready | Outcome::Imported);
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the files that the import would write, and adds to the report what a start would make of them.
fn plan_files(install: &Installation, conversion: &Conversion, report: &mut Report) -> Result<EtcFiles, String> {
    let original = EtcFiles::read_original(install)?;
    let before = Trial::new(install, &original)?.load();
    let before = before.map_err(|problems| format!("The settings of this node are not valid:\n{problems}"))?;
    let wanted = checks::wanted_settings(install, conversion, &before, report);
    checks::report_lost_settings(&before, &wanted, report);
    let files = original.with_import(&wanted, conversion)?;
    if report.faults.is_empty() {
        checks::try_start(&Trial::new(install, &files)?, &wanted, conversion, report);
    }
    Ok(files)
}

fn write_all(
    install: &Installation,
    files: &EtcFiles,
    conversion: &Conversion,
    command: &str,
    report: &mut Report,
) -> Outcome {
    let staged = match write::stage(install, files, command) {
        Ok(staged) => staged,
        Err(why) => {
            report.obstacles.push(why);
            return Outcome::Refused;
        }
    };
    let committed = staged.commit(install).and_then(|settings| {
        with_progress("Writing users, messages and sessions", || staged.store_data(&settings, conversion))
    });
    let Err(why) = committed else { return Outcome::Imported };
    report.obstacles.push(why);
    Outcome::Unfinished
}

/// Runs a step, and prints a line on standard error every few seconds until it ends.
fn with_progress<T>(activity: &str, step: impl FnOnce() -> T) -> T {
    let (running, ended) = mpsc::channel::<()>();
    let began = Instant::now();
    std::thread::scope(|scope| {
        // The step also works without this thread.
        let _ = std::thread::Builder::new().spawn_scoped(scope, move || {
            while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                warn(&format!("{activity}: {} s", began.elapsed().as_secs()));
            }
        });
        let _running = running;
        step()
    })
}
