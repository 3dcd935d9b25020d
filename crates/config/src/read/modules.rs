//! Reads the modules and plugins: which of them are on, and the settings of the retainer.

use std::collections::BTreeSet;
use std::time::Duration;

use super::back_ends::is_back_end;
use super::reader::Reader;
use crate::input::Environment;
use crate::settings::{Modules, PushGateway, Retainer, SlowSubscriptions};
use crate::switches::{Switch, SwitchFile, Switches};
use crate::value;

/// Modules in the shipped list.
const MODULES: &[(&str, bool)] = &[
    ("emqx_mod_acl_internal", true),
    ("emqx_mod_presence", true),
    ("emqx_mod_trace", false),
    ("emqx_mod_delayed", false),
    ("emqx_mod_rewrite", false),
    ("emqx_mod_subscription", false),
    ("emqx_mod_topic_metrics", false),
    ("emqx_mod_slow_subs", false),
];

/// Plugins in the shipped list.
const PLUGINS: &[(&str, bool)] = &[
    ("emqx_management", true),
    ("emqx_dashboard", true),
    ("emqx_modules", false),
    ("emqx_recon", true),
    ("emqx_retainer", true),
    ("emqx_rule_engine", true),
    ("emqx_telemetry", true),
    ("emqx_bridge_mqtt", false),
];

/// Most slow subscriptions that a node lists.
const SLOW_MAX: usize = 1_000;

/// Modules and plugins whose function FlockMQ has.
const SUPPORTED: &[&str] = &[
    "emqx_mod_acl_internal",
    "emqx_mod_presence",
    "emqx_mod_delayed",
    "emqx_mod_trace",
    "emqx_mod_topic_metrics",
    "emqx_mod_slow_subs",
    "emqx_auth_mnesia",
    "emqx_auth_username",
    "emqx_auth_clientid",
    "emqx_dashboard",
    "emqx_management",
    "emqx_modules",
    "emqx_prometheus",
    "emqx_psk_file",
    "emqx_retainer",
];

/// The lists of `running` replace those of the files.
pub(super) fn modules(reader: &mut Reader, environment: &Environment, running: Option<&Modules>) -> Modules {
    // As in the container image of 4.4, these variables add names to the lists.
    let [modules, plugins] =
        ["EMQX_LOADED_MODULES", "EMQX_LOADED_PLUGINS"].map(|name| environment.names(name).collect());
    let key = "modules.loaded_file";
    let module_file = switch_file(reader, key, "data/loaded_modules", MODULES, modules);
    let loaded = running.map_or_else(|| switches(reader, key, &module_file), |it| it.loaded.clone());
    let key = "plugins.loaded_file";
    let plugin_file = switch_file(reader, key, "data/loaded_plugins", PLUGINS, plugins);
    let plugins = running.map_or_else(|| switches(reader, key, &plugin_file), |it| it.plugins.clone());
    reader.row_default("plugins.etc_dir");
    // The shipped lists contain unsupported names too. Only those that a user has added are reported.
    let unsupported = |all: &Switches, shipped: &[(&str, bool)]| -> Vec<String> {
        let is_supported = |name: &str| SUPPORTED.contains(&name) || is_back_end(name);
        let is_unsupported = |name: &str| !shipped.contains(&(name, true)) && !is_supported(name);
        all.listed_on().filter(|name| is_unsupported(name)).map(str::to_owned).collect()
    };
    let absent = [unsupported(&loaded, MODULES), unsupported(&plugins, PLUGINS)].concat();
    let on = |name: &str| loaded.is_on(name);
    let qos = reader.number::<u8>("module.presence.qos").unwrap_or(1);
    let max_delayed_messages = reader.limit("module.delayed.max_delayed_messages");
    let interval = Duration::from_millis(reader.number("prometheus.interval").unwrap_or(5_000));
    let gateway = reader.text("prometheus.push.gateway.server").filter(|server| !server.is_empty());
    let is_pushing = plugins.is_on("emqx_prometheus");
    Modules {
        push_gateway: gateway.filter(|_| is_pushing).map(|server| PushGateway { server, interval }),
        presence_qos: on("emqx_mod_presence").then_some(qos),
        acl_internal: on("emqx_mod_acl_internal"),
        delayed: on("emqx_mod_delayed"),
        absent,
        max_delayed_messages,
        slow_subscriptions: SlowSubscriptions {
            threshold: reader.duration("module.slow_subs.threshold"),
            expire_interval: reader.duration("module.slow_subs.expire_interval"),
            top_k_num: reader.number("module.slow_subs.top_k_num").unwrap_or(10).clamp(1, SLOW_MAX),
            until_acknowledged: reader.text("module.slow_subs.stats_type").as_deref() != Some("internal"),
        },
        loaded,
        plugins,
        module_file,
        plugin_file,
    }
}

fn switch_file(
    reader: &mut Reader,
    key: &str,
    usual: &str,
    shipped: &'static [(&'static str, bool)],
    forced: BTreeSet<String>,
) -> SwitchFile {
    let shown = reader.text(key).unwrap_or_else(|| usual.to_owned());
    SwitchFile { path: reader.root.join(&shown), shown, shipped, forced }
}

/// Reads a list, and adds the names of its variable.
fn switches(reader: &mut Reader, key: &str, file: &SwitchFile) -> Switches {
    let mut all = file.read().unwrap_or_else(|why| {
        reader.invalid(key, &why);
        file.as_shipped()
    });
    file.forced.iter().for_each(|name| all.set(name, Switch::On));
    all
}

pub(super) fn retainer(reader: &mut Reader, modules: &Modules) -> Retainer {
    // A number without a unit is milliseconds.
    let milliseconds = |text: &str| match value::integer(text) {
        Ok(number) => Ok(Duration::from_millis(u64::try_from(number).unwrap_or(0))),
        Err(_) => value::duration(text),
    };
    let payload = reader.size("retainer.max_payload_size").filter(|bytes| *bytes > 0);
    Retainer {
        enabled: modules.plugins.is_on("emqx_retainer"),
        max_retained_messages: reader.limit("retainer.max_retained_messages"),
        max_payload_size: payload.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
        expiry_interval: reader
            .parsed("retainer.expiry_interval", milliseconds)
            .filter(|time| !time.is_zero()),
        stop_publish_clear_msg: reader.truth("retainer.stop_publish_clear_msg"),
    }
}
