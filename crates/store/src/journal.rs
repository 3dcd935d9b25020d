//! The journal files of the engine: finds their intact batches and removes the damaged parts.
//!
//! The engine itself stops at the first damaged byte: it either refuses to open the store or truncates the journal
//! there. But after a power failure the end of a write can be on disk without its middle, and later writes can be
//! intact. The format is that of fjall 3: a batch is a start entry, its changes, and an end entry with a checksum over
//! the changes.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use xxhash_rust::xxh3::Xxh3;

use crate::files::{self, LenientFile};

const START: u8 = 1;
const CHANGE: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
/// The last bytes of each batch.
const TRAILER: [u8; 4] = *b"FJL\x03";
/// The value type of a change that sets a key. All other types remove it.
const VALUE: u8 = 0;
/// Minimum size of a batch in bytes.
const BATCH_BYTES_MIN: u64 = 35;
/// Maximum gap between the sequence numbers of two consecutive batches. The storage engine uses such numbers for flushes.
const SEQUENCE_SLACK: u64 = 1_000;

/// One change of a batch.
pub struct Change {
    /// The number of the keyspace that the change belongs to.
    pub space: u64,
    pub key: Vec<u8>,
    /// `None` if the key is removed.
    pub value: Option<Vec<u8>>,
}

/// A batch read from a journal file.
pub struct Batch {
    /// The sequence number. The engine numbers its batches in ascending order.
    pub sequence: u64,
    pub changes: Vec<Change>,
}

/// The result of reading at one position of a file.
enum ParsedBatch {
    Intact {
        batch: Batch,
        end: u64,
    },
    /// All entries are present, but the checksum is wrong.
    Corrupt {
        batch: Batch,
        end: u64,
    },
    /// No batch starts here. The bytes up to `up_to` looked like valid entries.
    NoBatch {
        up_to: u64,
    },
}

/// The intact and the damaged parts of a journal file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct JournalScan {
    pub intact: Vec<Range<u64>>,
    pub damaged: Vec<Range<u64>>,
    /// The keyspaces that the damaged batches changed; `None` if their numbers are unreadable.
    pub spaces: Option<Vec<u64>>,
    /// Whether the data ends within a batch.
    pub is_cut_off: bool,
}

/// Scans a journal file, and calls `visit` with each intact batch. On entry `sequence` is the number of the last intact
/// batch before this file; on return it is the number of the last intact batch in it.
pub fn scan(path: &Path, sequence: &mut Option<u64>, mut visit: impl FnMut(Batch)) -> io::Result<JournalScan> {
    let mut input = BufReader::with_capacity(1 << 16, LenientFile::open(path)?);
    let end_of_data = end_of_data(&mut input)?;
    let (mut scan, mut at) = (JournalScan { spaces: Some(Vec::new()), ..JournalScan::default() }, 0);
    while at < end_of_data {
        let end = match read_batch_at(&mut input, at)? {
            ParsedBatch::Intact { batch, end } => {
                *sequence = Some(batch.sequence);
                visit(batch);
                push_merged_range(&mut scan.intact, at..end);
                at = end;
                continue;
            }
            ParsedBatch::Corrupt { batch, end } => {
                if let Some(spaces) = &mut scan.spaces {
                    spaces.extend(batch.changes.iter().map(|change| change.space));
                }
                end
            }
            ParsedBatch::NoBatch { up_to } => {
                scan.spaces = None;
                scan.is_cut_off = up_to >= end_of_data;
                find_next_intact_batch(&mut input, at, end_of_data, *sequence)?
            }
        };
        push_merged_range(&mut scan.damaged, at..end);
        at = end;
    }
    Ok(scan)
}

/// Appends a range, merged with the previous one if they are adjacent.
pub fn push_merged_range(ranges: &mut Vec<Range<u64>>, next: Range<u64>) {
    match ranges.last_mut() {
        Some(last) if last.end == next.start => last.end = next.end,
        _ => ranges.push(next),
    }
}

/// The end of the data. A new journal file consists of 64 MiB of zeros that batches overwrite from the start. No batch
/// ends with a zero.
fn end_of_data(input: &mut BufReader<LenientFile>) -> io::Result<u64> {
    let mut end = input.seek(SeekFrom::End(0))?;
    let (mut piece, zeros) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    while end > 0 {
        let start = end.saturating_sub(piece.len() as u64);
        let piece = &mut piece[..(end - start) as usize];
        input.seek(SeekFrom::Start(start))?;
        input.read_exact(piece)?;
        if *piece != zeros[..piece.len()] {
            let last = piece.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

/// The position of the next intact batch after damage that begins at `damaged`, or the end of the data.
///
/// A client's payload may contain the bytes of a batch. If the real batch around it is damaged, this search would find the
/// forged batch. So the sequence number must be a plausible successor of the last one, which clients do not know.
fn find_next_intact_batch(
    input: &mut BufReader<LenientFile>,
    damaged: u64,
    end: u64,
    sequence: Option<u64>,
) -> io::Result<u64> {
    let can_follow = |at: u64, next: u64| {
        sequence.is_none_or(|last| next > last && next - last <= SEQUENCE_SLACK + (at - damaged) / BATCH_BYTES_MIN)
    };
    // Length of a start entry and the tag of the next entry.
    const HEAD: usize = 14;
    let (mut from, mut piece) = (damaged + 1, Vec::new());
    while from + BATCH_BYTES_MIN <= end {
        piece.clear();
        input.seek(SeekFrom::Start(from))?;
        input.by_ref().take((1 << 16).min(end - from)).read_to_end(&mut piece)?;
        for (offset, head) in piece.windows(HEAD).enumerate() {
            if head[0] != START || !matches!(head[HEAD - 1], CHANGE | CLEAR) {
                continue;
            }
            let at = from + offset as u64;
            if let ParsedBatch::Intact { batch, .. } = read_batch_at(input, at)?
                && can_follow(at, batch.sequence)
            {
                return Ok(at);
            }
        }
        from += (piece.len() + 1).saturating_sub(HEAD).max(1) as u64;
    }
    Ok(end)
}

/// Reads the batch that begins at that position.
fn read_batch_at(input: &mut BufReader<LenientFile>, at: u64) -> io::Result<ParsedBatch> {
    let here = input.stream_position()?;
    input.seek_relative(at.cast_signed() - here.cast_signed())?;
    match parse(input) {
        Ok(Some((batch, bytes, true))) => Ok(ParsedBatch::Intact { batch, end: at + bytes }),
        Ok(Some((batch, bytes, false))) => Ok(ParsedBatch::Corrupt { batch, end: at + bytes }),
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(ParsedBatch::NoBatch { up_to: input.stream_position()? }),
    }
}

/// Parses a batch. Returns it with its length and whether its checksum is correct; `None` if these are not the entries
/// of a batch.
fn parse(input: &mut impl Read) -> io::Result<Option<(Batch, u64, bool)>> {
    let [START] = read_array(input)? else { return Ok(None) };
    let count = u32::from_le_bytes(read_array(input)?);
    let sequence = u64::from_le_bytes(read_array(input)?);
    let (mut changes, mut bytes, mut hash) = (Vec::new(), 13, Xxh3::new());
    for _ in 0..count {
        let [tag] = read_array(input)?;
        hash.update(&[tag]);
        match tag {
            CHANGE => {
                let head: [u8; 20] = read_array(input)?;
                hash.update(&head);
                let [kind, compression, rest @ ..] = head;
                let (space, rest) = rest.split_at(8);
                let (key_len, value_len) = (u16::from_le_bytes([rest[0], rest[1]]), &rest[2..6]);
                // This store uses no compression, so the stored length and the uncompressed length of the value must be
                // equal.
                if compression != 0 || value_len != &rest[6..10] {
                    return Ok(None);
                }
                let value_len = value_len.iter().rev().fold(0, |len, byte| len << 8 | u64::from(*byte));
                let space = space.iter().rev().fold(0, |id, byte| id << 8 | u64::from(*byte));
                let (key, value) = (read_bytes(input, key_len.into())?, read_bytes(input, value_len)?);
                hash.update(&key);
                hash.update(&value);
                bytes += 21 + u64::from(key_len) + value_len;
                changes.push(Change { space, key, value: (kind == VALUE).then_some(value) });
            }
            // Skip an entry that clears a keyspace, because this store never writes such entries.
            CLEAR => {
                hash.update(&read_array::<8>(input)?);
                bytes += 9;
            }
            _ => return Ok(None),
        }
    }
    let [END] = read_array(input)? else { return Ok(None) };
    let checksum = u64::from_le_bytes(read_array(input)?);
    if read_array(input)? != TRAILER {
        return Ok(None);
    }
    Ok(Some((Batch { sequence, changes }, bytes + 13, hash.digest() == checksum)))
}

fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Reads `len` bytes. The length may be damaged, so memory is allocated only for the bytes that exist.
fn read_bytes(input: &mut impl Read, len: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(len).read_to_end(&mut bytes)? as u64 == len {
        Ok(bytes)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Removes the damaged parts from a file. A power failure leaves either the old or the new content.
pub fn remove_damage(path: &Path, scan: &JournalScan) -> io::Result<()> {
    // A damaged tail is truncated in place. That needs no free space, which a full disk does not have.
    if let [] | [Range { start: 0, .. }] = &scan.intact[..] {
        let file = OpenOptions::new().write(true).open(path)?;
        file.set_len(scan.intact.first().map_or(0, |intact| intact.end))?;
        return file.sync_all();
    }
    let new = path.with_extension("new");
    let mut options = OpenOptions::new();
    let mut output = options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    copy_parts(path, &scan.intact, &mut output)?;
    output.sync_all()?;
    std::fs::rename(&new, path)?;
    files::sync_parent(path)
}

/// Copies parts of a file, one after the other.
pub fn copy_parts(path: &Path, parts: &[Range<u64>], output: &mut File) -> io::Result<()> {
    let mut input = LenientFile::open(path)?;
    for part in parts {
        input.seek(SeekFrom::Start(part.start))?;
        io::copy(&mut input.by_ref().take(part.end - part.start), output)?;
    }
    output.flush()
}
