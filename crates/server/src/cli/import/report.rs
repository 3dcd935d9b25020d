//! The report of an import: what is taken over, what is not, and what keeps the node from starting.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use auth::AccountKind;
use config::Settings;
use emqx4::ImportedData;
use platform::Clock;
use serde::Serialize;
use sha1::{Digest, Sha1};

use super::super::texts;
use crate::run::{self, RecordCounts};

/// SHA-1 of the private key that all packages of EMQ X since 4.1 contain.
const EXAMPLE_KEY: &str = "2a9cc6bf7e28006d79f17a9de91e00289aa9c028";
/// Maximum number of names in a line of the text report. The JSON report has all names.
const NAMES_MAX: usize = 20;

#[derive(Default, Serialize)]
pub(super) struct ImportReport {
    /// Directory of the installation that takes over the data.
    pub installation: PathBuf,
    /// Directory of the old database.
    pub database: Option<PathBuf>,
    /// The process id of the old node, if it is running.
    pub running: Option<u32>,
    /// Files of the old database that cannot be read, a line each.
    pub unreadable: Vec<String>,
    /// Advice for the operator if the list of plugins is missing. In that case nothing is imported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_plugins: Option<String>,
    /// Number of files that are copied to this installation.
    pub files: usize,
    /// The numbers of records to import, by kind.
    found: RecordCounts,
    /// Names of things that are not taken over, by their kind and the reason.
    left_out: BTreeMap<String, BTreeSet<String>>,
    /// Facts that the operator should know, a line each.
    pub notes: Vec<String>,
    /// Reasons why the node would not start, or not with all listeners.
    faults: Vec<String>,
    /// The numbers of newly stored records, by kind. Set after the import.
    pub stored: Option<RecordCounts>,
    /// Directory with copies of the files that were replaced.
    pub backup: Option<PathBuf>,
}

/// Returns a note for each list of plugins or modules that the node would not find.
pub(super) fn missing_list_notes(settings: &Settings) -> impl Iterator<Item = String> {
    let lists = [&settings.modules.plugin_file, &settings.modules.module_file];
    lists.into_iter().filter(|list| !list.path.exists()).map(|list| {
        format!(
            "{} was not found, so authentication and all else that it switched on is off. Copy it by hand",
            list.shown
        )
    })
}

const REPLICATED_SESSIONS: &str = "Persistent sessions are now on the disks of the cluster. From three nodes on, they need a majority of \
    the nodes. `mqtt.session_durability = memory` keeps them as EMQ X does";

/// Returns advice for the operator if no file or setting says which authentication plugins the old node used.
pub(super) fn missing_plugins_advice(settings: &Settings, old_data: &Path) -> Option<String> {
    let list = &settings.modules.plugin_file;
    let is_known = list.path.exists() || !list.forced.is_empty() || settings.values.entry("plugins.enabled").is_some();
    (!is_known).then(|| {
        format!(
            "{} was not found. It switches authentication on. Copy that file of the old node to {}. If it had no plugin for \
             authentication, a file with the line {{emqx_retainer, true}}. is enough",
            list.shown,
            old_data.display()
        )
    })
}

impl ImportReport {
    /// Checks the settings. `shown` rewrites the paths in each text to those of this installation.
    pub fn new(settings: &Settings, shown: impl Fn(&str) -> String) -> ImportReport {
        let mut report = ImportReport::default();
        let mut notes = settings.warnings.clone();
        match run::check_start_files(settings) {
            Ok(found) => {
                notes.extend(found.warnings);
                let closed = found.closed.iter().map(|why| format!("One listener stays closed: {}", shown(why)));
                report.faults.extend(closed);
                report.faults.extend(found.skipped_keys.iter().map(|why| shown(why)));
            }
            Err(why) => report.faults.extend(why.lines().map(&shown)),
        }
        notes.extend(security::examine_files(settings).iter().flat_map(security::Report::openings));
        notes.extend(settings.values.text("mqtt.session_durability").is_none().then(|| REPLICATED_SESSIONS.to_owned()));
        notes.extend(texts::settings_without_effect(settings, |key| !settings.values.is_as_shipped(key)));
        report.notes.extend(notes.iter().map(|note| shown(note)));
        let keys = settings.all_listeners().filter_map(|listener| listener.tls.as_ref());
        let mut keys = keys.flat_map(|tls| tls.certificates.iter().map(|(_, key)| key));
        let is_example =
            |key: &PathBuf| std::fs::read(key).is_ok_and(|pem| auth::passwords::hex(&Sha1::digest(pem)) == EXAMPLE_KEY);
        if let Some(key) = keys.find(|key| is_example(key)) {
            let key = shown(&key.display().to_string());
            report
                .notes
                .push(format!("{key} is the example key of EMQ X, which everybody has: TLS with it protects nothing"));
        }
        report
    }

    /// Removes the data that had no effect in the old node, and lists it in `left_out`.
    pub fn drop_unused_data(&mut self, settings: &Settings, data: &mut ImportedData) {
        let is_on = |name: &str| settings.modules.plugins.is_listed_on(name);
        let mut leave_out = |kind: &str, why: &str, names: BTreeSet<String>| {
            if !names.is_empty() {
                self.left_out.entry(format!("{kind} ({why})")).or_default().extend(names);
            }
        };
        if !["emqx_auth_mnesia", "emqx_auth_username", "emqx_auth_clientid"].into_iter().any(is_on) {
            let why = "no effect, as the plugin emqx_auth_mnesia is off";
            let users = std::mem::take(&mut data.users).into_keys();
            leave_out("users", why, users.map(|(_, name)| name).collect());
            let rights = std::mem::take(&mut data.acl).into_keys();
            leave_out(
                "rights",
                why,
                rights.map(|(kind, name, topic, ..)| format!("{} {name} {topic}", kind.as_str())).collect(),
            );
        }
        if !settings.retainer.enabled {
            let messages = std::mem::take(&mut data.retained);
            let topics = messages.iter().map(|message| message.view().topic.to_owned());
            leave_out("retained messages", "the plugin emqx_retainer is off", topics.collect());
        }
        if !settings.modules.loaded.is_listed_on("emqx_mod_delayed") {
            let messages = std::mem::take(&mut data.delayed);
            let topics = messages.iter().map(|delayed| delayed.message.view().topic.to_owned());
            leave_out("delayed messages", "the module emqx_mod_delayed is off", topics.collect());
        }
        let now = Clock::epoch().0 / 1_000;
        data.bans.retain(|_, ban| ban.until.is_none_or(|until| until > now));
        for (kind, names) in &data.others {
            let why = match kind.as_str() {
                "rules" | "resources" => "they cannot run here",
                "SCRAM users" => "there is no emqx_sasl",
                "alarms" => "their causes are gone",
                _ => "not available",
            };
            leave_out(kind, why, names.clone());
        }
        leave_out(
            "entries that are not valid",
            "EMQ X 4.4 could not use them either",
            data.invalid.iter().cloned().collect(),
        );
    }

    /// Adds a note if the old node had its retained messages only in memory.
    pub fn note_missing_retained(&mut self, settings: &Settings, data: &ImportedData) {
        let storage = settings.values.entry("retainer.storage_type").map_or("ram", |(word, _)| word);
        if self.database.is_some() && settings.retainer.enabled && data.retained.is_empty() && storage == "ram" {
            let note = "With retainer.storage_type = ram, EMQ X has retained messages in memory only. To keep them, set it to disc and \
                        run `emqx_ctl plugins reload emqx_retainer` before EMQ X stops";
            self.notes.push(note.to_owned());
        }
    }

    /// Counts the records of a part of the data.
    pub fn count(&mut self, data: &ImportedData) {
        let found = &mut self.found;
        let lists = [("users", data.users.len()), ("rights", data.acl.len()), ("bans", data.bans.len())];
        lists.into_iter().for_each(|(kind, count)| found.add(kind, count));
        for (kind, _) in data.accounts.keys() {
            found.add(if *kind == AccountKind::User { "dashboard users" } else { "applications" }, 1);
        }
        data.rule_records.iter().chain(&data.more_records).for_each(|record| found.add(record.kind, 1));
        found.retained_messages += data.retained.len();
        found.delayed_messages += data.delayed.len();
    }

    /// True if the node would start now, with all listeners.
    pub fn is_ready_to_start(&self) -> bool {
        self.faults.is_empty() && self.unreadable.is_empty() && self.missing_plugins.is_none()
    }

    /// Returns the text for the operator.
    pub fn text(&self, json: bool) -> String {
        if json {
            return serde_json::to_string_pretty(self).expect("names and numbers");
        }
        let mut text = String::new();
        let mut section = |title: &str, lines: Vec<String>| {
            if !lines.is_empty() {
                text += &format!("{title}:\n  {}\n\n", lines.join("\n  "));
            }
        };
        let new = self.stored.as_ref().unwrap_or(&self.found).rows();
        let counts = self.found.rows().into_iter().zip(new).map(|((kind, found), (_, new))| match found - new {
            0 => format!("{kind}: {found}"),
            known => format!("{kind}: {new} ({known} more are here already)"),
        });
        let files = (self.files > 0).then(|| format!("files of settings: {}", self.files));
        let title = if self.stored.is_some() { "Taken over" } else { "To take over" };
        section(title, counts.chain(files).collect());
        let left_out = self.left_out.iter().map(|(kind, names)| {
            let shown: Vec<&str> = names.iter().take(NAMES_MAX).map(String::as_str).collect();
            let more = names.len().saturating_sub(NAMES_MAX);
            let more = if more > 0 { format!(" and {more} more, see --json") } else { String::new() };
            format!("{kind}: {}{more}", shown.join(", "))
        });
        section("Not taken over", left_out.collect());
        let backup = self.backup.iter().map(|dir| format!("Files that were replaced are in {}", dir.display()));
        section("To know", self.notes.iter().cloned().chain(backup).collect());
        section("To mend, as the node cannot start with all listeners", self.faults.clone());
        section("To mend, as these files cannot be read", self.unreadable.clone());
        section("To mend, as the node could admit everybody", Vec::from_iter(self.missing_plugins.clone()));
        text + &match (self.running, &self.stored) {
            (_, Some(_)) if self.is_ready_to_start() => {
                format!("The node in {} can start: emqx start", self.installation.display())
            }
            (_, Some(_)) => "The data are here. Mend what is above, and start the node: emqx start".to_owned(),
            (Some(pid), None) => {
                format!("Nothing was changed. EMQ X runs as process {pid}. Stop it, and repeat the command with --yes")
            }
            (None, None) => "Nothing was changed. To take this over, repeat the command with --yes".to_owned(),
        }
    }
}
