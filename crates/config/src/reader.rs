//! Reads the setting that a declaration (row) describes, and converts its text to common types.
//!
//! A conversion never fails. It reports an invalid text and continues with the default, so that one run finds all problems.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use crate::problem::{Phase, Problem, Problems};
use crate::table::{Kind, Row, split_words, word_matches};
use crate::value::{self, Rate, Secret};
use crate::values::Values;

/// Looks up declared settings in the values of a configuration, and collects the problems.
pub(crate) struct Reader<'a> {
    /// Directory of the installation.
    pub root: &'a Path,
    pub values: &'a Values,
    /// First words of the keys of one zone, listener or back end, such as `listener.tcp.external`.
    scope: Vec<String>,
    pub findings: Rc<RefCell<ReaderFindings>>,
}

/// The problems and file paths that a [`Reader`] collects while it reads settings.
#[derive(Default)]
pub(crate) struct ReaderFindings {
    pub problems: Vec<Problem>,
    /// Files that the settings name: paths, and files of secrets.
    pub files: Vec<PathBuf>,
    /// Keys that were read.
    #[cfg(test)]
    pub keys: Vec<String>,
}

impl<'a> Reader<'a> {
    /// Returns a reader that appends to the `problems` of the earlier loading phases.
    pub fn new(root: &'a Path, values: &'a Values, problems: Vec<Problem>) -> Self {
        let findings = Rc::new(RefCell::new(ReaderFindings { problems, ..ReaderFindings::default() }));
        Self { root, values, scope: Vec::new(), findings }
    }

    /// Returns a reader without an installation directory, for values that contain no file paths.
    pub fn from_values(values: &'a Values) -> Self {
        Self::new(Path::new(""), values, Vec::new())
    }

    /// Returns a reader for one zone, listener or back end: `scope` replaces the first words of each matching key.
    pub fn with_scope(&self, scope: &[&str]) -> Self {
        let scope = scope.iter().map(|word| (*word).to_owned()).collect();
        Self { scope, findings: Rc::clone(&self.findings), ..*self }
    }

    /// Converts one setting. If its declaration has several variants, the variant for this reader's scope is used.
    pub fn read_one<T>(&self, variants: &'static [Row], convert: impl FnOnce(&Setting) -> T) -> T {
        let is_own = |row: &&Row| row.key.split('.').zip(&self.scope).all(|(its, word)| word_matches(its, word));
        let own = variants.iter().find(is_own);
        convert(&self.setting(own.unwrap_or(&variants[0])))
    }

    /// Reads several settings, and combines them into one value.
    pub fn read_combined<T, const N: usize>(
        &self,
        rows: &'static [Row; N],
        combine: impl FnOnce(&[Setting; N]) -> T,
    ) -> T {
        combine(&rows.each_ref().map(|row| self.setting(row)))
    }

    fn scoped_key(&self, row: &Row) -> String {
        let mut words: Vec<&str> = row.key.split('.').collect();
        if self.scope.first().is_some_and(|first| word_matches(words[0], first)) {
            words.splice(..self.scope.len(), self.scope.iter().map(String::as_str));
        }
        words.join(".")
    }

    fn setting(&self, row: &'static Row) -> Setting<'_> {
        let own = self.setting_at(row, self.scoped_key(row));
        match row.general_key {
            Some(key) if own.written.is_none() => self.setting_at(row, key.to_owned()),
            _ => own,
        }
    }

    fn setting_at(&self, row: &'static Row, key: String) -> Setting<'_> {
        let mut findings = self.findings.borrow_mut();
        findings.files.extend(self.values.secret_files.get(&key).cloned());
        #[cfg(test)]
        findings.keys.push(key.clone());
        Setting { written: self.values.text(&key), key, row, reader: self }
    }

    /// Returns all problems, if there are any.
    pub fn finish(self) -> Result<(), Problems> {
        let problems = self.findings.take().problems;
        if problems.is_empty() { Ok(()) } else { Err(Problems(problems)) }
    }

    pub fn report_invalid(&self, key: &str, why: &str) {
        self.report(key, Phase::Validation, format!("{key} invalid, {why}"));
    }

    pub fn report(&self, key: &str, phase: Phase, text: String) {
        let origin = self.values.entry(key).map(|(_, origin)| origin.clone());
        self.findings.borrow_mut().problems.push(Problem { origin, key: Some(key.to_owned()), text, phase });
    }
}

/// One setting: its key, its configured text and its declaration (row).
#[derive(Clone)]
pub(crate) struct Setting<'a> {
    pub key: String,
    /// The configured text from a file, a variable or the cluster; `None` if the setting is not set.
    pub written: Option<&'a str>,
    pub reader: &'a Reader<'a>,
    row: &'static Row,
}

impl<'a> Setting<'a> {
    /// Returns the configured text, or else the default.
    pub fn text(&self) -> Option<&'a str> {
        self.written.or(self.row.general_default).or(self.row.default)
    }

    pub fn has_value(&self, word: &str) -> bool {
        self.text() == Some(word)
    }

    /// Returns a copy of this setting as if it were not set, so that its default applies.
    pub fn as_unset(&self) -> Self {
        Self { written: None, ..self.clone() }
    }

    /// Returns this setting if it is set, otherwise `older`, which is the same setting under its former name.
    pub fn or_legacy<'s>(&'s self, older: &'s Self) -> &'s Self {
        if self.written.is_some() { self } else { older }
    }

    /// Parses the text. If it is invalid, reports that and returns the default, if the setting has one.
    pub fn parse<T>(&self, parse: impl Fn(&str) -> Result<T, String>) -> Option<T> {
        let text = self.text()?;
        let why = match parse(text) {
            Ok(value) => return Some(value),
            Err(why) => why,
        };
        // Avoid duplicates: the type check reports a wrong type, and another zone may have reported the same line.
        let is_known = self.reader.findings.borrow().problems.iter().any(|it| it.key.as_ref() == Some(&self.key));
        let is_reported = value::check(self.row.kind, text).is_err() || (is_known && self.row.key.starts_with("zone."));
        self.require(is_reported, &why);
        parse(self.as_unset().text()?).ok()
    }

    pub fn report_invalid(&self, why: &str) {
        self.reader.report_invalid(&self.key, why);
    }

    /// Reports the setting as invalid unless a condition holds.
    pub fn require(&self, condition: bool, why: &str) {
        if !condition {
            self.report_invalid(why);
        }
    }

    /// Returns each configured name for the key's last placeholder, such as `$id`, together with the setting for that name.
    pub fn instances(&self) -> Vec<(&'a str, Self)> {
        let prefix: Vec<&str> = split_words(&self.key).take(self.placeholder_index()).collect();
        let words = self.reader.values.names_under_prefix(&prefix.join("."));
        words.into_iter().map(|word| (word, self.instance(word))).collect()
    }

    /// Returns the setting whose key has `word` in place of the last placeholder, such as `$id`.
    pub fn instance(&self, word: &str) -> Self {
        let words = split_words(&self.key).enumerate();
        let words: Vec<&str> = words.map(|(at, own)| if at == self.placeholder_index() { word } else { own }).collect();
        self.reader.setting_at(self.row, words.join("."))
    }

    fn placeholder_index(&self) -> usize {
        let (before, _) = self.row.key.rsplit_once('$').expect("the row has a free word");
        before.matches('.').count()
    }
}

/// Returns true for `on` and `true`. The setting's declared type allows one of these words, or both.
pub(crate) fn flag(setting: &Setting) -> bool {
    setting.has_value("on") || setting.has_value("true")
}

/// Returns a converter that maps the words of a `OneOf` setting to `values`, in the same order.
pub(crate) fn choice_converter<T: Copy, const N: usize>(values: [T; N]) -> impl Fn(&Setting) -> T {
    move |setting| {
        let Kind::OneOf(words) = setting.row.kind else { unreachable!("{} has a list of words", setting.key) };
        let position = |setting: &Setting| words.iter().position(|word| setting.has_value(word));
        values[position(setting).or_else(|| position(&setting.as_unset())).unwrap_or_default()]
    }
}

/// Wraps a converter so that it returns `None` if the setting is not set and has no default.
pub(crate) fn optional<T>(convert: impl Fn(&Setting) -> T) -> impl Fn(&Setting) -> Option<T> {
    move |setting| setting.text().map(|_| convert(setting))
}

/// Wraps a converter for a limit, so that 0 (no limit) becomes `None`.
pub(crate) fn nonzero<T: Default + PartialEq>(convert: impl Fn(&Setting) -> T) -> impl Fn(&Setting) -> Option<T> {
    move |setting| Some(convert(setting)).filter(|limit| *limit != T::default())
}

pub(crate) fn string(setting: &Setting) -> String {
    setting.text().unwrap_or_default().to_owned()
}

/// Returns the text of a setting whose default is part of a set. The loader has set it if it counts: see `default_sets`.
pub(crate) fn written(setting: &Setting) -> Option<String> {
    setting.written.map(str::to_owned)
}

pub(crate) fn list(setting: &Setting) -> Vec<String> {
    value::split_list(&string(setting))
}

pub(crate) fn secret(setting: &Setting) -> Secret {
    Secret::new(string(setting))
}

/// Returns the secret, or `None` if it is not set or is empty, for example because its file is empty.
pub(crate) fn nonempty_secret(setting: &Setting) -> Option<Secret> {
    Some(secret(setting)).filter(|secret| !secret.reveal().is_empty())
}

/// Resolves a path against the installation directory. The path is empty if the setting has no value and no default.
pub(crate) fn path(setting: &Setting) -> PathBuf {
    let path = setting.text().map(|text| setting.reader.root.join(text));
    setting.reader.findings.borrow_mut().files.extend(path.clone());
    path.unwrap_or_default()
}

pub(crate) fn http_url(setting: &Setting) -> String {
    let is_valid = setting.text().is_none_or(|url| url.starts_with("http://") || url.starts_with("https://"));
    setting.require(is_valid, "must begin with http:// or https://");
    string(setting)
}

pub(crate) fn number<T: TryFrom<i64> + Default>(setting: &Setting) -> T {
    setting.parse(value::number).unwrap_or_default()
}

pub(crate) fn positive_number(setting: &Setting) -> usize {
    let number = number(setting);
    setting.require(number > 0, "must be at least 1");
    number
}

pub(crate) fn bytes(setting: &Setting) -> u64 {
    setting.parse(value::byte_size).unwrap_or_default()
}

/// Converts a size in bytes to `usize`, for data that is kept in memory.
pub(crate) fn size(setting: &Setting) -> usize {
    usize::try_from(bytes(setting)).unwrap_or(usize::MAX)
}

pub(crate) fn duration(setting: &Setting) -> Duration {
    setting.parse(value::duration).unwrap_or_default()
}

/// Converts a duration, or a number of milliseconds.
pub(crate) fn milliseconds(setting: &Setting) -> Duration {
    let parsed = setting.parse(|text| match value::integer(text) {
        Ok(number) => Ok(Duration::from_millis(u64::try_from(number).unwrap_or(0))),
        Err(_) => value::duration(text),
    });
    parsed.unwrap_or_default()
}

pub(crate) fn rate(setting: &Setting) -> Option<Rate> {
    if setting.has_value("undefined") { None } else { setting.parse(value::rate) }
}
