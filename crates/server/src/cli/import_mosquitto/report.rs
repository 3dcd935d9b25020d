//! The report of an import from Mosquitto, as text and as JSON.

use std::mem::take;
use std::path::{Path, PathBuf};

use mosquitto::{Conversion, Finding, Place};
use serde::Serialize;

use super::checks::is_listener_address;

/// Maximum number of faults or notes in the text. The JSON report has all.
const LINES_MAX: usize = 50;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    /// Nothing was changed, and the import is possible.
    Ready,
    /// Nothing was changed, and the import is not possible yet.
    Refused,
    /// A write has failed. The node does not start until the import is repeated.
    Unfinished,
    Imported,
}

#[derive(Serialize)]
pub(super) struct Report {
    pub outcome: Outcome,
    /// The main file of Mosquitto.
    pub source: PathBuf,
    installation: PathBuf,
    /// The process id of Mosquitto, if it runs and has a database.
    pub running: Option<u32>,
    found: Counts,
    pub listeners: Vec<String>,
    without_effect: Vec<Finding>,
    notes: Vec<Finding>,
    /// Facts about this node that the operator should know.
    pub node_notes: Vec<String>,
    /// Causes in the files of Mosquitto that stop the import.
    pub faults: Vec<Finding>,
    /// Causes in this node that stop the import.
    pub obstacles: Vec<String>,
}

#[derive(Serialize)]
struct Counts {
    listeners: usize,
    bridges: usize,
    users: usize,
    acl_lists: usize,
    retained_messages: usize,
    sessions: usize,
    subscriptions: usize,
    queued_messages: usize,
    bridge_messages: usize,
}

impl Counts {
    fn new(conversion: &Conversion) -> Counts {
        let Conversion { settings, data, sessions, unsent, .. } = conversion;
        let records = |kind: &str| data.more_records.iter().filter(|record| record.kind == kind).count();
        let is_bridge = |key: &&String| key.starts_with("bridge.mqtt.") && key.ends_with(".address");
        Counts {
            listeners: settings.keys().filter(|key| is_listener_address(key)).count(),
            bridges: settings.keys().filter(is_bridge).count(),
            users: records("users"),
            acl_lists: records("ACL lists"),
            retained_messages: data.retained.len(),
            sessions: sessions.len(),
            subscriptions: sessions.iter().map(|session| session.subscriptions.len()).sum(),
            queued_messages: sessions.iter().map(broker::ImportedSession::message_count).sum(),
            bridge_messages: unsent.values().map(Vec::len).sum(),
        }
    }

    fn lines(&self) -> Vec<String> {
        let rows = [
            ("bridges", self.bridges),
            ("users", self.users),
            ("ACL lists", self.acl_lists),
            ("retained messages", self.retained_messages),
            ("sessions", self.sessions),
            ("subscriptions", self.subscriptions),
            ("queued messages", self.queued_messages),
            ("unsent messages of bridges", self.bridge_messages),
        ];
        rows.map(|(kind, count)| format!("{kind}: {count}")).into()
    }
}

impl Report {
    /// Moves the findings of a conversion into a new report.
    pub fn new(installation: &Path, source: &Path, conversion: &mut Conversion) -> Report {
        let sorted = |findings: &mut Vec<Finding>| {
            findings.sort();
            findings.dedup();
            take(findings)
        };
        Report {
            outcome: Outcome::Refused,
            // JSON cannot hold a path that is not UTF-8.
            source: source.to_string_lossy().into_owned().into(),
            installation: installation.to_string_lossy().into_owned().into(),
            running: None,
            found: Counts::new(conversion),
            listeners: Vec::new(),
            without_effect: sorted(&mut conversion.without_effect),
            notes: sorted(&mut conversion.notes),
            node_notes: Vec::new(),
            faults: sorted(&mut conversion.faults),
            obstacles: Vec::new(),
        }
    }

    /// Adds a fault of a line, or of the main file if the line is unknown.
    pub fn refuse(&mut self, place: Option<&Place>, text: String) {
        let place = place.cloned().unwrap_or_else(|| Place { file: self.source.clone(), line: None });
        self.faults.push(Finding { place, text });
    }

    pub fn has_problems(&self) -> bool {
        !self.faults.is_empty() || !self.obstacles.is_empty()
    }

    pub fn json(&self) -> String {
        // The name of an included file may not be UTF-8.
        serde_json::to_string_pretty(self).unwrap_or_else(|error| {
            serde_json::json!({"outcome": self.outcome, "error": error.to_string()}).to_string()
        })
    }

    pub fn text(&self) -> String {
        let lines = |findings: &[Finding]| findings.iter().map(Finding::to_string).collect::<Vec<_>>();
        let mut sections = Vec::new();
        // After a fault the numbers would describe only a part of the installation.
        if self.faults.is_empty() {
            let listeners = self.listeners.iter().map(|listener| format!("listener {listener}"));
            let title = if self.outcome == Outcome::Imported { "Taken over" } else { "To take over" };
            sections.push((title, listeners.chain(self.found.lines()).collect()));
        }
        let to_mend =
            if self.outcome == Outcome::Unfinished { "The import has failed" } else { "To mend in this node" };
        sections.extend([
            ("No effect here", lines(&self.without_effect)),
            ("To know", [shortened(lines(&self.notes)), self.node_notes.clone()].concat()),
            ("Cannot be converted", shortened(lines(&self.faults))),
            (to_mend, self.obstacles.clone()),
        ]);
        let filled = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
        let texts = filled.map(|(title, lines)| {
            let lines: Vec<String> = lines.iter().map(|line| printable(line)).collect();
            format!("{title}:\n  {}", lines.join("\n  "))
        });
        texts.chain([self.conclusion()]).collect::<Vec<_>>().join("\n\n")
    }

    fn conclusion(&self) -> String {
        match (self.outcome, self.running) {
            (Outcome::Imported, _) => format!("The node in {} can start: emqx start", self.installation.display()),
            (Outcome::Unfinished, _) => "The node does not start until you mend that and repeat the command".to_owned(),
            _ if self.has_problems() => "Nothing was changed. Mend what is above, and repeat the command".to_owned(),
            (_, Some(pid)) => format!(
                "Nothing was changed. Mosquitto still runs as process {pid}, and writes its latest messages and sessions only when \
                 it stops. Stop it, and repeat the command with --yes"
            ),
            (_, None) => "Nothing was changed. To take this over, repeat the command with --yes".to_owned(),
        }
    }
}

fn shortened(mut lines: Vec<String>) -> Vec<String> {
    if let more @ 1.. = lines.len().saturating_sub(LINES_MAX) {
        lines.truncate(LINES_MAX);
        lines.push(format!("and {more} more, see --json"));
    }
    lines
}

/// Indents further lines, and escapes control characters: clients have chosen the ids and topics in a database.
fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\n' => shown.push_str("\n    "),
            _ if letter.is_control() => shown.extend(letter.escape_default()),
            _ => shown.push(letter),
        }
    }
    shown
}
