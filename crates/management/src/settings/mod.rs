//! The data of changes of settings (decisions/management.md#settings-of-the-cluster). `rollout.rs` takes a change through the cluster, and
//! `plugins/settings.rs` applies it in one node.

pub mod changes;
pub mod edits;
pub mod history;
pub mod report;
pub mod rollout;
pub mod undo;
