//! The values that loads measure.

use std::time::Duration;

use crate::traffic::Measurement;
use crate::verify::Faults;

/// Measured values, by name.
pub type Metrics = Vec<(&'static str, f64)>;

/// The names of the numbers of faulty deliveries.
pub const FAULTS: [&str; 4] = ["lost", "duplicated", "reordered", "corrupt"];

/// Returns the values as a JSON object.
pub fn figures(metrics: &Metrics) -> serde_json::Value {
    metrics.iter().copied().collect()
}

/// Gives each value the name of the metric at its place.
pub(crate) fn label(metrics: &[Metric], values: impl IntoIterator<Item = f64>) -> Metrics {
    metrics.iter().map(|metric| metric.metric).zip(values).collect()
}

/// A value that the report shows.
#[derive(Clone, Copy)]
pub struct Metric {
    /// Its name in [`Metrics`].
    pub metric: &'static str,
    /// Text for the report, with the unit.
    pub words: &'static str,
    /// Direction in which the value improves.
    pub goal: Goal,
}

/// Direction in which a value improves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// For speed.
    Higher,
    /// For time and memory.
    Lower,
    /// For a ratio within one run. It must settle like those between brokers.
    Ratio,
    /// For values that explain others. Brokers are not compared by them.
    Neither,
}

pub(crate) const fn higher(metric: &'static str, words: &'static str) -> Metric {
    Metric { metric, words, goal: Goal::Higher }
}

pub(crate) const fn lower(metric: &'static str, words: &'static str) -> Metric {
    Metric { metric, words, goal: Goal::Lower }
}

pub(crate) const fn ratio(metric: &'static str, words: &'static str) -> Metric {
    Metric { metric, words, goal: Goal::Ratio }
}

pub(crate) const fn noted(metric: &'static str, words: &'static str) -> Metric {
    Metric { metric, words, goal: Goal::Neither }
}

pub(crate) fn faults(metrics: &mut Metrics, faults: Faults) {
    let counts = [faults.lost, faults.duplicated, faults.reordered, faults.corrupt];
    metrics.extend(FAULTS.into_iter().zip(counts.map(|count| count as f64)));
}

pub(crate) fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

pub(crate) fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

pub(crate) fn throughput(measure: &Measurement) -> Metrics {
    let seconds = measure.time.as_secs_f64();
    let mut metrics = vec![
        ("per_cpu_second", measure.per_cpu_second()),
        ("cpu_seconds_per_million", measure.broker_cpu.as_secs_f64() * 1e6 / measure.delivered.max(1) as f64),
        ("per_second", measure.delivered as f64 / seconds),
        ("broker_cpu_share", measure.broker_cpu.as_secs_f64() / seconds),
        ("generator_cpu_share", measure.own_cpu.as_secs_f64() / seconds),
        ("p50_us", micros(measure.latency.quantile(0.5))),
        ("p99_us", micros(measure.latency.quantile(0.99))),
        ("p999_us", micros(measure.latency.quantile(0.999))),
        ("cpu_us_per_message", micros(measure.broker_cpu) / measure.delivered.max(1) as f64),
        ("page_faults", measure.page_faults as f64 / measure.delivered.max(1) as f64),
        ("kernel_share", measure.kernel_share),
        ("refused", measure.refused as f64),
    ];
    metrics.extend(measure.rate_share.map(|share| ("rate_share", share)));
    faults(&mut metrics, measure.faults);
    metrics
}
