//! The headers of a Kafka record.

use std::io::Write;

use rules::{Escape, Template, Value};

use crate::component::ResultOrigin;
use crate::form::Params;
use crate::sinks::data::PartWriter;

const RECORD_ID: &str = "record_id";

pub struct Headers {
    /// The parameter `kafka_headers`: a placeholder for an object or an array of headers.
    collection: Option<Template>,
    /// The parameter `kafka_ext_headers`: individual headers, with their names and value templates.
    single: Vec<(HeaderName, Template)>,
    is_json: bool,
    is_strict: bool,
    has_record_id: bool,
}

enum HeaderName {
    Constant(String),
    Template(Template),
}

impl Headers {
    pub fn compile(params: &Params) -> Result<Headers, String> {
        let template = |text: &str| params.template(text, Escape::Plain);
        let collection = Some(params.text("kafka_headers").trim()).filter(|text| !text.is_empty());
        if collection.is_some_and(|text| !text.starts_with("${") || text.find('}') != Some(text.len() - 1)) {
            return Err("kafka_headers must be one placeholder, such as ${pub_props}".into());
        }
        let header = |row: Params| {
            let name = match row.text("key") {
                text if text.contains("${") => HeaderName::Template(template(text)?),
                text => HeaderName::Constant(text.to_owned()),
            };
            Ok((name, template(row.text("value"))?))
        };
        Ok(Headers {
            collection: collection.map(template).transpose()?,
            single: params.rows("kafka_ext_headers").map(header).collect::<Result<_, String>>()?,
            is_json: params.text("kafka_header_value_encode_mode") == "JSON",
            is_strict: params.is_strict(),
            has_record_id: params.is_at_least_once(),
        })
    }

    pub fn write(
        &self,
        result: &Value<'_>,
        origin: &ResultOrigin<'_>,
        parts: &mut PartWriter<'_>,
    ) -> Result<(), String> {
        if self.has_record_id {
            parts.write_part(RECORD_ID.as_bytes());
            parts.write_part_with(|out| write!(out, "{}", origin.record_id)).map_err(|why| why.to_string())?;
        }
        if let Some(collection) = &self.collection {
            self.write_collection(&collection.value(result)?, parts)?;
        }
        for (name, value) in &self.single {
            let value = value.value(result)?;
            match name {
                HeaderName::Constant(name) => self.write_header(name, &value, parts)?,
                HeaderName::Template(name) => match name.value(result)? {
                    Value::Missing => {}
                    Value::Null if self.is_strict => {}
                    name => self.write_untrusted_header(&name.to_text(), &value, parts)?,
                },
            }
        }
        Ok(())
    }

    fn write_collection(&self, collection: &Value<'_>, parts: &mut PartWriter<'_>) -> Result<(), String> {
        let wrong = "kafka_headers is neither an object nor an array of {key, value}";
        match collection {
            Value::Missing | Value::Null => Ok(()),
            Value::Object(members) => {
                members.iter().try_for_each(|(name, value)| self.write_untrusted_header(name, value, parts))
            }
            Value::Array(pairs) => pairs.iter().try_for_each(|pair| {
                let (name, value) = pair.get("key").zip(pair.get("value")).ok_or(wrong)?;
                self.write_untrusted_header(&name.to_text(), value, parts)
            }),
            _ => Err(wrong.into()),
        }
    }

    /// Writes a header whose name a device may control. Skips a name that the action itself sets, because consumers would
    /// use the second, forged value.
    fn write_untrusted_header(&self, name: &[u8], value: &Value<'_>, parts: &mut PartWriter<'_>) -> Result<(), String> {
        // Kafka clients written in C would cut a header name off at U+0000.
        let name = str::from_utf8(name).ok().filter(|name| !name.contains('\0'));
        let name = name.ok_or("the name of a Kafka header is not UTF-8, or has U+0000")?;
        let is_taken = (self.has_record_id && name == RECORD_ID)
            || self.single.iter().any(|(own, _)| matches!(own, HeaderName::Constant(own) if own == name));
        if is_taken { Ok(()) } else { self.write_header(name, value, parts) }
    }

    fn write_header(&self, name: &str, value: &Value<'_>, parts: &mut PartWriter<'_>) -> Result<(), String> {
        if self.is_json && self.is_strict {
            value.check_utf8().map_err(|fault| fault.to_string())?;
        }
        match (value, self.is_json) {
            (Value::Missing, _) | (Value::Object(_) | Value::Array(_), false) => {}
            (_, true) => {
                parts.write_part(name.as_bytes());
                parts.write_part_with(|out| value.write_json(out));
            }
            (_, false) => {
                parts.write_part(name.as_bytes());
                parts.write_part(&value.to_text());
            }
        }
        Ok(())
    }
}
