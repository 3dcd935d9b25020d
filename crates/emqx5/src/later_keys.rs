//! Keys of EMQX 5.9 and later that no translator takes. Their dashboards write the defaults of all keys into `cluster.hocon`.
//!
//! A pattern is a sequence of words anywhere in a key, so it also covers zones, listeners and all keys below it.

use std::collections::BTreeSet;

use config::Origin;

use crate::entry::Entry;

/// Keys that restrict nobody, whatever their value is, and the reason why they have no effect.
const HARMLESS: [(&str, &str); 4] = [
    ("max_conn_burst messages_burst bytes_burst", "the rates hold without a further burst"),
    (
        "ssl_options.session_tickets node.tls_stateless_tickets_seed",
        "reuse_sessions decides whether TLS sessions are resumed",
    ),
    (
        "tcp_backend middlebox_comp_mode max_inactive health_check_timeout health_check_interval_jitter \
         cluster.durable_timers cluster.heartbeat_interval cluster.missed_heartbeats",
        "these keys of EMQX 5.9 and later only tune connections and timers",
    ),
    (
        "prometheus.namespaced_metrics_limiter builtin_record_count_refresh_interval",
        "there are no metrics of namespaces",
    ),
];

/// Keys that can protect something, and the spellings of the default, which asks for nothing further.
const PROTECTING: [(&str, &str); 15] = [
    ("precondition", ""),
    ("managed_certs", ""),
    ("authorization.include_mountpoint", "false"),
    ("mqtt.namespace_as_mountpoint", "false"),
    ("require_trusted_attributes", "false"),
    ("multi_tenancy.allow_only_managed_namespaces", "false"),
    ("multi_tenancy.default_max_sessions", "infinity"),
    ("multi_tenancy.post_auth_tns_expression", ""),
    ("node.default_listener_address", "0.0.0.0"),
    ("dashboard.default_mfa", "none"),
    ("dashboard.password_login", "both"),
    ("dashboard.password_expired_time", "0 0s"),
    ("dashboard.unsuccessful_login_max_attempts", "5"),
    ("dashboard.unsuccessful_login_lock_duration", "10m 600s 600"),
    ("dashboard.unsuccessful_login_interval", "5m 300s 300"),
];

/// Notes or refuses the keys of later versions that are left at and below an entry.
pub(crate) fn judge(section: &Entry) {
    let patterns = PROTECTING.iter().chain(&HARMLESS).flat_map(|(patterns, _)| patterns.split_whitespace());
    let last_words: BTreeSet<&str> = patterns.filter_map(|words| words.rsplit('.').next()).collect();
    for (entry, value) in section.untaken() {
        // A file may have very many unknown keys.
        if !entry.key().split('.').any(|word| last_words.contains(word)) {
            continue;
        }
        let key = format!(".{}.", entry.key());
        let matches = |patterns: &str| patterns.split_whitespace().any(|words| key.contains(&format!(".{words}.")));
        if let Some((_, defaults)) = PROTECTING.iter().find(|(pattern, _)| matches(pattern)) {
            if value.is_empty() || defaults.split(' ').any(|default| default == value) {
                entry.ignore("these keys of EMQX 5.9 and later have their defaults");
            } else if key.starts_with(".multi_tenancy.") || matches!(entry.origin(), Origin::Variable(_)) {
                // EMQX 5.8 starts with unknown sections and variables, so these are judged like any other leftover.
            } else {
                entry.refuse("this key of EMQX 5.9 or later cannot be applied here, and it may restrict access");
            }
        } else if let Some((_, why)) = HARMLESS.iter().find(|(patterns, _)| matches(patterns)) {
            entry.ignore(why);
        }
    }
}
