//! All setting declarations (rows), grouped by file and reference page section, and the lookup of a key's row.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::settings::back_ends::BackEnds;
use crate::settings::back_ends::table::BACK_ENDS;
use crate::settings::{
    access, alarms, back_ends, bridge, broker, cluster, exhook, gateways, listener, log, management, modules,
    monitoring, node, retainer, rule_engine, zone,
};
use crate::table::{Applies, Effect, Row, split_words};

/// A group of setting declarations in one file: `etc/emqx.conf`, or the file of a plugin under `etc/plugins/`.
pub(crate) struct SettingGroup {
    /// Name of the plugin, or `core`.
    pub name: &'static str,
    /// Heading on the reference page.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes the page"))]
    pub title: &'static str,
    /// The setting declarations, with `{a,b}` alternatives expanded so that each row has one key.
    pub rows: Vec<Row>,
}

/// Groups in the order of the reference page. The groups with the name `core` are together the keys of `etc/emqx.conf`.
pub(crate) static GROUPS: LazyLock<Vec<SettingGroup>> = LazyLock::new(|| {
    let [zones, listeners, management, of_gateways] =
        [zone::rows(), listener::rows(), management::rows(), gateways::rows()]
            .map(|rows| rows.into_iter().flat_map(expand_row).collect::<Vec<_>>());
    let (users, access) = access::rows().into_iter().partition(|row| row.key.starts_with("auth."));
    let access =
        [BackEnds::rows(), access, rows_with_prefixes(&zones, &["allow_", "uniform_", "enable_", "acl_"])].concat();
    let broker = [modules::rows(), broker::rows(), alarms::rows(), monitoring::CORE_TELEMETRY.to_vec()].concat();
    let sockets = rows_with_prefixes(&listeners, &["listener.tcp.", "listener.ssl.", "crl_", "listener.quic."]);
    let core = [
        ("core", "Cluster", cluster::rows()),
        ("core", "Node", [node::rows(), rows_with_prefixes(&listeners, &["node."])].concat()),
        ("core", "Log", log::rows()),
        ("core", "Authentication and ACL", access),
        (
            "core",
            "Named sources of authentication and ACL",
            back_ends::named::rows().into_iter().flat_map(expand_row).collect(),
        ),
        ("core", "MQTT", rows_with_prefixes(&zones, &["mqtt."])),
        ("core", "Zones", rows_with_prefixes(&zones, &["zone."])),
        ("core", "Listeners for TCP, TLS and QUIC", sockets),
        ("core", "Listeners for WebSocket", rows_with_prefixes(&listeners, &["listener.ws.", "listener.wss."])),
        ("core", "Broker", broker),
        ("core", "OpenTelemetry", monitoring::OpenTelemetry::rows()),
    ];
    let mut methods = vec![("emqx_auth_mnesia", "Built-in users", users)];
    for back_end in BACK_ENDS {
        let rows: Vec<_> = (back_end.rows)().into_iter().flat_map(expand_row).collect();
        methods.push((
            back_end.plugin,
            back_end.title,
            rows_with_prefixes(&rows, &[&format!("auth.{}.", back_end.name)]),
        ));
    }
    methods.sort_by_key(|(plugin, ..)| *plugin);
    let others = [
        ("emqx_bridge_mqtt", "Bridges", [&bridge::Bridge::rows(), bridge::IGNORED].concat()),
        ("emqx_exhook", "Hook servers", exhook::rows()),
        ("emqx_rule_engine", "Rules", rule_engine::RuleEngine::rows()),
        ("emqx_web_hook", "Web hooks", crate::WebHook::rows()),
        ("emqx_prometheus", "Prometheus", monitoring::prometheus_rows()),
        ("emqx_telemetry", "Usage data", monitoring::TELEMETRY.to_vec()),
        ("emqx_coap", "CoAP", rows_with_prefixes(&of_gateways, &["coap."])),
        ("emqx_exproto", "ExProto", mark_without_effect(gateways::exproto::ROWS, "emqx_exproto is not available")),
        ("emqx_lwm2m", "LwM2M", rows_with_prefixes(&of_gateways, &["lwm2m."])),
        ("emqx_sn", "MQTT-SN", rows_with_prefixes(&of_gateways, &["mqtt.sn."])),
        ("emqx_stomp", "STOMP", rows_with_prefixes(&of_gateways, &["stomp."])),
        ("emqx_psk_file", "Pre-shared keys", rows_with_prefixes(&listeners, &["psk."])),
        ("emqx_retainer", "Retained messages", retainer::rows()),
        ("emqx_management", "HTTP API", rows_with_prefixes(&management, &["management."])),
        ("emqx_dashboard", "Dashboard", rows_with_prefixes(&management, &["dashboard."])),
    ];
    core.into_iter()
        .chain(methods)
        .chain(others)
        .map(|(name, title, rows)| SettingGroup { name, title, rows })
        .collect()
});

/// Expands a row that declares several keys into one row per key. The new strings are leaked, as [`GROUPS`] is static.
fn expand_row(row: Row) -> Vec<Row> {
    if let Some(key) = row.general_key {
        let doc = format!("`{key}` for this zone.").leak();
        return vec![Row { key, default: row.general_default, ..row }, Row { doc, check: None, ..row }];
    }
    let [head, words, tail] = row.key.splitn(3, ['{', '}']).collect::<Vec<_>>()[..] else { return vec![row] };
    words.split(',').flat_map(|word| expand_row(Row { key: [head, word, tail].concat().leak(), ..row })).collect()
}

/// Selects the rows whose keys have these prefixes, in the order of the prefixes.
fn rows_with_prefixes(rows: &[Row], prefixes: &[&str]) -> Vec<Row> {
    prefixes.iter().flat_map(|prefix| rows.iter().filter(move |row| row.key.starts_with(prefix))).copied().collect()
}

/// Marks the rows of a plugin that FlockMQ does not have as having no effect.
fn mark_without_effect(rows: &[Row], why: &'static str) -> Vec<Row> {
    rows.iter().map(|row| Row { effect: Effect::NoEffect(why), ..*row }).collect()
}

pub(crate) fn all_rows() -> impl Iterator<Item = &'static Row> {
    GROUPS.iter().flat_map(|group| &group.rows)
}

/// Returns the rows of a plugin, or those of `core`.
pub(crate) fn rows_of(name: &str) -> impl Iterator<Item = &'static Row> {
    GROUPS.iter().filter(move |group| group.name == name).flat_map(|group| &group.rows)
}

/// Returns the path of the file for the keys of a group: `core`, or the name of a plugin.
pub(crate) fn file_of(group: &str) -> String {
    match group {
        "core" => "etc/emqx.conf".to_owned(),
        plugin => format!("etc/plugins/{plugin}.conf"),
    }
}

/// Returns the row that declares a key, and the name of its group.
pub(crate) fn find_declaration(key: &str) -> Option<(&'static str, &'static Row)> {
    static INDEX: LazyLock<RowIndex> = LazyLock::new(RowIndex::new);
    if let Some(found) = INDEX.exact.get(key) {
        return Some(*found);
    }
    let rows = INDEX.free.get(&split_words(key).count())?;
    rows.iter().find(|it| key.ends_with(it.last_word) && it.row.matches(key)).map(|it| (it.group, it.row))
}

/// Returns whether a key is that of a setting.
pub fn is_setting(key: &str) -> bool {
    find_declaration(key).is_some()
}

/// Returns whether a key is that of a setting which is not merely accepted.
pub fn has_effect(key: &str) -> bool {
    find_declaration(key).is_some_and(|(_, row)| row.effect == Effect::Works)
}

/// Returns when a running node starts to use a new value of a key. A key without an effect never needs a restart.
pub fn when_change_applies(key: &str) -> Applies {
    let row = find_declaration(key).filter(|(_, row)| row.effect == Effect::Works);
    row.map_or(Applies::AtOnce, |(_, row)| row.applies)
}

/// An index from keys to setting declarations (rows), each with the name of its group.
struct RowIndex {
    /// Rows whose key has no placeholder such as `$name`, by key.
    exact: BTreeMap<&'static str, (&'static str, &'static Row)>,
    /// Rows whose key has placeholders such as `$name`, by the number of words in the key.
    free: BTreeMap<usize, Vec<FreeRow>>,
}

struct FreeRow {
    group: &'static str,
    row: &'static Row,
    /// Empty if that word varies. It rules out most rows much faster than [`Row::matches`].
    last_word: &'static str,
}

impl RowIndex {
    fn new() -> Self {
        let mut index = Self { exact: BTreeMap::new(), free: BTreeMap::new() };
        for group in GROUPS.iter() {
            for row in &group.rows {
                if row.key.contains('$') {
                    let last_word = row.key.rsplit('.').next().filter(|word| !word.starts_with(['$', '{']));
                    let free = FreeRow { group: group.name, row, last_word: last_word.unwrap_or_default() };
                    index.free.entry(row.key.split('.').count()).or_default().push(free);
                } else {
                    index.exact.entry(row.key).or_insert((group.name, row));
                }
            }
        }
        index
    }
}
