//! Functions of the bits of integers and of binary payloads.

use num_bigint::{BigInt, Sign};
use num_traits::Zero;

use super::call::{Call, CallResult, rows};
use super::convert::flatten_to_text;
use crate::fault::Fault;
use crate::operator::apply_to_integers;
use crate::value::{Value, number};

rows! {
    "bitnot(n)": "All bits inverted.", "bitnot(15)" => "-16", |call| apply_to_integers(call.value(0), &Value::Int(-1), |a, b| Some(a ^ b), |a, b| a ^ b);
    "bitand(a, b)": "The bits that both have.", "bitand(14, 7)" => "6", |call| apply_to_integers(call.value(0), call.value(1), |a, b| Some(a & b), |a, b| a & b);
    "bitor(a, b)": "The bits that either has.", "bitor(14, 7)" => "15", |call| apply_to_integers(call.value(0), call.value(1), |a, b| Some(a | b), |a, b| a | b);
    "bitxor(a, b)": "The bits that differ.", "bitxor(14, 7)" => "9", |call| apply_to_integers(call.value(0), call.value(1), |a, b| Some(a ^ b), |a, b| a ^ b);
    "bitsl(n, bits)": "Shifts left.", "bitsl(3, 64)" => "55340232221128654848", |call| shift_left(call.value(0), call.int(1)?);
    "bitsr(n, bits)": "Shifts right, and keeps the sign.", "bitsr(-40, 3)" => "-5", |call| shift_left(call.value(0), call.int(1)?.saturating_neg());
    "bitsize(bytes)": "The number of bits.", "bitsize('mqtt')" => "32", |call| Ok(bits_of(call.value(0))?.1.into());
    "bytesize(bytes)": "The number of bytes.", "bytesize('21°C')" => "5", |call| Ok(flatten_to_text(call.value(0))?.len().into());
    "subbits(bytes, n)": "The first n bits as an unsigned integer, or all if there are fewer.", "subbits(hexstr2bin('A5'), 4)" => "10",
        |call| subbits(call, 1, call.int(1)?);
    "subbits(bytes, from, n)": "The same from a bit, which counts from 1. Missing behind the end.", "subbits(hexstr2bin('A5F0'), 5, 8)" => "95",
        |call| subbits(call, call.int(1)?, call.int(2)?);
    "subbits(bytes, from, n, type[, sign[, order]])":
        "The type is `'integer'`, `'float'` (16, 32 or 64 bits) or `'bits'`; the sign `'unsigned'` or `'signed'`; the order `'big'` or `'little'`.",
        "subbits(hexstr2bin('07F6FF'), 9, 16, 'integer', 'signed', 'little')" => "-10", |call| subbits(call, call.int(1)?, call.int(2)?);
}

fn shift_left(value: &Value, bits: i64) -> CallResult<'static> {
    match (value, bits) {
        (Value::Int(it), ..0) => Ok(Value::Int(it >> bits.unsigned_abs().min(63))),
        (Value::Int(it), ..64) => Ok((i128::from(*it) << bits).into()),
        (Value::Int(0), _) => Ok(Value::Int(0)),
        (_, ..0) => Ok((value.to_big_int()? >> bits.unsigned_abs()).into()),
        _ => number::check_bits(bits as usize).and_then(|()| number::checked_integer(value.to_big_int()? << bits)),
    }
}

/// Returns the bytes of a text or bit string, and its length in bits.
fn bits_of<'v>(value: &'v Value) -> Result<(&'v [u8], usize), Fault> {
    match value {
        Value::Text(bytes) => Ok((bytes, bytes.len() * 8)),
        Value::Bits(bytes, unused) => Ok((bytes, bytes.len() * 8 - usize::from(*unused))),
        other => Err(other.type_error("a text")),
    }
}

#[derive(Clone, Copy)]
enum SubbitsType {
    Integer,
    Float,
    Bits,
}

#[derive(Clone, Copy)]
enum ByteOrder {
    Big,
    Little,
}

fn subbits(call: &Call, from: i64, length: i64) -> CallResult<'static> {
    let (bytes, size) = bits_of(call.value(0))?;
    let Some(start) = usize::try_from(from.saturating_sub(1)).ok().filter(|start| *start < size) else {
        return Ok(Value::Missing);
    };
    let kind = call
        .choice(3, &[("integer", SubbitsType::Integer), ("float", SubbitsType::Float), ("bits", SubbitsType::Bits)])?;
    let is_signed = call.choice(4, &[("unsigned", false), ("signed", true)])?;
    let order = call.choice(5, &[("big", ByteOrder::Big), ("little", ByteOrder::Little)])?;
    let length = usize::try_from(length).unwrap_or(usize::MAX).min(size - start);
    match kind {
        SubbitsType::Bits => Ok(match extract_bits(bytes, start, length) {
            (bytes, 0) => bytes.into(),
            (bytes, unused) => Value::Bits(bytes.into(), unused),
        }),
        SubbitsType::Integer => {
            let number = read_unsigned(bytes, start, length, order)?;
            let is_negative = is_signed && !number.is_zero() && number.bit(length as u64 - 1);
            Ok(if is_negative { number - (BigInt::from(1) << length) } else { number }.into())
        }
        // If the requested bits are not a valid float, EMQ X 4.4 tries again with all remaining bits.
        SubbitsType::Float => read_float(bytes, start, length, order)
            .or_else(|fault| read_float(bytes, start, size - start, order).map_err(|_| fault)),
    }
}

/// Copies a range of bits to the start of a new buffer. Also returns the number of padding bits, which are zero.
fn extract_bits(bytes: &[u8], start: usize, length: usize) -> (Vec<u8>, u8) {
    let pair = |at: usize| u16::from_be_bytes([bytes[at], bytes.get(at + 1).copied().unwrap_or(0)]);
    let mut out: Vec<u8> =
        (start / 8..).take(length.div_ceil(8)).map(|at| (pair(at) >> (8 - start % 8)) as u8).collect();
    let unused = (out.len() * 8 - length) as u8;
    if let Some(last) = out.last_mut() {
        *last &= 0xFF << unused;
    }
    (out, unused)
}

fn read_unsigned(bytes: &[u8], start: usize, length: usize, order: ByteOrder) -> Result<BigInt, Fault> {
    number::check_bits(length)?;
    let (mut bytes, unused) = extract_bits(bytes, start, length);
    if let (ByteOrder::Little, Some(last)) = (order, bytes.last_mut()) {
        *last >>= unused;
        return Ok(BigInt::from_bytes_le(Sign::Plus, &bytes));
    }
    Ok(BigInt::from_bytes_be(Sign::Plus, &bytes) >> unused)
}

fn read_float(bytes: &[u8], start: usize, length: usize, order: ByteOrder) -> CallResult<'static> {
    let bits = read_unsigned(bytes, start, length, order)?.iter_u64_digits().next().unwrap_or(0);
    number::checked_float(match length {
        0 | 64 => f64::from_bits(bits),
        32 => f32::from_bits(bits as u32).into(),
        16 => half_float(bits as u16),
        _ => return Err(Fault::new("a float has 16, 32 or 64 bits")),
    })
}

/// Decodes a half-precision float (binary16 of IEEE 754).
fn half_float(bits: u16) -> f64 {
    let fraction = f64::from(bits & 0x3FF);
    let size = match (bits >> 10) & 0x1F {
        0 => fraction * 2_f64.powi(-24),
        0x1F => f64::NAN,
        exponent => (1024.0 + fraction) * 2_f64.powi(i32::from(exponent) - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}
