//! Puts the program into an installation.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Copies this program to `bin`. The copy replaces an older program by a rename, so that a running node keeps its program.
pub(super) fn copy_program(root: &Path) -> io::Result<()> {
    let program = std::env::current_exe()?;
    let (bin, to) = (root.join("bin"), root.join("bin/emqx"));
    fs::create_dir_all(&bin)?;
    if program != to {
        let new: PathBuf = bin.join(".emqx.new");
        fs::copy(program, &new)?;
        fs::set_permissions(&new, fs::Permissions::from_mode(0o755))?;
        platform::atomic_file::rename(&new, &to)?;
    }
    ["emqx_ctl", "flockmq"].iter().try_for_each(|name| match symlink("emqx", bin.join(name)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    })
}
