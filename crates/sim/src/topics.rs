//! The topics of the everyday events in `operations.rs`, which the checks know too.

/// Topic with a live subscriber, and with two consumers that stay away. One of them has its session on the host that dies.
pub const READINGS: &str = "o/readings/1";
/// Topic of the client that loses its host and connects elsewhere.
pub const ORDERS: &str = "o/orders/1";
/// Topic of a shared group.
pub const JOBS: &str = "j/1";
