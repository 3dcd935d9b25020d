//! Basic services for the threads of a node: clocks, random bytes, histograms, inboxes, priorities, the disk thread and the allocator.

pub mod abort_on_panic;
pub mod allocator;
pub mod atomic_file;
pub mod background;
pub mod cgroup;
mod clock;
pub mod disk;
pub mod double_buffer;
pub mod file_versions;
pub mod format;
pub mod histogram;
pub mod host;
pub mod inbox;
pub mod log;
pub mod product;
pub mod random;
pub mod rate;
pub mod task;

pub use clock::Clock;
