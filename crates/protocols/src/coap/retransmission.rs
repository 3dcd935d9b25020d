//! Repeats a confirmable message with exponential back-off, by the default parameters of RFC 7252 §4.8.

use mqtt::Now;

use crate::seed::Random;

/// The longest time from the first copy of a message to the last.
pub const TRANSMIT_SPAN_MS: u64 = 45_000;
/// The longest time from the first copy of a message until its sender gives up.
pub const TRANSMIT_WAIT_MS: u64 = 93_000;
/// The time for which a message id stays in use.
pub const EXCHANGE_LIFETIME_MS: u64 = 247_000;
const REPEATS_MAX: u8 = 4;

/// A CON that waits for its ACK or RST. The owner sends the first copy.
#[derive(Debug)]
pub struct Retransmission {
    datagram: Vec<u8>,
    due: Now,
    wait_ms: u64,
    repeats: u8,
}

/// The duty of the owner of a [`Retransmission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing is due.
    Wait,
    /// Send the datagram again.
    Send,
    /// Five copies have had no answer.
    GiveUp,
}

impl Retransmission {
    /// Starts the first wait, of 2 to 3 seconds.
    pub fn new(datagram: Vec<u8>, now: Now, random: &mut Random) -> Retransmission {
        let wait_ms = 2000 + random.number() % 1000;
        Retransmission { datagram, due: now.plus(wait_ms), wait_ms, repeats: 0 }
    }

    /// The encoded message.
    pub fn datagram(&self) -> &[u8] {
        &self.datagram
    }

    /// The message id.
    pub fn id(&self) -> u16 {
        u16::from_be_bytes([self.datagram[2], self.datagram[3]])
    }

    /// The time for the next call of [`Retransmission::poll`].
    pub fn due(&self) -> Now {
        self.due
    }

    /// Advances the back-off if its time has come.
    pub fn poll(&mut self, now: Now) -> Step {
        if now < self.due {
            return Step::Wait;
        }
        if self.repeats == REPEATS_MAX {
            return Step::GiveUp;
        }
        self.repeats += 1;
        self.wait_ms *= 2;
        self.due = now.plus(self.wait_ms);
        Step::Send
    }
}
