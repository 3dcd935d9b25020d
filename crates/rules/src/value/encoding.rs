//! A lossless binary encoding of values, for rule results that are buffered on disk.
//!
//! The first byte is the format version. Each value is a tag and its contents. Numbers are little-endian; lengths have 4
//! bytes.

use num_bigint::BigInt;

use super::{Value, number};
use crate::fault::DEPTH_MAX;

const FORMAT: u8 = 1;

impl<'a> Value<'a> {
    /// Appends the binary encoding of the value to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        write(self, out);
    }

    /// Decodes exactly one value that `encode` has written. Returns `None` for any other bytes.
    pub fn decode(bytes: &'a [u8]) -> Option<Value<'a>> {
        let mut reader = Reader(bytes.strip_prefix(&[FORMAT])?);
        // The result object adds one nesting level around its fields.
        reader.read_value(DEPTH_MAX + 1).filter(|_| reader.0.is_empty())
    }
}

fn write(value: &Value, out: &mut Vec<u8>) {
    let mut fixed = |tag: u8, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match value {
        Value::Missing => out.push(b'?'),
        Value::Null => out.push(b'n'),
        Value::Bool(it) => out.push(if *it { b't' } else { b'f' }),
        Value::Int(it) => fixed(b'i', &it.to_le_bytes()),
        Value::Float(it) => fixed(b'.', &it.to_le_bytes()),
        Value::Date(it) => fixed(b'd', &it.to_le_bytes()),
        Value::BigInt(it) => write_bytes(b"I", &it.to_signed_bytes_le(), out),
        Value::Text(text) => write_bytes(b"s", text, out),
        Value::Bits(bytes, unused) => write_bytes(&[b'b', *unused], bytes, out),
        Value::Array(items) => {
            fixed(b'[', &(items.len() as u32).to_le_bytes());
            items.iter().for_each(|item| write(item, out));
        }
        Value::Object(object) => {
            fixed(b'{', &(object.iter().len() as u32).to_le_bytes());
            for (key, value) in object.iter() {
                write_bytes(b"", key, out);
                write(value, out);
            }
        }
    }
}

fn write_bytes(tag: &[u8], bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(tag);
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn read_value(&mut self, depth: usize) -> Option<Value<'a>> {
        Some(match self.0.split_off_first()? {
            b'?' => Value::Missing,
            b'n' => Value::Null,
            b't' => Value::Bool(true),
            b'f' => Value::Bool(false),
            b'i' => Value::Int(i64::from_le_bytes(self.read_array()?)),
            b'.' => number::checked_float(f64::from_le_bytes(self.read_array()?)).ok()?,
            b'd' => Value::Date(i64::from_le_bytes(self.read_array()?)),
            b'I' => number::checked_integer(BigInt::from_signed_bytes_le(self.read_length_prefixed()?)).ok()?,
            b's' => self.read_length_prefixed()?.into(),
            b'b' => match (self.read_array()?, self.read_length_prefixed()?) {
                ([unused @ 1..8], bytes @ [_, ..]) => Value::Bits(bytes.into(), unused),
                _ => return None,
            },
            b'[' if depth > 0 => {
                Value::Array((0..self.read_length()?).map(|_| self.read_value(depth - 1)).collect::<Option<_>>()?)
            }
            b'{' if depth > 0 => {
                let members = (0..self.read_length()?)
                    .map(|_| Some((self.read_length_prefixed()?.into(), self.read_value(depth - 1)?)));
                Value::Object(members.collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }

    fn read_array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn read_length(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(self.read_array()?) as usize)
    }

    fn read_length_prefixed(&mut self) -> Option<&'a [u8]> {
        let length = self.read_length()?;
        self.0.split_off(..length)
    }
}
