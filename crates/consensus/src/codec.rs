//! The encoding of frames, records and entries: that of `postcard`, whose wire format is stable. Fields have no names there. So the
//! order of fields and variants is part of the format, and new variants go to the end.

use std::iter::Peekable;

use bytes::Bytes;
use postcard::ser_flavors::Flavor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes that are written in one piece, and borrowed when they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Raw<'a>(pub &'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// Appends a value.
#[inline]
pub fn put(out: &mut Vec<u8>, value: &impl Serialize) {
    postcard::serialize_with_flavor(value, Appended(out)).expect("all lists have a known length");
}

struct Appended<'a>(&'a mut Vec<u8>);

impl Flavor for Appended<'_> {
    type Output = ();

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        match bytes {
            // Most numbers have one byte, which is not worth a call.
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

/// Reads the next value; `None` at the end, or if the bytes are malformed.
#[inline]
pub fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    *bytes = rest;
    Some(value)
}

/// Reads a field that was added at the end of a frame. A decoder without it ignores its bytes.
pub fn or_default<'a, D: Deserializer<'a>, T: Deserialize<'a> + Default>(from: D) -> Result<T, D::Error> {
    Ok(T::deserialize(from).unwrap_or_default())
}

/// Encodes a value behind the number of the format.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.push(crate::FORMAT);
    put(&mut bytes, value);
    bytes
}

/// The same in pieces. Where the value borrows one of `shared`, in their order, that becomes a piece and is not copied.
pub(crate) fn encode_sharing<'a>(
    value: &impl Serialize,
    shared: impl Iterator<Item = &'a Bytes>,
) -> Vec<Bytes> {
    let pieces = Pieces { done: Vec::new(), open: vec![crate::FORMAT], shared: shared.peekable() };
    postcard::serialize_with_flavor(value, pieces).expect("all lists have a known length")
}

struct Pieces<I: Iterator> {
    done: Vec<Bytes>,
    open: Vec<u8>,
    shared: Peekable<I>,
}

impl<'a, I: Iterator<Item = &'a Bytes>> Flavor for Pieces<I> {
    type Output = Vec<Bytes>;

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        match self.shared.next_if(|next| std::ptr::eq(&next[..], bytes)) {
            Some(piece) => self.done.extend([std::mem::take(&mut self.open).into(), piece.clone()]),
            None => self.open.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(mut self) -> postcard::Result<Vec<Bytes>> {
        self.done.push(self.open.into());
        Ok(self.done)
    }
}

/// The inverse of [`encode`].
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    take(&mut bytes.strip_prefix(&[crate::FORMAT])?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_have_the_same_bytes_and_copy_none_that_are_shared() {
        let shared = [Bytes::from(vec![1; 300]), Bytes::from(vec![2])];
        let value = (7u64 << 40, [Raw(&shared[0]), Raw(&[2]), Raw(&shared[1])], true);
        let pieces = encode_sharing(&value, shared.iter());
        assert_eq!(pieces.concat(), encode(&value));
        assert_eq!([pieces[1].as_ptr(), pieces[3].as_ptr()], shared.each_ref().map(|bytes| bytes.as_ptr()));
    }
}
