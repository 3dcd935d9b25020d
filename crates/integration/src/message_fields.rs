//! The QoS, the flags and the properties of a message that an action makes from the result of a rule.

use mqtt::{Epoch, MessageRef, Properties, Property, QoS};
use rules::{Dialect, Escape, Template, Value};

/// The properties that an action can set, beside the user properties.
pub(crate) const PROPERTY_NAMES: [&str; 5] =
    ["Payload-Format-Indicator", "Message-Expiry-Interval", "Content-Type", "Response-Topic", "Correlation-Data"];

type Parse<T> = fn(&[u8]) -> Result<T, &'static str>;

/// A parameter that is either a constant or a placeholder.
pub(crate) enum ConstantOrTemplate<T> {
    Constant(T),
    Template(Template, Parse<T>, Dialect),
}

impl<T: Copy + Default> ConstantOrTemplate<T> {
    pub fn compile(text: &str, parse: Parse<T>, dialect: Dialect) -> Result<ConstantOrTemplate<T>, String> {
        if text.starts_with("${") && text.ends_with('}') {
            let template = Template::new_in(dialect, text, Escape::Plain)?.hiding_missing_values();
            return Ok(ConstantOrTemplate::Template(template, parse, dialect));
        }
        Ok(ConstantOrTemplate::Constant(parse(text.as_bytes())?))
    }

    /// Returns the constant, or renders and parses the placeholder. `scratch` must be empty, and is left so.
    pub fn value(&self, result: &Value<'_>, scratch: &mut Vec<u8>) -> Result<T, String> {
        match self {
            ConstantOrTemplate::Constant(value) => Ok(*value),
            ConstantOrTemplate::Template(template, parse, dialect) => {
                template.render(result, scratch)?;
                if scratch.is_empty() && *dialect == Dialect::Extended {
                    return Ok(T::default());
                }
                parse(scratch.drain(..).as_slice())
                    .map_err(|why| format!("{why}; the rule has to select its placeholder"))
            }
        }
    }
}

pub(crate) fn parse_qos(text: &[u8]) -> Result<QoS, &'static str> {
    match text {
        b"0" => Ok(QoS::AtMostOnce),
        b"1" => Ok(QoS::AtLeastOnce),
        b"2" => Ok(QoS::ExactlyOnce),
        _ => Err("target_qos must be 0, 1 or 2"),
    }
}

pub(crate) fn parse_retain(text: &[u8]) -> Result<bool, &'static str> {
    parse_flag(text).ok_or("target_retain must be true or false")
}

pub(crate) fn parse_flag(text: &[u8]) -> Option<bool> {
    match text {
        b"true" | b"1" => Some(true),
        b"false" | b"0" => Some(false),
        _ => None,
    }
}

/// The properties of a new message. A value that MQTT does not allow is left out, as a subscriber would disconnect.
#[derive(Default)]
pub(crate) struct PropertyList {
    bytes: Vec<u8>,
    pub expiry: Option<u32>,
}

impl PropertyList {
    /// Reads an object in the form of the column `pub_props`.
    pub fn from_object(object: &Value<'_>) -> PropertyList {
        let mut list = PropertyList::default();
        PROPERTY_NAMES.into_iter().for_each(|name| list.add(name, object.get(name).unwrap_or(&Value::Missing)));
        list.add_user_properties(object.get("User-Property").unwrap_or(&Value::Missing));
        list
    }

    pub fn properties(&self) -> Properties<'_> {
        Properties::from_trusted_bytes(&self.bytes)
    }

    pub fn push(&mut self, property: Property<'_>) {
        property.write(&mut self.bytes);
    }

    /// Adds one of [`PROPERTY_NAMES`], unless its value is missing or `null`.
    pub fn add(&mut self, name: &str, value: &Value<'_>) {
        if matches!(value, Value::Missing | Value::Null) {
            return;
        }
        let bytes = value.to_text();
        let text = valid_string(&bytes);
        let property = match name {
            "Payload-Format-Indicator" => {
                text.and_then(|it| it.parse().ok()).filter(|it| *it <= 1).map(Property::PayloadFormat)
            }
            "Content-Type" => text.map(Property::ContentType),
            "Response-Topic" => text.filter(|it| mqtt::topic::valid_name(it, None)).map(Property::ResponseTopic),
            "Correlation-Data" => (bytes.len() <= usize::from(u16::MAX)).then(|| Property::CorrelationData(&bytes)),
            _ => {
                self.expiry = text.and_then(|it| it.parse().ok());
                None
            }
        };
        property.into_iter().for_each(|property| self.push(property));
    }

    pub fn add_user_properties(&mut self, object: &Value<'_>) {
        let Value::Object(members) = object else { return };
        for (key, value) in members.iter() {
            if let Some(pair) = valid_string(key).zip(valid_string(&value.to_text())) {
                self.push(Property::User(pair));
            }
        }
    }
}

fn valid_string(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| text.len() <= usize::from(u16::MAX) && !text.contains('\0'))
}

/// A message without properties.
pub(crate) fn plain_message<'a>(
    publisher: &'a str,
    topic: &'a str,
    qos: QoS,
    payload: &'a [u8],
    created: Epoch,
) -> MessageRef<'a> {
    let (publisher, properties) = (publisher.as_bytes(), Properties::default());
    MessageRef { topic, payload, properties, qos, retain: false, created, expiry: None, publisher }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_mqtt_forbids_are_left_out() {
        let json = br#"{"Payload-Format-Indicator": 2, "Response-Topic": "a/#", "Correlation-Data": null, "Content-Type": "text/plain",
            "Message-Expiry-Interval": "60", "User-Property": {"n": 7, "bad": "\u0000"}}"#;
        let list = PropertyList::from_object(&Value::from_json(json).unwrap());
        let expected = [Property::ContentType("text/plain"), Property::User(("n", "7"))];
        assert!(list.properties().iter().eq(expected) && list.expiry == Some(60));
    }
}
