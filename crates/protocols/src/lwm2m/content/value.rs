//! The data types of resources, and their values in the JSON of commands and uplinks.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use serde_json::Value as Json;

/// The data type of a resource (OMA LwM2M Core 1.1, appendix C).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceType {
    /// UTF-8 text.
    String,
    /// A signed number of up to 64 bits.
    Integer,
    /// An unsigned number of up to 64 bits.
    Unsigned,
    /// A floating-point number of 32 or 64 bits.
    Float,
    /// True or false.
    Boolean,
    /// Bytes.
    Opaque,
    /// Seconds since 1970.
    Time,
    /// The ids of an object and one of its instances.
    Objlnk,
    /// Text in the link format.
    Corelnk,
}

impl ResourceType {
    const NAMES: [(ResourceType, &str); 9] = [
        (ResourceType::String, "String"),
        (ResourceType::Integer, "Integer"),
        (ResourceType::Unsigned, "Unsigned Integer"),
        (ResourceType::Float, "Float"),
        (ResourceType::Boolean, "Boolean"),
        (ResourceType::Opaque, "Opaque"),
        (ResourceType::Time, "Time"),
        (ResourceType::Objlnk, "Objlnk"),
        (ResourceType::Corelnk, "Corelnk"),
    ];

    /// Reads the name of a type, ignoring case and separators.
    pub fn from_name(text: &str) -> Option<ResourceType> {
        fn normalized_name_bytes(text: &str) -> impl Iterator<Item = u8> {
            text.bytes().filter(u8::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase())
        }
        ResourceType::NAMES
            .into_iter()
            .find(|(_, name)| normalized_name_bytes(name).eq(normalized_name_bytes(text)))
            .map(|(found, _)| found)
    }

    /// The name of the type in OMA's object definition files.
    pub fn name(self) -> &'static str {
        ResourceType::NAMES.into_iter().find(|(one, _)| *one == self).map_or("", |(_, name)| name)
    }
}

/// The value of a resource or resource instance.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    /// No value: the record has only a name.
    Absent,
    Text(String),
    Integer(i64),
    Unsigned(u64),
    Float(f64),
    Boolean(bool),
    Opaque(Vec<u8>),
    Time(i64),
    Link(u16, u16),
    /// The bytes of a resource without a known type, or of a string that is not UTF-8.
    Raw(Vec<u8>),
}

impl Value {
    /// Reads a value from its text.
    pub fn parse(data_type: ResourceType, text: &str) -> Option<Value> {
        let word = text.trim();
        // Some JSON encoders write the integer 5 as `5.0`.
        let whole = word.strip_suffix(".0").unwrap_or(word);
        Some(match data_type {
            ResourceType::String | ResourceType::Corelnk => Value::Text(text.to_owned()),
            ResourceType::Integer => Value::Integer(whole.parse().ok()?),
            ResourceType::Unsigned => Value::Unsigned(whole.parse().ok()?),
            ResourceType::Time => Value::Time(whole.parse().ok()?),
            ResourceType::Float => Value::Float(word.parse().ok().filter(|number: &f64| number.is_finite())?),
            ResourceType::Boolean if word == "1" || word.eq_ignore_ascii_case("true") => Value::Boolean(true),
            ResourceType::Boolean if word == "0" || word.eq_ignore_ascii_case("false") => Value::Boolean(false),
            ResourceType::Boolean => return None,
            ResourceType::Opaque => Value::Opaque(from_base64(word)?),
            ResourceType::Objlnk => {
                let (object, instance) = word.split_once(':')?;
                Value::Link(object.parse().ok()?, instance.parse().ok()?)
            }
        })
    }

    /// Returns a text value if the bytes are UTF-8, and otherwise a raw value.
    pub fn from_string_bytes(bytes: &[u8]) -> Value {
        str::from_utf8(bytes).map_or_else(|_| Value::Raw(bytes.to_vec()), |text| Value::Text(text.to_owned()))
    }

    /// Returns the value as an uplink shows it. NaN and the infinities become `null`.
    pub fn to_json(&self) -> Json {
        match self {
            Value::Absent => Json::Null,
            Value::Text(text) => text.as_str().into(),
            Value::Integer(number) | Value::Time(number) => (*number).into(),
            Value::Unsigned(number) => (*number).into(),
            Value::Float(number) => (*number).into(),
            Value::Boolean(truth) => (*truth).into(),
            Value::Opaque(bytes) | Value::Raw(bytes) => BASE64_STANDARD.encode(bytes).into(),
            Value::Link(object, instance) => format!("{object}:{instance}").into(),
        }
    }
}

/// Decodes standard and URL-safe Base64, with or without padding and line breaks.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    let standard = |digit| match digit {
        b'-' => b'+',
        b'_' => b'/',
        other => other,
    };
    let digits = text.trim_end_matches('=').bytes().filter(|digit| !digit.is_ascii_whitespace());
    BASE64_STANDARD_NO_PAD.decode(digits.map(standard).collect::<Vec<_>>()).ok()
}
