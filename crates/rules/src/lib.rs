//! The rule language of EMQ X 4.4, and the templates of actions.

#![forbid(unsafe_code)]
#![allow(dead_code, reason = "the evaluator follows")]

mod event;
mod example;
mod fault;
mod host;
mod json;
mod path;
mod template;
mod value;

pub use event::{Column, Columns, EventType};
pub use fault::Fault;
pub use host::{Host, Memory, MemoryScope};
pub use template::{Escape, Template};
pub use value::{Object, Text, Value};
