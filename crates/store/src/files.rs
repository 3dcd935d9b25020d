//! Reading files that may be damaged.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use xxhash_rust::xxh3::Xxh3;

/// Disks fail in pages of this size or smaller, in bytes.
const PAGE: u64 = 4096;

/// A file whose unreadable pages are read as zeros, so that the data around them remains readable.
pub struct LenientFile {
    file: File,
    at: u64,
}

impl LenientFile {
    pub fn open(path: &Path) -> io::Result<LenientFile> {
        Ok(LenientFile { file: File::open(path)?, at: 0 })
    }
}

impl Read for LenientFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = match self.file.read(into) {
            Err(error) if is_damage(&error) => {
                // Read page by page, because the page after a damaged one may be readable.
                let left = (PAGE - self.at % PAGE).min(into.len() as u64) as usize;
                let page = &mut into[..left];
                self.file.seek(SeekFrom::Start(self.at))?;
                match self.file.read(page) {
                    Err(error) if is_damage(&error) => {
                        page.fill(0);
                        self.file.seek(SeekFrom::Start(self.at + left as u64))?;
                        left
                    }
                    read => read?,
                }
            }
            read => read?,
        };
        self.at += read as u64;
        Ok(read)
    }
}

impl Seek for LenientFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.at = self.file.seek(to)?;
        Ok(self.at)
    }

    /// It saves a system call for each record of a journal.
    fn stream_position(&mut self) -> io::Result<u64> {
        Ok(self.at)
    }
}

/// Whether an error indicates that a file is damaged or missing, rather than that this process cannot or must not read
/// it.
pub fn is_damage(error: &io::Error) -> bool {
    // EIO and EUCLEAN (a damaged file system) have no `ErrorKind`.
    matches!(error.raw_os_error(), Some(5 | 117))
        || matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData)
}

/// Computes a file's checksum in the way that the storage engine does.
pub fn checksum(path: &Path) -> io::Result<u128> {
    let (mut file, mut hash) = (File::open(path)?, Xxh3::new());
    let mut piece = vec![0; 1 << 16];
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(hash.digest128()),
            read => hash.update(&piece[..read]),
        }
    }
}

/// Syncs the folder of a file, so that the file's name is on disk.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}
