//! Loads the [`Settings`] from files and variables, or reports all problems at once.
//!
//! The main file wins over its includes. `layers.rs` has the order of the other sources.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cluster_values::{self, ClusterValues};
use crate::environment::Environment;
use crate::front_end::Translated;
use crate::groups::{GROUPS, all_rows, file_of, find_declaration, rows_of};
use crate::layers::Layers;
use crate::overrides::SECRET_FILE;
use crate::problem::{Origin, Phase, Problem, Problems};
use crate::reader::Reader;
use crate::secrets::{hide_secrets_in_message, is_secret};
use crate::settings::Settings;
use crate::settings::modules::Modules;
use crate::table::Kind;
use crate::text_file::{self, Comments};
use crate::values::Values;
use crate::warnings::warnings;
use crate::{default_sets, emqx5, lines, shipped, suggest, value};

/// The value of `plugins.etc_dir` with which `etc/emqx.conf` also has the settings of the plugins.
pub(crate) const NO_PLUGIN_FILES: &str = "none";

/// Loads `etc/emqx.conf` under `root`, its includes, the files of the plugins, the values of the cluster and the variables. If the
/// environment has a front end, that reads the files and variables.
///
/// # Errors
/// All problems in the configuration. Nothing has been changed.
pub fn load(root: &Path, environment: &Environment) -> Result<Settings, Problems> {
    let mut loader = Loader::new(root, Values::default());
    let translated = loader.translate(environment)?;
    if translated.is_none() {
        loader.load_all_files(&Values::default())?;
    }
    let mut layers = Layers { translated, ..loader.take_layers(environment) };
    let file = node_name_and_data_dir(root, &layers).1.join(cluster_values::FILE);
    if file.exists() {
        let text = loader.read_file(&file.display().to_string(), None);
        layers.cluster = cluster_values::parse(&text.unwrap_or_default());
    }
    loader.merge(&layers, &Values::default(), ReloadSection::All);
    loader.finish(&layers, None).map_err(|mut problems| {
        let advice = recovery_advice(&layers, &file).map(|text| Problem {
            origin: None,
            key: None,
            text,
            phase: Phase::Translation,
        });
        problems.0.extend(advice);
        problems
    })
}

impl Settings {
    /// Returns advice on how to recover from a failed start, if cluster-wide values may be the cause.
    pub fn recovery_advice(&self) -> Option<String> {
        recovery_advice(&self.layers, &self.node.data_dir.join(cluster_values::FILE))
    }
}

fn recovery_advice(layers: &Layers, file: &Path) -> Option<String> {
    (!layers.cluster.is_empty()).then(|| {
        format!(
            "If a value of the cluster is the cause, override it with its EMQX_ variable, or delete {}. The node then applies the \
             values that it can, and names the others in the alarm settings_not_applied.",
            file.display()
        )
    })
}

/// The part of the configuration files that a reload reads again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReloadSection {
    None,
    All,
    /// The file of the plugin with this name.
    Plugin(&'static str),
    /// The keys of `etc/emqx.conf` with this prefix.
    Prefix(&'static str),
}

impl ReloadSection {
    pub fn contains_key(self, key: &str) -> bool {
        match self {
            ReloadSection::None => false,
            ReloadSection::All => true,
            ReloadSection::Plugin(plugin) => find_declaration(key).is_some_and(|(group, _)| group == plugin),
            ReloadSection::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

/// Returns the settings of a running node after rereading one section of the files, with the lists in `modules` and the
/// cluster-wide values in `cluster`. Edits in other sections and errors in other files are ignored. Keys that need a restart
/// keep their values.
///
/// # Errors
/// All problems in the configuration. Nothing has been changed.
pub fn reload(
    running: &Settings,
    modules: &Modules,
    section: ReloadSection,
    cluster: ClusterValues,
) -> Result<Settings, Problems> {
    let mut loader = Loader::new(&running.root, Values::default());
    let known = &running.layers.files;
    let mut translated = running.layers.translated.clone();
    match section {
        ReloadSection::None => {}
        _ if translated.is_some() => {
            let read = loader.translate(&running.layers.environment)?;
            translated = read.filter(|_| section == ReloadSection::All).or(translated);
        }
        ReloadSection::All => loader.load_all_files(known)?,
        ReloadSection::Plugin(plugin) if has_plugin_files(known) => {
            loader.load_plugin_file(plugin, &plugin_file_path(&running.values, plugin), known)
        }
        ReloadSection::Plugin(_) | ReloadSection::Prefix(_) => loader.load_main_file(),
    }
    if section != ReloadSection::All {
        loader.files.clone_from(&running.files);
    }
    loader.values.replace_keys_from(known, |key| !section.contains_key(key));
    let certificate_dir = running.layers.certificate_dir.clone();
    let mut layers = Layers { cluster, certificate_dir, translated, ..loader.take_layers(&running.layers.environment) };
    loader.merge(&layers, running.next_values(), section);
    let next = loader.finish(&layers, Some(modules))?;

    let mut held = running.values.differing_keys(&next.values);
    held.retain(|key| !crate::when_change_applies(key).is_live());
    if held.is_empty() {
        return Ok(next);
    }
    let mut loader = Loader { files: next.files, ..Loader::new(&running.root, next.values.clone()) };
    loader.values.replace_keys_from(&running.values, |key| held.contains(key));
    layers.after_restart = Some(Arc::new(next.values));
    loader.finish(&layers, Some(modules)).map_err(|mut problems| {
        let advice = format!(". The node needs a restart with the new {} first", Vec::from_iter(held).join(", "));
        problems.0.iter_mut().for_each(|problem| problem.text.push_str(&advice));
        problems
    })
}

fn has_plugin_files(values: &Values) -> bool {
    values.text("plugins.etc_dir") != Some(NO_PLUGIN_FILES)
}

/// Returns the path of a plugin's configuration file, in the form that messages show.
fn plugin_file_path(values: &Values, plugin: &str) -> String {
    let etc = values.entry("plugins.etc_dir").map_or("etc/plugins", |(value, _)| value);
    format!("{}/{plugin}.conf", etc.trim_end_matches('/'))
}

/// Returns the name and the data directory of the node. Ignores all problems: `emqx stop` must find a running node even if its
/// configuration has become invalid.
pub fn locate_node(root: &Path, environment: &Environment) -> (String, PathBuf) {
    if let Some(front_end) = environment.front_end {
        let (name, data_dir) = front_end.locate_node(root, environment);
        return (name, root.join(data_dir));
    }
    let mut loader = Loader::new(root, Values::default());
    loader.load_main_file();
    node_name_and_data_dir(root, &loader.take_layers(environment))
}

fn node_name_and_data_dir(root: &Path, layers: &Layers) -> (String, PathBuf) {
    let mut loader = Loader::new(root, layers.merged());
    loader.substitute_references(layers);
    let value = |key: &str| {
        let default = find_declaration(key).and_then(|(_, row)| row.default).unwrap_or_default();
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

impl<'a> Loader<'a> {
    fn new(root: &'a Path, values: Values) -> Self {
        Loader { root, values, files: Vec::new(), problems: Vec::new() }
    }

    /// Lets the front end of the environment read the configuration, if there is one.
    fn translate(&mut self, environment: &Environment) -> Result<Option<Arc<Translated>>, Problems> {
        let Some(front_end) = environment.front_end else { return Ok(None) };
        let translated = front_end.read(self.root, environment)?;
        let of_files = translated.values.iter().filter(|(_, value)| !value.wins_over_cluster && !value.text.is_empty());
        self.values.entries = of_files.map(|(key, it)| (key.clone(), (it.text.clone(), it.origin.clone()))).collect();
        self.files.clone_from(&translated.files);
        Ok(Some(Arc::new(translated)))
    }

    /// Moves the values that were read from the files into new [`Layers`].
    fn take_layers(&mut self, environment: &Environment) -> Layers {
        if environment.prefers_loopback && shipped::uses_built_in_config(self.root) {
            confine_to_loopback(&mut self.values);
        }
        let files = Arc::new(std::mem::take(&mut self.values));
        Layers { files, environment: Arc::new(environment.clone()), ..Layers::default() }
    }

    /// Merges the layers into `self.values`. Outside `section`, secret files that `before` has read are not read again.
    fn merge(&mut self, layers: &Layers, before: &Values, section: ReloadSection) {
        for (key, value) in &layers.cluster {
            if let Err(why) = cluster_values::check(key, value) {
                self.add_problem(Phase::Datatypes, Some(Origin::Cluster), Some(key), why);
            }
        }
        self.values = layers.merged();
        self.substitute_references(layers);
        let mut unread = BTreeSet::new();
        for (key, (value, _)) in &mut self.values.entries {
            let Some(path) = value.strip_prefix(SECRET_FILE).filter(|_| is_secret(key)) else { continue };
            let file = self.root.join(path);
            match before.text(key).filter(|_| before.secret_files.get(key) == Some(&file) && !section.contains_key(key))
            {
                Some(secret) => secret.clone_into(value),
                None => _ = unread.insert(key.clone()),
            }
            self.values.secret_files.insert(key.clone(), file);
        }
        self.problems.extend(self.values.read_secret_files(|key| unread.contains(key)));
    }

    /// Checks all values.
    fn finish(mut self, layers: &Layers, running: Option<&Modules>) -> Result<Settings, Problems> {
        let environment = &layers.environment;
        self.check_types();
        let reader = Reader::new(self.root, &self.values, self.problems);
        for row in all_rows() {
            if let Some(why) = row.check.and_then(|check| check(self.values.text(row.key)?)) {
                reader.report_invalid(row.key, &why);
            }
        }
        let mut settings = Settings::read(&reader, environment, running);
        if let Some(dir) = &layers.certificate_dir {
            settings.redirect_certificate_dir(dir);
        }
        reader.finish().map_err(|mut problems| {
            // Hide secrets in the messages, because the problems of a running node go to its log file and to API users.
            for Problem { key, text, .. } in problems.0.iter_mut().filter(|_| running.is_some()) {
                let key = key.as_deref().unwrap_or_default();
                *text = hide_secrets_in_message(text, key, self.values.text(key).unwrap_or_default());
            }
            problems
        })?;
        let mut warnings = warnings(&self.values, environment);
        warnings.extend(layers.translated.iter().flat_map(|translated| translated.warnings.clone()));
        warnings.extend(settings.gateways.iter().flat_map(|gateway| gateway.warnings.clone()));
        warnings.extend(settings.back_ends.named.iter().filter_map(|it| it.missing_listener_warning(&self.values)));
        Ok(Settings { files: self.files, warnings, layers: layers.clone(), ..settings })
    }

    fn add_problem(&mut self, phase: Phase, origin: Option<Origin>, key: Option<&str>, text: String) {
        self.problems.push(Problem { origin, key: key.map(str::to_owned), text, phase });
    }

    fn load_main_file(&mut self) {
        // Files to read, in order. An include only sets keys that the files before it do not set.
        let mut waiting: Vec<(String, Option<Origin>)> = vec![("etc/emqx.conf".to_owned(), None)];
        let mut next = 0;
        while let Some((shown, origin)) = waiting.get(next).cloned() {
            next += 1;
            if self.files.contains(&shown) {
                continue;
            }
            let Some(lines) = self.parse_file(&shown, origin) else { continue };
            self.files.push(shown.clone());
            self.problems.extend(lines.problems);
            let has_all =
                lines.settings.iter().any(|(key, value, _)| key == "plugins.etc_dir" && value == NO_PLUGIN_FILES);
            let group = (!has_all && has_plugin_files(&self.values)).then_some("core");
            self.add_file_settings(lines.settings, &shown, group);
            for (path, line) in lines.includes {
                waiting.push((path, Some(Origin::Line { file: shown.clone(), line })));
            }
        }
    }

    fn load_all_files(&mut self, known: &Values) -> Result<(), Problems> {
        self.load_main_file();
        if let Some(foreign) = self.problems.iter().find(|problem| problem.phase == Phase::Foreign) {
            return Err(Problems(vec![foreign.clone()]));
        }
        // A full disk or an unfinished copy leaves an empty file. A reload of it would remove all listeners.
        let is_of_core = |key: &str| find_declaration(key).is_some_and(|(group, _)| group == "core");
        if self.problems.is_empty() && self.values.entries.is_empty() && known.iter().any(|(key, _)| is_of_core(key)) {
            let text = "etc/emqx.conf has no settings any more: restore it, or restart the node to run without them";
            self.add_problem(Phase::Parsing, None, None, text.to_owned());
        }
        let plugins: BTreeSet<&str> = GROUPS.iter().map(|group| group.name).filter(|name| *name != "core").collect();
        let has_files = has_plugin_files(&self.values);
        for plugin in plugins.into_iter().filter(|_| has_files) {
            self.load_plugin_file(plugin, &plugin_file_path(&self.values, plugin), known);
        }
        Ok(())
    }

    /// Loads a plugin's configuration file. A missing file is an error only if `known` has values from it: an authentication
    /// back end that lost its settings would let every client in.
    fn load_plugin_file(&mut self, plugin: &str, shown: &str, known: &Values) {
        let path = self.root.join(shown);
        let is_from_it = |origin: &Origin| matches!(origin, Origin::Line { file, .. } if file == shown);
        if !path.exists()
            && shipped::fallback_text(&path).is_none()
            && !known.iter_with_origins().any(|(.., origin)| is_from_it(origin))
        {
            return default_sets::add(plugin, &mut self.values);
        }
        let Some(lines) = self.parse_file(shown, None) else { return };
        self.problems.extend(lines.problems);
        for (path, line) in lines.includes {
            let origin = Origin::Line { file: shown.to_owned(), line };
            let text = format!("include {path}: a plugin's file cannot include another");
            self.add_problem(Phase::Parsing, Some(origin), None, text);
        }
        self.add_file_settings(lines.settings, shown, Some(plugin));
        default_sets::add(plugin, &mut self.values);
    }

    /// Returns the lines of a file. One of EMQX 5 is reported as one problem, instead of one for each line.
    fn parse_file(&mut self, shown: &str, origin: Option<Origin>) -> Option<lines::ParsedLines> {
        let text = self.read_file(shown, origin)?;
        let lines = lines::parse(&text, shown);
        // A valid 4.x file may contain braces too, so report HOCON only if the lines also have syntax errors.
        let Some(line) = emqx5::first_hocon_block_line(&text).filter(|_| !lines.problems.is_empty()) else {
            return Some(lines);
        };
        let text = format!(
            "{shown} is a file of EMQX 5 (HOCON: line {line} opens a block), and a file of EMQ X 4.x is needed: take etc/emqx.conf as distributed and set in it what yours sets, one `key = value` a line. {}",
            emqx5::MODE_ADVICE
        );
        self.add_problem(Phase::Foreign, None, None, text);
        None
    }

    fn read_file(&mut self, shown: &str, origin: Option<Origin>) -> Option<String> {
        let path: PathBuf = self.root.join(shown);
        match text_file::read(&path, Comments::Lines) {
            Ok(text) => Some(text),
            Err(why) => {
                self.add_problem(Phase::Parsing, origin, None, format!("{shown} cannot be read: {why}"));
                None
            }
        }
    }

    /// Adds the settings of a file. Within a file the last line for a key wins; between files the first file wins. Without
    /// a `group` the file may have any setting.
    fn add_file_settings(&mut self, lines: Vec<(String, String, u32)>, shown: &str, group: Option<&str>) {
        let mut of_file: BTreeMap<String, (String, Origin)> = BTreeMap::new();
        for (key, value, line) in lines {
            of_file.insert(key, (value, Origin::Line { file: shown.to_owned(), line }));
        }
        for (key, (value, origin)) in of_file {
            if !self.key_belongs_to_group(&key, group) {
                self.report_unknown_key(&key, group.unwrap_or("core"), origin);
                continue;
            }
            self.values.entries.entry(key).or_insert((value, origin));
        }
    }

    fn key_belongs_to_group(&self, key: &str, group: Option<&str>) -> bool {
        let Some(group) = group else { return find_declaration(key).is_some() };
        find_declaration(key).is_some_and(|(owner, _)| owner == group) || rows_of(group).any(|row| row.matches(key))
    }

    fn report_unknown_key(&mut self, key: &str, group: &str, origin: Origin) {
        let in_4 = emqx5::emqx4_key_for(key);
        let others = suggest::nearest_keys(key, group).into_iter().filter(|near| Some(near) != in_4.as_ref());
        let near = in_4.iter().cloned().chain(others).take(3);
        let mut text = format!(
            "You've tried to set {key}, but there is no setting with that name.\n  Did you mean one of these?\n"
        );
        for candidate in near {
            text.push_str(&format!("    {candidate}\n"));
        }
        if let Some(in_4) = in_4 {
            text.push_str(&format!("  {key} is a name of EMQX 5; in 4.x it is {in_4}.\n  {}.\n", emqx5::MODE_ADVICE));
        }
        if let Some((owner, _)) = find_declaration(key) {
            text.push_str(&format!("  {key} belongs in {}.\n", file_of(owner)));
        }
        text.push_str(&format!("Conf file attempted to set unknown variable: {key}"));
        self.add_problem(Phase::Datatypes, Some(origin), Some(key), text);
    }

    /// Replaces each `$(key)` with the value of that key, which may itself contain references.
    fn substitute_references(&mut self, layers: &Layers) {
        if layers.translated.is_some() {
            return;
        }
        let keys: Vec<String> = self.values.entries.keys().cloned().collect();
        for key in keys {
            let mut path = vec![key.clone()];
            match self.resolve_references(&key, &mut path) {
                Ok(value) => {
                    if let Some(entry) = self.values.entries.get_mut(&key) {
                        entry.0 = value;
                    }
                }
                Err(text) => {
                    let origin = self.values.entry(&key).map(|(_, origin)| origin.clone());
                    self.add_problem(Phase::Substitution, origin, Some(&key), text);
                }
            }
        }
    }

    fn resolve_references(&self, key: &str, path: &mut Vec<String>) -> Result<String, String> {
        // Each level of references can double the text. These limits keep a chain of references from filling the memory.
        const TEXT_MAX: usize = 64 * 1024;
        const DEPTH_MAX: usize = 32;
        if path.len() > DEPTH_MAX {
            return Err(format!("'{key}' is substituted over more than {DEPTH_MAX} steps"));
        }
        let raw = self.values.entry(key).map_or("", |(value, _)| value);
        let mut value = raw.to_owned();
        // Do not substitute in cluster-wide values: an API user could copy a secret into a value that is displayed.
        if matches!(self.values.entry(key), Some((_, Origin::Cluster))) {
            return Ok(value);
        }
        for other in lines::references(raw) {
            if path.iter().any(|step| step == other) {
                path.push(other.to_owned());
                return Err(format!("Circular RHS substitutions: {}", path.join(" -> ")));
            }
            if self.values.entry(other).is_none() {
                return Err(format!("'{key}' substitution requires a config variable '{other}' to be set"));
            }
            path.push(other.to_owned());
            let inner = self.resolve_references(other, path)?;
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
            let Some((_, row)) = find_declaration(key) else { continue };
            if let Err(why) = value::check(row.kind, text) {
                found.push((origin.clone(), key.clone(), why + value::syntax_advice(text)));
            }
        }
        for (origin, key, why) in found {
            self.add_problem(Phase::Datatypes, Some(origin), Some(&key), why);
        }
    }
}

/// Moves all ports that the built-in files open to 127.0.0.1.
fn confine_to_loopback(values: &mut Values) {
    for (key, (value, _)) in &mut values.entries {
        let is_address =
            key == "mqtt.sn.port" || find_declaration(key).is_some_and(|(_, row)| matches!(row.kind, Kind::Listen));
        if let Some(port) = value.trim_start_matches("0.0.0.0:").parse::<u16>().ok().filter(|_| is_address) {
            *value = format!("127.0.0.1:{port}");
        }
    }
    let origin = Origin::Line { file: "etc/emqx.conf".to_owned(), line: 1 };
    values.entries.insert("node.dist_use_interface".to_owned(), ("127.0.0.1".to_owned(), origin));
}
