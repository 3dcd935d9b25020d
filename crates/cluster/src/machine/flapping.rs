//! Distinguishes a flapping link from one that loses packets, by the delay of heartbeats, which carry their send time.
//! After an outage the next heartbeat is on time; with packet loss it is often late as well, by retransmission. Only
//! with packet loss does a long silence say little about the node.
//!
//! After an outage each TCP connection resumes at its own next retransmission. So a heartbeat counts only if the control
//! link was already carrying bytes again when the heartbeat was sent, whatever the data lanes did.

/// Minimum delay at which a heartbeat counts as retransmitted, in milliseconds.
const RETRANSMIT_DELAY: u64 = 120;
/// Length of the periods over which the minimum delay is measured, in milliseconds. The measurement is repeated because
/// clocks drift.
const PERIOD: u64 = 30_000;
/// Number of consecutive outages after which a link counts as flapping, as packet loss does not explain them.
const OUTAGES_MIN: u32 = 3;
/// Two durations in milliseconds. A silent period counts as one more link outage for each duration that it exceeds. Packet
/// loss seldom causes the first duration, and hardly ever the second.
const OUTAGE_SILENCE: [u64; 2] = [1_200, 1_650];
/// Milliseconds after a reconnect during which the next silent period counts as a flapping link and not as packet loss.
const RECONNECTED_FOR: u64 = 30_000;

/// Milliseconds for which the link counts as losing packets after a late heartbeat outside an outage.
const LOSS_FOR: u64 = 60_000;
/// Milliseconds within which three separate delays count as steady packet loss. One or two may be stalls of a host.
const STEADY_LOSS_WITHIN: u64 = 15_000;

/// Measures the delay of a peer's heartbeats.
#[derive(Debug, Default)]
pub(crate) struct FlapDetector {
    /// The minimum of arrival time minus send time of the peer's heartbeats, for the previous and the current 30 s interval.
    least: [Option<i64>; 2],
    period_ends_at: u64,
    /// The end time of the last silent period, and the number of outages it counts as. `None` after the next heartbeat.
    silence: Option<(u64, u32)>,
    /// Number of outages since the last late heartbeat: silences after which the next heartbeat was on time, or long
    /// silences without a heartbeat after them.
    outages: u32,
    reconnected_at: Option<u64>,
    /// The time at which the control link last carried bytes again after a silent period.
    link_resumed_at: u64,
    loss_until: u64,
    /// The times of the last two late heartbeats that followed a punctual one, the earlier first.
    delays_at: [Option<u64>; 2],
    was_late: bool,
    steady_loss_until: u64,
}

impl FlapDetector {
    /// Records the end of a silence of `length` milliseconds. `is_first` means that there was no other silence for a long
    /// time.
    pub fn silence_ended(&mut self, length: u64, at: u64, is_first: bool) {
        if is_first {
            let has_flapped = self.reconnected_at.is_some_and(|then| at < then + RECONNECTED_FOR);
            (self.outages, self.silence) = (if has_flapped { OUTAGES_MIN } else { 0 }, None);
        }
        let extra = OUTAGE_SILENCE.iter().filter(|least| length > **least).count() as u32;
        if let Some((_, unconfirmed)) = self.silence.replace((at, 1 + extra)) {
            // This outage has delayed the heartbeat that would have confirmed the previous outage, so count the previous
            // outage without that confirmation.
            self.outages += (unconfirmed - 1).max(1);
        }
    }

    /// Records that the link carries bytes again after a silence, or that it is a new link.
    pub fn link_resumed(&mut self, at: u64) {
        self.link_resumed_at = at;
    }

    /// Records that the peer is back on a new link, after a silence so long that it counted as down.
    pub fn reconnected(&mut self, at: u64) {
        self.reconnected_at = Some(at);
    }

    /// Records the arrival of a heartbeat that was sent at `sent_at`, by the peer's clock.
    pub fn record_heartbeat(&mut self, sent_at: u64, at: u64) {
        let difference = at as i64 - sent_at as i64;
        if at >= self.period_ends_at {
            self.period_ends_at = at + PERIOD;
            self.least = [self.least[1], None];
        }
        self.least[1] = Some(self.least[1].map_or(difference, |least| least.min(difference)));
        let least = self.least.iter().flatten().min().copied().unwrap_or(difference);
        let delay = (difference - least).unsigned_abs();
        // A heartbeat that was sent before the link resumed cannot show whether the silence was an outage or packet loss.
        if at.saturating_sub(delay) <= self.link_resumed_at {
            return;
        }
        if let Some((_, outages)) = self.silence.take_if(|(ended_at, _)| at - delay > *ended_at) {
            self.outages += outages;
        }
        // Any late heartbeat ends the count. Under packet loss most heartbeats are on time, also those after a silence.
        let is_late = delay >= RETRANSMIT_DELAY;
        if is_late {
            (self.loss_until, self.outages) = (at + LOSS_FOR, 0);
        }
        if is_late && !self.was_late {
            if self.delays_at[0].is_some_and(|first| at <= first + STEADY_LOSS_WITHIN) {
                self.steady_loss_until = at + LOSS_FOR;
            }
            self.delays_at = [self.delays_at[1], Some(at)];
        }
        self.was_late = is_late;
    }

    /// Whether heartbeats are late so often that even the first long silence may be packet loss.
    pub fn has_steady_loss(&self, at: u64) -> bool {
        at < self.steady_loss_until
    }

    /// Whether packet loss may explain a silence. Always true before the first heartbeat.
    pub fn may_lose_packets(&self, at: u64) -> bool {
        self.least == [None; 2] || (at < self.loss_until && !self.is_flapping())
    }

    fn is_flapping(&self) -> bool {
        self.outages >= OUTAGES_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates heartbeats every 400 ms with these delays, in order. The clocks differ and drift.
    fn is_flapping_after(delays: &[u64]) -> bool {
        let (mut detector, mut heard_at) = (FlapDetector::default(), 77_000);
        for (n, delay) in (0..).zip(delays) {
            let at = (n * 400 + delay + 77_000 + n / 50).max(heard_at);
            if at - heard_at > 700 {
                detector.silence_ended(at - heard_at, at, false);
                detector.link_resumed(at);
            }
            heard_at = at;
            detector.record_heartbeat(n * 400, at);
        }
        detector.is_flapping()
    }

    #[test]
    fn a_short_outage_soon_after_one_that_has_cost_the_link_shows_a_flapping_link() {
        for (at, is_flapping) in [(3_000, true), (40_000, false)] {
            let mut detector = FlapDetector::default();
            detector.record_heartbeat(0, 0);
            detector.reconnected(1_000);
            detector.silence_ended(1_100, at, true);
            assert_eq!(detector.is_flapping(), is_flapping);
            detector.record_heartbeat(at + 1, at + 200);
            assert!(!detector.is_flapping(), "a late heartbeat shows packet loss");
        }
    }

    #[test]
    fn a_link_that_resumes_later_than_the_data_lanes_shows_no_packet_loss() {
        let mut detector = FlapDetector::default();
        detector.record_heartbeat(400, 400);
        detector.silence_ended(1_050, 1_450, true);
        detector.link_resumed(2_200);
        [800, 1_200, 1_600, 2_000].into_iter().for_each(|sent_at| detector.record_heartbeat(sent_at, 2_200));
        assert!(!detector.may_lose_packets(2_200));
        detector.record_heartbeat(2_400, 2_610);
        assert!(detector.may_lose_packets(2_610));
        assert!(!detector.may_lose_packets(2_610 + LOSS_FOR));
    }

    #[test]
    fn three_separate_delays_show_steady_loss_before_any_silence() {
        let has_steady_loss = |delays: &[u64]| {
            let mut detector = FlapDetector::default();
            (1..).zip(delays).for_each(|(n, delay)| detector.record_heartbeat(n * 400, n * 400 + delay));
            detector.has_steady_loss(delays.len() as u64 * 400)
        };
        assert!(has_steady_loss(&[2, 210, 2, 2, 210, 3, 210, 2]));
        assert!(!has_steady_loss(&[2, 210, 2, 2, 210, 3]));
        assert!(!has_steady_loss(&[2, 300, 250, 200, 150, 2]), "one stall delays several heartbeats");
        assert!(!has_steady_loss(&[&[2; 20][..], &[210]].concat().repeat(5)), "the delays are far apart");
        assert!(!has_steady_loss(&[&[2, 210].repeat(3)[..], &[2; 160]].concat()), "the loss has ended");
    }

    #[test]
    fn late_heartbeats_between_the_silences_show_packet_loss() {
        let long_silence = [2, 2, 1_700, 1_300, 900, 500, 100, 3, 2];
        assert!(is_flapping_after(&long_silence));
        assert!(!is_flapping_after(&[&long_silence[..], &[210, 2]].concat()));
        assert!(!is_flapping_after(&[2, 700, 300, 3, 210, 2].repeat(10)));
    }

    #[test]
    fn heartbeats_on_time_after_each_silence_show_a_flapping_link() {
        assert!(!is_flapping_after(&[2; 100]));
        assert!(is_flapping_after(&[2, 700, 300, 3, 2].repeat(5)));
        assert!(!is_flapping_after(&[2, 700, 300, 3, 2].repeat(2)), "two outages are too few");
        assert!(
            is_flapping_after(&[2, 2, 2_900, 2_500, 2_100, 1_700, 1_300, 900, 500, 100, 3, 2]),
            "one long outage is enough"
        );
        assert!(
            is_flapping_after(&[2_000, 1_600, 1_200, 800, 400].repeat(5)),
            "no heartbeat arrives between two outages"
        );
        assert!(!is_flapping_after(&[2, 700, 300, 220, 2].repeat(10)), "packets are lost");
        assert!(!is_flapping_after(&[2, 3, 210, 2, 3, 3].repeat(10)));
    }
}
