//! The administration of rules and resources. The engine itself is in `integration`.
//!
//! ```text
//! APIs, apply, imports, rules file → check → draft → backlog (the guard) → rollout → records → store → engine
//! ```

mod action_ids;
pub mod backlog;
pub mod buffers;
pub mod check;
pub mod draft;
pub mod export;
pub mod fields;
pub mod import;
pub mod metrics;
pub mod records;
pub mod replay;
pub mod risk;
pub mod rollout;
pub mod rules_file;
pub mod secrets;
pub mod store;
pub mod tables;
