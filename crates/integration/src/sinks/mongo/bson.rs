//! Writes the values of rules as BSON, straight into the data of a record. A function for a value returns the byte of its type.

use rules::{Object, Value};

/// Limits of MongoDB.
pub(super) const DEPTH_MAX: usize = 100;
const BYTES_MAX: usize = 16 << 20;

const DOUBLE: u8 = 0x01;
const STRING: u8 = 0x02;
const DOCUMENT: u8 = 0x03;
const ARRAY: u8 = 0x04;
const BINARY: u8 = 0x05;
pub(super) const OBJECT_ID: u8 = 0x07;
const BOOLEAN: u8 = 0x08;
const DATE: u8 = 0x09;
const NULL: u8 = 0x0A;
const INT32: u8 = 0x10;
const INT64: u8 = 0x12;

pub(super) type Written = Result<u8, String>;

/// `depth`: the levels that it may still have.
pub(super) fn value(value: &Value<'_>, depth: usize, out: &mut Vec<u8>) -> Written {
    match value {
        Value::Null => Ok(NULL),
        Value::Bool(it) => fixed(BOOLEAN, &[u8::from(*it)], out),
        Value::Int(it) => match i32::try_from(*it) {
            Ok(small) => fixed(INT32, &small.to_le_bytes(), out),
            Err(_) => fixed(INT64, &it.to_le_bytes(), out),
        },
        Value::Float(it) => fixed(DOUBLE, &it.to_le_bytes(), out),
        Value::Date(it) => fixed(DATE, &it.to_le_bytes(), out),
        Value::Array(items) => array(items, depth, out, self::value),
        Value::Object(object) => document(depth, out, |depth, out| members(object, depth, out)),
        Value::Missing | Value::BigInt(_) | Value::Text(_) | Value::Bits(..) => text(out, |out| {
            out.extend_from_slice(&value.to_text());
            Ok(())
        }),
    }
}

pub(super) fn fixed(kind: u8, bytes: &[u8], out: &mut Vec<u8>) -> Written {
    out.extend_from_slice(bytes);
    Ok(kind)
}

/// Makes a string of the bytes that `write` appends, or binary data if they are not UTF-8.
pub(super) fn text(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<(), String>) -> Written {
    out.extend([0; 4]);
    let start = out.len();
    write(out)?;
    let length = out.len() - start;
    // The zero ends a string, and is the subtype of binary data.
    let (kind, zero_at, length) = if str::from_utf8(&out[start..]).is_ok() {
        (STRING, out.len(), length + 1)
    } else {
        (BINARY, start, length)
    };
    out.insert(zero_at, 0);
    set_length(&mut out[start - 4..], length).map(|()| kind)
}

pub(super) fn document(
    depth: usize,
    out: &mut Vec<u8>,
    elements: impl FnOnce(usize, &mut Vec<u8>) -> Result<(), String>,
) -> Written {
    let start = out.len();
    out.extend([0; 4]);
    elements(
        depth.checked_sub(1).ok_or_else(|| format!("the document has more than {DEPTH_MAX} levels"))?,
        out,
    )?;
    out.push(0);
    let length = out.len() - start;
    set_length(&mut out[start..], length).map(|()| DOCUMENT)
}

pub(super) fn array<T>(
    items: &[T],
    depth: usize,
    out: &mut Vec<u8>,
    write: impl Fn(&T, usize, &mut Vec<u8>) -> Written,
) -> Written {
    let mut digits = itoa::Buffer::new();
    document(depth, out, |depth, out| {
        items
            .iter()
            .enumerate()
            .try_for_each(|(index, item)| element(digits.format(index), out, |out| write(item, depth, out)))
    })?;
    Ok(ARRAY)
}

pub(super) fn members(object: &Object<'_>, depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
    object.iter().try_for_each(|(name, member)| element(key(name)?, out, |out| value(member, depth, out)))
}

/// The name has passed [`key`].
pub(super) fn element(
    name: &str,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Written,
) -> Result<(), String> {
    let at = out.len();
    out.push(0);
    out.extend_from_slice(name.as_bytes());
    out.push(0);
    out[at] = write(out)?;
    Ok(())
}

/// Readers of a document take a key with `$` for an operator, a reference or a type.
pub(super) fn key(name: &[u8]) -> Result<&str, &'static str> {
    let name = str::from_utf8(name).ok().filter(|name| !name.starts_with('$') && !name.contains('\0'));
    name.ok_or("a key begins with \"$\", has U+0000, or is not UTF-8")
}

fn set_length(place: &mut [u8], length: usize) -> Result<(), String> {
    if length > BYTES_MAX {
        return Err(format!("the document has more than {BYTES_MAX} bytes"));
    }
    place[..4].copy_from_slice(&(length as u32).to_le_bytes());
    Ok(())
}
