//! Adds up the metrics of the nodes, and formats the payloads of the topics below `$SYS/broker/`.

use std::collections::BTreeMap;
use std::time::Duration;

use platform::product::{PRODUCT, VERSION};
use serde::{Deserialize, Serialize};

use crate::metrics::Snapshot;

/// A counter: its topic if it has one, the topic of its averages below `load/`, and its value in one node.
type CounterRow = (Option<&'static str>, &'static str, fn(&Snapshot) -> u64);

const COUNTERS: [CounterRow; 9] = [
    (Some("bytes/received"), "bytes/received", |it| it.traffic.bytes_received),
    (Some("bytes/sent"), "bytes/sent", |it| it.traffic.bytes_sent),
    (Some("messages/received"), "messages/received", |it| it.stats.packets_received),
    (Some("messages/sent"), "messages/sent", |it| it.stats.packets_sent),
    (Some("publish/messages/received"), "publish/received", |it| it.stats.messages_received),
    (Some("publish/messages/sent"), "publish/sent", |it| it.stats.messages_sent),
    (Some("publish/messages/dropped"), "publish/dropped", |it| {
        it.stats.delivery_dropped_queue_full + it.stats.overload_qos0 + it.dropped_by_raft_log()
    }),
    (None, "connections", |it| it.stats.client_connect),
    (None, "sockets", |it| it.stats.client_connect + it.traffic.tls_failures + it.traffic.turned_away),
];

/// The periods of the load averages, in minutes.
const LOAD_PERIODS: [u8; 3] = [1, 5, 15];

/// The metrics of one node. Nodes exchange it as JSON, so the names of its fields must stay.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Reading {
    /// True if the node publishes the totals, unless a node with an earlier name does.
    pub is_publishing: bool,
    pub uptime_secs: u64,
    /// The counters by the topics of their averages.
    pub counters: BTreeMap<String, u64>,
    pub connections: u64,
    pub sessions: u64,
    /// Subscriptions without the shared ones.
    pub subscriptions: u64,
    pub shared_subscriptions: u64,
    pub memory_bytes: u64,
    /// This field and the following ones count the whole cluster already.
    pub retained: u64,
    pub queued: u64,
    pub queued_bytes: u64,
}

impl Reading {
    pub fn from_snapshot(snapshot: &Snapshot) -> Reading {
        let (gauges, replica) = (&snapshot.gauges, snapshot.replica.as_ref());
        Reading {
            is_publishing: false,
            uptime_secs: snapshot.cluster.uptime.as_secs(),
            counters: COUNTERS.iter().map(|(_, name, value)| ((*name).to_owned(), value(snapshot))).collect(),
            connections: gauges.connections,
            sessions: gauges.sessions,
            subscriptions: gauges.subscriptions.saturating_sub(gauges.subscriptions_shared),
            shared_subscriptions: gauges.subscriptions_shared,
            memory_bytes: snapshot.memory.0,
            retained: snapshot.retained,
            queued: replica.map_or(0, |replica| replica.queued),
            queued_bytes: replica.map_or(0, |replica| replica.queued_bytes),
        }
    }

    fn counter(&self, name: &str) -> u64 {
        self.counters.get(name).copied().unwrap_or(0)
    }
}

/// The totals of the cluster. A counter does not fall when a node stops or restarts.
#[derive(Default)]
pub(super) struct Totals {
    /// The latest reading of each running member. A member that misses a round counts with its earlier one.
    running: BTreeMap<String, Reading>,
    /// The last readings of members that have stopped. One that was only cut off returns with its old counters.
    stopped: BTreeMap<String, Reading>,
    /// The total and the averages of each row of [`COUNTERS`].
    counters: [(u64, [f64; 3]); COUNTERS.len()],
    sessions_max: u64,
    memory_bytes_max: u64,
}

/// Maximum number of stopped members that are remembered. Containers may get a new name at each start.
const STOPPED_MAX: usize = 256;

impl Totals {
    /// Adds the readings of a round. `elapsed` is the time since the previous round.
    pub fn update(&mut self, members: &[String], readings: Vec<(String, Reading)>, elapsed: Duration) {
        self.stopped.extend(self.running.extract_if(.., |name, _| !members.contains(name)));
        while self.stopped.len() > STOPPED_MAX {
            self.stopped.pop_first();
        }
        let mut recent = [0_u64; COUNTERS.len()];
        for (member, reading) in readings {
            let before = self.running.remove(&member);
            // The counters of a new member cover more than this round, so they do not count as load.
            let is_load = before.is_some();
            let before = before.or_else(|| self.stopped.remove(&member));
            let before = before.filter(|it| it.uptime_secs <= reading.uptime_secs).unwrap_or_default();
            for (((_, name, _), (total, _)), recent) in COUNTERS.iter().zip(&mut self.counters).zip(&mut recent) {
                let growth = reading.counter(name).saturating_sub(before.counter(name));
                *total = total.saturating_add(growth);
                *recent = recent.saturating_add(if is_load { growth } else { 0 });
            }
            self.running.insert(member, reading);
        }
        let minutes = elapsed.as_secs_f64().max(0.001) / 60.0;
        for ((_, averages), recent) in self.counters.iter_mut().zip(recent) {
            let rate = recent as f64 / minutes;
            for (average, period) in averages.iter_mut().zip(LOAD_PERIODS) {
                *average = rate + (*average - rate) * (-minutes / f64::from(period)).exp();
            }
        }
        self.sessions_max = self.sessions_max.max(self.sum(|it| it.sessions));
        self.memory_bytes_max = self.memory_bytes_max.max(self.sum(|it| it.memory_bytes));
    }

    /// Returns the payload of each topic. Load averages are events a minute.
    pub fn payloads(&self) -> BTreeMap<String, String> {
        let (connections, sessions) = (self.sum(|it| it.connections), self.sum(|it| it.sessions));
        let absent = sessions.saturating_sub(connections);
        let retained = self.max(|it| it.retained);
        let stored = retained.saturating_add(self.max(|it| it.queued));
        let numbers = [
            ("clients/total", sessions),
            ("clients/maximum", self.sessions_max),
            ("clients/connected", connections),
            ("clients/active", connections),
            ("clients/disconnected", absent),
            ("clients/inactive", absent),
            ("subscriptions/count", self.sum(|it| it.subscriptions)),
            ("shared_subscriptions/count", self.sum(|it| it.shared_subscriptions)),
            ("retained messages/count", retained),
            ("messages/stored", stored),
            ("store/messages/count", stored),
            ("store/messages/bytes", self.max(|it| it.queued_bytes)),
            ("heap/current", self.sum(|it| it.memory_bytes)),
            ("heap/maximum", self.memory_bytes_max),
        ];
        let mut all = BTreeMap::from(numbers.map(|(topic, number)| (topic.to_owned(), number.to_string())));
        all.insert("version".to_owned(), format!("{PRODUCT} version {VERSION}"));
        all.insert("uptime".to_owned(), format!("{} seconds", self.max(|it| it.uptime_secs)));
        for ((topic, name, _), (total, averages)) in COUNTERS.iter().zip(&self.counters) {
            all.extend(topic.map(|topic| (topic.to_owned(), total.to_string())));
            for (average, period) in averages.iter().zip(LOAD_PERIODS) {
                all.insert(format!("load/{name}/{period}min"), format!("{average:.2}"));
            }
        }
        all
    }

    fn sum(&self, value: fn(&Reading) -> u64) -> u64 {
        self.running.values().map(value).fold(0, u64::saturating_add)
    }

    fn max(&self, value: fn(&Reading) -> u64) -> u64 {
        self.running.values().map(value).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a round of a minute. Each answer has a node's name, its uptime and its received bytes.
    fn run_round(totals: &mut Totals, members: &str, answers: &[(&str, u64, u64)]) -> BTreeMap<String, String> {
        let reading = |&(name, uptime_secs, bytes): &(&str, u64, u64)| {
            let counters = BTreeMap::from([("bytes/received".to_owned(), bytes)]);
            let gauges = Reading { connections: 2, sessions: 3, retained: 5, queued: 1, ..Reading::default() };
            (name.to_owned(), Reading { uptime_secs, counters, ..gauges })
        };
        let members: Vec<String> = members.split(' ').map(str::to_owned).collect();
        totals.update(&members, answers.iter().map(reading).collect(), Duration::from_secs(60));
        totals.payloads()
    }

    #[test]
    fn clients_are_added_up_and_replicated_messages_count_once() {
        let totals = &mut Totals::default();
        let all = run_round(totals, "a b", &[("a", 10, 0), ("b", 70, 0)]);
        let topics = ["clients/total", "clients/connected", "clients/disconnected", "messages/stored", "uptime"];
        assert_eq!(topics.map(|topic| all[topic].as_str()), ["6", "4", "2", "6", "70 seconds"]);
        assert_eq!(run_round(totals, "a b", &[("a", 70, 0)])["clients/total"], "6", "b has only missed a round");
        let all = run_round(totals, "a", &[("a", 130, 0)]);
        assert_eq!([&all["clients/total"], &all["clients/maximum"]], ["3", "6"]);
    }

    #[test]
    fn a_counter_neither_falls_nor_jumps_when_a_node_restarts_or_returns() {
        let totals = &mut Totals::default();
        assert_eq!(run_round(totals, "a b", &[("a", 10, 100), ("b", 10, 50)])["bytes/received"], "150");
        assert_eq!(run_round(totals, "a", &[("a", 70, 110)])["bytes/received"], "160");
        assert_eq!(run_round(totals, "a b", &[("a", 130, 110), ("b", 130, 55)])["bytes/received"], "165");
        assert_eq!(run_round(totals, "a b", &[("a", 190, 110), ("b", 3, 7)])["bytes/received"], "172");
    }

    #[test]
    fn load_averages_approach_the_rate_of_a_minute() {
        let totals = &mut Totals::default();
        assert_eq!(run_round(totals, "a", &[("a", 0, 9_000)])["load/bytes/received/1min"], "0.00");
        let all = run_round(totals, "a", &[("a", 60, 9_100)]);
        let averages = [1, 5, 15].map(|period| all[&format!("load/bytes/received/{period}min")].as_str());
        assert_eq!(averages, ["63.21", "18.13", "6.45"]);
    }
}
