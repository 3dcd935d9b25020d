//! The memory limit of the whole node (`node.max_memory`). As memory use approaches the limit, the node takes increasingly
//! strong measures: see the levels of [`broker::Pressure`].
//! See `docs/dev/shortages.md`.

mod budget;
mod monitor;

use broker::Pressure;
use mqtt::Version;

pub use budget::{ADMISSION_PERCENT, MemoryBudget, MemoryUse};
pub use monitor::{MemoryDriver, monitor_memory};

/// True if a CONNECT is refused before its authentication. A client that resumes its session may drain its queue and so free
/// memory; the broker decides about such a client.
#[inline]
pub fn refuses_connect(pressure: Pressure, is_clean_start: bool) -> bool {
    is_clean_start && pressure >= Pressure::Admission
}

/// True if a PUBLISH has to wait unread, unless the shard spares its client. A client of MQTT 5.0 gets a reason code instead.
#[inline]
pub fn pauses_publisher(pressure: impl FnOnce() -> Pressure, version: Version, is_acknowledged: bool) -> bool {
    version != Version::V5 && is_acknowledged && pressure() >= Pressure::Refuse
}
