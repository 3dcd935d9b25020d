//! The `connected` and `disconnected` messages of clients (`emqx_mod_presence`).

use std::sync::Arc;

use broker::{ClientInfo, ConnectionEndCause, Event, EventKind, Selector, SelectorScope};
use mqtt::{Epoch, QoS};
use node::{Node, Observer};
use platform::Clock;
use serde_json::json;

use super::client_topic::client_topic;
use super::system_message;

/// From now on, publishes `connected` and `disconnected` messages, while the module is on and any client subscribes to
/// `$SYS` topics.
pub fn start_presence_events(node: &Arc<Node>) {
    node.add_observer(PresenceObserver(node.clone())).detach();
}

#[derive(Clone)]
struct PresenceObserver(Arc<Node>);

impl Observer for PresenceObserver {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Connected, EventKind::Disconnected], SelectorScope::All)
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        let (client, cause) = match *event {
            _ if !self.0.is_sys_wanted() => return,
            Event::Connected { client, .. } => (client, None),
            Event::Disconnected { client, cause, .. } => (client, Some(cause)),
            _ => return,
        };
        let settings = self.0.settings();
        let is_wanted = match cause {
            Some(ConnectionEndCause::TakenOver) => settings.broker.client_disconnect_takeovered,
            Some(ConnectionEndCause::Discarded) => settings.broker.client_disconnect_discarded,
            _ => true,
        };
        if is_wanted && let Some(qos) = settings.modules.presence_qos.and_then(QoS::from_bits) {
            publish_presence_event(&self.0, &client.info(), client.local_address().port(), cause, qos);
        }
    }
}

fn publish_presence_event(node: &Node, about: &ClientInfo, port: u16, cause: Option<ConnectionEndCause>, qos: QoS) {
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
            payload["reason"] = json!(cause.name());
            payload["disconnected_at"] = json!(about.disconnected_at);
            "disconnected"
        }
    };
    let topic = client_topic(node.name(), &about.client_id, word);
    node.publisher_about(&about.client_id).publish_unconfirmed(system_message(
        &topic,
        &payload.to_string(),
        qos,
        false,
    ));
}
