//! Messages of the node about itself under `$SYS/brokers/`, and about its cluster under `$SYS/broker/`.

mod client_topic;
mod lost_clients;
mod presence;
mod summary;

use std::sync::Arc;
use std::time::Duration;

use mqtt::{MessageRef, Properties, QoS};
use node::{Node, NodeEvent, Publisher};
use platform::Clock;
use platform::format;
use platform::product::{PRODUCT, VERSION};
use tokio::sync::Notify;

use crate::metrics::Metrics;
use lost_clients::start_lost_client_events;
use presence::{run_subscription_events, start_presence_events};

/// Minimum interval between publications, even if the settings have a shorter interval.
const PERIOD_MIN: Duration = Duration::from_millis(100);

/// Starts to publish alarms and client events. The returned future publishes the periodic messages.
pub fn start(node: &Arc<Node>, metrics: Arc<Metrics>) -> impl Future<Output = ()> + use<> {
    let topics = NodeTopics::new(node);
    node.watch_events(move |event| {
        if let NodeEvent::Alarm(alarm) = event {
            let payload = alarm.to_json().to_string();
            // Clients without a tenant read `$SYS`, and must not learn the names in tenants.
            if !alarm.name.starts_with("tenant") && !payload.contains(mqtt::tenant::PREFIX) {
                topics.send(&format!("alarms/{}", alarm.topic_suffix()), &payload);
            }
        }
    });
    start_presence_events(node);
    start_lost_client_events(node);
    let (node, members_changed) =
        (node.clone(), node.notify_on_events(|event| matches!(event, NodeEvent::MembersChanged)));
    let subscriptions = run_subscription_events(node.clone());
    summary::answer_queries(&node, &metrics);
    let (summary_node, summary_metrics) = (node.clone(), metrics.clone());
    let summary = node.clone().run_with_settings(
        |settings| settings.broker.sys_summary_interval,
        move |interval| summary::publish_periodically(interval, summary_node.clone(), summary_metrics.clone()),
    );
    let periodic = node.clone().run_with_settings(
        |settings| [settings.broker.sys_interval, settings.broker.sys_heartbeat],
        move |periods| publish_periodically(periods, node.clone(), metrics.clone(), members_changed.clone()),
    );
    async {
        tokio::join!(subscriptions, periodic, summary);
    }
}

/// Publishes the periodic messages until the future is dropped. When the members change, it publishes the retained messages
/// again: one of them is the list of running nodes, and joining a cluster deletes those of this node.
async fn publish_periodically(
    periods: [Duration; 2],
    node: Arc<Node>,
    metrics: Arc<Metrics>,
    members_changed: Arc<Notify>,
) {
    let [mut interval, mut heartbeat] = periods.map(|period| tokio::time::interval(period.max(PERIOD_MIN)));
    let topics = NodeTopics::new(&node);
    loop {
        tokio::select! {
            _ = interval.tick() => {
                topics.publish_retained_node_info(&node).await;
                topics.send_metrics(&node, &metrics).await;
            }
            () = members_changed.notified() => topics.publish_retained_node_info(&node).await,
            _ = heartbeat.tick() => {
                topics.send("uptime", &format::uptime(node.uptime().await));
                topics.send("datetime", &format::local_time(Clock::epoch().0));
            }
        }
    }
}

/// The topics below `$SYS/brokers/NODE`.
struct NodeTopics {
    prefix: String,
    publisher: Publisher,
}

impl NodeTopics {
    fn new(node: &Node) -> NodeTopics {
        NodeTopics { prefix: format!("$SYS/brokers/{}", node.name()), publisher: node.publisher() }
    }

    fn send(&self, topic: &str, payload: &str) {
        self.publisher.publish_unconfirmed(system_message(
            &format!("{}/{topic}", self.prefix),
            payload,
            QoS::AtMostOnce,
            false,
        ));
    }

    async fn publish_retained_node_info(&self, node: &Node) {
        let retain = |topic: &str, payload: &str| {
            self.publisher.publish_unconfirmed(system_message(topic, payload, QoS::AtMostOnce, true))
        };
        retain("$SYS/brokers", &node.cluster_status().await.running_nodes.join(","));
        retain(&format!("{}/version", self.prefix), VERSION);
        retain(&format!("{}/sysdescr", self.prefix), PRODUCT);
    }

    async fn send_metrics(&self, node: &Node, metrics: &Metrics) {
        let separator = if node.settings().broker.is_sys_extended { "/" } else { "." };
        for (name, value) in metrics.stats().await {
            self.send(&format!("stats/{}", name.replace('.', separator)), &value.to_string());
        }
        for (name, value) in metrics.counters().await {
            self.send(&format!("metrics/{}", name.replace('.', "/")), &value.to_string());
        }
    }
}

fn system_message(topic: &str, payload: &str, qos: QoS, retain: bool) -> mqtt::Message {
    let message = MessageRef {
        topic,
        payload: payload.as_bytes(),
        properties: Properties::NONE,
        qos,
        retain,
        created: Clock::epoch(),
        expiry: None,
        publisher: b"",
    };
    message.to_message()
}
