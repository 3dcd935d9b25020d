//! The files of EMQ X 4.4 that become those of this installation: its `etc`, the lists of modules and plugins, and the other files of
//! its data directory that the settings name.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::str::Utf8Chunk;

use platform::{Clock, atomic_file};
use tempfile::TempDir;

use super::old_data::OldDataDir;
use crate::files::{read_error, trial_dir, write_error};

/// The directories of EMQ X's packages, each with the directory that replaces it in an installation.
const PACKAGE_DIRS: [(&str, &str); 3] = [("/etc/emqx", "etc"), ("/var/lib/emqx", "data"), ("/var/log/emqx", "log")];

/// The contents of the imported files, by their path in an installation.
pub(super) struct ImportedFiles(BTreeMap<PathBuf, FileContent>);

#[derive(PartialEq)]
enum FileContent {
    Bytes {
        bytes: Vec<u8>,
        mode: u32,
    },
    /// A link to a file elsewhere, such as a certificate that another program renews.
    Link(PathBuf),
}

impl ImportedFiles {
    /// Reads the directory of the settings.
    pub fn read(etc: &Path) -> Result<ImportedFiles, String> {
        let mut files = ImportedFiles(BTreeMap::new());
        let mut dirs = vec![PathBuf::new()];
        while let Some(dir) = dirs.pop() {
            let entries = fs::read_dir(etc.join(&dir)).map_err(read_error(&etc.join(&dir)))?;
            for entry in entries.flatten() {
                let path = dir.join(entry.file_name());
                if entry.path().is_dir() {
                    dirs.push(path);
                } else {
                    let content = FileContent::read_from(&entry.path()).map_err(read_error(&entry.path()))?;
                    files.0.insert(Path::new("etc").join(path), content);
                }
            }
        }
        Ok(files)
    }

    /// Changes the paths in the settings that lead to the old directories, so that they lead to the installation.
    pub fn with_rewritten_paths(mut self, etc: &Path, data: &Path) -> ImportedFiles {
        let (etc, data) = (etc.display().to_string(), data.display().to_string());
        for (path, content) in &mut self.0 {
            if let FileContent::Bytes { bytes, .. } = content
                && is_conf(path)
            {
                // A comment may be in a code page, and keeps its bytes.
                let rewrite = |part: Utf8Chunk| {
                    let dirs = PACKAGE_DIRS.into_iter().chain([(etc.as_str(), "etc"), (data.as_str(), "data")]);
                    let text = dirs.fold(part.valid().to_owned(), |text, (old, new)| replace_dir(&text, old, new));
                    [text.as_bytes(), part.invalid()].concat()
                };
                *bytes = bytes.utf8_chunks().flat_map(rewrite).collect();
            }
        }
        self
    }

    /// Adds the lists of modules and plugins, and each file of the data directory that is the value of a setting.
    pub fn with_data_files(mut self, data: &OldDataDir) -> Result<ImportedFiles, String> {
        let mut names = vec![PathBuf::from("loaded_modules"), PathBuf::from("loaded_plugins")];
        for (_, content) in self.0.iter().filter(|(path, _)| is_conf(path)) {
            let FileContent::Bytes { bytes, .. } = content else { continue };
            let text = String::from_utf8_lossy(bytes);
            let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
            let values = lines.filter_map(|line| line.split_once('=')?.1.trim().strip_prefix("data/"));
            let is_inside = |name: &PathBuf| name.components().all(|it| matches!(it, Component::Normal(_)));
            names.extend(values.map(PathBuf::from).filter(|name| is_inside(name) && data.find_file(name).is_file()));
        }
        for name in names {
            let file = data.find_file(&name);
            match FileContent::read_from(&file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                content => {
                    let content = content.map_err(read_error(&file))?;
                    self.0.insert(Path::new("data").join(name), content);
                }
            }
        }
        Ok(self)
    }

    /// Writes the files to a directory that only this user can read and that is deleted when the result is dropped.
    pub fn write_to_temp_dir(&self) -> Result<TempDir, String> {
        let trial = trial_dir().map_err(write_error(&std::env::temp_dir()))?;
        let dir = trial.path();
        self.0.iter().try_for_each(|(path, content)| content.write(&dir.join(path))).map_err(write_error(dir))?;
        Ok(trial)
    }

    /// Adds a line to a file. Returns false if it is missing, or a link.
    pub fn append_line(&mut self, path: &str, line: &str) -> bool {
        let Some(FileContent::Bytes { bytes, .. }) = self.0.get_mut(Path::new(path)) else { return false };
        bytes.extend(format!("\n{line}\n").bytes());
        true
    }

    /// Returns the number of files.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Writes the files to the installation, after backing up existing files that differ. Returns the directory of the
    /// backup, if there is one.
    pub fn write(&self, root: &Path) -> Result<Option<PathBuf>, String> {
        let backup = root.join("data/backup").join(Clock::epoch().0.to_string());
        let mut has_backup = false;
        for (path, content) in &self.0 {
            let file = root.join(path);
            let failed = |error: io::Error| format!("{} cannot be replaced: {error}", file.display());
            if let Ok(old) = FileContent::read_from(&file) {
                if old == *content {
                    continue;
                }
                if !has_backup {
                    fs::DirBuilder::new().recursive(true).mode(0o700).create(&backup).map_err(failed)?;
                    has_backup = true;
                }
                old.write(&backup.join(path)).map_err(failed)?;
            }
            content.write(&file).map_err(failed)?;
        }
        Ok(has_backup.then_some(backup))
    }
}

impl FileContent {
    fn read_from(file: &Path) -> io::Result<FileContent> {
        let metadata = fs::symlink_metadata(file)?;
        if metadata.is_symlink() {
            return fs::canonicalize(file).map(FileContent::Link);
        }
        Ok(FileContent::Bytes { bytes: fs::read(file)?, mode: metadata.permissions().mode() & 0o777 })
    }

    /// Writes a new file and renames it, so that a full disk does not damage the old file.
    fn write(&self, file: &Path) -> io::Result<()> {
        if let Some(dir) = file.parent() {
            fs::create_dir_all(dir)?;
        }
        match self {
            FileContent::Link(target) => {
                let mut new = file.as_os_str().to_owned();
                new.push(".new");
                let _ = fs::remove_file(&new);
                symlink(target, &new)?;
                fs::rename(&new, file).and_then(|()| atomic_file::sync_parent(file))
            }
            FileContent::Bytes { bytes, mode } => {
                atomic_file::write_with_mode(file, bytes, *mode)?;
                fs::set_permissions(file, fs::Permissions::from_mode(*mode))
            }
        }
    }
}

fn is_conf(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "conf")
}

/// Replaces a directory at the beginning of paths.
fn replace_dir(text: &str, old: &str, new: &str) -> String {
    let is_part_of_path = |letter: Option<char>| letter.is_some_and(|c| c.is_alphanumeric() || "._-/".contains(c));
    let mut replaced = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(old) {
        let (before, after) = (&rest[..at], &rest[at + old.len()..]);
        let begins = !is_part_of_path(before.chars().next_back().or_else(|| replaced.chars().next_back()));
        let ends = after.starts_with('/') || !is_part_of_path(after.chars().next());
        replaced.push_str(before);
        replaced.push_str(if begins && ends { new } else { old });
        rest = after;
    }
    replaced + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_another_directory_lead_to_this_installation_and_replaced_files_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (old, root) = (dir.path().join("old"), dir.path().join("new"));
        let conf = format!(
            "node.data_dir = /var/lib/emqx\nacl_file = {0}/acl.conf\nx = /srv/etc/emqx/a\ny = /etc/emqx-2/a\nplugins.etc_dir = /etc/emqx/plugins/\n",
            old.display()
        );
        fs::create_dir_all(old.join("certs")).unwrap();
        fs::write(old.join("emqx.conf"), conf).unwrap();
        fs::write(old.join("latin.conf"), b"# M\xfcller\nacl_file = /etc/emqx/a\n").unwrap();
        fs::write(old.join("certs/key.pem"), "key").unwrap();
        fs::set_permissions(old.join("certs/key.pem"), fs::Permissions::from_mode(0o400)).unwrap();
        fs::write(dir.path().join("renewed.pem"), "1").unwrap();
        symlink("../../renewed.pem", old.join("certs/cert.pem")).unwrap();
        fs::create_dir_all(root.join("etc")).unwrap();
        fs::write(root.join("etc/emqx.conf"), "own").unwrap();

        let files = ImportedFiles::read(&old).unwrap().with_rewritten_paths(&old, dir.path());
        let trial = files.write_to_temp_dir().unwrap();
        let place = trial.path().to_owned();
        assert_eq!(fs::read_to_string(place.join("etc/certs/cert.pem")).unwrap(), "1");
        assert_eq!(fs::metadata(&place).unwrap().permissions().mode() & 0o777, 0o700);
        drop(trial);
        assert!(!place.exists());

        let backup = files.write(&root).unwrap().unwrap();
        assert_eq!(fs::read_to_string(backup.join("etc/emqx.conf")).unwrap(), "own");
        let moved = "node.data_dir = data\nacl_file = etc/acl.conf\nx = /srv/etc/emqx/a\ny = /etc/emqx-2/a\nplugins.etc_dir = etc/plugins/\n";
        assert_eq!(fs::read_to_string(root.join("etc/emqx.conf")).unwrap(), moved);
        assert_eq!(fs::read(root.join("etc/latin.conf")).unwrap(), b"# M\xfcller\nacl_file = etc/a\n");
        assert_eq!(
            fs::read_link(root.join("etc/certs/cert.pem")).unwrap(),
            fs::canonicalize(dir.path().join("renewed.pem")).unwrap()
        );
        assert_eq!(files.write(&root), Ok(None), "a second time nothing differs");
    }
}
