//! The configuration as text: each key that is set, with its value and origin.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::LazyLock;

use crate::problem::{Origin, Phase, Problem};
use crate::table::split_words;
use crate::text_file::{self, Comments};
use crate::{lines, shipped};

/// The keys that are explicitly set, with their values. Defaults are not included.
#[derive(Debug, Clone, Default)]
pub struct Values {
    pub(crate) entries: BTreeMap<String, (String, Origin)>,
    /// Keys whose value is a secret from a file.
    pub(crate) secret_files: BTreeMap<String, PathBuf>,
}

impl Values {
    /// Returns the active lines of files, which are given by their names and texts.
    pub(crate) fn parse<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> Values {
        let mut values = Values::default();
        for (file, text) in files {
            for (key, value, line) in lines::parse(text, file).settings {
                values.entries.insert(key, (value, Origin::Line { file: file.to_owned(), line }));
            }
        }
        values
    }

    /// Returns the active lines of the shipped files.
    pub(crate) fn shipped() -> &'static Values {
        static SHIPPED: LazyLock<Values> =
            LazyLock::new(|| Values::parse(shipped::FILES.iter().copied().filter(|(file, _)| file.contains("/emqx"))));
        &SHIPPED
    }

    /// Returns the lines that the files of EMQ X 4.4 and of earlier releases have before anybody edits them.
    pub(crate) fn distributed() -> &'static Values {
        static LINES: LazyLock<Values> = LazyLock::new(|| {
            Values::parse([("", include_str!("distributed.conf")), ("", include_str!("distributed-plugins.conf"))])
        });
        &LINES
    }

    /// Returns the value of a key that is set.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.entry(key).map(|(text, _)| text)
    }

    /// Returns the value and the origin of a key that is set.
    pub fn entry(&self, key: &str) -> Option<(&str, &Origin)> {
        self.entries.get(key).map(|(value, origin)| (value.as_str(), origin))
    }

    /// Reads the secrets that are stored in files. If a file cannot be read, the key keeps its value and a problem is
    /// returned.
    pub(crate) fn read_secret_files(&mut self, is_wanted: impl Fn(&str) -> bool) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (key, file) in self.secret_files.iter().filter(|(key, _)| is_wanted(key)) {
            let Some((value, origin)) = self.entries.get_mut(key) else { continue };
            match text_file::read(file, Comments::None) {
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

    /// Returns the keys that are set, in alphabetical order, with their values and origins.
    pub(crate) fn iter_with_origins(&self) -> impl Iterator<Item = (&str, &str, &Origin)> {
        self.entries.iter().map(|(key, (value, origin))| (key.as_str(), value.as_str(), origin))
    }

    /// Returns the keys that are set, in alphabetical order, with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.iter_with_origins().map(|(key, value, _)| (key, value))
    }

    /// Returns the keys whose text or secret file is not the same in `other`.
    pub fn differing_keys(&self, other: &Values) -> BTreeSet<String> {
        let differs = |key: &&String| {
            self.text(key) != other.text(key) || self.secret_files.get(*key) != other.secret_files.get(*key)
        };
        self.entries.keys().chain(other.entries.keys()).filter(differs).cloned().collect()
    }

    /// Replaces the keys that `is_taken` selects by their entries in `other`.
    pub(crate) fn replace_keys_from(&mut self, other: &Values, is_taken: impl Fn(&str) -> bool) {
        let Values { entries, secret_files } = other.clone();
        self.entries.retain(|key, _| !is_taken(key));
        self.secret_files.retain(|key, _| !is_taken(key));
        self.entries.extend(entries.into_iter().filter(|(key, _)| is_taken(key)));
        self.secret_files.extend(secret_files.into_iter().filter(|(key, _)| is_taken(key)));
    }

    /// Returns the words that follow `prefix` in the keys that are set, such as the names of all listeners.
    pub fn names_under_prefix(&self, prefix: &str) -> Vec<&str> {
        let mut words = Vec::new();
        for rest in self.entries.keys().filter_map(|key| key.strip_prefix(prefix)?.strip_prefix('.')) {
            let new = split_words(rest).next().filter(|word| !words.contains(word));
            words.extend(new);
        }
        words
    }

    /// Returns the zones that have a key, or that a listener names.
    pub(crate) fn zone_names(&self) -> Vec<&str> {
        let named = self.iter().filter(|(key, _)| key.starts_with("listener.") && key.ends_with(".zone"));
        let all = BTreeSet::from_iter(named.map(|(_, zone)| zone).chain(self.names_under_prefix("zone")));
        all.into_iter().collect()
    }

    /// Returns true if the key still has the value with which its file came, so the user has not chosen it.
    pub fn is_as_shipped(&self, key: &str) -> bool {
        [Values::shipped(), Values::distributed()].iter().any(|original| self.has_value_of(key, original.text(key)))
    }

    /// Returns true if the key is set to this value, or to the path that a package has for it.
    pub(crate) fn has_value_of(&self, key: &str, other: Option<&str>) -> bool {
        let both = self.text(key).zip(other);
        both.is_some_and(|(mine, other)| mine == other || Some(mine) == packaged_path(other).as_deref())
    }
}

/// Returns the absolute path that the configuration of an OS package uses in place of a shipped relative path.
fn packaged_path(shipped: &str) -> Option<String> {
    let targets = [("etc", "/etc/emqx"), ("data", "/var/lib/emqx"), ("log", "/var/log/emqx")];
    targets.iter().find_map(|(dir, target)| {
        let rest = shipped.strip_prefix(dir)?;
        (rest.is_empty() || rest.starts_with('/')).then(|| format!("{target}{rest}"))
    })
}
