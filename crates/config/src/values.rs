//! The configuration as text: each key that is set, with its value and place.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::problem::{Origin, Phase, Problem};
use super::rows::declared;
use super::table::Effect;
use super::text_file;

/// The keys that are set. Defaults are not in it.
#[derive(Debug, Clone, Default)]
pub struct Values {
    pub(crate) entries: BTreeMap<String, (String, Origin)>,
    /// Keys whose value is a secret from a file.
    pub(crate) secret_files: BTreeMap<String, PathBuf>,
}

impl Values {
    /// Returns the value and the place of a key that is set.
    pub fn entry(&self, key: &str) -> Option<(&str, &Origin)> {
        self.entries.get(key).map(|(value, origin)| (value.as_str(), origin))
    }

    /// Reads the secrets that are in files. One whose file cannot be read keeps its value and is reported.
    pub(crate) fn read_secret_files(&mut self, is_wanted: impl Fn(&str) -> bool) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (key, file) in self.secret_files.iter().filter(|(key, _)| is_wanted(key)) {
            let Some((value, origin)) = self.entries.get_mut(key) else { continue };
            match text_file::read(file, None) {
                Ok(text) => *value = text.trim().to_owned(),
                Err(error) => problems.push(Problem {
                    origin: Some(origin.clone()),
                    key: Some(key.clone()),
                    text: format!("{key}: the file {} cannot be read: {error}", file.display()),
                    phase: Phase::Validation,
                }),
            }
        }
        problems
    }

    /// Returns the keys that are set, in alphabetical order, with their values and places.
    pub(crate) fn places(&self) -> impl Iterator<Item = (&str, &str, &Origin)> {
        self.entries.iter().map(|(key, (value, origin))| (key.as_str(), value.as_str(), origin))
    }

    /// Returns the keys that are set, in alphabetical order, with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.places().map(|(key, value, _)| (key, value))
    }

    /// Returns the keys that are set and have no effect, grouped by the reason.
    pub fn without_effect(&self) -> Vec<(Effect, Vec<&str>)> {
        let mut found: Vec<(Effect, Vec<&str>)> = Vec::new();
        for (key, _) in self.iter() {
            let Some((_, row)) = declared(key) else { continue };
            if row.effect == Effect::Works {
                continue;
            }
            match found.iter_mut().find(|(effect, _)| *effect == row.effect) {
                Some((_, keys)) => keys.push(key),
                None => found.push((row.effect, vec![key])),
            }
        }
        found
    }

    /// Returns the plugin whose file holds the key, or `core`.
    pub fn group_of(&self, key: &str) -> &'static str {
        declared(key).map_or("core", |(group, _)| group)
    }

    /// Returns true if the value is the one of the shipped files, which nobody has chosen.
    pub fn is_as_shipped(&self, key: &str) -> bool {
        let shipped = declared(key).and_then(|(_, row)| row.shipped_lines().find(|(name, _)| *name == key));
        shipped.is_some_and(|(_, value)| {
            self.entry(key).is_some_and(|(mine, _)| mine == value || Some(mine) == packaged(value).as_deref())
        })
    }
}

/// Returns the absolute path that the files of a package have in place of a shipped path.
fn packaged(shipped: &str) -> Option<String> {
    let places = [("etc", "/etc/emqx"), ("data", "/var/lib/emqx"), ("log", "/var/log/emqx")];
    places.iter().find_map(|(dir, place)| {
        let rest = shipped.strip_prefix(dir)?;
        (rest.is_empty() || rest.starts_with('/')).then(|| format!("{place}{rest}"))
    })
}
