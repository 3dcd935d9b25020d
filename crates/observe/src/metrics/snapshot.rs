//! All metrics of this node. The counters of the shards are declared in `model/src/stats.rs` and `shard/traffic.rs`, all other
//! metrics here. `$SYS`, the REST API, Prometheus and `docs/reference/metrics.md` show them.

use std::collections::BTreeMap;

use auth::BackEndMetrics;
use broker::DropReason;
use broker::stats::{Gauges, Stats};
use cluster::Digest;
use node::alarms::problems::{ProblemKind, ROWS};
use node::status::{GroupStatus, ReplicaStatus, Role};
use node::{ClusterMetrics, LaneMetrics, Traffic};
use platform::histogram::{self, Histogram};

use super::metric::{Kind, Metric, Values};

/// The state of the node at one moment, from which the metrics are made.
#[derive(Default)]
pub struct Snapshot {
    pub stats: Stats,
    pub traffic: Traffic,
    pub gauges: Gauges,
    pub(super) back_ends: Vec<BackEndMetrics>,
    pub(super) slow_hashes: u64,
    pub(super) unhashed_refusals: u64,
    pub(crate) cluster: ClusterMetrics,
    pub(super) lanes: LaneMetrics,
    pub(crate) replica: Option<ReplicaStatus>,
    pub(super) problems: Vec<&'static ProblemKind>,
    pub drops: BTreeMap<DropReason, u64>,
    pub latency: Histogram,
    pub(super) disk_syncs: Histogram,
    /// Bytes of records that wait for the disk.
    pub(super) disk_bytes_waiting: u64,
    pub(super) is_disk_failing: bool,
    pub retained: u64,
    pub(super) delayed: u64,
    /// Bytes used by the node, and their limit; 0 without a limit.
    pub memory: (u64, u64),
    /// The CPU usage of the host since the previous snapshot, in percent.
    pub(super) processor_percent: f64,
    /// Threads of the host that run or wait for a processor.
    pub(super) runnable: u64,
    /// Bytes of messages that wait for a thread of the node.
    pub(super) inbox_bytes: u64,
    /// Memory of the host in bytes: the total, and the part in use.
    pub(super) host_memory: (u64, u64),
}

const GROUP_LABELS: [&str; 12] = ["1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12"];

impl Snapshot {
    /// Routes of all running nodes.
    pub fn routes(&self) -> u64 {
        self.cluster.routes + self.gauges.replicated_routes
    }

    /// The number of messages that the replicated sessions have refused, or have dropped while this node was the Raft
    /// leader.
    pub fn dropped_by_raft_log(&self) -> u64 {
        self.stats.durable_refused + self.replica.as_ref().map_or(0, |replica| replica.dropped)
    }

    /// All metrics in the order of the reference page. `peaks` has the highest values so far.
    pub(super) fn metrics(&self, peaks: &mut BTreeMap<&'static str, u64>) -> Vec<Metric> {
        let mut all = Vec::with_capacity(256);
        self.add_stats(peaks, &mut all);
        self.add_counters(&mut all);
        self.add_gauges(&mut all);
        self.add_replica_metrics(&mut all);
        self.add_replica_sizes(&mut all);
        self.add_session_group_metrics(&mut all);
        self.add_problem_metrics(&mut all);
        all
    }

    fn add_problem_metrics(&self, all: &mut Vec<Metric>) {
        let active = ROWS.iter().map(|row| (row.alarm, f64::from(u8::from(self.problems.contains(&row)))));
        let help = "1 while the node has this alarm, which affects clients or data; otherwise 0.";
        all.push(Metric::new("problems", Kind::Gauge, help, Values::Labelled("alarm", active.collect())));
        let count = |reason: DropReason| (reason.short_name(), self.drops.get(&reason).copied().unwrap_or(0) as f64);
        let help = "Messages that were dropped or refused although a subscriber may want them.";
        let values = Values::Labelled("reason", DropReason::with_alarm().map(count).collect());
        all.push(Metric::new("messages.undelivered", Kind::Counter, help, values));
    }

    fn add_stats(&self, peaks: &mut BTreeMap<&'static str, u64>, all: &mut Vec<Metric>) {
        let (gauges, routes) = (&self.gauges, self.routes());
        for (name, value, help) in [
            ("connections", gauges.sessions, "Clients with a session, connected or not."),
            ("live_connections", gauges.connections, "Connected clients."),
            ("channels", gauges.sessions, "The same as sessions."),
            ("sessions", gauges.sessions, "Sessions, connected or not."),
            ("topics", routes, "Routes of all running nodes."),
            ("routes", routes, "The same as topics."),
            ("suboptions", gauges.subscriptions, "The same as subscriptions."),
            ("subscribers", gauges.subscriptions, "The same as subscriptions."),
            ("subscriptions", gauges.subscriptions, "Subscriptions, shared ones included."),
            ("subscriptions.shared", gauges.subscriptions_shared, "Shared subscriptions."),
            ("retained", self.retained, "Retained messages."),
            ("delayed", self.delayed, "Delayed messages that wait."),
        ] {
            let peak = peaks.entry(name).or_default();
            *peak = value.max(*peak);
            all.push(Metric::new(format!("{name}.count"), Kind::Stat, help, Values::One(value as f64)));
            let help = format!("Highest value of {name}.count since the start.");
            all.push(Metric::new(format!("{name}.max"), Kind::Stat, help, Values::One(*peak as f64)));
        }
        for (name, value, help) in [
            ("memory.used", self.memory.0, "Bytes that count towards memory.limit."),
            ("memory.limit", self.memory.1, "Limit by node.max_memory or the container; 0 without one."),
        ] {
            all.push(Metric::new(name, Kind::Stat, help, Values::One(value as f64)));
        }
    }

    fn add_replica_metrics(&self, all: &mut Vec<Metric>) {
        let replica = self.replica.clone().unwrap_or(ReplicaStatus { has_quorum: true, ..ReplicaStatus::default() });
        for (name, kind, value, help) in [
            ("count", Kind::Gauge, replica.sessions, "Sessions on a quorum of disks, in the whole cluster."),
            ("queued", Kind::Gauge, replica.queued, "Messages that wait in them or are not acknowledged."),
            (
                "dropped",
                Kind::Counter,
                replica.dropped,
                "Messages dropped from the full queues of absent clients while this node led.",
            ),
            (
                "no_quorum",
                Kind::Gauge,
                u64::from(!replica.has_quorum),
                "1 while this node cannot write to all of them.",
            ),
            (
                "leader",
                Kind::Gauge,
                u64::from(replica.role == Role::Leader),
                "1 on the leader of their log, or of one of twelve groups.",
            ),
            ("term", Kind::Gauge, replica.term, "Grows with each election of a leader."),
            ("voters", Kind::Gauge, replica.voters.len() as u64, "Nodes whose disks count for the quorum of a group."),
            (
                "copies_missing",
                Kind::Gauge,
                replica.copies_wanted.saturating_sub(replica.copies.len() as u64),
                "Copies that are lacking, as voters are down, behind or stuck, in the worst group.",
            ),
            ("lag", Kind::Gauge, replica.lag, "Entries of the log that this node has yet to apply."),
            (
                "journal_bytes",
                Kind::Gauge,
                replica.journal_bytes,
                "Size of the files of the replica: queued messages, log and checkpoints.",
            ),
        ] {
            all.push(Metric::new(format!("sessions.replicated.{name}"), kind, help, Values::One(value as f64)));
        }
    }

    fn add_replica_sizes(&self, all: &mut Vec<Metric>) {
        let replica = self.replica.clone().unwrap_or_default();
        for (name, value, help) in [
            ("disk_free_bytes", replica.disk_free_bytes.unwrap_or(0), "Free space on the disk of these files."),
            (
                "queued_bytes",
                replica.queued_bytes,
                "Size of the queued messages. A message counts for each queue that has it.",
            ),
            (
                "largest_queue_bytes",
                replica.largest_queues.first().map_or(0, |queue| queue.bytes),
                "Size of the largest queue.",
            ),
            (
                "queues_high",
                replica.queues_high,
                "Queues that have reached 75 % of their limit in bytes, or refuse publishers.",
            ),
            (
                "oldest_message_seconds",
                replica.oldest_queue.as_ref().map_or(0, |queue| queue.age_ms / 1000),
                "Age of the oldest queued message.",
            ),
            (
                "snapshot_bytes",
                replica.snapshot_bytes.unwrap_or(0),
                "Bytes that this node has got of a new copy, while one is under way.",
            ),
            ("snapshot_total_bytes", replica.snapshot_total_bytes.unwrap_or(0), "Size of that copy."),
            (
                "import_left",
                replica.import.map_or(0, |import| import.total.saturating_sub(import.done)),
                "Messages that this node has yet to import after a join or a split.",
            ),
        ] {
            let name = format!("sessions.replicated.{name}");
            all.push(Metric::new(name, Kind::Gauge, help, Values::One(value as f64)));
        }
    }

    fn add_session_group_metrics(&self, all: &mut Vec<Metric>) {
        let groups = self.replica.as_ref().map_or(&[][..], |replica| &replica.groups);
        let count = if groups.is_empty() { usize::from(self.replica.is_some()) } else { groups.len() };
        let help = "Session groups: 12 in a divided cluster, otherwise 1, or 0 without replicated sessions.";
        all.push(Metric::new("sessions.replicated.groups", Kind::Gauge, help, Values::One(count as f64)));
        type Row = (&'static str, fn(&GroupStatus) -> u64, &'static str);
        let rows: [Row; 9] = [
            ("count", |it| it.sessions, "Sessions of one of twelve groups."),
            ("queued_bytes", |it| it.queued_bytes, "Size of its queued messages."),
            ("no_quorum", |it| u64::from(!it.has_quorum), "1 while this node cannot write to the group."),
            (
                "copies_missing",
                |it| it.copies_wanted.saturating_sub(it.copies.len() as u64),
                "Copies that the group lacks.",
            ),
            ("replica", |it| u64::from(it.is_local()), "1 if this node has a replica of the group."),
            ("leader", |it| u64::from(it.role == Role::Leader), "1 on the leader of the group."),
            ("moves", |it| it.moves.len() as u64, "Replicas of the group that move or wait for their move."),
            ("move_bytes", |it| it.moves.iter().map(|one| one.bytes).sum(), "Bytes that these moves have copied."),
            (
                "move_total_bytes",
                |it| it.moves.iter().map(|one| one.total_bytes).sum(),
                "Bytes that the running moves have to copy.",
            ),
        ];
        for (name, value, help) in rows {
            let values =
                GROUP_LABELS.into_iter().zip(groups).map(|(label, group)| (label, value(group) as f64)).collect();
            all.push(Metric::new(
                format!("sessions.group.{name}"),
                Kind::Gauge,
                help,
                Values::Labelled("group", values),
            ));
        }
    }

    fn add_counters(&self, all: &mut Vec<Metric>) {
        let stats = &self.stats;
        let derived = [
            ("client.auth.slow_hashes", "Slow hashes that logins of built-in users have needed.", self.slow_hashes),
            (
                "client.auth.unhashed_refusals",
                "Logins whose refusal was delayed in place of a slow hash, also if the client did not wait.",
                self.unhashed_refusals,
            ),
            ("client.auth.success.anonymous", "The same as client.auth.anonymous.", stats.client_auth_anonymous),
            ("client.authenticate", "Logins that were checked.", stats.client_auth_success + stats.client_auth_failure),
            (
                "client.check_acl",
                "ACL checks, without answers from the cache.",
                (stats.client_acl_allow + stats.client_acl_deny).saturating_sub(stats.client_acl_cache_hit),
            ),
            ("lanes.bytes_received", "Bytes of messages from other nodes.", self.lanes.bytes_received),
            ("lanes.bytes_sent", "Bytes of messages to other nodes.", self.lanes.bytes_sent),
            ("messages.dropped.expired", "The same as delivery.dropped.expired.", stats.delivery_dropped_expired),
        ];
        let mut counters: Vec<_> = stats.named().chain(self.traffic.named()).chain(derived).collect();
        counters.sort_unstable_by_key(|(name, ..)| *name);
        let metric = |(name, help, value): (&'static str, &'static str, u64)| {
            Metric::new(name, Kind::Counter, help, Values::One(value as f64))
        };
        all.extend(counters.into_iter().map(metric));
    }

    fn add_gauges(&self, all: &mut Vec<Metric>) {
        let busy = self.processor_percent;
        for (name, value, help) in [
            ("vm.cpu_use", busy, "Use of the host's processors since the last look, in percent."),
            ("vm.cpu_idle", 100.0 - busy, "The rest of vm.cpu_use to 100 percent."),
            ("vm.run_queue", self.runnable as f64, "Threads of the host that run or wait for a processor."),
            (
                "vm.process_messages_in_queues",
                self.inbox_bytes as f64,
                "Bytes of messages in flight from one thread of the node to another.",
            ),
            ("vm.total_memory", self.host_memory.0 as f64, "Memory of the host in bytes."),
            ("vm.used_memory", self.host_memory.1 as f64, "Memory of the host that is in use, in bytes."),
            ("cluster.nodes_running", self.cluster.nodes_running as f64, "Running members of the cluster."),
            ("cluster.nodes_stopped", self.cluster.nodes_stopped as f64, "Members that do not run."),
            (
                "lanes.lag_seconds",
                self.lanes.lag_ms as f64 / 1_000.0,
                "Longest time for which a message to another node waits for its acknowledgement. Up to 0.02 is normal.",
            ),
            (
                "lanes.bytes_waiting",
                self.lanes.bytes_waiting as f64,
                "Bytes of messages that other nodes have not acknowledged.",
            ),
            ("disk.bytes_waiting", self.disk_bytes_waiting as f64, "Bytes of records that wait for the disk."),
            (
                "disk.failing",
                f64::from(u8::from(self.is_disk_failing)),
                "1 while the disk takes no records, otherwise 0.",
            ),
            (
                "sessions.stored",
                self.gauges.sessions_stored as f64,
                "Sessions of an earlier release that wait to be replicated.",
            ),
            ("sessions.log_bytes", 0.0, "Always 0: sessions have no log of their own."),
            ("alarms.active", self.cluster.alarms as f64, "Active alarms."),
            ("uptime_seconds", self.cluster.uptime.as_secs_f64(), "Time since the start of the process."),
        ] {
            all.push(Metric::new(name, Kind::Gauge, help, Values::One(value)));
        }
        self.add_table_metrics(all);
        self.add_back_end_metrics(all);
        for (name, histogram, help) in [
            (
                "publish.latency_seconds",
                &self.latency,
                "Time from reading a message, from a client or another node, to writing it to a client. Messages that wait for a slow client are not measured longer.",
            ),
            ("disk.sync_seconds", &self.disk_syncs, "Time of a sync of the disk."),
        ] {
            let (counts, sum) = (histogram.counts.to_vec(), histogram.sum);
            let values = Values::Histogram { bounds: &histogram::BOUNDS, counts, sum };
            all.push(Metric::new(name, Kind::Histogram, help, values));
        }
    }

    /// Adds the metrics of the authentication and ACL back ends.
    fn add_back_end_metrics(&self, all: &mut Vec<Metric>) {
        type BackEndValueFn = fn(&BackEndMetrics) -> f64;
        let rows: [(&str, Kind, &str, BackEndValueFn); 5] = [
            ("back_end.questions", Kind::Counter, "Authentication and ACL requests.", |of| of.requests as f64),
            ("back_end.errors", Kind::Counter, "Requests without an answer.", |of| of.errors as f64),
            ("back_end.answer_seconds", Kind::Counter, "Time that the answers have taken together.", |of| {
                of.microseconds as f64 / 1e6
            }),
            ("back_end.under_way", Kind::Gauge, "Requests in flight.", |of| of.in_flight as f64),
            ("back_end.down", Kind::Gauge, "1 while it does not answer, otherwise 0.", |of| {
                f64::from(u8::from(of.down.is_some()))
            }),
        ];
        for (name, kind, help, number) in rows {
            let values = self.back_ends.iter().map(|of| (of.name, number(of))).collect();
            all.push(Metric::new(name, kind, help, Values::Labelled("back_end", values)));
        }
    }

    fn add_table_metrics(&self, all: &mut Vec<Metric>) {
        let by_table = |number: fn(&Digest) -> u64| {
            let ClusterMetrics { retained, access, members, .. } = &self.cluster;
            let tables = [("retained", retained), ("access", access), ("members", members)];
            Values::Labelled("table", tables.map(|(table, digest)| (table, number(digest) as f64)).into())
        };
        let help = "Entries of the tables that all nodes replicate, deleted ones included for a while.";
        all.push(Metric::new("table.entries", Kind::Gauge, help, by_table(|digest| digest.count)));
        let help = "A number that is the same on all nodes if their tables are the same.";
        // A Prometheus value is a float with 53 bits of precision, so the digest is shortened to fit.
        all.push(Metric::new("table.digest", Kind::Gauge, help, by_table(|digest| digest.sum >> 11)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTRODUCTION: &str = "\
# Metrics

Generated from `crates/model/src/stats.rs`, `crates/node/src/shard/traffic.rs` and `crates/observe/src/metrics/snapshot.rs`.
`make docs` updates this page.

All values are those of one node, since its start. A metric has the same value everywhere:

| type | Prometheus | REST API | `$SYS/brokers/NODE/…` |
|---|---|---|---|
| counter | `emqx_messages_received` | `messages.received` in `/api/v4/metrics` | `metrics/messages/received` |
| stat (a gauge) | `emqx_sessions_count` | `sessions.count` in `/api/v4/stats` | `stats/sessions.count` |
| gauge, histogram | `emqx_vm_cpu_use` | – | – |

[Monitoring](../guide/monitoring.md) says how Prometheus reads them. Rules and buffers have [further metrics](rule-actions.md#metrics),
and so have [an evacuation](../guide/draining.md#progress), [streams](../guide/streams.md) and [declared queues](../guide/work-queues.md).

| name | Prometheus | type | meaning |
|---|---|---|---|
";

    #[test]
    fn the_reference_page_lists_all_metrics() {
        let mut page = INTRODUCTION.to_owned();
        for metric in Snapshot::default().metrics(&mut BTreeMap::new()) {
            let kind = if metric.kind == Kind::Stat { "stat" } else { metric.prometheus_type() };
            let label = match &metric.values {
                Values::Labelled(label, values) => {
                    let words: Vec<_> = values.iter().map(|(word, _)| format!("`{word}`")).collect();
                    let words = if words.is_empty() { String::new() } else { format!(": {}", words.join(", ")) };
                    format!(" By `{label}`{words}.")
                }
                _ => String::new(),
            };
            let (name, full) = (&metric.name, metric.prometheus_name());
            page.push_str(&format!("| `{name}` | `{full}` | {kind} | {}{label} |\n", metric.help));
        }
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path, &page).expect("the page can be written");
        }
        let written = std::fs::read_to_string(path).unwrap_or_default();
        assert!(written == page, "{path} is stale: run the test with UPDATE=1");
    }

    /// Names and types of 4.4.19, without those of the Erlang library.
    const OF_4_4: &str = include_str!("metrics-of-4.4.txt");

    #[test]
    fn prometheus_finds_every_metric_of_4_4_under_its_name_and_type_and_each_only_once() {
        let all = Snapshot::default().metrics(&mut BTreeMap::new());
        let mut names: Vec<_> =
            all.iter().map(|metric| format!("{} {}", metric.prometheus_name(), metric.prometheus_type())).collect();
        for line in OF_4_4.lines() {
            assert!(names.iter().any(|name| name == line), "{line} is missing");
        }
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn the_highest_value_stays_when_a_gauge_falls() {
        let mut peaks = BTreeMap::new();
        let mut snapshot = Snapshot { retained: 5, ..Snapshot::default() };
        snapshot.metrics(&mut peaks);
        snapshot.retained = 2;
        let all = snapshot.metrics(&mut peaks);
        let value = |name: &str| all.iter().find(|metric| metric.name == name).map(|metric| metric.values.clone());
        assert_eq!(value("retained.count"), Some(Values::One(2.0)));
        assert_eq!(value("retained.max"), Some(Values::One(5.0)));
    }
}
