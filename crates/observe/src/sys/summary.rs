//! Publishes totals of the whole cluster as retained messages under `$SYS/broker/`.
//!
//! The topics have no node name, so only one node publishes: the first by name that runs, answers and has the setting on.

mod totals;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::NodeName;
use mqtt::QoS;
use node::{Node, NodeEvent, Publisher};
use platform::task::spawn_local;
use tokio::time::MissedTickBehavior;

use super::{PERIOD_MIN, system_message};
use crate::metrics::Metrics;
use totals::{Reading, Totals};

/// The query for a node's [`Reading`].
const QUERY: &[u8] = br#""SysSummary""#;
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// Number of rounds after which unchanged values are published again. Another node may have overwritten them while this
/// one did not answer.
const REFRESH_ROUNDS: usize = 30;

/// Answers the queries of the node that publishes.
pub(super) fn answer_queries(node: &Arc<Node>, metrics: &Arc<Metrics>) {
    let (weak_node, weak_metrics) = (Arc::downgrade(node), Arc::downgrade(metrics));
    node.watch_events(move |event| {
        if let NodeEvent::PeerQuery { request, body: QUERY } = event
            && let Some((node, metrics)) = weak_node.upgrade().zip(weak_metrics.upgrade())
        {
            spawn_local(async move {
                let reading = read_own_metrics(&node, &metrics).await;
                node.answer_member(request, serde_json::to_vec(&reading).unwrap_or_default());
            });
        }
    });
}

/// Publishes the totals at each interval until the future is dropped. An interval of 0 is off.
pub(super) async fn publish_periodically(interval: Duration, node: Arc<Node>, metrics: Arc<Metrics>) {
    if interval.is_zero() {
        return;
    }
    let mut ticks = tokio::time::interval(interval.max(PERIOD_MIN));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut topics = PublishedTopics {
        node: node.clone(),
        publisher: node.publisher(),
        payloads: BTreeMap::new(),
        is_standby: false,
    };
    let (mut totals, mut known_members) = (Totals::default(), Vec::new());
    let mut previous = Instant::now();
    for round in (0..REFRESH_ROUNDS).cycle() {
        ticks.tick().await;
        let mut members = node.cluster_status().await.running_nodes;
        members.sort_unstable();
        // A join deletes the retained messages of the node that joins, so all values are published again.
        if round == 0 || members != known_members {
            topics.payloads.clear();
        }
        if let Some(readings) = collect_readings(&node, &metrics, &members).await {
            let now = Instant::now();
            totals.update(&members, readings, now - std::mem::replace(&mut previous, now));
            topics.publish_changes(totals.payloads());
        } else {
            totals = Totals::default();
            topics.is_standby = true;
            topics.payloads.clear();
        }
        known_members = members;
    }
}

/// Returns the readings of the members that answer, or `None` if one with an earlier name publishes.
async fn collect_readings(node: &Node, metrics: &Metrics, members: &[String]) -> Option<Vec<(String, Reading)>> {
    let mut readings = Vec::new();
    for name in members.iter().filter(|name| name.as_str() < node.name()) {
        match ask_member(node, name).await {
            Some(reading) if reading.is_publishing => return None,
            reading => readings.extend(reading.map(|reading| (name.clone(), reading))),
        }
    }
    let later = members.iter().filter(|name| name.as_str() > node.name());
    let pending: Vec<_> = later.map(|name| (name, ask_member(node, name))).collect();
    readings.push((node.name().to_owned(), read_own_metrics(node, metrics).await));
    for (name, answer) in pending {
        readings.extend(answer.await.map(|reading| (name.clone(), reading)));
    }
    Some(readings)
}

/// Sends the query at once.
fn ask_member(node: &Node, name: &str) -> impl Future<Output = Option<Reading>> + use<> {
    let sent = NodeName::parse(name).ok().map(|name| node.ask_member(name, QUERY.to_vec(), ANSWER_LIMIT));
    async move { serde_json::from_slice(&sent?.await.ok()?.ok()?).ok() }
}

async fn read_own_metrics(node: &Node, metrics: &Metrics) -> Reading {
    let is_publishing = !node.settings().broker.sys_summary_interval.is_zero();
    Reading { is_publishing, ..Reading::from_snapshot(&metrics.take_snapshot().await) }
}

/// The latest payload of each topic below `$SYS/broker/`.
struct PublishedTopics {
    node: Arc<Node>,
    publisher: Publisher,
    payloads: BTreeMap<String, String>,
    /// True if another node has published in the latest round.
    is_standby: bool,
}

impl PublishedTopics {
    fn publish_changes(&mut self, payloads: BTreeMap<String, String>) {
        for (topic, payload) in payloads.iter().filter(|(topic, new)| self.payloads.get(*topic) != Some(*new)) {
            self.retain(topic, payload);
        }
        self.payloads = payloads;
        self.is_standby = false;
    }

    /// QoS 0 keeps the messages out of the Raft log, where they would pile up for an absent monitoring tool.
    fn retain(&self, topic: &str, payload: &str) {
        let message = system_message(&format!("$SYS/broker/{topic}"), payload, QoS::AtMostOnce, true);
        self.publisher.publish_unconfirmed(message);
    }
}

impl Drop for PublishedTopics {
    /// Deletes the retained messages if the setting was switched off. They would show old values for ever.
    fn drop(&mut self) {
        if !self.is_standby && self.node.settings().broker.sys_summary_interval.is_zero() {
            Totals::default().payloads().keys().for_each(|topic| self.retain(topic, ""));
        }
    }
}
