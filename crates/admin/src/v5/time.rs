//! Times of `/api/v5`: RFC 3339 in the time zone of the node.

pub(crate) use platform::format::rfc3339;
use platform::format::{read_seconds, read_time};
use serde_json::Value;

use super::error::{Error, Result};

/// Formats milliseconds since 1970: `2024-03-05T08:00:00.120+01:00`.
pub(crate) fn rfc3339_ms(ms: u64) -> String {
    let text = rfc3339(ms / 1_000);
    let (local, offset) = text.split_at(text.len() - "+00:00".len());
    format!("{local}.{:03}{offset}", ms % 1_000)
}

/// Formats the end of something in seconds since 1970. `None` is `infinity`.
pub(crate) fn end_text(seconds: Option<u64>) -> String {
    seconds.map_or_else(|| "infinity".to_owned(), rfc3339)
}

/// Reads RFC 3339 or seconds since 1970. `infinity` and `null` are `None`.
pub(crate) fn parse_seconds(name: &str, time: &Value) -> Result<Option<u64>> {
    let seconds = match time {
        Value::Null => return Ok(None),
        Value::String(text) if text == "infinity" => return Ok(None),
        Value::String(text) => text.parse().ok().or_else(|| read_seconds(text).ok()),
        other => other.as_u64(),
    };
    seconds.map(Some).ok_or_else(|| Error::bad_request(format!("{name} must be RFC 3339 or seconds since 1970")))
}

/// Reads RFC 3339 or milliseconds since 1970.
pub(super) fn parse_ms(name: &str, text: &str) -> Result<u64> {
    let wrong = || Error::bad_request(format!("{name} must be RFC 3339 or milliseconds since 1970"));
    text.parse().ok().or_else(|| Some(read_time(text).ok()? / 1_000)).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_they_are_written() {
        assert_eq!(parse_ms("t", &rfc3339_ms(1_709_622_000_007)), Ok(1_709_622_000_007));
        assert_eq!(parse_ms("t", "2024-03-05T08:00:00.5 01:00"), Ok(1_709_622_000_500));
        for end in [None, Some(1_709_622_000)] {
            assert_eq!(parse_seconds("t", &end_text(end).into()), Ok(end));
        }
        assert!(parse_seconds("t", &(-1).into()).is_err() && parse_ms("t", "today").is_err());
    }
}
