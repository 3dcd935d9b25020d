//! Tells whether a data directory has data of this broker. The empty files of a first start that has failed do not count.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use crate::files::write_error;

/// A marker file that exists from the creation of the store until a node runs on the store, or an import fills it.
const UNUSED: &str = "store-unused";

pub(super) fn has_own_data(data_dir: &Path) -> bool {
    // The marker is ignored if there is a cluster state: a backup may have been restored after a failed first start.
    let is_unused = data_dir.join(UNUSED).exists() && !data_dir.join("cluster.state").exists();
    data_dir.join("store").exists() && !is_unused
}

/// Marks the store as unused if the directory has no data yet. Must be called before a start opens the store.
pub(super) fn mark_unused_if_new(data_dir: &Path) -> Result<(), String> {
    if has_own_data(data_dir) {
        return Ok(());
    }
    fs::write(data_dir.join(UNUSED), "").map_err(write_error(data_dir))
}

/// Removes the marker of an unused store, because the store may have data from now on.
pub(super) fn mark_as_used(data_dir: &Path) -> Result<(), String> {
    match fs::remove_file(data_dir.join(UNUSED)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(write_error(data_dir)(error)),
        _ => Ok(()),
    }
}
