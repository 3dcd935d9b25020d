//! The project's goals for speed and size, beside the measured figures.

use super::markup;
use crate::load::Load;
use crate::results::{Results, SPEED};
use crate::series::Series;
use crate::tables::named;
use Bound::{AtLeast, AtMost};
use Figure::{Cost, Floor, Lead, Own, Share, TwoCores};

enum Figure {
    /// A metric, relative to the best of these peers.
    Lead(&'static str, &'static [&'static str]),
    /// A metric itself.
    Own(&'static str),
    /// A metric, relative to that of the baseline.
    Share(&'static str),
    /// A latency, relative to Mosquitto's median for clean subscribers plus that of one `fdatasync`.
    Floor(&'static str),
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
const NATS: &[&str] = &["NATS"];
const EARLIER: &[&str] = &["Earlier"];

const GOALS: &[(&str, Figure, Bound)] = &[
    ("backup-single", Own("cpu_growth"), AtMost(1.15)),
    ("backup-stream", Own("cpu_growth"), AtMost(1.15)),
    ("backup-create", Own("p99_growth"), AtMost(2.0)),
    ("backup-restore", Own("seconds"), AtMost(60.0)),
    ("requests-full", Own("per_s"), AtLeast(5_000.0)),
    ("requests-paced", Own("p99_ms"), AtMost(10.0)),
    ("record-cpu", Own("cpu_growth"), AtMost(1.15)),
    ("record-fleet", Own("record_bytes"), AtMost(250.0)),
    ("record-fleet", Own("list_s"), AtMost(1.0)),
    ("rule-replay", Own("per_cpu_s"), AtLeast(100_000.0)),
    ("million-devices", Own("data_mb"), AtMost(600.0)),
    ("million-devices", Own("clients_ms"), AtMost(3.0)),
    ("million-devices", Own("subscriptions_ms"), AtMost(3.0)),
    ("million-devices", Own("users_ms"), AtMost(3.0)),
    ("million-devices", Own("of_user_ms"), AtMost(3.0)),
    ("million-devices", Own("users_s"), AtMost(3.0)),
    ("million-devices", Own("clients_s"), AtMost(3.0)),
    ("million-devices", Own("subscriptions_s"), AtMost(3.0)),
    ("million-devices", Own("restart_s"), AtMost(4.0)),
    ("million-devices", Own("puback_ms"), AtMost(50.0)),
    ("million-devices", Own("routes_ms"), AtMost(3.0)),
    ("million-devices", Own("export_ms"), AtMost(100.0)),
    ("million-devices", Own("backup_ms"), AtMost(100.0)),
    ("million-devices", Own("join_ms"), AtMost(100.0)),
    ("list-growth", Own("clients"), AtMost(3.0)),
    ("list-growth", Own("subscriptions"), AtMost(3.0)),
    ("list-growth", Own("routes"), AtMost(3.0)),
    ("list-growth", Own("users"), AtMost(3.0)),
    ("list-growth", Own("retained"), AtMost(3.0)),
    ("publish-ways", Own("delayed_growth"), AtMost(1.0)),
    ("publish-ways", Own("rest_us"), AtMost(35.0)),
    ("devices-q0", Lead("p50_us", BOTH), AtLeast(1.0)),
    ("devices-q1", Lead("p50_us", BOTH), AtLeast(1.0)),
    ("devices-q0", Lead(SPEED, FLASHMQ), AtLeast(1.3)),
    ("devices-q1", Lead(SPEED, FLASHMQ), AtLeast(1.3)),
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
    ("fan-out-acl", Share(SPEED), AtLeast(0.5)),
    ("fan-out-acl", Lead(SPEED, MOSQUITTO), AtLeast(1.0)),
    ("fan-out-q1-acl", Share(SPEED), AtLeast(0.5)),
    ("fan-out-q1-acl", Lead(SPEED, MOSQUITTO), AtLeast(1.0)),
    ("local-q1", Share(SPEED), AtLeast(0.95)),
    ("two-q1", TwoCores, AtLeast(1.8)),
    ("idle", Own("bytes_per_connection"), AtMost(700.0)),
    ("retained", Own("bytes_per_message"), AtMost(350.0)),
    ("return-clients", Own("after"), AtMost(1.2)),
    ("return-subscriptions", Own("after"), AtMost(1.2)),
    ("pairs-q1", Lead(SPEED, EARLIER), AtLeast(1.0)),
    ("pairs-q0", Lead(SPEED, EARLIER), AtLeast(1.0)),
    ("fan-in", Lead(SPEED, EARLIER), AtLeast(1.0)),
    ("shared", Lead(SPEED, EARLIER), AtLeast(1.0)),
    ("fan-64k", Lead(SPEED, EARLIER), AtLeast(1.0)),
    ("login-restart", Lead("cpu_us", MOSQUITTO), AtLeast(1.0)),
    ("login-failover", Lead("cpu_us", MOSQUITTO), AtLeast(1.0)),
    ("fleet-memory", Lead("device", MOSQUITTO), AtLeast(1.67)),
    ("fleet-start", Own("seconds"), AtMost(10.0)),
    ("single-clean", Lead("cpu_us_per_message", MOSQUITTO), AtLeast(1.25)),
    ("single-clean", Lead("p50_us", MOSQUITTO), AtLeast(0.83)),
    ("single-persistent", Floor("p50_us"), AtMost(2.0)),
    ("single-persistent", Floor("p99_us"), AtMost(6.0)),
    ("single-persistent", Share("cpu_us_per_message"), AtMost(1.6)),
    ("drain", Lead("drained_per_cpu_second", FLASHMQ), AtLeast(1.5)),
    ("stream-replicated", Share("cpu_us_per_message"), AtMost(3.0)),
    ("groups-twelve", Share("p99_us"), AtMost(2.0)),
    ("footprint", Own("resident_mib"), AtMost(24.0)),
    ("footprint", Own("cpu_percent"), AtMost(0.3)),
    ("footprint", Own("program_mb"), AtMost(60.0)),
    ("million-restart", Own("memory_after"), AtMost(600.0)),
    ("million-broadcast", Own("pause_ms"), AtMost(50.0)),
    ("rule-false", Share(SPEED), AtLeast(0.9)),
    ("rule-republish", Share(SPEED), AtLeast(0.7)),
    ("rule-web", Share(SPEED), AtLeast(0.35)),
    ("sink-at-least-once", Cost, AtMost(1.3)),
    ("tenant-single", Share(SPEED), AtLeast(0.9)),
    ("tenant-bursts", Share(SPEED), AtLeast(0.9)),
    ("tenant-neighbour", Own("p99_growth"), AtMost(2.0)),
    ("tenants-10000", Own("kilobytes"), AtMost(4.0)),
    ("queue-save", Own("p99_growth"), AtMost(2.0)),
    ("queue-save", Own("more_mb"), AtMost(32.0)),
    ("stream-history", Lead("appends", NATS), AtLeast(2.0)),
    ("stream-history", Lead("replayed", NATS), AtLeast(2.0)),
    ("stream-history", Lead("bytes", NATS), AtLeast(3.0)),
    ("stream-history", Own("search"), AtMost(0.3)),
    ("stream-replay", Own("p99_growth"), AtMost(2.0)),
    ("upgrade-quorum", Own("reconnects_max"), AtMost(2.0)),
    ("upgrade-memory", Own("reconnects_max"), AtMost(2.0)),
    ("hand-over", Own("seconds"), AtMost(10.0)),
    ("latency-quorum", Own("reload"), AtMost(2.0)),
    ("latency-quorum", Own("drain"), AtMost(2.0)),
    ("latency-memory", Own("reload"), AtMost(2.0)),
    ("latency-memory", Own("drain"), AtMost(2.0)),
    ("setting", Own("longest_s"), AtMost(1.0)),
    ("setting", Own("disconnects"), AtMost(0.0)),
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
        Some(vec![format!("`{name}`"), words, series.with_spread(), goal, verdict.to_owned()])
    };
    markup::section("Goals", "load | figure | result | goal | met", GOALS.iter().filter_map(row))
}

impl Figure {
    /// Returns a description and the values.
    fn measured(&self, results: &Results, load: &Load) -> Option<(String, Series)> {
        let metric = |name| load.metrics.iter().find(|metric| metric.metric == name);
        let share = results.share(load, SPEED);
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
            Share(name) => (format!("{}, ÷ `{}`", metric(name)?.words, load.baseline?), results.share(load, name)),
            Floor(name) => {
                let floor = results
                    .series("single-clean", "Mosquitto", "p50_us")
                    .plus(&results.own("single-sync", "sync_p50_us"));
                (format!("{}, ÷ the floor", metric(name)?.words), results.own(load.name, name).over(&floor))
            }
            Cost => (format!("CPU time, ÷ `{}`", load.baseline?), share.map(f64::recip)),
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
        assert!(table.ends_with("÷ `pairs-256k` | 1.10 † (n=1) | ≤ 2 | yes |\n"), "{table}");
    }

    #[test]
    fn each_goal_names_a_figure_of_a_load() {
        for (name, figure, _) in GOALS {
            let load = named(name).unwrap();
            if let Lead(metric, _) | Own(metric) | Share(metric) | Floor(metric) = figure {
                assert!(load.metrics.iter().any(|m| m.metric == *metric), "{name}");
            }
            assert!(load.baseline.is_some() || matches!(figure, Lead(..) | Own(_)), "{name}");
        }
    }

    #[test]
    fn both_latency_goals_refer_to_the_median_floor_which_needs_mosquitto() {
        let mut results = Results::default();
        results.add_broker("ours", "1");
        results.add("single-persistent", "ours", "p50_us", 600.0);
        results.add("single-persistent", "ours", "p99_us", 6000.0);
        results.add("single-sync", "ours", "sync_p50_us", 100.0);
        assert_eq!(section(&results), "");
        results.add("single-clean", "Mosquitto", "p50_us", 200.0);
        let table = section(&results);
        assert!(table.contains("median, µs, ÷ the floor | 2.00 † (n=1) | ≤ 2 | yes |"), "{table}");
        assert!(table.contains("p99, µs, ÷ the floor | 20.0 † (n=1) | ≤ 6 | **no** |"), "{table}");
    }
}
