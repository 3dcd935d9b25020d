//! Messages of the node about itself under `$SYS/brokers/`, and other periodic work.

mod lost_clients;

use std::sync::Arc;
use std::time::Duration;

use broker::Cause;
use mqtt::{MessageRef, Properties, QoS};
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::operator::Operator;
use crate::operator::monitor::STEP;
use config::Broker;
use node::control::Control;
use node::control::message::RecordCommand;
use node::shard::message::{ClientEvent, ShardCommand};
use platform::Clock;
use platform::format;
use platform::product::{PRODUCT, VERSION};

pub use lost_clients::publish_lost_clients;

/// Shortest interval of publications, also if the settings have a shorter one.
const PERIOD_MIN: Duration = Duration::from_millis(100);

/// Publishes for as long as it is polled. A change of the members publishes the retained messages again: the list of running
/// nodes is one of them, and a join deletes those of this node.
pub async fn publish(operator: Arc<Operator>, settings: Broker, members_changed: Arc<Notify>) {
    let each = |period: Duration| tokio::time::interval(period.max(PERIOD_MIN));
    let (mut figures, mut heartbeat) = (each(settings.sys_interval), each(settings.sys_heartbeat));
    // The first time is later, when the clocks of the other nodes are known.
    let mut steps = tokio::time::interval_at(Instant::now() + STEP, STEP);
    loop {
        tokio::select! {
            _ = figures.tick() => publish_figures(&operator).await,
            () = members_changed.notified() => publish_retained(&operator).await,
            _ = heartbeat.tick() => publish_heartbeat(&operator).await,
            _ = steps.tick() => {
                operator.end_step().await;
                while operator.control.ask(RecordCommand::ExpireRetained).await.unwrap_or(false) {}
                operator.control.tell(RecordCommand::ExpireBans);
            }
        }
    }
}

async fn publish_retained(operator: &Operator) {
    let node = &operator.name;
    let status = operator.status().await;
    let running = status.running_nodes.join(",");
    publish_one(operator, "$SYS/brokers".into(), running, true);
    publish_one(operator, format!("$SYS/brokers/{node}/version"), VERSION.into(), true);
    publish_one(operator, format!("$SYS/brokers/{node}/sysdescr"), PRODUCT.into(), true);
}

async fn publish_figures(operator: &Operator) {
    publish_retained(operator).await;
    let node = &operator.name;
    for (name, value) in operator.local_stats().await {
        publish_one(operator, format!("$SYS/brokers/{node}/stats/{name}"), value.to_string(), false);
    }
    for (name, value) in operator.local_metrics().await {
        publish_one(
            operator,
            format!("$SYS/brokers/{node}/metrics/{}", name.replace('.', "/")),
            value.to_string(),
            false,
        );
    }
}

async fn publish_heartbeat(operator: &Operator) {
    let node = &operator.name;
    let uptime = operator.uptime().await;
    publish_one(operator, format!("$SYS/brokers/{node}/uptime"), format::uptime(uptime), false);
    publish_one(
        operator,
        format!("$SYS/brokers/{node}/datetime"),
        format::local_time(Clock::epoch().0),
        false,
    );
}

/// Publishes each alarm from now on.
pub fn publish_alarms(operator: &Arc<Operator>, control: &mut Control) {
    let operator = operator.clone();
    control.on_alarm(Box::new(move |alarm| {
        let topic = format!("$SYS/brokers/{}/alarms/{}", operator.name, alarm.word());
        publish_one(&operator, topic, alarm.to_json().to_string(), false);
    }));
}

/// Publishes each client that connects or disconnects while the module `emqx_mod_presence` is on.
pub fn publish_presence(operator: &Arc<Operator>, control: &mut Control, settings: &Broker) {
    let operator = operator.clone();
    let (takeovered, discarded) =
        (settings.client_disconnect_takeovered, settings.client_disconnect_discarded);
    control.on_client(Box::new(move |event| {
        let is_wanted = match event.cause {
            Some(Cause::TakenOver) => takeovered,
            Some(Cause::Discarded) => discarded,
            _ => true,
        };
        if is_wanted
            && let Some(qos) = operator.settings_in_force().modules.presence_qos.and_then(QoS::from_bits)
        {
            publish_presence_event(&operator, event, qos);
        }
    }));
}

fn publish_presence_event(operator: &Operator, event: &ClientEvent, qos: QoS) {
    let about = &event.client;
    // The client id is a level of the topic, which must not contain a wildcard [MQTT-3.3.2-2].
    if mqtt::topic::has_wildcard(&about.client_id) {
        return;
    }
    let mut payload = json!({
        "clientid": about.client_id,
        "username": about.username.as_deref().unwrap_or("undefined"),
        "ipaddress": about.peer.ip().to_string(),
        "sockport": operator.listeners.port(&about.listener),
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
    let topic = format!("$SYS/brokers/{}/clients/{}/{word}", operator.name, about.client_id);
    publish_with_qos(operator, topic, payload.to_string(), qos, false);
}

/// Publishes one message of the node itself with QoS 0.
fn publish_one(operator: &Operator, topic: String, payload: String, retain: bool) {
    publish_with_qos(operator, topic, payload, QoS::AtMostOnce, retain);
}

/// Publishes one message of the node itself, through its first shard.
fn publish_with_qos(operator: &Operator, topic: String, payload: String, qos: QoS, retain: bool) {
    let Some(shard) = operator.shards.first() else { return };
    shard.tell(ShardCommand::Publish(own_message(&topic, &payload, qos, retain)));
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
