//! The export files: in the subdirectory `backup` of the data directory and, as in EMQ X 4.0, in the data directory itself.

use std::fs::{self, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use emqx5::data::archive;
use platform::format::{local_time, unpadded_local_time};
use platform::log::rfc3339;

/// Maximum number of files in a list. The latest files are listed.
const FILES_MAX: usize = 1_000;

/// The temporary name of an export file while it is written. Lists do not show it.
const UNFINISHED: &str = ".unfinished";

/// The export files of this node.
#[derive(Debug, Clone)]
pub struct Exports {
    /// Temporary files go there too.
    pub data_dir: PathBuf,
    /// True if archives count as exports too.
    pub has_archives: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Export {
    pub name: String,
    /// In bytes.
    pub size: u64,
    /// Seconds since 1970.
    pub written_at: u64,
}

impl Exports {
    pub fn new(data_dir: PathBuf) -> Exports {
        Exports { data_dir, has_archives: false }
    }

    fn backup_dir(&self) -> PathBuf {
        self.data_dir.join("backup")
    }

    /// True if a file may have this name: it has the ending of an export, and leads to no other directory.
    pub fn is_valid_name(&self, name: &str) -> bool {
        (name.ends_with(".json") || (self.has_archives && name.ends_with(archive::ENDING)))
            && name.len() <= 200
            && !name.starts_with('.')
            && !name.contains(|c: char| c == '/' || c.is_control())
    }

    /// Returns the files, the oldest first.
    pub fn list(&self) -> Vec<Export> {
        let dirs = [self.backup_dir(), self.data_dir.clone()];
        let entries = dirs.iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
        let mut files: Vec<Export> = entries
            .filter_map(|entry| {
                let name = entry.file_name().into_string().ok().filter(|name| self.is_valid_name(name))?;
                let found = entry.metadata().ok().filter(fs::Metadata::is_file)?;
                let written_at = found.modified().ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs();
                Some(Export { name, size: found.len(), written_at })
            })
            .collect();
        files.sort_by(|a, b| (a.written_at, &a.name).cmp(&(b.written_at, &b.name)));
        files.split_off(files.len().saturating_sub(FILES_MAX))
    }

    /// Returns the path of the export file with this name. `None` also for a name that leads to another directory.
    pub fn find(&self, name: &str) -> Option<PathBuf> {
        let paths = [self.backup_dir(), self.data_dir.clone()].map(|dir| dir.join(name));
        paths.into_iter().find(|path| self.is_valid_name(name) && path.is_file())
    }

    /// Returns the directory with this name in which a join or a leave has set data aside.
    pub fn find_set_aside(&self, name: &str) -> Option<PathBuf> {
        name.parse::<u64>().ok().map(|_| self.backup_dir().join(name)).filter(|dir| dir.is_dir())
    }

    /// Atomically creates a file that only the node's user can read. `at` is its modification time, in seconds since 1970.
    /// Only one file may be created at a time.
    pub fn create(
        &self,
        name: &str,
        at: u64,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<Export> {
        let dir = self.backup_dir();
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let (unfinished, path) = (dir.join(UNFINISHED), dir.join(name));
        // A process that was killed may have left a temporary file.
        let _ = fs::remove_file(&unfinished);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        let mut out = BufWriter::with_capacity(64 << 10, platform::atomic_file::SteadyFile::new(file));
        let written = write(&mut out).and_then(|()| {
            out.flush()?;
            let file = &out.get_ref().file;
            file.set_modified(UNIX_EPOCH + Duration::from_secs(at))?;
            let size = file.metadata()?.len();
            platform::atomic_file::rename(&unfinished, &path)?;
            Ok(Export { name: name.to_owned(), size, written_at: at })
        });
        if written.is_err() {
            let _ = fs::remove_file(&unfinished);
        }
        written
    }

    /// Deletes a file. Returns false if there is none of that name.
    pub fn delete(&self, name: &str) -> io::Result<bool> {
        let Some(path) = self.find(name) else { return Ok(false) };
        fs::remove_file(path)?;
        Ok(true)
    }

    /// Returns the name and time of a new export, as in 4.4: `emqx-export-2020-3-24-18-31-21.json`. If a file with that name
    /// exists, the next free second is used.
    pub fn new_name(&self, now: u64) -> (String, u64) {
        let mut at = now;
        loop {
            let name = format!("emqx-export-{}.json", unpadded_local_time(at * 1_000).replace([' ', ':'], "-"));
            if self.find(&name).is_none() {
                return (name, at);
            }
            at += 1;
        }
    }

    /// Returns the scheduled backups, the oldest first. A file that was copied here or changed later is not included,
    /// because its modification time differs from the time in its name.
    pub fn backups(&self) -> Vec<Export> {
        let mut files = self.list();
        files.retain(|file| file.name == backup_name(file.written_at));
        files
    }
}

/// Returns the oldest backups, without which the others are at most `keep`, and fit into `room` bytes.
pub fn surplus(backups: Vec<Export>, keep: usize, room: u64) -> impl Iterator<Item = Export> {
    let (mut count, mut bytes) = (0, 0);
    backups.into_iter().rev().filter(move |backup| {
        (count, bytes) = (count + 1, bytes + backup.size);
        count > keep || bytes > room
    })
}

/// Returns the file name of an archive, such as `emqx-export-2020-03-24-18-31-21.007.tar.gz`. `at` is in milliseconds.
pub fn archive_name(at: u64) -> String {
    format!("emqx-export-{}.{:03}{}", local_time(at).replace([' ', ':'], "-"), at % 1_000, archive::ENDING)
}

/// Returns the file name of a scheduled backup, such as `emqx-backup-2020-03-24T18-31-21Z.json`.
pub fn backup_name(at: u64) -> String {
    let time = rfc3339(at * 1_000).replace(':', "-");
    format!("emqx-backup-{}Z.json", time.get(..19).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn put(exports: &Exports, name: &str, at: u64, text: &str) -> io::Result<Export> {
        exports.create(name, at, |out| out.write_all(text.as_bytes()))
    }

    #[test]
    fn files_are_written_whole_and_names_lead_nowhere_else() {
        let dir = tempfile::tempdir().unwrap();
        let exports = Exports::new(dir.path().join("data"));
        let (name, at) = exports.new_name(1_585_074_681);
        let made = put(&exports, &name, at, "{}").unwrap();
        assert_eq!(made, Export { name: name.clone(), size: 2, written_at: at });
        assert_eq!(exports.list(), [made]);
        let mode = fs::metadata(exports.find(&name).unwrap()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(exports.new_name(at).1, at + 1, "the second export of a second gets a name of its own");

        let failed = exports.create("half.json", 1, |out| {
            out.write_all(b"{")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert!(failed.is_err() && exports.find("half.json").is_none());
        assert_eq!(fs::read_dir(dir.path().join("data/backup")).unwrap().count(), 1, "nothing is left of it");

        fs::write(dir.path().join("secret.json"), "x").unwrap();
        for name in ["../../secret.json", "../secret.json", "/etc/passwd", ".json", "a\n.json", "", "."] {
            assert!(exports.find(name).is_none() && !exports.delete(name).unwrap(), "{name}");
        }
        assert!(exports.delete(&name).unwrap() && !exports.delete(&name).unwrap());
    }

    #[test]
    fn the_oldest_backups_go_for_their_number_or_their_size() {
        let all = || Vec::from_iter((1..=4).map(|written_at| Export { name: String::new(), size: 10, written_at }));
        let gone = |keep, room| Vec::from_iter(surplus(all(), keep, room).map(|old| old.written_at));
        assert_eq!([gone(4, 40), gone(3, 40), gone(4, 29)], [vec![], vec![1], vec![2, 1]]);
    }

    #[test]
    fn only_files_of_the_schedule_are_its_backups() {
        let dir = tempfile::tempdir().unwrap();
        let exports = Exports::new(dir.path().to_owned());
        let at = 1_585_074_681;
        assert_eq!(backup_name(at), "emqx-backup-2020-03-24T18-31-21Z.json");
        put(&exports, &backup_name(at + 5), at + 5, "later").unwrap();
        put(&exports, &backup_name(at), at, "earlier").unwrap();
        put(&exports, &backup_name(at + 9), at, "a copy from elsewhere").unwrap();
        put(&exports, "emqx-export-2020-3-24-18-31-21.json", at, "by hand").unwrap();
        let backups: Vec<_> = exports.backups().into_iter().map(|file| file.written_at).collect();
        assert_eq!(backups, [at, at + 5]);
    }
}
