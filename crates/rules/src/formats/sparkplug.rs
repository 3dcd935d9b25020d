//! Sparkplug B payloads. Each metric gets the name and the datatype of its birth, and a member `value` by that datatype. Where
//! the birth is needed and missing, the metric has no such name or value.

mod datatypes;
mod raw;

use std::collections::BTreeMap;
use std::sync::Arc;

use schemas::sparkplug::{Topic, payload_type};

use super::protobuf;
use crate::fault::{Budget, Fault};
use crate::value::{VALUE_BYTES, Value};
use datatypes::{DATA_SET, add_value, remove_value, unsigned};
pub use raw::{bd_seq, declarations, seq};

const MEMBERS: &[&str] = &["template_value", "metrics"];

/// The metrics of one birth, or the members of one template in it.
#[derive(Debug, Default, PartialEq)]
pub struct Aliases {
    /// The name is empty if a birth gives the alias to several metrics.
    names: BTreeMap<u64, Box<[u8]>>,
    declared: BTreeMap<Box<[u8]>, Declared>,
}

#[derive(Debug, Default, PartialEq)]
struct Declared {
    datatype: Option<i64>,
    members: Aliases,
}

impl Aliases {
    /// Reads a birth that is not compressed, such as the result of [`declarations`].
    pub fn of_birth(payload: &[u8]) -> Result<Aliases, Fault> {
        let mut all = Aliases::default();
        raw::add_aliases(&mut all, payload, 0).map_err(|fault| fault.into_fault())?;
        Ok(all)
    }

    /// An estimate of the memory that it takes.
    pub fn bytes(&self) -> usize {
        self.declared.iter().map(|(name, it)| 2 * (name.len() + size_of::<Declared>()) + it.members.bytes()).sum()
    }
}

pub(crate) fn decode<'r>(
    topic: Option<Topic<'_>>,
    bytes: &'r [u8],
    aliases: impl FnOnce(Topic<'_>) -> Option<Arc<Aliases>>,
    budget: &mut Budget,
) -> Result<Value<'r>, Fault> {
    let mut payload = read(bytes, budget)?;
    let birth = topic.filter(|it| !it.is_birth()).and_then(aliases);
    let has_time = payload.get("timestamp").is_some();
    complete_all(items(&mut payload, &["metrics"]), birth.as_deref(), has_time, budget)?;
    Ok(payload)
}

/// Decodes the fields of a payload, and unpacks it if it is compressed.
fn read<'r>(bytes: &'r [u8], budget: &mut Budget) -> Result<Value<'r>, Fault> {
    let (types, at) = payload_type();
    let payload = protobuf::decode(types, at, bytes, budget)?;
    if payload.get("uuid").and_then(Value::as_str) == Some(raw::COMPRESSED)
        && let Some(unpacked) = raw::unpack(bytes, budget)?
    {
        return protobuf::decode(types, at, &unpacked, budget).map(Value::into_owned);
    }
    Ok(payload)
}

/// `has_time` is true if the payload or a template around the metrics has a timestamp.
fn complete_all(
    metrics: &mut [Value<'_>],
    birth: Option<&Aliases>,
    has_time: bool,
    budget: &mut Budget,
) -> Result<(), Fault> {
    for metric in metrics {
        let of_alias = birth.and_then(|it| it.names.get(&unsigned(metric.get("alias")?)?));
        let name = name(metric).or(of_alias.map(|it| &**it).filter(|it| !it.is_empty()));
        let declared = birth.and_then(|it| it.declared.get(name?));
        let datatype = datatype(metric.get("datatype")).or_else(|| declared?.datatype);
        budget.spend_bytes(name.map_or(0, <[u8]>::len))?;
        let (name, has_time) = (name.map(<[u8]>::to_vec), has_time || metric.get("timestamp").is_some());
        let lacks_time = !has_time && metric.get("template_value").is_none();
        let has_value = add_value(metric, datatype, budget)?;
        budget.unknown_values += u64::from(!has_value || name.is_none() || lacks_time);
        complete_all(items(metric, MEMBERS), declared.map(|it| &it.members), has_time, budget)?;
        for_each_part(metric, &mut |part, datatype| {
            add_value(part, datatype, budget).map(|has_value| budget.unknown_values += u64::from(!has_value))
        })?;
        name.into_iter().for_each(|name| set(metric, "name", name.into()));
        datatype.into_iter().for_each(|datatype| set(metric, "datatype", Value::Int(datatype)));
    }
    Ok(())
}

/// Returns the metrics of a decoded payload as one list. The members of a template stand for it, with their paths as names. A
/// metric without a time has that of its template, or of the payload.
pub(crate) fn flatten<'r>(mut payload: Value<'r>, budget: &mut Budget) -> Result<Value<'r>, Fault> {
    let (time, mut all) = (payload.get("timestamp").cloned(), Vec::new());
    flatten_into(&mut all, items(&mut payload, &["metrics"]), Some(b""), time.as_ref(), budget)?;
    Ok(Value::Array(all))
}

/// `prefix` is `None` inside a template without a name.
fn flatten_into<'r>(
    all: &mut Vec<Value<'r>>,
    metrics: &mut [Value<'r>],
    prefix: Option<&[u8]>,
    time: Option<&Value<'r>>,
    budget: &mut Budget,
) -> Result<(), Fault> {
    for mut metric in metrics.iter_mut().map(std::mem::take) {
        let path = prefix.zip(name(&metric)).map(|(prefix, name)| [prefix, name].concat());
        budget.spend_bytes(VALUE_BYTES + path.as_ref().map_or(0, Vec::len))?;
        let time = metric.get("timestamp").or(time).cloned();
        match metric.get("template_value").map(|it| it.get("is_definition") == Some(&Value::Bool(true))) {
            Some(true) => {}
            Some(false) => {
                let prefix = path.map(|path| [&path[..], b"/"].concat());
                flatten_into(all, items(&mut metric, MEMBERS), prefix.as_deref(), time.as_ref(), budget)?;
            }
            None => {
                let may_be_table = datatype(metric.get("datatype")).is_none_or(|it| it == DATA_SET);
                let Value::Object(members) = &mut metric else { continue };
                members.remove(b"name");
                let table = may_be_table.then(|| members.remove(b"dataset_value")).flatten();
                for (key, value) in [("name", path.map(Value::from)), ("timestamp", time), ("value", table)] {
                    value.into_iter().for_each(|value| set(&mut metric, key, value));
                }
                all.push(metric);
            }
        }
    }
    Ok(())
}

/// `value` is put into the member of its datatype, such as `int_value`, and wins against what is there.
pub(crate) fn encode(payload: &Value<'_>, budget: &mut Budget) -> Result<Vec<u8>, Fault> {
    let ((types, at), mut payload) = (payload_type(), payload.clone());
    remove_values(items(&mut payload, &["metrics"]), budget)?;
    protobuf::encode(types, at, &payload, budget)
}

fn remove_values(metrics: &mut [Value<'_>], budget: &mut Budget) -> Result<(), Fault> {
    for metric in metrics {
        let datatype = datatype(metric.get("datatype"));
        remove_value(metric, datatype, budget)?;
        remove_values(items(metric, MEMBERS), budget)?;
        for_each_part(metric, &mut |part, datatype| remove_value(part, datatype, budget))?;
    }
    Ok(())
}

type Visit<'v, 'r> = dyn FnMut(&mut Value<'r>, Option<i64>) -> Result<(), Fault> + 'v;

/// Visits the parts of a metric that have a datatype of their own: properties, parameters, and the cells of a data set.
fn for_each_part<'r>(metric: &mut Value<'r>, visit: &mut Visit<'_, 'r>) -> Result<(), Fault> {
    for_each_typed(items(metric, &["properties", "values"]), visit)?;
    for_each_typed(items(metric, &["template_value", "parameters"]), visit)?;
    let columns = Vec::from_iter(items(metric, &["dataset_value", "types"]).iter().map(|it| datatype(Some(it))));
    for row in items(metric, &["dataset_value", "rows"]) {
        for (column, cell) in items(row, &["elements"]).iter_mut().enumerate() {
            visit(cell, columns.get(column).copied().flatten())?;
        }
    }
    Ok(())
}

/// Visits properties or parameters, and the properties inside them.
fn for_each_typed<'r>(parts: &mut [Value<'r>], visit: &mut Visit<'_, 'r>) -> Result<(), Fault> {
    for part in parts {
        let datatype = datatype(part.get("type"));
        visit(part, datatype)?;
        for_each_typed(items(part, &["propertyset_value", "values"]), visit)?;
        for properties in items(part, &["propertysets_value", "propertyset"]) {
            for_each_typed(items(properties, &["values"]), visit)?;
        }
    }
    Ok(())
}

/// Returns the items of the array at a path, or none.
fn items<'v, 'r>(value: &'v mut Value<'r>, path: &[&str]) -> &'v mut [Value<'r>] {
    match (value, path) {
        (Value::Array(found), []) => found,
        (Value::Object(members), [key, rest @ ..]) => {
            members.get_mut(key.as_bytes()).map(|inner| items(inner, rest)).unwrap_or_default()
        }
        _ => &mut [],
    }
}

fn set<'r>(object: &mut Value<'r>, key: &'static str, value: Value<'r>) {
    if let Value::Object(members) = object {
        *members.entry(key.as_bytes().into()) = value;
    }
}

fn name<'v>(metric: &'v Value<'_>) -> Option<&'v [u8]> {
    metric.get("name")?.as_bytes().filter(|it| !it.is_empty())
}

/// The datatype 0 is `Unknown`.
fn datatype(number: Option<&Value<'_>>) -> Option<i64> {
    if let Value::Int(number @ 1..) = number? { Some(*number) } else { None }
}
