//! The effective policy of each port, and the settings that decide it.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use auth::{AskedSource, SourceOrigin, Stranger};
use config::gateways::{Options, Stomp};
use config::{HttpListener, ListenAddress, Listener, Origin, ProtoDist, Secret, Settings, secrets, ssl_dist};

use crate::Setup;
use crate::report::{Acl, Cause, Login, Port, Service};

/// A listener for MQTT or of a gateway, with its policy.
pub(crate) type ClientPort<'a> = (&'a Listener, Port);

pub(crate) fn of_clients(setup: Setup<'_>) -> Vec<ClientPort<'_>> {
    setup.settings.all_listeners().map(|listener| (listener, of_listener(setup, listener))).collect()
}

fn of_listener(setup: Setup<'_>, listener: &Listener) -> Port {
    let (Setup { settings, sources, .. }, zone) = (setup, &*listener.zone);
    let (login, acl_sources) = (login_of(setup, listener), sources.acl_sources_of(zone));
    let mut strangers = [Stranger::NAMED].into_iter().chain(login.anonymous.then_some(Stranger::ANONYMOUS));
    let opened_by = strangers.find_map(|it| sources.rule_that_opens(it, zone)).filter(|_| zone.enable_acl);
    Port {
        name: listener.full_name(),
        service: if listener.gateway.is_some() { Service::Gateway } else { Service::Mqtt },
        address: listener.address.to_string(),
        is_local: is_local(listener),
        tls: listener.tls.is_some(),
        zone: Some(zone.name.clone()).filter(|name| !name.is_empty()),
        login,
        acl: Some(Acl { enabled: zone.enable_acl, sources: names(&acl_sources), opened_by }),
        bans: Some(zone.enable_ban),
        mountpoint: zone.mountpoint.clone(),
        decided_by: [login_causes(setup, listener), topic_causes(settings, listener, &acl_sources)].concat(),
    }
}

fn is_local(listener: &Listener) -> bool {
    !matches!(listener.address, ListenAddress::Socket(at) if !at.ip().to_canonical().is_loopback())
}

/// Returns true for a listener like `internal` of EMQ X, which is meant to admit the programs of its host without checks.
pub(crate) fn is_internal(listener: &Listener) -> bool {
    listener.zone.name == "internal" && is_local(listener)
}

fn names(sources: &[AskedSource]) -> Vec<String> {
    sources.iter().map(|source| source.name.to_owned()).collect()
}

pub(crate) fn options_of<'a>(settings: &'a Settings, listener: &Listener) -> Option<&'a Options> {
    settings.gateways.iter().find(|gateway| Some(gateway.kind) == listener.gateway).map(|gateway| &gateway.options)
}

pub(crate) fn login_of(Setup { settings, sources, .. }: Setup<'_>, listener: &Listener) -> Login {
    let needs_key = listener.tls.as_ref().is_some_and(|tls| {
        let has_only_psk = tls.certificates.is_empty() || tls.ciphers.is_empty();
        (tls.verify_peer && tls.fail_if_no_peer_cert) || (tls.psk.is_some() && has_only_psk)
    });
    let admits = |stranger: Stranger<'_>| !needs_key && sources.admits(stranger, listener);
    let by_stomp = |stomp: &Stomp, stranger: Stranger<'_>| match stomp.own_verdict(stranger.username, stomp.has_guest())
    {
        Some(is_admitted) => is_admitted && admits(Stranger { password: None, is_vouched_for: true, ..stranger }),
        None => admits(stranger),
    };
    let mut known_by = names(&sources.logins_of(listener));
    let (anonymous, unknown_users) = match options_of(settings, listener) {
        None | Some(Options::Coap(_)) => (admits(Stranger::ANONYMOUS), admits(Stranger::NAMED)),
        Some(Options::Lwm2m(_)) => (admits(Stranger::ANONYMOUS), false),
        Some(Options::Sn(sn)) => {
            let (username, password) = (sn.username.as_deref(), sn.password.as_ref().map(Secret::reveal));
            (
                admits(Stranger { username, password, has_shared_login: username.is_some(), ..Stranger::ANONYMOUS }),
                false,
            )
        }
        Some(Options::Stomp(stomp)) => {
            known_by.splice(..0, stomp.login.as_ref().map(|_| "stomp.default_user".to_owned()));
            let admits_guest =
                stomp.has_guest() && by_stomp(stomp, Stranger { username: Some("guest"), ..Stranger::NAMED });
            (by_stomp(stomp, Stranger::ANONYMOUS), admits_guest || by_stomp(stomp, Stranger::NAMED))
        }
    };
    let keys =
        listener.tls.iter().flat_map(|tls| [("certificate", tls.certificate_is_login), ("psk", tls.psk_is_login)]);
    known_by.splice(..0, keys.filter(|(_, is_login)| *is_login).map(|(name, _)| name.to_owned()));
    let this_host = !anonymous && admits(Stranger { address: Ipv4Addr::LOCALHOST.into(), ..Stranger::ANONYMOUS });
    Login { anonymous, unknown_users, this_host, needs_key, sources: known_by }
}

/// Returns the key by which a listener or its zone has its own value of a setting.
pub(crate) fn own_key(settings: &Settings, listener: &Listener, setting: &str) -> Option<String> {
    let of_listener = format!("{}.{setting}", listener.key());
    // The mountpoint of LwM2M is a prefix of its five topics, and does not replace that of the zone.
    let of_listener = Some(of_listener).filter(|key| key != "lwm2m.mountpoint");
    let mut keys = of_listener.into_iter().chain([listener.zone.key(setting)]);
    keys.find(|key| settings.values.text(key).is_some_and(|value| value != "auto"))
}

/// Returns the key that gives a listener its value of a setting, such as `enable_acl` or `mqtt.mountpoint`.
pub(crate) fn deciding_key(settings: &Settings, listener: &Listener, general: &str) -> String {
    own_key(settings, listener, general.trim_start_matches("mqtt.")).unwrap_or_else(|| general.to_owned())
}

/// Returns the key that decides about clients that no source knows.
pub(crate) fn anonymous_key(settings: &Settings, listener: &Listener) -> String {
    let authn = format!("{}.enable_authn", listener.key());
    if settings.values.text(&authn) == Some("false") {
        authn
    } else {
        deciding_key(settings, listener, "allow_anonymous")
    }
}

fn login_causes(Setup { settings, sources, .. }: Setup<'_>, listener: &Listener) -> Vec<Cause> {
    const FURTHER: [&str; 9] = [
        "bypass_auth_plugins",
        "auth_sources",
        "user_group",
        "verify",
        "fail_if_no_peer_cert",
        "certificate_is_login",
        "psk_ciphers",
        "psk_is_login",
        "username",
    ];
    let asked = sources.logins_of(listener);
    // Named sources refuse all unknown clients, whatever the settings say.
    let has_named = asked.iter().any(|source| source.name.starts_with("auth.source."));
    let mut keys = Vec::from_iter((!has_named).then(|| anonymous_key(settings, listener)));
    keys.extend(FURTHER.iter().filter_map(|setting| own_key(settings, listener, setting)));
    if listener.access.iter().any(|rule| !rule.allow) {
        let prefix = format!("{}.access", listener.key());
        keys.extend(settings.values.names_under_prefix(&prefix).iter().map(|id| format!("{prefix}.{id}")));
    }
    let of_keys = keys.iter().map(|key| setting_cause(settings, "login", key));
    of_keys.chain(asked.iter().map(|source| source_cause(settings, "login", source))).collect()
}

fn topic_causes(settings: &Settings, listener: &Listener, acl_sources: &[AskedSource]) -> Vec<Cause> {
    let of = |part, general| setting_cause(settings, part, &deciding_key(settings, listener, general));
    // A gateway without a zone always checks the ACL and bans.
    let has_switches = listener.gateway.is_none() || !listener.zone.name.is_empty();
    let mut causes = Vec::from_iter(has_switches.then(|| of("acl", "enable_acl")));
    causes.extend(own_key(settings, listener, "acl_sources").map(|key| setting_cause(settings, "acl", &key)));
    causes.extend(acl_sources.iter().map(|source| source_cause(settings, "acl", source)));
    causes.extend(listener.zone.enable_acl.then(|| of("acl", "acl_nomatch")));
    causes.extend(listener.zone.checks_deliveries().then(|| of("acl", "acl_read_check")));
    causes.extend(has_switches.then(|| of("bans", "enable_ban")));
    causes.extend(listener.zone.mountpoint.as_ref().map(|_| of("mountpoint", "mqtt.mountpoint")));
    causes
}

pub(crate) fn setting_cause(settings: &Settings, part: &str, key: &str) -> Cause {
    let value = settings.effective_value(key).filter(|_| !secrets::is_secret(key));
    let what = value.map_or_else(|| key.to_owned(), |value| format!("{key} = {value}"));
    Cause { part: part.to_owned(), what, origin: origin_of(settings, key) }
}

fn origin_of(settings: &Settings, key: &str) -> String {
    let (value, origin) = settings.values.entry(key).unwrap_or(("", &Origin::Default));
    match settings.layers.files.entry(key) {
        Some((other, hidden @ Origin::Line { .. })) if hidden != origin && other != value => {
            format!("{origin}, which hides {hidden}")
        }
        _ => origin.to_string(),
    }
}

fn source_cause(settings: &Settings, part: &str, AskedSource { name, origin, .. }: &AskedSource) -> Cause {
    let origin = match origin {
        SourceOrigin::Users { group, .. } if group.is_empty() => "stored users".to_owned(),
        SourceOrigin::Users { group, .. } => format!("stored users of the group {group}"),
        SourceOrigin::BuiltInRules => "stored rules".to_owned(),
        SourceOrigin::File(path) => shown(settings, path),
        SourceOrigin::EditedFile => "stored text, which hides the ACL file".to_owned(),
        SourceOrigin::Settings if name.contains(".source.") => origin_of(settings, &format!("{name}.type")),
        SourceOrigin::Settings if *name == config::HOOK_SOURCE => "emqx_exhook".to_owned(),
        SourceOrigin::Settings => format!("emqx_auth_{name}"),
    };
    Cause { part: part.to_owned(), what: (*name).to_owned(), origin }
}

/// Returns a path as the settings name it.
pub(crate) fn shown(settings: &Settings, path: &Path) -> String {
    path.strip_prefix(&settings.root).unwrap_or(path).display().to_string()
}

pub(crate) fn of_operators_and_peers(settings: &Settings) -> Vec<Port> {
    let of_http = settings.management.listeners.iter().map(|listener| of_http(settings, listener));
    of_http.chain(settings.peer_addresses().next().map(|address| of_cluster(settings, address))).collect()
}

fn of_http(settings: &Settings, listener: &HttpListener) -> Port {
    let mut port = without_topics(&listener.name, Service::Http, listener.address);
    port.tls = listener.tls.is_some();
    port.login.needs_key = listener.tls.as_ref().is_some_and(|tls| tls.verify_peer && tls.fail_if_no_peer_cert);
    let has_applications = !listener.for_users || settings.management.api_v5;
    for (is_asked, source, key) in [
        (listener.for_users, "admins", "dashboard.default_user.login"),
        (has_applications, "applications", "management.default_application.enable"),
    ] {
        if is_asked {
            port.login.sources.push(source.to_owned());
            let stored = Cause { part: "login".into(), what: source.into(), origin: "stored accounts".into() };
            port.decided_by.extend([stored, setting_cause(settings, "login", key)]);
        }
    }
    if listener.for_users && settings.management.sso.is_enabled {
        port.login.sources.push("sso".to_owned());
        port.decided_by.push(setting_cause(settings, "login", "dashboard.sso.enable"));
    }
    port.decided_by.push(setting_cause(settings, "login", "dashboard.metrics_login"));
    port
}

fn of_cluster(settings: &Settings, address: SocketAddr) -> Port {
    let mut port = without_topics("cluster", Service::Cluster, address);
    port.tls = settings.cluster.proto_dist == ProtoDist::InetTls;
    port.login.needs_key =
        cluster_tls(settings).is_some_and(|it| it.server.verify_peer && it.server.fail_if_no_peer_cert);
    port.login.sources.push(if settings.node.cookie.is_some() { "cookie" } else { "secret" }.to_owned());
    let keys = ["node.cookie", "cluster.proto_dist"].into_iter().chain(port.tls.then_some("node.ssl_dist_optfile"));
    port.decided_by = keys.map(|key| setting_cause(settings, "login", key)).collect();
    port
}

pub(crate) fn cluster_tls(settings: &Settings) -> Option<ssl_dist::DistTls> {
    let file = settings.node.ssl_dist_optfile.as_ref().filter(|_| settings.cluster.proto_dist == ProtoDist::InetTls)?;
    ssl_dist::read(file, &settings.root).ok()
}

fn without_topics(name: &str, service: Service, address: SocketAddr) -> Port {
    Port {
        name: name.to_owned(),
        service,
        address: address.to_string(),
        is_local: address.ip().to_canonical().is_loopback(),
        tls: false,
        zone: None,
        login: Login::default(),
        acl: None,
        bans: None,
        mountpoint: None,
        decided_by: Vec::new(),
    }
}
