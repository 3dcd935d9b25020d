//! Temporary files, for content that may not fit into memory.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};

/// A temporary file leaves this much of its disk to the node, in bytes.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// The size of the pieces in which files are read and written, in bytes.
pub const CHUNK_BYTES: usize = 1 << 20;

/// Content that can be read more than once: a file, or bytes in memory.
pub type Source = Box<dyn ReadAgain>;

pub trait ReadAgain: Read + Seek + Send + Sync {}

impl<T: Read + Seek + Send + Sync> ReadAgain for T {}

/// A temporary file that is being written. It has no name, so nothing is left of it after a crash.
pub struct Spool {
    file: BufWriter<File>,
    dir: PathBuf,
    /// The bytes since the last look at the free space.
    unchecked: usize,
}

impl Spool {
    pub fn new(dir: &Path) -> io::Result<Spool> {
        Ok(Spool { file: BufWriter::new(tempfile::tempfile_in(dir)?), dir: dir.to_owned(), unchecked: 0 })
    }

    /// Returns a temporary file with the bytes that `write` writes.
    pub fn fill(dir: &Path, write: impl FnOnce(&mut Spool) -> io::Result<()>) -> io::Result<Source> {
        let mut spool = Spool::new(dir)?;
        write(&mut spool)?;
        Ok(Box::new(spool.finish()?))
    }

    /// Returns the file, to be read from its start.
    pub fn finish(self) -> io::Result<File> {
        let mut file = self.file.into_inner()?;
        file.rewind().map(|()| file)
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.unchecked += bytes.len();
        if self.unchecked >= CHUNK_BYTES {
            self.unchecked = 0;
            if platform::host::disk_space(&self.dir).is_some_and(|(free, _)| free < FREE_BYTES_MIN) {
                let why = format!("{} has no space for a temporary file", self.dir.display());
                return Err(io::Error::new(io::ErrorKind::StorageFull, why));
            }
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Returns the next `count` bytes, or fewer at the end.
pub fn read_up_to(source: &mut dyn Read, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(count);
    source.take(count as u64).read_to_end(&mut bytes).map(|_| bytes)
}

/// Returns the first bytes of a source, and leaves it at its start.
pub fn first_bytes(source: &mut Source, count: usize) -> io::Result<Vec<u8>> {
    source.rewind()?;
    let bytes = read_up_to(source, count)?;
    source.rewind().map(|()| bytes)
}
