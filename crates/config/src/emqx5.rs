//! Help for users with a configuration of EMQX 5: the look of its files, and the names of its keys in 4.x.

use crate::groups::find_declaration;

/// The advice for a user whose files or variables are those of EMQX 5.
pub(crate) const MODE_ADVICE: &str = "Set EMQX_COMPAT=5 to run an installation of EMQX 5 as it is";

/// Keys of EMQX 5 and the equivalent keys of 4.x. `*` stands for one user-chosen word, the same on both sides. The first
/// match wins.
const KEYS: &[(&str, &str)] = &[
    ("cluster.discovery_strategy", "cluster.discovery"),
    ("cluster.dns.record_type", "cluster.dns.type"),
    ("cluster.etcd.ssl_options.certfile", "cluster.etcd.ssl.certfile"),
    ("cluster.etcd.ssl_options.keyfile", "cluster.etcd.ssl.keyfile"),
    ("cluster.etcd.ssl_options.cacertfile", "cluster.etcd.ssl.cacertfile"),
    ("listeners.*.default.bind", "listener.*.external"),
    ("listeners.*.*.bind", "listener.*.*"),
    ("listeners.*.default.ssl_options.*", "listener.*.external.*"),
    ("listeners.*.*.ssl_options.*", "listener.*.*.*"),
    ("listeners.*.default.tcp_options.*", "listener.*.external.*"),
    ("listeners.*.*.tcp_options.*", "listener.*.*.*"),
    ("listeners.*.default.websocket.*", "listener.*.external.*"),
    ("listeners.*.*.websocket.*", "listener.*.*.*"),
    ("listeners.*.default.mountpoint", "zone.external.mountpoint"),
    ("listeners.*.default.enable_authn", "allow_anonymous"),
    ("listeners.*.*.enable_authn", "allow_anonymous"),
    ("listeners.*.default.*", "listener.*.external.*"),
    ("listeners.*.*.*", "listener.*.*.*"),
    ("authentication", "allow_anonymous"),
    ("authorization.no_match", "acl_nomatch"),
    ("authorization.deny_action", "acl_deny_action"),
    ("authorization.sources", "acl_file"),
    ("authorization.cache.enable", "enable_acl_cache"),
    ("authorization.cache.max_size", "acl_cache_max_size"),
    ("authorization.cache.ttl", "acl_cache_ttl"),
    ("dashboard.default_username", "dashboard.default_user.login"),
    ("dashboard.default_password", "dashboard.default_user.password"),
    ("dashboard.listeners.*.bind", "dashboard.listener.*"),
    ("log.console.enable", "log.to"),
    ("log.file.enable", "log.to"),
    ("log.console.*", "log.*"),
    ("log.file.rotation_count", "log.rotation.count"),
    ("log.file.rotation_size", "log.rotation.size"),
    ("log.file.to", "log.file"),
    ("log.file.path", "log.file"),
    ("log.file.*", "log.*"),
    ("log.console_handler.*", "log.*"),
    ("log.file_handlers.*.level", "log.level"),
    ("log.file_handlers.*.file", "log.file"),
    ("delayed.max_delayed_messages", "module.delayed.max_delayed_messages"),
    ("flapping_detect.*", "flapping_detect_policy"),
    ("force_shutdown.*", "zone.external.force_shutdown_policy"),
    ("mqtt.keepalive_multiplier", "zone.external.keepalive_backoff"),
    ("mqtt.shared_subscription_strategy", "broker.shared_subscription_strategy"),
    ("mqtt.*", "zone.external.*"),
    ("retainer.msg_expiry_interval", "retainer.expiry_interval"),
    ("retainer.backend.max_retained_messages", "retainer.max_retained_messages"),
];

/// Returns the key of 4.x with the meaning of a key of EMQX 5.
pub fn emqx4_key_for(key: &str) -> Option<String> {
    // Keys of list elements contain an index, such as `authentication.1.backend`.
    let key = if key.starts_with("authentication.") { "authentication" } else { key };
    let key = if key.starts_with("authorization.sources.") { "authorization.sources" } else { key };
    let words: Vec<&str> = key.split('.').collect();
    KEYS.iter().find_map(|(theirs, ours)| {
        let theirs: Vec<&str> = theirs.split('.').collect();
        let fits = theirs.len() == words.len()
            && theirs.iter().zip(&words).all(|(theirs, word)| *theirs == "*" || theirs == word);
        if !fits {
            return None;
        }
        let mut chosen = theirs.iter().zip(&words).filter(|(theirs, _)| **theirs == "*").map(|(_, word)| *word);
        let ours = ours.split('.').map(|word| if word == "*" { chosen.next().unwrap_or(word) } else { word });
        let ours = ours.collect::<Vec<_>>().join(".");
        find_declaration(&ours).is_some().then_some(ours)
    })
}

/// Returns advice if the 4.x key takes different values than its EMQX 5 equivalent. For example, `authentication.1.enable =
/// true` must not become `allow_anonymous = true`.
pub(crate) fn different_values_advice(key_in_4: &str) -> Option<String> {
    const ENDS: [&str; 4] = ["acl_file", "log.to", "_policy", "keepalive_backoff"];
    if key_in_4 == "allow_anonymous" {
        return Some("Here allow_anonymous = false and a plugin for authentication keep clients out".to_owned());
    }
    let differs = ENDS.iter().any(|end| key_in_4.ends_with(end));
    differs.then(|| format!("Here {key_in_4} has that task, with other values"))
}

/// Returns the number of the first line that opens a block in braces, as in HOCON or JSON.
pub(crate) fn first_hocon_block_line(text: &str) -> Option<usize> {
    let opens = |line: &str| {
        let line = line.trim();
        let rest = line.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "_-.\"".contains(c));
        let block = rest.trim_start();
        let assigned = block.strip_prefix([':', '=']).map(str::trim_start);
        line.starts_with("{\"") || (rest != line && (block.starts_with('{') || matches!(assigned, Some("{" | "["))))
    };
    text.lines().position(opens).map(|index| index + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_a_declared_counterpart() {
        for (theirs, _) in KEYS {
            let example = match *theirs {
                "listeners.*.default.ssl_options.*" => "listeners.ssl.default.ssl_options.certfile".to_owned(),
                "listeners.*.*.ssl_options.*" => "listeners.wss.a.ssl_options.verify".to_owned(),
                "listeners.*.default.websocket.*" => "listeners.ws.default.websocket.mqtt_path".to_owned(),
                "listeners.*.*.websocket.*" => "listeners.ws.a.websocket.mqtt_path".to_owned(),
                "log.console.*" | "log.file.*" | "log.console_handler.*" => theirs.replace('*', "level"),
                "mqtt.*" => "mqtt.max_inflight".to_owned(),
                "dashboard.listeners.*.bind" => "dashboard.listeners.http.bind".to_owned(),
                _ if theirs.ends_with("tcp_options.*") => {
                    format!("{}backlog", theirs.trim_end_matches('*')).replacen('*', "tcp", 1).replace('*', "a")
                }
                _ => {
                    let last = theirs.strip_suffix(".*").map(|front| format!("{front}.max_connections"));
                    last.unwrap_or_else(|| (*theirs).to_owned()).replacen('*', "tcp", 1).replace('*', "a")
                }
            };
            assert!(emqx4_key_for(&example).is_some(), "{theirs} by {example}");
        }
    }

    #[test]
    fn keys_of_5_are_translated_to_keys_of_4() {
        let cases = [
            ("listeners.tcp.default.bind", Some("listener.tcp.external")),
            ("listeners.ssl.mine.max_connections", Some("listener.ssl.mine.max_connections")),
            ("cluster.discovery_strategy", Some("cluster.discovery")),
            ("authentication.1.backend", Some("allow_anonymous")),
            ("authorization.no_match", Some("acl_nomatch")),
            ("mqtt.session_expiry_interval", Some("zone.external.session_expiry_interval")),
            ("log.file.level", Some("log.level")),
            ("listeners.tcp.default.nonsense", None),
            ("cluster.autohael", None),
        ];
        for (theirs, ours) in cases {
            assert_eq!(emqx4_key_for(theirs).as_deref(), ours, "{theirs}");
        }
    }

    #[test]
    fn a_block_in_braces_is_detected_as_hocon() {
        for text in
            ["a {", "# x\na {", "a = {\n}", "a: {", "listeners.tcp.default { bind = 1883 }", "a = [\n]", "\"a\" {"]
        {
            assert_eq!(first_hocon_block_line(text), Some(1 + usize::from(text.starts_with('#'))), "{text}");
        }
        for text in ["a = 1", "## a {", "{{ template }}", "a = {\"b\": 1}", "a = $(b)", "include x", "}"] {
            assert_eq!(first_hocon_block_line(text), None, "{text}");
        }
    }
}
