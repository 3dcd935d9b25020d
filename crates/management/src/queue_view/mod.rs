//! The view into queues (decisions/management.md#views-into-queues). `local` reads the parts of a queue that this node has, and `reader` joins those
//! of all nodes.

pub mod background;
pub mod lag;
pub mod local;
pub mod message;
pub mod reader;
pub mod removal;
pub mod stalls;
