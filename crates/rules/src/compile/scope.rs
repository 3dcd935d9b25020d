//! The meaning of names at one point of a statement.
//!
//! EMQ X 4.4 carries two maps from field to field, the input and the result, and writes each field into both. A scope is
//! such a map at compile time.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::event::Column;
use crate::path::PathSegment;
use crate::program::{DynamicPath, ValueSource};

#[derive(Clone, Default)]
pub(super) struct Scope {
    /// Whether the scope has the columns of the event.
    pub has_columns: bool,
    /// The columns that fields have changed.
    pub columns: BTreeMap<String, Binding>,
    /// Names that fields have added. An alias may hide a column, which `payload.x` and functions such as `topic()` still
    /// see.
    pub aliases: BTreeMap<String, Binding>,
}

impl Scope {
    pub(super) fn with_event_columns() -> Scope {
        Scope { has_columns: true, ..Scope::default() }
    }

    /// Adds the names of another scope, which take precedence.
    pub(super) fn merge(&mut self, other: &Scope) {
        if other.has_columns {
            (self.has_columns, self.columns) = (true, other.columns.clone());
        }
        self.aliases.extend(other.aliases.clone());
    }

    /// Returns the source of a name that no field has written.
    pub(super) fn original_source(&self, name: &str) -> ValueSource {
        match Column::from_name(name) {
            _ if !self.has_columns => ValueSource::Missing,
            Some(column) => ValueSource::Column(column),
            None => ValueSource::Other(name.into()),
        }
    }
}

/// The value of a name. Writes to paths below the name stay pending here, so an object is built only if something reads it.
#[derive(Clone)]
pub(super) struct Binding {
    pub base: ValueSource,
    pub changes: Vec<(Arc<DynamicPath>, ValueSource)>,
    /// Whether only paths below the name were written, as by the field `payload.t`.
    pub is_partial: bool,
}

impl Binding {
    pub(super) fn without_changes(base: ValueSource) -> Binding {
        Binding { base, changes: Vec::new(), is_partial: false }
    }

    /// Returns whether a pending change can affect the value at the path `read`.
    pub(super) fn affects(&self, read: &DynamicPath) -> bool {
        !self.changes.iter().all(|(written, _)| {
            let mut keys = written
                .steps
                .iter()
                .zip(&read.steps)
                .take_while(|pair| matches!(pair, (PathSegment::Key(_), PathSegment::Key(_))));
            keys.any(|(written, read)| written != read)
        })
    }
}
