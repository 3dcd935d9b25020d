//! `sys_topics.sys_event_messages`: the messages about clients under `$SYS`.

use config::Settings;
use serde_json::Value;

use crate::entry::Entry;
use crate::translation::Translation;

/// The events, and whether each is published by default.
const EVENTS: [(&str, bool); 4] =
    [("connected", true), ("disconnected", true), ("subscribed", false), ("unsubscribed", false)];

pub fn translate(root: &Entry, out: &mut Translation) {
    let section = root.get("sys_topics.sys_event_messages");
    let is_on = |(event, default): &(&str, bool)| section.get(&format!("client_{event}")).flag().unwrap_or(*default);
    let events: Vec<_> = EVENTS.into_iter().filter(is_on).map(|(event, _)| event).collect();
    let list = if events.is_empty() { "none".to_owned() } else { events.join(", ") };
    out.set_overridable("broker.sys_client_events", list, &section);
    out.set_default("broker.sys_format", "extended");
    out.set_default("broker.client_disconnect_discarded", "on");
    out.set_default("broker.client_disconnect_takeovered", "on");
    out.set_default("module.presence.qos", 0);
}

/// Returns the object `sys_event_messages` for the settings in force.
pub fn event_messages(settings: &Settings) -> Value {
    let is_on = |event: &str| settings.broker.sys_client_events.iter().any(|it| it == event);
    EVENTS.into_iter().map(|(event, _)| (format!("client_{event}"), is_on(event))).collect()
}
