//! A temporary installation in which the real loader checks new files. It has links to all files that stay as they are.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use config::{Environment, Problems, Settings};
use tempfile::TempDir;

use super::super::installation::Installation;
use super::etc::{EtcFiles, MAIN};

/// The directory is deleted when the value is dropped. Only this user can enter it.
pub(super) struct Trial {
    dir: TempDir,
    root: PathBuf,
    environment: Environment,
}

impl Trial {
    pub fn new(install: &Installation, files: &EtcFiles) -> Result<Trial, String> {
        let failed = |error: io::Error| {
            format!("The new settings cannot be tried in {}: {error}", std::env::temp_dir().display())
        };
        let dir = crate::files::trial_dir().map_err(failed)?;
        let mut environment = install.environment.clone();
        environment.set("EMQX_NODE__DATA_DIR", &install.data_dir.to_string_lossy());
        let trial = Trial { dir, root: install.root.clone(), environment };
        link_entries(&install.root, trial.dir.path()).map_err(failed)?;
        for (path, bytes, _) in files.contents() {
            // The main file of a package names the directory of the plugins by its absolute path.
            let tail = if path == MAIN && files.has_plugin_files { "\nplugins.etc_dir = etc/plugins\n" } else { "" };
            trial.replace(Path::new(path), &[bytes, tail.as_bytes()].concat()).map_err(failed)?;
        }
        Ok(trial)
    }

    /// Writes a file. Each link on its path first becomes a directory of links, so that no write reaches the installation.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let parents: Vec<&Path> = path.ancestors().skip(1).collect();
        for parent in parents.into_iter().rev().skip(1) {
            let dir = self.dir.path().join(parent);
            remove_link(&dir)?;
            if !dir.exists() {
                fs::create_dir(&dir)?;
                link_entries(&self.root.join(parent), &dir)?;
            }
        }
        remove_link(&self.dir.path().join(path))?;
        fs::write(self.dir.path().join(path), bytes)
    }

    pub fn load(&self) -> Result<Settings, Problems> {
        config::load(self.dir.path(), &self.environment)
    }

    /// Replaces the paths of the trial in a message by those of the installation.
    pub fn with_real_paths(&self, text: &str) -> String {
        text.replace(&*self.dir.path().to_string_lossy(), &self.root.to_string_lossy())
    }
}

fn link_entries(from: &Path, to: &Path) -> io::Result<()> {
    if !from.exists() {
        return Ok(());
    }
    fs::read_dir(from)?.try_for_each(|entry| entry.and_then(|it| symlink(it.path(), to.join(it.file_name()))))
}

fn remove_link(path: &Path) -> io::Result<()> {
    if path.is_symlink() { fs::remove_file(path) } else { Ok(()) }
}
