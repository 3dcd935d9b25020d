//! The meaning of names at one point of a statement.
//!
//! EMQ X 4.4 carries two maps from field to field, the input and the result, and writes each field into both. A scope is
//! such a map at compile time.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::event::Column;
use crate::path::Step;
use crate::program::{Route, Source};

#[derive(Clone, Default)]
pub(super) struct Scope {
    /// Whether the scope has the columns of the event.
    pub has_columns: bool,
    /// The columns that fields have changed.
    pub columns: BTreeMap<String, Binding>,
    /// Names that fields have added. One may hide a column, which `payload.x` and functions such as `topic()` still see.
    pub aliases: BTreeMap<String, Binding>,
}

impl Scope {
    pub(super) fn of_event() -> Scope {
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
    pub(super) fn original(&self, name: &str) -> Source {
        match Column::named(name) {
            _ if !self.has_columns => Source::Missing,
            Some(column) => Source::Column(column),
            None => Source::Other(name.into()),
        }
    }
}

/// The value of a name. Changes along paths wait here, so that an object is built only if something reads it.
#[derive(Clone)]
pub(super) struct Binding {
    pub base: Source,
    pub changes: Vec<(Arc<Route>, Source)>,
    /// Whether only paths below the name were written, as by the field `payload.t`.
    pub is_partial: bool,
}

impl Binding {
    pub(super) fn whole(base: Source) -> Binding {
        Binding { base, changes: Vec::new(), is_partial: false }
    }

    /// Tells whether a waiting change can affect the value at a path.
    pub(super) fn affects(&self, read: &Route) -> bool {
        !self.changes.iter().all(|(written, _)| {
            let mut keys = written
                .steps
                .iter()
                .zip(&read.steps)
                .take_while(|pair| matches!(pair, (Step::Key(_), Step::Key(_))));
            keys.any(|(written, read)| written != read)
        })
    }
}
