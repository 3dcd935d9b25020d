//! Reads journals of format 1: files named `SEQUENCE-SALT`, whose records have consecutive numbers.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::catalog::file_names;
use super::record::{HEADER_BYTES, parse};

pub fn exists(dir: &Path) -> io::Result<bool> {
    Ok(!list_segments(dir)?.is_empty())
}

/// Calls `record` with each intact record. Returns true if data is unreadable or missing after the last record.
pub fn read(dir: &Path, mut record: impl FnMut(u64, &[u8])) -> io::Result<bool> {
    let (mut end, mut is_torn) = (0, false);
    for (_, salt, path) in list_segments(dir)? {
        let bytes = fs::read(&path)?;
        let mut rest = &bytes[..];
        while let Some((byte, after)) = rest.split_first() {
            let near = end..end + if end == 0 { 1 << 48 } else { 1 << 24 };
            match parse(rest, salt, |number| near.contains(&number)) {
                Some((number, [])) => (rest, is_torn) = (&[], is_torn || number != end),
                Some((number, body)) => {
                    record(number, body);
                    (rest, end, is_torn) = (&rest[HEADER_BYTES + body.len()..], number + 1, false);
                }
                None => (rest, is_torn) = (after, is_torn || *byte != 0),
            }
        }
    }
    Ok(is_torn)
}

/// Sequence, salt and path of the files, in order.
fn list_segments(dir: &Path) -> io::Result<Vec<(u64, u64, PathBuf)>> {
    let segment = |name: String| {
        let (sequence, salt) = name.split_once('-')?;
        Some((sequence.parse().ok()?, u64::from_str_radix(salt, 16).ok()?, dir.join(&name)))
    };
    let mut all: Vec<_> = file_names(dir)?.into_iter().filter_map(segment).collect();
    all.sort();
    Ok(all)
}
