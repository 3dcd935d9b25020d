//! A command that goes through the queue, an exchange and perhaps an observation, and the reasons why it may fail.

use mqtt::QoS;

use super::command::{Command, Request};
use crate::session::LossReason;

/// The estimated size of a [`PreparedCommand`] without its texts, including the entry that refers to it.
const ORDER_BYTES: usize = 512;

/// A parsed command with its CoAP request and its origin.
pub struct PreparedCommand {
    pub command: Command,
    pub request: Request,
    /// The topic and the QoS of the MQTT message that carried the command; `None` for `lwm2m.auto_observe`.
    pub origin: Option<(Box<str>, QoS)>,
}

impl PreparedCommand {
    pub fn bytes(&self) -> usize {
        let topic_bytes = self.origin.as_ref().map_or(0, |(topic, _)| topic.len());
        ORDER_BYTES + self.command.bytes() + self.request.payload.len() + topic_bytes
    }
}

/// The reason why a command gets no answer: the kind of loss for the metrics, and the cause for the log.
#[derive(Clone, Copy)]
pub struct CommandFailure(pub LossReason, pub &'static str);

impl CommandFailure {
    pub const MALFORMED: CommandFailure = CommandFailure(LossReason::Rejected, "the command is malformed");
    pub const RESET: CommandFailure = CommandFailure(LossReason::Rejected, "the device has answered with a reset");
    pub const TIMED_OUT: CommandFailure = CommandFailure(LossReason::Expired, "the device has not answered");
    pub const EXPIRED: CommandFailure = CommandFailure(LossReason::Expired, "the command has expired in the queue");
    pub const ENDED: CommandFailure = CommandFailure(LossReason::Expired, "the registration has ended");
    pub const QUEUE_FULL: CommandFailure = CommandFailure(LossReason::QueueFull, "too many commands wait");
    pub const OBSERVATIONS_FULL: CommandFailure =
        CommandFailure(LossReason::QueueFull, "the device has too many observations");
}
