//! Basic services for the threads of a node: clocks, random bytes, histograms, inboxes, priorities, the disk thread and the allocator.

pub mod allocator;
pub mod background;
mod clock;
pub mod disk;
pub mod double_buffer;
pub mod file_versions;
pub mod histogram;
pub mod inbox;
pub mod random;

pub use clock::Clock;
