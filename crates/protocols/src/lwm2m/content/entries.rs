//! The `content` array of an uplink message. The reader of each content format appends its entries.

use super::value::Value;

/// Appends the entries of a JSON array to an uplink.
///
/// The size is checked after each entry, because a small payload can repeat a long base name many times.
pub(crate) struct ContentWriter<'a> {
    pub json: &'a mut Vec<u8>,
    pub bytes_max: usize,
}

/// The reason why a payload cannot be converted into the `content` of an uplink message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentError {
    Malformed,
    TooLarge,
}

impl ContentWriter<'_> {
    pub fn push(&mut self, path: &str, value: &Value, time: Option<&Value>) -> Result<(), ContentError> {
        if self.json.last() != Some(&b'[') {
            self.json.push(b',');
        }
        self.json.extend(br#"{"path":"#);
        append_json_string(self.json, path);
        self.append_field(r#","value":"#, value);
        if let Value::Raw(_) = value {
            self.json.extend(br#","encoding":"base64""#);
        }
        if let Some(time) = time {
            self.append_field(r#","time":"#, time);
        }
        self.json.push(b'}');
        if self.json.len() > self.bytes_max { Err(ContentError::TooLarge) } else { Ok(()) }
    }

    fn append_field(&mut self, key: &str, value: &Value) {
        self.json.extend(key.as_bytes());
        serde_json::to_writer(&mut *self.json, &value.to_json()).expect("a vector takes all bytes");
    }
}

/// Appends a JSON string.
pub(crate) fn append_json_string(json: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(json, text).expect("a vector takes all bytes");
}
