//! The metrics and alarms of streams and queues. A node reports the session groups that it leads, so the sum over all nodes is right.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker::replica::SessionGroup;
use broker::streams::declaration::{Kind as Declared, Terms};
use broker::streams::log::Status;
use mqtt::tenant;
use node::{AlarmKind, AlarmName, Node};
use observe::metrics::{Kind, Metric, Values};
use platform::Clock;
use serde_json::json;

/// The alarm of a gap ends this long after the last one.
const GAP_ALARM: Duration = Duration::from_secs(600);
/// The same for a cut. A slow stream drops a block only once an hour.
const CUT_ALARM: Duration = Duration::from_secs(2 * 3_600);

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
    /// The ends of the alarms about gaps and cuts, by their names.
    ends: BTreeMap<AlarmName, Instant>,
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
        let before = self.led.insert(group, all.to_vec()).unwrap_or_default();
        let is_stream = |it: &&Status| it.declaration.kind() == Declared::Stream;
        let streams = BTreeMap::from_iter(all.iter().filter(is_stream).map(|it| (&it.declaration.name, it)));
        for old in before.iter().filter(is_stream) {
            self.report_cut(node, old, streams.get(&old.declaration.name).copied());
        }
        self.ends.extract_if(.., |_, at| *at <= Instant::now()).for_each(|(name, _)| node.alarms().deactivate(name));
        if before.is_empty() && all.is_empty() {
            return;
        }
        let mut letters = self.totals(Declared::Queue, |it| it.head.count, u64::saturating_add);
        letters.retain(|_, count| *count > 0);
        let alarm = |name: &str| AlarmKind::QueueDeadLetters.of(name);
        self.letters
            .keys()
            .filter(|name| !letters.contains_key(*name))
            .for_each(|it| node.alarms().deactivate(alarm(it)));
        for (name, count) in letters.iter().filter(|(name, count)| self.letters.get(*name) != Some(count)) {
            let text = format!(
                "the queue {name} has dead letters: {count}. `flockmq queues dead-letters '{name}'` lists them"
            );
            node.alarms().update(alarm(name), json!({"queue": name, "dead_letters": count}), text);
        }
        self.letters = letters;
    }

    pub fn report_gap(&mut self, node: &Node, stream: &str, client: &str) {
        let (alarm, text) = (AlarmKind::StreamGap.of(stream), "has missed messages that were gone before it read them");
        let details = json!({"stream": stream, "clientid": client});
        tracing::warn!(stream, clientid = client, "a reader {text}");
        node.alarms().update(&alarm, details, format!("the reader {client} of the stream {stream} {text}"));
        self.ends.insert(alarm, Instant::now() + GAP_ALARM);
    }

    /// Raises an alarm if a stream has just dropped messages that were not too old. New limits end it.
    fn report_cut(&mut self, node: &Node, old: &Status, new: Option<&Status>) {
        let name = &old.declaration.name;
        let alarm = AlarmKind::StreamCut.of(name);
        if new.is_none_or(|new| new.declaration != old.declaration) {
            self.ends.entry(alarm.clone()).and_modify(|at| *at = Instant::now());
        }
        let Some(Status { declaration, extent, .. }) = new else { return };
        // A position in the future is no time.
        let (now, dropped_until) = (Clock::epoch().0 * 1_000, Some(extent.trimmed_until));
        let kept_secs =
            now.saturating_sub(dropped_until.filter(|at| *at <= now).or(old.first_block).unwrap_or(0)) / 1_000_000;
        // The leader's clock has dated the trimming too. A second covers the rounding.
        if let Terms::Stream(terms) = declaration.terms
            && declaration.created_at == old.declaration.created_at
            && extent.trimmed_until > old.extent.trimmed_until
            && kept_secs + 1 < terms.max_age_secs.into()
        {
            let text = format!(
                "the stream {name} is full, and drops messages before their max_age. `flockmq streams update '{name}' --max-bytes SIZE` gives it more room"
            );
            let details = json!({"stream": name, "kept_secs": kept_secs, "max_age_secs": terms.max_age_secs});
            node.alarms().update(&alarm, details, text);
            self.ends.insert(alarm, Instant::now() + CUT_ALARM);
        }
    }
}
