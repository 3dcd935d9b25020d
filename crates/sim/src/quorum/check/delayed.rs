//! An acknowledged delayed message arrives. It does not come before its time, unless a wall clock has jumped.

use crate::quorum::history::History;
use crate::quorum::troubles::Troubles;
use crate::violation::{Verdict, require};

const NAME: &str = "delayed";
/// Milliseconds by which the wall clocks differ without a jump.
const SKEW_MS: u64 = 3;

pub fn is_due(history: &History, number: u64, troubles: &Troubles, now: u64) -> Verdict {
    let message = history.message(number);
    let due = message.sent_at + message.delay.unwrap_or(0);
    require(now + SKEW_MS >= due || troubles.clock_jump.since(0), NAME, || {
        format!("message {number} has come before {due}")
    })
}

pub fn all_arrived(history: &History) -> Verdict {
    let mut owed = history.acknowledged().filter(|(_, message)| message.delay.is_some() && !message.is_waived);
    owed.try_for_each(|(number, message)| {
        require(!message.receivers.is_empty(), NAME, || format!("the delayed message {number} never came"))
    })
}
