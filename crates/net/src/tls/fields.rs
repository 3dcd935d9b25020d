//! Numbers and vectors in the messages of TLS and DTLS (RFC 8446 §3).

/// Reads a big-endian number of `length` bytes, and advances `bytes`.
pub(crate) fn take_uint(bytes: &mut &[u8], length: usize) -> Option<u64> {
    Some(bytes.split_off(..length)?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

/// Reads a length-prefixed field (a TLS vector), and advances `bytes`.
pub(crate) fn take_length_prefixed<'a>(bytes: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let length = take_uint(bytes, length_bytes)? as usize;
    bytes.split_off(..length)
}
