//! Converts the `connection` blocks into bridges that a whole cluster shares.

mod block;
#[cfg(test)]
mod tests;
mod tls;
mod topics;

use std::collections::BTreeSet;

use broker::ImportedSession;
use config::ServerAddress;
use mqtt::Message;
use mqtt::session::InflightEntry;

use crate::conf::{Block, Conf, Line};
use crate::conversion::Conversion;
use block::BridgeBlock;

const PLUGIN: &str = "emqx_bridge_mqtt";
const NO_ACL: &str = "Mosquitto checks neither a login nor an ACL for its own bridges, and nor does FlockMQ";
const ALWAYS_ON: &str = "the bridge stays connected, and connects again after each failure";
const OWN_WINDOW: &str = "the bridge chooses its own flow control and uses no topic aliases";
const BY_PINGS: &str = "the bridge detects a dead connection by its pings";

const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("local_username", NO_ACL),
    ("local_password", NO_ACL),
    ("local_clientid", "a bridge has no session in its own cluster"),
    ("idle_timeout", ALWAYS_ON),
    ("threshold", ALWAYS_ON),
    ("bridge_attempt_unsubscribe", "the bridge unsubscribes only the filters that are removed from its settings"),
    ("bridge_bind_address", "any node may connect, from the address that its routing table chooses"),
    ("bridge_max_topic_alias", OWN_WINDOW),
    ("bridge_receive_maximum", OWN_WINDOW),
    ("bridge_reload_type", "a bridge reconnects when its settings change"),
    ("bridge_tcp_keepalive", BY_PINGS),
    ("bridge_tcp_user_timeout", BY_PINGS),
];

pub(crate) fn convert(conf: &Conf, out: &mut Conversion) {
    let mut connections = BTreeSet::new();
    for (block, name) in conf.bridges.iter().zip(our_names(conf)) {
        if block.head.word().is_empty() || !connections.insert(block.head.word()) {
            out.refuse(&block.head.place, "each connection needs a name of its own");
        }
        out.plugins.insert(PLUGIN, true);
        let bridge = &mut BridgeBlock::new(block, &name, out);
        bridge.set_default("connections", "one");
        bridge.set_default("wait_for_cluster", "on");
        bridge.set_default("sync_retained", "on");
        convert_addresses(bridge);
        convert_protocol(bridge);
        convert_timers(bridge);
        convert_queue(conf, bridge);
        convert_identity(bridge);
        topics::convert(bridge);
        tls::convert(conf, bridge);
        for (option, why) in WITHOUT_EFFECT {
            bridge.ignore(option, why);
        }
    }
}

/// Returns true if a stored session is the local end of a bridge, and takes its unsent messages. The id of such a session
/// shows the host name that Mosquitto had, so the bridge keeps its client id even if the import runs on another host.
/// `unsent` has the messages that come before those of the session.
pub(crate) fn take_session(
    conf: &Conf,
    session: &ImportedSession,
    mut unsent: Vec<Message>,
    out: &mut Conversion,
) -> bool {
    let client_id = session.client_id.as_str();
    let remote_id = client_id.strip_prefix("local.");
    let is_owner = |block: &Block| match ["local_clientid", "remote_clientid"].map(|name| block.options.take(name)) {
        [Some(local), _] => local.value == client_id,
        [None, Some(remote)] => remote_id == Some(remote.value.as_str()),
        [None, None] => {
            remote_id.and_then(|id| id.strip_suffix(block.head.word())).is_some_and(|host| host.ends_with('.'))
        }
    };
    let owners = conf.bridges.iter().enumerate().filter(|(_, block)| is_owner(block));
    let Some((at, block)) = owners.max_by_key(|(_, block)| block.head.word().len()) else { return false };
    if let Some(id) =
        remote_id.filter(|_| !block.options.has("local_clientid") && !block.options.has("remote_clientid"))
    {
        set_client_id(&mut BridgeBlock::new(block, &our_names(conf)[at], out), id, &block.head);
    }
    let inflight = session.inflight.iter().filter_map(InflightEntry::message);
    unsent.extend(inflight.chain(session.queued.iter().map(|(message, _)| message)).cloned());
    let name = our_names(conf).swap_remove(at);
    if !unsent.is_empty() && BridgeBlock::new(block, &name, out).is_set("queue.replayq_dir") {
        out.unsent.entry(name).or_default().extend(unsent);
    } else if !unsent.is_empty() {
        out.note(
            &block.head.place,
            format!("the bridge has a clean session, so it drops {} unsent messages", unsent.len()),
        );
    }
    true
}

/// Returns a name for each bridge that can be a word of a key, of a variable and of a path.
fn our_names(conf: &Conf) -> Vec<String> {
    let mut used = BTreeSet::new();
    let name = |block: &Block| {
        let letter = |letter: char| if letter.is_ascii_alphanumeric() || letter == '-' { letter } else { '_' };
        let stem: String = block.head.word().chars().map(letter).take(64).collect();
        let (mut name, mut number) = (stem.clone(), 1);
        while !used.insert(name.to_lowercase()) {
            number += 1;
            name = format!("{stem}_{number}");
        }
        name
    };
    conf.bridges.iter().map(name).collect()
}

fn convert_addresses(bridge: &mut BridgeBlock<'_>) {
    let Some(line) = bridge.take("address") else {
        return bridge.refuse(bridge.head(), "the connection has no address");
    };
    let words = line.value.split(' ').filter(|word| !word.is_empty()).take_while(|word| !word.starts_with('#'));
    let addresses: Vec<String> = words.map(parse_address).collect::<Option<_>>().unwrap_or_default();
    let Some((first, others)) = addresses.split_first() else {
        return bridge.refuse(line, "address needs HOST or HOST:PORT, with spaces between several");
    };
    bridge.set("address", first, line);
    if !others.is_empty() {
        bridge.set("fallback_addresses", others.join(","), line);
    }
    if let Some((true, line)) = bridge.flag("round_robin") {
        bridge.set("round_robin", "on", line);
    }
}

/// The last colon always begins the port, so an IPv6 address has no brackets.
fn parse_address(word: &str) -> Option<String> {
    let (host, port) = word.rsplit_once(':').unwrap_or((word, "1883"));
    let is_host =
        !host.is_empty() && host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._:%".contains(letter));
    let port = port.parse().ok().filter(|port| is_host && *port > 0)?;
    Some(ServerAddress { host: host.to_owned(), port }.to_string())
}

fn convert_protocol(bridge: &mut BridgeBlock<'_>) {
    let mut is_v5 = false;
    if let Some(line) = bridge.take("bridge_protocol_version") {
        is_v5 = line.word() == "mqttv50";
        match line.word() {
            "mqttv31" => bridge.set("proto_ver", "mqttv3", line),
            "mqttv311" => bridge.set("proto_ver", "mqttv4", line),
            "mqttv50" => bridge.set("proto_ver", "mqttv5", line),
            _ => bridge.refuse(line, "bridge_protocol_version must be mqttv31, mqttv311 or mqttv50"),
        }
    }
    // With MQTT 5.0 Mosquitto always asks for the retain flags, and for no copies of its own messages.
    if bridge.is_on("try_private", true) || is_v5 {
        bridge.set_default("bridge_mode", true);
        bridge.set_default("bridge_mode_fallback", "on");
    }
    let expiry = bridge.number("bridge_session_expiry_interval", 0..=u32::MAX.into());
    match expiry.filter(|(seconds, _)| *seconds > 0) {
        Some((seconds, line)) => bridge.set("session_expiry", format!("{seconds}s"), line),
        None if is_v5 => bridge.set_default("session_expiry", 0),
        None => {}
    }
    if let Some((false, line)) = bridge.flag("bridge_outgoing_retain") {
        bridge.set("forward_retain_flag", "off", line);
    }
    if let Some((bytes @ 1.., line)) = bridge.number("bridge_max_packet_size", i64::MIN..=u32::MAX.into()) {
        bridge.set("max_packet_size", bytes, line);
    }
}

fn convert_timers(bridge: &mut BridgeBlock<'_>) {
    match bridge.number("keepalive_interval", i64::MIN..=u16::MAX.into()) {
        Some((seconds, line)) => bridge.set("keepalive", format!("{}s", seconds.max(5)), line),
        None => bridge.set_default("keepalive", "60s"),
    }
    if let Some(line) = bridge.take("restart_timeout") {
        // The line has a constant pause, or the shortest and the longest one.
        match line.value.split_whitespace().take(2).map_while(|word| word.parse::<i32>().ok()).last() {
            Some(seconds) => bridge.set("reconnect_interval", format!("{}s", seconds.max(1)), line),
            None => bridge.refuse(line, "restart_timeout needs a number of seconds"),
        }
    }
}

fn convert_queue(conf: &Conf, bridge: &mut BridgeBlock<'_>) {
    let mut is_lazy = false;
    if let Some(line) = bridge.take("start_type") {
        is_lazy = line.word() == "lazy";
        match line.word() {
            "automatic" => {}
            "lazy" | "once" => bridge.ignore("start_type", ALWAYS_ON),
            _ => bridge.refuse(line, "start_type must be automatic, lazy or once"),
        }
    }
    let is_clean = bridge.is_on("cleansession", false);
    bridge.set_default("clean_start", is_clean);
    if bridge.is_on("local_cleansession", is_clean) {
        return bridge.set_default("queue.offline", "none");
    }
    let is_true = |name| conf.global.take(name).is_some_and(|line| matches!(line.word(), "true" | "1"));
    if !is_true("queue_qos0_messages") && !is_lazy {
        bridge.set_default("queue.offline", "qos12");
    }
    if is_true("persistence") {
        bridge.set_default("queue.replayq_dir", "data/replayq");
    }
}

fn convert_identity(bridge: &mut BridgeBlock<'_>) {
    for (option, key) in [("remote_username", "username"), ("remote_password", "password")] {
        if let Some(line) = bridge.take(option) {
            bridge.set(key, &line.value, line);
        }
    }
    let (is_local, topic) = (bridge.is_on("notifications_local_only", false), bridge.take("notification_topic"));
    if bridge.is_on("notifications", true) {
        bridge.set_default("remote_state", if is_local { "off" } else { "on" });
        if let Some(line) = topic {
            set_state_topic(bridge, &line.value, line);
        }
    } else {
        bridge.ignore("notification_topic", "notifications are off");
    }
    if let Some(line) = bridge.take("remote_clientid") {
        return set_client_id(bridge, &line.value, line);
    }
    let head = bridge.head();
    match std::fs::read_to_string("/proc/sys/kernel/hostname") {
        Ok(host) => set_client_id(bridge, &format!("{}.{}", host.trim(), head.word()), head),
        Err(why) => bridge.refuse(head, format!("the host name cannot be read ({why}): add remote_clientid")),
    }
    let text = format!(
        "without remote_clientid the client id begins with the host name. Check {} if Mosquitto ran on another host or in a container",
        bridge.key("clientid")
    );
    bridge.out.note(&head.place, text);
}

/// Sets the client id, and the state topic if that depends on it.
fn set_client_id(bridge: &mut BridgeBlock<'_>, id: &str, line: &Line) {
    if id.is_empty() || id.contains("${node}") {
        return bridge.refuse(line, "the client id of a bridge must not be empty or contain ${node}");
    }
    bridge.set("clientid", id, line);
    if bridge.is_set("remote_state") && bridge.take("notification_topic").is_none() {
        set_state_topic(bridge, &format!("$SYS/broker/connection/{id}/state"), line);
    }
}

fn set_state_topic(bridge: &mut BridgeBlock<'_>, topic: &str, line: &Line) {
    if mqtt::topic::valid_name(topic, None) && !topic.contains("${node}") {
        bridge.set("state_topic", topic, line);
    } else {
        bridge.refuse(line, "the topic of the notifications must not be empty, or contain a wildcard or ${node}");
    }
}
