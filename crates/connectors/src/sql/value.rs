//! The value of a column, and its meaning as text or number.

use std::borrow::Cow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Boolean(bool),
    Integer(i64),
    /// The digits of a number that is fractional or does not fit into `Integer`.
    Decimal(String),
    Text(String),
    /// Bytes that are not UTF-8.
    Bytes(Vec<u8>),
}

impl Value {
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Value {
        String::from_utf8(bytes).map_or_else(|error| Value::Bytes(error.into_bytes()), Value::Text)
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Value::Null | Value::Boolean(_) | Value::Integer(_) => 0,
            Value::Decimal(text) | Value::Text(text) => text.capacity(),
            Value::Bytes(bytes) => bytes.capacity(),
        }
    }

    /// Returns a text, or the digits of a number; `None` for NULL.
    ///
    /// # Errors
    /// The value is no text. The reason names the `column`.
    pub fn text(&self, column: &str) -> Result<Option<Cow<'_, str>>, String> {
        match self {
            Value::Null => Ok(None),
            Value::Text(text) | Value::Decimal(text) => Ok(Some(text.into())),
            Value::Integer(number) => Ok(Some(number.to_string().into())),
            Value::Boolean(_) => Err(format!("the column {column} must be text, but has another type")),
            Value::Bytes(_) => Err(format!("the column {column} is not UTF-8")),
        }
    }

    /// Like [`Value::text`], but for a column that may hold arbitrary bytes.
    pub fn bytes(&self, column: &str) -> Result<Option<Vec<u8>>, String> {
        match self {
            Value::Bytes(bytes) => Ok(Some(bytes.clone())),
            other => Ok(other.text(column)?.map(|text| text.as_bytes().to_vec())),
        }
    }

    /// Returns a whole number, also one like `1.00`. `true` is 1.
    pub fn number(&self) -> Option<i64> {
        match self {
            Value::Integer(number) => Some(*number),
            Value::Boolean(truth) => Some((*truth).into()),
            Value::Text(text) | Value::Decimal(text) => {
                let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
                whole.trim_end().parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0'))
            }
            Value::Null | Value::Bytes(_) => None,
        }
    }
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Value::Null => f.write_str("NULL"),
            Value::Boolean(value) => write!(f, "{value}"),
            Value::Integer(number) => write!(f, "{number}"),
            Value::Decimal(digits) => f.write_str(digits),
            Value::Text(text) => write!(f, "{text:?}"),
            Value::Bytes(bytes) => write!(f, "\"{}\"", bytes.escape_ascii()),
        }
    }
}
