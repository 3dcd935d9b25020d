//! Coalescing of wake-ups (decisions/speed.md#fewer-wake-ups-and-system-calls). A wake-up costs half as much as the message that causes it. So a
//! shard whose core is nearly full of single messages from many clients sleeps briefly between loop iterations, and then handles several messages at once.
//! A commit round costs far more than a wake-up, so the requests of many quiet clients share rounds at any load
//! (decisions/replication.md#why-there-is-one-commit-round).

use std::time::Duration;

use mqtt::Now;
use mqtt::packet::kind;

/// Target number of reads per loop iteration. A coalescing sleep needs a timer, so it costs as much as two socket wake-ups.
const READS_PER_TURN: u64 = 4;
/// Minimum and maximum time in microseconds from the start of one loop iteration to the start of the next.
const INTERVAL_US_MIN: u64 = 200;
const INTERVAL_US_MAX: u64 = 400;
/// Microseconds that the kernel adds to a sleep.
const TIMER_SLACK_US: u64 = 50;
/// Length in milliseconds of the period in which active clients are counted. The count decides whether the shard sleeps
/// between loop iterations during the next period.
const PERIOD_MS: u64 = 25;
/// Minimum number of distinct clients per counting period (8,000 a second) for sleeps between loop iterations to pay off.
const CLIENTS_MIN: u32 = 200;
/// Minimum percentage of its time that a shard spends in its turns for it to sleep. Its wake-ups take most of the rest.
const BUSY_PERCENT_MIN: u64 = 75;
/// Minimum number of loop iterations per request of any one client. A client that sends more often may be waiting for each
/// answer, so the sleeps are shortened or switched off.
const TURNS_PER_REQUEST_MIN: u64 = 6;
/// Milliseconds for which coalescing sleeps are suspended after messages had to wait for a client's inflight window.
const STALL_MS: u64 = 2;
/// Minimum number of distinct clients per counting period (320 a second) for batches to wait. Fewer would seldom share one.
const BATCH_CLIENTS_MIN: u32 = 8;
/// Maximum number of requests of any one client per counting period for batches to wait: a message of QoS 2 takes two.
const BATCH_REQUESTS_MAX: u8 = 2;

/// The number of requests that one connection sent in the latest counting period (`PERIOD_MS`) in which it was active.
#[derive(Clone, Copy, Default)]
pub struct ClientActivity {
    period: u8,
    requests: u8,
}

/// Decides whether a shard sleeps between loop iterations to coalesce wake-ups.
#[derive(Default)]
pub struct WakeupCoalescer {
    period: u64,
    /// Number of distinct clients that have sent something in the current counting period (`PERIOD_MS`).
    clients: u32,
    reads: u64,
    most_requests: u8,
    /// Time between loop iterations in microseconds, recomputed every `PERIOD_MS`; `None` if the shard does not sleep.
    interval: Option<u64>,
    /// True if the last counting period had many clients, and none that may be waiting for each answer.
    had_quiet_crowd: bool,
    /// True if the last counting period had so many clients that the turns are timed.
    is_timing: bool,
    busy: Duration,
    /// The share of the time in turns. Each period has half the weight of the next, so that one long turn causes no sleeps.
    busy_percent: u64,
    stalls: u64,
    stalled_until: Now,
}

impl WakeupCoalescer {
    /// Records a read from a connected client. `first` is the first byte that was read.
    #[inline]
    pub fn record_read(&mut self, client: &mut ClientActivity, first: u8) {
        if client.period != self.period as u8 {
            *client = ClientActivity { period: self.period as u8, requests: 0 };
            self.clients += 1;
        }
        let is_answer = matches!(first >> 4, kind::PUBACK | kind::PUBREC | kind::PUBCOMP);
        client.requests = client.requests.saturating_add(u8::from(!is_answer));
        self.most_requests = self.most_requests.max(client.requests);
        self.reads += 1;
    }

    /// Ends a loop iteration, which has taken `length`. Returns the time to sleep. `stalls`: see [`broker::Shard::window_stalls`].
    pub fn end_turn(&mut self, stalls: u64, now: Now, length: impl FnOnce() -> Duration) -> Option<Duration> {
        let (period, length) = (now.0 / PERIOD_MS, if self.is_timing { length() } else { Duration::ZERO });
        if period != self.period {
            self.is_timing = period == self.period + 1 && self.clients >= CLIENTS_MIN;
            let percent = (std::mem::take(&mut self.busy).as_micros() as u64 / (10 * PERIOD_MS)).min(100);
            self.busy_percent = if self.is_timing { self.busy_percent.midpoint(percent) } else { 0 };
            self.interval = self.next_interval().filter(|_| period == self.period + 1);
            self.had_quiet_crowd = period == self.period + 1
                && self.clients >= BATCH_CLIENTS_MIN
                && self.most_requests <= BATCH_REQUESTS_MAX;
            (self.period, self.clients, self.reads, self.most_requests) = (period, 0, 0, 0);
        }
        self.busy += length;
        if std::mem::replace(&mut self.stalls, stalls) != stalls {
            self.stalled_until = now.plus(STALL_MS);
        }
        let interval = self.interval.filter(|it| self.slows_no_client(*it) && now > self.stalled_until)?;
        Duration::from_micros(interval - TIMER_SLACK_US).checked_sub(length)
    }

    /// True if many clients send and none often, so that their requests for the Raft log may wait for each other.
    #[inline]
    pub fn has_quiet_crowd(&self, now: Now) -> bool {
        let is_recent = now.0 / PERIOD_MS <= self.period + 1;
        self.had_quiet_crowd && is_recent && self.most_requests <= BATCH_REQUESTS_MAX && now > self.stalled_until
    }

    /// True if the shard has so many reads that it pauses between its turns.
    pub fn is_pausing(&self) -> bool {
        self.interval.is_some()
    }

    fn next_interval(&self) -> Option<u64> {
        if self.busy_percent < BUSY_PERCENT_MIN {
            return None;
        }
        let wanted = (READS_PER_TURN * PERIOD_MS * 1_000 / self.reads).clamp(INTERVAL_US_MIN, INTERVAL_US_MAX);
        [wanted, INTERVAL_US_MIN].into_iter().find(|it| self.slows_no_client(*it))
    }

    /// Returns whether loop iterations of length `interval` are frequent enough for the request rate of the busiest client,
    /// with a margin of one request.
    fn slows_no_client(&self, interval: u64) -> bool {
        (u64::from(self.most_requests) + 1) * TURNS_PER_REQUEST_MIN * interval <= PERIOD_MS * 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUBLISH: u8 = kind::PUBLISH << 4;
    const PUBACK: u8 = kind::PUBACK << 4;

    fn pauses(devices: usize, per_turn: usize, extra: Option<u8>) -> (WakeupCoalescer, bool) {
        pauses_at_load(devices, per_turn, extra, |_| 900)
    }

    /// Runs one turn each millisecond for 200 ms. In each, so many of the devices send, and one more client sends `extra`.
    fn pauses_at_load(
        devices: usize,
        per_turn: usize,
        extra: Option<u8>,
        micros: fn(u64) -> u64,
    ) -> (WakeupCoalescer, bool) {
        let (mut shard, mut all) = (WakeupCoalescer::default(), vec![ClientActivity::default(); devices]);
        let (mut other, mut next) = (ClientActivity::default(), (0..devices).cycle());
        for now in 900..1_100 {
            next.by_ref().take(per_turn).for_each(|device| shard.record_read(&mut all[device], PUBLISH));
            extra.into_iter().for_each(|first| shard.record_read(&mut other, first));
            shard.end_turn(0, Now(now), || Duration::from_micros(micros(now)));
        }
        let pause = shard.end_turn(0, Now(1_099), Duration::default);
        (shard, pause.is_some())
    }

    #[test]
    fn only_a_core_that_stays_nearly_full_causes_pauses() {
        let pauses = |micros| pauses_at_load(2_000, 10, None, micros).1;
        assert_eq!([pauses(|_| 500), pauses(|_| 700), pauses(|_| 800)], [false, false, true]);
        assert!(!pauses(|now| if now == 1_060 { 30_000 } else { 300 }), "one turn was long");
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
            let ((mut shard, _), mut client) = (pauses(2_000, per_turn, None), ClientActivity::default());
            (0..requests).for_each(|_| shard.record_read(&mut client, PUBLISH));
            shard.end_turn(0, Now(1_100), Duration::default).map(|pause| pause.as_micros())
        };
        assert_eq!([9, 16, 21, 100].map(|per_turn| micros(per_turn, 0)), [350, 210, 150, 150].map(Some));
        assert_eq!([9, 10, 19, 20].map(|requests| micros(9, requests)), [Some(350), Some(150), Some(150), None]);
    }

    #[test]
    fn batches_wait_for_the_grid_only_while_many_clients_send_and_none_often() {
        let waits = |(shard, _): (WakeupCoalescer, bool), now| shard.has_quiet_crowd(Now(now));
        assert!(waits(pauses(2_000, 1, None), 1_100));
        assert!(waits(pauses(2_000, 1, Some(PUBACK)), 1_100));
        assert!(!waits(pauses(2_000, 1, Some(PUBLISH)), 1_100), "one client waits for its answers");
        assert!(!waits(pauses(5, 1, None), 1_100));
        assert!(!waits(pauses(2_000, 1, None), 1_200), "the clients have gone quiet");
    }

    #[test]
    fn a_full_window_suspends_the_pauses_and_silence_ends_them() {
        let (mut shard, _) = pauses(2_000, 10, None);
        assert!(shard.end_turn(1, Now(1_100), Duration::default).is_none());
        assert!(shard.end_turn(1, Now(1_103), Duration::default).is_some());
        let (mut shard, _) = pauses(2_000, 10, None);
        assert!(shard.end_turn(0, Now(1_200), Duration::default).is_none());
    }
}
