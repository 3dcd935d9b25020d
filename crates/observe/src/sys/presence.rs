//! The messages about clients that connect, disconnect, subscribe and unsubscribe (`emqx_mod_presence`).

use std::sync::Arc;

use broker::{ConnectionEndCause, Event, EventKind, Profile, Protocol, Selector, SelectorScope};
use config::Settings;
use mqtt::{Epoch, Property, QoS, tenant};
use node::{Node, Observer};
use platform::Clock;
use serde_json::{Value, json};

use super::client_topic::client_topic;
use super::system_message;

/// From now on, publishes `connected` and `disconnected` messages, while the module is on and any client subscribes to
/// `$SYS` topics.
pub fn start_presence_events(node: &Arc<Node>) {
    node.add_observer(PresenceObserver(node.clone(), [EventKind::Connected, EventKind::Disconnected])).detach();
}

/// Publishes `subscribed` and `unsubscribed` messages. Their events are observed only while the settings ask for one of them.
pub async fn run_subscription_events(node: Arc<Node>) {
    let is_wanted =
        |settings: &Settings| ["subscribed", "unsubscribed"].iter().any(|it| qos_of_event(settings, it).is_some());
    let observe = |is_wanted: bool| {
        let observer = PresenceObserver(node.clone(), [EventKind::Subscribed, EventKind::Unsubscribed]);
        let observation = is_wanted.then(|| node.add_observer(observer));
        async move {
            let _observation = observation;
            std::future::pending::<()>().await;
        }
    };
    node.clone().run_with_settings(is_wanted, observe).await;
}

/// Returns the QoS of the messages whose topics end in `word`; `None` if they are switched off.
pub(super) fn qos_of_event(settings: &Settings, word: &str) -> Option<QoS> {
    let is_on = settings.broker.sys_client_events.iter().any(|event| event == word);
    settings.modules.presence_qos.filter(|_| is_on).and_then(QoS::from_bits)
}

#[derive(Clone)]
struct PresenceObserver(Arc<Node>, [EventKind; 2]);

impl Observer for PresenceObserver {
    fn selector(&self) -> Selector {
        Selector::new(&self.1, SelectorScope::All)
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        let (client, word) = match *event {
            Event::Subscribed { filter, .. } | Event::Unsubscribed { filter, .. }
                if tenant::reserved_target(filter).is_some() =>
            {
                return;
            }
            // The node may not know yet that this very subscription wants the message.
            Event::Subscribed { client, filter, .. } if filter.starts_with("$SYS/") => (client, "subscribed"),
            _ if !self.0.is_sys_wanted() => return,
            Event::Connected { client, .. } => (client, "connected"),
            Event::Disconnected { client, .. } => (client, "disconnected"),
            Event::Subscribed { client, .. } => (client, "subscribed"),
            Event::Unsubscribed { client, .. } => (client, "unsubscribed"),
            _ => return,
        };
        // Clients without a tenant read `$SYS`, and must learn nothing about the clients of tenants.
        if tenant::is_reserved(client.id()) {
            return;
        }
        let settings = self.0.settings();
        let is_wanted = match *event {
            Event::Disconnected { cause: ConnectionEndCause::TakenOver, .. } => {
                settings.broker.client_disconnect_takeovered
            }
            Event::Disconnected { cause: ConnectionEndCause::Discarded, .. } => {
                settings.broker.client_disconnect_discarded
            }
            _ => true,
        };
        let Some(qos) = qos_of_event(&settings, word).filter(|_| is_wanted) else { return };
        let (mut payload, mut place) = (classic_payload(event, client), self.0.name().to_owned());
        if settings.broker.is_sys_extended {
            extend_payload(&mut payload, client);
            if let gateway @ Some(_) = client.protocol().gateway {
                place = format!("{place}/gateway/{}", Protocol::lowercase_name(gateway));
            }
        }
        let message = system_message(&client_topic(&place, client.id(), word), &payload.to_string(), qos, false);
        self.0.publisher_about(client.id()).publish_unconfirmed(message);
    }
}

fn classic_payload(event: &Event<'_>, client: Profile<'_>) -> Value {
    let about = client.info();
    let mut payload =
        json!({"clientid": about.client_id, "username": about.username.as_deref().unwrap_or("undefined")});
    if let Event::Connected { .. } | Event::Disconnected { .. } = event {
        payload["ipaddress"] = json!(about.peer.ip().to_string());
        payload["sockport"] = json!(client.local_address().port());
        payload["proto_name"] = json!(about.protocol.name());
        payload["proto_ver"] = json!(about.protocol.version);
        payload["connected_at"] = json!(about.connected_at);
    }
    payload["ts"] = json!(Clock::epoch().0);
    match *event {
        Event::Disconnected { cause, .. } => {
            payload["reason"] = json!(cause.name());
            payload["disconnected_at"] = json!(about.disconnected_at);
        }
        Event::Subscribed { filter, options, request, .. } => {
            let identifier = request.properties.iter().filter_map(|it| match it {
                Property::SubscriptionId(id) => Some(("Subscription-Identifier", id)),
                _ => None,
            });
            payload["topic"] = json!(filter);
            payload["subopts"] = json!({
                "qos": options.qos,
                "nl": u8::from(options.no_local),
                "rap": u8::from(options.retain_as_published),
                "rh": request.retain_handling as u8,
                "is_new": request.is_new,
                "sub_props": identifier.collect::<Value>(),
            });
        }
        Event::Unsubscribed { filter, .. } => payload["topic"] = json!(filter),
        _ => {
            payload["keepalive"] = json!(about.keepalive);
            payload["connack"] = json!(0);
            payload["clean_start"] = json!(about.clean_start);
            payload["expiry_interval"] = json!(about.expiry_interval);
        }
    }
    payload
}

/// Converts a payload to the format `extended`.
fn extend_payload(payload: &mut Value, client: Profile<'_>) {
    payload["protocol"] = json!(Protocol::lowercase_name(client.protocol().gateway));
    if payload["reason"] == ConnectionEndCause::TakenOver.name() {
        payload["reason"] = json!("takenover");
    }
    if let Some(seconds) = payload["expiry_interval"].as_u64() {
        payload["expiry_interval"] = json!(seconds * 1_000);
    }
    if let Some(fields) = payload.as_object_mut() {
        fields.remove("connack");
    }
}
