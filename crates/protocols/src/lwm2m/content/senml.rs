//! SenML (RFC 8428) in JSON and CBOR. Both are read into CBOR's data model, which includes that of JSON.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ciborium::Value as Item;

use super::cbor;
use super::entries::ContentError::Malformed;
use super::entries::{ContentError, ContentWriter};
use super::value::{ResourceType, Value};
use crate::lwm2m::path::Path;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Syntax {
    Json,
    Cbor,
}

/// The integer keys of SenML labels in CBOR (RFC 8428, 6). LwM2M's label `vlo` has no integer key.
const LABELS: [(&str, i8); 10] =
    [("bver", -1), ("bn", -2), ("bt", -3), ("bv", -5), ("n", 0), ("v", 2), ("vs", 3), ("vb", 4), ("t", 6), ("vd", 8)];
const VERSION: u8 = 10;

/// The base fields, which apply until a later record replaces them.
#[derive(Default)]
struct BaseFields<'a> {
    name: &'a str,
    time: Option<&'a Item>,
    value: Option<&'a Item>,
}

/// A record with the base time and the base value added.
struct ResolvedRecord<'a> {
    name: &'a str,
    value: Value,
    time: Option<Value>,
}

pub(super) fn read(syntax: Syntax, payload: &[u8], out: &mut ContentWriter) -> Result<(), ContentError> {
    let pack = match syntax {
        Syntax::Json => serde_json::from_slice(payload).ok(),
        Syntax::Cbor => cbor::parse(payload),
    };
    let Some(Item::Array(records)) = pack else { return Err(Malformed) };
    let mut base = BaseFields::default();
    for record in &records {
        let ResolvedRecord { name, value, time } = resolve_record(record, &mut base).ok_or(Malformed)?;
        match (base.name, name) {
            (_, "") if value == Value::Absent => {}
            ("", "") => return Err(Malformed),
            _ => out.push(&[base.name, name].concat(), &value, time.as_ref())?,
        }
    }
    Ok(())
}

fn resolve_record<'a>(record: &'a Item, base: &mut BaseFields<'a>) -> Option<ResolvedRecord<'a>> {
    let (mut name, mut time, mut value) = ("", None, None);
    for (key, item) in record.as_map()? {
        match label(key) {
            "bn" => base.name = item.as_text()?,
            "bt" => base.time = Some(item),
            // The JSON format of LwM2M 1.0 uses `bv` for a Boolean. Reject the record, so that the value is not silently
            // lost.
            "bv" if item.is_bool() => return None,
            "bv" => base.value = Some(item),
            "n" => name = item.as_text()?,
            "t" => time = Some(item),
            "v" | "vs" | "vb" | "vd" | "vlo" if value.is_some() => return None,
            label @ ("v" | "vs" | "vb" | "vd" | "vlo") => value = Some((label, item)),
            // A reader must refuse later versions, and unknown labels that end with `_` (RFC 8428, 4.4).
            "bver" if item.as_integer()? > VERSION.into() => return None,
            label if label.ends_with('_') => return None,
            _ => {}
        }
    }
    let value = match value {
        None => Value::Absent,
        Some(("v", number)) => cbor::sum([base.value, Some(number)])?,
        Some(("vd", Item::Text(base64))) => Value::parse(ResourceType::Opaque, base64)?,
        Some(("vd", item @ Item::Bytes(_)) | ("vb", item @ Item::Bool(_)) | ("vs" | "vlo", item @ Item::Text(_))) => {
            cbor::item_to_value(item)?
        }
        Some(_) => return None,
    };
    let time = if base.time.or(time).is_some() { Some(cbor::sum([base.time, time])?) } else { None };
    Some(ResolvedRecord { name, value, time })
}

fn label(key: &Item) -> &str {
    let by_number = || LABELS.into_iter().find(|(_, number)| key.as_integer() == Some((*number).into()));
    key.as_text().or_else(|| Some(by_number()?.0)).unwrap_or_default()
}

pub(super) fn write(syntax: Syntax, values: &[(Path, Value)]) -> Vec<u8> {
    let key = |label: &str| match LABELS.into_iter().find(|(name, _)| *name == label) {
        Some((_, number)) if syntax == Syntax::Cbor => Item::from(number),
        _ => Item::from(label),
    };
    let record = |(path, value): &(Path, Value)| {
        let name = (key("n"), path.to_string().into());
        let label = match value {
            Value::Absent => return Item::Map(vec![name]),
            Value::Text(_) => "vs",
            Value::Boolean(_) => "vb",
            Value::Opaque(_) | Value::Raw(_) => "vd",
            Value::Link(..) => "vlo",
            Value::Integer(_) | Value::Unsigned(_) | Value::Float(_) | Value::Time(_) => "v",
        };
        let item = match cbor::value_to_item(value) {
            Item::Bytes(bytes) if syntax == Syntax::Json => BASE64_URL_SAFE_NO_PAD.encode(bytes).into(),
            item => item,
        };
        Item::Map(vec![name, (key(label), item)])
    };
    let pack = Item::Array(values.iter().map(record).collect());
    match syntax {
        Syntax::Json => serde_json::to_vec(&pack).expect("all keys are text"),
        Syntax::Cbor => cbor::encode(&pack),
    }
}
