//! The place of the files of a set. It tells a set that has lost entries from a part of it, or from another directory of its name.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::keys::{Keys, State};
use super::owners::Section;

/// The files of a run, as the command describes them. It is stored, so later fields need defaults.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// The absolute path with its links unresolved, or `OWNER/REPOSITORY/PATH` in a clone of git.
    pub place: String,
    /// The number of the files.
    pub files: usize,
    /// True if `name:` or `--name` gives the name of the set.
    pub is_named: bool,
    pub is_file: bool,
    /// True for a single file beside others, whose directory would be a set of the same name. Also true for a directory with
    /// an empty one or a dangling link in it.
    pub may_be_part: bool,
}

impl Source {
    /// Stands for the files of a set of which no source is stored, as after release 0.6.
    pub fn unknown() -> Source {
        Source { place: "other files".to_owned(), ..Source::default() }
    }

    fn contains(&self, other: &Source) -> bool {
        Path::new(&other.place).starts_with(&self.place)
    }

    /// Returns the source of the set's entries if these files may be other ones. `None` if they are the whole set.
    pub fn doubt(&self, earlier: &[Source], keys: &Keys) -> Option<Source> {
        let owned = || keys.slots.iter().filter(|it| it.is_owned && it.state != State::Absent);
        let dropped = owned().filter(|it| it.state == State::Dropped).count();
        // Teams often have equal settings.
        let others = || owned().filter(|it| it.section != Section::Settings);
        let keeps_only_settings = others().next().is_some() && !others().any(|it| it.is_declared());
        let looks_foreign = keeps_only_settings || 2 * dropped > owned().count();
        // The file of another team has entries of its own.
        let is_copy = self.is_file && keys.slots.iter().all(|it| it.is_owned);
        let may_move = (self.is_named || is_copy) && !looks_foreign;
        match earlier {
            _ if dropped == 0 => None,
            [] => (looks_foreign || self.may_be_part || !self.is_file).then(Source::unknown),
            [old] if self.may_be_part && self.files < old.files => Some(old.clone()),
            [old] if may_move && self.files >= old.files && !old.contains(self) => None,
            _ => earlier.iter().find(|old| !self.contains(old)).cloned(),
        }
    }
}
