//! `mqtt`, `flapping_detect` and `conn_congestion`, each for all clients and below `zones`; and `broker`.

use std::time::Duration;

use config::{Settings, Zone};
use serde_json::{Map, Value, json};

use crate::entry::Entry;
use crate::keys::{self, Form, Key, key};
use crate::translation::{DEFAULT_ZONE, Translation, key_word};
use crate::units::{NEVER, duration_text};

/// The keys of `mqtt` that we have as `mqtt.*` and for each zone.
const GENERAL: &[Key] = &[
    key("max_packet_size", "max_packet_size", Form::Bytes),
    key("max_clientid_len", "max_clientid_len", Form::Integer),
    key("max_topic_levels", "max_topic_levels", Form::Integer),
    key("max_qos_allowed", "max_qos_allowed", Form::Integer),
    key("max_topic_alias", "max_topic_alias", Form::Integer),
    key("retain_available", "retain_available", Form::Boolean),
    key("wildcard_subscription", "wildcard_subscription", Form::Boolean),
    key("shared_subscription", "shared_subscription", Form::Boolean),
    key("exclusive_subscription", "exclusive_subscription", Form::Boolean),
    key("ignore_loop_deliver", "ignore_loop_deliver", Form::Boolean).default("false"),
    key("strict_mode", "strict_mode", Form::Boolean),
    key("response_information", "response_information", Form::Text).or("", ""),
];
/// The keys of `mqtt` that we have only for each zone.
const OF_ZONE: &[Key] = &[
    key("idle_timeout", "idle_timeout", Form::Duration).or("infinity", NEVER),
    key("server_keepalive", "server_keepalive", Form::Integer).or("disabled", ""),
    key("retry_interval", "retry_interval", Form::Duration).or("infinity", "infinity").default("infinity"),
    key("use_username_as_clientid", "use_username_as_clientid", Form::Boolean),
    key("session_expiry_interval", "session_expiry_interval", Form::Duration).or("infinity", "infinity"),
    key("max_awaiting_rel", "max_awaiting_rel", Form::Integer).or("infinity", "0").default("100"),
    key("await_rel_timeout", "await_rel_timeout", Form::Duration),
    key("mqueue_default_priority", "mqueue_default_priority", Form::Text).default("lowest"),
    key("mqueue_store_qos0", "mqueue_store_qos0", Form::Boolean),
    key("max_mqueue_len", "max_mqueue_len", Form::Integer).or("infinity", "0"),
    key("max_inflight", "max_inflight", Form::Integer).default("32"),
    key("max_subscriptions", "max_subscriptions", Form::Integer).or("infinity", "0"),
    key("upgrade_qos", "upgrade_qos", Form::Flag),
];
/// The keys of a zone beside `mqtt`.
const BESIDE_MQTT: &[Key] = &[
    key("flapping_detect.enable", "enable_flapping_detect", Form::Flag),
    key("conn_congestion.enable_alarm", "conn_congestion.alarm", Form::Flag).default("on"),
    key("conn_congestion.min_alarm_sustain_duration", "conn_congestion.min_alarm_sustain_duration", Form::Duration),
];
/// Our values for all installations.
const FIXED: [(&str, &str); 4] = [
    ("broker.shared_subscription_strategy", "round_robin"),
    ("recheck_publishers", "on"),
    ("acl_check_delay_prefix", "off"),
    ("acl_percent_placeholders", "off"),
];
const STRATEGIES: [&str; 7] =
    ["random", "round_robin", "round_robin_per_group", "sticky", "local", "hash_topic", "hash_clientid"];

pub(super) fn translate(root: &Entry, out: &mut Translation) {
    let prefix = format!("zone.{DEFAULT_ZONE}.");
    keys::apply(GENERAL, &root.get("mqtt"), "mqtt.", out);
    keys::apply(OF_ZONE, &root.get("mqtt"), &prefix, out);
    keys::apply(BESIDE_MQTT, root, &prefix, out);
    FIXED.iter().for_each(|(key, value)| out.set_default(*key, value));
    translate_flapping(&root.get("flapping_detect"), out);
    translate_shared_subscriptions(root, out);
    translate_rest(root, &prefix, out);
    for (name, zone) in root.get("zones").members() {
        let prefix = format!("zone.{}.", add_zone(name, out));
        keys::apply_without_defaults(GENERAL, &zone.get("mqtt"), &prefix, out);
        keys::apply_without_defaults(OF_ZONE, &zone.get("mqtt"), &prefix, out);
        keys::apply_without_defaults(BESIDE_MQTT, &zone, &prefix, out);
        translate_rest(&zone, &prefix, out);
        zone.ignore_keys(
            "flapping_detect.max_count flapping_detect.window_time flapping_detect.ban_time mqtt.shared_subscription_strategy",
            "one value holds for all zones",
        );
    }
}

/// Lets a zone inherit from the default one, and returns its word in our keys.
pub(super) fn add_zone(name: &str, out: &mut Translation) -> String {
    let word = key_word(name);
    if word != DEFAULT_ZONE {
        out.parents.entry(word.clone()).or_insert_with(|| DEFAULT_ZONE.to_owned());
    }
    word
}

/// Translates the keys of a zone, or of all zones, that need more than a row of a table.
fn translate_rest(zone: &Entry, prefix: &str, out: &mut Translation) {
    let mqtt = zone.get("mqtt");
    let number = |entry: &Entry| entry.parse("a number", |text| text.parse::<f64>().ok().filter(|it| it.is_finite()));
    let (multiplier, backoff) = (mqtt.get("keepalive_multiplier"), mqtt.get("keepalive_backoff"));
    let factor = match (number(&multiplier), number(&backoff)) {
        (None | Some(1.5), Some(factor)) => Some((factor, &backoff)),
        (twice, _) => twice.map(|twice| (twice / 2.0, &multiplier)),
    };
    if let Some((factor, source)) = factor {
        // Our setting must be above 0.5, which would close a client at the very moment of its ping.
        out.set(format!("{prefix}keepalive_backoff"), factor.max(0.501), source);
    }
    let priorities = mqtt.get("mqueue_priorities");
    if priorities.is_set() {
        let pairs = if priorities.is("disabled") { Vec::new() } else { priorities.members() };
        let pairs: Vec<String> =
            pairs.iter().filter_map(|(topic, it)| Some(format!("{topic}={}", it.integer::<u8>()?))).collect();
        out.set(
            format!("{prefix}mqueue_priorities"),
            if pairs.is_empty() { "none".to_owned() } else { pairs.join(",") },
            &priorities,
        );
    }
    // The listeners apply these.
    for word in ["peer_cert_as_username", "peer_cert_as_clientid"] {
        mqtt.get(word).word(super::listeners::CERTIFICATE_PARTS);
    }
    mqtt.get("message_expiry_interval").is("infinity");
    mqtt.get("message_expiry_interval").ignore("only the expiry interval of a message itself counts");
    mqtt.get("keepalive_check_interval").ignore("each client has a timer of its own");
    mqtt.get("shared_subscription_initial_sticky_pick").ignore("the first choice of a sticky group is random");
    zone.ignore_keys(
        "force_gc force_shutdown overload_protection",
        "node.max_memory and the limits of queues protect the node",
    );
    zone.get("stats").ignore("statistics are always kept; they cost nothing");
    zone.get("durable_sessions").ignore("persistent sessions are always replicated to disks");
}

fn translate_flapping(flapping: &Entry, out: &mut Translation) {
    let parts = ["max_count", "window_time", "ban_time"].map(|word| flapping.get(word));
    let [count, window, ban] = &parts;
    // Release 5.1.0 has this word in place of `enable = false`.
    if window.is("disable") {
        flapping.accept();
        return out.set(format!("zone.{DEFAULT_ZONE}.enable_flapping_detect"), "off", window);
    }
    let time =
        |entry: &Entry, minutes: u64| duration_text(entry.duration().unwrap_or(Duration::from_secs(60 * minutes)));
    let policy = format!("{}, {}, {}", count.integer::<u32>().unwrap_or(15), time(window, 1), time(ban, 5));
    out.set_overridable("flapping_detect_policy", policy, parts.iter().rfind(|it| it.is_set()).unwrap_or(count));
}

fn translate_shared_subscriptions(root: &Entry, out: &mut Translation) {
    let broker = root.get("broker");
    let mut set = |key: String, entry: Entry| {
        if let Some(strategy) = entry.word(&STRATEGIES) {
            out.set(key, strategy.trim_end_matches("_per_group"), &entry);
        }
    };
    // The strategy has moved from `broker` to `mqtt` in 5.1.
    for section in [&broker, &root.get("mqtt")] {
        set("broker.shared_subscription_strategy".to_owned(), section.get("shared_subscription_strategy"));
    }
    for (group, section) in broker.get("shared_subscription_group").members() {
        set(format!("broker.{}.shared_subscription_strategy", group.replace('.', "\\.")), section.get("strategy"));
        section.get("initial_sticky_pick").ignore("the first choice of a sticky group is random");
    }
    broker.ignore_keys(
        "enable_session_registry session_history_retain session_locking_strategy shared_dispatch_ack_enabled route_batch_clean \
         perf routing",
        "sessions and routes are kept in another way here",
    );
}

pub(super) fn show(settings: &Settings) -> Value {
    let of_zone = |zone: &Zone| {
        let prefix = format!("zone.{}.", zone.name);
        let (mut all, mut mqtt) = (keys::show(BESIDE_MQTT, settings, &prefix), keys::show(GENERAL, settings, &prefix));
        keys::extend(&mut mqtt, keys::show(OF_ZONE, settings, &prefix));
        keys::extend(&mut mqtt, crate::attributes::to_document(zone).into());
        mqtt["keepalive_multiplier"] = (zone.keepalive_backoff * 2.0).into();
        let priorities: Map<String, Value> =
            zone.mqueue_priorities.iter().map(|(topic, it)| (topic.clone(), (*it).into())).collect();
        mqtt["mqueue_priorities"] = if priorities.is_empty() { "disabled".into() } else { priorities.into() };
        for word in ["peer_cert_as_username", "peer_cert_as_clientid"] {
            let listeners = settings.listeners.iter().filter(|listener| listener.zone.name == zone.name);
            let mut keys = listeners.map(|it| format!("listener.{}.{}.{word}", it.protocol.as_str(), it.name));
            mqtt[word] = keys.find_map(|key| settings.effective_value(&key)).unwrap_or("disabled").into();
        }
        all["mqtt"] = mqtt;
        all
    };
    let mut all = settings.zones.get(DEFAULT_ZONE).map_or_else(|| json!({}), |zone| of_zone(zone));
    // A zone shows only its differences, so that it goes on inheriting when this text is loaded.
    let mut zones = Map::new();
    for zone in settings.zones.values().filter(|zone| !["", DEFAULT_ZONE].contains(&zone.name.as_str())) {
        let mut own = of_zone(zone).as_object().cloned().unwrap_or_default();
        own.retain(|section, members| {
            members.as_object_mut().into_iter().for_each(|it| it.retain(|word, value| all[section][word] != *value));
            *members != json!({})
        });
        zones.extend((!own.is_empty()).then(|| (zone.name.clone(), own.into())));
    }
    all["zones"] = zones.into();
    all["mqtt"]["shared_subscription_strategy"] =
        settings.effective_value("broker.shared_subscription_strategy").into();
    let (count, window, ban) = settings.access.flapping;
    let policy = json!({"max_count": count, "window_time": duration_text(window), "ban_time": duration_text(ban)});
    keys::extend(&mut all["flapping_detect"], policy);
    all
}
