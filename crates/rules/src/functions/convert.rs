//! Functions that test and convert types.

use super::call::{Call, CallResult, rows};
use super::coding::json_decode;
use super::math::round_to_integer;
use crate::fault::Fault;
use crate::value::print::write_decimals;
use crate::value::{Object, Text, Value, number};

/// Maximum length of a formatted decimal number, which is the size of the buffer that Erlang uses.
const DECIMAL_BYTES_MAX: usize = 255;

rows! {
    "str(x)": "The text that a template would show. A decimal gets up to 17 digits behind the point.", "str(18.3)" => r#""18.30000000000000072""#, convert_to_str;
    "str_utf8(x)": "Like `str`, but joins an array of texts and character codes.", "str_utf8([176, 'C'])" => r#""°C""#, str_utf8;
    "float2str(x, digits)": "A decimal with at most so many digits behind the point.", "float2str(18.296, 2)" => r#""18.3""#, float2str;
    "int(x)": "A number, a text with a number or a boolean as an integer. It rounds down.", "int('-4.2')" => "-5",
        |call| if let Value::Bool(it) = call.value(0) { Ok(Value::Int((*it).into())) } else { round_to_integer(&to_number(call.value(0))?, f64::floor) };
    "float(x)": "A number, or a text with a number, as a decimal.", "float('64')" => "64.0", |call| number::checked_float(to_number(call.value(0))?.to_float()?);
    "bool(x)": "True for `true`, `'true'` and 1; false for `false`, `'false'` and 0.", "bool(3 - 2)" => "true", convert_to_bool;
    "map(x)": "An object from a JSON text.", r#"map('{"on": true}')"# => r#"{"on":true}"#, convert_to_map;
    "is_null(x)": "Whether x is missing. JSON `null` is not.", "is_null(payload.other)" => "true", |call| Ok((*call.value(0) == Value::Missing).into());
    "is_not_null(x)": "Whether x is not missing.", "is_not_null(json_decode('null'))" => "true", |call| Ok((*call.value(0) != Value::Missing).into());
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
        other => Ok(other.to_text().into_owned().into()),
    }
}

fn str_utf8<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(0) {
        array @ Value::Array(_) => Ok(flatten_to_text(array)?.into_owned().into()),
        Value::Text(_) => call.str(0).and_then(|_| convert_to_str(call)),
        _ => convert_to_str(call),
    }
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
    let (digits, mut out) = (call.non_negative_int(1)?, Vec::new());
    if digits + "0.".len() + number.abs().log10() as usize > DECIMAL_BYTES_MAX {
        return Err(decimal_too_long());
    }
    write_decimals(number, digits, &mut out);
    Ok(out.into())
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
    let value = match call.value(0) {
        Value::Text(_) => json_decode(call)?,
        Value::Array(items) if items.is_empty() => Value::Object(Object::default()),
        other => other.clone(),
    };
    if let Value::Object(_) = value { Ok(value) } else { Err(value.type_error("an object")) }
}
