//! Arithmetic and comparisons.

use std::cmp::Ordering;

use num_bigint::BigInt;

use crate::fault::Fault;
use crate::value::{Value, number};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    /// Integer division, written as `div`.
    Quotient,
    /// The function `mod`.
    Remainder,
}

impl Arithmetic {
    pub(crate) fn from_symbol(symbol: &str) -> Option<Arithmetic> {
        Some(match symbol {
            "+" => Arithmetic::Add,
            "-" => Arithmetic::Subtract,
            "*" => Arithmetic::Multiply,
            "/" => Arithmetic::Divide,
            "div" => Arithmetic::Quotient,
            _ => return None,
        })
    }

    pub(crate) fn apply(self, a: &Value, b: &Value) -> Result<Value<'static>, Fault> {
        use Arithmetic::{Add, Divide, Multiply, Quotient, Remainder, Subtract};
        let are_integers = a.is_integer() && b.is_integer();
        match (self, a, b) {
            (Add, Value::Text(a), Value::Text(b)) => Ok([&**a, b].concat().into()),
            (Add, Value::Text(_), other) | (Add, other, Value::Text(_)) => {
                Err(Fault::new(format!("`+` cannot join a text and {}", other.type_name())))
            }
            (Divide | Quotient | Remainder, _, Value::Int(0) | Value::Float(0.0)) => {
                Err(Fault::new("division by zero"))
            }
            (Add, ..) if are_integers => apply_to_integers(a, b, i64::checked_add, |a, b| a + b),
            (Subtract, ..) if are_integers => apply_to_integers(a, b, i64::checked_sub, |a, b| a - b),
            (Multiply, ..) if are_integers => apply_to_integers(a, b, i64::checked_mul, |a, b| a * b),
            (Quotient, ..) => apply_to_integers(a, b, i64::checked_div, |a, b| a / b),
            (Remainder, ..) => apply_to_integers(a, b, i64::checked_rem, |a, b| a % b),
            (Add, ..) => number::checked_float(a.to_float()? + b.to_float()?),
            (Subtract, ..) => number::checked_float(a.to_float()? - b.to_float()?),
            (Multiply, ..) => number::checked_float(a.to_float()? * b.to_float()?),
            (Divide, ..) => number::checked_float(a.to_float()? / b.to_float()?),
        }
    }
}

/// Applies the operation `small` to two integers, or the operation `large` if 64 bits would overflow.
pub(crate) fn apply_to_integers(
    a: &Value,
    b: &Value,
    small: fn(i64, i64) -> Option<i64>,
    large: fn(BigInt, BigInt) -> BigInt,
) -> Result<Value<'static>, Fault> {
    if let (Value::Int(a), Value::Int(b)) = (a, b)
        && let Some(result) = small(*a, *b)
    {
        return Ok(Value::Int(result));
    }
    number::checked_integer(large(a.to_big_int()?, b.to_big_int()?))
}

pub(crate) fn negate(value: &Value) -> Result<Value<'static>, Fault> {
    Arithmetic::Multiply.apply(value, &Value::Int(-1))
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Comparison {
    Equal,
    Unequal,
    /// `!=` of the extended dialect, which is false beside a missing value.
    PresentAndUnequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// `=~`: a topic matches a topic filter.
    Matches,
    /// `~=` is in the grammar, but has no meaning.
    Reserved,
}

impl Comparison {
    pub(crate) fn from_symbol(symbol: &str) -> Option<Comparison> {
        Some(match symbol {
            "=" => Comparison::Equal,
            "!=" | "<>" => Comparison::Unequal,
            "<" => Comparison::Less,
            "<=" => Comparison::LessOrEqual,
            ">" => Comparison::Greater,
            ">=" => Comparison::GreaterOrEqual,
            "=~" => Comparison::Matches,
            "~=" => Comparison::Reserved,
            _ => return None,
        })
    }

    #[inline]
    pub(crate) fn apply(self, a: &Value, b: &Value) -> Result<bool, Fault> {
        let order = match (a, b) {
            (Value::Missing, Value::Missing) => Ordering::Equal,
            (Value::Missing, _) | (_, Value::Missing) => return Ok(self == Comparison::Unequal),
            _ if self == Comparison::Matches => return topic_matches(a, b),
            (Value::Text(a), _) => compare_text_with(a, b)?,
            (_, Value::Text(b)) => compare_text_with(b, a)?.reverse(),
            _ => a.compare(b),
        };
        Ok(match self {
            Comparison::Equal | Comparison::Matches => order.is_eq(),
            Comparison::Unequal | Comparison::PresentAndUnequal => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
            Comparison::Reserved => false,
        })
    }
}

/// Compares a text with a value: as a number if the value is a number, and with the name of `true`, `false` or `null`.
fn compare_text_with(text: &[u8], other: &Value) -> Result<Ordering, Fault> {
    Ok(match other.atom_name() {
        Some(word) => text.cmp(word.as_bytes()),
        None if other.is_number() => number::parse(text)?.compare(other),
        None => Value::from(text).compare(other),
    })
}

fn topic_matches(topic: &Value, filter: &Value) -> Result<bool, Fault> {
    let [topic, filter] = [topic, filter].map(|it| match it.as_bytes() {
        Some(text) => Ok(String::from_utf8_lossy(text)),
        None => it.atom_name().map(Into::into).ok_or_else(|| it.type_error("a text beside `=~`")),
    });
    Ok(filter_matches(&filter?, &topic?))
}

/// Matches a topic against an unvalidated filter. `#` is a wildcard only in the last level.
pub(crate) fn filter_matches(filter: &str, topic: &str) -> bool {
    mqtt::topic::matches(filter, topic) && (!filter.contains("#/") || filter == topic)
}
