//! Lenient parsing of JSON values as scripts and spreadsheets write them, in exports and requests. `None` means unreadable:
//! callers must reject the field by name, and never use a default instead.

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use serde_json::Value;

/// Reads a time or a duration: `7`, `7.5`, `"7"` or `"7e0"`. A fraction is cut off.
pub fn time(value: &Value) -> Option<u64> {
    let number = match value {
        Value::Number(number) => number.clone(),
        Value::String(text) => text.trim().parse().ok()?,
        _ => return None,
    };
    let fits = |number: &f64| (0.0..u64::MAX as f64).contains(number);
    number.as_u64().or_else(|| number.as_f64().filter(fits).map(|number| number as u64))
}

/// Reads an optional time, such as the end of a ban. Returns `Some(None)` for `null`, `"undefined"` and `"infinity"`.
pub fn optional_time(value: &Value) -> Option<Option<u64>> {
    if value.is_null() || value == "undefined" || value == "infinity" { Some(None) } else { time(value).map(Some) }
}

/// Reads the expiry time of an API application. Web forms send an empty string for "never", and 4.4 stores it.
pub fn application_expiry(value: &Value) -> Option<Option<u64>> {
    if value == "" { Some(None) } else { optional_time(value) }
}

/// Reads a QoS: `1`, `1.0` or `"1"`.
pub fn qos(value: &Value) -> Option<u8> {
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
    (0..=2).find(|level| number == Some(f64::from(*level)))
}

/// Decodes base64 like Erlang, which skips white space and unused bits.
pub fn base64(text: &str) -> Option<Vec<u8>> {
    const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
    const ENGINE: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::STANDARD, CONFIG);
    let without_space = |_| ENGINE.decode(text.split_ascii_whitespace().collect::<String>());
    ENGINE.decode(text).or_else(without_space).ok()
}
