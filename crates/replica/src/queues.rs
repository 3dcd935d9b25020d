//! The queue of a session or a shared group: its items and their storage, and the walks through all queues.

pub(crate) mod backlog;
pub mod item;
pub(crate) mod limits;
pub(crate) mod pace;
pub(crate) mod packed;
pub mod queue;
pub(crate) mod room;
pub(crate) mod sweep;
pub(crate) mod walk;
