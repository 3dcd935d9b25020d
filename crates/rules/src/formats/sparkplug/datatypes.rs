//! Converts between the `value` of a metric and the field that carries it, such as `int_value` (Sparkplug 3.0, section 6.4.16).

use super::set;
use crate::fault::{Budget, Fault};
use crate::formats::number::Number::{self, Float, Signed, Unsigned};
use crate::formats::{base64, from_base64};
use crate::value::{VALUE_BYTES, Value};

/// The fields of which a metric has one. The last two are not repeated as `value`.
const FIELDS: [&str; 9] = [
    "int_value",
    "long_value",
    "float_value",
    "double_value",
    "boolean_value",
    "string_value",
    "bytes_value",
    "dataset_value",
    "template_value",
];

/// The way in which a datatype travels.
enum Form {
    /// An unsigned integer with these bits.
    Integer(Number),
    /// This field, as it is.
    Plain(&'static str),
    /// An array of little-endian numbers in `bytes_value`.
    Numbers(Number),
    /// A count of 32 bits, and then one bit for each item.
    Booleans,
    /// Texts that each end with a zero byte.
    Texts,
}

fn form(datatype: i64) -> Option<Form> {
    Some(match datatype {
        1..=4 => Form::Integer(Signed(1 << (datatype - 1))),
        5..=8 => Form::Integer(Unsigned(1 << (datatype - 5))),
        9 => Form::Plain("float_value"),
        10 => Form::Plain("double_value"),
        11 => Form::Plain("boolean_value"),
        12 | 14 | 15 => Form::Plain("string_value"),
        13 => Form::Integer(Unsigned(8)),
        16 => Form::Plain("dataset_value"),
        17 | 18 => Form::Plain("bytes_value"),
        19 => Form::Plain("template_value"),
        22..=25 => Form::Numbers(Signed(1 << (datatype - 22))),
        26..=29 => Form::Numbers(Unsigned(1 << (datatype - 26))),
        30 => Form::Numbers(Float(4)),
        31 => Form::Numbers(Float(8)),
        32 => Form::Booleans,
        33 => Form::Texts,
        34 => Form::Numbers(Signed(8)),
        _ => return None,
    })
}

pub(super) fn unsigned(value: &Value<'_>) -> Option<u64> {
    match value {
        Value::Int(it) => u64::try_from(*it).ok(),
        Value::BigInt(it) => u64::try_from(&**it).ok(),
        _ => None,
    }
}

/// Gives a metric, or a part of one, its `value`. Returns false if its field has no meaning by this datatype, or without one.
pub(super) fn add_value(metric: &mut Value<'_>, datatype: Option<i64>, budget: &mut Budget) -> Result<bool, Fault> {
    let found = FIELDS[..7].iter().find_map(|field| Some((*field, metric.get(field)?)));
    let value = match (found, datatype.and_then(form)) {
        _ if metric.get("is_null") == Some(&Value::Bool(true)) => Some(Value::Null),
        (None, _) => return Ok(true),
        (Some(("int_value" | "long_value", raw)), Some(Form::Integer(number))) => {
            unsigned(raw).and_then(|bits| integer(bits, number))
        }
        (Some(("bytes_value", raw)), Some(Form::Plain("bytes_value"))) => Some(raw.clone()),
        (Some(("bytes_value", raw)), Some(form)) => array(&from_base64(raw)?, form, budget)?,
        (Some(("int_value" | "long_value" | "bytes_value", _)), _) => None,
        (Some((_, raw)), _) => Some(raw.clone()),
    };
    Ok(value.map(|value| set(metric, "value", value)).is_some())
}

/// Libraries extend the sign of a short integer to 32 or 64 bits, or not at all.
fn integer(bits: u64, number: Number) -> Option<Value<'static>> {
    let value = number.value(bits);
    let extended = number.bits(&value).ok()?;
    [u64::MAX >> (64 - 8 * number.width()), u32::MAX.into(), u64::MAX]
        .iter()
        .any(|mask| extended & mask == bits)
        .then_some(value)
}

fn array(bytes: &[u8], form: Form, budget: &mut Budget) -> Result<Option<Value<'static>>, Fault> {
    Ok(match form {
        Form::Numbers(number) => number.array(bytes, true, budget)?,
        Form::Booleans => {
            budget.spend_bytes(8 * bytes.len() * VALUE_BYTES)?;
            bytes.split_first_chunk().and_then(|(count, flags)| {
                let flag = |at: usize| Some(Value::Bool(flags.get(at / 8)? << (at % 8) & 0x80 != 0));
                (0..u32::from_le_bytes(*count) as usize).map(flag).collect::<Option<_>>().map(Value::Array)
            })
        }
        Form::Texts => {
            budget.spend_bytes(bytes.iter().filter(|byte| **byte == 0).count() * VALUE_BYTES)?;
            str::from_utf8(bytes)
                .ok()
                .map(|all| Value::array(all.split_terminator('\0').map(|it| it.to_owned().into())))
        }
        Form::Integer(_) | Form::Plain(_) => None,
    })
}

/// Moves `value` into the field of its datatype, unless the metric has such a field.
pub(super) fn remove_value(metric: &mut Value<'_>, datatype: Option<i64>) -> Result<(), Fault> {
    let Value::Object(members) = metric else { return Ok(()) };
    let value = members.remove(b"value").unwrap_or_default();
    if value == Value::Missing || FIELDS.iter().any(|field| members.get(field.as_bytes()).is_some()) {
        return Ok(());
    }
    let (field, raw) = match (value, datatype.and_then(form)) {
        (Value::Null, _) => ("is_null", Value::Bool(true)),
        (value, Some(Form::Plain(field))) => (field, value),
        (value, Some(Form::Integer(number))) if number.width() == 8 => ("long_value", number.bits(&value)?.into()),
        (value, Some(Form::Integer(number))) => ("int_value", Value::Int((number.bits(&value)? as u32).into())),
        (Value::Array(items), Some(form)) => ("bytes_value", base64(&array_bytes(&items, form)?)),
        (value, Some(_)) => return Err(value.type_error("an array")),
        (_, None) => {
            return Err(Fault::new("a metric with `value` needs a `datatype`, or a member such as `int_value`"));
        }
    };
    set(metric, field, raw);
    Ok(())
}

fn array_bytes(items: &[Value<'_>], form: Form) -> Result<Vec<u8>, Fault> {
    let mut bytes = if matches!(form, Form::Booleans) { (items.len() as u32).to_le_bytes().into() } else { Vec::new() };
    for (at, item) in items.iter().enumerate() {
        match (&form, item) {
            (Form::Numbers(number), _) => bytes.extend(&number.bits(item)?.to_le_bytes()[..number.width()]),
            (Form::Booleans, Value::Bool(flag)) => {
                bytes.resize(4 + at / 8 + 1, 0);
                bytes[4 + at / 8] |= u8::from(*flag) << (7 - at % 8);
            }
            (Form::Booleans, _) => return Err(item.type_error("a boolean")),
            _ => {
                let text = item.as_str().filter(|it| !it.contains('\0'));
                bytes.extend(text.ok_or_else(|| item.type_error("a text without U+0000"))?.bytes().chain([0]));
            }
        }
    }
    Ok(bytes)
}
