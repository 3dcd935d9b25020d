//! A QoS 2 message reaches a subscriber once. A duplicate is excused only if the two sides of a split have both had clients.

use mqtt::QoS;

use crate::quorum::history::{Audience, History};
use crate::violation::{Verdict, require};

const NAME: &str = "duplicates";

/// To be called before the delivery is recorded.
pub fn is_first(history: &History, audience: Audience, number: u64) -> Verdict {
    let message = history.message(number);
    let is_excused = message.qos < QoS::ExactlyOnce || history.forks.two_sided_since(message.sent_at);
    require(is_excused || !message.receivers.contains(&audience), NAME, || {
        format!("{audience:?} got the QoS 2 message {number} twice")
    })
}
