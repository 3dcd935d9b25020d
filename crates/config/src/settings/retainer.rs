//! `etc/plugins/emqx_retainer.conf`: retained messages.

use std::time::Duration;

use crate::reader::{Reader, flag, milliseconds, nonzero, number, size};
use crate::switches::EnabledList;
use crate::table::{Row, rows, settings};
use crate::value::check_not_negative;
use crate::values::Values;

settings! {
    /// `retainer.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Retainer(reader, plugins: &EnabledList) @ AtOnce {
        /// True if messages are retained.
        enabled: bool = plugins.is_on("emqx_retainer");
        /// Maximum number of retained messages; 0 is no limit. At the limit, messages for new topics are refused.
        max_retained_messages: Option<usize> = nonzero(number), ["retainer.max_retained_messages": Integer = "0" where check_not_negative];
        /// Largest payload that is retained; 0 is no limit.
        max_payload_size: Option<usize> = nonzero(size), ["retainer.max_payload_size": ByteSize = "0"];
        /// Lifetime of a retained message that has no expiry interval of its own; 0 is forever.
        expiry_interval: Option<Duration> = nonzero(milliseconds), ["retainer.expiry_interval": IntegerOrDuration = "0"];
        /// Does not deliver the empty message that clears a retained message.
        stop_publish_clear_msg: bool = flag, ["retainer.stop_publish_clear_msg": Boolean = "false"];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Retainer::rows(), IGNORED.to_vec()].concat()
}

impl Default for Retainer {
    /// Returns the settings of the shipped configuration files.
    fn default() -> Self {
        Self::read(&Reader::from_values(Values::shipped()), &EnabledList::from_entries(super::modules::PLUGINS))
    }
}

/// Settings of EMQ X 4.4 and of earlier releases without an effect.
const IGNORED: &[Row] = rows! {
    "retainer.storage_type": OneOf["ram", "disc", "disc_only"] = "ram" => NoEffect("retained messages are in memory and on disk, on every node");
    "retainer.sync_before_ack": Boolean = "false" => NoEffect("a retained message is synced before its PUBACK, except with session_durability = memory");
};
