//! Reads the configuration and the data of EMQX 5, and translates them into our settings and records
//! (decisions/migration.md#emqx-5-is-translated-at-the-edge, decisions/migration.md#the-hocon-reader).
//!
//! `layers` merges the files and variables into a [`Tree`]. The translators take its keys through an [`Entry`] and fill a
//! [`Translation`]. `configuration` runs them for `config::load`, and `changes` for a layer that an operator loads later.

pub mod access;
pub mod attributes;
mod changes;
mod configuration;
pub mod data;
mod entry;
mod general;
pub mod hocon;
mod keys;
mod later_keys;
mod layers;
pub mod rules;
pub mod sys_topics;
#[cfg(test)]
mod tests;
mod translation;
mod tree;
pub mod units;
mod without_mode;

pub use changes::{
    Changes, Overlay, RULE_SECTIONS, Trust, changes, cluster_layer_values, keep_files_of_connectors,
    values_with_listener_on,
};
pub use configuration::{Configuration, is_on, select_mode};
pub use entry::{Entry, Findings, Leftover, Reading, translate_json};
pub use general::to_document;
pub use keys::UNLIMITED_CONNECTIONS;
pub use layers::is_section;
pub use translation::{DEFAULT_ZONE, Listener, Translation, key_word};
pub use tree::Tree;
pub use without_mode::{UnappliedAccessSetting, unapplied_access_settings};
