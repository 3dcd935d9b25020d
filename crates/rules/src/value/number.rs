//! Creating and parsing numbers. Integers do not overflow, and decimals are always finite.

use num_bigint::BigInt;
use num_traits::{FromPrimitive, ToPrimitive};

use super::Value;
use crate::fault::Fault;

/// Maximum size of an integer in bits. The time to multiply or print an integer grows faster than its size.
pub(crate) const INTEGER_BITS_MAX: usize = 16_384;

impl Value<'_> {
    pub(crate) fn is_integer(&self) -> bool {
        matches!(self, Value::Int(_) | Value::BigInt(_))
    }

    pub(crate) fn is_number(&self) -> bool {
        matches!(self, Value::Int(_) | Value::BigInt(_) | Value::Float(_))
    }

    pub(crate) fn to_float(&self) -> Result<f64, Fault> {
        match self {
            Value::Int(it) => Ok(*it as f64),
            Value::Float(it) => Ok(*it),
            Value::BigInt(it) => it.to_f64().filter(|it| it.is_finite()).ok_or_else(not_finite),
            other => Err(other.type_error("a number")),
        }
    }

    pub(crate) fn to_big_int(&self) -> Result<BigInt, Fault> {
        match self {
            Value::Int(it) => Ok((*it).into()),
            Value::BigInt(it) => Ok((**it).clone()),
            other => Err(other.type_error("an integer")),
        }
    }
}

pub(crate) fn checked_float(number: f64) -> Result<Value<'static>, Fault> {
    if number.is_finite() { Ok(Value::Float(number)) } else { Err(not_finite()) }
}

pub(crate) fn checked_integer(number: BigInt) -> Result<Value<'static>, Fault> {
    check_bits(number.bits() as usize)?;
    Ok(number.into())
}

pub(crate) fn check_bits(bits: usize) -> Result<(), Fault> {
    if bits > INTEGER_BITS_MAX {
        return Err(Fault::new(format!("an integer has more than {INTEGER_BITS_MAX} bits")));
    }
    Ok(())
}

/// Returns the integer part of a decimal.
pub(crate) fn truncate(number: f64) -> Value<'static> {
    number.to_i64().map_or_else(|| BigInt::from_f64(number).into(), Value::Int)
}

/// Parses a number as Erlang does: a decimal needs digits on both sides of the decimal point, which may be a comma.
pub(crate) fn parse(text: &[u8]) -> Result<Value<'static>, Fault> {
    let unsigned = if let [b'+' | b'-', rest @ ..] = text { rest } else { text };
    let digits = unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match unsigned.split_at(digits) {
        ([], _) => Err(not_a_number()),
        (_, [] | [b'.', b'0'..=b'9', ..]) => parse_literal(text),
        (_, [b',', b'0'..=b'9', ..]) => parse_literal(String::from_utf8_lossy(text).replace(',', ".").as_bytes()),
        _ => Err(not_a_number()),
    }
}

/// Reads a number that begins with a digit, or with a sign and a digit. A point or an exponent makes it a decimal.
pub(crate) fn parse_literal(text: &[u8]) -> Result<Value<'static>, Fault> {
    if let Some(number) = parse_short(text) {
        return Ok(number);
    }
    let text = str::from_utf8(text).map_err(|_| not_a_number())?;
    if text.contains(['.', 'e', 'E']) {
        return checked_float(text.parse().map_err(|_| not_a_number())?);
    }
    // Each decimal digit needs more than 3 bits, so an oversized integer is refused before it is parsed.
    check_bits(text.len() * 3)?;
    checked_integer(text.parse().map_err(|_| not_a_number())?)
}

/// The fast path for short numbers such as sensor readings. An `f64` holds 15 digits exactly, so one division rounds
/// correctly.
#[inline]
fn parse_short(text: &[u8]) -> Option<Value<'static>> {
    let (sign, text) = if let [b'-', rest @ ..] = text { (-1, rest) } else { (1, text) };
    if text.len() > 15 {
        return None;
    }
    // `divisor` stays 0 until the decimal point is found.
    let (mut digits, mut divisor) = (0_i64, 0_i64);
    for byte in text {
        match byte {
            b'0'..=b'9' => (digits, divisor) = (digits * 10 + i64::from(byte - b'0'), divisor * 10),
            b'.' if divisor == 0 => divisor = 1,
            _ => return None,
        }
    }
    Some(if divisor == 0 { Value::Int(sign * digits) } else { Value::Float(digits as f64 / (sign * divisor) as f64) })
}

fn not_a_number() -> Fault {
    Fault::new("a text is not a number")
}

fn not_finite() -> Fault {
    Fault::new("the result is not a finite number")
}
