//! CBOR (RFC 8949). A key that is no text becomes its JSON. A tag gives its content, unless it makes numbers of it.

use std::borrow::Cow;

use ciborium_ll::{Decoder, Encoder, Header, simple, tag};
use num_bigint::{BigInt, Sign};

use super::number::{Number, float, short_float};
use super::{Outcome, base64, deeper, invalid, take, text};
use crate::fault::{Budget, Fault};
use crate::value::{Object, VALUE_BYTES, Value, number};

/// The first bytes of floats with 32 and 64 bits.
const SINGLE: u8 = 0xFA;
const DOUBLE: u8 = 0xFB;
const DECIMAL_FRACTION: u64 = 4;
const BIG_FLOAT: u64 = 5;
const STRING_REFERENCE: u64 = 25;
const VALUE_REFERENCE: u64 = 29;

pub(crate) fn decode<'r>(mut bytes: &'r [u8], budget: &mut Budget) -> Result<Value<'r>, Fault> {
    let value = item(&mut bytes, budget, 0).map_err(|fault| fault.into_fault())?;
    if bytes.is_empty() { Ok(value) } else { Err(Fault::new("further bytes follow the CBOR item")) }
}

#[inline]
fn header(rest: &mut &[u8]) -> Outcome<Header> {
    // Most items are small integers, and short texts and maps.
    let short = match rest.first().map(|byte| (byte >> 5, byte & 31)) {
        Some((0, small @ ..24)) => Header::Positive(small.into()),
        Some((3, len @ ..24)) => Header::Text(Some(len.into())),
        Some((5, len @ ..24)) => Header::Map(Some(len.into())),
        _ => return Decoder::from(rest).pull().or_else(|_| invalid("it is no CBOR, or the payload ends too early")),
    };
    *rest = &rest[1..];
    Ok(short)
}

/// True if a list of this length has a further item after `count`.
#[inline]
fn has_more(rest: &mut &[u8], len: Option<usize>, count: usize) -> bool {
    len.map_or_else(|| rest.strip_prefix(&[0xFF]).map(|after| *rest = after).is_none(), |len| count < len)
}

fn item<'r>(rest: &mut &'r [u8], budget: &mut Budget, depth: usize) -> Outcome<Value<'r>> {
    budget.spend_bytes(VALUE_BYTES)?;
    let is_single = rest.first() == Some(&SINGLE);
    Ok(match header(rest)? {
        Header::Positive(number) => number.into(),
        Header::Negative(number) => (-1 - i128::from(number)).into(),
        Header::Float(number) if is_single => short_float(number as f32),
        Header::Float(number) => float(number),
        Header::Simple(simple::FALSE) => Value::Bool(false),
        Header::Simple(simple::TRUE) => Value::Bool(true),
        Header::Simple(simple::NULL | simple::UNDEFINED) => Value::Null,
        Header::Simple(other) => return invalid(&format!("the simple value {other} has no meaning")),
        Header::Text(Some(len)) => text(take(rest, len as u64)?)?,
        first @ Header::Text(None) => text(&string(first, rest)?)?.into_owned(),
        first @ Header::Bytes(_) => base64(&string(first, rest)?),
        Header::Tag(sign @ (tag::BIGPOS | tag::BIGNEG)) => {
            let bytes = string(header(rest)?, rest)?;
            number::check_bits(8 * bytes.len())?;
            let size = BigInt::from_bytes_be(Sign::Plus, &bytes);
            if sign == tag::BIGPOS { size.into() } else { (!size).into() }
        }
        Header::Tag(tag @ (DECIMAL_FRACTION | BIG_FLOAT)) => fraction(tag, &item(rest, budget, deeper(depth)?)?)?,
        Header::Tag(tag @ 64..=87) => typed_array(tag, &string(header(rest)?, rest)?, budget)?,
        Header::Tag(STRING_REFERENCE | VALUE_REFERENCE) => {
            return invalid("references to shared values are not supported");
        }
        Header::Tag(_) => item(rest, budget, deeper(depth)?)?,
        Header::Array(len) => {
            let (mut items, depth) = (Vec::with_capacity(len.unwrap_or(0).min(64)), deeper(depth)?);
            while has_more(rest, len, items.len()) {
                items.push(item(rest, budget, depth)?);
            }
            Value::Array(items)
        }
        Header::Map(len) => {
            let (mut members, depth) = (Vec::with_capacity(len.unwrap_or(0).min(64)), deeper(depth)?);
            while has_more(rest, len, members.len()) {
                let key = match item(rest, budget, depth)? {
                    Value::Text(text) => text,
                    // The escapes of a key within a key would double on each level.
                    other if has_map(&other) => return invalid("a map cannot be a key, or part of one"),
                    other => other.charge(budget).map(|()| other.to_json().into_bytes().into())?,
                };
                budget.spend_bytes(key.len())?;
                let value = item(rest, budget, depth).map_err(|fault| fault.within(&key.escape_ascii().to_string()))?;
                members.push((key, value));
            }
            let (count, object) = (members.len(), Object::from(members));
            if object.iter().len() < count {
                return invalid("two keys of a map are the same as texts");
            }
            Value::Object(object)
        }
        Header::Break => return invalid("it is no CBOR"),
    })
}

fn has_map(value: &Value<'_>) -> bool {
    matches!(value, Value::Object(_)) || matches!(value, Value::Array(items) if items.iter().any(has_map))
}

/// Returns the double that is nearest to a pair of exponent and mantissa.
fn fraction(tag: u64, pair: &Value<'_>) -> Outcome<Value<'static>> {
    let parts = if let Value::Array(parts) = pair { &parts[..] } else { &[] };
    let [Value::Int(exponent), mantissa @ (Value::Int(_) | Value::BigInt(_))] = parts else {
        return invalid("a fraction is no pair of integers");
    };
    let number = match tag {
        DECIMAL_FRACTION => format!("{}e{exponent}", mantissa.to_json()).parse().unwrap_or(f64::NAN),
        _ => mantissa.to_float()? * (*exponent as f64).exp2(),
    };
    let is_in_range = number.is_finite() && (number != 0.0 || *mantissa == Value::Int(0));
    if is_in_range { Ok(Value::Float(number)) } else { invalid("a fraction is beyond the range of a double") }
}

/// Reads an array of numbers (RFC 8746). The low bits of its tag are: float, signed, little-endian, and two for the width.
fn typed_array(tag: u64, bytes: &[u8], budget: &mut Budget) -> Outcome<Value<'static>> {
    let number = match (tag >> 3 & 3, tag & 3) {
        (0, width) => Number::Unsigned(1 << width),
        (1, width) => Number::Signed(1 << width),
        (_, width @ (1 | 2)) => Number::Float(2 << width),
        _ => return invalid("arrays of floats with 16 or 128 bits are not supported"),
    };
    number.array(bytes, tag & 4 != 0, budget)?.map_or_else(|| invalid("an array of numbers is cut off"), Ok)
}

/// Reads the bytes of a text or a byte string, which may come in chunks.
fn string<'r>(first: Header, rest: &mut &'r [u8]) -> Outcome<Cow<'r, [u8]>> {
    let mut joined = Vec::new();
    if let Header::Bytes(Some(len)) = first {
        return take(rest, len as u64).map(Cow::Borrowed);
    }
    loop {
        match (first, header(rest)?) {
            (Header::Bytes(None), Header::Bytes(Some(len))) | (Header::Text(None), Header::Text(Some(len))) => {
                joined.extend(take(rest, len as u64)?)
            }
            (Header::Bytes(None) | Header::Text(None), Header::Break) => return Ok(joined.into()),
            _ => return invalid("a string is damaged"),
        }
    }
}

/// A text that is not UTF-8 becomes a byte string, and a missing value null.
pub(crate) fn encode(value: &Value<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    write(value, &mut out);
    out
}

fn write(value: &Value<'_>, out: &mut Vec<u8>) {
    let mut put = |header| Encoder::from(&mut *out).push(header).unwrap_or_default();
    match value {
        Value::Missing | Value::Null => put(Header::Simple(simple::NULL)),
        Value::Bool(it) => put(Header::Simple(if *it { simple::TRUE } else { simple::FALSE })),
        Value::Int(it) | Value::Date(it) => {
            put(u64::try_from(*it).map_or(Header::Negative(!*it as u64), Header::Positive))
        }
        Value::Float(it) if short_float(*it as f32) == *value => put(Header::Float(*it)),
        // The library would write 32 bits where they are exact, and those are read as a shorter decimal.
        Value::Float(it) => out.extend([DOUBLE].into_iter().chain(it.to_be_bytes())),
        Value::BigInt(it) => {
            let is_negative = it.sign() == Sign::Minus;
            let size = if is_negative { !&**it } else { (**it).clone() };
            if let Ok(small) = u64::try_from(&size) {
                return put(if is_negative { Header::Negative(small) } else { Header::Positive(small) });
            }
            let bytes = size.to_bytes_be().1;
            put(Header::Tag(if is_negative { tag::BIGNEG } else { tag::BIGPOS }));
            put(Header::Bytes(Some(bytes.len())));
            out.extend(bytes);
        }
        Value::Text(_) | Value::Bits(..) => {
            let bytes = value.to_text();
            put(if value.as_str().is_some() { Header::Text } else { Header::Bytes }(Some(bytes.len())));
            out.extend_from_slice(&bytes);
        }
        Value::Array(items) => {
            put(Header::Array(Some(items.len())));
            items.iter().for_each(|item| write(item, out));
        }
        Value::Object(members) => {
            put(Header::Map(Some(members.iter().len())));
            members.iter().for_each(|(key, value)| [&key.into(), value].into_iter().for_each(|it| write(it, out)));
        }
    }
}
