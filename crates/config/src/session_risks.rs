//! Warns how a configuration without FlockMQ's shipped session settings, such as one from EMQ X 4.4, can lose messages.

use std::collections::BTreeMap;

use crate::settings::Settings;
use crate::settings::zone::{OverflowPolicy, SessionDurability, Zone};

impl Settings {
    /// Returns a warning with a remedy for each risk of message loss in the zones of the listeners. Explicitly setting
    /// `session_durability = memory` does not count as a risk.
    pub fn session_risks(&self) -> Vec<String> {
        let zones: BTreeMap<&str, &Zone> =
            self.listeners.iter().map(|listener| (listener.zone.name.as_str(), &*listener.zone)).collect();
        let is_set = |key: &str| self.values.entry(key).is_some();
        let is_chosen =
            |zone: &str| is_set("mqtt.session_durability") || is_set(&format!("zone.{zone}.session_durability"));
        let mut lines = Vec::new();
        if !zones.keys().all(|zone| is_chosen(zone)) {
            lines.push(
                "mqtt.session_durability is not set, so a restart loses persistent sessions and their acknowledged messages. \
                 To keep them, add `mqtt.session_durability = quorum` and `mqtt.session_alone_after = 3s`"
                    .to_owned(),
            );
        }
        for (name, zone) in zones {
            let is_replicated = zone.session_durability == SessionDurability::Quorum;
            let refuses = zone.mqueue_overflow == OverflowPolicy::Refuse;
            if refuses && !is_replicated {
                lines.push(format!(
                    "zone.{name}.mqueue_overflow = refuse has no effect without session_durability = quorum: a full queue drops its oldest message"
                ));
            }
            let needs_advice = if is_replicated { !refuses } else { !is_chosen(name) };
            if needs_advice && !is_set(&format!("zone.{name}.max_mqueue_bytes")) {
                lines.extend(zone.max_mqueue_len.map(|limit| queue_risk_warning(name, limit)));
            }
        }
        lines
    }
}

fn queue_risk_warning(zone: &str, limit: usize) -> String {
    let risk = format!("drops its oldest messages beyond {limit}, also acknowledged ones");
    if zone.is_empty() {
        return format!("a queue of a listener without a zone {risk}. To change that, give the listener a zone");
    }
    format!(
        "a queue of the zone {zone} {risk}. With quorum, set `zone.{zone}.max_mqueue_len = 0` and `zone.{zone}.max_mqueue_bytes = 1GB`"
    )
}
