//! Functions of arrays and objects.

use std::borrow::Cow;

use super::call::{Call, CallResult, rows};
use super::convert::to_object;
use crate::fault::{DEPTH_MAX, Fault};
use crate::path::{self, PathSegment};
use crate::value::{Object, Value};

rows! {
    "nth(n, array)": "Element n, from 1. Beyond the ends it is a fault.", "nth(2, [7, 8, 9])" => "8",
        |call| require_element(call.array(1)?.get(call.non_negative_int(0)?.wrapping_sub(1)));
    "first(array)": "The first element.", "first([7, 8, 9])" => "7", |call| require_element(call.array(0)?.first());
    "last(array)": "The last element.", "last([7, 8, 9])" => "9", |call| require_element(call.array(0)?.last());
    "length(array)": "The number of elements.", "length([7, 8, 9])" => "3", |call| Ok(call.array(0)?.len().into());
    "sublist(n, array)": "The first n elements.", "sublist(2, [7, 8, 9])" => "[7,8]", |call| sublist(call.array(1)?, 1, call.int(0)?);
    "sublist(from, n, array)": "Up to n elements from a position, which counts from 1.", "sublist(2, 5, [7, 8, 9])" => "[8,9]",
        |call| sublist(call.array(2)?, call.int(0)?, call.int(1)?);
    "contains(x, array)": "Whether an element equals x and has its type.", "contains(8, [7, 8, 9])" => "true",
        |call| Ok(call.array(1)?.contains(call.value(0)).into());
    "map_new()": "An empty object.", "map_new()" => "{}", |_| Ok(Value::Object(Object::default()));
    "map_get(path, object[, default])": "The value at keys that are separated by dots.", "map_get('gps.lat', payload, 0)" => "0", map_get;
    "map_put(path, value, object)": "A copy with a value at such a path.", "map_put('gps.lat', 48, map_new())" => r#"{"gps":{"lat":48}}"#, map_put;
    "mget(key, object[, default])": "The value of one key, which may have dots.", r#"mget('v1.2', map('{"v1.2": 5}'))"# => "5", mget;
    "mput(key, value, object)": "A copy with a value for one key.", "mput('v1.2', 5, map_new())" => r#"{"v1.2":5}"#, mput;
    "map_keys(object)": "The keys, sorted. This function and the next three also take a JSON text.", "map_keys(payload)" => r#"["msg"]"#,
        |call| map_members(call, |key, _| key);
    "map_values(object)": "The values, in the order of their keys.", "map_values(payload)" => r#"["hello"]"#, |call| map_members(call, |_, value| value);
    "map_to_entries(object)": "An array of objects with `key` and `value`.", "map_to_entries(payload)" => r#"[{"value":"hello","key":"msg"}]"#,
        |call| map_members(call, |key, value| Value::object([("key", key), ("value", value)]));
    "map_size(object)": "The number of members.", "map_size(payload)" => "1", |call| Ok(to_object(call, 0)?.iter().len().into());
}

fn require_element<'r>(element: Option<&Value<'r>>) -> CallResult<'r> {
    element.cloned().ok_or_else(|| Fault::new("the array has no such element"))
}

pub(crate) fn sublist<'r>(items: &[Value<'r>], from: i64, length: i64) -> CallResult<'r> {
    let start =
        usize::try_from(from.saturating_sub(1)).map_err(|_| Fault::new("a range begins before the first element"))?;
    let Some(rest) = items.get(start..) else { return Ok(Value::array([])) };
    let length = usize::try_from(length).map_err(|_| Fault::new("a range runs backwards"))?;
    Ok(Value::array(rest.iter().take(length).cloned()))
}

pub(super) fn parse_dotted_path(text: &[u8]) -> Result<Vec<PathSegment<'static>>, Fault> {
    let steps: Vec<_> = PathSegment::from_dotted_keys(text).take(DEPTH_MAX + 1).collect();
    if steps.len() > DEPTH_MAX { Err(Fault::too_deep()) } else { Ok(steps) }
}

fn map_get<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let value = path::get(call.value(1), &parse_dotted_path(call.bytes(0)?)?, call.budget)?;
    Ok(if value == Value::Missing { call.value(2).clone() } else { value })
}

fn map_put<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let mut target = if let object @ Value::Object(_) = call.value(2) { object.clone() } else { Value::Missing };
    let path: Vec<PathSegment> = parse_dotted_path(call.bytes(0)?)?;
    path::put(&mut target, path, call.value(1).clone(), call.budget)?;
    Ok(target)
}

fn mget<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let object = object_argument(call, 1)?;
    let key = call.value(0).as_bytes().or(call.value(0).atom_name().map(str::as_bytes));
    Ok(key.and_then(|key| object.get(key)).unwrap_or(call.value(2)).clone())
}

fn mput<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let mut object = object_argument(call, 2)?.into_owned();
    *object.entry(call.value(0).to_text().into_owned().into()) = call.value(1).clone();
    Ok(Value::Object(object))
}

fn map_members<'r>(call: &mut Call<'r, '_>, item: fn(Value<'r>, Value<'r>) -> Value<'r>) -> CallResult<'r> {
    Ok(Value::array(to_object(call, 0)?.iter().map(|(key, value)| item(key.to_vec().into(), value.clone()))))
}

/// Reads an object. The extended dialect also takes a JSON text.
fn object_argument<'r, 'c>(call: &mut Call<'r, 'c>, index: usize) -> Result<Cow<'c, Object<'r>>, Fault> {
    match call.value(index) {
        Value::Object(object) => Ok(Cow::Borrowed(object)),
        other if call.dialect.is_classic() => Err(other.type_error("an object")),
        _ => to_object(call, index).map(Cow::Owned),
    }
}
