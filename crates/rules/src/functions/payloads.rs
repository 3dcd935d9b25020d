//! Functions for Protobuf, CBOR and Sparkplug. A function that needs the topic gets it as its first argument.

use std::borrow::Cow;

use schemas::Codec;
use schemas::sparkplug::Topic;

use super::call::{Call, CallResult, Preparation, rows};
use crate::event::Column;
use crate::fault::Fault;
use crate::formats::{self, cbor, sparkplug};
use crate::value::Value;

rows! {
    "schema_decode(schema, bytes[, message])" [Preparation::Column(Column::Topic)]: "The value of a payload, by a [schema](../guide/payloads.md). The example has `message Reading { int32 temp = 1; }`.",
        "schema_decode('reading', hexstr2bin('0815'), 'Reading')" => r#"{"temp":21}"#, schema_decode;
    "schema_encode(schema, x[, message])" [Preparation::Column(Column::Topic)]: "The reverse.",
        r#"bin2hexstr(schema_encode('reading', json_decode('{"temp":21}')))"# => r#""0815""#,
        |call| Ok(formats::encode(codec(call)?, call.value(2), call.budget)?.into());
    "cbor_decode(bytes)": "The value of CBOR.", "cbor_decode(hexstr2bin('A1616115'))" => r#"{"a":21}"#,
        |call| decode(Codec::Cbor, 0, call);
    "cbor_encode(x)": "A value as CBOR. All keys are texts, and so is Base64. A text that is not UTF-8 becomes a byte string.", "bin2hexstr(cbor_encode([qos, 'a']))" => r#""82016161""#,
        |call| Ok(cbor::encode(call.value(0)).into());
    "spb_decode(bytes)" [Preparation::Column(Column::Topic)]: "A payload of [Sparkplug B](../guide/payloads.md#sparkplug), with the names of its aliases.",
        "spb_decode(hexstr2bin('120420015078'))" => r#"{"metrics":[{"value":120,"int_value":120,"datatype":1}]}"#, spb_decode;
    "spb_metrics(bytes)" [Preparation::Column(Column::Topic)]: "Its metrics and the members of its templates as one list, each with its path and its time.",
        "spb_metrics(hexstr2bin('0809120420015078'))" => r#"[{"value":120,"timestamp":9,"int_value":120,"datatype":1}]"#,
        |call| sparkplug::flatten(spb_decode(call)?, call.budget);
    "spb_encode(x)": "The reverse of `spb_decode`.", r#"bin2hexstr(spb_encode(json_decode('{"seq":7}')))"# => r#""1807""#,
        |call| Ok(sparkplug::encode(call.value(0), call.budget)?.into());
}

/// The functions whose first argument names a schema.
pub(crate) const WITH_SCHEMA: [&str; 2] = ["schema_decode", "schema_encode"];

#[inline]
fn codec<'r>(call: &Call<'r, '_>) -> Result<Codec<'r>, Fault> {
    let (topic, name) = (call.value(0).as_str().unwrap_or_default(), call.str(1)?);
    let schema = call.schemas.named(name, topic).ok_or_else(|| Fault::new(format!("there is no schema {name:.64}")))?;
    schema.codec(call.has_argument(3).then(|| call.str(3)).transpose()?).map_err(Fault::new)
}

fn schema_decode<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    decode(codec(call)?, 2, call).inspect(|_| count_unknown_values(call))
}

#[inline]
fn decode<'r>(codec: Codec<'r>, argument: usize, call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(argument) {
        Value::Text(Cow::Borrowed(bytes)) => formats::decode(codec, bytes, call.budget),
        _ => formats::decode(codec, call.bytes(argument)?, call.budget).map(Value::into_owned),
    }
}

fn spb_decode<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let (topic, bytes) = (call.value(0).as_str().and_then(Topic::parse), call.bytes(1)?);
    let payload = call.value(1);
    let aliases = |topic: Topic<'_>| call.host.aliases(topic);
    let decoded = match payload {
        Value::Text(Cow::Borrowed(bytes)) => sparkplug::decode(topic, bytes, aliases, call.budget),
        _ => sparkplug::decode(topic, bytes, aliases, call.budget).map(Value::into_owned),
    };
    decoded.inspect(|_| count_unknown_values(call))
}

#[inline]
fn count_unknown_values(call: &mut Call<'_, '_>) {
    if let count @ 1.. = std::mem::take(&mut call.budget.unknown_values) {
        call.host.count_unknown_values(call.value(0).as_str().unwrap_or_default(), count);
    }
}
