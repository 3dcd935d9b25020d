//! Values that JSON cannot carry: missing ones, and bytes that are not UTF-8 (decisions/rules.md#strict-values-and-parameters).

use std::borrow::Cow;

use super::Value;
use crate::fault::Fault;

impl Value<'_> {
    pub(crate) fn has_missing(&self) -> bool {
        match self {
            Value::Array(items) => items.iter().any(Value::has_missing),
            Value::Object(members) => members.iter().any(|(_, value)| value.has_missing()),
            other => matches!(other, Value::Missing),
        }
    }

    /// True if the text of this value would have the word `undefined`, or would be the word `null`.
    pub(crate) fn lacks_text(&self) -> bool {
        matches!(self, Value::Null) || self.has_missing()
    }

    /// Replaces each missing value by `null`.
    pub fn replace_missing(&mut self) {
        match self {
            Value::Missing => *self = Value::Null,
            Value::Array(items) => items.iter_mut().for_each(Value::replace_missing),
            Value::Object(members) => members.0.iter_mut().for_each(|(_, value)| value.replace_missing()),
            _ => {}
        }
    }

    /// Fails if JSON would have U+FFFD in place of some bytes.
    pub fn check_utf8(&self) -> Result<(), Fault> {
        let check = |bytes: &[u8]| match str::from_utf8(bytes) {
            Ok(_) => Ok(()),
            Err(_) => Err(Fault::new("JSON cannot carry bytes that are not UTF-8: select them with base64_encode")),
        };
        match self {
            Value::Text(bytes) => check(bytes),
            Value::Bits(bytes, _) => check(bytes),
            Value::Array(items) => items.iter().try_for_each(Value::check_utf8),
            Value::Object(members) => members.iter().try_for_each(|(key, value)| check(key).and(value.check_utf8())),
            _ => Ok(()),
        }
    }
}

/// Returns a value whose JSON has no made-up text.
pub(crate) fn for_json<'v, 'a>(mut value: Cow<'v, Value<'a>>) -> Result<Cow<'v, Value<'a>>, Fault> {
    value.check_utf8()?;
    if value.has_missing() {
        value.to_mut().replace_missing();
    }
    Ok(value)
}
