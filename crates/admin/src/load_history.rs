//! The load of this node in the last hour, in a ring of steps, and copies of the rings of its peers (ADR 0032).

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use observe::metrics::Snapshot;
use platform::histogram::Histogram;
use platform::{Clock, host};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Length of a step.
pub const STEP: Duration = Duration::from_secs(10);
const STEP_MS: u64 = STEP.as_millis() as u64;
/// Steps of an hour.
const STEPS_MAX: usize = 360;
/// Peers whose steps are kept, former ones included.
const PEERS_MAX: usize = 128;

/// The metrics of a step.
const SERIES: [&str; 10] = [
    "connections",
    "memory",
    "cpu",
    "received",
    "sent",
    "dropped",
    "bytes_in",
    "bytes_out",
    "delivery_ms_p50",
    "delivery_ms_p99",
];

/// The values of a step in the order of [`SERIES`]; NaN where there is none.
type Step = [f64; SERIES.len()];

/// The load of this node and its peers.
pub struct LoadHistory {
    name: String,
    own: LastHour,
    peers: PeerHours,
}

impl LoadHistory {
    pub fn new(name: String) -> LoadHistory {
        LoadHistory { name, own: LastHour::new(Clock::epoch().0), peers: PeerHours::default() }
    }

    /// Ends a step of this node, and forgets the peers that have been silent for an hour.
    pub fn end_step(&mut self, snapshot: &Snapshot) {
        self.own.push(snapshot, host::process_time(), Clock::epoch().0);
        self.peers.expire(Instant::now());
    }

    /// Keeps the steps of a peer.
    pub fn copy(&mut self, monitor: &NodeMonitor) {
        if monitor.node != self.name {
            self.peers.add(monitor, Instant::now());
        }
    }

    /// The end of the last copied step of a peer.
    pub fn copied_until(&self, peer: &str) -> u64 {
        self.peers.0.get(peer).map_or(0, |(hour, _)| hour.end)
    }

    /// The steps of this node that ended after `since`, in milliseconds since 1970.
    pub fn own(&self, since: u64) -> NodeMonitor {
        self.own.after(since, &self.name)
    }

    /// The same for all nodes that were members in the last hour.
    pub fn all(&self, since: u64) -> Vec<NodeMonitor> {
        let copies = self.peers.0.iter().map(|(node, (hour, _))| hour.after(since, node));
        std::iter::once(self.own(since)).chain(copies).collect()
    }
}

/// The load of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeMonitor {
    pub node: String,
    /// Length of a step in milliseconds.
    pub step: u64,
    /// End of the last step, in milliseconds since 1970.
    pub end: u64,
    /// The values of each metric, the oldest first; `null` where there is none. All have the same length. Messages and bytes are per
    /// second.
    pub series: BTreeMap<String, Vec<Option<f64>>>,
}

/// The steps of the last hour.
struct LastHour {
    steps: VecDeque<Step>,
    /// End of the last step, in milliseconds since 1970.
    end: u64,
    /// The counters at that time.
    totals: Totals,
}

/// The steps of the peers, each with the time of its last answer. They outlive a peer, so that its crash does not change the past.
#[derive(Default)]
struct PeerHours(BTreeMap<String, (LastHour, Instant)>);

/// Counters since the start of the node.
#[derive(Default)]
struct Totals {
    processor: Duration,
    /// Messages and bytes in the order of [`SERIES`].
    counts: [u64; 5],
    delivery: Histogram,
}

impl PeerHours {
    fn add(&mut self, monitor: &NodeMonitor, now: Instant) {
        let length = monitor.series.values().next().map_or(0, Vec::len) as u64;
        let start = monitor.end.saturating_sub(length * STEP_MS);
        let (hour, answered) =
            self.0.entry(monitor.node.clone()).or_insert_with(|| (LastHour::new(start), now));
        hour.append(monitor);
        *answered = now;
        if self.0.len() > PEERS_MAX
            && let Some(oldest) = self.0.iter().min_by_key(|(_, (_, at))| *at).map(|(node, _)| node.clone())
        {
            self.0.remove(&oldest);
        }
    }

    fn expire(&mut self, now: Instant) {
        self.0.retain(|_, (_, answered)| now.duration_since(*answered) < STEP * STEPS_MAX as u32);
    }
}

impl LastHour {
    fn new(now: u64) -> LastHour {
        LastHour { steps: VecDeque::new(), end: now, totals: Totals::default() }
    }

    fn push(&mut self, snapshot: &Snapshot, processor: Duration, now: u64) {
        let (stats, traffic) = (&snapshot.stats, &snapshot.traffic);
        let counts = [
            stats.messages_received,
            stats.messages_sent,
            stats.messages_dropped + stats.delivery_dropped + snapshot.dropped_by_log(),
            traffic.bytes_received,
            traffic.bytes_sent,
        ];
        // The clock may have been set.
        let passed_ms = Some(now.saturating_sub(self.end)).filter(|ms| (1..=STEP_MS * 360).contains(ms));
        let passed_ms = passed_ms.unwrap_or(STEP_MS);
        let seconds = passed_ms as f64 / 1_000.0;
        let rate = |at: usize| counts[at].saturating_sub(self.totals.counts[at]) as f64 / seconds;
        let worked = processor.saturating_sub(self.totals.processor).as_secs_f64();
        let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get) as f64;
        let delivery = snapshot.latency.since(&self.totals.delivery);
        let delivery_ms = |share| delivery.quantile(share).map_or(f64::NAN, |seconds| seconds * 1_000.0);
        let step = [
            snapshot.gauges.connections as f64,
            snapshot.memory.0 as f64,
            100.0 * worked / seconds / processors,
            rate(0),
            rate(1),
            rate(2),
            rate(3),
            rate(4),
            delivery_ms(0.5),
            delivery_ms(0.99),
        ];
        // Steps in which the node was suspended have no values.
        let missing = (passed_ms + STEP_MS / 2) / STEP_MS;
        self.steps.extend((1..missing).map(|_| [f64::NAN; SERIES.len()]));
        self.steps.push_back(step);
        let surplus = self.steps.len().saturating_sub(STEPS_MAX);
        self.steps.drain(..surplus);
        self.end = now;
        self.totals = Totals { processor, counts, delivery: snapshot.latency.clone() };
    }

    /// Appends the steps of a peer's answer that this copy lacks. The time in which the peer was down has no values.
    fn append(&mut self, monitor: &NodeMonitor) {
        // An answer may be overtaken by the next one. A larger difference means that the peer's clock was set back.
        if self.end.checked_sub(monitor.end).is_some_and(|behind| behind < 2 * STEP_MS) {
            return;
        }
        let newer = monitor.end.saturating_sub(self.end).saturating_add(STEP_MS / 2) / STEP_MS;
        for age in (0..newer.min(STEPS_MAX as u64) as usize).rev() {
            let value = |name: &str| *monitor.series.get(name)?.iter().nth_back(age)?;
            if self.steps.len() == STEPS_MAX {
                self.steps.pop_front();
            }
            self.steps.push_back(SERIES.map(|name| value(name).unwrap_or(f64::NAN)));
        }
        self.end = monitor.end;
    }

    /// Returns the steps that ended after `since`. Their ends may differ from multiples of [`STEP`] by a little.
    fn after(&self, since: u64, node: &str) -> NodeMonitor {
        let newer = (self.end.saturating_sub(since) + STEP_MS / 2) / STEP_MS;
        let skipped = self.steps.len().saturating_sub(usize::try_from(newer).unwrap_or(usize::MAX));
        let round = |value: f64| (value * 100.0).round() / 100.0;
        let values = |at: usize| {
            let steps = self.steps.iter().skip(skipped);
            steps.map(|step| Some(step[at]).filter(|value| !value.is_nan()).map(round)).collect()
        };
        let series = SERIES.iter().enumerate().map(|(at, name)| ((*name).to_owned(), values(at)));
        NodeMonitor { node: node.to_owned(), step: STEP_MS, end: self.end, series: series.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(messages: u64, latency: Duration) -> Snapshot {
        let mut snapshot = Snapshot::default();
        (snapshot.stats.messages_received, snapshot.traffic.bytes_sent) = (messages, 10 * messages);
        snapshot.latency.observe(latency, messages);
        snapshot
    }

    #[test]
    fn rates_are_per_second_and_a_pause_has_no_values() {
        let mut hour = LastHour::new(1_000_000);
        hour.push(&snapshot(100, Duration::from_millis(2)), Duration::ZERO, 1_010_000);
        hour.push(&snapshot(100, Duration::from_millis(2)), Duration::from_secs(1), 1_020_100);
        hour.push(&snapshot(700, Duration::from_millis(2)), Duration::from_secs(1), 1_050_100);
        let all = hour.after(0, "e@h");
        assert_eq!((all.step, all.end), (10_000, 1_050_100));
        assert_eq!(all.series["received"], [Some(10.0), Some(0.0), None, None, Some(20.0)]);
        assert_eq!(serde_json::json!(all)["series"]["received"].to_string(), "[10.0,0.0,null,null,20.0]");
        assert_eq!(all.series["bytes_out"].last(), Some(&Some(200.0)));
        let has_delivery: Vec<bool> = all.series["delivery_ms_p99"].iter().map(Option::is_some).collect();
        assert_eq!(has_delivery, [true, false, false, false, true]);
        assert!(all.series["cpu"][1] > Some(0.0) && all.series.values().all(|values| values.len() == 5));
        for (since, count) in [(1_020_000, 3), (1_020_100, 3), (1_050_100, 0), (u64::MAX, 0)] {
            assert_eq!(hour.after(since, "e@h").series["cpu"].len(), count, "{since}");
        }
    }

    #[test]
    fn the_steps_of_a_peer_outlive_it_for_an_hour() {
        let (mut peers, now) = (PeerHours::default(), Instant::now());
        let answer = |node: &str, end, values: &[f64]| {
            let series = [("cpu".to_owned(), values.iter().copied().map(Some).collect())].into();
            NodeMonitor { node: node.to_owned(), step: STEP_MS, end, series }
        };
        peers.add(&answer("e@h", 120_000, &[1.0, 2.0]), now);
        peers.add(&answer("e@h", 130_010, &[1.0, 2.0, 3.0]), now);
        peers.add(&answer("e@h", 120_000, &[2.0]), now);
        peers.add(&answer("e@h", 130_010, &[]), now);
        // The peer has restarted.
        peers.add(&answer("e@h", 162_000, &[4.0]), now);
        let copy = peers.0["e@h"].0.after(0, "e@h");
        assert_eq!(copy.series["cpu"], [Some(1.0), Some(2.0), Some(3.0), None, None, Some(4.0)]);
        peers.add(&answer("e@h", u64::MAX, &[]), now);
        assert_eq!(peers.0["e@h"].0.steps.len(), STEPS_MAX);
        (0..PEERS_MAX).for_each(|n| peers.add(&answer(&n.to_string(), 0, &[]), now + STEP));
        peers.expire(now + STEP * 360);
        assert!(peers.0.len() == PEERS_MAX && !peers.0.contains_key("e@h"));
        peers.expire(now + STEP * 361);
        assert!(peers.0.is_empty());
    }

    #[test]
    fn the_ring_has_a_limit_and_takes_a_clock_that_jumps() {
        let mut hour = LastHour::new(0);
        for now in (0..5_000).map(|step| step * STEP_MS).chain([u64::MAX, 5]) {
            hour.push(&Snapshot::default(), Duration::ZERO, now);
        }
        assert_eq!((hour.steps.len(), hour.end), (STEPS_MAX, 5));
    }
}
