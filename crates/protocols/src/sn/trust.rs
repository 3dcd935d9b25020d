//! Verifies that a device receives at its address (decisions/gateways.md#forged-addresses). Until then, the amplification limit of its network applies.
//!
//! The proof is an answer to a REGISTER or a QoS 1 message with a random message id, which a spoofer cannot know.

use std::hash::BuildHasher;

use super::io::DeviceIo;
use crate::allowance::{BURST_BYTES, DEVICE_GUESSES_MAX, HEADER_BYTES};

/// Each datagram from a device allows the gateway to send this many times its size, as in QUIC.
const CREDIT_FACTOR: usize = 3;
const CREDIT_BYTES_MAX: u16 = 4 << 10;
/// The number of address checks (challenges) that bypass the amplification limit, so that a flood from the same network
/// cannot block the verification of a device.
const CHALLENGES_MAX: u8 = 4;
/// An address that has ignored all address checks is probably a victim of spoofing. Each datagram to it is charged to the
/// amplification limit at this multiple of its size.
const SILENCE_FACTOR: usize = 4;

#[derive(Clone, Copy)]
pub struct AddressVerification {
    credit_bytes: u16,
    challenges: u8,
    proof: VerificationState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum VerificationState {
    Given,
    /// Not verified yet, with the number of wrong answers still allowed.
    Open(u8),
}

impl AddressVerification {
    pub const NEW: AddressVerification = AddressVerification {
        credit_bytes: 0,
        challenges: CHALLENGES_MAX,
        proof: VerificationState::Open(DEVICE_GUESSES_MAX),
    };

    pub fn credit_received_datagram(&mut self, bytes: usize) {
        let credit = usize::from(self.credit_bytes) + CREDIT_FACTOR * (HEADER_BYTES + bytes);
        self.credit_bytes = credit.min(CREDIT_BYTES_MAX.into()) as u16;
        self.challenges = CHALLENGES_MAX.min(self.challenges + 1);
    }

    /// Uses one of the address checks that bypass the amplification limit. Returns false if none is left.
    pub fn take_free_challenge(&mut self) -> bool {
        self.challenges.checked_sub(1).map(|left| self.challenges = left).is_some()
    }
}

impl DeviceIo<'_> {
    pub fn is_address_verified(&self) -> bool {
        self.trust.proof == VerificationState::Given || !self.shared.settings.verify_address
    }

    /// Charges a datagram with a payload or topic of this length to the amplification limit. Returns false if it has to
    /// wait.
    pub fn try_charge_datagram(&mut self, bytes: usize) -> bool {
        let Some(peer) = self.peer.filter(|_| !self.is_address_verified()) else { return true };
        let bytes = HEADER_BYTES + bytes;
        match usize::from(self.trust.credit_bytes).checked_sub(bytes) {
            Some(left) => self.trust.credit_bytes = left as u16,
            None => {
                let factor = if self.trust.challenges == 0 { SILENCE_FACTOR } else { 1 };
                return self.shared.allowance.try_spend(peer.ip, (factor * bytes).min(BURST_BYTES as usize), self.now);
            }
        }
        true
    }

    /// Returns a message id that only the receiver can know. Some clients fail at ids above 32,767.
    pub fn random_id(&mut self) -> u16 {
        self.shared.random_ids += 1;
        (self.shared.seed.hash_one(("id", self.shared.random_ids)) as u16 & 0x7FFF).max(1)
    }

    /// Records the answer to an address check (challenge). A right answer verifies the address.
    pub fn record_challenge_answer(&mut self, is_right: bool) {
        if let Some(peer) = self.peer.filter(|_| !self.is_address_verified())
            && let VerificationState::Open(left) = &mut self.trust.proof
            && self.shared.guesses.accept_guess(peer.ip, is_right, left, self.now)
        {
            self.trust.proof = VerificationState::Given;
        }
    }
}
