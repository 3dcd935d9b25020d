//! The built-in functions of the rule language. Each file has a table for one topic. A row of a table holds all that the
//! compiler, the reference page and the test of the example need to know about one function.

mod bits;
mod call;
mod coding;
mod collection;
mod convert;
mod format;
mod math;
mod memory;
mod message;
mod payloads;
mod term;
mod text;
mod time;
mod unescape;

pub(crate) use call::{Call, Function, Preparation};
pub(crate) use collection::sublist;
pub(crate) use payloads::WITH_SCHEMA;

use crate::fault::Fault;

/// All functions, under their headings in the reference.
pub(crate) const GROUPS: [(&str, &[Function]); 10] = [
    ("The message", message::FUNCTIONS),
    ("Numbers", math::FUNCTIONS),
    ("Bits", bits::FUNCTIONS),
    ("Types", convert::FUNCTIONS),
    ("Texts", text::FUNCTIONS),
    ("Arrays and objects", collection::FUNCTIONS),
    ("Hashes and encodings", coding::FUNCTIONS),
    ("Protobuf, CBOR and Sparkplug", payloads::FUNCTIONS),
    ("Time", time::FUNCTIONS),
    ("Stored values", memory::FUNCTIONS),
];

/// The names and parameters of all functions, such as `nth(n, array)`.
pub fn signatures() -> impl Iterator<Item = &'static str> {
    GROUPS.into_iter().flat_map(|(_, functions)| functions).map(|function| function.signature)
}

pub(crate) fn exists(name: &str) -> bool {
    GROUPS.iter().flat_map(|(_, functions)| *functions).any(|it| it.name() == name)
}

/// Finds a function by its name and its number of arguments.
pub(crate) fn find(name: &str, arguments: usize) -> Result<&'static Function, Fault> {
    let similar = GROUPS.iter().flat_map(|(_, functions)| *functions).filter(|it| it.name().eq_ignore_ascii_case(name));
    similar.clone().find(|it| it.name() == name && it.accepts_argument_count(arguments)).ok_or_else(|| {
        match similar.map(|it| it.signature).collect::<Vec<_>>().join(" or ").as_str() {
            "" => Fault::new(format!("there is no function `{name}`")),
            forms => Fault::new(format!("the call of `{name}` must have the form {forms}")),
        }
    })
}
