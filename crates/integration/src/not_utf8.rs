//! Detects records in which invalid UTF-8 was replaced, because JSON can carry only UTF-8.

use rules::Value;

const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();

/// True if `data`, rendered from `value`, has U+FFFD in place of invalid UTF-8. Usually this costs only one byte search.
pub(crate) fn was_replaced(value: &Value<'_>, data: &[u8]) -> bool {
    data.contains(&REPLACEMENT[0])
        && value.check_utf8().is_err()
        && data.windows(REPLACEMENT.len()).any(|bytes| bytes == REPLACEMENT)
}
