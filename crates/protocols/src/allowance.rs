//! Limits UDP amplification attacks: it limits the bytes sent to unverified, possibly spoofed, addresses.
//!
//! The limit applies per network, and not per client, because an anonymous client can use any number of client ids.

use std::hash::BuildHasher;
use std::net::IpAddr;

use mqtt::Now;

use crate::seed::Seed;

/// Maximum burst of bytes to one network. After the burst, the network gets one byte each millisecond.
pub const BURST_BYTES: u64 = 256 << 10;
/// The approximate size of the IP, UDP and CoAP headers together.
pub const HEADER_BYTES: usize = 48;
const BUCKETS: usize = 1024;
/// The number of wrong answers that one device may give, so that it cannot use up the guesses of its network.
pub const DEVICE_GUESSES_MAX: u8 = 16;
/// The charge for a wrong answer. Guessing a message id then takes a day on average.
const GUESS_BYTES: usize = 4 << 10;

/// Token buckets, indexed by a hash of the IP network. Each is stored as the time at which it will be full again.
pub struct AmplificationLimiter {
    seed: Seed,
    full_at: Vec<Now>,
}

impl AmplificationLimiter {
    /// Creates a limiter in which all token buckets are full.
    pub fn new(seed: Seed) -> AmplificationLimiter {
        AmplificationLimiter { seed, full_at: vec![Now(0); BUCKETS] }
    }

    /// Takes `bytes` from the token bucket of the address's network. Returns false if the bucket has too few.
    pub fn try_spend(&mut self, to: IpAddr, bytes: usize, now: Now) -> bool {
        let bucket = self.bucket_for_address(to);
        let full_at = now.max(*bucket).plus(bytes as u64);
        let is_allowed = full_at.since(now) <= BURST_BYTES;
        if is_allowed {
            *bucket = full_at;
        }
        is_allowed
    }

    /// Puts bytes back into the token bucket after the receiver has acknowledged them.
    pub fn refund(&mut self, to: IpAddr, bytes: usize) {
        let bucket = self.bucket_for_address(to);
        bucket.0 = bucket.0.saturating_sub(bytes as u64);
    }

    /// Counts an answer whose message id may be a blind guess, in a limiter that is kept for this purpose. Returns true if
    /// the answer is right, and neither its device nor its network has guessed too often.
    pub fn accept_guess(&mut self, from: IpAddr, is_right: bool, device_guesses_left: &mut u8, now: Now) -> bool {
        let is_accepted = *device_guesses_left > 0 && self.try_spend(from, GUESS_BYTES, now) && is_right;
        if is_accepted {
            self.refund(from, GUESS_BYTES);
        }
        *device_guesses_left = device_guesses_left.saturating_sub((!is_right).into());
        is_accepted
    }

    fn bucket_for_address(&mut self, ip: IpAddr) -> &mut Now {
        let network = match ip.to_canonical() {
            IpAddr::V4(ip) => u128::from(ip.to_bits() >> 8),
            IpAddr::V6(ip) => ip.to_bits() >> 80,
        };
        &mut self.full_at[self.seed.hash_one(network) as usize % BUCKETS]
    }
}
