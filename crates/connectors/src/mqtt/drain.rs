//! Finds out when the broker has sent all messages that it had for this client.
//!
//! A broker answers a ping behind the messages that it has queued, except those that wait for its inflight window. So the ping is sent
//! while no message is unacknowledged, and counts only if no message takes a place in that window meanwhile.

#[derive(Default)]
pub(super) struct Drain {
    step: Step,
    /// Pings without an answer, for whichever reason they were sent.
    pings: u32,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Idle,
    Wanted,
    Pinged,
    Answered,
}

impl Drain {
    pub fn begin(&mut self) {
        self.step = Step::Wanted;
    }

    pub fn cancel(&mut self) {
        self.step = Step::Idle;
    }

    pub fn connected(&mut self) {
        self.pings = 0;
        self.note_window_use();
    }

    pub fn note_window_use(&mut self) {
        if self.step == Step::Pinged {
            self.step = Step::Wanted;
        }
    }

    /// Returns true if the caller has to send a ping now. No message may be unacknowledged.
    pub fn takes_ping(&mut self) -> bool {
        let is_due = self.step == Step::Wanted && self.pings == 0;
        if is_due {
            self.step = Step::Pinged;
        }
        is_due
    }

    pub fn note_ping(&mut self) {
        self.pings += 1;
    }

    pub fn note_answer(&mut self) {
        self.pings = self.pings.saturating_sub(1);
        if self.step == Step::Pinged {
            self.step = Step::Answered;
        }
    }

    pub fn is_answered(&self) -> bool {
        self.step == Step::Answered
    }
}
