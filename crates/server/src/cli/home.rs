//! Finds a node's directory from the path of its program. A copy of an installation is therefore a separate node.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Returns the directory with `etc`, `data` and `log` of this program's node:
///
/// - `ROOT/bin/emqx` belongs to the installation in ROOT.
/// - A program outside a `bin` directory has these directories beside itself.
/// - A program in a `bin` directory without an installation, such as `~/.cargo/bin`, uses `emqx` in the user's data directory.
pub(super) fn node_dir_for_program(program: &Path) -> PathBuf {
    let beside = program.parent().unwrap_or(Path::new("/"));
    let above = beside.parent().unwrap_or(Path::new("/"));
    match beside.file_name() {
        Some(name) if name != "bin" => beside.to_owned(),
        _ if is_installation(above) => above.to_owned(),
        _ => user_data_dir().unwrap_or_else(|| above.to_owned()),
    }
}

/// Like [`node_dir_for_program`], but a program outside an installation always uses the user's data directory.
pub(super) fn node_dir_for_flockmq(program: &Path) -> PathBuf {
    let dir = node_dir_for_program(program);
    if is_installation(&dir) { dir } else { user_data_dir().unwrap_or(dir) }
}

/// Returns whether a directory is an installation. One that has lost its configuration file counts too, because the program
/// would otherwise start with a different directory.
fn is_installation(dir: &Path) -> bool {
    let has = |path| dir.join(path).exists();
    has("etc/emqx.conf") || has("data/lock") || (has("etc") && has("data"))
}

fn user_data_dir() -> Option<PathBuf> {
    let data = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let data = data.or_else(|| Some(std::env::home_dir()?.join(".local/share")))?;
    Some(data.join("emqx"))
}

/// Creates the directory of a node. The data directory of its user is private, as the XDG specification demands.
pub(super) fn create_node_dir(root: &Path) -> io::Result<()> {
    if let Some(parent) = root.parent().filter(|_| user_data_dir().as_deref() == Some(root)) {
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    std::fs::create_dir_all(root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_program_finds_its_installation_or_its_own_directory() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        assert_eq!(node_dir_for_program(&dir.join("alone/emqx")), dir.join("alone"));
        for file in ["conf/etc/emqx.conf", "lock/data/lock", "empty/etc/x", "empty/data/x"] {
            fs::create_dir_all(dir.join(file).parent().unwrap()).unwrap();
            fs::write(dir.join(file), "").unwrap();
        }
        for root in ["conf", "lock", "empty"] {
            assert_eq!(node_dir_for_program(&dir.join(root).join("bin/emqx")), dir.join(root));
        }
        assert!(node_dir_for_program(&dir.join("usr/bin/emqx")).ends_with("emqx"), "it has a directory of the user");
        assert_ne!(node_dir_for_program(&dir.join("usr/bin/emqx")), dir.join("usr"));
    }
}
