//! The result of a conversion, to which each translator adds.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use broker::ImportedSession;
use emqx4::ImportedData;
use mqtt::Message;
use serde::Serialize;

/// Maximum number of faults in a report.
const FAULTS_MAX: usize = 100;
/// Maximum number of lines without an effect. Each needs its place in the report.
const IGNORED_MAX: usize = 100_000;

/// All that an installation of Mosquitto becomes.
#[derive(Default)]
pub struct Conversion {
    /// The settings that differ from the shipped ones, by their keys.
    pub settings: BTreeMap<String, Setting>,
    /// The plugins and modules that must be loaded, or must not, by their names.
    pub plugins: BTreeMap<&'static str, bool>,
    /// Certificates, keys and other files, by their paths below `etc/`. A setting names one as `etc/PATH`.
    pub files: BTreeMap<String, NewFile>,
    /// Users, ACL rules and retained messages.
    pub data: ImportedData,
    /// The persistent sessions, with their subscriptions and messages.
    pub sessions: Vec<ImportedSession>,
    /// The messages that bridges have yet to send, with their local topics, by the names of the bridges.
    pub unsent: BTreeMap<String, Vec<Message>>,
    /// The database that was read.
    pub database: Option<PathBuf>,
    /// The lines that have no effect here.
    pub without_effect: Vec<Finding>,
    /// Differences that the operator should know of.
    pub notes: Vec<Finding>,
    /// The causes that stop the import.
    pub faults: Vec<Finding>,
}

/// The value of a setting, as plain text.
pub struct Setting {
    pub value: String,
    /// The line that it comes from. `None` for a default of Mosquitto.
    pub origin: Option<Place>,
}

/// The contents of a file for the new installation.
pub struct NewFile {
    pub bytes: Vec<u8>,
    /// True if only the node's system user may read it.
    pub is_secret: bool,
}

/// A file of Mosquitto, or a line of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Place {
    pub file: PathBuf,
    /// Counted from 1.
    pub line: Option<usize>,
}

/// A statement of the report. It has no password or key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    #[serde(flatten)]
    pub place: Place,
    pub text: String,
}

impl Conversion {
    pub(crate) fn set(&mut self, key: impl Into<String>, value: impl fmt::Display, origin: Option<&Place>) {
        self.settings.insert(key.into(), Setting { value: value.to_string(), origin: origin.cloned() });
    }

    pub(crate) fn ignore(&mut self, place: &Place, text: impl Into<String>) {
        if self.without_effect.len() == IGNORED_MAX {
            if self.faults.is_empty() {
                self.refuse(place, format!("more than {IGNORED_MAX} lines have no effect"));
            }
            return;
        }
        self.without_effect.push(Finding { place: place.clone(), text: text.into() });
    }

    pub(crate) fn note(&mut self, place: &Place, text: impl Into<String>) {
        self.notes.push(Finding { place: place.clone(), text: text.into() });
    }

    pub(crate) fn refuse(&mut self, place: &Place, text: impl Into<String>) {
        if self.faults.len() < FAULTS_MAX {
            self.faults.push(Finding { place: place.clone(), text: text.into() });
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        self.line.map_or(Ok(()), |line| write!(f, ":{line}"))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.text)
    }
}
