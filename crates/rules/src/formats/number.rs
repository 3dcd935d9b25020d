//! Numbers of a fixed width, and arrays of them.

use crate::fault::{Budget, Fault};
use crate::value::{VALUE_BYTES, Value};

const NOT_FINITE: [(&str, f64); 3] = [("NaN", f64::NAN), ("Infinity", f64::INFINITY), ("-Infinity", f64::NEG_INFINITY)];

/// A type of number, with its width in bytes. A float has 4 or 8.
#[derive(Clone, Copy)]
pub(super) enum Number {
    Signed(usize),
    Unsigned(usize),
    Float(usize),
}

impl Number {
    pub fn width(self) -> usize {
        let (Number::Signed(width) | Number::Unsigned(width) | Number::Float(width)) = self;
        width
    }

    /// Ignores the bits beyond the width.
    pub fn value(self, bits: u64) -> Value<'static> {
        let unused = 64 - 8 * self.width();
        match self {
            Number::Signed(_) => Value::Int((bits << unused) as i64 >> unused),
            Number::Unsigned(_) => (bits << unused >> unused).into(),
            Number::Float(4) => short_float(f32::from_bits(bits as u32)),
            Number::Float(_) => float(f64::from_bits(bits)),
        }
    }

    /// Returns the bits of a value, with the sign of an integer extended to 64. An integer may be a number in a text.
    pub fn bits(self, value: &Value<'_>) -> Result<u64, Fault> {
        let count = 1_i128 << (8 * self.width());
        let bits = match self {
            Number::Signed(_) => Some(integer(value)?).filter(|it| (-count / 2..count / 2).contains(it)),
            Number::Unsigned(_) => Some(integer(value)?).filter(|it| (0..count).contains(it)),
            Number::Float(4) => {
                let (exact, single) = to_float(value).map(|it| (it, it as f32))?;
                (single.is_finite() == exact.is_finite()).then_some(single.to_bits().into())
            }
            Number::Float(_) => Some(to_float(value)?.to_bits().into()),
        };
        bits.map(|bits| bits as u64).ok_or_else(|| Fault::new("the number is out of its range"))
    }

    /// Returns `None` if the last number is cut off.
    pub fn array(
        self,
        bytes: &[u8],
        is_little_endian: bool,
        budget: &mut Budget,
    ) -> Result<Option<Value<'static>>, Fault> {
        budget.spend_bytes(bytes.len() / self.width() * VALUE_BYTES)?;
        let append = |all: u64, byte: &u8| all << 8 | u64::from(*byte);
        let bits =
            |part: &[u8]| if is_little_endian { part.iter().rfold(0, append) } else { part.iter().fold(0, append) };
        let numbers = bytes.chunks(self.width()).map(|part| self.value(bits(part)));
        Ok(bytes.len().is_multiple_of(self.width()).then(|| Value::array(numbers)))
    }
}

fn integer(value: &Value<'_>) -> Result<i128, Fault> {
    Ok(match value {
        Value::Int(it) => i128::from(*it),
        Value::BigInt(it) => i128::try_from(&**it).unwrap_or(i128::MAX),
        Value::Float(it) if it.fract() == 0.0 => *it as i128,
        _ => value.as_str().and_then(|text| text.parse().ok()).ok_or_else(|| value.type_error("an integer"))?,
    })
}

#[inline]
pub(super) fn float(number: f64) -> Value<'static> {
    let name = || NOT_FINITE.into_iter().find(|(_, own)| *own == number).map_or("NaN", |(name, _)| name);
    if number.is_finite() { Value::Float(number) } else { name().into() }
}

/// Returns the shortest decimal that has this single-precision value, such as 21.37 for 21.3700008.
pub(super) fn short_float(number: f32) -> Value<'static> {
    let exact = f64::from(number);
    if exact.fract() == 0.0 && exact.abs() < 1e7 || !exact.is_finite() {
        return float(exact);
    }
    // The quotient of two exact integers is the double that is nearest to the decimal.
    let rounded = [1e1, 1e2, 1e3, 1e4].into_iter().map(|scale| (exact * scale).round() / scale);
    let quick = rounded.take_while(|_| exact.abs() < 1e7).find(|it| *it as f32 == number);
    Value::Float(quick.or_else(|| format!("{number:e}").parse().ok()).unwrap_or(exact))
}

/// The inverse of [`float`].
pub(super) fn to_float(value: &Value<'_>) -> Result<f64, Fault> {
    let named = NOT_FINITE.into_iter().find(|(name, _)| value.as_str() == Some(name));
    named.map_or_else(|| value.to_float(), |(_, number)| Ok(number))
}
