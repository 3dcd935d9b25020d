//! Functions that test and convert types.

use super::call::{Call, CallResult, rows};
use super::math::round_to_integer;
use crate::fault::Fault;
use crate::json;
use crate::value::print::write_decimals;
use crate::value::{Object, Text, Value, number};

/// Maximum length of a formatted decimal number, which is the size of the buffer that Erlang uses.
const DECIMAL_BYTES_MAX: usize = 255;

rows! {
    "str(x)": "The text that a template would show. A decimal gets up to 17 digits behind the point.", "str(18.3)" => r#""18.30000000000000072""#, convert_to_str;
    "str_utf8(x)": "Like `str`, but joins an array of texts and character codes.", "str_utf8([176, 'C'])" => r#""°C""#, str_utf8;
    "str_utf16_le(x)": "The same in UTF-16, with the low byte first.", "bin2hexstr(str_utf16_le('°C'))" => r#""B0004300""#, str_utf16_le;
    "float2str(x, digits)": "A decimal with at most so many digits behind the point.", "float2str(18.296, 2)" => r#""18.3""#, float2str;
    "int(x)": "A number, a text with a number or a boolean as an integer. It rounds down.", "int('-4.2')" => "-5",
        |call| if let Value::Bool(it) = call.value(0) { Ok(Value::Int((*it).into())) } else { round_to_integer(&to_number(call.value(0))?, f64::floor) };
    "float(x)": "A number, or a text with a number, as a decimal.", "float('64')" => "64.0", |call| number::checked_float(to_number(call.value(0))?.to_float()?);
    "float(x, digits)": "The same, rounded to so many digits behind the point.", "float('18.296', 2)" => "18.3", rounded_float;
    "bool(x)": "True for `true`, `'true'` and 1; false for `false`, `'false'` and 0.", "bool(3 - 2)" => "true", convert_to_bool;
    "map(x)": "An object from a JSON text.", r#"map('{"on": true}')"# => r#"{"on":true}"#, convert_to_map;
    "is_null(x)": "Whether x is missing. JSON `null` is not.", "is_null(payload.other)" => "true", |call| Ok((*call.value(0) == Value::Missing).into());
    "is_not_null(x)": "Whether x is not missing.", "is_not_null(json_decode('null'))" => "true", |call| Ok((*call.value(0) != Value::Missing).into());
    "is_null_var(x)": "Whether x is missing or JSON `null`.", "is_null_var(json_decode('null'))" => "true",
        |call| Ok(matches!(call.value(0), Value::Missing | Value::Null).into());
    "is_not_null_var(x)": "Whether x is neither.", "is_not_null_var(payload.other)" => "false",
        |call| Ok((!matches!(call.value(0), Value::Missing | Value::Null)).into());
    "is_empty(x)": "Whether x is an empty text, array or object. Any other text must be a JSON object.", "is_empty('{}')" => "true", is_empty;
    "coalesce(a[, b])": "The first of two values, or of the elements of one array, that is not missing. With `strict_values` it passes over `null` too.", "coalesce(payload.other, 0)" => "0",
        |call| first_value(call, |value| *value != Value::Missing);
    "coalesce_ne(a[, b])": "The same, but it also passes over empty texts and arrays.", "coalesce_ne(['', payload.other, 'x'])" => r#""x""#,
        |call| first_value(call, |value| *value != Value::Missing && !is_empty_sequence(value));
    "is_str(x)": "Whether x is a text.", "is_str(topic)" => "true", |call| Ok(call.value(0).as_bytes().is_some().into());
    "is_bool(x)": "Whether x is a boolean.", "is_bool(qos > 0)" => "true", |call| Ok(matches!(call.value(0), Value::Bool(_)).into());
    "is_int(x)": "Whether x is an integer.", "is_int(6.0)" => "false", |call| Ok(call.value(0).is_integer().into());
    "is_float(x)": "Whether x is a decimal.", "is_float(6.0)" => "true", |call| Ok(matches!(call.value(0), Value::Float(_)).into());
    "is_num(x)": "Whether x is an integer or a decimal.", "is_num('6')" => "false", |call| Ok(call.value(0).is_number().into());
    "is_map(x)": "Whether x is an object.", "is_map(pub_props)" => "true", |call| Ok(matches!(call.value(0), Value::Object(_)).into());
    "is_array(x)": "Whether x is an array.", "is_array([4..6])" => "true", |call| Ok(matches!(call.value(0), Value::Array(_)).into());
}

fn convert_to_str<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(0) {
        text @ Value::Text(_) => Ok(text.clone()),
        Value::Float(it) if it.abs() >= 1e237 => Err(decimal_too_long()),
        other @ Value::Bits(..) => Err(other.type_error("whole bytes")),
        other => Ok(call.dialect.text(other).into_owned().into()),
    }
}

fn str_utf8<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(0) {
        array @ Value::Array(_) => Ok(flatten_to_text(array)?.into_owned().into()),
        Value::Text(_) => call.str(0).and_then(|_| convert_to_str(call)),
        _ => convert_to_str(call),
    }
}

fn str_utf16_le<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let text = str_utf8(call)?;
    let text = text.as_str().ok_or_else(|| Fault::new("a text is not UTF-8"))?;
    Ok(text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>().into())
}

/// Returns a text unchanged, or joins the texts and character codes of an array. Erlang accepts both as a string.
pub(super) fn flatten_to_text<'v>(value: &'v Value) -> Result<Text<'v>, Fault> {
    fn append_flattened_text(items: &[Value], out: &mut Vec<u8>) -> Option<()> {
        for item in items {
            match item {
                Value::Array(items) => append_flattened_text(items, out)?,
                Value::Int(code) => {
                    out.extend(char::from_u32((*code).try_into().ok()?)?.encode_utf8(&mut [0; 4]).bytes())
                }
                other => out.extend(other.as_bytes()?),
            }
        }
        Some(())
    }
    let mut out = Vec::new();
    match value {
        Value::Text(text) => Ok(Text::Borrowed(text)),
        Value::Array(items) if append_flattened_text(items, &mut out).is_some() => Ok(out.into()),
        other => Err(other.type_error("a text")),
    }
}

fn float2str<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let Value::Float(number) = *call.value(0) else { return Err(call.value(0).type_error("a decimal")) };
    format_decimal(number, call.non_negative_int(1)?).map(Value::from)
}

fn rounded_float<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let text = format_decimal(to_number(call.value(0))?.to_float()?, call.non_negative_int(1)?)?;
    number::checked_float(number::parse(&text)?.to_float()?)
}

fn format_decimal(number: f64, digits: usize) -> Result<Vec<u8>, Fault> {
    let mut out = Vec::new();
    if digits + "0.".len() + number.abs().log10() as usize > DECIMAL_BYTES_MAX {
        return Err(decimal_too_long());
    }
    write_decimals(number, digits, &mut out);
    Ok(out)
}

fn decimal_too_long() -> Fault {
    Fault::new(format!("the decimal would have more than {DECIMAL_BYTES_MAX} characters"))
}

fn to_number<'r>(value: &Value<'r>) -> CallResult<'r> {
    if let Value::Text(text) = value { number::parse(text) } else { Ok(value.clone()) }
}

fn convert_to_bool<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match (call.value(0), call.value(0).as_bytes()) {
        (Value::Bool(true) | Value::Int(1) | Value::Float(1.0), _) | (_, Some(b"true")) => Ok(true.into()),
        (Value::Bool(false) | Value::Int(0) | Value::Float(0.0), _) | (_, Some(b"false")) => Ok(false.into()),
        (other, _) => Err(other.type_error("true, false, 1 or 0")),
    }
}

fn convert_to_map<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    to_object(call, 0).map(Value::Object)
}

/// Reads an argument that is an object, or a JSON text with one.
pub(super) fn to_object<'r>(call: &mut Call<'r, '_>, index: usize) -> Result<Object<'r>, Fault> {
    let value = match call.value(index) {
        Value::Text(Text::Borrowed(text)) => json::parse(text, call.budget)?,
        Value::Text(text) => json::parse(text, call.budget)?.into_owned(),
        Value::Array(items) if items.is_empty() => Value::Object(Object::default()),
        other => other.clone(),
    };
    if let Value::Object(object) = value { Ok(object) } else { Err(value.type_error("an object")) }
}

fn is_empty_sequence(value: &Value) -> bool {
    value.as_bytes().is_some_and(<[u8]>::is_empty) || matches!(value, Value::Array(items) if items.is_empty())
}

fn is_empty<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(0) {
        value if is_empty_sequence(value) => Ok(true.into()),
        Value::Array(_) => Ok(false.into()),
        _ => Ok((to_object(call, 0)?.iter().len() == 0).into()),
    }
}

fn first_value<'r>(call: &Call<'r, '_>, is_wanted: fn(&Value) -> bool) -> CallResult<'r> {
    let values = if call.has_argument(1) { call.arguments } else { call.array(0)? };
    let is_null = |value: &Value| call.is_strict && matches!(value, Value::Null);
    Ok(values.iter().find(|value| is_wanted(value) && !is_null(value)).cloned().into())
}
