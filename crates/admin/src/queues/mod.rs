//! The view into queues (ADR 0137). `local` reads the parts of a queue that this node has, and `reader` joins those of all nodes.

mod background;
pub mod lag;
mod local;
pub mod message;
pub mod page;
pub mod reader;
pub mod removal;
pub mod save;
pub mod stalls;
