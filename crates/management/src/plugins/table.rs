//! The table of the EMQ X 4.4 plugins and modules that FlockMQ supports.

use std::sync::Arc;
use std::sync::LazyLock;

use config::BACK_ENDS;
use config::ReloadSection::{self, Prefix};

use super::handle::ModuleList;
use super::{PluginChange, PreparedChange, access, features, gateway};
use crate::Admin;

#[derive(Clone, Copy)]
pub struct Plugin {
    pub name: &'static str,
    pub description: &'static str,
    /// `auth`, `bridge`, `feature` or `protocol`; `None` for modules.
    pub kind: Option<&'static str>,
    /// The settings that a load or reload reads again.
    pub section: ReloadSection,
    pub(super) prepare: PrepareFn,
}

/// A function for the prepare phase of a load, unload or reload. It checks the change, but applies nothing.
type PrepareFn = for<'a> fn(&'a Arc<Admin>, &'a PluginChange) -> PreparedChange<'a>;

/// All plugins sorted by name, followed by all modules sorted by name.
pub static ROWS: LazyLock<Vec<Plugin>> = LazyLock::new(|| {
    let back_ends = BACK_ENDS.iter().map(|row| plugin(row.plugin, "auth", row.description, access::prepare_back_end));
    let mut all: Vec<Plugin> = back_ends.chain(OTHERS.iter().copied()).collect();
    all.sort_by_key(|plugin| (plugin.kind.is_none(), plugin.name));
    all
});

#[rustfmt::skip]
const OTHERS: &[Plugin] = &[
    plugin("emqx_auth_mnesia", "auth", "Users and ACL rules in the cluster", access::prepare_built_in_auth),
    plugin("emqx_bridge_mqtt", "bridge", "Bridges to other MQTT brokers", features::prepare_bridges),
    plugin("emqx_dashboard", "feature", "Dashboard and its HTTP API", features::prepare_dashboard),
    plugin("emqx_exhook", "feature", "Hook servers by gRPC", access::prepare_hook_servers),
    plugin("emqx_management", "feature", "HTTP API for applications", features::prepare_management),
    plugin("emqx_prometheus", "feature", "Metrics for a push gateway of Prometheus", features::prepare_nothing),
    plugin("emqx_psk_file", "feature", "Pre-shared keys", access::prepare_pre_shared_keys),
    plugin("emqx_retainer", "feature", "Retained messages", features::prepare_retainer),
    plugin("emqx_web_hook", "feature", "Events of clients and messages for a web server", features::prepare_web_hook),
    plugin("emqx_rule_engine", "feature", "Rules and their actions", features::prepare_rule_engine),
    plugin("emqx_coap", "protocol", "Gateway for CoAP", gateway::prepare),
    plugin("emqx_lwm2m", "protocol", "Gateway for LwM2M", gateway::prepare),
    plugin("emqx_sn", "protocol", "Gateway for MQTT-SN", gateway::prepare),
    plugin("emqx_stomp", "protocol", "Gateway for STOMP", gateway::prepare),
    module(auth::FILE_MODULE, "EMQ X Internal ACL Module", ReloadSection::None, access::prepare_acl_file),
    module("emqx_mod_delayed", "EMQ X Delayed Publish Module", Prefix("module.delayed."), features::prepare_delayed),
    module("emqx_mod_presence", "EMQ X Presence Module", Prefix("module.presence."), features::prepare_nothing),
    module("emqx_mod_rewrite", "EMQ X Topic Rewrite Module", Prefix("module.rewrite."), features::prepare_topic_rewrite),
    module("emqx_mod_slow_subs", "EMQ X Slow Subscribers Statistics Module", Prefix("module.slow_subs."), features::prepare_measurements),
    module("emqx_mod_sparkplug", "Births of Sparkplug as retained certificates", ReloadSection::None, features::prepare_sparkplug),
    module("emqx_mod_subscription", "EMQ X Subscription Module", Prefix("module.subscription."), features::prepare_auto_subscribe),
    module("emqx_mod_topic_metrics", "EMQ X Topic Metrics Module", ReloadSection::None, features::prepare_measurements),
    module("emqx_mod_trace", "EMQ X Trace Module", ReloadSection::None, features::prepare_traces),
];

const fn plugin(name: &'static str, kind: &'static str, description: &'static str, prepare: PrepareFn) -> Plugin {
    Plugin { name, description, kind: Some(kind), section: ReloadSection::Plugin(name), prepare }
}

const fn module(name: &'static str, description: &'static str, section: ReloadSection, prepare: PrepareFn) -> Plugin {
    Plugin { name, description, kind: None, section, prepare }
}

impl Plugin {
    pub fn list(&self) -> ModuleList {
        if self.kind.is_some() { ModuleList::Plugins } else { ModuleList::Modules }
    }
}
