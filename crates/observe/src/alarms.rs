//! Periodic checks that raise and end alarms.

pub mod back_ends;
pub mod certificates;
pub mod connections;
pub mod disk;
pub mod host;
