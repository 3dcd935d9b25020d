//! Loads the [`Settings`] from files and variables, or reports all problems at once.
//!
//! Variables win over the main file, the main file wins over its includes, and these win over the defaults.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::environment::Environment;
use crate::groups::{GROUPS, all_rows, declared, file_of, rows_of};
use crate::listing::is_secret;
use crate::overrides::{SECRET_FILE, overrides};
use crate::problem::{Origin, Phase, Problem, Problems};
use crate::reader::Reader;
use crate::settings::Settings;
use crate::settings::modules::Modules;
use crate::values::Values;
use crate::warnings::warnings;
use crate::{emqx5, lines, shipped, suggest, text_file, value};

/// Loads `etc/emqx.conf` under `root`, its includes, the files of the plugins and the variables.
///
/// # Errors
/// All problems. Nothing has been changed.
pub fn load(root: &Path, environment: &Environment) -> Result<Settings, Problems> {
    let mut loader = Loader { root, values: Values::default(), files: Vec::new(), problems: Vec::new() };
    loader.main_file();
    if let Some(foreign) = loader.problems.iter().find(|problem| problem.phase == Phase::Foreign) {
        return Err(Problems(vec![foreign.clone()]));
    }
    loader.plugin_files();
    loader.environment(environment);
    loader.finish(environment, None, |_| true)
}

/// The settings of one plugin or module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    None,
    /// The file of the plugin with this name.
    Plugin(&'static str),
    /// The keys of `etc/emqx.conf` with this prefix.
    Prefix(&'static str),
}

impl Section {
    fn has(self, key: &str) -> bool {
        match self {
            Section::None => false,
            Section::Plugin(plugin) => declared(key).is_some_and(|(group, _)| group == plugin),
            Section::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

/// Returns the settings of a running node with one section read again, and with the lists of `modules`. Edits in the files of other
/// plugins have no effect, and neither have their errors.
///
/// # Errors
/// All problems. Nothing has been changed.
pub fn reload(
    running: &Settings,
    environment: &Environment,
    modules: &Modules,
    section: Section,
) -> Result<Settings, Problems> {
    let root = &running.root;
    let mut loader = Loader { root, values: Values::default(), files: Vec::new(), problems: Vec::new() };
    match section {
        Section::None => {}
        Section::Plugin(plugin) => {
            let shown = plugin_file(&running.values, plugin);
            // Without its file a back end would check nobody, so a file that has vanished is an error.
            let is_from_it = |origin: &Origin| matches!(origin, Origin::Line { file, .. } if *file == shown);
            if loader.has_file(&shown)
                || running.values.with_origins().any(|(_, _, origin)| is_from_it(origin))
            {
                loader.plugin_file(plugin, &shown);
            }
        }
        Section::Prefix(_) => loader.main_file(),
    }
    loader.environment(environment);
    let read = std::mem::replace(&mut loader.values, running.values.clone());
    loader.values.entries.retain(|key, _| !section.has(key));
    loader.values.secret_files.retain(|key, _| !section.has(key));
    loader.values.entries.extend(read.entries.into_iter().filter(|(key, _)| section.has(key)));
    loader.files.clone_from(&running.files);
    loader.finish(environment, Some(modules), |key| section.has(key))
}

/// Returns the path of a plugin's file as it is shown.
fn plugin_file(values: &Values, plugin: &str) -> String {
    let etc = values.entry("plugins.etc_dir").map_or("etc/plugins", |(value, _)| value);
    format!("{}/{plugin}.conf", etc.trim_end_matches('/'))
}

/// Returns the name and the data directory of the node. Ignores all problems: `emqx stop` must find a running node even if its
/// configuration has become invalid.
pub fn locate_node(root: &Path, environment: &Environment) -> (String, PathBuf) {
    let mut loader = Loader { root, values: Values::default(), files: Vec::new(), problems: Vec::new() };
    loader.main_file();
    loader.environment(environment);
    loader.substitute(|_| true);
    let value = |key: &str| {
        let default = declared(key).and_then(|(_, row)| row.default).unwrap_or_default();
        loader.values.entry(key).map_or(default, |(value, _)| value).to_owned()
    };
    (value("node.name"), root.join(value("node.data_dir")))
}

struct Loader<'a> {
    root: &'a Path,
    values: Values,
    files: Vec<String>,
    problems: Vec<Problem>,
}

impl Loader<'_> {
    /// Resolves the values that were just read, and checks all.
    fn finish(
        mut self,
        environment: &Environment,
        running: Option<&Modules>,
        is_new: impl Fn(&str) -> bool,
    ) -> Result<Settings, Problems> {
        self.substitute(&is_new);
        self.secret_files(&is_new);
        self.check_types();
        let reader = Reader::new(self.root, &self.values, self.problems);
        for row in all_rows() {
            if let Some(why) = row.check.and_then(|check| check(self.values.text(row.key)?)) {
                reader.invalid(row.key, &why);
            }
        }
        let settings = Settings::read(&reader, environment, running);
        reader.finish()?;
        Ok(Settings { files: self.files, warnings: warnings(&self.values, environment), ..settings })
    }

    fn problem(&mut self, phase: Phase, origin: Option<Origin>, key: Option<&str>, text: String) {
        self.problems.push(Problem { origin, key: key.map(str::to_owned), text, phase });
    }

    fn main_file(&mut self) {
        // Files to read, in order. An include only sets keys that the files before it do not set.
        let mut waiting: Vec<(String, Option<Origin>)> = vec![("etc/emqx.conf".to_owned(), None)];
        let mut next = 0;
        while let Some((shown, origin)) = waiting.get(next).cloned() {
            next += 1;
            if self.files.contains(&shown) {
                continue;
            }
            let Some(text) = self.text_of(&shown, origin) else { continue };
            self.files.push(shown.clone());
            let lines = lines::parse(&text, &shown);
            // A valid file of 4.x may contain braces too, so the lines must also have errors.
            if !lines.problems.is_empty()
                && let Some(line) = emqx5::first_block(&text)
            {
                let text = format!(
                    "{shown} is a file of EMQX 5 (HOCON: line {line} opens a block), and a file of EMQ X 4.x is needed: take etc/emqx.conf as distributed and set in it what yours sets, one `key = value` a line"
                );
                self.problem(Phase::Foreign, None, None, text);
            }
            self.problems.extend(lines.problems);
            self.fill_in(lines.settings, &shown, "core");
            for (path, line) in lines.includes {
                waiting.push((path, Some(Origin::Line { file: shown.clone(), line })));
            }
        }
    }

    fn plugin_files(&mut self) {
        let plugins: BTreeSet<&str> =
            GROUPS.iter().map(|group| group.name).filter(|name| *name != "core").collect();
        for plugin in plugins {
            let shown = plugin_file(&self.values, plugin);
            if self.has_file(&shown) {
                self.plugin_file(plugin, &shown);
            }
        }
    }

    fn has_file(&self, shown: &str) -> bool {
        let path = self.root.join(shown);
        path.exists() || shipped::in_place_of(&path).is_some()
    }

    fn plugin_file(&mut self, plugin: &str, shown: &str) {
        let Some(text) = self.text_of(shown, None) else { return };
        let lines = lines::parse(&text, shown);
        self.problems.extend(lines.problems);
        for (path, line) in lines.includes {
            let origin = Origin::Line { file: shown.to_owned(), line };
            let text = format!("include {path}: a plugin's file cannot include another");
            self.problem(Phase::Parsing, Some(origin), None, text);
        }
        self.fill_in(lines.settings, shown, plugin);
    }

    fn text_of(&mut self, shown: &str, origin: Option<Origin>) -> Option<String> {
        let path: PathBuf = self.root.join(shown);
        match text_file::read(&path, Some('#')) {
            Ok(text) => Some(text),
            Err(why) => {
                self.problem(Phase::Parsing, origin, None, format!("{shown} cannot be read: {why}"));
                None
            }
        }
    }

    /// Adds the settings of a file. The last line of a key counts within a file, the first file counts between files.
    fn fill_in(&mut self, lines: Vec<(String, String, u32)>, shown: &str, group: &str) {
        let mut of_file: BTreeMap<String, (String, Origin)> = BTreeMap::new();
        for (key, value, line) in lines {
            of_file.insert(key, (value, Origin::Line { file: shown.to_owned(), line }));
        }
        for (key, (value, origin)) in of_file {
            if !self.belongs(&key, group) {
                self.unknown(&key, group, origin);
                continue;
            }
            self.values.entries.entry(key).or_insert((value, origin));
        }
    }

    fn belongs(&self, key: &str, group: &str) -> bool {
        declared(key).is_some_and(|(owner, _)| owner == group) || rows_of(group).any(|row| row.matches(key))
    }

    fn unknown(&mut self, key: &str, group: &str, origin: Origin) {
        let in_4 = emqx5::name_in_4(key);
        let others = suggest::nearest(key, group).into_iter().filter(|near| Some(near) != in_4.as_ref());
        let near = in_4.iter().cloned().chain(others).take(3);
        let mut text = format!(
            "You've tried to set {key}, but there is no setting with that name.\n  Did you mean one of these?\n"
        );
        for candidate in near {
            text.push_str(&format!("    {candidate}\n"));
        }
        if let Some(in_4) = in_4 {
            text.push_str(&format!("  {key} is a name of EMQX 5; in 4.x it is {in_4}.\n"));
        }
        if let Some((owner, _)) = declared(key) {
            text.push_str(&format!("  {key} belongs in {}.\n", file_of(owner)));
        }
        text.push_str(&format!("Conf file attempted to set unknown variable: {key}"));
        self.problem(Phase::Datatypes, Some(origin), Some(key), text);
    }

    fn environment(&mut self, environment: &Environment) {
        for (key, value, name) in overrides(environment) {
            if value.is_empty() {
                self.values.entries.remove(&key);
            } else {
                self.values.entries.insert(key, (value, Origin::Variable(name)));
            }
        }
    }

    /// Replaces each secret that names its file, `file://PATH`, by the text of that file.
    fn secret_files(&mut self, is_new: impl Fn(&str) -> bool) {
        for (key, (value, _)) in &self.values.entries {
            if let Some(path) = value.strip_prefix(SECRET_FILE).filter(|_| is_secret(key) && is_new(key)) {
                self.values.secret_files.insert(key.clone(), self.root.join(path));
            }
        }
        self.problems.extend(self.values.read_secret_files(is_new));
    }

    /// Replaces each `$(key)` by the value of that key, which may contain others.
    fn substitute(&mut self, is_new: impl Fn(&str) -> bool) {
        let keys: Vec<String> = self.values.entries.keys().filter(|key| is_new(key)).cloned().collect();
        for key in keys {
            let mut path = vec![key.clone()];
            match self.resolved(&key, &mut path) {
                Ok(value) => {
                    if let Some(entry) = self.values.entries.get_mut(&key) {
                        entry.0 = value;
                    }
                }
                Err(text) => {
                    let origin = self.values.entry(&key).map(|(_, origin)| origin.clone());
                    self.problem(Phase::Substitution, origin, Some(&key), text);
                }
            }
        }
    }

    fn resolved(&self, key: &str, path: &mut Vec<String>) -> Result<String, String> {
        // Each level can double the text. The limits keep a chain from filling the memory.
        const TEXT_MAX: usize = 64 * 1024;
        const DEPTH_MAX: usize = 32;
        if path.len() > DEPTH_MAX {
            return Err(format!("'{key}' is substituted over more than {DEPTH_MAX} steps"));
        }
        let raw = self.values.entry(key).map_or("", |(value, _)| value);
        let mut value = raw.to_owned();
        for other in lines::references(raw) {
            if path.iter().any(|step| step == other) {
                path.push(other.to_owned());
                return Err(format!("Circular RHS substitutions: {}", path.join(" -> ")));
            }
            if self.values.entry(other).is_none() {
                return Err(format!("'{key}' substitution requires a config variable '{other}' to be set"));
            }
            path.push(other.to_owned());
            let inner = self.resolved(other, path)?;
            path.pop();
            value = value.replacen(&format!("$({other})"), &inner, 1);
            if value.len() > TEXT_MAX {
                return Err(format!("'{key}' grows beyond {TEXT_MAX} bytes by substitution"));
            }
        }
        Ok(value)
    }

    fn check_types(&mut self) {
        let mut found = Vec::new();
        for (key, (text, origin)) in &self.values.entries {
            let Some((_, row)) = declared(key) else { continue };
            if let Err(why) = value::check(row.kind, text) {
                found.push((origin.clone(), key.clone(), why + value::remedy(text)));
            }
        }
        for (origin, key, why) in found {
            self.problem(Phase::Datatypes, Some(origin), Some(&key), why);
        }
    }
}
