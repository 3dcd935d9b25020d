//! The records of the rule engine and of the settings. They are replicated with the access records (ADR 0042, 0047), but
//! this crate does not read their values.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The records of one kind, by id. Copy on write: a change creates a new map if a reader still holds the old one.
pub type Definitions = Arc<BTreeMap<Arc<str>, Arc<[u8]>>>;

/// The kind of a replicated definition record: a resource, a rule or a settings change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefinitionKind {
    Resource,
    Rule,
    /// A change of the cluster's settings.
    Settings,
}

impl DefinitionKind {
    /// Returns the name of this kind in record keys and messages.
    pub fn word(self) -> &'static str {
        match self {
            DefinitionKind::Resource => "resource",
            DefinitionKind::Rule => "rule",
            DefinitionKind::Settings => "settings",
        }
    }

    pub(crate) fn parse(word: &str) -> Option<DefinitionKind> {
        [DefinitionKind::Resource, DefinitionKind::Rule, DefinitionKind::Settings]
            .into_iter()
            .find(|kind| kind.word() == word)
    }

    /// Returns the record key for an id.
    pub fn key(self, id: &str) -> Vec<u8> {
        format!("{}\0all\0{id}", self.word()).into_bytes()
    }
}
