//! Finds out when the broker has sent all messages that it had for this client.
//!
//! A broker answers a ping after the messages that it has queued, except those that wait for room in its inflight window. So
//! the ping is sent while no message is unacknowledged, and counts only if no QoS 1 or 2 message arrives meanwhile.

#[derive(Default)]
pub(super) struct DrainDetector {
    step: DrainState,
    /// Number of unanswered pings, including those sent for keep-alive.
    pings: u32,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum DrainState {
    #[default]
    Idle,
    Wanted,
    Pinged,
    Answered,
}

impl DrainDetector {
    pub fn begin(&mut self) {
        self.step = DrainState::Wanted;
    }

    pub fn cancel(&mut self) {
        self.step = DrainState::Idle;
    }

    pub fn on_connected(&mut self) {
        self.pings = 0;
        self.record_inflight_message();
    }

    pub fn record_inflight_message(&mut self) {
        if self.step == DrainState::Pinged {
            self.step = DrainState::Wanted;
        }
    }

    /// Returns true if the caller must send a ping now. Call it only while no message is unacknowledged.
    pub fn take_due_ping(&mut self) -> bool {
        let is_due = self.step == DrainState::Wanted && self.pings == 0;
        if is_due {
            self.step = DrainState::Pinged;
        }
        is_due
    }

    pub fn record_ping(&mut self) {
        self.pings += 1;
    }

    pub fn record_ping_response(&mut self) {
        self.pings = self.pings.saturating_sub(1);
        if self.step == DrainState::Pinged {
            self.step = DrainState::Answered;
        }
    }

    pub fn is_drain_confirmed(&self) -> bool {
        self.step == DrainState::Answered
    }
}
