//! The start, the stop and the leave of a node, and the steps of an evacuation. Only these procedures change the phase of a node.

mod driver;
mod evacuate;
mod hand_over;
mod phase;
mod replicas;
mod start;
mod stop;

pub use driver::{LifecycleDriver, NodeFacts, StopSettings};
pub use evacuate::{evict_clients, move_sessions, occupancy, recipients};
pub use phase::{Availability, LifecyclePhase, ServiceState};
pub use replicas::{leave, replicate_all_sessions};
pub use start::{StartSettings, StartStep, start};
pub use stop::{FAREWELL, LAST_STEPS, StopOutcome, StopProgress, StopStep, stop};
