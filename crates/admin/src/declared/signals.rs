//! The metrics and alarms of streams and queues. A node reports the session groups that it leads, so the sum over all nodes is right.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker::replica::SessionGroup;
use broker::streams::declaration::Kind as Declared;
use broker::streams::log::Status;
use mqtt::tenant;
use node::Node;
use observe::metrics::{Kind, Metric, Values};
use platform::Clock;
use serde_json::json;

/// The alarm of a gap ends this long after the last one.
const GAP_ALARM: Duration = Duration::from_secs(600);

type Gauge = (Declared, &'static str, &'static str, fn(&Status) -> u64);
const GAUGES: [Gauge; 7] = [
    (Declared::Stream, "stream.messages", "Messages in a stream.", |it| it.extent.messages + it.head.count),
    (Declared::Stream, "stream.bytes", "Size of a stream on one replica.", |it| it.extent.items.bytes + it.head.bytes),
    (Declared::Queue, "queue.waiting", "Jobs that wait for a worker.", |it| it.waiting.count),
    (Declared::Queue, "queue.working", "Jobs that workers have not acknowledged yet.", |it| it.working),
    (Declared::Queue, "queue.workers", "Connected workers.", |it| it.workers.into()),
    (Declared::Queue, "queue.dead_letters", "Jobs that have failed too often.", |it| it.head.count),
    (Declared::Queue, "queue.oldest_seconds", "Age of the first waiting job.", |it| {
        it.waiting_since.map_or(0, |since| Clock::epoch().0.saturating_sub(since) / 1_000)
    }),
];

#[derive(Default)]
pub struct Signals {
    led: BTreeMap<SessionGroup, Vec<Status>>,
    /// The counts in the active alarms about dead letters, by the name of the queue.
    letters: BTreeMap<String, u64>,
    gaps: BTreeMap<String, Instant>,
}

impl Signals {
    fn totals(&self, kind: Declared, value: fn(&Status) -> u64, add: fn(u64, u64) -> u64) -> BTreeMap<String, u64> {
        let mut totals = BTreeMap::new();
        for status in self.led.values().flatten().filter(|it| it.declaration.kind() == kind) {
            let total = totals.entry(status.declaration.name.clone()).or_default();
            *total = add(*total, value(status));
        }
        totals
    }

    pub fn metrics(&self) -> Vec<Metric> {
        let metric = |(kind, name, help, value): Gauge| {
            let totals =
                self.totals(kind, value, if name.ends_with("seconds") { u64::max } else { u64::saturating_add });
            let series = totals.into_iter().map(|(own, total)| {
                let owner = tenant::of(&own).map(|name| ("tenant", name.to_owned()));
                let labels = [(kind.word(), tenant::device_name(&own).to_owned())].into_iter().chain(owner);
                (labels.collect(), Values::One(total as f64))
            });
            let series = Vec::from_iter(series);
            (!series.is_empty()).then(|| Metric::new(name, Kind::Gauge, help, Values::Series(series)))
        };
        GAUGES.into_iter().filter_map(metric).collect()
    }

    pub fn take_survey(&mut self, node: &Node, group: SessionGroup, all: &[Status]) {
        self.gaps
            .extract_if(.., |_, at| at.elapsed() > GAP_ALARM)
            .for_each(|(name, _)| node.alarms().deactivate(&name));
        if self.led.insert(group, all.to_vec()).is_none_or(|before| before.is_empty()) && all.is_empty() {
            return;
        }
        let mut letters = self.totals(Declared::Queue, |it| it.head.count, u64::saturating_add);
        letters.retain(|_, count| *count > 0);
        let alarm = |name: &str| format!("queue_dead_letters/{name}");
        self.letters
            .keys()
            .filter(|name| !letters.contains_key(*name))
            .for_each(|it| node.alarms().deactivate(&alarm(it)));
        for (name, count) in letters.iter().filter(|(name, count)| self.letters.get(*name) != Some(count)) {
            let text = format!(
                "the queue {name} has dead letters: {count}. `emqx_ctl queues dead-letters '{name}'` lists them"
            );
            node.alarms().update(&alarm(name), json!({"queue": name, "dead_letters": count}), text);
        }
        self.letters = letters;
    }

    pub fn report_gap(&mut self, node: &Node, stream: &str, client: &str) {
        let (alarm, text) = (format!("stream_gap/{stream}"), "has missed messages that were gone before it read them");
        let details = json!({"stream": stream, "clientid": client});
        tracing::warn!(stream, clientid = client, "a reader {text}");
        node.alarms().update(&alarm, details, format!("the reader {client} of the stream {stream} {text}"));
        self.gaps.insert(alarm, Instant::now());
    }
}
