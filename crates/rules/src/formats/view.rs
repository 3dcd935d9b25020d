//! The JSON of a payload for people. Unlike that of a rule's result, it has the fields of Protobuf by their numbers, and other keys by
//! the alphabet.

use schemas::{Codec, FieldType, Shape};

use crate::value::Value;

/// The type of a value, as far as it orders members.
#[derive(Clone, Copy)]
enum Order<'a> {
    Of(Codec<'a>),
    /// A map whose values have this type.
    MapOf(Codec<'a>),
}

pub(super) fn to_json(value: &Value<'_>, codec: Codec<'_>) -> String {
    let mut out = Vec::new();
    write(value, Order::Of(codec), &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

fn write(value: &Value<'_>, order: Order<'_>, out: &mut Vec<u8>) {
    let (brackets, parts) = match value {
        Value::Array(items) => (b"[]", Vec::from_iter(items.iter().map(|item| (None, item, order)))),
        Value::Object(members) => {
            let mut all = Vec::from_iter(members.iter().map(|(key, value)| (order.member(key), key, value)));
            all.sort_by_key(|((number, _), ..)| *number);
            (b"{}", Vec::from_iter(all.into_iter().map(|((_, inner), key, value)| (Some(key), value, inner))))
        }
        _ => return value.write_json(out),
    };
    out.push(brackets[0]);
    for (at, (key, value, inner)) in parts.into_iter().enumerate() {
        out.extend((at > 0).then_some(b','));
        if let Some(key) = key {
            Value::from(key).write_json(out);
            out.push(b':');
        }
        write(value, inner, out);
    }
    out.push(brackets[1]);
}

impl<'a> Order<'a> {
    /// Returns the place and the type of a member.
    fn member(self, key: &[u8]) -> (u32, Order<'a>) {
        let (types, message) = match self {
            Order::Of(Codec::Protobuf(types, at)) => (types, &types.all[at]),
            Order::Of(codec) | Order::MapOf(codec) => return (u32::MAX, Order::Of(codec)),
        };
        let found = message.fields.binary_search_by(|it| it.name.as_bytes().cmp(key));
        let Some(field) = found.ok().filter(|_| message.standard.is_none()).map(|at| &message.fields[at]) else {
            return (u32::MAX, Order::Of(Codec::Cbor));
        };
        let codec = |kind| if let FieldType::Message(at) = kind { Codec::Protobuf(types, at) } else { Codec::Cbor };
        match (field.shape, field.kind) {
            // The fields of an entry are `key` and `value`.
            (Shape::Map, FieldType::Message(entry)) => {
                (field.number, Order::MapOf(types.all[entry].fields.last().map_or(Codec::Cbor, |it| codec(it.kind))))
            }
            (_, kind) => (field.number, Order::Of(codec(kind))),
        }
    }
}
