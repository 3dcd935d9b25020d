//! Coalescing of wake-ups (ADR 0022, 0052). A wake-up costs half as much as the message that causes it. So a shard that hears from many
//! clients in turn sleeps briefly between its turns, and then finds several messages.

use std::time::Duration;

use mqtt::Now;
use mqtt::packet::kind;

/// Reads that a turn should find. A pause costs as much as two wake-ups by a socket, as it needs a timer.
const READS_PER_TURN: u64 = 4;
/// Limits of the microseconds from the beginning of one turn to that of the next.
const INTERVAL_US_MIN: u64 = 200;
const INTERVAL_US_MAX: u64 = 400;
/// Microseconds that the kernel adds to a sleep.
const TIMER_SLACK_US: u64 = 50;
/// Milliseconds for which clients are counted. The count decides about the next period.
const PERIOD_MS: u64 = 25;
/// Different clients in a period from which on most pauses save a wake-up: 8,000 a second.
const CLIENTS_MIN: u32 = 200;
/// A client with a request in every sixth turn may be waiting for each answer before it goes on. So it shortens the pauses, or
/// forbids them.
const TURNS_PER_REQUEST_MIN: u64 = 6;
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
    reads: u64,
    most_requests: u8,
    /// In microseconds, as the last period has decided; `None`: no pauses.
    interval: Option<u64>,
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
        self.most_requests = self.most_requests.max(client.requests);
        self.reads += 1;
    }

    /// Ends a turn. Returns the least time from its beginning to the next turn. `stalls`: see [`broker::Shard::window_stalls`].
    pub fn end_turn(&mut self, stalls: u64, now: Now) -> Option<Duration> {
        let period = now.0 / PERIOD_MS;
        if period != self.period {
            self.interval = self.next_interval().filter(|_| period == self.period + 1);
            (self.period, self.clients, self.reads, self.most_requests) = (period, 0, 0, 0);
        }
        if std::mem::replace(&mut self.stalls, stalls) != stalls {
            self.stalled_until = now.plus(STALL_MS);
        }
        let interval = self.interval.filter(|it| self.slows_no_client(*it) && now > self.stalled_until)?;
        Some(Duration::from_micros(interval - TIMER_SLACK_US))
    }

    fn next_interval(&self) -> Option<u64> {
        if self.clients < CLIENTS_MIN {
            return None;
        }
        let wanted =
            (READS_PER_TURN * PERIOD_MS * 1_000 / self.reads).clamp(INTERVAL_US_MIN, INTERVAL_US_MAX);
        [wanted, INTERVAL_US_MIN].into_iter().find(|it| self.slows_no_client(*it))
    }

    /// Returns whether the period has enough turns of this length for the requests of each client, and for one more.
    fn slows_no_client(&self, interval: u64) -> bool {
        (u64::from(self.most_requests) + 1) * TURNS_PER_REQUEST_MIN * interval <= PERIOD_MS * 1_000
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
    fn pauses_get_shorter_with_more_reads_and_with_more_requests_of_one_client() {
        let micros = |per_turn, requests| {
            let ((mut shard, _), mut client) = (pauses(2_000, per_turn, None), Activity::default());
            (0..requests).for_each(|_| shard.hear(&mut client, PUBLISH));
            shard.end_turn(0, Now(1_100)).map(|pause| pause.as_micros())
        };
        assert_eq!([9, 16, 21, 100].map(|per_turn| micros(per_turn, 0)), [350, 210, 150, 150].map(Some));
        assert_eq!(
            [9, 10, 19, 20].map(|requests| micros(9, requests)),
            [Some(350), Some(150), Some(150), None]
        );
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
