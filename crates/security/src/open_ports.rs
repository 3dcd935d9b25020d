//! Ports that admit everybody, although the rest of the configuration asks for logins. They are probably mistakes, and raise alarms.

use config::gateways::{Gateway, Kind};
use config::{AnonymousPolicy, Settings, SourcePurpose};

use crate::findings::login_remedy;
use crate::ports::{ClientPort, anonymous_key, is_internal};
use crate::report::{Finding, Port};

pub(crate) fn findings(settings: &Settings, ports: &[ClientPort<'_>]) -> Vec<Finding> {
    let is_closed =
        ports.iter().any(|(it, port)| it.gateway.is_none() && !port.login.is_open() && !port.login.needs_key);
    let mut all = Vec::from_iter(removed_source(settings, ports));
    if is_closed {
        all.extend(internal_zone(ports));
        all.extend(settings.gateways.iter().filter_map(|gateway| open_gateway(settings, gateway, ports)));
    }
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
        let remedy = format!("restore the source with `flockmq conf unset {source}`, or delete it from the files too");
        Some(Finding::new("removed_source", vec![name.clone()], text, remedy).with_alarm("removed_source"))
    })
}
