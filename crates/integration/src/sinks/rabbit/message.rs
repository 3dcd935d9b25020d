//! The record data of the RabbitMQ sink. Its parts are two flags, exchange name, exchange type, id, routing key and payload.

use std::io::Write;

use connectors::rabbit::{Exchange, Message, NAME_BYTES_MAX};
use rules::{Escape, Template, Value};

use crate::component::{Encoder, ResultOrigin};
use crate::form::Params;
use crate::sinks::data::{Format, PartReader, PartWriter};

pub(super) struct RabbitEncoder {
    is_durable: bool,
    rejects_unroutable: bool,
    exchange: String,
    exchange_type: String,
    routing_key: Template,
    key_begins_with_value: bool,
    payload: Template,
}

impl RabbitEncoder {
    pub fn new(params: &Params) -> Result<RabbitEncoder, String> {
        let (exchange, routing_key) = (params.text("exchange"), params.text("routing_key"));
        if exchange.contains("${") || !is_valid_amqp_name(exchange) {
            return Err(format!(
                "exchange must have up to {NAME_BYTES_MAX} bytes, without placeholders and control characters"
            ));
        }
        let templates = RabbitEncoder {
            is_durable: params.flag("durable") || params.is_at_least_once(),
            rejects_unroutable: match params.text("unroutable") {
                // A device must not be able to block other records by choosing a routing key that no queue is bound to.
                "" => routing_key.contains("${"),
                choice => choice == "reject",
            },
            exchange: exchange.to_owned(),
            exchange_type: params.text("exchange_type").to_owned(),
            routing_key: params.template(routing_key, Escape::Plain)?,
            key_begins_with_value: routing_key.starts_with("${"),
            payload: params.template(params.text("payload_tmpl"), Escape::Body)?,
        };
        templates.write_routing_key(&Value::Missing, &mut Vec::new())?;
        Ok(templates)
    }

    fn write_routing_key(&self, result: &Value<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let start = out.len();
        self.routing_key.render(result, out)?;
        match str::from_utf8(&out[start..]) {
            Ok(key) if key.starts_with('$') && self.key_begins_with_value => {
                Err("a value would begin the routing key with \"$\"".into())
            }
            Ok(key) if is_valid_amqp_name(key) && !key.contains("..") => Ok(()),
            _ => Err(format!(
                "the routing key must be up to {NAME_BYTES_MAX} bytes of UTF-8, without \"..\" and control characters"
            )),
        }
    }
}

fn is_valid_amqp_name(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && !text.contains(char::is_control)
}

impl Encoder for RabbitEncoder {
    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut data = PartWriter::new(Format::Rabbit, out);
        data.write_part(&[self.is_durable.into(), self.rejects_unroutable.into()]);
        data.write_part(self.exchange.as_bytes());
        data.write_part(self.exchange_type.as_bytes());
        data.write_part_with(|out| write!(out, "{}", origin.record_id)).expect("a vector takes all bytes");
        data.write_part_with(|out| self.write_routing_key(result, out))?;
        data.write_part_with(|out| self.payload.render(result, out))
    }
}

/// The parsed data of a record: one message to publish to RabbitMQ.
pub(super) struct PublishRecord<'a> {
    pub exchange: Exchange<'a>,
    pub message: Message<'a>,
    pub rejects_unroutable: bool,
}

impl<'a> PublishRecord<'a> {
    pub fn parse(data: &'a [u8]) -> Option<PublishRecord<'a>> {
        let mut parts = PartReader::new(Format::Rabbit, data)?;
        let &[is_durable, rejects_unroutable] = parts.next()? else { return None };
        let mut name = || parts.next_text().filter(|text| text.len() <= NAME_BYTES_MAX);
        Some(PublishRecord {
            exchange: Exchange { name: name()?, kind: name()?, is_durable: is_durable == 1 },
            message: Message { id: name()?, routing_key: name()?, payload: parts.next()? },
            rejects_unroutable: rejects_unroutable == 1,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn encoded(params: serde_json::Value, text: &str) -> Result<Vec<u8>, String> {
        let (templates, mut data) = (RabbitEncoder::new(&serde_json::from_value(params).unwrap())?, Vec::new());
        templates.encode(&Value::object([("v", text.into())]), &ResultOrigin::default(), &mut data).map(|()| data)
    }

    #[test]
    fn at_least_once_makes_a_persistent_message_with_the_id_of_its_record() {
        let data = encoded(json!({"routing_key": "a.${v}", "delivery": "at_least_once"}), "b").unwrap();
        let PublishRecord { exchange, message, rejects_unroutable } = PublishRecord::parse(&data).unwrap();
        assert!(exchange.is_durable && rejects_unroutable);
        assert_eq!((message.id.len(), message.routing_key, message.payload), (24, "a.b", &br#"{"v":"b"}"#[..]));
        assert!((0..data.len()).all(|end| PublishRecord::parse(&data[..end]).is_none()));
    }

    #[test]
    fn names_that_amqp_cannot_carry_are_refused() {
        for key in ["$x", "a..b", "a\nb", &"x".repeat(256)] {
            assert!(encoded(json!({"routing_key": "${v}"}), key).unwrap_err().contains("routing key"));
        }
        for name in ["${v}", &"x".repeat(256)] {
            assert!(encoded(json!({"exchange": name}), "").unwrap_err().contains("exchange"));
        }
    }
}
