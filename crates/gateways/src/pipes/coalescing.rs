//! Coalescing of wake-ups (decisions/gateways.md#gateways-are-clients-of-the-node). A message from a device wakes the gateway and a shard, and its
//! acknowledgement wakes the gateway again. So a gateway pauses between loop iterations at a much lower load than a shard, and for longer.

use std::time::Duration;

use mqtt::Now;

/// Minimum time between the starts of two iterations of the gateway's event loop, while wake-ups are coalesced.
const INTERVAL: Duration = Duration::from_millis(1);
/// The period in milliseconds over which active sessions are counted. The count decides whether the next period has pauses.
const PERIOD_MS: u64 = 25;
/// Minimum number of sessions active within `PERIOD_MS` for which pausing the event loop saves wake-ups.
const SESSIONS_MIN: u32 = 25;
/// Pausing is switched off if a session makes this many round trips within `PERIOD_MS`, because it may be waiting for each
/// answer. With pauses, only about 8 round trips fit into that time.
const ROUND_TRIPS_MAX: u8 = 5;

/// The number of round trips that a session made in the last `PERIOD_MS` interval in which it was active.
#[derive(Clone, Copy, Default)]
pub struct SessionActivity {
    period: u8,
    round_trips: u8,
    has_answer: bool,
}

/// Decides whether a gateway pauses between the iterations of its event loop to save wake-ups.
#[derive(Default)]
pub struct WakeupCoalescer {
    period: u64,
    sessions: u32,
    has_waiting_client: bool,
    pauses: bool,
}

impl WakeupCoalescer {
    /// Records a request from a session to the broker.
    pub fn record_request(&mut self, session: &mut SessionActivity) {
        self.count_active_session(session);
        session.round_trips = session.round_trips.saturating_add(std::mem::take(&mut session.has_answer).into());
        self.has_waiting_client |= session.round_trips >= ROUND_TRIPS_MAX;
    }

    /// Records output from the broker for a session.
    pub fn record_answer(&mut self, session: &mut SessionActivity) {
        self.count_active_session(session);
        session.has_answer = true;
    }

    fn count_active_session(&mut self, session: &mut SessionActivity) {
        if session.period != self.period as u8 {
            (session.period, session.round_trips) = (self.period as u8, 0);
            self.sessions += 1;
        }
    }

    /// Ends a loop iteration. Returns the minimum time from its start to the next one, if the gateway should pause.
    pub fn end_iteration(&mut self, now: Now) -> Option<Duration> {
        let period = now.0 / PERIOD_MS;
        if period != self.period {
            let pauses = period == self.period + 1 && self.sessions >= SESSIONS_MIN && !self.has_waiting_client;
            *self = WakeupCoalescer { period, pauses, ..WakeupCoalescer::default() };
        }
        (self.pauses && !self.has_waiting_client).then_some(INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each millisecond, so many of the devices have a round trip.
    fn pauses(devices: usize, per_turn: usize) -> bool {
        let (mut gateway, mut all) = (WakeupCoalescer::default(), vec![SessionActivity::default(); devices]);
        let (mut next, mut pause) = ((0..devices).cycle(), None);
        for now in 1_000..1_100 {
            for device in next.by_ref().take(per_turn) {
                gateway.record_request(&mut all[device]);
                gateway.record_answer(&mut all[device]);
            }
            pause = gateway.end_iteration(Now(now));
        }
        assert_eq!(gateway.end_iteration(Now(2_000)), None, "silence ends the pauses");
        pause.is_some()
    }

    #[test]
    fn a_fleet_causes_pauses_and_clients_that_wait_for_each_answer_do_not() {
        assert!(pauses(1_000, 2));
        assert!(!pauses(10, 1));
        assert!(!pauses(100, 40));
    }
}
