//! The administration of rules and resources: their records, secrets, exports and metrics. The engine itself is in `integration`.

pub mod buffers;
pub mod draft;
pub mod export;
pub mod fields;
pub mod import;
pub mod metrics;
pub mod records;
pub mod rollout;
pub mod rules_file;
pub mod secrets;
pub mod store;
