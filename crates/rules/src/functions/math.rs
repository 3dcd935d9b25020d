//! Functions of numbers.

use std::f64::consts::LN_2;

use super::call::{Call, CallResult, rows};
use crate::operator::{Arithmetic, negate};
use crate::value::Value;
use crate::value::number::{checked_float, truncate};

rows! {
    "abs(n)": "The absolute value of an integer. A decimal is a fault.", "abs(-12)" => "12", abs;
    "ceil(x)": "The integer at or above.", "ceil(6.1)" => "7", |call| round_to_integer(call.value(0), f64::ceil);
    "floor(x)": "The integer at or below.", "floor(-6.1)" => "-7", |call| round_to_integer(call.value(0), f64::floor);
    "round(x)": "The nearest integer. A half goes away from zero.", "round(-6.5)" => "-7", |call| round_to_integer(call.value(0), f64::round);
    "mod(a, b)": "The remainder of integers, with the sign of a.", "mod(-17, 5)" => "-2",
        |call| Arithmetic::Remainder.apply(call.value(0), call.value(1));
    "fmod(x, y)": "The remainder as a decimal.", "fmod(9.5, 4)" => "1.5", |call| checked_float(call.float(0)? % call.float(1)?);
    "power(x, y)": "x to the power of y, as a decimal.", "power(3, 4)" => "81.0", |call| checked_float(call.float(0)?.powf(call.float(1)?));
    "sqrt(x)": "The square root.", "sqrt(6.25)" => "2.5", |call| checked_float(call.float(0)?.sqrt());
    "exp(x)": "e to the power of x.", "round(exp(5))" => "148", |call| checked_float(call.float(0)?.exp());
    "log(x)": "The natural logarithm.", "round(log(148))" => "5", |call| checked_float(call.float(0)?.ln());
    "log2(x)": "The logarithm to base 2.", "log2(64)" => "6.0", |call| checked_float(call.float(0)?.log2());
    "log10(x)": "The logarithm to base 10.", "log10(10000)" => "4.0", |call| checked_float(call.float(0)?.log10());
    "sin(x)": "The sine. Angles are in radians.", "round(100 * sin(1))" => "84", |call| checked_float(call.float(0)?.sin());
    "cos(x)": "The cosine.", "round(100 * cos(1))" => "54", |call| checked_float(call.float(0)?.cos());
    "tan(x)": "The tangent.", "round(100 * tan(1))" => "156", |call| checked_float(call.float(0)?.tan());
    "asin(x)": "The inverse sine.", "round(100 * asin(1))" => "157", |call| checked_float(call.float(0)?.asin());
    "acos(x)": "The inverse cosine.", "round(100 * acos(-1))" => "314", |call| checked_float(call.float(0)?.acos());
    "atan(x)": "The inverse tangent.", "round(100 * atan(1))" => "79", |call| checked_float(call.float(0)?.atan());
    "sinh(x)": "The hyperbolic sine.", "round(100 * sinh(1))" => "118", |call| checked_float(call.float(0)?.sinh());
    "cosh(x)": "The hyperbolic cosine.", "round(100 * cosh(1))" => "154", |call| checked_float(call.float(0)?.cosh());
    "tanh(x)": "The hyperbolic tangent.", "round(100 * tanh(1))" => "76", |call| checked_float(call.float(0)?.tanh());
    "asinh(x)": "The inverse hyperbolic sine.", "round(100 * asinh(3))" => "182", |call| checked_float(asinh(call.float(0)?));
    "acosh(x)": "The inverse hyperbolic cosine.", "round(100 * acosh(3))" => "176", |call| checked_float(acosh(call.float(0)?));
    "atanh(x)": "The inverse hyperbolic tangent.", "round(100 * atanh(0.9))" => "147", |call| checked_float(atanh(call.float(0)?));
    "eq(a, b)": "Like `=`, but a text is never converted.", "eq(8, '8')" => "false",
        |call| Ok(call.value(0).compare(call.value(1)).is_eq().into());
    "random()": "A decimal from 0 to below 1.", "floor(random())" => "0",
        |call| checked_float((call.host.random() >> 11) as f64 / (1_u64 << 53) as f64);
}

fn abs<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(0) {
        other if !other.is_integer() => Err(other.type_error("an integer")),
        number if number.compare(&Value::Int(0)).is_lt() => negate(number),
        number => Ok(number.clone()),
    }
}

pub(super) fn round_to_integer<'r>(number: &Value<'r>, round: fn(f64) -> f64) -> CallResult<'r> {
    if number.is_integer() { Ok(number.clone()) } else { Ok(truncate(round(number.to_float()?))) }
}

// The inverse hyperbolic functions of `std` differ from those of the C library in the last digit. These formulas agree with it.

/// Above this number, `x * x + 1` equals `x * x` in floating-point arithmetic.
const LARGE: f64 = (1 << 28) as f64;

fn asinh(x: f64) -> f64 {
    let (size, root) = (x.abs(), (x * x + 1.0).sqrt());
    let result = match size {
        ..=2.0 => (size + x * x / (1.0 + root)).ln_1p(),
        ..LARGE => (2.0 * size + 1.0 / (root + size)).ln(),
        _ => size.ln() + LN_2,
    };
    result.copysign(x)
}

fn acosh(x: f64) -> f64 {
    let excess = x - 1.0;
    match x {
        ..1.0 => f64::NAN,
        ..=2.0 => (excess + (2.0 * excess + excess * excess).sqrt()).ln_1p(),
        ..LARGE => (2.0 * x - 1.0 / (x + (x * x - 1.0).sqrt())).ln(),
        _ => x.ln() + LN_2,
    }
}

fn atanh(x: f64) -> f64 {
    let (size, double) = (x.abs(), 2.0 * x.abs());
    let ratio = if size < 0.5 { double + double * size / (1.0 - size) } else { double / (1.0 - size) };
    (0.5 * ratio.ln_1p()).copysign(x)
}
