//! Turns the gauges and counters of this node into one sample of the load history.

use std::time::{Duration, Instant};

use observe::metrics::Snapshot;
use platform::histogram::Histogram;

use super::timeline::{NONE, SampleValues};

/// Computes load samples. It holds the counters of the previous sample, from which it derives the rates.
pub struct Sampler {
    at: Instant,
    processor: Duration,
    counts: [u64; 7],
    delivery: Histogram,
}

impl Sampler {
    pub fn new(at: Instant) -> Sampler {
        Sampler { at, processor: Duration::ZERO, counts: [0; 7], delivery: Histogram::default() }
    }

    /// Takes a sample. `processor` is the CPU time that the process has used since its start.
    pub fn sample(&mut self, snapshot: &Snapshot, processor: Duration, at: Instant) -> SampleValues {
        let Snapshot { stats, traffic, gauges, .. } = snapshot;
        let counts = [
            stats.messages_received,
            stats.messages_sent,
            stats.messages_dropped + stats.delivery_dropped + snapshot.dropped_by_raft_log(),
            snapshot.drops.values().sum(),
            traffic.bytes_received,
            traffic.bytes_sent,
            stats.client_connected,
        ];
        let before = std::mem::replace(self, Sampler { at, processor, counts, delivery: snapshot.latency.clone() });
        let seconds = (at - before.at).as_secs_f32().max(0.001);
        let [received, sent, dropped, undelivered, bytes_in, bytes_out, connects] =
            std::array::from_fn(|index| counts[index].saturating_sub(before.counts[index]) as f32 / seconds);
        let worked = processor.saturating_sub(before.processor).as_secs_f32();
        let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get) as f32;
        let delivery = snapshot.latency.since(&before.delivery);
        let delivery_ms = |share| delivery.quantile(share).map_or(NONE, |seconds| seconds as f32 * 1_000.0);
        [
            gauges.connections as f32,
            gauges.sessions as f32,
            gauges.subscriptions as f32,
            snapshot.routes() as f32,
            snapshot.retained as f32,
            snapshot.memory.0 as f32,
            100.0 * worked / seconds / processors,
            received,
            sent,
            dropped,
            undelivered,
            bytes_in,
            bytes_out,
            connects,
            delivery_ms(0.5),
            delivery_ms(0.99),
        ]
    }
}
