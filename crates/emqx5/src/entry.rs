//! Typed access to a [`Tree`] for the translators. It records which values they have taken, so that none is lost unnoticed.
//!
//! A conversion never fails. It reports an invalid value and returns `None`, so that one run finds all problems. No message
//! quotes a value.

use std::cell::RefCell;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::text_file::{self, Comments};
use config::{Environment, Origin, Problem};
use serde_json::Value as Json;

use crate::tree::{Tree, Value, position};
use crate::units;

/// Maximum number of invalid values that one run reports.
pub(crate) const PROBLEMS_MAX: usize = 1_000;

/// One run of translators over a tree.
pub struct Reading<'a> {
    tree: &'a Tree,
    root: &'a Path,
    environment: &'a Environment,
    /// False for a request.
    reads_files: bool,
    /// Addresses of the values that a translator has taken, with all below them.
    taken: RefCell<HashSet<*const Tree>>,
    /// Addresses of the objects for which [`Entry::mark_complete`] was called.
    complete: RefCell<HashSet<*const Tree>>,
    /// Addresses of the plain values in which a translator has looked for a key.
    entered: RefCell<HashSet<*const Tree>>,
    findings: RefCell<Findings>,
}

/// The results of a [`Reading`], beside the translation itself.
#[derive(Debug, Default)]
pub struct Findings {
    pub problems: Vec<Problem>,
    pub warnings: Vec<String>,
    /// Keys without an effect, each behind the reason.
    pub ignored: Vec<(&'static str, String)>,
    /// Values that no translator has taken.
    pub leftovers: Vec<Leftover>,
}

#[derive(Debug)]
pub struct Leftover {
    pub key: String,
    pub origin: Origin,
    /// True if the translator has said that it knows all keys that EMQX 5 has in this place.
    pub is_unknown_to_emqx: bool,
    /// True if the value is not empty, and stands where a section is expected.
    pub replaces_section: bool,
    /// True if the value is an empty text, and no section is expected in its place.
    pub is_empty: bool,
}

/// Translates the body of a request.
///
/// # Errors
/// A message for the caller: all invalid values and unknown fields, each with its path.
pub fn translate_json<T>(body: &Json, root: &Path, translate: impl FnOnce(&Entry) -> T) -> Result<T, String> {
    // The environment is empty, because a path with `${NAME}` would show that variable to the caller.
    let (tree, environment) = (Tree::from_json(body, &Origin::Cluster), Environment::default());
    let reading = Reading::of_request(&tree, root, &environment);
    let translated = translate(&reading.root());
    let Findings { problems, leftovers, .. } = reading.finish();
    let problems = problems.into_iter().map(|problem| Problem::new(None, problem.key, problem.text).to_string());
    let lines: Vec<String> = problems.chain(leftovers.iter().map(|it| format!("{}: unknown field", it.key))).collect();
    if lines.is_empty() { Ok(translated) } else { Err(lines.join("; ")) }
}

/// See [`Entry::expand_path`].
pub(crate) fn expand_path(path: &str, environment: &Environment) -> String {
    let (first, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    let Some(name) = first.strip_prefix('$').map(|name| name.trim_matches(['{', '}'])) else {
        return path.to_owned();
    };
    let dir = match (name, environment.variable(name).filter(|dir| !dir.is_empty())) {
        ("EMQX_ETC_DIR", _) => "etc",
        (_, Some(dir)) => dir.trim_end_matches('/'),
        ("EMQX_LOG_DIR", None) => "log",
        (_, None) => first,
    };
    format!("{dir}{rest}")
}

impl<'a> Reading<'a> {
    /// Returns a reading of a tree that a caller of the API has sent. Its translators read no secret from a file.
    pub fn of_request(tree: &'a Tree, root: &'a Path, environment: &'a Environment) -> Self {
        Reading { reads_files: false, ..Reading::new(tree, root, environment) }
    }

    /// `root` is the directory of the installation.
    pub fn new(tree: &'a Tree, root: &'a Path, environment: &'a Environment) -> Self {
        let (taken, complete, entered, findings) = Default::default();
        Reading { tree, root, environment, reads_files: true, taken, complete, entered, findings }
    }

    pub fn root(&self) -> Entry<'_> {
        Entry { reading: self, tree: Some(self.tree), key: String::new(), origin: &self.tree.origin }
    }

    pub(crate) fn environment(&self) -> &'a Environment {
        self.environment
    }

    pub fn finish(self) -> Findings {
        let mut findings = self.findings.take();
        self.root().for_each_leftover(false, &mut |entry, is_unknown_to_emqx| {
            let is_entered = entry.tree.is_some_and(|tree| self.entered.borrow().contains(&std::ptr::from_ref(tree)));
            let replaces_section = is_entered && entry.scalar().is_some_and(|text| !text.trim().is_empty());
            let (key, origin) = (entry.key.clone(), entry.origin());
            let is_empty = !is_entered && entry.scalar() == Some("");
            findings.leftovers.push(Leftover { key, origin, is_unknown_to_emqx, replaces_section, is_empty });
        });
        findings
    }
}

/// A key and its value, if it has one. The methods that return the value take it.
#[derive(Clone)]
pub struct Entry<'a> {
    reading: &'a Reading<'a>,
    tree: Option<&'a Tree>,
    key: String,
    /// The origin of the value, or else of the nearest object above it.
    origin: &'a Origin,
}

impl<'a> Entry<'a> {
    fn child(&self, word: &str, tree: Option<&'a Tree>) -> Entry<'a> {
        self.reading.entered.borrow_mut().extend(self.tree.filter(|own| own.is_scalar()).map(std::ptr::from_ref));
        let tree = tree.filter(|tree| tree.value != Value::Null);
        let key = if self.key.is_empty() { word.to_owned() } else { format!("{}.{word}", self.key) };
        Entry { reading: self.reading, tree, key, origin: tree.map_or(self.origin, |tree| &tree.origin) }
    }

    /// Returns the entry at a path such as `ssl.verify`. A word may have several spellings, as in `enable|enabled`. If several
    /// are set, a variable wins, and else the last one.
    pub fn get(&self, path: &str) -> Entry<'a> {
        let step = |entries: Vec<Entry<'a>>, words: &str| -> Vec<Entry<'a>> {
            let pairs = entries.iter().flat_map(|entry| words.split('|').map(move |word| (entry, word)));
            pairs.map(|(entry, word)| entry.child(word, entry.tree.and_then(|tree| tree.member(word)))).collect()
        };
        let mut all = path.split('.').fold(vec![self.clone()], step);
        let rank = |entry: &Entry| matches!(entry.origin, Origin::Variable(_));
        let set = all.iter().enumerate().filter(|(_, entry)| entry.is_set());
        let winner = all.swap_remove(set.max_by_key(|(_, entry)| rank(entry)).map_or(0, |(at, _)| at));
        all.iter().filter(|loser| !loser.is_object()).for_each(Entry::accept);
        winner
    }

    /// Returns the whole key, such as `authentication.1.url`.
    pub fn key(&self) -> &str {
        &self.key
    }

    pub fn origin(&self) -> Origin {
        self.origin.clone()
    }

    /// Returns the directory of the installation, where relative paths start.
    pub fn root_dir(&self) -> &'a Path {
        self.reading.root
    }

    pub fn is_set(&self) -> bool {
        self.tree.is_some()
    }

    pub fn is_object(&self) -> bool {
        matches!(self.value(), Some(Value::Object(_)))
    }

    pub fn is_list(&self) -> bool {
        matches!(self.value(), Some(Value::List(_)))
    }

    /// Returns true, and takes the value, if it is this word or number.
    pub fn is(&self, word: &str) -> bool {
        let is_equal = self.scalar().is_some_and(|text| text == word);
        if is_equal {
            self.accept();
        }
        is_equal
    }

    /// Reports the key as missing if it is not set.
    pub fn required(&self) -> &Self {
        if !self.is_set() {
            self.refuse("is missing");
        }
        self
    }

    /// Returns the members of an object, with their names.
    pub fn members(&self) -> Vec<(&'a str, Entry<'a>)> {
        if self.is_set() && !self.is_object() {
            self.refuse("must be an object");
        }
        let members = self.tree.map_or(&[][..], Tree::members).iter();
        let entries = members.map(|(name, tree)| (name.as_str(), self.child(name, Some(tree))));
        entries.filter(|(_, entry)| entry.is_set()).collect()
    }

    /// Returns the elements of a list. Variables write a list as an object whose names are numbers. Any other value counts as
    /// a list of one.
    pub fn items(&self) -> Vec<Entry<'a>> {
        let Some(tree) = self.tree else { return Vec::new() };
        let mut children = tree.children();
        let is_numbered = self.is_object() && children.iter().all(|(word, _)| position(word).is_some());
        if !self.is_list() && !is_numbered {
            return vec![self.clone()];
        }
        children.sort_by_key(|(word, _)| position(word));
        children.iter().map(|(word, tree)| self.child(word, Some(*tree))).filter(Entry::is_set).collect()
    }

    /// Returns a text. A number or a truth value counts as its text.
    pub fn text(&self) -> Option<String> {
        self.parse("a text", |text| Some(text.to_owned()))
    }

    /// Converts a text, a number or a truth value. `expected` completes the message "must be …".
    pub fn parse<T>(&self, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let tree = self.tree?;
        let parsed = self.scalar().and_then(parse);
        match parsed {
            Some(_) => self.accept(),
            // A variable with further words behind this key has made the object. It stays over, like any unknown variable.
            None if self.is_object() && matches!(tree.origin, Origin::Variable(_)) => {
                self.report(format!("must be {expected}"))
            }
            None => self.refuse(format!("must be {expected}")),
        }
        parsed
    }

    pub fn flag(&self) -> Option<bool> {
        self.parse("true or false", |text| text.parse().ok())
    }

    /// Returns a whole number that fits into `T`.
    pub fn integer<T: TryFrom<i64>>(&self) -> Option<T> {
        self.parse("a whole number in the allowed range", |text| T::try_from(text.parse().ok()?).ok())
    }

    /// Returns the one of `words` that the value is.
    pub fn word(&self, words: &[&'static str]) -> Option<&'static str> {
        self.parse(&format!("one of {}", words.join(", ")), |text| words.iter().copied().find(|word| *word == text))
    }

    /// Returns a duration. A number without a unit means milliseconds.
    pub fn duration(&self) -> Option<Duration> {
        self.parse("a duration such as 15s", |text| units::parse_duration(text, Duration::from_millis(1)))
    }

    /// Returns a duration. A number without a unit means seconds.
    pub fn seconds(&self) -> Option<Duration> {
        self.parse("a duration such as 15s", |text| units::parse_duration(text, Duration::from_secs(1)))
    }

    pub fn bytes(&self) -> Option<u64> {
        self.parse("a size such as 1MB", units::parse_bytes)
    }

    /// Returns the texts of a list, or the parts of one text with commas.
    pub fn texts(&self) -> Option<Vec<String>> {
        self.tree?;
        let texts: Vec<String> = self.items().iter().filter_map(Entry::text).collect();
        let parts = texts.iter().flat_map(|text| text.split(',')).map(str::trim);
        Some(parts.filter(|part| !part.is_empty()).map(str::to_owned).collect())
    }

    /// Returns a path in the form of our settings: absolute, or relative to the installation. An empty text counts as not set.
    pub fn path(&self) -> Option<String> {
        // A text of several lines is the content of a file, perhaps a key. It must not reach a message about a missing file.
        let text = self.parse("the path of a file", |text| Some(text.to_owned()).filter(|text| !text.contains('\n')));
        text.filter(|text| !text.is_empty()).map(|text| self.expand_path(&text))
    }

    /// Replaces a leading `${NAME}` or `$NAME` of a path by that variable. `${EMQX_ETC_DIR}/a` becomes `etc/a`.
    pub fn expand_path(&self, path: &str) -> String {
        expand_path(path, self.reading.environment)
    }

    /// Returns a secret in the form of our settings, which also know `file://PATH`.
    pub fn secret(&self) -> Option<String> {
        let text = self.text()?;
        Some(
            text.strip_prefix("file://")
                .map_or_else(|| text.clone(), |path| format!("file://{}", self.expand_path(path))),
        )
    }

    /// Returns a secret, and reads it if it has the form `file://PATH`. A request must not name a file, since its author could
    /// have the content sent to a server.
    pub fn secret_content(&self) -> Option<String> {
        let secret = self.secret()?;
        let Some(path) = secret.strip_prefix("file://") else { return Some(secret) };
        if !self.reading.reads_files {
            self.refuse("only the node's own configuration can take a secret from a file");
            return None;
        }
        let file: PathBuf = self.reading.root.join(path);
        let read = text_file::read(&file, Comments::None).map(|text| text.trim_end().to_owned());
        read.map_err(|why| self.refuse(format!("the file {path} cannot be read: {why}"))).ok()
    }

    /// Returns the value with all below it.
    pub fn json(&self) -> Option<Json> {
        self.accept();
        self.tree.map(Tree::to_json)
    }

    /// Takes the value, with all below it, without a report. It holds here anyway, or belongs to a part that is switched off.
    pub fn accept(&self) {
        self.reading.taken.borrow_mut().extend(self.tree.map(std::ptr::from_ref));
    }

    /// Reports all values at and below this key that are not taken yet as having no effect.
    pub fn ignore(&self, why: &'static str) {
        let mut keys = Vec::new();
        self.for_each_leftover(false, &mut |entry, _| keys.push((why, entry.key.clone())));
        self.reading.findings.borrow_mut().ignored.extend(keys);
        self.accept();
    }

    /// Returns the plain values at and below this key that are not taken yet, each with its text.
    pub(crate) fn untaken(&self) -> Vec<(Entry<'a>, &'a str)> {
        let mut all = Vec::new();
        self.for_each_leftover(false, &mut |entry, _| all.extend(entry.scalar().map(|text| (entry.clone(), text))));
        all
    }

    /// Calls [`Entry::ignore`] for each of the paths, which blanks separate.
    pub fn ignore_keys(&self, paths: &str, why: &'static str) {
        paths.split_whitespace().for_each(|path| self.get(path).ignore(why));
    }

    /// States that the translator takes, ignores or refuses every key that EMQX 5 has below this one. A variable with another key
    /// then only causes a warning, as in EMQX 5, even if the section is about access.
    pub fn mark_complete(&self) {
        self.reading.complete.borrow_mut().extend(self.tree.map(std::ptr::from_ref));
    }

    /// Stops the start, or refuses the request.
    pub fn refuse(&self, why: impl Into<String>) {
        self.report(why.into());
        self.accept();
    }

    /// Adds a warning for the start and for `check_conf`.
    pub fn warn(&self, text: &str) {
        self.reading.findings.borrow_mut().warnings.push(format!("{}: {}: {text}", self.origin, self.key));
    }

    /// Runs a translator whose findings do not count, for a part that is switched off. Returns whether it has found no problem.
    pub(crate) fn try_quietly(&self, translate: impl FnOnce()) -> bool {
        let before = self.reading.findings.take();
        translate();
        self.reading.findings.replace(before).problems.is_empty()
    }

    fn report(&self, why: String) {
        let text = if self.key.is_empty() { why } else { format!("{}: {why}", self.key) };
        let problem = Problem::new(Some(self.origin()), Some(self.key.clone()), text);
        let problems = &mut self.reading.findings.borrow_mut().problems;
        if problems.len() < PROBLEMS_MAX && !problems.contains(&problem) {
            problems.push(problem);
        }
    }

    fn value(&self) -> Option<&'a Value> {
        self.tree.map(|tree| &tree.value)
    }

    fn scalar(&self) -> Option<&'a str> {
        match self.value()? {
            Value::Text(text) | Value::Number(text) => Some(text),
            Value::Bool(flag) => Some(if *flag { "true" } else { "false" }),
            _ => None,
        }
    }

    fn for_each_leftover(&self, is_complete: bool, found: &mut impl FnMut(&Entry<'a>, bool)) {
        let Some(tree) = self.tree.filter(|tree| !self.reading.taken.borrow().contains(&std::ptr::from_ref(*tree)))
        else {
            return;
        };
        let is_complete = is_complete || self.reading.complete.borrow().contains(&std::ptr::from_ref(tree));
        if self.scalar().is_some() {
            found(self, is_complete);
        }
        for (word, child) in tree.children() {
            self.child(&word, Some(child)).for_each_leftover(is_complete, found);
        }
    }
}
