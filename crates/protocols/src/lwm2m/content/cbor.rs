//! CBOR (RFC 8949): the value of one resource, and the items of SenML.

use ciborium::Value as Item;

use super::value::Value;

/// Maximum nesting depth. SenML needs four levels (pack, record, tag, decimal fraction); the rest is for unknown fields.
const DEPTH_MAX: usize = 8;
const TAG_DATE: u64 = 0;
const TAG_SECONDS: u64 = 1;
const TAG_DECIMAL_FRACTION: u64 = 4;

/// Reads a payload that is exactly one item.
pub(super) fn parse(mut payload: &[u8]) -> Option<Item> {
    let item = ciborium::de::from_reader_with_recursion_limit(&mut payload, DEPTH_MAX).ok()?;
    payload.is_empty().then_some(item)
}

pub(super) fn item_to_value(item: &Item) -> Option<Value> {
    match item {
        Item::Integer(number) => integer_value((*number).into()),
        Item::Float(number) => Some(Value::Float(*number)),
        Item::Text(text) => Some(Value::Text(text.clone())),
        Item::Bytes(bytes) => Some(Value::Opaque(bytes.clone())),
        Item::Bool(truth) => Some(Value::Boolean(*truth)),
        Item::Null => Some(Value::Absent),
        Item::Tag(TAG_DATE | TAG_SECONDS, time) => item_to_value(time),
        Item::Tag(TAG_DECIMAL_FRACTION, parts) => {
            let [Item::Integer(exponent), Item::Integer(mantissa)] = **parts.as_array()? else { return None };
            // The decimal fraction is parsed as text, which rounds once. Multiplying by a power of ten would round twice.
            format!("{}e{}", i128::from(mantissa), i128::from(exponent)).parse().ok().map(Value::Float)
        }
        _ => None,
    }
}

/// Adds two numbers, either of which may be missing. Integers stay exact.
pub(super) fn sum(terms: [Option<&Item>; 2]) -> Option<Value> {
    let (mut whole, mut fraction) = (0, None);
    for term in terms.into_iter().flatten() {
        match item_to_value(term)? {
            Value::Integer(number) => whole += i128::from(number),
            Value::Unsigned(number) => whole += i128::from(number),
            Value::Float(number) => *fraction.get_or_insert(0.0) += number,
            _ => return None,
        }
    }
    fraction.map(|fraction| Value::Float(fraction + whole as f64)).or_else(|| integer_value(whole))
}

fn integer_value(number: i128) -> Option<Value> {
    number.try_into().map(Value::Integer).or_else(|_| number.try_into().map(Value::Unsigned)).ok()
}

/// Returns the field of a map that has this text as its key.
pub(super) fn field<'a>(map: &'a [(Item, Item)], name: &str) -> Option<&'a Item> {
    map.iter().find(|(key, _)| key.as_text() == Some(name)).map(|(_, item)| item)
}

pub(super) fn value_to_item(value: &Value) -> Item {
    match value {
        Value::Absent => Item::Null,
        Value::Text(text) => text.as_str().into(),
        Value::Integer(number) | Value::Time(number) => (*number).into(),
        Value::Unsigned(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::Boolean(truth) => (*truth).into(),
        Value::Opaque(bytes) | Value::Raw(bytes) => Item::Bytes(bytes.clone()),
        Value::Link(object, instance) => format!("{object}:{instance}").into(),
    }
}

pub(super) fn write(value: &Value) -> Vec<u8> {
    match value {
        Value::Time(_) => encode(&Item::Tag(TAG_SECONDS, Box::new(value_to_item(value)))),
        _ => encode(&value_to_item(value)),
    }
}

pub(super) fn encode(item: &Item) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(item, &mut bytes).expect("a vector takes all bytes");
    bytes
}
