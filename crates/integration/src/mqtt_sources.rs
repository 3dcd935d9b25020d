//! The sources that are clients of another MQTT broker (decisions/rules.md#cluster-links).

mod cluster_link;
mod fixed_id;
mod remote;
mod subscriber;

pub use cluster_link::CLUSTER_LINK;
pub use subscriber::MQTT_SUBSCRIBER;
pub(crate) use subscriber::declare_fixed_sessions;
