//! Record format 1: a record or a dead letter in the Raft log, and a dead letter on disk. Numbers are big endian.
//!
//! ```text
//! 1 · key (8) · length of the data (4) · length of the fallback (4) · data · fallback · of a dead letter: time (8) · error
//! ```

use mqtt::Epoch;

use crate::dead_letters::DeadLetter;
use crate::record::Record;

const FORMAT: u8 = 1;
/// Maximum number of characters of an error text that are stored.
const ERROR_MAX: usize = 1_000;

/// Encodes the header that precedes a record's data.
pub fn encode_header(key: u64, data: &[u8], fallback: &[u8]) -> [u8; 17] {
    let mut head = [FORMAT; 17];
    head[1..9].copy_from_slice(&key.to_be_bytes());
    head[9..].copy_from_slice([data, fallback].map(|part| (part.len() as u32).to_be_bytes()).as_flattened());
    head
}

/// Encodes a record with the time and the cause of its rejection.
pub fn encode_dead_letter(Record { key, data, fallback, .. }: &Record, time: Epoch, error: &str) -> Vec<u8> {
    let error: String = error.chars().take(ERROR_MAX).collect();
    [&encode_header(*key, data, fallback)[..], data, fallback, &time.0.to_be_bytes(), error.as_bytes()].concat()
}

/// Decodes a record. It also accepts a dead letter that is being resent, whose time to live then starts again.
pub fn decode(created: Epoch, now: Epoch, bytes: &[u8]) -> Option<Record> {
    decode_with_rest(created, bytes)
        .map(|(record, rest)| if rest.is_empty() { record } else { Record { created: now, ..record } })
}

/// Decodes a dead letter; `None` if the bytes are not a dead letter.
pub fn decode_dead_letter(id: u64, created: Epoch, bytes: &[u8]) -> Option<DeadLetter> {
    let (record, rest) = decode_with_rest(created, bytes)?;
    let (time, error) = rest.split_first_chunk()?;
    Some(DeadLetter {
        id,
        time: Epoch(u64::from_be_bytes(*time)),
        error: String::from_utf8_lossy(error).into(),
        record,
    })
}

/// The order key of a record or a dead letter.
pub(crate) fn decode_order_key(bytes: &[u8]) -> Option<u64> {
    bytes.strip_prefix(&[FORMAT])?.first_chunk().copied().map(u64::from_be_bytes)
}

fn decode_with_rest(created: Epoch, bytes: &[u8]) -> Option<(Record, &[u8])> {
    let (key, rest) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk()?;
    let [data, fallback] = rest.as_chunks().0.first_chunk::<2>()?.map(|length| u32::from_be_bytes(length) as usize);
    let (data, rest) = rest[8..].split_at_checked(data)?;
    let (fallback, rest) = rest.split_at_checked(fallback)?;
    Some((Record { key: u64::from_be_bytes(*key), created, data: data.into(), fallback: fallback.into() }, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_format_1_stay_the_same() {
        let bytes = b"\x01\0\0\0\0\0\0\0\x07\0\0\0\x03\0\0\0\x01rowf\0\0\0\0\0\0\0\x09why";
        let record = Record { fallback: b"f"[..].into(), ..Record::new(7, Epoch(5), b"row") };
        assert_eq!(encode_dead_letter(&record, Epoch(9), "why"), bytes);
        assert!(
            (0..bytes.len())
                .all(|end| decode(Epoch(5), Epoch(5), &bytes[..end]) == (end >= 21).then(|| record.clone()))
        );
        assert_eq!(
            decode_dead_letter(1, Epoch(5), bytes),
            Some(DeadLetter { id: 1, time: Epoch(9), error: "why".into(), record })
        );
    }
}
