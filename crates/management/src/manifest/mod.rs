//! A manifest declares the settings, users, rules and other entries of a cluster. This module compares one with the cluster, and
//! makes the changes (decisions/management.md#apply).
//!
//! `entries.rs` has its format, and each file of `sections/` checks, compares, writes and dumps one kind of entry. The command
//! reads the files.

pub(crate) mod concealed;
pub mod document;
pub mod dump;
pub mod entries;
mod keys;
pub mod owners;
pub mod plan;
pub mod progress;
pub mod run;
pub mod secrets;
mod sections;
pub mod settling;
pub mod source;
