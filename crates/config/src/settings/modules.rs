//! The lists of modules and plugins, and the settings of modules.

use std::collections::BTreeMap;
use std::time::Duration;

use super::back_ends::is_back_end;
use super::monitoring::PushGateway;
use super::rewriting::Rewriting;
use crate::environment::Environment;
use crate::reader::{Reader, Setting, duration, flag, list, nonzero, number, string};
use crate::switches::{EnabledList, EnabledListFile, EnabledState};
use crate::table::{Row, rows, settings};
use crate::value::{check_between, check_not_negative};

settings! {
    /// Modules and plugins, and `module.*`. The lists of a running node replace those of the files.
    #[derive(Debug, Clone)]
    pub struct Modules(reader, environment: &Environment, running: Option<&Modules>) @ AtOnce {
        /// Switches the plugin or module with this name on or off, such as `plugins.preset.emqx_mod_rewrite = on`. A line for that
        /// name in `plugins.loaded_file` or `modules.loaded_file` wins; a load or an unload writes such a line.
        presets: BTreeMap<String, bool> = read_presets, ["plugins.preset.$name": Flag];
        /// File that lists the modules and whether they are on.
        module_file: EnabledListFile = |it| locate_enabled_list_file(it, MODULES, presets_of(&presets, is_module), environment.list_items("EMQX_LOADED_MODULES")),
            ["modules.loaded_file": Text = "data/loaded_modules" @ Restart];
        /// The list of modules.
        loaded: EnabledList = running.filter(|it| it.module_file.presets == module_file.presets).map_or_else(|| read_enabled_list(reader, &module_file), |it| it.loaded.clone());
        /// The file of the list of plugins. The loader reads the directory, before there are any settings.
        plugin_file: EnabledListFile = |[_directory, it]| locate_enabled_list_file(it, PLUGINS, presets_of(&presets, |name| !is_module(name)), environment.list_items("EMQX_LOADED_PLUGINS")), {
            /// Directory of the configuration files of the plugins. With `none` in `etc/emqx.conf`, that file has their settings too.
            "plugins.etc_dir": Text = "etc/plugins/" @ Restart;
            /// File that lists the plugins and whether they are on. Without `emqx_retainer` in it no message is retained.
            "plugins.loaded_file": Text = "data/loaded_plugins" @ Restart;
        };
        /// Plugins that are loaded beside those of `plugins.loaded_file`, separated by commas, such as `emqx_auth_jwt`.
        enabled: Vec<String> = plugin_names, ["plugins.enabled": Text];
        /// The list of plugins.
        plugins: EnabledList = enabled_plugin_list(reader, &plugin_file, &enabled, running);
        /// Modules and plugins that a user has switched on and FlockMQ does not have.
        absent: Vec<String> = [unsupported_names(&loaded, MODULES), unsupported_names(&plugins, PLUGINS)].concat();
        /// True if the rules of `acl_file` are checked.
        acl_internal: bool = loaded.is_on("emqx_mod_acl_internal");
        /// QoS of the `$SYS` messages about clients that connect and disconnect.
        presence_qos: Option<u8> = |it| loaded.is_on("emqx_mod_presence").then_some(number(it)),
            ["module.presence.qos": Integer = "1" where check_between::<0, 2>];
        /// True if `$delayed/SECONDS/TOPIC` delays a message.
        delayed: bool = loaded.is_on("emqx_mod_delayed");
        /// Maximum number of delayed messages (`$delayed/SECONDS/TOPIC`) on a node; 0 is no limit.
        max_delayed_messages: Option<u64> = nonzero(number), ["module.delayed.max_delayed_messages": Integer = "0" where check_not_negative];
        /// Receiver of the metrics; `None`: nothing is pushed.
        push_gateway: Option<PushGateway> =
            Some(PushGateway::read(reader)).filter(|it| !it.server.is_empty() && plugins.is_on("emqx_prometheus"));
        slow_subscriptions: SlowSubscriptions = SlowSubscriptions::read(reader);
        rewriting: Rewriting = Rewriting::read(reader);
    }

    /// `module.slow_subs.*`: the search for subscriptions that get their messages late.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct SlowSubscriptions(reader) @ AtOnce {
        /// Time of a message above which its subscription is listed as slow. `emqx_mod_slow_subs` must be on.
        threshold: Duration = duration, ["module.slow_subs.threshold": Duration = "500ms"];
        /// Time after which a subscription that is no longer slow leaves the list.
        expire_interval: Duration = duration, ["module.slow_subs.expire_interval": Duration = "300s"];
        /// Maximum number of slow subscriptions that a node lists, up to 1,000.
        top_k_num: usize = |it| number::<usize>(it).clamp(1, 1_000), ["module.slow_subs.top_k_num": Integer = "10"];
        /// Time that is measured, from the arrival of a message at the broker. internal: until it is sent to the client. whole, response:
        /// with QoS 1 and 2 until the client acknowledges it.
        until_acknowledged: bool = |it| !it.has_value("internal"),
            ["module.slow_subs.stats_type": OneOf["whole", "internal", "response"] = "whole"];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Modules::rows(), SlowSubscriptions::rows(), Rewriting::rows(), IGNORED.to_vec()].concat()
}

/// The error message for a user who tries to enable `emqx_exproto`.
pub const EXPROTO_REFUSAL: &str =
    "emqx_exproto is not available, and EMQX has removed it too: let your protocol's server connect by MQTT";

/// The modules in the shipped `loaded_modules` file, and whether each is on.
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

/// The plugins in the shipped `loaded_plugins` file, and whether each is on.
pub(super) const PLUGINS: &[(&str, bool)] = &[
    ("emqx_management", true),
    ("emqx_dashboard", true),
    ("emqx_modules", false),
    ("emqx_recon", true),
    ("emqx_retainer", true),
    ("emqx_rule_engine", true),
    ("emqx_telemetry", true),
    ("emqx_bridge_mqtt", false),
];

/// The modules and plugins of EMQ X that FlockMQ implements.
const SUPPORTED: &[&str] = &[
    "emqx_mod_acl_internal",
    "emqx_mod_presence",
    "emqx_mod_delayed",
    "emqx_mod_rewrite",
    "emqx_mod_subscription",
    "emqx_mod_trace",
    "emqx_mod_topic_metrics",
    "emqx_mod_slow_subs",
    "emqx_mod_sparkplug",
    "emqx_auth_mnesia",
    "emqx_auth_username",
    "emqx_auth_clientid",
    "emqx_bridge_mqtt",
    "emqx_coap",
    "emqx_dashboard",
    "emqx_exhook",
    "emqx_lwm2m",
    "emqx_management",
    "emqx_modules",
    "emqx_prometheus",
    "emqx_psk_file",
    "emqx_retainer",
    "emqx_rule_engine",
    "emqx_sn",
    "emqx_stomp",
    "emqx_web_hook",
];

/// Returns the location of a module or plugin list, with the names that an environment variable switches on, as in the
/// container image of EMQ X 4.4.
fn locate_enabled_list_file(
    setting: &Setting,
    shipped: &'static [(&'static str, bool)],
    presets: BTreeMap<String, bool>,
    forced: impl Iterator<Item = String>,
) -> EnabledListFile {
    let shown = string(setting);
    let path = setting.reader.root.join(&shown);
    EnabledListFile { key: setting.key.clone(), path, shown, shipped, forced: forced.collect(), presets }
}

fn read_presets(setting: &Setting) -> BTreeMap<String, bool> {
    let read = |(name, line): (&str, Setting)| {
        line.require(is_back_end(name) || SUPPORTED.contains(&name), "there is no plugin or module with this name");
        (name.to_owned(), flag(&line))
    };
    setting.instances().into_iter().map(read).collect()
}

fn is_module(name: &str) -> bool {
    name.starts_with("emqx_mod_")
}

fn presets_of(all: &BTreeMap<String, bool>, is_wanted: fn(&str) -> bool) -> BTreeMap<String, bool> {
    all.clone().into_iter().filter(|(name, _)| is_wanted(name)).collect()
}

/// Reads a module or plugin list, and switches on the names that an environment variable forces.
fn read_enabled_list(reader: &Reader, file: &EnabledListFile) -> EnabledList {
    let mut all = file.read().unwrap_or_else(|why| {
        reader.report_invalid(&file.key, &why);
        EnabledList::from_entries(file.shipped)
    });
    file.forced.iter().for_each(|name| all.set(name, EnabledState::On));
    all
}

fn plugin_names(setting: &Setting) -> Vec<String> {
    let names = list(setting);
    for name in &names {
        let is_plugin = is_back_end(name) || (SUPPORTED.contains(&name.as_str()) && !is_module(name));
        let unknown = format!("{name} is not among the names of `emqx_ctl plugins list`");
        setting.require(is_plugin, if name == "emqx_exproto" { EXPROTO_REFUSAL } else { &unknown });
    }
    names
}

/// Returns the list of enabled plugins. A running node keeps its current list, and reads it again only if `enabled` or a
/// preset has changed.
fn enabled_plugin_list(
    reader: &Reader,
    file: &EnabledListFile,
    enabled: &[String],
    running: Option<&Modules>,
) -> EnabledList {
    if let Some(running) = running.filter(|it| it.enabled == enabled && it.plugin_file.presets == file.presets) {
        return running.plugins.clone();
    }
    let mut all = read_enabled_list(reader, file);
    // The order of the plugin list is the order of authentication, so it must be the same after a restart.
    for name in enabled {
        all.set_and_move_to_end(name, EnabledState::On);
    }
    all
}

/// Returns the unsupported names that a user has added. The shipped lists contain unsupported names too.
fn unsupported_names(all: &EnabledList, shipped: &[(&str, bool)]) -> Vec<String> {
    let added = all.enabled_names().filter(|name| !shipped.contains(&(name, true)));
    added.filter(|name| !SUPPORTED.contains(name) && !is_back_end(name)).map(str::to_owned).collect()
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "module.slow_subs.notice_interval": Duration = "0s" => Later("slow subscriptions are listed, not published");
    "module.slow_subs.notice_qos": Integer = "0" => Later("slow subscriptions are listed, not published");
    "module.slow_subs.notice_batch_size": Integer = "500" => Later("slow subscriptions are listed, not published");
    "plugins.expand_plugins_dir": Text => NoEffect("what plugins of EMQ X do is part of the program");
};
