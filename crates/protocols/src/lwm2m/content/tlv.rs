//! Type-length-value, the binary format of LwM2M 1.0. The types of its values come from the object definitions.

use std::collections::BTreeMap;

use super::entries::ContentError::Malformed;
use super::entries::{ContentError, ContentWriter};
use super::value::{ResourceType, Value};
use crate::lwm2m::objects::Objects;
use crate::lwm2m::path::Path;

// The element types, which are the two highest bits of an element's first byte.
const OBJECT_INSTANCE: u8 = 0;
const RESOURCE_INSTANCE: u8 = 1;
const MULTIPLE_RESOURCE: u8 = 2;
const RESOURCE: u8 = 3;
/// This bit of the first byte is set if the id has two bytes.
const LONG_ID: u8 = 0x20;

struct Element<'a> {
    kind: u8,
    id: u16,
    body: &'a [u8],
}

impl<'a> Element<'a> {
    fn read_next(bytes: &mut &'a [u8]) -> Option<Element<'a>> {
        let first = *bytes.split_off_first()?;
        let id = decode_unsigned(bytes.split_off(..1 + usize::from(first & LONG_ID != 0))?)?;
        let length = match usize::from(first >> 3 & 3) {
            0 => u64::from(first & 7),
            width => decode_unsigned(bytes.split_off(..width)?)?,
        };
        Some(Element { kind: first >> 6, id: id as u16, body: bytes.split_off(..length as usize)? })
    }

    fn parent_depth(&self) -> usize {
        match self.kind {
            OBJECT_INSTANCE => 1,
            RESOURCE_INSTANCE => 3,
            _ => 2,
        }
    }

    fn write_to(&self, out: &mut Vec<u8>) -> Result<(), &'static str> {
        let length = self.body.len();
        let (length_bits, width) = match length {
            0..8 => (length as u8, 0),
            8..0x100 => (0x08, 1),
            0x100..0x1_0000 => (0x10, 2),
            0x1_0000..0x100_0000 => (0x18, 3),
            _ => return Err("TLV holds less than 16 MB; use the contentFormat opaque"),
        };
        let (id_bit, id_width) = if self.id > 0xff { (LONG_ID, 2) } else { (0, 1) };
        out.push(self.kind << 6 | id_bit | length_bits);
        out.extend(low_bytes(self.id.into(), id_width).chain(low_bytes(length as u64, width)));
        out.extend(self.body);
        Ok(())
    }
}

pub(super) fn read(
    asked: Path,
    payload: &[u8],
    objects: &Objects,
    out: &mut ContentWriter,
) -> Result<(), ContentError> {
    if payload.is_empty() {
        return Ok(());
    }
    let mut rest = payload;
    let first = Element::read_next(&mut rest).ok_or(Malformed)?;
    let parent = asked.prefix(first.parent_depth()).ok_or(Malformed)?;
    // As in EMQ X 4.4, a single object instance gets the instance id from the request's path.
    let (parent, payload) = match (first.kind, rest, asked.prefix(2)) {
        (OBJECT_INSTANCE, [], Some(instance)) => (instance, first.body),
        _ => (parent, payload),
    };
    let is_known = asked.ids().first().is_some_and(|object| objects.name(*object).is_some());
    visit_values(parent, payload, &mut |path, body| {
        let value = decode_value(body, objects.data_type(path)).ok_or(Malformed)?;
        // Applications may rely on two behaviours of EMQ X 4.4: a single resource has the path of the request, and the paths
        // of several instances of a known object have no leading slash.
        let shown = match (first.kind, rest) {
            (RESOURCE, []) if asked.has_value() => asked.to_string(),
            (OBJECT_INSTANCE, [_, ..]) if is_known => path.to_string().split_off(1),
            _ => path.to_string(),
        };
        out.push(&shown, &value, None)
    })
}

/// Visits each value. The recursion is bounded, because each kind of element may occur at only one depth.
fn visit_values(
    parent: Path,
    mut bytes: &[u8],
    visit: &mut impl FnMut(Path, &[u8]) -> Result<(), ContentError>,
) -> Result<(), ContentError> {
    while !bytes.is_empty() {
        let element = Element::read_next(&mut bytes).filter(|one| one.parent_depth() == parent.depth());
        let Element { kind, id, body } = element.ok_or(Malformed)?;
        let path = parent.child(id).ok_or(Malformed)?;
        match kind {
            OBJECT_INSTANCE | MULTIPLE_RESOURCE => visit_values(path, body, visit)?,
            _ => visit(path, body)?,
        }
    }
    Ok(())
}

fn decode_value(body: &[u8], data_type: Option<ResourceType>) -> Option<Value> {
    let Some(data_type) = data_type else { return Some(Value::Raw(body.to_vec())) };
    Some(match (data_type, body) {
        (ResourceType::String | ResourceType::Corelnk, _) => Value::from_string_bytes(body),
        (ResourceType::Opaque, _) => Value::Opaque(body.to_vec()),
        (ResourceType::Integer, _) => {
            let (bits, unused) = (decode_unsigned(body)?.cast_signed(), 64 - 8 * body.len() as u32);
            Value::Integer(bits.unbounded_shl(unused).unbounded_shr(unused))
        }
        (ResourceType::Unsigned, _) => Value::Unsigned(decode_unsigned(body)?),
        // As in EMQ X 4.4, a time of four bytes is unsigned, and so works beyond the year 2038.
        (ResourceType::Time, _) => Value::Time(decode_unsigned(body)?.cast_signed()),
        (ResourceType::Float, []) => Value::Float(0.0),
        (ResourceType::Float, &[a, b, c, d]) => Value::Float(f32::from_be_bytes([a, b, c, d]).into()),
        (ResourceType::Float, _) => Value::Float(f64::from_be_bytes(body.try_into().ok()?)),
        (ResourceType::Boolean, &[bit @ (0 | 1)]) => Value::Boolean(bit == 1),
        (ResourceType::Objlnk, &[a, b, c, d]) => Value::Link(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])),
        (ResourceType::Boolean | ResourceType::Objlnk, _) => return None,
    })
}

fn decode_unsigned(bytes: &[u8]) -> Option<u64> {
    (bytes.len() <= 8).then(|| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

pub(super) fn write(base: Path, values: &[(Path, Value)]) -> Result<Vec<u8>, &'static str> {
    // The payload for a resource includes the resource's own element.
    if let (&[_, _, id], []) = (base.ids(), values) {
        let mut out = Vec::new();
        return Element { kind: MULTIPLE_RESOURCE, id, body: &[] }.write_to(&mut out).map(|()| out);
    }
    write_level(base.depth() - usize::from(base.has_value()), values.iter().collect())
}

/// Writes one element for each id that follows the first `depth` ids. If several values have the same path, the last wins.
fn write_level(depth: usize, values: Vec<&(Path, Value)>) -> Result<Vec<u8>, &'static str> {
    let mut groups = BTreeMap::<u16, (usize, Vec<_>)>::new();
    for (position, entry) in values.into_iter().enumerate() {
        let id = entry.0.ids().get(depth).ok_or("a resource has both a value and instances")?;
        let (last_position, members) = groups.entry(*id).or_default();
        *last_position = position;
        members.push(entry);
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, (last_position, _))| *last_position);
    let mut out = Vec::new();
    for (id, (_, members)) in groups {
        let are_values = members.iter().all(|(path, _)| path.depth() == depth + 1);
        let (kind, body) = match (depth, members.last().filter(|_| are_values)) {
            (1, _) => (OBJECT_INSTANCE, write_level(2, members)?),
            (2, Some((_, value))) => (RESOURCE, encode_value(value)),
            (_, Some((_, value))) => (RESOURCE_INSTANCE, encode_value(value)),
            (_, None) => (MULTIPLE_RESOURCE, write_level(3, members)?),
        };
        Element { kind, id, body: &body }.write_to(&mut out)?;
    }
    Ok(out)
}

/// Returns the binary form of a value. An integer takes the fewest of 1, 2, 4 and 8 bytes.
pub(super) fn encode_value(value: &Value) -> Vec<u8> {
    let integer = |number, bits: u32| low_bytes(number, bits.div_ceil(8).next_power_of_two() as usize).collect();
    match value {
        Value::Absent => Vec::new(),
        Value::Text(text) => text.clone().into(),
        Value::Integer(number) | Value::Time(number) => {
            integer(number.cast_unsigned(), 65 - number.leading_zeros().max(number.leading_ones()))
        }
        Value::Unsigned(number) => integer(*number, 64 - number.leading_zeros()),
        Value::Float(number) => number.to_be_bytes().into(),
        Value::Boolean(truth) => vec![u8::from(*truth)],
        Value::Opaque(bytes) | Value::Raw(bytes) => bytes.clone(),
        Value::Link(object, instance) => [object.to_be_bytes(), instance.to_be_bytes()].concat(),
    }
}

fn low_bytes(number: u64, width: usize) -> impl Iterator<Item = u8> {
    number.to_be_bytes().into_iter().skip(8 - width)
}
