//! Detects whether the journal is a copy, such as a restored backup. Copy tools do not preserve file creation times, so
//! `data/replica.stamp` stores its own creation time and that of the journal directory. The file is recreated as the journal
//! grows. The journal of a session group has such a file beside its own directory.
//!
//! A snapshot of the whole file system preserves creation times. Only other nodes can detect such a copy.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::UNIX_EPOCH;

/// Returns whether the journal was copied, for example from a backup. False if there is no stamp file, or the file system
/// has no creation times.
pub fn is_copy(journal: &Path) -> bool {
    let stamp = journal.with_extension("stamp");
    match (fs::read_to_string(&stamp), stamp_file_contents(&stamp, journal)) {
        // A power cut may leave an empty file.
        (Ok(written), Ok(actual)) => written.ends_with('\n') && written != actual,
        _ => false,
    }
}

pub fn renew_stamp_file(journal: &Path) -> io::Result<()> {
    let new = journal.with_extension("stamp.new");
    let mut file = File::create(&new)?;
    let written = stamp_file_contents(&new, journal).and_then(|text| file.write_all(text.as_bytes()));
    let stamp = journal.with_extension("stamp");
    // On failure remove the old stamp file too, because it would make the journal look like a copy at each start.
    written
        .and_then(|()| fs::rename(&new, &stamp))
        .inspect_err(|_| [new, stamp].iter().for_each(|file| drop(fs::remove_file(file))))
}

/// Writes a stamp that no journal matches, for a journal that is made from a copy.
pub fn mark_as_copy(journal: &Path) -> io::Result<()> {
    let mut file = File::create(journal.with_extension("stamp"))?;
    file.write_all(b"0 0\n")?;
    file.sync_all()
}

/// Removes the stamp file, for a journal directory that is replaced on purpose.
pub fn remove_stamp_file(journal: &Path) {
    let _ = fs::remove_file(journal.with_extension("stamp"));
}

fn stamp_file_contents(stamp: &Path, journal: &Path) -> io::Result<String> {
    let created = |path: &Path| -> io::Result<u128> {
        Ok(fs::metadata(path)?.created()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos())
    };
    Ok(format!("{} {}\n", created(stamp)?, created(journal)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of files have steps of some milliseconds.
    fn renew_later(journal: &Path) {
        let read = || fs::read_to_string(journal.with_extension("stamp")).ok();
        let before = read();
        while read() == before {
            renew_stamp_file(journal).unwrap();
        }
    }

    #[test]
    fn a_backup_is_recognised_however_it_is_put_back() {
        let data = tempfile::tempdir().unwrap();
        let journal = data.path().join("replica");
        let (stamp, beside) = (journal.with_extension("stamp"), data.path().join("beside"));
        fs::create_dir(&journal).unwrap();
        assert!(!is_copy(&journal), "no stamp");
        let as_rsync = |saved: &str| fs::write(&beside, saved).and_then(|()| fs::rename(&beside, &stamp));
        let in_place = |saved: &str| fs::write(&stamp, saved);
        for restore in [&as_rsync as &dyn Fn(&str) -> io::Result<()>, &in_place] {
            renew_later(&journal);
            let saved = fs::read_to_string(&stamp).unwrap();
            renew_later(&journal);
            assert!(!is_copy(&journal));
            restore(&saved).unwrap();
            assert!(is_copy(&journal));
        }
    }
}
