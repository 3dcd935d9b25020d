//! The limits of messages, queues and sessions, with the defaults of Mosquitto where ours differ.

#[cfg(test)]
mod tests;

use std::fmt::Display;

use crate::conf::{Conf, Line};
use crate::conversion::{Conversion, Place};

/// The session expiry interval that MQTT reads as "never".
const NEVER_SECS: u64 = u32::MAX as u64;
/// Room for the topic and the properties beside a payload of `message_size_limit`.
const HEADER_BYTES: i64 = 4096;
/// The least limit of a queue whose size the file of Mosquitto names.
const QUEUE_BYTES: i64 = 1 << 30;
/// The size of a message that is assumed where Mosquitto limits only their number.
const MESSAGE_BYTES: i64 = 64 << 10;

pub(crate) fn convert(conf: &Conf, out: &mut Conversion) {
    let mut zones = Zones { conf, out };
    zones.convert_fixed_behavior();
    zones.convert_sizes();
    zones.convert_queues();
    zones.convert_sessions();
    zones.convert_delivery();
}

/// Writes the global options of Mosquitto into the zones of all listeners.
struct Zones<'a> {
    conf: &'a Conf,
    out: &'a mut Conversion,
}

impl Zones<'_> {
    fn set(&mut self, name: &str, value: impl Display, origin: Option<&Place>) {
        for listener in &self.conf.listeners {
            self.out.set(format!("zone.{}.{name}", listener.zone), &value, origin);
        }
    }

    fn convert_fixed_behavior(&mut self) {
        self.set("idle_timeout", "90s", None);
        self.set("strict_mode", true, None);
        self.out.set("mqtt.strict_mode", true, None);
        self.out.set("mqtt.max_topic_levels", 201, None);
        self.out.set("broker.shared_subscription_strategy", "round_robin", None);
        // The module would show the names and addresses of all clients to each reader of `$SYS/#`.
        self.out.plugins.insert("emqx_mod_presence", false);
    }

    fn convert_sizes(&mut self) {
        let global = &self.conf.global;
        let packet = global.take_number("max_packet_size", self.out).filter(|(bytes, _)| *bytes > 0);
        let payload = global.take_number("message_size_limit", self.out).filter(|(bytes, _)| *bytes > 0);
        let payload = payload.map(|(bytes, place)| (bytes.saturating_add(HEADER_BYTES), place));
        if let Some((bytes, place)) = payload {
            let text = "and a larger packet ends its connection. Mosquitto limits the payload, and drops the message";
            self.out
                .note(place, format!("message_size_limit becomes a max_packet_size of at most {bytes} bytes, {text}"));
        }
        let limit = packet.into_iter().chain(payload).min();
        self.set("max_packet_size", limit.map_or(0, |(bytes, _)| bytes), limit.map(|(_, place)| place));
        if limit.is_none() {
            let text = "packets may have any size, as in Mosquitto 1.6 and 2.0. For the limit of 2.1, set mqtt.max_packet_size = 2000000";
            self.out.note(&self.conf.place, text);
        }
    }

    /// A full queue of Mosquitto drops the newest message, and ours the oldest. So ours must be the larger one.
    fn convert_queues(&mut self) {
        let global = &self.conf.global;
        let messages = global.take_number("max_queued_messages", self.out);
        let bytes = global.take_number("max_queued_bytes", self.out).filter(|(bytes, _)| *bytes > 0);
        let count = messages.map_or(1000, |(count, _)| count.max(0));
        let kept = bytes.map_or(count.saturating_mul(MESSAGE_BYTES), |(bytes, _)| bytes.saturating_mul(2));
        let origin = bytes.or(messages).map(|(_, place)| place);
        self.set("max_mqueue_len", 0, origin);
        if kept == 0 {
            self.set("max_mqueue_bytes", 0, origin);
        } else if let Some(place) = origin {
            let megabytes = kept.max(QUEUE_BYTES) >> 20;
            self.set("max_mqueue_bytes", format!("{megabytes}MB"), origin);
            self.set("mqueue_overflow", "drop_oldest", origin);
            let text = "and then drops its oldest message. Mosquitto keeps fewer, and drops the newest";
            self.out.note(place, format!("the queue of a client holds {megabytes} MB, {text}"));
        }
        let qos0 = global.take_if_true("queue_qos0_messages", self.out);
        self.set("mqueue_store_qos0", qos0.is_some(), qos0.map(|line| &line.place));
        if count == 0 || count > 10_000 {
            self.set("max_mqueue_qos0_len", count, origin);
        }
    }

    fn convert_sessions(&mut self) {
        let global = &self.conf.global;
        let expiry = global.take("persistent_client_expiration");
        match expiry.and_then(|line| Some((expiration_secs(line, self.out)?, &line.place))) {
            Some((secs, place)) => {
                self.set("session_expiry_interval", format!("{secs}s"), Some(place));
                self.set("max_session_expiry_interval", format!("{secs}s"), Some(place));
            }
            None => self.set("session_expiry_interval", format!("{NEVER_SECS}s"), None),
        }
        if let Some((secs, place)) = global.take_number("max_keepalive", self.out).filter(|(secs, _)| *secs != 0) {
            self.set("max_keepalive", secs, Some(place));
            self.out.note(
                place,
                "max_keepalive holds for MQTT 5.0. Older clients keep a longer keep-alive, and are not refused",
            );
        }
        if let Some(line) = global.take("clientid_prefixes") {
            self.set("clientid_prefix", &line.value, Some(&line.place));
        }
    }

    fn convert_delivery(&mut self) {
        let global = &self.conf.global;
        let inflight = global.take_number("max_inflight_messages", self.out);
        let (window, origin) = (inflight.map_or(20, |(count, _)| count.max(0)), inflight.map(|(_, place)| place));
        self.set("max_inflight", window, origin);
        // A client of 3.1.1 cannot be told this limit, and would lose its connection at it.
        self.set("max_awaiting_rel", if window == 0 { 0 } else { window.max(1000) }, origin);
        if let Some(line) = global.take_if_true("upgrade_outgoing_qos", self.out) {
            self.set("upgrade_qos", "on", Some(&line.place));
        }
        if let Some(line) = global.take("retain_available").filter(|line| line.flag(self.out) == Some(false)) {
            self.set("retain_available", false, Some(&line.place));
        }
        if global.take_if_true("allow_duplicate_messages", self.out).is_none() {
            let place = global.last("allow_duplicate_messages").map_or(&self.conf.place, |line| &line.place);
            let text = "a message comes once for each matching subscription of a client, as in Mosquitto 2.1. Mosquitto 1.6 and 2.0 send one copy to a client of MQTT 3";
            self.out.note(place, text);
        }
        if let Some(line) = global.take_if_true("check_retain_source", self.out) {
            let text = "check_retain_source holds only for the import. Later a retained message stays when its publisher loses the right to write it";
            self.out.note(&line.place, text);
        }
    }
}

/// Reads a time such as `14d`. The `m` of Mosquitto is a month.
fn expiration_secs(line: &Line, out: &mut Conversion) -> Option<u64> {
    const DAY: u64 = 86_400;
    let units = [('s', 1), ('h', 3600), ('d', DAY), ('w', 7 * DAY), ('m', 30 * DAY), ('y', 365 * DAY)];
    let read =
        |(unit, secs): (char, u64)| Some(line.word().strip_suffix(unit)?.parse::<u64>().ok()?.saturating_mul(secs));
    let secs = units.into_iter().find_map(read).filter(|secs| *secs > 0);
    if secs.is_none() {
        out.refuse(
            &line.place,
            "persistent_client_expiration must be a number above 0 with one of the units s, h, d, w, m and y",
        );
    }
    secs.map(|secs| secs.min(NEVER_SECS))
}
