//! The record format: checksum (8 bytes), number (8), length (4) and body, all big endian. The checksum covers the rest and
//! is seeded with the file's salt, so that no client can publish bytes that look like a record. A record with an empty body
//! is an *end mark*.

use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

pub const HEADER_BYTES: usize = 20;

pub(crate) fn encode(out: &mut Vec<u8>, salt: u64, number: u64, record: &[impl AsRef<[u8]>]) {
    let (at, pieces) = (out.len(), record.iter().map(AsRef::as_ref));
    let length = pieces.clone().map(<[u8]>::len).sum::<usize>() as u32;
    for part in [&[0; 8][..], &number.to_be_bytes(), &length.to_be_bytes()].into_iter().chain(pieces) {
        out.extend_from_slice(part);
    }
    let (sum, rest) = out[at..].split_at_mut(8);
    sum.copy_from_slice(&xxh3_64_with_seed(rest, salt).to_be_bytes());
}

/// Encodes only the header of a record. The caller must write the record's body after it.
pub(super) fn encode_header(out: &mut Vec<u8>, salt: u64, number: u64, record: &[impl AsRef<[u8]>]) {
    let (mut sum, pieces) = (Xxh3::with_seed(salt), record.iter().map(AsRef::as_ref));
    let length = pieces.clone().map(<[u8]>::len).sum::<usize>() as u32;
    let fields = [&number.to_be_bytes()[..], &length.to_be_bytes()].concat();
    sum.update(&fields);
    pieces.for_each(|piece| sum.update(piece));
    out.extend(sum.digest().to_be_bytes().into_iter().chain(fields));
}

/// Returns the record number and the body length from a header, without verifying the checksum.
pub(crate) fn parse_header(bytes: &[u8]) -> Option<(u64, usize)> {
    let (number, rest) = bytes.get(8..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), u32::from_be_bytes(*rest.first_chunk()?) as usize))
}

/// Parses the record at the start of `bytes`, if it is intact. `is_plausible` checks the record number first, so that a
/// search after a damaged part does not compute a checksum at every byte.
pub(crate) fn parse(bytes: &[u8], salt: u64, is_plausible: impl Fn(u64) -> bool) -> Option<(u64, &[u8])> {
    let (number, length) = parse_header(bytes).filter(|header| *header != (0, 0) && is_plausible(header.0))?;
    let (sum, checked) = bytes.get(..HEADER_BYTES + length)?.split_first_chunk()?;
    (xxh3_64_with_seed(checked, salt) == u64::from_be_bytes(*sum)).then(|| (number, &checked[HEADER_BYTES - 8..]))
}

/// Calls `record` with each intact record in `bytes`, a part of a segment that begins at address `start`. Returns the
/// address after the last record, and whether data is unreadable or missing there.
pub(super) fn scan(bytes: &[u8], start: u64, salt: u64, mut record: impl FnMut(u64, &[u8])) -> (u64, bool) {
    let (mut at, mut end, mut is_torn) = (0, start, false);
    while at < bytes.len() {
        match parse(&bytes[at..], salt, |number| number == start + at as u64) {
            Some((address, [])) => return (end, address != end),
            Some((address, body)) => {
                record(address, body);
                at += HEADER_BYTES + body.len();
                (end, is_torn) = (start + at as u64, false);
            }
            None => (at, is_torn) = (at + 1, is_torn || bytes[at] != 0),
        }
    }
    (end, is_torn)
}
