//! The ordering of values, which is the same as Erlang's term order.

use std::cmp::Ordering;

use num_traits::Signed;

use super::{Value, number};

impl Value<'_> {
    /// Compares two values of any types. 1 equals 1.0; no other type conversion takes place.
    pub(crate) fn compare(&self, other: &Value) -> Ordering {
        use Value::{Array, BigInt, Bits, Date, Float, Int, Object, Text};
        match (self, other) {
            (Int(a), Int(b)) | (Date(a), Date(b)) => a.cmp(b),
            (Float(a), Float(b)) => compare_floats(*a, *b),
            (Float(a), Int(b)) if b.unsigned_abs() < 1 << f64::MANTISSA_DIGITS => compare_floats(*a, *b as f64),
            // The integer is too large for an exact `f64`. Floats of that size have no fraction, so both are compared as
            // integers.
            (Float(a), Int(_) | BigInt(_)) => number::truncate(*a).compare(other),
            (BigInt(a), BigInt(b)) => a.cmp(b),
            (BigInt(a), Int(_)) if a.is_negative() => Ordering::Less,
            (BigInt(_), Int(_)) => Ordering::Greater,
            (Text(a), Text(b)) => a.cmp(b),
            (Bits(a, a_unused), Bits(b, b_unused)) => a.cmp(b).then(b_unused.cmp(a_unused)),
            (Bits(a, _), Text(b)) => (**a).cmp(b).then(Ordering::Less),
            (Int(_) | BigInt(_), Float(_)) | (Int(_), BigInt(_)) | (Text(_), Bits(..)) => other.compare(self).reverse(),
            (Array(a), Array(b)) => {
                first_difference(a.iter().zip(b).map(|(a, b)| a.compare(b))).then(a.len().cmp(&b.len()))
            }
            (Object(a), Object(b)) => {
                let keys = a.iter().zip(b.iter()).map(|(a, b)| a.0.cmp(b.0));
                let values = a.iter().zip(b.iter()).map(|(a, b)| a.1.compare(b.1));
                a.iter().len().cmp(&b.iter().len()).then_with(|| first_difference(keys.chain(values)))
            }
            _ => self.type_rank().cmp(&other.type_rank()),
        }
    }

    fn type_rank(&self) -> u8 {
        match self {
            Value::Int(_) | Value::BigInt(_) | Value::Float(_) => 0,
            Value::Bool(false) => 1,
            Value::Null => 2,
            Value::Bool(true) => 3,
            Value::Missing => 4,
            Value::Date(_) => 5,
            Value::Object(_) => 6,
            Value::Array(_) => 7,
            Value::Text(_) | Value::Bits(..) => 8,
        }
    }
}

fn compare_floats(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or(Ordering::Equal)
}

fn first_difference(mut orders: impl Iterator<Item = Ordering>) -> Ordering {
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
