//! A record: a checksum (8 bytes), a number (8), its length (4) and its bytes; numbers are big endian. The checksum covers the rest and
//! begins with the salt of the file, so that nobody can publish bytes that look like a record. One without bytes is an *end mark*.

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

/// The same without the bytes of the record, which have to follow.
pub(super) fn encode_header(out: &mut Vec<u8>, salt: u64, number: u64, record: &[impl AsRef<[u8]>]) {
    let (mut sum, pieces) = (Xxh3::with_seed(salt), record.iter().map(AsRef::as_ref));
    let length = pieces.clone().map(<[u8]>::len).sum::<usize>() as u32;
    let fields = [&number.to_be_bytes()[..], &length.to_be_bytes()].concat();
    sum.update(&fields);
    pieces.for_each(|piece| sum.update(piece));
    out.extend(sum.digest().to_be_bytes().into_iter().chain(fields));
}

/// The number and the length that a header claims.
pub(crate) fn header(bytes: &[u8]) -> Option<(u64, usize)> {
    let (number, rest) = bytes.get(8..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), u32::from_be_bytes(*rest.first_chunk()?) as usize))
}

/// The record at the beginning of `bytes`, if it is intact. The search behind damage must not compute a checksum at every byte, so
/// its number has to be plausible.
pub(crate) fn parse(bytes: &[u8], salt: u64, is_plausible: impl Fn(u64) -> bool) -> Option<(u64, &[u8])> {
    let (number, length) = header(bytes).filter(|header| *header != (0, 0) && is_plausible(header.0))?;
    let (sum, checked) = bytes.get(..HEADER_BYTES + length)?.split_first_chunk()?;
    (xxh3_64_with_seed(checked, salt) == u64::from_be_bytes(*sum))
        .then(|| (number, &checked[HEADER_BYTES - 8..]))
}

/// Calls `record` with each intact one in a part of a segment that begins at `start`. Returns the address behind the last one, and
/// whether something is unreadable or missing there.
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
