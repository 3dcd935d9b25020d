//! The schemas of payloads (decisions/rules.md#binary-payloads-and-schemas). `compile` turns `.proto` files into [`Messages`], by which the crate
//! `rules` decodes and encodes. A [`Registry`] finds a schema by its name, or by a topic.
//!
//! The crate is pure: it reads no file, so an import finds only the uploaded files and the standard types.
#![forbid(unsafe_code)]

mod compile;
mod messages;
mod registry;
mod source;
pub mod sparkplug;
mod work;

pub use compile::{FILES_MAX, SOURCE_BYTES_MAX};
pub use messages::{Field, FieldType, Message, Messages, Shape, StandardType};
pub use registry::{Codec, Definition, Format, Registry, Schema};
pub use source::without_comments;
