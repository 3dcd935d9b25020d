//! The rule language of EMQ X 4.4, and the templates of actions.
//!
//! A [`Statement`] goes from `syntax` through `compile` to a `program`, which `run` evaluates on the [`Input`] of an event.
//! A [`Template`] turns a result into the bytes of a request. Time, randomness and stored values come from a [`Host`].
//!
//! Statements and payloads are untrusted: every recursion has a limit of depth, and every run has a budget (`fault`).

#![forbid(unsafe_code)]

mod compile;
mod dates;
mod decoded;
mod dialect;
mod event;
mod example;
mod fault;
mod formats;
mod functions;
mod host;
mod input;
mod json;
mod operator;
mod path;
mod pattern;
mod program;
mod run;
mod selection;
mod statement;
mod syntax;
mod template;
#[cfg(test)]
mod tests;
mod value;
mod warnings;

pub use dialect::Dialect;
pub use event::{Column, Columns, EventType, source_name};
pub use fault::Fault;
pub use formats::{Aliases, bd_seq, declarations, payload_as_json, seq};
pub use functions::signatures;
pub use host::{Host, KeyValueStore, MemoryScope};
pub use input::Input;
pub use selection::Selection;
pub use statement::Statement;
pub use syntax::SyntaxError;
pub use template::{Escape, Template};
pub use value::{Object, Text, Value};
