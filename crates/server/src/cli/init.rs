//! `emqx init`: writes the built-in configuration, or a whole installation.

mod program;
pub(super) mod secure;

use std::path::Path;
use std::{fs, io};

use super::Installation;
use config::shipped;
use program::copy_program;

/// Writes `etc` of this program's node. If `dir` is given, that directory becomes an installation with a copy of the
/// program. Existing files stay as they are.
///
/// # Errors
/// The text for standard error.
pub(super) fn init(install: &Installation, dir: Option<&str>) -> Result<String, String> {
    let Some(dir) = dir else {
        let files = write_etc(&install.root)?;
        return Ok(format!("{}\nThe next start uses it.", files.text(&install.root)));
    };
    fs::create_dir_all(dir).map_err(|error| format!("{dir} cannot be made: {error}"))?;
    let root = fs::canonicalize(dir).map_err(|error| format!("{dir}: {error}"))?;
    let files = write_etc(&root)?;
    copy_program(&root).map_err(|error| format!("The program cannot be copied to {dir}/bin: {error}"))?;
    Ok(format!("{}\nStart the node: {}/bin/emqx start", files.text(&root), root.display()))
}

#[derive(Default)]
struct WrittenFiles {
    written: usize,
    kept: Vec<&'static str>,
}

impl WrittenFiles {
    fn text(&self, root: &Path) -> String {
        let mut text = format!("Wrote {} files to {}.", self.written, root.join("etc").display());
        if !self.kept.is_empty() {
            text += &format!(" Kept those that differ: {}.", self.kept.join(", "));
        }
        text
    }
}

fn write_etc(root: &Path) -> Result<WrittenFiles, String> {
    let mut files = WrittenFiles::default();
    for (path, text) in shipped::FILES {
        let file = root.join(path);
        let failed = |error: io::Error| format!("{} cannot be written: {error}", file.display());
        if let Some(parent) = file.parent() {
            fs::create_dir_all(parent).map_err(failed)?;
        }
        if file.symlink_metadata().is_err() {
            platform::atomic_file::write_with_mode(&file, text.as_bytes(), 0o666).map_err(failed)?;
            files.written += 1;
        } else if fs::read(&file).map_err(failed)? != text.as_bytes() {
            files.kept.push(path);
        }
    }
    Ok(files)
}
