//! Coalescing of wake-ups (ADR 0022). A wake-up costs half as much as the message that causes it. So a shard that hears from many
//! clients in turn sleeps briefly between its turns, and then finds several messages.

use std::time::Duration;

use mqtt::Now;
use mqtt::packet::kind;

/// Least time from the beginning of one turn to that of the next. The kernel adds up to 50 µs. Longer pauses save no more.
const TURN_INTERVAL: Duration = Duration::from_micros(150);
/// Milliseconds for which clients are counted. The count decides about the next period.
const PERIOD_MS: u64 = 25;
/// Different clients in a period from which on most pauses save a wake-up: 8,000 a second.
const CLIENTS_MIN: u32 = 200;
/// Requests of one client in a period that forbid pauses. It may be waiting for each answer before it goes on.
const REQUESTS_MAX: u8 = 20;
/// Milliseconds without pauses after messages had to wait for the window of their client.
const STALL_MS: u64 = 2;

/// The requests of one connection in the last period in which it was heard.
#[derive(Clone, Copy, Default)]
pub struct Activity {
    period: u8,
    requests: u8,
}

/// Decides whether a shard pauses.
#[derive(Default)]
pub struct Coalescing {
    period: u64,
    /// Of this period.
    clients: u32,
    has_hurried_client: bool,
    pauses: bool,
    stalls: u64,
    stalled_until: Now,
}

impl Coalescing {
    /// Notes a read from a connected client, by its first byte.
    #[inline]
    pub fn hear(&mut self, client: &mut Activity, first: u8) {
        if client.period != self.period as u8 {
            *client = Activity { period: self.period as u8, requests: 0 };
            self.clients += 1;
        }
        let is_answer = matches!(first >> 4, kind::PUBACK | kind::PUBREC | kind::PUBCOMP);
        client.requests = client.requests.saturating_add(u8::from(!is_answer));
        self.has_hurried_client |= client.requests >= REQUESTS_MAX;
    }

    /// Ends a turn. Returns the least time from its beginning to the next turn. `stalls`: see [`broker::Shard::window_stalls`].
    pub fn end_turn(&mut self, stalls: u64, now: Now) -> Option<Duration> {
        let period = now.0 / PERIOD_MS;
        if period != self.period {
            self.pauses =
                period == self.period + 1 && self.clients >= CLIENTS_MIN && !self.has_hurried_client;
            (self.period, self.clients, self.has_hurried_client) = (period, 0, false);
        }
        if std::mem::replace(&mut self.stalls, stalls) != stalls {
            self.stalled_until = now.plus(STALL_MS);
        }
        (self.pauses && !self.has_hurried_client && now > self.stalled_until).then_some(TURN_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUBLISH: u8 = kind::PUBLISH << 4;
    const PUBACK: u8 = kind::PUBACK << 4;

    /// Runs one turn each millisecond for 100 ms. In each, so many of the devices send, and one more client sends `extra`.
    fn pauses(devices: usize, per_turn: usize, extra: Option<u8>) -> (Coalescing, bool) {
        let (mut shard, mut all) = (Coalescing::default(), vec![Activity::default(); devices]);
        let (mut other, mut next, mut pause) = (Activity::default(), (0..devices).cycle(), None);
        for now in 1_000..1_100 {
            next.by_ref().take(per_turn).for_each(|device| shard.hear(&mut all[device], PUBLISH));
            extra.into_iter().for_each(|first| shard.hear(&mut other, first));
            pause = shard.end_turn(0, Now(now));
        }
        (shard, pause.is_some())
    }

    #[test]
    fn only_many_clients_that_send_often_enough_cause_pauses() {
        assert!(pauses(2_000, 10, None).1);
        assert!(!pauses(2_000, 5, None).1, "a pause would seldom find a second message");
        assert!(!pauses(100, 50, None).1, "few clients may be waiting for their answers");
    }

    #[test]
    fn a_client_with_many_requests_is_not_slowed_down() {
        assert!(!pauses(2_000, 10, Some(PUBLISH)).1);
        assert!(pauses(2_000, 10, Some(PUBACK)).1, "the subscriber of a fleet only answers");
    }

    #[test]
    fn a_full_window_suspends_the_pauses_and_silence_ends_them() {
        let (mut shard, _) = pauses(2_000, 10, None);
        assert!(shard.end_turn(1, Now(1_100)).is_none());
        assert!(shard.end_turn(1, Now(1_103)).is_some());
        let (mut shard, _) = pauses(2_000, 10, None);
        assert!(shard.end_turn(0, Now(1_200)).is_none());
    }
}
