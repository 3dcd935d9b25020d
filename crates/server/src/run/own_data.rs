//! Tells whether a data directory has data of this broker. The empty files of a first start that has failed do not count.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use management::backup::restore::UNUSED;
pub(super) use management::backup::restore::has_data as has_own_data;

use crate::files::write_error;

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
