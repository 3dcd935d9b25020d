//! The JSON format of LwM2M 1.0, a predecessor of SenML.

use ciborium::Value as Item;
use serde_json::json;

use super::cbor::{self, field};
use super::entries::ContentError::Malformed;
use super::entries::{ContentError, ContentWriter};
use super::value::Value;
use crate::lwm2m::path::Path;

pub(super) fn read(asked: &str, payload: &[u8], out: &mut ContentWriter) -> Result<(), ContentError> {
    let Ok(Item::Map(document)) = serde_json::from_slice(payload) else { return Err(Malformed) };
    let base_name = text_field(&document, "bn")?.map(|name| name.trim_end_matches('/'));
    let (base_time, asked) = (field(&document, "bt"), asked.trim_end_matches('/'));
    let Some(elements) = field(&document, "e") else { return Ok(()) };
    for element in elements.as_array().ok_or(Malformed)? {
        let element = element.as_map().ok_or(Malformed)?;
        let name = text_field(element, "n")?.unwrap_or_default();
        let relative = name.trim_start_matches('/');
        let path = match base_name {
            // As in 4.4, the path of an element without a name ends with a slash.
            Some(base_name) => format!("{base_name}/{relative}"),
            None if name.is_empty() => asked.to_owned(),
            None if is_absolute_path(name, asked) => format!("/{relative}"),
            None => format!("{asked}/{relative}"),
        };
        let value = ["v", "bv", "ov", "sv"].into_iter().find_map(|key| field(element, key));
        let value = value.map_or(Some(Value::Absent), cbor::item_to_value).ok_or(Malformed)?;
        let time = match [base_time, field(element, "t")] {
            [None, None] => None,
            terms => Some(cbor::sum(terms).ok_or(Malformed)?),
        };
        out.push(&path, &value, time.as_ref())?;
    }
    Ok(())
}

/// True if `name` is an absolute path. Without a base name, some devices send paths relative to the request.
fn is_absolute_path(name: &str, asked: &str) -> bool {
    let paths = Path::parse(name).zip(Path::parse(asked));
    paths.is_some_and(|(name, asked)| name.has_value() && name.ids().starts_with(asked.ids()))
}

fn text_field<'a>(map: &'a [(Item, Item)], name: &str) -> Result<Option<&'a str>, ContentError> {
    field(map, name).map(|item| item.as_text().ok_or(Malformed)).transpose()
}

pub(super) fn write(base: Path, values: &[(Path, Value)]) -> Vec<u8> {
    let base_name = format!("{}/", base.prefix(2).unwrap_or(base));
    let element = |(path, value): &(Path, Value)| {
        let key = match value {
            Value::Boolean(_) => "bv",
            Value::Link(..) => "ov",
            Value::Text(_) | Value::Opaque(_) | Value::Raw(_) => "sv",
            _ => "v",
        };
        json!({"n": path.to_string().strip_prefix(&base_name), key: value.to_json()})
    };
    json!({"bn": base_name, "e": values.iter().map(element).collect::<Vec<_>>()}).to_string().into()
}
