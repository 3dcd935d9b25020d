//! A token bucket that many connections share. Each message reserves its tokens, and passes when all earlier reservations
//! are paid. So connections take turns, and a new rate also applies to those that wait.
//!
//! Messages that exceed the bucket have their own line. Otherwise one of them would stop all devices of its tenant for minutes.

use mqtt::Now;

/// Messages and bytes.
pub(crate) type Cost = [u64; 2];

/// The place of a message in the throttles for messages and for bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reservation {
    pub(super) places: [Place; 2],
    pub(super) cost: Cost,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    line: usize,
    tokens_before: f64,
}

/// All tokens that were ever added to a line, and all that were ever reserved in it.
#[derive(Debug, Default)]
struct Line {
    issued: f64,
    reserved: f64,
}

/// The bucket holds the tokens of one second, and at least one.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// Tokens a second; `None`: no limit.
    rate: Option<f64>,
    /// The line of the messages that fit into the bucket, and that of the larger ones.
    lines: [Line; 2],
    at: Now,
}

impl Throttle {
    pub(super) fn set_rate(&mut self, rate: Option<f64>) {
        if self.rate.is_none() {
            let full = self.issued_when_full(rate.unwrap_or(0.0));
            self.lines.iter_mut().zip(full).for_each(|(line, issued)| line.issued = issued);
        }
        self.rate = rate;
    }

    /// Gives each line half of the new tokens, and those that the other line does not need.
    pub(super) fn refill(&mut self, now: Now) {
        // The shards read the clock at different times.
        let now = now.max(self.at);
        if let Some(rate) = self.rate {
            let (tokens, full) = (rate * now.since(self.at) as f64 / 1_000.0, self.issued_when_full(rate));
            let of_other = [1, 0].map(|n| (full[n] - self.lines[n].issued).min(tokens / 2.0).max(0.0));
            for (n, line) in self.lines.iter_mut().enumerate() {
                line.issued = (line.issued + (tokens - of_other[n])).min(full[n]);
            }
        }
        self.at = now;
    }

    /// The line of large messages saves only the first token of the next one.
    fn issued_when_full(&self, rate: f64) -> [f64; 2] {
        [self.lines[0].reserved + rate.max(1.0), self.lines[1].reserved + 1.0]
    }

    /// The place that a reservation would get.
    pub(super) fn next_place(&self, tokens: u64) -> Place {
        let line = usize::from(self.rate.is_some_and(|rate| tokens as f64 > rate.max(1.0)));
        Place { line, tokens_before: self.lines[line].reserved }
    }

    /// Reserves tokens, even if there are fewer.
    pub(super) fn reserve(&mut self, tokens: u64) -> Place {
        let place = self.next_place(tokens);
        self.lines[place.line].reserved += tokens as f64;
        place
    }

    /// Returns the tokens of a reservation that was not used.
    pub(super) fn refund(&mut self, place: Place, tokens: u64) {
        self.lines[place.line].issued += tokens as f64;
    }

    /// Milliseconds until the reservation at `place` has its first token, if its line gets the whole present rate.
    pub(super) fn wait_ms(&self, place: Place) -> u64 {
        let missing = place.tokens_before + 1.0 - self.lines[place.line].issued;
        self.rate.map_or(0, |rate| (missing * 1_000.0 / rate).ceil() as u64)
    }

    pub(super) fn repayment_rate(&self) -> f64 {
        self.rate.filter(|_| self.lines.iter().any(|line| line.issued < line.reserved)).unwrap_or(0.0)
    }

    /// The tokens in the bucket that nobody has reserved.
    pub(super) fn available(&self) -> u64 {
        self.rate.map_or(u64::MAX, |_| (self.lines[0].issued - self.lines[0].reserved) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_and_large_messages_share_the_rate() {
        for (sizes, expected) in [(&[10, 1_000][..], 50_000), (&[10], 100_000), (&[1_000], 100_000)] {
            let mut throttle = Throttle::default();
            throttle.set_rate(Some(100.0));
            let mut senders = Vec::from_iter(sizes.iter().map(|size| (*size, throttle.reserve(*size), 0)));
            for now in (0..1_000_000).step_by(50) {
                throttle.refill(Now(now));
                for (size, place, passed) in &mut senders {
                    if throttle.wait_ms(*place) == 0 {
                        (*place, *passed) = (throttle.reserve(*size), *passed + *size);
                    }
                }
            }
            assert!(senders.iter().all(|it| u64::abs_diff(it.2, expected) <= 1_000), "{senders:?}");
        }
    }

    #[test]
    fn reservations_pass_in_order_and_follow_a_new_rate() {
        let mut throttle = Throttle::default();
        throttle.set_rate(Some(10.0));
        throttle.refill(Now(60_000));
        assert_eq!(throttle.available(), 10);
        let [first, _, _, second, third] = [10, 10, 10, 1, 1].map(|tokens| throttle.reserve(tokens));
        let places = [first, second, third];
        assert_eq!(places.map(|place| throttle.wait_ms(place)), [0, 2_100, 2_200]);
        throttle.refill(Now(61_000));
        throttle.refill(Now(60_990));
        throttle.set_rate(Some(100.0));
        assert_eq!(places.map(|place| throttle.wait_ms(place)), [0, 110, 120]);
        assert_eq!(throttle.repayment_rate(), 100.0);
        throttle.refund(second, 1);
        assert_eq!((throttle.wait_ms(places[2]), throttle.available()), (110, 0));
        throttle.set_rate(None);
        assert_eq!(throttle.wait_ms(places[2]), 0);
    }
}
