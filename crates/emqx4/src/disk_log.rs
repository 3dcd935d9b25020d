//! Reader of disk_log files, which Mnesia uses for its tables (`.DCD`, `.DCL`) and its transactions (`.LOG`).
//!
//! A file begins with a magic number. Each entry has a size, a magic number, an MD5 of the size if it is large, and a term.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use config::erlang_term::Term;

use crate::external_term;

const FILE_MARK: [u8; 4] = [1, 2, 3, 4];
const ENTRY_MARK: [u8; 4] = *b"bWLA";
/// The entry marker of releases before OTP R16, whose entries have no MD5.
const OLD_ENTRY_MARK: [u8; 4] = [12, 33, 44, 55];
/// Entries of at least this size also contain the MD5 of their size field.
const SIZE_WITH_MD5: u64 = 65_528;
/// Maximum size of an entry: twice that of the largest MQTT message.
const ENTRY_BYTES_MAX: u64 = 512 << 20;

/// Calls `visit` with each term of the file, in order. Returns the number of bytes that could not be read: as Erlang does, it skips
/// damaged parts, such as the last entry of a node that was killed.
///
/// # Errors
/// The file cannot be read, or is not a disk_log.
pub fn read(path: &Path, visit: impl FnMut(Term)) -> io::Result<u64> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    read_from(BufReader::new(file), length, visit)
}

/// Reads a log of `left` bytes, as from a file. Returns the number of damaged bytes.
///
/// # Errors
/// The bytes cannot be read, or are not a disk_log.
pub fn read_from<R: Read>(mut file: R, mut left: u64, mut visit: impl FnMut(Term)) -> io::Result<u64> {
    let mut head = [0; 8];
    let read_head = |file: &mut R, head: &mut [u8], left: &mut u64| {
        *left = left.checked_sub(head.len() as u64).ok_or(io::ErrorKind::UnexpectedEof)?;
        file.read_exact(head)
    };
    if read_head(&mut file, &mut head, &mut left).is_err() || head[..4] != FILE_MARK {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it is not a log file of Erlang"));
    }
    let (mut bytes, mut damaged) = (Vec::new(), 0);
    // Number of bytes of `head` that must still be read. After a damaged entry the search advances by one byte.
    let mut missing = head.len();
    loop {
        if left < missing as u64 {
            return Ok(damaged + left + (head.len() - missing) as u64);
        }
        let from = head.len() - missing;
        read_head(&mut file, &mut head[from..], &mut left)?;
        let size = u64::from(u32::from_be_bytes([head[0], head[1], head[2], head[3]]));
        let md5_bytes = if size >= SIZE_WITH_MD5 && head[4..] == ENTRY_MARK { 16 } else { 0 };
        let is_entry = head[4..] == ENTRY_MARK || head[4..] == OLD_ENTRY_MARK;
        if !is_entry || size + md5_bytes > left || size > ENTRY_BYTES_MAX {
            damaged += 1;
            head.copy_within(1.., 0);
            missing = 1;
            continue;
        }
        missing = head.len();
        bytes.clear();
        let entry_bytes = size + md5_bytes;
        (&mut file).take(entry_bytes).read_to_end(&mut bytes)?;
        left -= entry_bytes;
        match bytes.get(md5_bytes as usize..).and_then(external_term::decode) {
            Some(term) => visit(term),
            None => damaged += head.len() as u64 + entry_bytes,
        }
    }
}
