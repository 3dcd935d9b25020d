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

pub(super) const DATA_SET: i64 = 16;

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
        DATA_SET => Form::Plain("dataset_value"),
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
    let value = match carrier(metric) {
        _ if is_null(metric) => Some(Value::Null),
        None => return Ok(true),
        Some((field @ ("dataset_value" | "template_value"), _)) => return Ok(fits(field, datatype)),
        Some((field, raw)) => meaning(field, raw, datatype, budget)?,
    };
    Ok(value.map(|value| set(metric, "value", value)).is_some())
}

/// Returns the field that carries the value, with its content.
fn carrier<'v, 'r>(metric: &'v Value<'r>) -> Option<(&'static str, &'v Value<'r>)> {
    FIELDS.iter().find_map(|field| Some((*field, metric.get(field)?)))
}

fn is_null(metric: &Value<'_>) -> bool {
    metric.get("is_null") == Some(&Value::Bool(true))
}

/// True if this field carries values of the datatype. Most fields need none.
fn fits(field: &str, datatype: Option<i64>) -> bool {
    match datatype.map(form) {
        None => !matches!(field, "int_value" | "long_value" | "bytes_value"),
        Some(None) => false,
        // Releases of Eclipse Tahu differ in this.
        Some(Some(Form::Integer(Unsigned(4)))) => matches!(field, "int_value" | "long_value"),
        Some(Some(Form::Integer(number))) => field == if number.width() == 8 { "long_value" } else { "int_value" },
        Some(Some(Form::Plain(own))) => field == own,
        Some(Some(_)) => field == "bytes_value",
    }
}

/// Returns the value that a field stands for.
fn meaning<'r>(
    field: &str,
    raw: &Value<'r>,
    datatype: Option<i64>,
    budget: &mut Budget,
) -> Result<Option<Value<'r>>, Fault> {
    Ok(match datatype.and_then(form) {
        _ if !fits(field, datatype) => None,
        None | Some(Form::Plain(_)) => Some(raw.clone()),
        Some(Form::Integer(number)) => Unsigned(8).bits(raw).ok().and_then(|bits| integer(bits, number)),
        Some(form) => array(&from_base64(raw)?, form, budget)?,
    })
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

/// Moves `value` into the field of its datatype. A field that stands for the same value stays as it is.
pub(super) fn remove_value(metric: &mut Value<'_>, datatype: Option<i64>, budget: &mut Budget) -> Result<(), Fault> {
    let Value::Object(members) = metric else { return Ok(()) };
    let value = members.remove(b"value").unwrap_or_default();
    let (field, present) = match carrier(metric) {
        Some((field, raw)) => (Some(field), meaning(field, raw, datatype, budget)?),
        None => (None, None),
    };
    let is_unchanged = if is_null(metric) { value == Value::Null } else { present.as_ref() == Some(&value) };
    if value == Value::Missing {
        let Some((field, datatype)) = field.zip(datatype).filter(|_| present.is_none()) else { return Ok(()) };
        return Err(Fault::new(format!("`{field}` has no value of the datatype {datatype}")));
    } else if is_unchanged {
        return Ok(());
    }
    if let Value::Object(members) = metric {
        FIELDS.iter().chain(&["is_null"]).for_each(|field| drop(members.remove(field.as_bytes())));
    }
    let form = datatype.map_or(field.filter(|it| fits(it, None)).map(Form::Plain), form);
    let (field, raw) = match (value, form) {
        (Value::Null, _) => ("is_null", Value::Bool(true)),
        (value, Some(Form::Plain(field))) => (field, value),
        (value, Some(Form::Integer(number))) if number.width() == 8 => ("long_value", number.bits(&value)?.into()),
        (value, Some(Form::Integer(number))) => ("int_value", Value::Int((number.bits(&value)? as u32).into())),
        (Value::Array(items), Some(form)) => ("bytes_value", base64(&array_bytes(&items, form)?)),
        (value, Some(_)) => return Err(value.type_error("an array")),
        (_, None) => {
            return Err(Fault::new("a metric with `value` needs a `datatype`"));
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
