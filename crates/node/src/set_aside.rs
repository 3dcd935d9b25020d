//! The files in which a node keeps its records and retained messages when it changes its cluster (ADR 0147). Each is a series of
//! parts, which begin with their length in four bytes.

use std::io;
use std::path::Path;

use mqtt::Message;

use crate::RecordSnapshot;

/// Keys and values in turn. The name has the number of the format.
pub(crate) const SET_ASIDE_RECORDS: &str = "records1";
pub(crate) const SET_ASIDE_RETAINED: &str = "retained.messages";

pub(crate) fn put_part(out: &mut Vec<u8>, part: &[u8]) {
    out.extend_from_slice(&(part.len() as u32).to_be_bytes());
    out.extend_from_slice(part);
}

fn parts(mut bytes: &[u8]) -> io::Result<Vec<&[u8]>> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let next = bytes
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_be_bytes(*length) as usize));
        let part;
        (part, bytes) = next.ok_or(io::ErrorKind::UnexpectedEof)?;
        all.push(part);
    }
    Ok(all)
}

/// Reads a directory in `data/backup`. This blocks.
///
/// # Errors
/// A file is missing or damaged.
pub fn read(dir: &Path) -> io::Result<(RecordSnapshot, Vec<Message>)> {
    let [records, retained] = [SET_ASIDE_RECORDS, SET_ASIDE_RETAINED].map(|name| std::fs::read(dir.join(name)));
    let records = parts(&records?)?.as_chunks().0.iter().map(|[key, value]| ((*key).into(), (*value).into())).collect();
    let message = |bytes| Message::from_bytes(bytes).map_err(|_| io::ErrorKind::InvalidData.into());
    Ok((RecordSnapshot(records), parts(&retained?)?.into_iter().map(message).collect::<io::Result<_>>()?))
}
