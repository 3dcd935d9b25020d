//! Plain text: the value of one resource.

use serde_json::Value as Json;

use super::value::{ResourceType, Value};

pub(super) fn read(payload: &[u8], data_type: Option<ResourceType>) -> Option<Value> {
    let parse = |data_type| Value::parse(data_type, str::from_utf8(payload).ok()?);
    match data_type {
        None | Some(ResourceType::String | ResourceType::Corelnk | ResourceType::Objlnk) => {
            Some(Value::from_string_bytes(payload))
        }
        // Devices send raw bytes without naming a format, so EMQ X 4.4 does not decode them as Base64.
        Some(ResourceType::Opaque) => Some(Value::Opaque(payload.to_vec())),
        Some(ResourceType::Boolean) => parse(ResourceType::Boolean),
        // As in 4.4, the text decides which kind of number it is.
        Some(_) if payload.contains(&b'.') => parse(ResourceType::Float),
        Some(_) => [ResourceType::Integer, ResourceType::Unsigned, ResourceType::Float].into_iter().find_map(parse),
    }
}

pub(super) fn write(value: &Value) -> Vec<u8> {
    match (value, value.to_json()) {
        (Value::Raw(bytes), _) => bytes.clone(),
        (Value::Boolean(truth), _) => vec![b'0' + u8::from(*truth)],
        // JSON may write a float with an exponent, which the plain text format does not allow.
        (Value::Float(number), _) => number.to_string().into(),
        (_, Json::String(text)) => text.into(),
        (_, number) => number.to_string().into(),
    }
}
