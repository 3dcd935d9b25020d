//! The `connected` and `disconnected` messages of clients (`emqx_mod_presence`).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::{Cause, ClientInfo, Event, EventKind, Scope, Selector};
use mqtt::{Epoch, QoS};
use node::{Node, Observer};
use platform::Clock;
use serde_json::json;

use super::client_topic::client_topic;
use super::own_message;

/// Publishes them from now on, while the module is on and some client of the cluster subscribes to `$SYS` topics.
pub fn publish_presence(node: &Arc<Node>) {
    node.observe(Presence(node.clone())).detach();
}

#[derive(Clone)]
struct Presence(Arc<Node>);

impl Observer for Presence {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Connected, EventKind::Disconnected], Scope::All)
    }

    fn event(&mut self, event: &Event<'_>, _: Epoch) {
        let (client, cause) = match *event {
            _ if !self.0.shared.is_sys_wanted.load(Ordering::Relaxed) => return,
            Event::Connected { client, .. } => (client, None),
            Event::Disconnected { client, cause, .. } => (client, Some(cause)),
            _ => return,
        };
        let settings = self.0.settings();
        let is_wanted = match cause {
            Some(Cause::TakenOver) => settings.broker.client_disconnect_takeovered,
            Some(Cause::Discarded) => settings.broker.client_disconnect_discarded,
            _ => true,
        };
        if is_wanted && let Some(qos) = settings.modules.presence_qos.and_then(QoS::from_bits) {
            publish(&self.0, &client.info(), client.local().port(), cause, qos);
        }
    }
}

fn publish(node: &Node, about: &ClientInfo, port: u16, cause: Option<Cause>, qos: QoS) {
    let mut payload = json!({
        "clientid": about.client_id,
        "username": about.username.as_deref().unwrap_or("undefined"),
        "ipaddress": about.peer.ip().to_string(),
        "sockport": port,
        "proto_name": about.protocol.name(),
        "proto_ver": about.protocol.version,
        "connected_at": about.connected_at,
        "ts": Clock::epoch().0,
    });
    let word = match cause {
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
    let topic = client_topic(&node.name, &about.client_id, word);
    node.publisher_about(&about.client_id).send(own_message(&topic, &payload.to_string(), qos, false));
}
