//! The samples of a run, as a table and as plots.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use super::run::NODES;
use crate::Fallible;
use crate::report::timeline::{Mark, Scale, draw};

#[derive(Clone, Default)]
pub(super) struct Timeline {
    pub samples: Vec<Sample>,
    events: Vec<Mark>,
    /// The seconds of the quiet phase.
    pub quiet: Range<f64>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Sample {
    /// Seconds since the start.
    pub at: f64,
    /// Acknowledged readings a second.
    pub rate: f64,
    /// The median and the 99th percentile, in milliseconds.
    pub to_puback: [f64; 2],
    pub to_worker: [f64; 2],
    pub load_cores: f64,
    pub nodes: [NodeSample; NODES],
}

/// Sizes are megabytes.
#[derive(Clone, Copy, Default)]
pub(super) struct NodeSample {
    pub devices: f64,
    pub cores: f64,
    pub resident: f64,
    /// The resident memory without mapped files.
    pub anonymous: f64,
    /// The parts of `data/`.
    pub replica: f64,
    pub store: f64,
    pub retained: f64,
    pub other: f64,
    /// One copy, which is a part of `replica`.
    pub checkpoint: f64,
}

pub(super) type Column<T> = (&'static str, fn(&T) -> f64);

pub(super) const LATENCIES: [Column<Sample>; 4] = [
    ("PUBACK p50", |it| it.to_puback[0]),
    ("PUBACK p99", |it| it.to_puback[1]),
    ("worker p50", |it| it.to_worker[0]),
    ("worker p99", |it| it.to_worker[1]),
];
const LOAD: [Column<Sample>; 3] =
    [("seconds", |it| it.at), ("readings a second", |it| it.rate), ("cores of the load", |it| it.load_cores)];
pub(super) const OF_NODE: [Column<NodeSample>; 10] = [
    ("devices", |it| it.devices),
    ("CPU %", |it| it.cores * 100.0),
    ("resident", |it| it.resident),
    ("anonymous", |it| it.anonymous),
    ("disk", NodeSample::disk),
    ("replica", |it| it.replica),
    ("checkpoint", |it| it.checkpoint),
    ("store", |it| it.store),
    ("retained", |it| it.retained),
    ("other", |it| it.other),
];

impl NodeSample {
    pub fn disk(&self) -> f64 {
        self.replica + self.store + self.retained + self.other
    }
}

impl Sample {
    pub fn line(&self) -> String {
        let each = |value: fn(&NodeSample) -> f64| self.nodes.map(|node| format!("{:.0}", value(&node))).join(" ");
        let Sample { rate, to_worker: [p50, p99], .. } = self;
        format!(
            "{} online, {rate:.0}/s, to a worker {p50:.0} ms (p99 {p99:.0}); CPU % {}, load {:.0}; memory MB {}; disk MB {}",
            self.nodes.iter().map(|node| node.devices).sum::<f64>(),
            each(|it| it.cores * 100.0),
            self.load_cores * 100.0,
            each(|it| it.resident),
            each(NodeSample::disk),
        )
    }
}

impl Timeline {
    pub fn begin_event(&mut self, name: &'static str, now: Duration) {
        self.events.push(Mark { name, seconds: now.as_secs_f64()..f64::INFINITY });
    }

    pub fn end_event(&mut self, now: Duration) {
        if let Some(event) = self.events.last_mut() {
            event.seconds.end = now.as_secs_f64();
        }
    }

    pub fn quiet_samples(&self) -> &[Sample] {
        let index = |at| self.samples.partition_point(|sample| sample.at < at);
        &self.samples[index(self.quiet.start)..index(self.quiet.end)]
    }

    pub fn write(&self, dir: &Path) -> Fallible<()> {
        fs::write(dir.join("samples.tsv"), self.table())?;
        let points = |value: &dyn Fn(&Sample) -> f64| Vec::from_iter(self.samples.iter().map(|it| (it.at, value(it))));
        let of_nodes = |value: fn(&NodeSample) -> f64| {
            Vec::from_iter((0..NODES).map(|node| (format!("node {}", node + 1), points(&|it| value(&it.nodes[node])))))
        };
        let latencies = LATENCIES.map(|(name, value)| (name.to_owned(), points(&value))).to_vec();
        for (file, title, scale, curves) in [
            ("latency.svg", "Latency of a reading, ms", Scale::Logarithmic, latencies),
            ("memory.svg", "Resident memory, MB", Scale::Linear, of_nodes(|it| it.resident)),
            ("disk.svg", "Size of data/, MB", Scale::Linear, of_nodes(NodeSample::disk)),
            ("cpu.svg", "CPU, % of a core", Scale::Linear, of_nodes(|it| it.cores * 100.0)),
            ("devices.svg", "Connected devices", Scale::Linear, of_nodes(|it| it.devices)),
        ] {
            fs::write(dir.join(file), draw(title, scale, &curves, &self.events))?;
        }
        Ok(())
    }

    fn table(&self) -> String {
        let common = || LOAD.into_iter().chain(LATENCIES);
        let of_nodes = (1..=NODES).flat_map(|node| OF_NODE.map(|(name, _)| format!("{name} {node}")));
        let heads = Vec::from_iter(common().map(|(name, _)| name.to_owned()).chain(of_nodes));
        let mut table = heads.join("\t") + "\tevent\n";
        for sample in &self.samples {
            let of_nodes = sample.nodes.iter().flat_map(|node| OF_NODE.map(|(_, value)| value(node)));
            table.extend(common().map(|(_, value)| value(sample)).chain(of_nodes).map(|it| format!("{it:.2}\t")));
            let event = self.events.iter().find(|event| event.seconds.contains(&sample.at));
            table.extend([event.map_or("", |event| event.name), "\n"]);
        }
        table
    }
}
