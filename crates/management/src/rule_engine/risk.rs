//! The ways in which a change can harm a buffer. [`super::backlog`] finds out whether it does.

use std::time::Duration;

use config::value;
use integration::delivery::MEMORY_BYTES_DEFAULT;

use super::tables::{Retired, Tables};

/// A buffer that a change could harm.
#[derive(Clone)]
pub struct AtRisk {
    pub buffer: String,
    pub threat: Threat,
    /// True for `at_least_once`. With a Raft log, an absent member then has no records of its own.
    pub is_replicated: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Threat {
    /// All records and dead letters are deleted.
    Deletion,
    DeletionOfLetters,
    /// The records stay, but nothing sends them.
    NoReceiver,
    /// A lower limit of the age of records.
    Age,
    /// A lower limit of the bytes on each node.
    Size(u64),
    LetterSize(u64),
}

impl AtRisk {
    /// Returns the buffers that are deleted together with a removed action.
    pub fn with_action(tables: &Tables, retired: &Retired) -> Vec<AtRisk> {
        let is_replicated = retired.rule.all_actions().any(|action| action.params.is_at_least_once());
        let at_risk = |buffer| AtRisk { buffer, threat: Threat::Deletion, is_replicated };
        tables.buffers_of(retired).into_iter().map(at_risk).collect()
    }

    /// Returns the threat by a changed setting of the web hook or of a bridge. `None` stands for the default.
    pub fn by_setting(key: &str, old: Option<&str>, new: Option<&str>) -> Option<AtRisk> {
        let of_bridge =
            || key.strip_prefix("bridge.mqtt.")?.split_once('.').map(|(name, rest)| (format!("bridge:{name}"), rest));
        let (buffer, name) =
            key.strip_prefix("web.hook.").map(|rest| ("web_hook".to_owned(), rest)).or_else(of_bridge)?;
        let age = |text: Option<&str>| {
            text.and_then(|it| value::duration(it).ok()).filter(|it| !it.is_zero()).unwrap_or(Duration::MAX)
        };
        let size =
            |text: Option<&str>| text.and_then(|it| value::byte_size(it).ok()).filter(|it| *it > 0).unwrap_or(u64::MAX);
        let threat = match (name, new) {
            ("request_ttl", _) if age(new) < age(old) => Threat::Age,
            ("max_buffer_bytes" | "queue.max_total_size", _) if size(new) < size(old) => Threat::Size(size(new)),
            ("buffer_mode", Some("memory")) | ("queue.replayq_dir", Some("")) => Threat::Size(MEMORY_BYTES_DEFAULT),
            ("address" | "url", None) => Threat::NoReceiver,
            _ => return None,
        };
        Some(AtRisk { buffer, threat, is_replicated: false })
    }
}
