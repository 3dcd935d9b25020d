//! Messages of the node about itself under `$SYS/brokers/`.

mod lost_clients;

use std::sync::Arc;
use std::time::Duration;

use broker::Cause;
use config::Broker;
use mqtt::{MessageRef, Properties, QoS};
use node::control::Control;
use node::shard::message::ClientEvent;
use node::{Node, Publisher};
use platform::Clock;
use platform::format;
use platform::product::{PRODUCT, VERSION};
use serde_json::json;
use tokio::sync::Notify;

use crate::metrics::Metrics;
pub use lost_clients::publish_lost_clients;

/// Shortest interval of publications, also if the settings have a shorter one.
const PERIOD_MIN: Duration = Duration::from_millis(100);

/// Publishes for as long as it is polled. A change of the members publishes the retained messages again: the list of running
/// nodes is one of them, and a join deletes those of this node.
pub async fn publish(node: Arc<Node>, metrics: Arc<Metrics>, members_changed: Arc<Notify>) {
    let settings = &node.settings().broker;
    let each = |period: Duration| tokio::time::interval(period.max(PERIOD_MIN));
    let (mut interval, mut heartbeat) = (each(settings.sys_interval), each(settings.sys_heartbeat));
    let topics = NodeTopics::new(&node);
    loop {
        tokio::select! {
            _ = interval.tick() => {
                topics.retain_identity(&node).await;
                topics.send_metrics(&metrics).await;
            }
            () = members_changed.notified() => topics.retain_identity(&node).await,
            _ = heartbeat.tick() => {
                topics.send("uptime", &format::uptime(node.uptime().await));
                topics.send("datetime", &format::local_time(Clock::epoch().0));
            }
        }
    }
}

/// Publishes each alarm from now on.
pub fn publish_alarms(node: &Node, control: &mut Control) {
    let topics = NodeTopics::new(node);
    control.on_alarm(Box::new(move |alarm| {
        topics.send(&format!("alarms/{}", alarm.word()), &alarm.to_json().to_string())
    }));
}

/// The topics below `$SYS/brokers/NODE`.
struct NodeTopics {
    prefix: String,
    publisher: Publisher,
}

impl NodeTopics {
    fn new(node: &Node) -> NodeTopics {
        NodeTopics { prefix: format!("$SYS/brokers/{}", node.name), publisher: node.publisher() }
    }

    fn send(&self, topic: &str, payload: &str) {
        self.publisher.send(own_message(
            &format!("{}/{topic}", self.prefix),
            payload,
            QoS::AtMostOnce,
            false,
        ));
    }

    async fn retain_identity(&self, node: &Node) {
        let retain = |topic: &str, payload: &str| {
            self.publisher.send(own_message(topic, payload, QoS::AtMostOnce, true))
        };
        retain("$SYS/brokers", &node.status().await.running_nodes.join(","));
        retain(&format!("{}/version", self.prefix), VERSION);
        retain(&format!("{}/sysdescr", self.prefix), PRODUCT);
    }

    async fn send_metrics(&self, metrics: &Metrics) {
        for (name, value) in metrics.stats().await {
            self.send(&format!("stats/{name}"), &value.to_string());
        }
        for (name, value) in metrics.counters().await {
            self.send(&format!("metrics/{}", name.replace('.', "/")), &value.to_string());
        }
    }
}

/// Publishes each client that connects or disconnects while the module `emqx_mod_presence` is on.
pub fn publish_presence(node: &Arc<Node>, control: &mut Control, settings: &Broker) {
    let node = node.clone();
    let (takeovered, discarded) =
        (settings.client_disconnect_takeovered, settings.client_disconnect_discarded);
    control.on_client(Box::new(move |event| {
        let is_wanted = match event.cause {
            Some(Cause::TakenOver) => takeovered,
            Some(Cause::Discarded) => discarded,
            _ => true,
        };
        if is_wanted && let Some(qos) = node.settings().modules.presence_qos.and_then(QoS::from_bits) {
            publish_presence_event(&node, event, qos);
        }
    }));
}

fn publish_presence_event(node: &Node, event: &ClientEvent, qos: QoS) {
    let about = &event.client;
    // The client id is a level of the topic, which must not contain a wildcard [MQTT-3.3.2-2].
    if mqtt::topic::has_wildcard(&about.client_id) {
        return;
    }
    let mut payload = json!({
        "clientid": about.client_id,
        "username": about.username.as_deref().unwrap_or("undefined"),
        "ipaddress": about.peer.ip().to_string(),
        "sockport": node.listeners.port(&about.listener),
        "proto_name": about.proto_name,
        "proto_ver": about.proto_ver,
        "connected_at": about.connected_at,
        "ts": Clock::epoch().0,
    });
    let word = match event.cause {
        None => {
            payload["keepalive"] = json!(about.keepalive);
            payload["connack"] = json!(0);
            payload["clean_start"] = json!(about.clean_start);
            payload["expiry_interval"] = json!(about.expiry_interval);
            "connected"
        }
        Some(cause) => {
            payload["reason"] = json!(cause.word());
            payload["disconnected_at"] = json!(about.disconnected_at);
            "disconnected"
        }
    };
    let topic = format!("$SYS/brokers/{}/clients/{}/{word}", node.name, about.client_id);
    node.publisher_about(&about.client_id).send(own_message(&topic, &payload.to_string(), qos, false));
}

fn own_message(topic: &str, payload: &str, qos: QoS, retain: bool) -> mqtt::Message {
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
