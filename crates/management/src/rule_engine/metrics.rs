//! The metrics of rules, actions, resources and all buffers, for Prometheus and OpenTelemetry.

use std::sync::LazyLock;

use integration::Integration;
use integration::definition::Rule;
use integration::delivery::{DELAY_BOUNDS_MS, QueueMetrics};
use integration::engine::{ActionMetrics, ResourceStatus, RuleMetrics};
use integration::source::SourceMetrics;
use node::Node;
use observe::metrics::Kind::{self, Counter, Gauge, Histogram};
use observe::metrics::{Labels, Metric, Values};

use super::records::Definition;

/// The definition of a metric: its name, kind and help text, and a function that reads its value.
type MetricDefinition<T> = (&'static str, Kind, &'static str, fn(&T) -> Values);

#[rustfmt::skip]
const OF_RULES: &[MetricDefinition<RuleMetrics>] = &[
    ("rule.matched", Counter, "Messages and events that fit FROM.", |it| single_value(it.matched)),
    ("rule.passed", Counter, "Runs with a result.", |it| single_value(it.passed)),
    ("rule.no_result", Counter, "Runs without a result.", |it| single_value(it.no_result)),
    ("rule.exception", Counter, "Runs that ended with an error.", |it| single_value(it.exception)),
];

#[rustfmt::skip]
const OF_ACTIONS: &[MetricDefinition<ActionMetrics>] = &[
    ("action.taken", Counter, "Results that the action got.", |it| single_value(it.taken)),
    ("action.success", Counter, "Results that were published, or that the receiver has.", |it| single_value(it.queue.success)),
    ("action.failed", Counter, "Results that were invalid, rejected or dropped.", |it| single_value(it.queue.failed)),
];

#[rustfmt::skip]
const OF_PAYLOADS: &[MetricDefinition<Snapshot>] = &[
    ("payload.unknown_values", Counter, "Values that a rule has decoded without their name, content or time.", |it| single_value(it.unknown_values)),
    ("payload.unrecorded_births", Counter, "Births of Sparkplug that do not decode, or are beyond a limit.", |it| single_value(it.unrecorded_births)),
];

const OF_RESOURCES: &[MetricDefinition<ResourceStatus>] =
    &[("resource.up", Gauge, "1 if the last check has reached the resource.", |it| single_value(it.is_alive.into()))];

#[rustfmt::skip]
const OF_SOURCES: &[MetricDefinition<SourceMetrics>] = &[
    ("source.active", Gauge, "1 if this node takes the messages of the source.", |it| single_value(it.is_active.into())),
    ("source.published", Counter, "Messages that were published and are safe.", |it| single_value(it.published)),
    ("source.waiting", Gauge, "Messages that were received and are not safe yet.", |it| single_value(it.waiting)),
    ("source.skipped", Counter, "Messages that would loop, or are outdated.", |it| single_value(it.skipped)),
    ("source.failed", Counter, "Messages that were dropped because they cannot be published.", |it| single_value(it.failed)),
];

#[rustfmt::skip]
const OF_BUFFERS: &[MetricDefinition<QueueMetrics>] = &[
    ("buffer.success", Counter, "Records that the receiver has taken.", |it| single_value(it.success)),
    ("buffer.failed", Counter, "Records that were rejected or dropped.", |it| single_value(it.failed)),
    ("buffer.retried", Counter, "Failed attempts after which the record was kept.", |it| single_value(it.retried)),
    ("buffer.dropped", Counter, "Records lost to a full buffer, their time to live or a damaged file.", |it| single_value(it.dropped)),
    ("buffer.queued", Gauge, "Records that wait or are in flight.", |it| single_value(it.queued)),
    ("buffer.queued_bytes", Gauge, "Bytes of the queued records.", |it| single_value(it.queued_bytes)),
    ("buffer.max_bytes", Gauge, "Limit of these bytes.", |it| single_value(it.max_bytes)),
    ("buffer.failing", Gauge, "1 while records wait and attempts fail.", |it| single_value(it.is_failing.into())),
    ("buffer.oldest_seconds", Gauge, "Age of the oldest queued record.", |it| Values::One(seconds(it.oldest_ms))),
    ("buffer.dead_letters", Gauge, "Rejected records that are kept.", |it| single_value(it.dead_letters)),
    ("buffer.dead_letter_bytes", Gauge, "Bytes of the dead letters in the Raft log.", |it| single_value(it.dead_letter_bytes)),
    ("buffer.max_dead_letter_bytes", Gauge, "Limit of the dead letters in the Raft log.", |it| single_value(it.max_dead_letter_bytes)),
    ("buffer.not_utf8", Counter, "Records in which U+FFFD has replaced bytes that are not UTF-8.", |it| single_value(it.not_utf8)),
    ("buffer.delay_seconds", Histogram, "Time from the creation of a record to its delivery.", delay_histogram),
];

/// A snapshot of the metrics of this node's rules, actions, resources, sources and buffers.
#[derive(Default)]
pub struct Snapshot {
    rules: Vec<(Labels, RuleMetrics)>,
    actions: Vec<(Labels, ActionMetrics)>,
    resources: Vec<(Labels, ResourceStatus)>,
    sources: Vec<(Labels, SourceMetrics)>,
    buffers: Vec<(Labels, QueueMetrics)>,
    unknown_values: u64,
    unrecorded_births: u64,
}

impl Snapshot {
    pub fn take(node: &Node, Integration { engine, delivery, schemas, .. }: &Integration) -> Snapshot {
        let (unknown_values, unrecorded_births) = (schemas.unknown_values(), schemas.unrecorded_births());
        let mut all = Snapshot { unknown_values, unrecorded_births, ..Snapshot::default() };
        let stored = node.records(Rule::KIND).all();
        for (id, status) in stored.keys().filter_map(|id| Some((id, engine.rule_status(id)?))) {
            let rule = || ("rule", id.to_string());
            all.rules.push((vec![rule()], status.metrics));
            all.actions.extend(status.actions.into_iter().map(|(id, it)| (vec![rule(), ("action", id)], it)));
        }
        all.resources.extend(engine.resource_statuses().into_iter().map(|(id, it)| (vec![("resource", id)], it)));
        all.sources.extend(all.resources.iter().filter_map(|(id, it)| Some((id.clone(), it.source.clone()?))));
        all.buffers.extend(delivery.queues().into_iter().map(|(name, it)| (vec![("buffer", name)], it)));
        all
    }

    pub fn metrics(&self) -> impl Iterator<Item = Metric> {
        let of_rules = labelled_metrics(OF_RULES, &self.rules).chain(labelled_metrics(OF_ACTIONS, &self.actions));
        let of_resources =
            labelled_metrics(OF_RESOURCES, &self.resources).chain(labelled_metrics(OF_SOURCES, &self.sources));
        let of_payloads =
            OF_PAYLOADS.iter().map(|&(name, kind, help, value)| Metric::new(name, kind, help, value(self)));
        of_rules.chain(of_payloads).chain(of_resources).chain(labelled_metrics(OF_BUFFERS, &self.buffers))
    }
}

fn labelled_metrics<T>(rows: &[MetricDefinition<T>], items: &[(Labels, T)]) -> impl Iterator<Item = Metric> {
    rows.iter().map(|&(name, kind, help, value)| {
        let values = items.iter().map(|(labels, item)| (labels.clone(), value(item)));
        Metric::new(name, kind, help, Values::Series(values.collect()))
    })
}

fn delay_histogram(QueueMetrics { delay, .. }: &QueueMetrics) -> Values {
    static BOUNDS: LazyLock<Vec<f64>> = LazyLock::new(|| DELAY_BOUNDS_MS.map(seconds).into());
    Values::Histogram { bounds: &BOUNDS, counts: delay.counts.clone(), sum: seconds(delay.sum_ms) }
}

fn single_value(count: u64) -> Values {
    Values::One(count as f64)
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}
