//! Checks a database chunk by chunk before it is loaded, so that the refusal of a large file needs little memory.

use std::io::{self, ErrorKind, Read};

use mqtt::codec::Reader;

use super::{Contents, MAGIC, SETTINGS, STRUCTS_SINCE, damaged, truncated};

const BYTES_MAX: u64 = 2 << 30;
/// Maximum size of a file without reliable chunk lengths: one of Mosquitto 1.5 or earlier, or of an unknown format.
const UNFRAMED_BYTES_MAX: u64 = 64 << 20;
const CHUNKS_MAX: usize = 10_000_000;
/// The largest packet of MQTT, with room for the names of its publisher.
const CHUNK_BYTES_MAX: usize = 257 << 20;

/// Reads a file of `size` bytes. A small file of another format passes, and is left to [`Contents::read`].
///
/// # Errors
/// The cause, as a sentence for the operator.
pub fn check(mut file: impl Read, size: u64) -> Result<(), String> {
    if size > BYTES_MAX {
        return Err("the database is larger than 2 GB".to_owned());
    }
    let mut magic = [0; MAGIC.len()];
    let header = file.read_exact(&mut magic).and_then(|()| read_pair(&mut file));
    let version = match header {
        Ok((_checksum, version @ STRUCTS_SINCE..=6)) if magic[..] == *MAGIC => version,
        _ if size <= UNFRAMED_BYTES_MAX => return Ok(()),
        _ => return Err("the file is larger than 64 MB, and is no database of Mosquitto 1.6 to 2.1".to_owned()),
    };
    let (size, mut at, mut chunk) = (size as usize, MAGIC.len() + 8, Vec::new());
    let unreadable = |error: io::Error| match error.kind() {
        ErrorKind::UnexpectedEof => truncated(size),
        _ => format!("the database cannot be read: {error}"),
    };
    for number in 0..CHUNKS_MAX {
        let (kind, length) = read_pair(&mut file).map_err(unreadable)?;
        if (number == 0) != (kind == SETTINGS) || length as usize > CHUNK_BYTES_MAX {
            return Err(damaged(at));
        }
        let end = Some(at + 8 + length as usize).filter(|end| *end <= size).ok_or_else(|| truncated(size))?;
        chunk.resize(length as usize, 0);
        file.read_exact(&mut chunk).map_err(unreadable)?;
        Contents::default().add_chunk(version, kind, Reader::new(&chunk)).map_err(|_| damaged(at))?;
        if end == size {
            return Ok(());
        }
        at = end;
    }
    Err("the database has more than 10,000,000 records".to_owned())
}

fn read_pair(file: &mut impl Read) -> io::Result<(u32, u32)> {
    let mut bytes = [[0u8; 4]; 2];
    file.read_exact(bytes.as_flattened_mut())?;
    Ok((u32::from_be_bytes(bytes[0]), u32::from_be_bytes(bytes[1])))
}
