//! Encoding of control messages: fields with a number and a length. A reader skips unknown numbers, so later versions
//! may add fields.

/// Appends a field: number (one byte), length (u32, big endian), content.
pub(crate) fn put(out: &mut Vec<u8>, number: u8, content: &[u8]) {
    out.push(number);
    out.extend_from_slice(&u32::try_from(content.len()).unwrap_or(u32::MAX).to_be_bytes());
    out.extend_from_slice(content);
}

/// Appends a field that holds a u64.
pub(crate) fn put_u64(out: &mut Vec<u8>, number: u8, value: u64) {
    put(out, number, &value.to_be_bytes());
}

/// Appends a field whose content is written by `write`.
pub(crate) fn put_with(out: &mut Vec<u8>, number: u8, write: impl FnOnce(&mut Vec<u8>)) {
    out.push(number);
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    write(out);
    let length = u32::try_from(out.len() - at - 4).unwrap_or(u32::MAX);
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends bytes with their length as a varint in front.
pub(crate) fn put_bytes(out: &mut Vec<u8>, content: &[u8]) {
    put_varint(out, content.len() as u64);
    out.extend_from_slice(content);
}

/// Appends a varint: seven bits per byte, low bits first.
pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value as u8 & 0x7F) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Reads big-endian numbers, byte strings and fields. Malformed input yields `None`.
#[derive(Debug, Clone, Copy)]
pub struct ByteReader<'a>(pub &'a [u8]);

impl<'a> ByteReader<'a> {
    #[inline]
    pub fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (head, tail) = self.0.split_at_checked(length)?;
        self.0 = tail;
        Some(head)
    }

    #[inline]
    pub fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|b| b[0])
    }

    #[inline]
    pub fn u16(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    #[inline]
    pub fn u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    #[inline]
    pub fn u64(&mut self) -> Option<u64> {
        Some(u64::from_be_bytes(self.take(8)?.try_into().ok()?))
    }

    /// Reads bytes with a four-byte length in front.
    #[inline]
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    /// Reads a text with a two-byte length in front.
    #[inline]
    pub fn text(&mut self) -> Option<&'a str> {
        let length = self.u16()?;
        str::from_utf8(self.take(length.into())?).ok()
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7F) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    /// Reads the bytes that [`put_bytes`] has written.
    pub(crate) fn varint_bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.varint()?).ok()?;
        self.take(length)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next field; `None` at the end and at a truncated field.
    pub(crate) fn field(&mut self) -> Option<(u8, &'a [u8])> {
        Some((self.byte()?, self.bytes()?))
    }
}

/// The fields of a message, up to its end or to a truncated field.
pub(crate) fn fields(message: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    let mut reader = ByteReader(message);
    std::iter::from_fn(move || reader.field())
}

/// The content of a field as a u64.
pub(crate) fn as_u64(content: &[u8]) -> Option<u64> {
    content.try_into().ok().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_fields_are_decoded_and_truncated_ones_are_rejected() {
        let mut out = Vec::new();
        put(&mut out, 1, b"abc");
        put_u64(&mut out, 2, 7);
        put_with(&mut out, 3, |out| put_bytes(out, &[5; 300]));
        let mut reader = ByteReader(&out);
        assert_eq!(reader.field(), Some((1, b"abc".as_slice())));
        assert_eq!(reader.field().and_then(|(_, c)| as_u64(c)), Some(7));
        let (number, content) = reader.field().expect("a field");
        assert_eq!((number, ByteReader(content).varint_bytes()), (3, Some([5u8; 300].as_slice())));
        assert!(reader.is_empty());
        for cut in 1..out.len() {
            let mut reader = ByteReader(&out[..cut]);
            while reader.field().is_some() {}
        }
        assert_eq!(ByteReader(&[0xFF; 12]).varint(), None);
    }
}
