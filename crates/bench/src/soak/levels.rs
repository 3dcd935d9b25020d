//! Judges whether latency, memory and disk level off in the samples of the quiet phase.

use super::run::NODES;
use super::samples::{Column, LATENCIES, NodeSample, OF_NODE, Sample};
use crate::series::median;

/// Megabytes of a file of the journal.
const SEGMENT: f64 = 8.4;
const STEADY: [Column<NodeSample>; 3] = [
    ("memory", |it| it.anonymous),
    ("checkpoint", |it| it.checkpoint),
    ("data beside the replica", |it| it.disk() - it.replica),
];

/// Returns the values that grow from the second third to the last one. The first third is left to the effects of the events.
/// `stream` is the room of the stream on a disk, in megabytes.
pub(super) fn growths(quiet: &[Sample], stream: f64) -> Vec<String> {
    let third = quiet.len() / 3;
    let medians = |value: &dyn Fn(&Sample) -> f64| {
        [&quiet[third..2 * third], &quiet[2 * third..]].map(|part| median(part.iter().map(value)))
    };
    let mut found = Vec::new();
    let mut compare = |what: String, [earlier, later]: [f64; 2], factor: f64, noise: f64| {
        found.extend(
            (later > earlier * factor + noise).then(|| format!("{what} grows from {earlier:.0} to {later:.0}")),
        );
    };
    for (name, value) in LATENCIES {
        compare(format!("{name} (ms)"), medians(&value), 1.5, 100.0);
    }
    for node in 0..NODES {
        for (name, value) in STEADY {
            compare(format!("node {}: {name} (MB)", node + 1), medians(&|it| value(&it.nodes[node])), 1.1, 4.0);
        }
        // The journal is a sawtooth, so only the same points of its cycles can be compared.
        if let [first, .., last] = troughs(quiet, node)[..] {
            let what = format!("node {}: the replica after a checkpoint (MB)", node + 1);
            compare(what, [first, last], 1.1, 6.0 * SEGMENT + stream);
        }
    }
    found
}

/// The sizes of a replica at the end of each fall.
fn troughs(quiet: &[Sample], node: usize) -> Vec<f64> {
    let sizes = Vec::from_iter(quiet.iter().map(|sample| sample.nodes[node].replica));
    sizes.windows(3).filter(|it| it[1] < 0.8 * it[0] && it[1] <= it[2]).map(|it| it[1]).collect()
}

/// Returns the replicas that are larger in the last third than their checkpoints allow.
pub(super) fn excesses(quiet: &[Sample], stream: f64) -> Vec<String> {
    let excess = |node: usize| {
        let size = peak(quiet[quiet.len() * 2 / 3..].iter().map(|it| it.nodes[node].replica));
        let checkpoint = peak(quiet.iter().map(|it| it.nodes[node].checkpoint));
        // The node estimates the size of its checkpoint, so the log may be half as long again. The rest is spare and open files.
        let log = (24.0 * checkpoint).clamp(4.0 * SEGMENT, 64.0 * SEGMENT).max(3.0 * checkpoint);
        let limit = log + 4.0 * checkpoint + 7.0 * SEGMENT + stream;
        (size > limit).then(|| format!("node {}: the replica has {size:.0} MB instead of at most {limit:.0}", node + 1))
    };
    (0..NODES).filter_map(excess).collect()
}

fn peak(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(0.0, f64::max)
}

/// The figures for sizing.
pub(super) fn table(quiet: &[Sample]) -> String {
    let latencies = LATENCIES.map(|(name, value)| format!("{name} {:.1} ms", median(quiet.iter().map(value))));
    let mut text = format!(
        "quiet phase: {:.0} readings a second, {}; the load takes {:.2} cores\nmedian/peak, sizes in MB\nnode{} cycles",
        median(quiet.iter().map(|it| it.rate)),
        latencies.join(", "),
        median(quiet.iter().map(|it| it.load_cores)),
        OF_NODE.map(|(name, _)| format!("{name:>12}")).concat(),
    );
    for node in 0..NODES {
        let cells = OF_NODE.map(|(_, value)| {
            let values = || quiet.iter().map(|it| value(&it.nodes[node]));
            let cell = format!("{:.0}/{:.0}", median(values()), peak(values()));
            format!("{cell:>12}")
        });
        text += &format!("\n{:4}{}{:7}", node + 1, cells.concat(), troughs(quiet, node).len());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges 300 samples with a sawtooth of the journal. `change` gets each with its number.
    fn faults(change: fn(&mut Sample, f64)) -> String {
        let quiet = Vec::from_iter((0..300).map(f64::from).map(|n| {
            let replica = 90.0 + n % 80.0 * 4.0;
            let node = NodeSample { anonymous: 200.0, replica, checkpoint: 20.0, store: 30.0, ..NodeSample::default() };
            let mut sample = Sample { to_worker: [5.0, 50.0], nodes: [node; NODES], ..Sample::default() };
            change(&mut sample, n);
            sample
        }));
        [growths(&quiet, 0.0), excesses(&quiet, 0.0)].concat().join("\n")
    }

    #[test]
    fn a_sawtooth_a_warm_up_and_a_spike_are_level() {
        assert_eq!(faults(|it, n| it.nodes[0].anonymous += n.min(100.0)), "");
        assert_eq!(faults(|it, n| it.to_worker[1] += if n > 290.0 { 5_000.0 } else { 0.0 }), "");
    }

    #[test]
    fn each_kind_of_growth_is_found() {
        assert_eq!(faults(|it, n| it.to_worker[1] += 10.0 * n), "worker p99 (ms) grows from 1545 to 2545");
        assert_eq!(faults(|it, n| it.nodes[6].anonymous += n / 2.0), "node 7: memory (MB) grows from 275 to 325");
        assert!(faults(|it, n| it.nodes[0].retained += n / 5.0).starts_with("node 1: data beside the replica"));
        assert!(faults(|it, n| it.nodes[0].checkpoint += n / 5.0).starts_with("node 1: checkpoint"));
        assert!(faults(|it, n| it.nodes[1].replica += n / 2.0).starts_with("node 2: the replica after a checkpoint"));
        assert!(faults(|it, n| it.nodes[2].replica = 4.0 * n).starts_with("node 3: the replica has 1196 MB"));
    }
}
