//! The record of a result that its action cannot write safely. It becomes a dead letter, and no sink sees it.

use serde_json::json;

use crate::sinks::data::{Format, Reader, Writer};

pub(crate) fn encode(error: &str, result: &rules::Value<'_>, out: &mut Vec<u8>) {
    let mut parts = Writer::new(Format::Unrendered, out);
    parts.part(error.as_bytes());
    parts.part_with(|out| result.write_json(out));
}

/// `None` for other records.
pub(super) fn error(data: &[u8]) -> Option<&str> {
    Reader::new(Format::Unrendered, data)?.next_text()
}

pub(super) fn describe(data: &[u8]) -> Option<serde_json::Value> {
    let result = Reader::new(Format::Unrendered, data)?.nth(1)?;
    Some(json!({ "target": "the result of the rule", "payload": String::from_utf8_lossy(result) }))
}
