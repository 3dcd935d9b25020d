//! Ports that lack a protection which the rest of the configuration has. They are probably mistakes, and raise alarms.

use config::gateways::{Gateway, Kind};
use config::{AnonymousPolicy, Listener, Settings, SourcePurpose, Verdict, Zone};

use crate::findings::login_remedy;
use crate::ports::{ClientPort, anonymous_key, deciding_key, is_internal, own_key};
use crate::report::{Finding, Port};

/// The zones of the shipped listeners, without and with `EMQX_COMPAT=5`.
const MAIN_ZONES: [&str; 2] = ["external", "default"];

/// A setting, and a test whether a zone has its protection.
type Protection = (&'static str, fn(&Zone) -> bool);

/// Protections that all listeners are expected to have if a main zone has them.
const OF_MAIN_ZONE: [Protection; 3] = [
    ("acl_nomatch", |zone| zone.acl_nomatch == Verdict::Deny),
    ("acl_read_check", Zone::checks_deliveries),
    ("mqtt.client_attrs", |zone| !zone.client_attrs.is_empty()),
];

pub(crate) fn findings(settings: &Settings, ports: &[ClientPort<'_>]) -> Vec<Finding> {
    let is_closed =
        ports.iter().any(|(it, port)| it.gateway.is_none() && !port.login.is_open() && !port.login.needs_key);
    let mut all = Vec::from_iter(removed_source(settings, ports));
    if is_closed {
        all.extend(internal_zone(ports));
        all.extend(settings.gateways.iter().filter_map(|gateway| open_gateway(settings, gateway, ports)));
    }
    let checked = ports.iter().filter(|(listener, _)| listener.zone.name != "internal");
    all.extend(checked.filter_map(|(listener, port)| omitted_settings(settings, listener, port)));
    all
}

fn internal_zone(ports: &[ClientPort<'_>]) -> Option<Finding> {
    let is_exposed =
        |(it, port): &&ClientPort<'_>| it.zone.name == "internal" && !is_internal(it) && port.login.is_open();
    let (_, Port { name, address, .. }) = ports.iter().find(is_exposed)?;
    let text = format!("{name} on {address} admits everybody, although the node refuses anonymous clients");
    let remedy = "bind it to 127.0.0.1, or give it another zone than internal";
    Some(Finding::new("internal_zone", vec![name.clone()], text, remedy).with_alarm("internal_zone"))
}

fn open_gateway(settings: &Settings, gateway: &Gateway, ports: &[ClientPort<'_>]) -> Option<Finding> {
    let (listener, port) = ports.iter().find(|(it, port)| it.gateway == Some(gateway.kind) && port.login.is_open())?;
    // The own settings of STOMP are no sign of a choice, as EMQ X 4.4 ships them open.
    let is_chosen = anonymous_key(settings, listener).starts_with("zone.")
        || (gateway.kind != Kind::Stomp && listener.zone.allow_anonymous != AnonymousPolicy::Allow)
        || port.login.sources.iter().any(|source| source.starts_with("auth.source."));
    let text = format!("{} admits everybody, although other listeners ask for a login", gateway.kind.protocol_name());
    let finding = Finding::new("open_gateway", vec![port.name.clone()], text, login_remedy(settings, listener));
    (!is_chosen).then(|| finding.with_alarm(gateway.kind.plugin()))
}

fn omitted_settings(settings: &Settings, listener: &Listener, port: &Port) -> Option<Finding> {
    let zone = &*listener.zone;
    let main_zones = || settings.listeners.iter().map(|it| &*it.zone).filter(|it| MAIN_ZONES.contains(&&*it.name));
    let is_unset = |general: &str| settings.values.text(&deciding_key(settings, listener, general)).is_none();
    let is_inherited = |general: &str| deciding_key(settings, listener, general) == general;
    let switches = [("enable_acl", zone.enable_acl), ("enable_ban", zone.enable_ban)];
    let mut lacking: Vec<&str> =
        switches.iter().filter(|(key, is_on)| !is_on && is_unset(key)).map(|it| it.0).collect();
    let is_omitted =
        |(key, has): &&Protection| zone.enable_acl && !has(zone) && main_zones().any(has) && is_inherited(key);
    lacking.extend(OF_MAIN_ZONE.iter().filter(is_omitted).map(|(key, _)| *key));
    let has_tenants = |it: &Listener| it.zone.mountpoint.as_ref().is_some_and(|mount| mount.contains(['%', '$']));
    if settings.listeners.iter().any(has_tenants) && is_unset("mqtt.mountpoint") {
        lacking.push("mqtt.mountpoint");
    }
    if listener.gateway.is_none() {
        let is_open = port.login.unknown_users && anonymous_key(settings, listener) == "allow_anonymous";
        if is_open && main_zones().any(|it| it.allow_anonymous != AnonymousPolicy::Allow) {
            lacking.push("allow_anonymous");
        }
        let binds_ids = main_zones().any(|it| it.use_username_as_clientid);
        if binds_ids && own_key(settings, listener, "use_username_as_clientid").is_none() {
            lacking.push("use_username_as_clientid");
        }
    }
    let text = format!("{} is open by omission, as it lacks the protection of {}", port.name, lacking.join(", "));
    let remedy = "give it the zone of a protected listener, or add these settings for the node or for its zone";
    (!lacking.is_empty())
        .then(|| Finding::new("omission", vec![port.name.clone()], text, remedy).with_alarm(&port.name))
}

/// Reports a listener that the files protect with a source, which a value of the cluster has removed or switched off. That
/// outlasts a restart, so the files alone give a wrong picture.
fn removed_source(settings: &Settings, ports: &[ClientPort<'_>]) -> Option<Finding> {
    settings.layers.files.names_under_prefix("auth.source").into_iter().find_map(|name| {
        let source = SourcePurpose::Login.key_of(name);
        let in_files = |field: &str| settings.layers.files.text(&format!("{source}.{field}"));
        let in_cluster = |field: &str| settings.layers.cluster_value(&format!("{source}.{field}"));
        let is_on_in_files = in_files("type").is_some() && in_files("enable") != Some("false");
        let is_removed = is_on_in_files && (in_cluster("type") == Some("") || in_cluster("enable") == Some("false"));
        let covers =
            |port: &str| in_files("listener").is_none_or(|it| it == port || port.split(':').next() == Some(it));
        let mut open = ports.iter().filter(|(it, port)| port.login.is_open() && !it.zone.bypass_auth_plugins);
        let (_, Port { name, .. }) = open.find(|(_, port)| is_removed && covers(&port.name))?;
        let text =
            format!("{name} admits everybody, as a value of the cluster removes or disables {source} of the files");
        let remedy = format!("restore the source with `emqx_ctl conf unset {source}`, or delete it from the files too");
        Some(Finding::new("removed_source", vec![name.clone()], text, remedy).with_alarm("removed_source"))
    })
}
