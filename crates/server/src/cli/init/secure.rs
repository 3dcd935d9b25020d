//! `emqx init --secure`: writes a closed installation for each host of a cluster (decisions/access.md#secure-installations).
//!
//! A run checks all input before it writes. Each file and each installation appears by a rename, so the same command completes
//! an interrupted run.

mod certificates;
pub(crate) mod clients;
mod etc;
mod files;
mod host;
mod issuer;
mod options;
mod report;
mod state;

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::files::write_error;
use files::NewFile;
use host::Host;
use issuer::Issuer;
use options::Options;
use report::Change;
use state::State;

/// Runs the command, and prints its report.
///
/// # Errors
/// The text for standard error.
pub(in crate::cli) fn init(words: &[String]) -> Result<(), String> {
    let refused = |why: String| format!("{why}. Nothing was done.");
    let options = Options::parse(words).map_err(|why| refused(why) + "\n`emqx init --help` lists the options.")?;
    if !options.dir.exists() {
        // The lock needs the directory, but bad input must leave none behind.
        Plan::new(&options).map_err(refused)?;
    }
    let _lock = files::lock_dir(&options.dir).map_err(refused)?;
    let plan = Plan::new(&options).map_err(refused)?;
    plan.execute(&options.dir).map_err(|why| format!("{why}. Run the command again to complete its work."))
}

/// Everything that a run will write.
struct Plan {
    state: State,
    authority_files: Vec<NewFile>,
    hosts: Vec<(Host, Change, Vec<NewFile>)>,
    /// Further lines for the report.
    remarks: Vec<String>,
}

impl Plan {
    fn new(options: &Options) -> Result<Plan, String> {
        let dir = &options.dir;
        let mut state = State::read_or_create(dir)?;
        let known: Vec<Host> = state.hosts().cloned().collect();
        state.add(options)?;
        // A new host follows the edits of an installation that is still here.
        let model = state.hosts().map(|host| host.root(dir)).find(|root| root.join(etc::MAIN).exists());
        if let Some(model) = &model {
            etc::adopt_edits(model, &mut state);
        }
        let issuer = Issuer::new(options, &state)?;
        let mut hosts = Vec::new();
        for host in state.hosts().filter(|host| options.hosts.is_empty() || options.hosts.contains(host)) {
            let root = host.root(dir);
            let (change, files) = if !files::exists(&root) {
                let mut files = etc::files(host, &state, model.as_deref())?;
                files.extend(issuer.first_files(host)?);
                files.extend(clients::authority_for_new_host(dir));
                // An installation that has moved to its host is written again for its new certificates.
                (if options.renew && known.contains(host) { Change::Renewed } else { Change::Created }, files)
            } else if !root.join(etc::MAIN).exists() {
                return Err(format!("{} has no {}: move that directory away", root.display(), etc::MAIN));
            } else if options.renew {
                (Change::Renewed, issuer.renewed_files(host)?)
            } else {
                (Change::Kept, Vec::new())
            };
            hosts.push((host.clone(), change, files));
        }
        let mut remarks = report::remarks(options, &state);
        remarks.extend(issuer.warning());
        let authority_files = issuer.new_files;
        Ok(Plan { state, authority_files, hosts, remarks })
    }

    fn execute(mut self, dir: &Path) -> Result<(), String> {
        // The state comes first, because it tells the next run which files are ours.
        self.state.write(dir)?;
        self.authority_files.iter().try_for_each(|file| file.write(dir))?;
        for (host, _, files) in &self.hosts {
            let root = host.root(dir);
            if files::exists(&root) {
                files.iter().try_for_each(|file| file.replace_with_backup(&root))?;
            } else {
                create_installation(dir, host, files)?;
            }
        }
        let changes: Vec<(&Host, Change)> = self.hosts.iter().map(|(host, change, _)| (host, *change)).collect();
        writeln!(io::stdout(), "{}", report::text(dir, &self.state, &changes, &self.remarks))
            .map_err(|error| format!("The report cannot be printed: {error}"))?;
        self.state.has_printed_secrets = true;
        self.state.write(dir)
    }
}

fn create_installation(dir: &Path, host: &Host, new_files: &[NewFile]) -> Result<(), String> {
    let (staging, root) = (dir.join(".installation.new"), host.root(dir));
    let failed = write_error(&root);
    if files::exists(&staging) {
        fs::remove_dir_all(&staging).map_err(failed)?;
    }
    for name in ["etc/plugins", "etc/certs", "data", "log"] {
        files::create_private_dir(&staging.join(name)).map_err(failed)?;
    }
    new_files.iter().try_for_each(|file| file.write(&staging))?;
    super::program::copy_program(&staging).and_then(|()| platform::atomic_file::rename(&staging, &root)).map_err(failed)
}
