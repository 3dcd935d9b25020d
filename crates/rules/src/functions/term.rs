//! Erlang's external term format, for the terms that can be represented as values of rules.

use num_bigint::{BigInt, Sign};

use crate::fault::{Budget, DEPTH_MAX, Fault};
use crate::value::{VALUE_BYTES, Value, number};

const VERSION: u8 = 131;
const FLOAT: u8 = 70;
const BIT_BINARY: u8 = 77;
const SMALL_INTEGER: u8 = 97;
const INTEGER: u8 = 98;
const ATOM: u8 = 100;
const SMALL_TUPLE: u8 = 104;
const NIL: u8 = 106;
const STRING: u8 = 107;
const LIST: u8 = 108;
const BINARY: u8 = 109;
const SMALL_BIG: u8 = 110;
const LARGE_BIG: u8 = 111;
const SMALL_ATOM: u8 = 115;
const MAP: u8 = 116;
const ATOM_UTF8: u8 = 118;
const SMALL_ATOM_UTF8: u8 = 119;

pub(super) fn encode(value: &Value) -> Vec<u8> {
    let mut out = vec![VERSION];
    write(value, &mut out);
    out
}

fn write(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Missing | Value::Null | Value::Bool(_) => {
            let word = value.atom_name().unwrap_or_default();
            write_header(ATOM, word.len(), 2, out).extend(word.bytes());
        }
        Value::Int(it @ 0..256) => out.extend([SMALL_INTEGER, *it as u8]),
        Value::Int(it) | Value::Date(it) => match i32::try_from(*it) {
            Ok(it) => write_header(INTEGER, 0, 0, out).extend(it.to_be_bytes()),
            Err(_) => write_big(&BigInt::from(*it), out),
        },
        Value::BigInt(it) => write_big(it, out),
        Value::Float(it) => write_header(FLOAT, 0, 0, out).extend(it.to_be_bytes()),
        Value::Text(text) => write_header(BINARY, text.len(), 4, out).extend_from_slice(text),
        Value::Bits(bytes, unused) => {
            write_header(BIT_BINARY, bytes.len(), 4, out).extend([8 - unused].iter().chain(bytes))
        }
        Value::Array(items) => write_list(items, out),
        Value::Object(object) => {
            write_header(MAP, object.iter().len(), 4, out);
            for (key, value) in object.iter() {
                write(&key.into(), out);
                write(value, out);
            }
        }
    }
}

fn write_big(number: &BigInt, out: &mut Vec<u8>) {
    let (sign, bytes) = number.to_bytes_le();
    let (tag, width) = if bytes.len() < 256 { (SMALL_BIG, 1) } else { (LARGE_BIG, 4) };
    write_header(tag, bytes.len(), width, out).push((sign == Sign::Minus).into());
    out.extend(bytes);
}

fn write_list(items: &[Value], out: &mut Vec<u8>) {
    let bytes: Option<Vec<u8>> =
        items.iter().map(|item| if let Value::Int(it) = item { u8::try_from(*it).ok() } else { None }).collect();
    match (bytes, items.len()) {
        (_, 0) => out.push(NIL),
        (Some(bytes), length @ ..=0xFFFF) => write_header(STRING, length, 2, out).extend(bytes),
        (_, length) => {
            write_header(LIST, length, 4, out);
            items.iter().for_each(|item| write(item, out));
            out.push(NIL);
        }
    }
}

/// Writes a tag, and a length in `width` bytes.
fn write_header(tag: u8, length: usize, width: usize, out: &mut Vec<u8>) -> &mut Vec<u8> {
    out.push(tag);
    out.extend(&(length as u32).to_be_bytes()[4 - width..]);
    out
}

pub(super) fn decode(bytes: &[u8], budget: &Budget) -> Result<Value<'static>, Fault> {
    // In the worst case, each input byte is decoded into a whole `Value`.
    budget.check_bytes(bytes.len() * VALUE_BYTES)?;
    let value = bytes.strip_prefix(&[VERSION]).and_then(|rest| TermReader(rest).read_term(DEPTH_MAX));
    value.ok_or_else(|| Fault::new("the bytes are not an Erlang term that a rule can hold"))
}

struct TermReader<'b>(&'b [u8]);

impl<'b> TermReader<'b> {
    fn read_term(&mut self, depth: usize) -> Option<Value<'static>> {
        Some(match *self.0.split_off_first()? {
            SMALL_INTEGER => self.read_unsigned(1)?.into(),
            INTEGER => Value::Int((self.read_unsigned(4)? as i32).into()),
            FLOAT => number::checked_float(f64::from_bits(self.read_unsigned(8)?)).ok()?,
            SMALL_BIG => self.read_big_integer(1)?,
            LARGE_BIG => self.read_big_integer(4)?,
            ATOM | ATOM_UTF8 => atom_to_value(self.read_length_prefixed(2)?),
            SMALL_ATOM | SMALL_ATOM_UTF8 => atom_to_value(self.read_length_prefixed(1)?),
            BINARY => self.read_length_prefixed(4)?.to_vec().into(),
            BIT_BINARY => match (self.read_unsigned(4)? as usize, self.read_unsigned(1)? as u8) {
                (length @ 1.., used @ 1..8) => Value::Bits(self.0.split_off(..length)?.into(), 8 - used),
                _ => return None,
            },
            NIL => Value::array([]),
            STRING => Value::array(self.read_length_prefixed(2)?.iter().map(|byte| Value::Int((*byte).into()))),
            SMALL_TUPLE => self.read_array(1, depth.checked_sub(1)?)?,
            LIST => self.read_array(4, depth.checked_sub(1)?).filter(|_| self.0.split_off_first() == Some(&NIL))?,
            MAP => self.read_map(depth.checked_sub(1)?)?,
            _ => return None,
        })
    }

    fn read_array(&mut self, width: usize, depth: usize) -> Option<Value<'static>> {
        (0..self.read_unsigned(width)?).map(|_| self.read_term(depth)).collect::<Option<_>>().map(Value::Array)
    }

    /// Reads a map, and converts its keys to texts. A key cannot be a map, as each nesting level would double the escapes.
    fn read_map(&mut self, depth: usize) -> Option<Value<'static>> {
        let members = (0..self.read_unsigned(4)?)
            .map(|_| Some((self.read_term(0)?.to_text().into_owned().into(), self.read_term(depth)?)));
        members.collect::<Option<_>>().map(Value::Object)
    }

    fn read_big_integer(&mut self, width: usize) -> Option<Value<'static>> {
        let length = self.read_unsigned(width)? as usize;
        let sign = if self.read_unsigned(1)? == 0 { Sign::Plus } else { Sign::Minus };
        number::checked_integer(BigInt::from_bytes_le(sign, self.0.split_off(..length)?)).ok()
    }

    fn read_unsigned(&mut self, width: usize) -> Option<u64> {
        Some(self.0.split_off(..width)?.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
    }

    fn read_length_prefixed(&mut self, width: usize) -> Option<&'b [u8]> {
        let length = self.read_unsigned(width)? as usize;
        self.0.split_off(..length)
    }
}

fn atom_to_value(name: &[u8]) -> Value<'static> {
    match name {
        b"undefined" => Value::Missing,
        b"null" => Value::Null,
        b"true" | b"false" => Value::Bool(name == b"true"),
        _ => name.to_vec().into(),
    }
}
