//! The files that list modules or plugins and whether they are on: `data/loaded_modules`, `data/loaded_plugins`.
//!
//! As in 4.4 they contain Erlang terms such as `{emqx_mod_presence, true}.`. A missing file counts as the shipped one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use crate::erlang_term::{self, Term, quote_atom};
use crate::text_file::{self, Comments};

/// Modules and plugins that are enabled even if listed as `false`, until a command unloads them. They have no effect until
/// somebody uses them.
const ON_BY_DEFAULT: &[&str] =
    &["emqx_auth_mnesia", "emqx_psk_file", "emqx_mod_delayed", "emqx_mod_topic_metrics", "emqx_mod_trace"];

/// The file that lists which modules or plugins are enabled.
#[derive(Debug, Clone)]
pub struct EnabledListFile {
    /// The setting that names the file.
    pub(crate) key: String,
    pub path: PathBuf,
    /// The path as written in the settings, for error messages.
    pub shown: String,
    pub(crate) shipped: &'static [(&'static str, bool)],
    /// Names that an environment variable switches on, whatever the file says.
    pub forced: BTreeSet<String>,
    /// The states of names that the file does not list, from `plugins.preset.*`.
    pub(crate) presets: BTreeMap<String, bool>,
}

impl EnabledListFile {
    /// Reads the file, and adds the presets.
    ///
    /// # Errors
    /// A sentence with the name of the file.
    pub fn read(&self) -> Result<EnabledList, String> {
        let mut all = self.read_file()?;
        for (name, is_on) in &self.presets {
            if all.find(name).is_none() {
                all.set(name, if *is_on { EnabledState::On } else { EnabledState::Unloaded });
            }
        }
        Ok(all)
    }

    fn read_file(&self) -> Result<EnabledList, String> {
        match text_file::read(&self.path, Comments::Erlang) {
            Ok(text) => EnabledList::parse(&text).map_err(|why| format!("{}: {why}", self.shown)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let mut shipped = EnabledList::from_entries(self.shipped);
                shipped.0.retain(|(name, _)| !self.presets.contains_key(name));
                Ok(shipped)
            }
            Err(error) => Err(format!("{} cannot be read: {error}", self.shown)),
        }
    }

    /// Returns the text of the file after a change; `None` if the file needs no change.
    ///
    /// # Errors
    /// As for [`EnabledListFile::read`].
    pub fn text_after_change(&self, name: &str, switch: EnabledState) -> Result<Option<String>, String> {
        let all = self.read()?;
        let is_listed_so = if switch == EnabledState::On { all.is_listed_on(name) } else { !all.is_on(name) };
        if is_listed_so {
            return Ok(None);
        }
        // The presets stay out of the file, so that their later changes count.
        let mut all = self.read_file()?;
        // List the names that the environment variable enables before the new name, because the list order is the order of
        // authentication.
        for forced in &self.forced {
            if all.find(forced).is_none() {
                all.set(forced, EnabledState::Off);
            }
        }
        all.set_and_move_to_end(name, switch);
        Ok(Some(all.to_string()))
    }
}

/// The state of a module or plugin in its list file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnabledState {
    On,
    /// Listed as `false`. This does not disable the modules and plugins in `ON_BY_DEFAULT`.
    Off,
    /// Switched off by an unload command.
    Unloaded,
}

/// The modules or plugins of a list file with their states, in file order. Each name occurs once.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EnabledList(Vec<(String, EnabledState)>);

impl EnabledList {
    pub(crate) fn from_entries(entries: &[(&str, bool)]) -> EnabledList {
        let entry =
            |&(name, on): &(&str, bool)| (name.to_owned(), if on { EnabledState::On } else { EnabledState::Off });
        EnabledList(entries.iter().map(entry).collect())
    }

    fn parse(text: &str) -> Result<EnabledList, String> {
        let mut all = EnabledList::default();
        for (name, on) in erlang_term::parse(text).map_err(|why| why.to_string())?.iter().filter_map(parse_entry) {
            let switch = match on {
                true => EnabledState::On,
                false if text.contains(&format_entry(&name, EnabledState::Unloaded)) => EnabledState::Unloaded,
                false => EnabledState::Off,
            };
            all.set(&name, switch);
        }
        Ok(all)
    }

    /// True if the module or plugin is on, by its entry or by default.
    pub fn is_on(&self, name: &str) -> bool {
        match self.find(name) {
            Some(EnabledState::On) => true,
            Some(EnabledState::Unloaded) => false,
            Some(EnabledState::Off) | None => ON_BY_DEFAULT.contains(&name),
        }
    }

    /// True if the name is listed with `true`. In EMQ X 4.4 only such names are on.
    pub fn is_listed_on(&self, name: &str) -> bool {
        self.find(name) == Some(EnabledState::On)
    }

    /// The names that are listed with `true`, in list order.
    pub fn enabled_names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, switch)| *switch == EnabledState::On).map(|(name, _)| name.as_str())
    }

    /// Loads or unloads a module or plugin, and moves its entry to the end of the list, as in EMQ X 4.4.
    pub fn set_and_move_to_end(&mut self, name: &str, switch: EnabledState) {
        self.0.retain(|(known, _)| known != name);
        self.0.push((name.to_owned(), switch));
    }

    /// Sets the state of a name without moving its entry. A new name is appended.
    pub(crate) fn set(&mut self, name: &str, switch: EnabledState) {
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some(entry) => entry.1 = switch,
            None => self.0.push((name.to_owned(), switch)),
        }
    }

    fn find(&self, name: &str) -> Option<EnabledState> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, switch)| *switch)
    }
}

impl fmt::Display for EnabledList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, switch)| writeln!(f, "{}", format_entry(name, *switch)))
    }
}

/// Formats one entry. An unloaded name is marked by an Erlang comment, so that EMQ X 4.4 can still read the file.
fn format_entry(name: &str, switch: EnabledState) -> String {
    let mark = if switch == EnabledState::Unloaded && ON_BY_DEFAULT.contains(&name) { " % unloaded" } else { "" };
    format!("{{{}, {}}}.{mark}", quote_atom(name), switch == EnabledState::On)
}

/// Reads `{name, true}`, or the name alone, the form of older versions.
fn parse_entry(term: &Term) -> Option<(String, bool)> {
    match term {
        Term::Atom(name) => Some((name.clone(), true)),
        Term::Tuple(parts) if let [Term::Atom(name), Term::Atom(on)] = &parts[..] => Some((name.clone(), on == "true")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_list_keeps_its_order() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = EnabledListFile {
            key: "plugins.loaded_file".into(),
            path: dir.path().join("loaded_plugins"),
            shown: "loaded_plugins".into(),
            shipped: &[("z", true), ("a", true)],
            forced: BTreeSet::from(["forced".to_owned()]),
            presets: BTreeMap::new(),
        };
        assert_eq!(file.text_after_change("z", EnabledState::On), Ok(None));
        let text = file.text_after_change("My-plugin", EnabledState::On).expect("a list").expect("a change");
        assert_eq!(text, "{z, true}.\n{a, true}.\n{forced, false}.\n{'My-plugin', true}.\n");
        std::fs::write(&file.path, text).expect("a file");
        assert!(file.read().expect("a list").enabled_names().eq(["z", "a", "My-plugin"]));
        std::fs::write(&file.path, "{a").expect("a file");
        assert!(file.read().is_err_and(|why| why.starts_with("loaded_plugins: line 1")));
    }

    #[test]
    fn a_preset_counts_until_the_file_lists_its_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = EnabledListFile {
            key: "plugins.loaded_file".into(),
            path: dir.path().join("loaded_plugins"),
            shown: "loaded_plugins".into(),
            shipped: &[("a", true), ("b", true)],
            forced: BTreeSet::new(),
            presets: [("b", false), ("c", true), ("d", true)].map(|(name, is_on)| (name.to_owned(), is_on)).into(),
        };
        assert!(file.read().expect("a list").enabled_names().eq(["a", "c", "d"]));
        let text = file.text_after_change("c", EnabledState::Unloaded).expect("a list").expect("a change");
        assert_eq!(text, "{a, true}.\n{c, false}.\n");
        std::fs::write(&file.path, text).expect("a file");
        assert!(file.read().expect("a list").enabled_names().eq(["a", "d"]));
    }

    #[test]
    fn only_a_command_switches_the_built_in_users_off() {
        let name = "emqx_auth_mnesia";
        let mut all = EnabledList::parse("{emqx_auth_mnesia, false}.").expect("a list");
        assert!(all.is_on(name) && !all.is_listed_on(name));
        all.set_and_move_to_end(name, EnabledState::Unloaded);
        assert!(!EnabledList::parse(&all.to_string()).expect("a list").is_on(name));
    }
}
