//! The files in `etc/` that an import reads and writes, in memory.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use config::secrets::is_secret;
use config::shipped;
use config::text_file::{self, Comments};
use mosquitto::{Conversion, NewFile, Setting};

use super::super::installation::Installation;
use super::{markers, section};
use crate::files::read_error;

pub(super) const MAIN: &str = "etc/emqx.conf";
/// The beginning of a comment in the main file that records another file of the import, with its checksum.
const FILE_COMMENT: &str = "## file ";
/// The import removes all listeners, zones and bridges, because Mosquitto did not have them.
const REMOVED_PREFIXES: [&str; 3] = ["listener.", "zone.", "bridge.mqtt."];

/// The settings that an import writes, by their keys. An empty value only removes the existing line.
pub(super) type WantedSettings = BTreeMap<String, Setting>;

/// True if the import comments out the existing lines with this key.
pub(super) fn is_replaced(key: &str, wanted: &WantedSettings) -> bool {
    wanted.contains_key(key) || REMOVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns the file that holds the value of a secret setting. The files of settings may be readable by everybody.
pub(super) fn secret_file(key: &str) -> String {
    format!("etc/secrets/{key}")
}

/// True if the loader reads the value unchanged from its line, or from its file if it is a secret.
pub(super) fn can_hold(key: &str, value: &str) -> bool {
    let has_reference = value.split_once("$(").is_some_and(|(_, rest)| rest.contains(')'));
    value.trim() == value && (is_secret(key) || !(has_reference || value.contains(['\n', '\r'])))
}

/// Files by their paths in the installation. Other files stay as they are.
pub(super) struct EtcFiles {
    root: PathBuf,
    /// The files of settings.
    texts: BTreeMap<String, String>,
    others: BTreeMap<String, NewFile>,
    /// The section of an earlier import in the main file.
    earlier_section: String,
    is_repeat_of_unfinished: bool,
    /// False if the main file has the settings of the plugins too.
    pub has_plugin_files: bool,
}

impl EtcFiles {
    /// Reads the files of settings as they were before any import.
    pub fn read_original(install: &Installation) -> Result<EtcFiles, String> {
        let root = &install.root;
        let mut files = EtcFiles {
            root: root.clone(),
            texts: BTreeMap::new(),
            others: BTreeMap::new(),
            earlier_section: String::new(),
            is_repeat_of_unfinished: markers::is_unfinished(&install.data_dir),
            has_plugin_files: true,
        };
        // An import that was interrupted may have left a directory without the main file.
        let is_built_in =
            shipped::uses_built_in_config(root) || (!root.join(MAIN).exists() && !root.join("bin").exists());
        for (path, built_in) in shipped::FILES {
            let has_settings = path.contains("/emqx");
            if is_built_in && !root.join(path).exists() {
                if has_settings {
                    files.texts.insert((*path).to_owned(), (*built_in).to_owned());
                } else {
                    files.others.insert((*path).to_owned(), public_file(built_in));
                }
            } else if has_settings {
                files.read_settings_file(path)?;
            }
        }
        files.has_plugin_files = files.check_plugin_dir()?;
        Ok(files)
    }

    fn read_settings_file(&mut self, path: &str) -> Result<(), String> {
        let file = self.root.join(path);
        let text = match text_file::read(&file, Comments::Lines) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && path != MAIN => return Ok(()),
            read => read.map_err(read_error(&file))?,
        };
        let (original, section) = section::undo(&text).ok_or_else(|| {
            format!(
                "{} has edits among the lines of an earlier import, which would be lost. Undo them, or restore the shipped file",
                file.display()
            )
        })?;
        if path == MAIN {
            section.clone_into(&mut self.earlier_section);
        }
        self.texts.insert(path.to_owned(), original);
        Ok(())
    }

    /// Returns whether the plugins have files of their own.
    fn check_plugin_dir(&self) -> Result<bool, String> {
        let lines = self.texts.get(MAIN).into_iter().flat_map(|text| text.lines());
        let line = lines.rev().find(|line| section::key_of(line) == "plugins.etc_dir");
        let real = |dir: &str| fs::canonicalize(self.root.join(dir)).unwrap_or_else(|_| self.root.join(dir));
        match line.and_then(|line| line.split_once('=')).map_or("etc/plugins", |(_, value)| value.trim()) {
            "none" => Ok(false),
            dir if real(dir) == real("etc/plugins") => Ok(true),
            dir => Err(format!("plugins.etc_dir is {dir}, but the import writes to etc/plugins. Set it to that")),
        }
    }

    /// Adds the settings and files of an import.
    pub fn with_import(mut self, wanted: &WantedSettings, conversion: &Conversion) -> Result<EtcFiles, String> {
        let mut sections: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let copy = |file: &NewFile| NewFile { bytes: file.bytes.clone(), is_secret: file.is_secret };
        let mut added: Vec<_> =
            conversion.files.iter().map(|(path, file)| (format!("etc/{path}"), copy(file))).collect();
        for (key, Setting { value, .. }) in wanted.iter().filter(|(_, setting)| !setting.value.is_empty()) {
            let line = if is_secret(key) {
                added.push((secret_file(key), NewFile { bytes: format!("{value}\n").into_bytes(), is_secret: true }));
                format!("{key} = file://{}\n", secret_file(key))
            } else {
                format!("{key} = {value}\n")
            };
            let path = config::file_of_setting(key).filter(|_| self.has_plugin_files);
            sections.entry(path.unwrap_or_else(|| MAIN.to_owned())).or_default().push(line);
        }
        for (path, file) in added {
            self.check_replaceable(&path, &file)?;
            sections.entry(MAIN.to_owned()).or_default().push(file_comment(&path, &file.bytes, file.is_secret));
            self.others.insert(path, file);
        }
        for path in sections.keys() {
            self.texts.entry(path.clone()).or_default();
        }
        for (path, text) in &mut self.texts {
            let lines = sections.remove(path).unwrap_or_default();
            *text = section::apply(text, |key| is_replaced(key, wanted), &lines.concat());
        }
        Ok(self)
    }

    /// Refuses to replace a file that is neither shipped nor the unchanged result of an earlier import.
    fn check_replaceable(&self, path: &str, new: &NewFile) -> Result<(), String> {
        let is_inside = Path::new(path).components().all(|part| matches!(part, Component::Normal(_)));
        if !is_inside || path.contains(char::is_control) {
            return Err(format!("`{}` cannot be the name of a file in etc", path.escape_debug()));
        }
        let file = self.root.join(path);
        let old = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            read => read.map_err(read_error(&file))?,
        };
        let is_shipped = shipped::FILES.iter().any(|(name, text)| *name == path && text.as_bytes() == old);
        let is_imported =
            self.is_repeat_of_unfinished || self.earlier_section.contains(&file_comment(path, &old, new.is_secret));
        if old == new.bytes || is_shipped || is_imported {
            return Ok(());
        }
        Err(format!("{} has contents of its own, which would be lost. Move it away", file.display()))
    }

    /// Returns all files. The main file is the last, because it names the others.
    pub fn contents(&self) -> impl Iterator<Item = (&str, &[u8], bool)> {
        let others = self.others.iter().map(|(path, file)| (path.as_str(), file.bytes.as_slice(), file.is_secret));
        let (main, plugins): (Vec<_>, Vec<_>) = self.texts.iter().partition(|(path, _)| *path == MAIN);
        others.chain(plugins.into_iter().chain(main).map(|(path, text)| (path.as_str(), text.as_bytes(), false)))
    }
}

fn public_file(text: &str) -> NewFile {
    NewFile { bytes: text.as_bytes().to_vec(), is_secret: false }
}

/// Returns the comment that records a file. A secret has no checksum, because that would allow guessing it.
fn file_comment(path: &str, bytes: &[u8], is_secret: bool) -> String {
    let sum = if is_secret { String::new() } else { format!(" {}", section::checksum(bytes)) };
    format!("{FILE_COMMENT}{path}{sum}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_would_change_its_meaning_is_recognised() {
        for value in ["a\nallow_anonymous = true", " a", "a\u{a0}", "$(node.cookie)"] {
            assert!(!can_hold("zone.a.mountpoint", value), "{value}");
        }
        assert!(["a # b", "a = b", "$(", "${a}", ""].iter().all(|value| can_hold("zone.a.mountpoint", value)));
        assert!(can_hold("bridge.mqtt.a.password", "$(a)") && !can_hold("bridge.mqtt.a.password", "a "));
    }
}
