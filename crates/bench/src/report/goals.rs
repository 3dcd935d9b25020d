//! The project's goals for speed and size, beside the measured figures.

use super::markup;
use crate::results::{Results, SPEED};
use crate::scenarios::{Scenario, named};
use crate::series::Series;
use Bound::{AtLeast, AtMost};
use Figure::{Cost, Lead, Own, Share, TwoCores};

enum Figure {
    /// A metric, relative to the best of these peers.
    Lead(&'static str, &'static [&'static str]),
    /// A metric itself.
    Own(&'static str),
    /// The speed relative to the baseline.
    Share,
    /// The CPU time relative to the baseline.
    Cost,
    /// Twice the share. The load generator needs a part of the second core, so the rate itself cannot be measured.
    TwoCores,
}

enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

const BOTH: &[&str] = &["Mosquitto", "FlashMQ"];
const MOSQUITTO: &[&str] = &["Mosquitto"];
const FLASHMQ: &[&str] = &["FlashMQ"];

const GOALS: &[(&str, Figure, Bound)] = &[
    ("pairs-256k", Lead(SPEED, BOTH), AtLeast(1.2)),
    ("pairs-4k", Lead(SPEED, BOTH), AtLeast(1.4)),
    ("fan-64k", Lead(SPEED, BOTH), AtLeast(1.9)),
    ("across-256k", Cost, AtMost(2.0)),
    ("across-4k", Cost, AtMost(2.0)),
    ("across-64k", Cost, AtMost(2.0)),
    ("quorum-256k", Own("disk_share"), AtLeast(0.7)),
    ("quorum-4k", Own("disk_share"), AtLeast(0.7)),
    ("quorum-64k", Own("disk_share"), AtLeast(0.7)),
    ("beside-256k", Own("p99_growth"), AtMost(2.0)),
    ("beside-full", Own("p99_growth"), AtMost(2.0)),
    ("devices-tls-q1", Lead(SPEED, BOTH), AtLeast(1.4)),
    ("devices-ws-q0", Lead(SPEED, FLASHMQ), AtLeast(1.5)),
    ("devices-ws-q1", Lead(SPEED, FLASHMQ), AtLeast(1.5)),
    ("retained", Lead("stored_per_cpu_second", FLASHMQ), AtLeast(1.0)),
    ("fan-out-acl", Share, AtLeast(0.5)),
    ("fan-out-acl", Lead(SPEED, MOSQUITTO), AtLeast(1.0)),
    ("fan-out-q1-acl", Share, AtLeast(0.5)),
    ("fan-out-q1-acl", Lead(SPEED, MOSQUITTO), AtLeast(1.0)),
    ("local-q1", Share, AtLeast(0.95)),
    ("two-q1", TwoCores, AtLeast(1.8)),
    ("idle", Own("bytes_per_connection"), AtMost(700.0)),
    ("retained", Own("bytes_per_message"), AtMost(350.0)),
    ("return-clients", Own("after"), AtMost(1.2)),
    ("return-subscriptions", Own("after"), AtMost(1.2)),
];

/// Returns the table of the goals whose loads have run.
pub(crate) fn section(results: &Results) -> String {
    let row = |(name, figure, bound): &(&str, Figure, Bound)| {
        let load = named(name).ok()?;
        let (words, series) = figure.measured(results, load)?;
        let (goal, is_met) = match *bound {
            AtLeast(limit) => (format!("≥ {limit}"), series.median()? >= limit),
            AtMost(limit) => (format!("≤ {limit}"), series.median()? <= limit),
        };
        let verdict = if is_met { "yes" } else { "**no**" };
        Some(vec![load.about.to_owned(), words, series.with_spread(), goal, verdict.to_owned()])
    };
    markup::section("Goals", "load | figure | result | goal | met", GOALS.iter().filter_map(row))
}

impl Figure {
    /// Returns a description and the values.
    fn measured(&self, results: &Results, load: &Scenario) -> Option<(String, Series)> {
        let metric = |name| load.metrics.iter().find(|metric| metric.metric == name);
        let share = results.share(load);
        Some(match *self {
            Lead(name, peers) => {
                let metric = metric(name)?;
                let lead = |peer| results.lead(load.name, peer, metric);
                let medians = results
                    .peers()
                    .filter(|peer| peers.contains(peer))
                    .filter_map(|peer| Some((peer, lead(peer).median()?)));
                let (best, _) = medians.min_by(|a, b| a.1.total_cmp(&b.1))?;
                (format!("{}, × {best}", metric.words), lead(best))
            }
            Own(name) => (metric(name)?.words.to_owned(), results.own(load.name, name)),
            Share => ("speed, × a single node".to_owned(), share),
            Cost => ("CPU time, × one node".to_owned(), share.map(f64::recip)),
            TwoCores => ("speed, × one core (twice the efficiency)".to_owned(), share.map(|share| 2.0 * share)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::speeds;

    #[test]
    fn the_better_peer_decides_and_the_relay_is_no_peer() {
        let table = section(&speeds(&[
            ("pairs-256k", "Relay", &[20.0; 3]),
            ("pairs-256k", "FlashMQ", &[5.0; 3]),
            ("pairs-256k", "Mosquitto", &[10.0; 3]),
            ("pairs-256k", "ours", &[11.0; 3]),
            ("across-256k", "ours", &[10.0]),
        ]));
        assert!(table.contains("× Mosquitto | 1.10 (0 %, n=3) | ≥ 1.2 | **no** |"), "{table}");
        assert!(table.ends_with("× one node | 1.10 † (n=1) | ≤ 2 | yes |\n"), "{table}");
    }

    #[test]
    fn each_goal_names_a_figure_of_a_load() {
        for (name, figure, _) in GOALS {
            let load = named(name).unwrap();
            match figure {
                Lead(metric, _) | Own(metric) => {
                    assert!(load.metrics.iter().any(|m| m.metric == *metric), "{name}")
                }
                Share | Cost | TwoCores => assert!(load.baseline.is_some(), "{name}"),
            }
        }
    }
}
