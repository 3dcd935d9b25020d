//! The files in which a node keeps its records and retained messages when it changes its cluster (decisions/cluster.md#discovery-and-joins). Each is
//! a series of parts, which begin with their length in four bytes.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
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

fn parts(path: &Path) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>> + use<>> {
    let mut file = BufReader::new(File::open(path)?);
    let next = |file: &mut BufReader<File>| {
        let (mut length, mut part) = ([0; 4], Vec::new());
        file.read_exact(&mut length)?;
        let length = u64::from(u32::from_be_bytes(length));
        let is_whole = file.take(length).read_to_end(&mut part)? as u64 == length;
        if is_whole { Ok(part) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    };
    Ok(std::iter::from_fn(move || (!file.fill_buf().is_ok_and(<[u8]>::is_empty)).then(|| next(&mut file))))
}

/// Reads the records of a directory in `data/backup`. One that `present` has too is shared with it, and has its value. This blocks.
///
/// # Errors
/// The file is missing or damaged.
pub fn read_records(dir: &Path, present: &RecordSnapshot) -> io::Result<RecordSnapshot> {
    let (mut parts, mut records) = (parts(&dir.join(SET_ASIDE_RECORDS))?, Vec::new());
    while let Some(key) = parts.next().transpose()? {
        let value = parts.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        let found = present.0.binary_search_by_key(&&*key, |(key, _)| key);
        records.push(found.map_or_else(|_| (key.into(), value.into()), |at| present.0[at].clone()));
    }
    Ok(RecordSnapshot(records))
}

/// Reads its retained messages one by one.
///
/// # Errors
/// The file is missing.
pub fn read_retained(dir: &Path) -> io::Result<impl Iterator<Item = io::Result<Message>> + use<>> {
    let message =
        |part: io::Result<Vec<u8>>| Message::from_bytes(&part?).map_err(|_| io::ErrorKind::InvalidData.into());
    Ok(parts(&dir.join(SET_ASIDE_RETAINED))?.map(message))
}
