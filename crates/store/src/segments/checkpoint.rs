//! The checkpoint of a journal, stored in two identical files. Each has records numbered from 1, and an end mark.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::catalog::{Catalog, create_new, remove};
use super::reader::record_at;
use super::record::{self, HEADER_BYTES};

pub const COPIES: [&str; 2] = ["checkpoint-a", "checkpoint-b"];
/// The files are synced after so many bytes. One large sync at their end would hold up the syncs of the journal.
const STEP_BYTES: usize = 4 << 20;

/// A checkpoint that is being written. Its files are deleted on drop unless it was committed.
pub struct NewCheckpoint {
    files: Vec<(PathBuf, File)>,
    pieces: u64,
    unsynced: usize,
}

impl NewCheckpoint {
    pub fn begin(catalog: &Catalog) -> io::Result<NewCheckpoint> {
        crate::create_private_folder(&catalog.dir)?;
        let paths = COPIES.map(|name| catalog.dir.join(format!("new-{name}")));
        let files = paths.into_iter().map(|path| create_new(&path).map(|file| (path, file)));
        Ok(NewCheckpoint { files: files.collect::<io::Result<_>>()?, pieces: 0, unsynced: 0 })
    }

    /// Appends a piece of the checkpoint to both files. `piece` must not be empty: an empty record is the end mark.
    pub fn add(&mut self, piece: &[u8]) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + piece.len());
        self.pieces += 1;
        record::encode(&mut bytes, 0, self.pieces, &[piece]);
        self.files.iter_mut().try_for_each(|(_, file)| file.write_all(&bytes))?;
        self.unsynced += bytes.len();
        if self.unsynced >= STEP_BYTES { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.files.iter().try_for_each(|(_, file)| file.sync_data())
    }

    pub fn commit(mut self, catalog: &Catalog) -> io::Result<()> {
        self.add(&[])?;
        self.sync()?;
        self.files.iter().zip(COPIES).try_for_each(|((path, _), name)| fs::rename(path, catalog.dir.join(name)))?;
        catalog.sync_directories()
    }
}

impl Drop for NewCheckpoint {
    fn drop(&mut self) {
        // Ignore errors: the next start removes any files that are left.
        self.files.iter().for_each(|(path, _)| drop(remove(path)));
    }
}

/// An iterator over the pieces of a checkpoint. It yields an error if the checkpoint is damaged.
pub struct CheckpointReader {
    file: File,
    offset: u64,
    count: u64,
}

impl Iterator for CheckpointReader {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<io::Result<Vec<u8>>> {
        let piece = record_at(&self.file, self.offset, self.count + 1);
        let piece = piece.and_then(|piece| piece.ok_or(ErrorKind::InvalidData.into()));
        if let Ok(piece) = &piece {
            piece.first()?;
            (self.offset, self.count) = (self.offset + (HEADER_BYTES + piece.len()) as u64, self.count + 1);
        }
        Some(piece)
    }
}

impl Catalog {
    /// Returns an intact copy of the checkpoint, and the number of damaged copies. It overwrites the other copy if that
    /// differs: a crash may have left one old and one new copy, and only one of them matches the records that follow.
    pub fn open_checkpoint(&self) -> io::Result<(Option<CheckpointReader>, usize)> {
        let paths = COPIES.map(|name| self.dir.join(name));
        let open = |path| File::open(path).map(|file| CheckpointReader { file, offset: 0, count: 0 });
        let digest = |path| open(path)?.try_fold(0, |sum, piece| Ok(xxh3_64_with_seed(&piece?, sum)));
        let digests: [Result<u64, ErrorKind>; 2] =
            paths.each_ref().map(|path| digest(path).map_err(|e: io::Error| e.kind()));
        let damaged = digests.iter().filter(|digest| digest.is_err_and(|kind| kind != ErrorKind::NotFound)).count();
        let Some(good) = digests.iter().position(Result::is_ok) else {
            let mut errors = digests.into_iter().filter_map(Result::err);
            let unreadable = errors.find(|kind| !matches!(kind, ErrorKind::NotFound | ErrorKind::InvalidData));
            return unreadable.map_or(Ok((None, damaged)), |kind| Err(kind.into()));
        };
        if digests[0] != digests[1] {
            let other = &paths[1 - good];
            remove(other)?;
            // Ignore errors: on a full disk there is only one copy until the next checkpoint.
            let _ = fs::copy(&paths[good], other).and_then(|_| File::open(other)?.sync_data());
        }
        Ok((Some(open(&paths[good])?), damaged))
    }
}
