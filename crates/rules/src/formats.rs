//! Decodes and encodes binary payloads (decisions/rules.md#binary-payloads-and-schemas). No value loses anything on its way into JSON or SQL:
//! integers keep all their digits, bytes are Base64, and NaN and the infinities are texts.

pub(crate) mod cbor;
mod number;
mod protobuf;
pub(crate) mod sparkplug;
mod view;

use std::io::Read;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use schemas::sparkplug::{Topic, payload_type};
use schemas::{Codec, Registry};

use crate::fault::{Budget, Fault};
use crate::value::Value;
pub use sparkplug::{Aliases, bd_seq, declarations, seq};

/// Maximum nesting of messages, arrays and maps in a payload.
pub(crate) const NESTING_MAX: usize = 50;
/// The cost, in budget steps, of setting up the tables for deflate compression.
const STREAM_STEPS: usize = 1000;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
#[inline]
pub(crate) fn decode<'r>(codec: Codec<'r>, bytes: &'r [u8], budget: &mut Budget) -> Result<Value<'r>, Fault> {
    match codec {
        Codec::Protobuf(messages, at) => protobuf::decode(messages, at, bytes, budget),
        Codec::Cbor => cbor::decode(bytes, budget),
    }
}

pub(crate) fn encode(codec: Codec<'_>, value: &Value<'_>, budget: &mut Budget) -> Result<Vec<u8>, Fault> {
    match codec {
        Codec::Protobuf(messages, at) => protobuf::encode(messages, at, value, budget),
        Codec::Cbor => Ok(cbor::encode(value)),
    }
}

/// Returns a payload as JSON, if its topic has a schema or is one of Sparkplug. `aliases` finds the birth for such a topic.
pub fn payload_as_json(
    schemas: &Registry,
    topic: &str,
    payload: &[u8],
    aliases: impl FnOnce(Topic<'_>) -> Option<std::sync::Arc<Aliases>>,
) -> Option<Result<String, Fault>> {
    let budget = &mut Budget::for_view(payload.len());
    let (value, codec) = match schemas.for_topic(topic) {
        Some(schema) => schema.codec(None).map(|codec| (decode(codec, payload, budget), codec)).ok()?,
        None => {
            let (topic, (types, at)) = (Topic::parse(topic)?, payload_type());
            (sparkplug::decode(Some(topic), payload, aliases, budget), Codec::Protobuf(types, at))
        }
    };
    Some(value.and_then(|value| value.charge(budget).map(|()| view::to_json(&value, codec))))
}

/// Reads a stream that compresses or unpacks, as far as the budget allows.
pub(crate) fn read_all(stream: &mut dyn Read, budget: &mut Budget) -> Result<Vec<u8>, Fault> {
    budget.spend_steps(STREAM_STEPS)?;
    let mut out = Vec::new();
    stream.take(budget.bytes_left() as u64 + 1).read_to_end(&mut out).map_err(|error| Fault::new(error.to_string()))?;
    budget.check_bytes(out.len())?;
    Ok(out)
}

fn base64(bytes: &[u8]) -> Value<'static> {
    BASE64.encode(bytes).into()
}

fn from_base64(value: &Value<'_>) -> Result<Vec<u8>, Fault> {
    value.as_bytes().and_then(|text| BASE64.decode(text).ok()).ok_or_else(|| value.type_error("Base64"))
}

/// A fault with the names of the fields around it, the innermost first.
struct FieldFault(Fault, Vec<String>);

impl From<Fault> for Box<FieldFault> {
    #[cold]
    fn from(fault: Fault) -> Self {
        Box::new(FieldFault(fault, Vec::new()))
    }
}

impl FieldFault {
    #[cold]
    fn within(mut self: Box<Self>, field: &str) -> Box<Self> {
        self.1.push(format!("{field:.40}"));
        self
    }

    #[cold]
    fn into_fault(self) -> Fault {
        let path = Vec::from_iter(self.1.iter().rev().take(8).map(String::as_str)).join(".");
        if path.is_empty() { self.0 } else { self.0.prefixed_with(&format!("the field {path}")) }
    }
}

type Outcome<T> = Result<T, Box<FieldFault>>;

#[cold]
fn invalid<T>(cause: &str) -> Outcome<T> {
    Err(Fault::new(cause).into())
}

#[inline]
fn take<'r>(rest: &mut &'r [u8], len: u64) -> Outcome<&'r [u8]> {
    match usize::try_from(len).ok().and_then(|len| rest.split_off(..len)) {
        Some(bytes) => Ok(bytes),
        None => invalid("the payload ends too early"),
    }
}

#[inline]
fn text(bytes: &[u8]) -> Outcome<Value<'_>> {
    if bytes.is_ascii() || str::from_utf8(bytes).is_ok() { Ok(bytes.into()) } else { invalid("a text is not UTF-8") }
}

#[inline]
fn deeper(depth: usize) -> Outcome<usize> {
    if depth < NESTING_MAX { Ok(depth + 1) } else { invalid(&format!("it is nested deeper than {NESTING_MAX} levels")) }
}
