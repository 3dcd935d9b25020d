//! Outgoing TLS that accepts any server, because a setting or a resource says so.

use config::Settings;

use crate::report::Finding;

const ID: &str = "unverified_server";

/// The beginnings of the keys of outgoing connections, each with the plugin that it needs.
const OUTGOING: [(&str, Option<&str>); 11] = [
    ("auth.source.", None),
    ("acl.source.", None),
    ("auth.http.", Some("emqx_auth_http")),
    ("auth.ldap.", Some("emqx_auth_ldap")),
    ("auth.mongo.", Some("emqx_auth_mongo")),
    ("auth.mysql.", Some("emqx_auth_mysql")),
    ("auth.pgsql.", Some("emqx_auth_pgsql")),
    ("auth.redis.", Some("emqx_auth_redis")),
    ("bridge.mqtt.", Some("emqx_bridge_mqtt")),
    ("exhook.server.", Some("emqx_exhook")),
    ("web.hook.", Some("emqx_web_hook")),
];

pub(crate) fn findings(settings: &Settings) -> Vec<Finding> {
    let is_in_use = |key: &str| {
        let owner = key.trim_end_matches("verify").trim_end_matches("ssl.");
        let is_loaded = |plugin: Option<&str>| plugin.is_none_or(|plugin| settings.modules.plugins.is_on(plugin));
        OUTGOING.iter().any(|(start, plugin)| key.starts_with(start) && is_loaded(*plugin))
            && settings.has_outgoing_tls(owner)
    };
    let lines = settings
        .values
        .iter()
        .filter(|(key, value)| key.ends_with(".verify") && ["false", "verify_none"].contains(value));
    let finding = |(key, _)| {
        let text = format!("{key} is off, so anybody on the way to that server can pass for it");
        Finding::new(ID, Vec::new(), text, "remove that line, and name the server's authority in cacertfile")
    };
    lines.filter(|(key, _)| is_in_use(key)).map(finding).collect()
}

/// Returns the finding about a stored resource that does not verify its server.
pub fn unverified_resource(id: &str) -> Finding {
    let text = format!("The resource {id} does not verify its server, so anybody on the way can pass for it");
    Finding::new(ID, Vec::new(), text, "set its verify to true, and name the server's authority in cacertfile")
}
