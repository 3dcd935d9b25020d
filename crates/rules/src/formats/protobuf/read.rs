//! Decodes a message straight into a value, which borrows its names and texts.

use std::borrow::Cow;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use schemas::{Field, FieldType, Message, Messages, Shape, StandardType};

use super::wire_type;
use crate::dates::timestamp_text;
use crate::fault::{Budget, Fault};
use crate::formats::number::{float, short_float};
use crate::formats::{Outcome, base64, deeper, invalid, take, text};
use crate::value::{Object, Text, VALUE_BYTES, Value};

type Members<'r> = Vec<(Text<'r>, Value<'r>)>;

pub(in crate::formats) fn decode<'r>(
    types: &'r Messages,
    at: usize,
    bytes: &'r [u8],
    budget: &mut Budget,
) -> Result<Value<'r>, Fault> {
    Reader { types, budget }.message(at, bytes, 0).map_err(|fault| fault.into_fault())
}

struct Reader<'r, 'b> {
    types: &'r Messages,
    budget: &'b mut Budget,
}

impl<'r> Reader<'r, '_> {
    fn message(&mut self, at: usize, bytes: &'r [u8], depth: usize) -> Outcome<Value<'r>> {
        let (message, depth) = (&self.types.all[at], deeper(depth)?);
        self.budget.spend_steps(1 + message.fields.len())?;
        self.budget.spend_bytes(2 * VALUE_BYTES * message.fields.len())?;
        let mut members =
            Members::from_iter(message.fields.iter().map(|it| (it.name.as_bytes().into(), Value::Missing)));
        if !message.defaults.is_empty() {
            self.budget.spend_bytes(message.defaults.len())?;
            self.fields(message, &message.defaults, &mut members, depth)?;
        }
        self.fields(message, bytes, &mut members, depth)?;
        self.finish(message, members, depth)
    }

    #[inline]
    fn fields(
        &mut self,
        message: &Message,
        mut rest: &'r [u8],
        members: &mut Members<'r>,
        depth: usize,
    ) -> Outcome<()> {
        // The field that each `oneof` has last got.
        let mut chosen = smallvec::SmallVec::<usize, 4>::new();
        while !rest.is_empty() {
            let (number, wire) = key(&mut rest)?;
            let Some(index) = message.index_of(number) else {
                skip(number, wire, &mut rest)?;
                continue;
            };
            let field = &message.fields[index];
            if let Shape::OneOf(group) = field.shape {
                self.budget.spend_steps(group)?;
                chosen.resize(chosen.len().max(group + 1), usize::MAX);
                let other = std::mem::replace(&mut chosen[group], index);
                members.get_mut(other).filter(|_| other != index).into_iter().for_each(|it| it.1 = Value::Missing);
            }
            self.field(field, wire, &mut rest, &mut members[index].1, depth).map_err(|it| it.within(&field.name))?;
        }
        Ok(())
    }

    /// A single message stays bytes until the end, as several of them count as one. A single field that has come with another type than
    /// that of the schema is null until then, so that it gets no default.
    #[inline]
    fn field(
        &mut self,
        field: &Field,
        wire: WireType,
        rest: &mut &'r [u8],
        slot: &mut Value<'r>,
        depth: usize,
    ) -> Outcome<()> {
        let is_list = matches!(field.shape, Shape::Repeated | Shape::Packed | Shape::Map);
        let is_packed = is_list && wire == WireType::LengthDelimited && wire_type(field.kind) != wire;
        let body = |rest: &mut &'r [u8]| if field.is_group { group(field.number, rest) } else { delimited(rest) };
        if !is_packed && wire != if field.is_group { WireType::StartGroup } else { wire_type(field.kind) } {
            self.budget.unknown_values += 1;
            if !is_list {
                *slot = Value::Null;
            }
            return skip(field.number, wire, rest);
        } else if !is_list {
            match (field.kind, slot) {
                (FieldType::Message(_), Value::Text(earlier)) => earlier.to_mut().extend(body(rest)?),
                (FieldType::Message(_), slot) => *slot = body(rest)?.into(),
                (kind, slot) => *slot = self.value(kind, rest)?,
            }
            return Ok(());
        }
        let mut items = if let Value::Array(items) = std::mem::take(slot) { items } else { Vec::new() };
        let mut packed = if is_packed { delimited(rest)? } else { &[] };
        while !packed.is_empty() {
            self.budget.spend_bytes(VALUE_BYTES)?;
            items.push(self.value(field.kind, &mut packed)?);
        }
        if !is_packed {
            self.budget.spend_bytes(VALUE_BYTES)?;
            items.push(match field.kind {
                FieldType::Message(at) => self.message(at, body(rest)?, depth)?,
                kind => self.value(kind, rest)?,
            });
        }
        *slot = Value::Array(items);
        Ok(())
    }

    #[inline]
    fn value(&self, kind: FieldType, rest: &mut &'r [u8]) -> Outcome<Value<'r>> {
        let bits = match (kind, wire_type(kind)) {
            (FieldType::String, _) => return text(delimited(rest)?),
            (FieldType::LooseString, _) => return delimited(rest).map(Value::from),
            (FieldType::Bytes, _) => return delimited(rest).map(base64),
            (_, WireType::Varint) => varint(rest)?,
            (_, WireType::ThirtyTwoBit) => u32::from_le_bytes(fixed(rest)?).into(),
            _ => u64::from_le_bytes(fixed(rest)?),
        };
        Ok(self.scalar(kind, bits))
    }

    #[inline]
    fn scalar(&self, kind: FieldType, bits: u64) -> Value<'r> {
        let zigzag = |bits: u64| Value::Int((bits >> 1) as i64 ^ -((bits & 1) as i64));
        match kind {
            FieldType::Double => float(f64::from_bits(bits)),
            FieldType::Float => short_float(f32::from_bits(bits as u32)),
            FieldType::Int32 | FieldType::Sfixed32 => Value::Int((bits as i32).into()),
            FieldType::Int64 | FieldType::Sfixed64 => Value::Int(bits as i64),
            FieldType::Uint32 | FieldType::Fixed32 => Value::Int((bits as u32).into()),
            FieldType::Uint64 | FieldType::Fixed64 => bits.into(),
            FieldType::Sint32 => zigzag((bits as u32).into()),
            FieldType::Sint64 => zigzag(bits),
            FieldType::Bool => Value::Bool(bits != 0),
            FieldType::Enum(at) => {
                let (values, number) = (&self.types.enums[at], bits as i32);
                let found = values.get(values.partition_point(|it| it.0 < number)).filter(|it| it.0 == number);
                found.map_or(Value::Int(number.into()), |(_, name)| name.as_str().into())
            }
            FieldType::String | FieldType::LooseString | FieldType::Bytes | FieldType::Message(_) => "".into(),
        }
    }

    /// Decodes the single messages, and gives the absent fields their defaults.
    fn finish(&mut self, message: &Message, mut members: Members<'r>, depth: usize) -> Outcome<Value<'r>> {
        for (field, (_, slot)) in message.fields.iter().zip(&mut members) {
            let finished = match (field.shape, field.kind, &mut *slot) {
                (Shape::Required, _, Value::Null) => invalid("it has another type than the schema says"),
                (_, _, Value::Null) => Ok(Value::Missing),
                (_, FieldType::Message(at), Value::Text(Cow::Borrowed(bytes))) => self.message(at, bytes, depth),
                (_, FieldType::Message(at), Value::Text(bytes)) => {
                    self.budget.spend_bytes(bytes.len())?;
                    Reader { types: self.types, budget: self.budget }.message(at, bytes, depth).map(Value::into_owned)
                }
                (Shape::Map, _, Value::Array(entries)) => {
                    Ok(Value::Object(entries.drain(..).filter_map(map_entry).collect()))
                }
                (Shape::Map, ..) => Ok(Value::Object(Object::default())),
                (Shape::Repeated | Shape::Packed, _, Value::Missing) => Ok(Value::Array(Vec::new())),
                (Shape::Implicit, FieldType::Message(at), Value::Missing) => self.message(at, &[], depth),
                (Shape::Implicit, kind, Value::Missing) => Ok(self.scalar(kind, 0)),
                (Shape::Required, _, Value::Missing) => invalid("it is required, and missing"),
                _ => continue,
            };
            *slot = finished.map_err(|fault| fault.within(&field.name))?;
        }
        members.retain(|(_, value)| !matches!(value, Value::Missing));
        if let Some(value) = message.standard.and_then(|standard| json_form(standard, &mut members)) {
            return Ok(value);
        }
        Ok(Value::Object(Object::from_sorted(members)))
    }
}

fn json_form<'r>(standard: StandardType, members: &mut Members<'r>) -> Option<Value<'r>> {
    match (standard, &mut members[..]) {
        (StandardType::Timestamp, [(_, Value::Int(nanos)), (_, Value::Int(seconds))]) => {
            timestamp_text(*seconds, *nanos)
        }
        (StandardType::Timestamp, _) => None,
        (_, [(name, only)]) if **name != *b"null_value" => Some(std::mem::take(only)),
        _ => Some(Value::Null),
    }
}

fn map_entry(entry: Value<'_>) -> Option<(Text<'_>, Value<'_>)> {
    let Value::Object(mut entry) = entry else { return None };
    let [key, value] = [&b"key"[..], b"value"].map(|name| std::mem::take(entry.entry(name.into())));
    match (key, value) {
        (Value::Missing, _) | (_, Value::Missing) => None,
        (Value::Text(text), value) => Some((text, value)),
        (key, value) => Some((key.to_text().into_owned().into(), value)),
    }
}

/// One field of a message whose type is not at hand.
pub(in crate::formats) struct RawField<'r> {
    pub number: u32,
    /// With its tag.
    pub whole: &'r [u8],
    /// Empty unless the field has a length.
    pub body: &'r [u8],
    pub varint: Option<u64>,
}

pub(in crate::formats) fn raw_field<'r>(rest: &mut &'r [u8]) -> Outcome<RawField<'r>> {
    let (start, (number, wire)) = (*rest, key(rest)?);
    let (body, varint) = match wire {
        WireType::LengthDelimited => (delimited(rest)?, None),
        WireType::Varint => (&[][..], Some(varint(rest)?)),
        _ => skip(number, wire, rest).map(|()| (&[][..], None))?,
    };
    Ok(RawField { number, whole: &start[..start.len() - rest.len()], body, varint })
}

/// Returns the fields up to the tag that ends a group.
fn group<'r>(number: u32, rest: &mut &'r [u8]) -> Outcome<&'r [u8]> {
    let start = *rest;
    loop {
        let body = &start[..start.len() - rest.len()];
        match key(rest)? {
            (inner, WireType::EndGroup) if inner == number => return Ok(body),
            (inner, wire) => skip(inner, wire, rest)?,
        }
    }
}

#[inline]
fn key(rest: &mut &[u8]) -> Outcome<(u32, WireType)> {
    decode_key(rest).or_else(|_| invalid("it is no Protobuf message"))
}

fn skip(number: u32, wire: WireType, rest: &mut &[u8]) -> Outcome<()> {
    let skipped = skip_field(wire, number, rest, DecodeContext::default());
    skipped.or_else(|_| invalid(&format!("the unknown field {number} is damaged")))
}

#[inline]
fn varint(rest: &mut &[u8]) -> Outcome<u64> {
    decode_varint(rest).or_else(|_| invalid("a number is damaged, or the payload ends too early"))
}

#[inline]
fn fixed<const N: usize>(rest: &mut &[u8]) -> Outcome<[u8; N]> {
    take(rest, N as u64).map(|bytes| bytes.try_into().unwrap_or([0; N]))
}

#[inline]
fn delimited<'r>(rest: &mut &'r [u8]) -> Outcome<&'r [u8]> {
    let len = varint(rest)?;
    take(rest, len)
}
