//! Reader of dets files (`.DAT`), in which Mnesia keeps tables that are on disk only. Version 9 of the format, tables of type `set`.
//!
//! The header points to parts, parts point to segments, and segments to slots. A slot stores its objects consecutively.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use config::erlang_term::Term;

use crate::external_term;

const COOKIE: u32 = 0x00AB_CDEF;
const VERSION: u32 = 9;
const CLOSED: u32 = 1;
const ACTIVE: u32 = 0x1234_5678;
/// File offset of the top-level pointer table (the parts). The next constants are the number of pointers at each level.
const PARTS_AT: u64 = 312;
const PARTS: usize = 256;
const SEGMENTS: usize = 512;
const SLOTS: usize = 256;

/// Calls `visit` with each object of the table, in no order. Returns false if the file was not closed, so that the changes of the
/// last seconds may be missing.
///
/// # Errors
/// The file cannot be read or is damaged. Erlang repairs it when the old node starts.
pub fn read(path: &Path, mut visit: impl FnMut(Term)) -> io::Result<bool> {
    let file = File::open(path)?;
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "it is damaged");
    let words = |at: u64, count: usize| -> io::Result<Vec<u32>> {
        let mut bytes = vec![0; 4 * count];
        file.read_exact_at(&mut bytes, at)?;
        let (words, _) = bytes.as_chunks::<4>();
        Ok(words.iter().map(|word| u32::from_be_bytes(*word)).collect())
    };
    let head = words(0, 5)?;
    if head[1] != COOKIE || head[4] != VERSION {
        return Err(damaged());
    }
    // Read at most as many bytes as the file has. This detects a damaged file whose pointers form a cycle.
    let mut unread = file.metadata()?.len();
    let mut claim = |bytes: u64| {
        unread = unread.checked_sub(bytes).ok_or_else(damaged)?;
        Ok::<_, io::Error>(())
    };
    for part in words(PARTS_AT, PARTS)?.into_iter().filter(|at| *at != 0) {
        claim(4 * SEGMENTS as u64)?;
        for segment in words(part.into(), SEGMENTS)?.into_iter().filter(|at| *at != 0) {
            claim(8 * SLOTS as u64)?;
            let slots = words(segment.into(), 2 * SLOTS)?;
            for at in slots.iter().skip(1).step_by(2).map(|at| u64::from(*at)).filter(|at| *at != 0) {
                let [size, status] = words(at, 2)?[..] else { return Err(damaged()) };
                claim(u64::from(size))?;
                if status != ACTIVE {
                    return Err(damaged());
                }
                // The slot's size includes the 8 bytes of its size and status fields.
                let mut objects = vec![0; size.checked_sub(8).ok_or_else(damaged)? as usize];
                file.read_exact_at(&mut objects, at + 8)?;
                visit_slot_objects(&objects, &mut visit).ok_or_else(damaged)?;
            }
        }
    }
    Ok(head[2] == CLOSED)
}

/// Calls `visit` for each object in a slot. Each object's size includes the four bytes of the size field.
fn visit_slot_objects(mut bytes: &[u8], visit: &mut impl FnMut(Term)) -> Option<()> {
    while let Some((size, rest)) = bytes.split_first_chunk::<4>() {
        let (object, after) = rest.split_at_checked((u32::from_be_bytes(*size) as usize).checked_sub(4)?)?;
        visit(external_term::decode(object)?);
        bytes = after;
    }
    bytes.is_empty().then_some(())
}
