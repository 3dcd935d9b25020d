//! The proof that a device receives at its address (ADR 0070). Until then its messages take from the allowance of its network.
//!
//! The proof is the answer to a REGISTER or a QoS 1 message with a random message id. Anything else could be forged blindly.

use std::hash::BuildHasher;

use super::io::Io;
use crate::allowance::{BURST_BYTES, HEADER_BYTES};

/// A datagram of a device pays for so many times its size, as in QUIC.
const CREDIT_FACTOR: usize = 3;
const CREDIT_BYTES_MAX: u16 = 4 << 10;
/// Challenges that need no allowance. So a flood in the same network does not keep a device from its proof.
const CHALLENGES_MAX: u8 = 4;
/// An address that has ignored all of them is likely a victim, and pays so many times the size.
const SILENCE_FACTOR: usize = 4;
/// A wrong answer takes this from a second allowance of the network, so guessing an id takes a day on average.
const GUESS_BYTES: usize = 4 << 10;

#[derive(Clone, Copy)]
pub struct Trust {
    credit_bytes: u16,
    challenges: u8,
    proof: Proof,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    Given,
    /// The wrong answers that the device may still give. With this limit, one device does not use up the guesses of its network.
    Open(u8),
}

impl Trust {
    pub const NEW: Trust = Trust { credit_bytes: 0, challenges: CHALLENGES_MAX, proof: Proof::Open(16) };

    pub fn note_datagram(&mut self, bytes: usize) {
        let credit = usize::from(self.credit_bytes) + CREDIT_FACTOR * (HEADER_BYTES + bytes);
        self.credit_bytes = credit.min(CREDIT_BYTES_MAX.into()) as u16;
        self.challenges = CHALLENGES_MAX.min(self.challenges + 1);
    }

    /// Returns false if no challenge is free.
    pub fn take_challenge(&mut self) -> bool {
        self.challenges.checked_sub(1).map(|left| self.challenges = left).is_some()
    }
}

impl Io<'_> {
    pub fn is_proved(&self) -> bool {
        self.trust.proof == Proof::Given || !self.shared.settings.verify_address
    }

    /// Pays for a datagram with a payload or a topic of this length. Returns false if it has to wait.
    pub fn pay(&mut self, bytes: usize) -> bool {
        let Some(peer) = self.peer.filter(|_| !self.is_proved()) else { return true };
        let bytes = HEADER_BYTES + bytes;
        match usize::from(self.trust.credit_bytes).checked_sub(bytes) {
            Some(left) => self.trust.credit_bytes = left as u16,
            None => {
                let factor = if self.trust.challenges == 0 { SILENCE_FACTOR } else { 1 };
                return self.shared.allowance.spend(
                    peer.ip,
                    (factor * bytes).min(BURST_BYTES as usize),
                    self.now,
                );
            }
        }
        true
    }

    /// Returns a message id that only the receiver can know. Some clients fail at ids above 32,767.
    pub fn random_id(&mut self) -> u16 {
        self.shared.random_ids += 1;
        (self.shared.seed.hash_one(("id", self.shared.random_ids)) as u16 & 0x7FFF).max(1)
    }

    /// Takes an answer to a challenge.
    pub fn judge(&mut self, is_right: bool) {
        let Some(peer) = self.peer.filter(|_| !self.is_proved()) else { return };
        let Proof::Open(left @ 1..) = self.trust.proof else { return };
        if self.shared.guesses.spend(peer.ip, GUESS_BYTES, self.now) && is_right {
            self.shared.guesses.refund(peer.ip, GUESS_BYTES);
            self.trust.proof = Proof::Given;
        } else if !is_right {
            self.trust.proof = Proof::Open(left - 1);
        }
    }
}
