//! `dashboard`, `api_key` and `prometheus`: the one HTTP port, and its callers.

use config::Settings;
use serde_json::{Value, json};

use super::tls;
use crate::entry::Entry;
use crate::keys::{self, Form, Key, key};
use crate::translation::Translation;

const KEYS: &[Key] = &[
    key("dashboard.default_username", "dashboard.default_user.login", Form::Text),
    key("dashboard.default_password", "dashboard.default_user.password", Form::Secret),
    key("dashboard.token_expired_time", "dashboard.token_expired_time", Form::Duration),
    key("api_key.bootstrap_file", "management.bootstrap_apps_file", Form::Path),
    key("prometheus.enable_basic_auth", "dashboard.metrics_login", Form::Flag),
];
const LISTENER: &[Key] =
    &[key("max_connections", "max_clients", Form::Integer).default("512"), key("inet6", "inet6", Form::Boolean)];

pub(super) fn translate(root: &Entry, out: &mut Translation) {
    let dashboard = root.get("dashboard");
    keys::apply(KEYS, root, "", out);
    // EMQX 5 creates no user then, so a password of the configuration must not count.
    for entry in ["default_username", "default_password"].map(|word| dashboard.get(word)).iter().filter(|it| it.is(""))
    {
        entry.warn("it is empty, so the default user gets a random password: `emqx ctl admins password`");
        out.set("dashboard.default_user.password", "", entry);
    }
    out.set_default("dashboard.api_v5", "on");
    for scheme in ["http", "https"] {
        translate_listener(&dashboard.get("listeners").get(scheme), scheme, out);
    }
    dashboard.ignore_keys(
        "sample_interval swagger_support i18n_lang bootstrap_users_file sso hwmark_expire_time",
        "this dashboard is another one",
    );
    dashboard.get("cors").is("false");
    dashboard.get("cors").ignore("pages of other origins cannot call the API");
    translate_prometheus(&root.get("prometheus"), out);
}

fn translate_listener(section: &Entry, scheme: &str, out: &mut Translation) {
    let (bind, key) = (section.get("bind"), format!("dashboard.listener.{scheme}"));
    let address = keys::read_address(&bind).filter(|address| address != "0" && !address.ends_with(":0"));
    let Some(address) = address.filter(|_| section.get("enable").flag() != Some(false)) else {
        // An object in place of the address comes from an unknown variable, which has to stay over.
        if !bind.is_object() && section.is_object() {
            section.members().iter().for_each(|(_, entry)| entry.accept());
        }
        return;
    };
    let prefix = format!("{key}.");
    out.set(key, address, &bind);
    keys::apply(LISTENER, section, &prefix, out);
    section.ignore_keys("num_acceptors backlog send_timeout ipv6_v6only", "the system has good values");
    if section.get("proxy_header").flag() == Some(true) {
        section
            .get("proxy_header")
            .warn("the HTTP port does not read the PROXY protocol: switch it off in the load balancer");
    }
    if scheme == "http" {
        return;
    }
    // Before 5.2 the options stood in the listener itself.
    for options in [section.clone(), section.get("ssl_options")] {
        keys::apply_without_defaults(&[tls::BASIC, tls::VERSIONS].concat(), &options, &prefix, out);
        options.get("verify").word(&["verify_none", "verify_peer"]);
        tls::translate_ciphers(&options.get("ciphers"), &prefix, out);
        tls::ignore_tuning(&options);
        options.ignore_keys("reuse_sessions honor_cipher_order handshake_timeout", "the system has good values");
    }
    tls::translate_basic(&section.get("ssl_options"), &prefix, out);
    for options in [section.clone(), section.get("ssl_options")] {
        tls::refuse_checks(&options, &prefix, out);
        tls::refuse_unusual(&options, &prefix, out);
    }
}

fn translate_prometheus(prometheus: &Entry, out: &mut Translation) {
    out.switch("emqx_prometheus", true, prometheus);
    let gateway = prometheus.get("push_gateway");
    // Before 5.4 the keys stood in `prometheus` itself.
    let (section, url) = if gateway.is_set() { (&gateway, "url") } else { (prometheus, "push_gateway_server") };
    let (url, interval) = (section.get(url), section.get("interval"));
    let (server, every) = (url.text(), interval.duration());
    if section.get("enable").flag() == Some(true) {
        out.set("prometheus.push.gateway.server", server.as_deref().unwrap_or("http://127.0.0.1:9091"), &url);
        out.set("prometheus.interval", every.map_or(15_000, |every| every.as_millis()), &interval);
    }
    section.ignore_keys(
        "headers job_name method",
        "metrics are pushed without further headers, under the job of the default name",
    );
    prometheus.ignore_keys(
        "collectors vm_dist_collector mnesia_collector vm_statistics_collector vm_system_info_collector vm_memory_collector \
         vm_msacc_collector",
        "these collectors are about Erlang",
    );
}

pub(super) fn show(settings: &Settings) -> Value {
    let mut all = keys::show(KEYS, settings, "");
    for scheme in ["http", "https"] {
        let key = format!("dashboard.listener.{scheme}");
        let (prefix, address) = (format!("{key}."), settings.effective_value(&key));
        let mut listener = keys::show(LISTENER, settings, &prefix);
        let address = address.unwrap_or("0");
        listener["bind"] = address.parse::<u16>().map_or_else(|_| address.into(), Value::from);
        if scheme == "https" {
            listener["ssl_options"] = keys::show(&[tls::BASIC, tls::VERSIONS].concat(), settings, &prefix);
        }
        all["dashboard"]["listeners"][scheme] = listener;
    }
    all["prometheus"]["push_gateway"] = settings.modules.push_gateway.as_ref().map_or_else(
        || json!({"enable": false}),
        |it| {
            let url = config::secrets::redacted_value("url", &it.server);
            json!({"enable": true, "url": url, "interval": crate::units::duration_text(it.interval)})
        },
    );
    all
}
