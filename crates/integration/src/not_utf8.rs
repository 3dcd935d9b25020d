//! Finds the records that have lost bytes, because JSON carries only UTF-8.

use rules::Value;

const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();

/// True if the data that was written for a value has U+FFFD in place of other bytes. Most data costs one search for a byte.
pub(crate) fn was_replaced(value: &Value<'_>, data: &[u8]) -> bool {
    data.contains(&REPLACEMENT[0])
        && has_other_bytes(value)
        && data.windows(REPLACEMENT.len()).any(|bytes| bytes == REPLACEMENT)
}

fn has_other_bytes(value: &Value<'_>) -> bool {
    match value {
        Value::Text(bytes) => str::from_utf8(bytes).is_err(),
        Value::Bits(bytes, _) => str::from_utf8(bytes).is_err(),
        Value::Array(items) => items.iter().any(has_other_bytes),
        Value::Object(members) => {
            members.iter().any(|(key, value)| str::from_utf8(key).is_err() || has_other_bytes(value))
        }
        _ => false,
    }
}
