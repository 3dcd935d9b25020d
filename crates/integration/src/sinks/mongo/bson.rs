//! Writes rule values as BSON, directly into the data of a record. Each function that writes a value returns its BSON type
//! byte.

use rules::{Object, Value};

/// MongoDB's limits for the nesting depth and the size of a document.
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

pub(super) type BsonTypeResult = Result<u8, String>;

/// Writes a value, and returns its BSON type. `depth` is the number of nesting levels that are still allowed.
pub(super) fn write_value(value: &Value<'_>, depth: usize, out: &mut Vec<u8>) -> BsonTypeResult {
    match value {
        Value::Null => Ok(NULL),
        Value::Bool(it) => write_fixed_size(BOOLEAN, &[u8::from(*it)], out),
        Value::Int(it) => match i32::try_from(*it) {
            Ok(small) => write_fixed_size(INT32, &small.to_le_bytes(), out),
            Err(_) => write_fixed_size(INT64, &it.to_le_bytes(), out),
        },
        Value::Float(it) => write_fixed_size(DOUBLE, &it.to_le_bytes(), out),
        Value::Date(it) => write_fixed_size(DATE, &it.to_le_bytes(), out),
        Value::Array(items) => write_array(items, depth, out, self::write_value),
        Value::Object(object) => write_document(depth, out, |depth, out| write_object_members(object, depth, out)),
        Value::Missing | Value::BigInt(_) | Value::Text(_) | Value::Bits(..) => write_text(out, |out| {
            out.extend_from_slice(&value.to_text());
            Ok(())
        }),
    }
}

pub(super) fn write_fixed_size(kind: u8, bytes: &[u8], out: &mut Vec<u8>) -> BsonTypeResult {
    out.extend_from_slice(bytes);
    Ok(kind)
}

/// Writes the bytes that `write` appends as a BSON string, or as binary data if they are not UTF-8.
pub(super) fn write_text(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<(), String>) -> BsonTypeResult {
    out.extend([0; 4]);
    let start = out.len();
    write(out)?;
    let length = out.len() - start;
    // A string needs a zero byte as its terminator. Binary data needs a zero byte at the start, as its subtype.
    let (kind, zero_at, length) =
        if str::from_utf8(&out[start..]).is_ok() { (STRING, out.len(), length + 1) } else { (BINARY, start, length) };
    out.insert(zero_at, 0);
    set_length(&mut out[start - 4..], length).map(|()| kind)
}

pub(super) fn write_document(
    depth: usize,
    out: &mut Vec<u8>,
    elements: impl FnOnce(usize, &mut Vec<u8>) -> Result<(), String>,
) -> BsonTypeResult {
    let start = out.len();
    out.extend([0; 4]);
    elements(depth.checked_sub(1).ok_or_else(|| format!("the document has more than {DEPTH_MAX} levels"))?, out)?;
    out.push(0);
    let length = out.len() - start;
    set_length(&mut out[start..], length).map(|()| DOCUMENT)
}

pub(super) fn write_array<T>(
    items: &[T],
    depth: usize,
    out: &mut Vec<u8>,
    write: impl Fn(&T, usize, &mut Vec<u8>) -> BsonTypeResult,
) -> BsonTypeResult {
    let mut digits = itoa::Buffer::new();
    write_document(depth, out, |depth, out| {
        items
            .iter()
            .enumerate()
            .try_for_each(|(index, item)| write_element(digits.format(index), out, |out| write(item, depth, out)))
    })?;
    Ok(ARRAY)
}

pub(super) fn write_object_members(object: &Object<'_>, depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
    object
        .iter()
        .try_for_each(|(name, member)| write_element(check_key(name)?, out, |out| write_value(member, depth, out)))
}

/// Writes one named element of a document. The name must have been validated by [`check_key`].
pub(super) fn write_element(
    name: &str,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> BsonTypeResult,
) -> Result<(), String> {
    let at = out.len();
    out.push(0);
    out.extend_from_slice(name.as_bytes());
    out.push(0);
    out[at] = write(out)?;
    Ok(())
}

/// Validates a key. A leading `$` is refused, as readers would interpret the key as an operator, a reference or a type.
pub(super) fn check_key(name: &[u8]) -> Result<&str, &'static str> {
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
