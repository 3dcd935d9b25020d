//! Turns the settings of the listeners' zones into those of the node (decisions/migration.md#imported-access-holds-for-the-whole-node). A zone keeps
//! only the values in which it differs.
//!
//! So one change by the operator reaches all listeners, and a listener or gateway that is added later is protected too.

use crate::conf::Conf;
use crate::conversion::Conversion;

/// The node's key of a setting, the value of a zone without a line, and all values from the strictest on. Without that order a
/// setting moves only if all zones agree.
const SETTINGS: [(&str, &str, &[&str]); 11] = [
    ("allow_anonymous", "false", &["false", "without_username", "true"]),
    ("acl_nomatch", "deny", &["deny", "allow"]),
    ("acl_read_check", "auto", &["both", "delivery", "auto"]),
    ("acl_deny_action", "ignore", &["ignore"]),
    ("mqtt.shared_subscription", "true", &["false", "true"]),
    ("mqtt.retain_available", "true", &["false", "true"]),
    ("mqtt.max_qos_allowed", "2", &["0", "1", "2"]),
    ("mqtt.mountpoint", "", &[]),
    ("mqtt.clientid_prefix", "", &[]),
    ("mqtt.max_packet_size", "", &[]),
    ("mqtt.max_topic_alias", "", &[]),
];

pub(crate) fn gather(conf: &Conf, out: &mut Conversion) {
    for (node_key, default, order) in SETTINGS {
        let name = node_key.trim_start_matches("mqtt.");
        let keys: Vec<String> = conf.listeners.iter().map(|it| format!("zone.{}.{name}", it.zone)).collect();
        let value_of = |key: &String| out.settings.get(key).map_or(default, |it| it.value.as_str()).to_owned();
        let values: Vec<String> = keys.iter().map(value_of).collect();
        let Some(strictest) = values.iter().min_by_key(|value| order.iter().position(|it| *it == value.as_str()))
        else {
            continue;
        };
        if order.is_empty() && values.iter().any(|value| value != strictest) {
            continue;
        }
        for (key, value) in keys.into_iter().zip(&values) {
            if value == strictest {
                let moved = out.settings.remove(&key).map(|setting| (node_key.to_owned(), setting));
                out.settings.extend(moved);
            } else if !out.settings.contains_key(&key) {
                out.set(key, value, None);
            }
        }
    }
}
