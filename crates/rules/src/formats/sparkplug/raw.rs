//! Reads a payload field by field. It builds no values, so its work is a small multiple of its size.

use flate2::bufread::{GzDecoder, ZlibDecoder};
use prost::encoding::bytes;

use super::{Aliases, Declared};
use crate::fault::{Budget, Fault};
use crate::formats::protobuf::{RawField, raw_field};
use crate::formats::{Outcome, deeper, read_all};

/// The `uuid` by which Eclipse Tahu marks a payload whose `body` is another one, compressed.
pub(super) const COMPRESSED: &str = "SPBV1.0_COMPRESSED";

/// The numbers of fields in a payload. A template has its `metrics` at the same number.
const METRICS: u32 = 2;
const SEQ: u32 = 3;
const UUID: u32 = 4;
const BODY: u32 = 5;
/// The numbers of fields in a metric.
const NAME: u32 = 1;
const ALIAS: u32 = 2;
const DATATYPE: u32 = 4;
const INT_VALUE: u32 = 10;
const LONG_VALUE: u32 = 11;
const STRING_VALUE: u32 = 15;
const TEMPLATE_VALUE: u32 = 18;

/// Returns a birth with only the names, aliases and datatypes of its metrics and of their members.
pub fn declarations(birth: &[u8]) -> Result<Vec<u8>, Fault> {
    let unpacked = unpack(birth, &mut Budget::for_birth(birth.len()))?;
    declared_in(unpacked.as_deref().unwrap_or(birth), 0).map_err(|fault| fault.into_fault())
}

/// Returns the number of a message among those of its edge node.
pub fn seq(payload: &[u8]) -> Option<u64> {
    fields(payload).filter(|it| it.number == SEQ).last()?.varint
}

/// Returns the number of the session that a birth or a death belongs to.
pub fn bd_seq(payload: &[u8]) -> Option<u64> {
    let unpacked = unpack(payload, &mut Budget::for_birth(payload.len())).ok()?;
    let mut metrics = fields(unpacked.as_deref().unwrap_or(payload)).filter(|it| it.number == METRICS);
    let metric = metrics.find(|it| last(it.body, NAME).is_ok_and(|name| name == b"bdSeq"))?;
    fields(metric.body).filter(|it| matches!(it.number, INT_VALUE | LONG_VALUE)).last()?.varint
}

/// The fields of a message, up to the first damaged one.
fn fields(mut message: &[u8]) -> impl Iterator<Item = RawField<'_>> {
    std::iter::from_fn(move || (!message.is_empty()).then(|| raw_field(&mut message).ok())?)
}

/// `parent` is a payload or a template.
fn declared_in(mut parent: &[u8], depth: usize) -> Outcome<Vec<u8>> {
    let mut all = Vec::new();
    while !parent.is_empty() {
        let (outer, mut kept) = (raw_field(&mut parent)?, Vec::new());
        let mut metric = if outer.number == METRICS { outer.body } else { &[] };
        while !metric.is_empty() {
            let field = raw_field(&mut metric)?;
            match field.number {
                NAME | ALIAS | DATATYPE => kept.extend_from_slice(field.whole),
                TEMPLATE_VALUE => bytes::encode(TEMPLATE_VALUE, &declared_in(field.body, deeper(depth)?)?, &mut kept),
                _ => {}
            }
        }
        if !kept.is_empty() {
            bytes::encode(METRICS, &kept, &mut all);
        }
    }
    Ok(all)
}

/// Adds the metrics of a payload or a template.
pub(super) fn add_aliases(all: &mut Aliases, mut parent: &[u8], depth: usize) -> Outcome<()> {
    while !parent.is_empty() {
        let outer = raw_field(&mut parent)?;
        let mut metric = if outer.number == METRICS { outer.body } else { &[] };
        let (mut name, mut alias, mut declared) = (&[][..], None, Declared::default());
        while !metric.is_empty() {
            let field = raw_field(&mut metric)?;
            match field.number {
                NAME => name = field.body,
                ALIAS => alias = field.varint,
                DATATYPE => declared.datatype = field.varint.map(|it| i64::from(it as u32)).filter(|it| *it > 0),
                TEMPLATE_VALUE => add_aliases(&mut declared.members, field.body, deeper(depth)?)?,
                _ => {}
            }
        }
        // A birth may repeat a metric. A name or a datatype that it gives in two ways is unknown.
        if let Some(known) = alias.map(|alias| all.names.entry(alias).or_insert_with(|| name.into()))
            && **known != *name
        {
            *known = Box::default();
        }
        if all.declared.get(name).is_some_and(|known| *known != declared) {
            declared = Declared::default();
        }
        if !name.is_empty() {
            all.declared.insert(name.into(), declared);
        }
    }
    Ok(())
}

/// Returns the payload inside a compressed one, and `None` for another.
pub(super) fn unpack(payload: &[u8], budget: &mut Budget) -> Result<Option<Vec<u8>>, Fault> {
    let Some((algorithm, body)) = compressed_parts(payload).map_err(|fault| fault.into_fault())? else {
        return Ok(None);
    };
    let unpacked = match &*algorithm.to_ascii_uppercase() {
        b"DEFLATE" => read_all(&mut ZlibDecoder::new(body), budget),
        b"GZIP" => read_all(&mut GzDecoder::new(body), budget),
        _ => Err(Fault::new("its algorithm is neither DEFLATE nor GZIP")),
    };
    let unpacked = unpacked.map_err(|fault| fault.prefixed_with("the compressed body"))?;
    let is_twice = last(&unpacked, UUID).is_ok_and(|uuid| uuid == COMPRESSED.as_bytes());
    if is_twice { Err(Fault::new("the payload is compressed twice")) } else { Ok(Some(unpacked)) }
}

/// Returns the algorithm and the body.
fn compressed_parts(payload: &[u8]) -> Outcome<Option<(&[u8], &[u8])>> {
    if last(payload, UUID)? != COMPRESSED.as_bytes() {
        return Ok(None);
    }
    let (mut rest, mut algorithm) = (payload, &b"DEFLATE"[..]);
    while !rest.is_empty() {
        let field = raw_field(&mut rest)?;
        if field.number == METRICS && last(field.body, NAME)? == b"algorithm" {
            algorithm = last(field.body, STRING_VALUE)?;
        }
    }
    Ok(Some((algorithm, last(payload, BODY)?)))
}

/// Returns the bytes of the last field with this number, which are empty without one.
fn last(mut message: &[u8], number: u32) -> Outcome<&[u8]> {
    let mut found = &[][..];
    while !message.is_empty() {
        let field = raw_field(&mut message)?;
        if field.number == number {
            found = field.body;
        }
    }
    Ok(found)
}
