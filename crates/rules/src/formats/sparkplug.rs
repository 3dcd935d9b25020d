//! Sparkplug B payloads. Each metric gets the name and the datatype of its birth, and a member `value` by that datatype.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemas::sparkplug::{Topic, payload_type};

use super::{float, from_base64, protobuf, short_float};
use crate::fault::{Budget, Fault};
use crate::value::Value;

/// The members of which a metric has one.
const VALUES: [&str; 9] = [
    "int_value",
    "long_value",
    "float_value",
    "double_value",
    "boolean_value",
    "string_value",
    "bytes_value",
    "dataset_value",
    "template_value",
];
/// For each datatype up to that of a template, its index in [`VALUES`]. The later ones are arrays in `bytes_value`.
const PLACES: [u8; 20] = [6, 0, 0, 0, 1, 0, 0, 0, 1, 2, 3, 4, 5, 1, 5, 5, 7, 6, 6, 8];

/// The metrics of one birth.
#[derive(Debug, Default)]
pub struct Aliases {
    names: BTreeMap<u64, Box<[u8]>>,
    datatypes: BTreeMap<Box<[u8]>, i64>,
}

impl Aliases {
    /// A birth that does not decode has none.
    pub fn of_birth(payload: &[u8]) -> Aliases {
        let ((types, at), mut all) = (payload_type(), Aliases::default());
        let birth = protobuf::decode(types, at, payload, &mut Budget::new(payload.len())).unwrap_or_default();
        let Some(Value::Array(metrics)) = birth.get("metrics") else { return all };
        for (metric, name) in metrics.iter().filter_map(|it| Some((it, it.get("name")?.as_bytes()?))) {
            all.names.extend(metric.get("alias").and_then(unsigned).map(|alias| (alias, name.into())));
            all.datatypes.extend(datatype(metric).map(|datatype| (name.into(), datatype)));
        }
        all
    }
}

pub(crate) fn decode<'r>(
    topic: Option<Topic<'_>>,
    bytes: &'r [u8],
    aliases: impl FnOnce(&str) -> Option<Arc<Aliases>>,
    budget: &mut Budget,
) -> Result<Value<'r>, Fault> {
    let (types, at) = payload_type();
    let mut payload = protobuf::decode(types, at, bytes, budget)?;
    let birth = topic.filter(|it| !it.is_birth()).and_then(|it| aliases(&it.certificate()));
    for metric in metrics_of(&mut payload) {
        complete(metric, birth.as_deref(), budget)?;
    }
    Ok(payload)
}

fn metrics_of<'v, 'r>(payload: &'v mut Value<'r>) -> &'v mut [Value<'r>] {
    let Value::Object(members) = payload else { return &mut [] };
    if let Some(Value::Array(metrics)) = members.get_mut(b"metrics") { metrics } else { &mut [] }
}

fn complete(metric: &mut Value<'_>, birth: Option<&Aliases>, budget: &mut Budget) -> Result<(), Fault> {
    let of_alias = birth.and_then(|it| it.names.get(&unsigned(metric.get("alias")?)?));
    let name = metric.get("name").and_then(Value::as_bytes).filter(|it| !it.is_empty()).or(of_alias.map(|it| &**it));
    let datatype = datatype(metric).or_else(|| birth?.datatypes.get(name?).copied());
    budget.spend_bytes(name.map_or(0, <[u8]>::len))?;
    let name = name.map(<[u8]>::to_vec);
    let Value::Object(members) = metric else { return Ok(()) };
    if let Some(template) = members.get_mut(b"template_value") {
        metrics_of(template).iter_mut().try_for_each(|inner| complete(inner, None, budget))?;
    }
    // A data set or a template is not repeated.
    let raw = VALUES[..7].iter().find_map(|name| members.get(name.as_bytes()));
    let value = match raw {
        _ if members.get(b"is_null") == Some(&Value::Bool(true)) => Some(Value::Null),
        Some(raw) => Some(typed(raw, datatype.unwrap_or(0), budget)?),
        None => None,
    };
    for (key, value) in [("name", name.map(Value::from)), ("datatype", datatype.map(Value::Int)), ("value", value)] {
        value.into_iter().for_each(|value| *members.entry(key.as_bytes().into()) = value);
    }
    Ok(())
}

fn datatype(metric: &Value<'_>) -> Option<i64> {
    if let Value::Int(number @ 1..) = metric.get("datatype")? { Some(*number) } else { None }
}

fn unsigned(value: &Value<'_>) -> Option<u64> {
    match value {
        Value::Int(it) => u64::try_from(*it).ok(),
        Value::BigInt(it) => u64::try_from(&**it).ok(),
        _ => None,
    }
}

/// Signed integers travel as unsigned ones, and arrays as little-endian bytes.
fn typed<'r>(raw: &Value<'r>, datatype: i64, budget: &mut Budget) -> Result<Value<'r>, Fault> {
    let signed = |bits: u64, width: usize| Value::Int((bits << (64 - 8 * width)) as i64 >> (64 - 8 * width));
    if let (1..=4, Some(bits)) = (datatype, unsigned(raw)) {
        return Ok(signed(bits, 1 << (datatype - 1)));
    }
    let Some(bytes) = (22..=34).contains(&datatype).then(|| from_base64(raw).ok()).flatten() else {
        return Ok(raw.clone());
    };
    budget.check_bytes(bytes.len() * if datatype == 32 { 8 } else { 1 } * size_of::<Value>())?;
    let numbers = |width: usize, value: &dyn Fn(u64, usize) -> Value<'r>| {
        let bits = |part: &[u8]| part.iter().rev().fold(0, |all, byte| all << 8 | u64::from(*byte));
        bytes
            .len()
            .is_multiple_of(width)
            .then(|| Value::array(bytes.chunks(width).map(|part| value(bits(part), width))))
    };
    let items = match datatype {
        22..=25 => numbers(1 << (datatype - 22), &signed),
        26..=29 => numbers(1 << (datatype - 26), &|bits, _| bits.into()),
        30 => numbers(4, &|bits, _| short_float(f32::from_bits(bits as u32))),
        31 => numbers(8, &|bits, _| float(f64::from_bits(bits))),
        32 => bytes.split_first_chunk().and_then(|(count, flags)| {
            let flag = |at: usize| Some(Value::Bool(flags.get(at / 8)? << (at % 8) & 0x80 != 0));
            (0..u32::from_le_bytes(*count) as usize).map(flag).collect::<Option<_>>().map(Value::Array)
        }),
        33 => str::from_utf8(&bytes)
            .ok()
            .map(|all| Value::array(all.split_terminator('\0').map(|it| it.to_owned().into()))),
        _ => numbers(8, &signed),
    };
    Ok(items.unwrap_or_else(|| raw.clone()))
}

/// A member such as `int_value` wins. Otherwise `value` is put into the one of its datatype.
pub(crate) fn encode(payload: &Value<'_>, budget: &mut Budget) -> Result<Vec<u8>, Fault> {
    let ((types, at), mut payload) = (payload_type(), payload.clone());
    metrics_of(&mut payload).iter_mut().try_for_each(untype)?;
    protobuf::encode(types, at, &payload, budget)
}

fn untype(metric: &mut Value<'_>) -> Result<(), Fault> {
    let datatype = datatype(metric);
    let Value::Object(members) = metric else { return Ok(()) };
    let value = members.remove(b"value").unwrap_or_default();
    if value != Value::Missing && VALUES.iter().all(|name| members.get(name.as_bytes()).is_none()) {
        let place = datatype.and_then(|it| PLACES.get(it as usize)).map(|at| VALUES[usize::from(*at)]);
        let (name, raw) = match (value, datatype, place) {
            (Value::Null, ..) => ("is_null", Value::Bool(true)),
            (Value::Int(it), Some(1..=3), _) => {
                (VALUES[0], i32::try_from(it).map_or(it, |it| (it as u32).into()).into())
            }
            (Value::Int(it), Some(4), _) => (VALUES[1], (it as u64).into()),
            (value, _, Some(name)) => (name, value),
            _ => {
                return Err(Fault::new(
                    "a metric with `value` needs a `datatype` up to 19, or a member such as `int_value`",
                ));
            }
        };
        *members.entry(name.as_bytes().into()) = raw;
    }
    members.get_mut(b"template_value").map_or(Ok(()), |it| metrics_of(it).iter_mut().try_for_each(untype))
}
