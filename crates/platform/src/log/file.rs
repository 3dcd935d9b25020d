//! A log file. With rotation it is a ring of files: `emqx.log.1`, `emqx.log.2` and so on, of which the oldest is overwritten.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A file that lines are appended to. Errors after the opening are ignored, because they could not be logged.
#[derive(Debug)]
pub(super) struct LogFile {
    base: PathBuf,
    rotation: Option<(u64, u32)>,
    number: u32,
    bytes: u64,
    out: BufWriter<File>,
}

impl LogFile {
    /// Opens the log file that was written last. `rotation` is the maximum file size in bytes and the number of files.
    pub(super) fn open(base: &Path, rotation: Option<(u64, u32)>) -> io::Result<Self> {
        let name_path = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", base.display()));
        let number = rotation.map_or(0, |(_, count)| newest_file_number(base, count));
        let opened = base.parent().map_or(Ok(()), super::make_dir);
        let out = match opened.and_then(|()| open_for_append(&numbered_path(base, number)).map_err(name_path)) {
            // A full disk must not prevent the start. Log to `/dev/null` for now; later lines try to open the file again.
            Err(error) if super::is_disk_full(&error) => open_for_append(Path::new("/dev/null"))?,
            opened => opened?,
        };
        let bytes = out.metadata().map_err(name_path)?.len();
        Ok(Self { base: base.to_owned(), rotation, number, bytes, out: BufWriter::new(out) })
    }

    pub(super) fn write(&mut self, line: &str) {
        if self.out.buffer().is_empty() {
            self.reopen_if_moved();
        }
        if let Some((size, count)) = self.rotation
            && self.bytes > 0
            && self.bytes + line.len() as u64 > size
        {
            self.rotate(count);
        }
        // Lines that a full disk refuses do not count: otherwise they would cause a rotation, which deletes an older file.
        if self.out.write_all(line.as_bytes()).is_ok() {
            self.bytes += line.len() as u64;
        }
    }

    pub(super) fn flush(&mut self) {
        let _ = self.out.flush();
    }

    /// Opens the file again if it was deleted, or moved by logrotate.
    fn reopen_if_moved(&mut self) {
        let which = |file: io::Result<fs::Metadata>| file.map(|file| (file.dev(), file.ino())).ok();
        if which(fs::metadata(numbered_path(&self.base, self.number))) != which(self.out.get_ref().metadata())
            && let Ok(again) = Self::open(&self.base, self.rotation)
        {
            *self = again;
        }
    }

    fn rotate(&mut self, count: u32) {
        let _ = self.out.flush();
        let next = self.number % count + 1;
        let path = numbered_path(&self.base, next);
        let made =
            OpenOptions::new().create(true).write(true).truncate(true).open(&path).and_then(|_| open_for_append(&path));
        // If the next file cannot be created, the log continues in the current file.
        if let Ok(file) = made {
            self.out = BufWriter::new(file);
            self.number = next;
        }
        self.bytes = 0;
    }
}

fn numbered_path(base: &Path, number: u32) -> PathBuf {
    if number == 0 {
        return base.to_owned();
    }
    let mut name = base.as_os_str().to_owned();
    name.push(format!(".{number}"));
    PathBuf::from(name)
}

fn open_for_append(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

/// Returns the number of the file that was written last, or 1 if there is none.
fn newest_file_number(base: &Path, count: u32) -> u32 {
    let written = |number: u32| fs::metadata(numbered_path(base, number)).and_then(|found| found.modified()).ok();
    let known = (1..=count).filter_map(|number| Some((written(number)?, number)));
    known.max().map_or(1, |(_, number)| number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_followed_by_the_next_one_and_the_oldest_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().join("deep/emqx.log");
        let mut log = LogFile::open(&base, Some((10, 3))).unwrap();
        for n in 0..7 {
            log.write(&format!("line {n}\n"));
        }
        log.flush();
        let read = |n: u32| fs::read_to_string(numbered_path(&base, n)).unwrap();
        assert_eq!((read(1), read(2), read(3)), ("line 6\n".into(), "line 4\n".into(), "line 5\n".into()));
        drop(log);
        let again = LogFile::open(&base, Some((10, 3))).unwrap();
        assert_eq!(again.bytes, 7);
    }

    #[test]
    fn a_full_disk_causes_no_rotation() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().join("emqx.log");
        std::os::unix::fs::symlink("/dev/full", numbered_path(&base, 1)).unwrap();
        let mut log = LogFile::open(&base, Some((20_000, 2))).unwrap();
        fs::write(numbered_path(&base, 2), "how it began").unwrap();
        for _ in 0..1_000 {
            log.write(&"x".repeat(100));
        }
        assert_eq!(fs::read_to_string(numbered_path(&base, 2)).unwrap(), "how it began");
    }

    #[test]
    fn a_file_that_was_moved_or_deleted_is_created_again() {
        for rotation in [None, Some((1_000, 3))] {
            let dir = tempfile::tempdir().unwrap();
            let base = dir.path().join("log/emqx.log");
            let mut log = LogFile::open(&base, rotation).unwrap();
            let mut say = |line: &str| {
                log.write(line);
                log.flush();
            };
            let path = numbered_path(&base, u32::from(rotation.is_some()));
            say("a\n");
            fs::rename(&path, dir.path().join("moved")).unwrap();
            say("b\n");
            say("c\n");
            assert_eq!(fs::read_to_string(&path).unwrap(), "b\nc\n");
            fs::remove_dir_all(dir.path().join("log")).unwrap();
            say("d\n");
            assert_eq!(fs::read_to_string(&path).unwrap(), "d\n");
            assert_eq!(fs::read_to_string(dir.path().join("moved")).unwrap(), "a\n");
        }
    }

    #[test]
    fn without_rotation_there_is_one_file() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().join("emqx.log");
        let mut log = LogFile::open(&base, None).unwrap();
        log.write("a\n");
        drop(log);
        let mut log = LogFile::open(&base, None).unwrap();
        log.write("b\n");
        log.flush();
        assert_eq!(fs::read_to_string(&base).unwrap(), "a\nb\n");
    }
}
