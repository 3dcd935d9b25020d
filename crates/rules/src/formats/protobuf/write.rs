//! Encodes an object as a message. It takes all that `read` gives, and an integer or an enum also as a number in a text.

use prost::encoding::{WireType, encode_key, encode_varint};
use schemas::{Field, FieldType, Message, Messages, Shape, StandardType};

use super::wire_type;
use crate::dates::timestamp_nanos;
use crate::fault::{Budget, Fault};
use crate::formats::number::Number;
use crate::formats::{Outcome, deeper, from_base64, invalid};
use crate::value::Value;

const NANOS: i128 = 1_000_000_000;

pub(in crate::formats) fn encode(
    types: &Messages,
    at: usize,
    value: &Value<'_>,
    budget: &mut Budget,
) -> Result<Vec<u8>, Fault> {
    Writer { types, budget }.message(at, value, 0).map_err(|fault| fault.into_fault())
}

struct Writer<'a> {
    types: &'a Messages,
    budget: &'a mut Budget,
}

impl Writer<'_> {
    fn message(&mut self, at: usize, value: &Value<'_>, depth: usize) -> Outcome<Vec<u8>> {
        let message = &self.types.all[at];
        let Some(standard) = message.standard else { return self.fields(message, value, depth) };
        let field = match (standard, value) {
            (StandardType::Timestamp, Value::Text(text)) => {
                let nanos = timestamp_nanos(text).ok_or_else(|| value.type_error("a time of RFC 3339"))?;
                let parts = [("seconds", nanos.div_euclid(NANOS).into()), ("nanos", nanos.rem_euclid(NANOS).into())];
                return self.fields(message, &Value::object(parts), depth);
            }
            (StandardType::Timestamp, _) => return self.fields(message, value, depth),
            (StandardType::Value, Value::Missing | Value::Null) => {
                return self.fields(message, &Value::object([("null_value", Value::Int(0))]), depth);
            }
            (StandardType::Struct, _) => "fields",
            (StandardType::ListValue, _) => "values",
            (StandardType::Value, Value::Bool(_)) => "bool_value",
            (StandardType::Value, Value::Text(_)) => "string_value",
            (StandardType::Value, Value::Array(_)) => "list_value",
            (StandardType::Value, Value::Object(_)) => "struct_value",
            (StandardType::Value, _) => "number_value",
        };
        value.charge(self.budget)?;
        self.fields(message, &Value::object([(field, value.as_borrowed())]), depth)
    }

    fn fields(&mut self, message: &Message, value: &Value<'_>, depth: usize) -> Outcome<Vec<u8>> {
        let (inner, mut out) = (deeper(depth)?, Vec::new());
        let Value::Object(object) = value else { return Err(value.type_error("an object").into()) };
        self.budget.spend_steps(8 * (message.fields.len() + object.iter().len()))?;
        let is_unknown = |key: &[u8]| message.fields.binary_search_by(|it| it.name.as_bytes().cmp(key)).is_err();
        if let Some((key, _)) = object.iter().find(|(key, _)| is_unknown(key)) {
            let unknown = invalid(&format!("{} has no such field", message.name));
            return unknown.map_err(|fault| fault.within(&key.escape_ascii().to_string()));
        }
        let mut chosen = std::collections::BTreeSet::new();
        for field in message.numbers.iter().map(|(_, index)| &message.fields[*index]) {
            let has_null = matches!(field.kind, FieldType::Message(at) if self.types.all[at].standard == Some(StandardType::Value));
            let written = match (object.get(field.name.as_bytes()), field.shape) {
                (Some(Value::Null), Shape::Implicit | Shape::Optional) if has_null => {
                    self.field(field, &Value::Null, inner, &mut out)
                }
                (None | Some(Value::Missing | Value::Null), Shape::Required) => invalid("it is required, and missing"),
                (None | Some(Value::Missing | Value::Null), _) => Ok(()),
                (_, Shape::OneOf(group)) if !chosen.insert(group) => invalid("another field of its oneof has a value"),
                (Some(value), _) => self.field(field, value, inner, &mut out),
            };
            written.map_err(|fault| fault.within(&field.name))?;
        }
        self.budget.spend_bytes(out.len())?;
        Ok(out)
    }

    fn field(&mut self, field: &Field, value: &Value<'_>, depth: usize, out: &mut Vec<u8>) -> Outcome<()> {
        let mut put = |value: &Value<'_>, out: &mut Vec<u8>, has_key: bool| {
            if let (true, FieldType::Message(at)) = (field.is_group, field.kind) {
                encode_key(field.number, WireType::StartGroup, out);
                out.extend(self.message(at, value, depth)?);
                encode_key(field.number, WireType::EndGroup, out);
                return Ok(());
            } else if has_key {
                encode_key(field.number, wire_type(field.kind), out);
            }
            self.value(field.kind, value, depth, out)
        };
        match (field.shape, value) {
            (Shape::Map, Value::Object(entries)) => entries.iter().try_for_each(|(key, value)| {
                put(&Value::object([("key", key.into()), ("value", value.as_borrowed())]), out, true)
            }),
            (Shape::Packed, Value::Array(items)) if !items.is_empty() => {
                let mut packed = Vec::new();
                items.iter().try_for_each(|item| put(item, &mut packed, false))?;
                encode_key(field.number, WireType::LengthDelimited, out);
                put_delimited(&packed, out);
                Ok(())
            }
            (Shape::Repeated | Shape::Packed, Value::Array(items)) => {
                items.iter().try_for_each(|it| put(it, out, true))
            }
            (Shape::Map, _) => Err(value.type_error("an object").into()),
            (Shape::Repeated | Shape::Packed, _) => Err(value.type_error("an array").into()),
            _ => {
                let (start, key_len) = (out.len(), prost::encoding::key_len(field.number));
                put(value, out, true)?;
                if field.shape == Shape::Implicit && out[start + key_len..].iter().all(|byte| *byte == 0) {
                    out.truncate(start);
                }
                Ok(())
            }
        }
    }

    fn value(&mut self, kind: FieldType, value: &Value<'_>, depth: usize, out: &mut Vec<u8>) -> Outcome<()> {
        self.budget.spend_steps(1)?;
        let bytes = match kind {
            FieldType::Message(at) => self.message(at, value, depth)?,
            FieldType::String => value.as_str().ok_or_else(|| value.type_error("a text in UTF-8"))?.into(),
            FieldType::LooseString => value.as_bytes().ok_or_else(|| value.type_error("a text"))?.into(),
            FieldType::Bytes => from_base64(value)?,
            _ => {
                let bits = self.bits(kind, value)?;
                match wire_type(kind) {
                    WireType::Varint => encode_varint(bits, out),
                    WireType::ThirtyTwoBit => out.extend((bits as u32).to_le_bytes()),
                    _ => out.extend(bits.to_le_bytes()),
                }
                return Ok(());
            }
        };
        put_delimited(&bytes, out);
        Ok(())
    }

    fn bits(&mut self, kind: FieldType, value: &Value<'_>) -> Result<u64, Fault> {
        let zigzag = |bits: u64| bits << 1 ^ (bits as i64 >> 63) as u64;
        Ok(match kind {
            FieldType::Double => Number::Float(8).bits(value)?,
            FieldType::Float => Number::Float(4).bits(value)?,
            FieldType::Bool => match (value, value.as_str()) {
                (Value::Bool(true), _) | (_, Some("true")) => 1,
                (Value::Bool(false), _) | (_, Some("false")) => 0,
                _ => return Err(value.type_error("a boolean")),
            },
            FieldType::Enum(at) if value.as_bytes().is_some() => {
                self.budget.spend_steps(self.types.enums[at].len())?;
                let found = self.types.enums[at].iter().find(|(_, name)| value.as_str() == Some(name));
                found.ok_or_else(|| Fault::new("its enum has no such value"))?.0 as u64
            }
            FieldType::Int32 | FieldType::Sfixed32 | FieldType::Enum(_) => Number::Signed(4).bits(value)?,
            FieldType::Int64 | FieldType::Sfixed64 => Number::Signed(8).bits(value)?,
            FieldType::Uint32 | FieldType::Fixed32 => Number::Unsigned(4).bits(value)?,
            FieldType::Sint32 => zigzag(Number::Signed(4).bits(value)?),
            FieldType::Sint64 => zigzag(Number::Signed(8).bits(value)?),
            _ => Number::Unsigned(8).bits(value)?,
        })
    }
}

fn put_delimited(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}
