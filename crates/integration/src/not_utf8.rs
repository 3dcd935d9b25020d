//! Detects records in which invalid UTF-8 was replaced, because JSON can carry only UTF-8.

use rules::Value;

const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();

/// True if `data`, rendered from `value`, has U+FFFD in place of invalid UTF-8. Usually this costs only one byte search.
pub(crate) fn was_replaced(value: &Value<'_>, data: &[u8]) -> bool {
    data.contains(&REPLACEMENT[0])
        && has_invalid_utf8(value)
        && data.windows(REPLACEMENT.len()).any(|bytes| bytes == REPLACEMENT)
}

fn has_invalid_utf8(value: &Value<'_>) -> bool {
    match value {
        Value::Text(bytes) => str::from_utf8(bytes).is_err(),
        Value::Bits(bytes, _) => str::from_utf8(bytes).is_err(),
        Value::Array(items) => items.iter().any(has_invalid_utf8),
        Value::Object(members) => {
            members.iter().any(|(key, value)| str::from_utf8(key).is_err() || has_invalid_utf8(value))
        }
        _ => false,
    }
}
