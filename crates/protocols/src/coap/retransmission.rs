//! Repeats a confirmable message with exponential back-off, by the default parameters of RFC 7252 §4.8.

use mqtt::Now;

use crate::seed::Random;

/// The longest time from the first transmission of a message to its last retransmission.
pub const TRANSMIT_SPAN_MS: u64 = 45_000;
/// The longest time from the first transmission of a message until its sender gives up.
pub const TRANSMIT_WAIT_MS: u64 = 93_000;
/// The time for which a message id stays in use.
pub const EXCHANGE_LIFETIME_MS: u64 = 247_000;
const REPEATS_MAX: u8 = 4;

/// A confirmable message that waits for its ACK or RST. The caller makes the first transmission.
#[derive(Debug)]
pub struct Retransmission {
    datagram: Vec<u8>,
    due: Now,
    wait_ms: u64,
    repeats: u8,
}

/// The action that the owner of a [`Retransmission`] must take now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetransmitAction {
    /// Nothing is due.
    Wait,
    /// Send the datagram again.
    Send,
    /// Five transmissions have had no answer.
    GiveUp,
}

impl Retransmission {
    /// Starts the first wait, of 2 to 3 seconds.
    pub fn new(datagram: Vec<u8>, now: Now, random: &mut Random) -> Retransmission {
        let wait_ms = 2000 + random.next_u64() % 1000;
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
    pub fn due_at(&self) -> Now {
        self.due
    }

    /// Advances the back-off if its time has come.
    pub fn poll(&mut self, now: Now) -> RetransmitAction {
        if now < self.due {
            return RetransmitAction::Wait;
        }
        if self.repeats == REPEATS_MAX {
            return RetransmitAction::GiveUp;
        }
        self.repeats += 1;
        self.wait_ms *= 2;
        self.due = now.plus(self.wait_ms);
        RetransmitAction::Send
    }
}
