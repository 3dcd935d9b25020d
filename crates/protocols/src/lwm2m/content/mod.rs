//! The content formats of LwM2M (OMA LwM2M Core 1.1, chapter 7), and the choice among them.
#![deny(clippy::indexing_slicing)]

mod cbor;
pub(super) mod entries;
mod json;
pub mod link;
mod senml;
mod text;
mod tlv;
pub mod value;

use self::entries::{ContentError, ContentWriter};
use self::senml::Syntax;
use self::value::Value;
use super::objects::Objects;
use super::path::Path;

/// A format of resource values, with its number in CoAP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Text = 0,
    Opaque = 42,
    Cbor = 60,
    SenmlJson = 110,
    SenmlCbor = 112,
    Tlv = 11542,
    Json = 11543,
}

impl Format {
    const NAMES: [(Format, &str); 7] = [
        (Format::Text, "text"),
        (Format::Opaque, "opaque"),
        (Format::Cbor, "cbor"),
        (Format::SenmlJson, "senml+json"),
        (Format::SenmlCbor, "senml+cbor"),
        (Format::Tlv, "tlv"),
        (Format::Json, "json"),
    ];

    pub fn from_number(number: u16) -> Option<Format> {
        Format::NAMES.into_iter().map(|(format, _)| format).find(|format| *format as u16 == number)
    }

    /// Reads the name or the number of a format.
    pub fn from_name(text: &str) -> Option<Format> {
        let text = text.to_ascii_lowercase().replace(['-', '_', ' '], "+");
        let by_name = Format::NAMES.into_iter().find(|(_, name)| *name == text);
        by_name.map(|(format, _)| format).or_else(|| Format::from_number(text.parse().ok()?))
    }

    pub fn is_senml(self) -> bool {
        matches!(self, Format::SenmlJson | Format::SenmlCbor)
    }

    /// Converts the payload that answers a request for the path `asked` into `content` entries.
    pub fn read(
        self,
        asked: &str,
        payload: &[u8],
        objects: &Objects,
        out: &mut ContentWriter,
    ) -> Result<(), ContentError> {
        let path = Path::parse(asked);
        let resource = path.filter(|path| path.has_value());
        let value = match self {
            Format::Opaque => Some(Value::Opaque(payload.to_vec())),
            // An object may have no instances, and an instance no readable resource.
            _ if payload.is_empty() && resource.is_none() => return Ok(()),
            Format::Text => resource.and_then(|path| text::read(payload, objects.data_type(path))),
            Format::Cbor => resource.and_then(|_| cbor::item_to_value(&cbor::parse(payload)?)),
            Format::Tlv => return tlv::read(path.ok_or(ContentError::Malformed)?, payload, objects, out),
            Format::Json => return json::read(asked, payload, out),
            Format::SenmlJson => return senml::read(Syntax::Json, payload, out),
            Format::SenmlCbor => return senml::read(Syntax::Cbor, payload, out),
        };
        out.push(asked, &value.ok_or(ContentError::Malformed)?, None)
    }

    /// Writes values whose paths start with `base`. The error names the cause.
    pub fn write(self, base: Path, values: &[(Path, Value)]) -> Result<Vec<u8>, &'static str> {
        let single = match values {
            [(path, value)] if *path == base => Ok(value),
            _ => Err("this contentFormat holds the value of one resource only"),
        };
        match self {
            Format::Text => single.map(text::write),
            Format::Opaque => single.map(tlv::encode_value),
            Format::Cbor => single.map(cbor::write),
            Format::Tlv => tlv::write(base, values),
            Format::Json => Ok(json::write(base, values)),
            Format::SenmlJson => Ok(senml::write(Syntax::Json, values)),
            Format::SenmlCbor => Ok(senml::write(Syntax::Cbor, values)),
        }
    }
}
