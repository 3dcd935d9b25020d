//! Protobuf messages as objects. Fields keep the names of the `.proto` file, enums are their names, a timestamp is RFC 3339, and a
//! `Struct` is plain JSON.

mod read;
mod write;

use prost::encoding::WireType;
pub(super) use read::{RawField, decode, raw_field};
use schemas::FieldType;
pub(super) use write::encode;

fn wire_type(kind: FieldType) -> WireType {
    match kind {
        FieldType::Double | FieldType::Fixed64 | FieldType::Sfixed64 => WireType::SixtyFourBit,
        FieldType::Float | FieldType::Fixed32 | FieldType::Sfixed32 => WireType::ThirtyTwoBit,
        FieldType::String | FieldType::LooseString | FieldType::Bytes | FieldType::Message(_) => {
            WireType::LengthDelimited
        }
        _ => WireType::Varint,
    }
}
