//! A backup of the keyspace names. The storage engine names each keyspace's folder by a number, and keeps the names in one
//! small file. If that file were damaged, all keyspaces would be lost without this backup.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::files;

/// File in the folder of the store: one line per space, with its number and its name.
const FILE: &str = "spaces";

/// Returns the keyspace names by keyspace number, as far as the file is readable.
pub fn read(store: &Path) -> BTreeMap<u64, String> {
    let text = std::fs::read(store.join(FILE)).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.filter_map(|(number, name)| Some((number.parse().ok()?, name.to_owned()))).collect()
}

/// Saves the name of a space, unless it is already in the file.
pub fn save(store: &Path, number: u64, name: &str) -> io::Result<()> {
    let mut names = read(store);
    if names.insert(number, name.to_owned()).is_some_and(|before| before == name) {
        return Ok(());
    }
    let (path, new) = (store.join(FILE), store.join(FILE).with_extension("new"));
    let mut options = std::fs::OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    names.iter().try_for_each(|(number, name)| writeln!(file, "{number} {name}"))?;
    file.sync_all()?;
    std::fs::rename(&new, &path)?;
    files::sync_parent(&path)
}
