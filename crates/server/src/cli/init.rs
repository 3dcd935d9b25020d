//! `emqx init`: writes the built-in configuration, or a whole installation.

mod program;
pub(super) mod secure;

use std::fs;
use std::path::Path;

use super::Installation;
use crate::files::write_error;
use config::shipped;
use program::copy_program;

/// Writes `etc` of this program's node. If `dir` is given, that directory becomes an installation with a copy of the
/// program. Existing files stay as they are.
///
/// # Errors
/// The text for standard error.
pub(super) fn init(install: &Installation, dir: Option<&str>) -> Result<String, String> {
    let Some(dir) = dir else {
        return Ok(format!("{}\nThe next start uses it.", write_etc(&install.root)?));
    };
    fs::create_dir_all(dir).map_err(|error| format!("{dir} cannot be made: {error}"))?;
    let root = fs::canonicalize(dir).map_err(|error| format!("{dir}: {error}"))?;
    let files = write_etc(&root)?;
    copy_program(&root).map_err(|error| format!("The program cannot be copied to {dir}/bin: {error}"))?;
    Ok(format!("{files}\nStart the node: {}/bin/emqx start", root.display()))
}

/// Writes the missing files, and returns a line of report.
fn write_etc(root: &Path) -> Result<String, String> {
    let (mut written, mut kept) = (0, Vec::new());
    for (path, text) in shipped::FILES {
        let file = root.join(path);
        let failed = write_error(&file);
        if let Some(parent) = file.parent() {
            fs::create_dir_all(parent).map_err(failed)?;
        }
        if file.symlink_metadata().is_err() {
            platform::atomic_file::write_with_mode(&file, text.as_bytes(), 0o666).map_err(failed)?;
            written += 1;
        } else if fs::read(&file).map_err(failed)? != text.as_bytes() {
            kept.push(*path);
        }
    }
    let kept = if kept.is_empty() { String::new() } else { format!(" Kept those that differ: {}.", kept.join(", ")) };
    Ok(format!("Wrote {written} files to {}.{kept}", root.join("etc").display()))
}
