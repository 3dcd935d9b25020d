//! The encoding of frames, records and entries: that of `postcard`, whose wire format is stable. Fields have no names there. So the
//! order of fields and variants is part of the format, and new variants go to the end.

use bytes::Bytes;
use std::convert::Infallible;

use postcard::ser_flavors::Flavor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes that are written in one piece, and borrowed when they are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Raw<'a>(pub &'a [u8]);

impl Raw<'_> {
    /// Converts a slice of `frame` into owned bytes. They share the buffer of `frame` if they are nearly all of it.
    pub(crate) fn into_owned(self, frame: &Bytes) -> Bytes {
        let is_most = frame.len() - self.0.len() <= frame.len() / 16;
        if is_most { frame.slice_ref(self.0) } else { Bytes::copy_from_slice(self.0) }
    }
}

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// Appends a value.
#[inline]
pub fn put(out: &mut Vec<u8>, value: &impl Serialize) {
    postcard::serialize_with_flavor(value, VecAppender(out)).expect("all lists have a known length");
}

struct VecAppender<'a>(&'a mut Vec<u8>);

impl Flavor for VecAppender<'_> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        match bytes {
            // Most numbers are encoded in one byte, which is not worth a call of `extend_from_slice`.
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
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

/// Deserializes a field that a later version added at the end of a frame, or its default if the field is missing.
pub fn or_default<'a, D: Deserializer<'a>, T: Deserialize<'a> + Default>(from: D) -> Result<T, D::Error> {
    Ok(T::deserialize(from).unwrap_or_default())
}

/// Encodes a value, with the format version as the first byte.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.push(crate::FORMAT);
    put(&mut bytes, value);
    bytes
}

/// The inverse of [`encode`].
pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    take(&mut bytes.strip_prefix(&[crate::FORMAT])?)
}
