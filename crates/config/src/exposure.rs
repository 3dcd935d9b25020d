//! Default (shipped) values that let unauthenticated clients or peers in. Alarms, `check_conf`, `cluster doctor` and the
//! responses to setting changes all use this list (ADR 0073).

use crate::settings::Settings;
use crate::settings::back_ends::named::listener_key;
use crate::settings::back_ends::table::BackEndSettings;
use crate::settings::gateways::{Gateway, Kind, Options, Stomp};
use crate::settings::listener::Listener;
use crate::settings::zone::AnonymousPolicy;
use crate::value::{ListenAddress, Secret};
use crate::{NamedSource, SourcePurpose};

/// The cookie of the shipped configuration, which everybody knows.
pub const SHIPPED_COOKIE: &str = "emqxsecretcookie";

/// A way to get into the node without real credentials, which its operator probably did not intend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exposure {
    /// The name of the plugin that causes the exposure, or `cookie`, `internal_zone` or `removed_source`.
    pub name: &'static str,
    /// A message for the operator, which includes the remedy.
    pub text: String,
}

type Check = fn(&Settings) -> Option<String>;

const CHECKS: [(&str, Check); 8] = [
    ("cookie", check_shipped_cookie),
    ("internal_zone", check_internal_zone),
    ("removed_source", check_removed_sources),
    ("emqx_auth_jwt", check_jwt_secret),
    ("emqx_stomp", |settings| check_gateway_sources(settings, Kind::Stomp).or_else(|| check_stomp_logins(settings))),
    ("emqx_sn", |settings| check_gateway_sources(settings, Kind::Sn)),
    ("emqx_coap", |settings| check_gateway_sources(settings, Kind::Coap)),
    ("emqx_lwm2m", |settings| check_gateway_sources(settings, Kind::Lwm2m)),
];

impl Exposure {
    /// Returns whether the plugin with this name can cause an exposure.
    pub fn can_be_caused_by(plugin: &str) -> bool {
        CHECKS.iter().any(|(name, _)| *name == plugin)
    }
}

impl Settings {
    /// Returns the ways in which unauthenticated clients or peers can get into a node with these settings.
    pub fn exposures(&self) -> Vec<Exposure> {
        CHECKS.iter().filter_map(|(name, check)| Some(Exposure { name, text: check(self)? })).collect()
    }

    fn named_logins(&self) -> impl Iterator<Item = &NamedSource> {
        self.back_ends.named_for(SourcePurpose::Login).filter(|source| source.is_enabled)
    }

    fn has_named_login_for(&self, gateway: Kind) -> bool {
        self.named_logins().any(|source| source.listener.is_empty() || source.listener == gateway.listener_prefix())
    }

    fn refuses_anonymous(&self) -> bool {
        self.zones.values().any(|zone| zone.allow_anonymous != AnonymousPolicy::Allow)
    }
}

fn check_shipped_cookie(settings: &Settings) -> Option<String> {
    let node = &settings.node;
    let is_shipped = |cookie: &Secret| cookie.reveal() == SHIPPED_COOKIE;
    let key = if is_shipped(&node.cookie) {
        "node.cookie"
    } else {
        node.cookie_accept.iter().any(is_shipped).then_some("node.cookie_accept")?
    };
    let address = node.dist_use_interface;
    (!address.to_canonical().is_loopback()).then(|| {
        format!(
            "{key} has the shipped cookie, and the cluster port listens on {address}. Everybody who reaches that port can join the \
             cluster. Set a secret cookie, or node.dist_use_interface = 127.0.0.1 for a single node"
        )
    })
}

/// Reports a non-loopback listener that admits anonymous clients through the zone `internal`, which is meant for loopback.
fn check_internal_zone(settings: &Settings) -> Option<String> {
    let is_open = |listener: &&Listener| {
        listener.zone.name == "internal"
            && listener.zone.allow_anonymous == AnonymousPolicy::Allow
            && matches!(listener.address, ListenAddress::Socket(at) if !at.ip().to_canonical().is_loopback())
    };
    let listener = settings.listeners.iter().find(is_open).filter(|_| settings.refuses_anonymous())?;
    Some(format!(
        "{} on {} admits everybody, although the node refuses anonymous clients: bind it to 127.0.0.1, or give it another zone than internal",
        listener.full_name(),
        listener.address
    ))
}

fn check_jwt_secret(settings: &Settings) -> Option<String> {
    match settings.back_ends.all.iter().find(|source| source.name == "jwt")?.settings() {
        Ok(BackEndSettings::Jwt(jwt)) => jwt.exposure().map(str::to_owned),
        _ => None,
    }
}

/// Reports a gateway that admits everybody, while named sources protect only other listeners.
fn check_gateway_sources(settings: &Settings, kind: Kind) -> Option<String> {
    let (gateway, word) = (settings.gateways.iter().find(|gateway| gateway.kind == kind)?, kind.listener_prefix());
    let is_left_out = settings.named_logins().next().is_some() && !settings.has_named_login_for(kind);
    (is_left_out && is_open_without_sources(gateway)).then(|| {
        format!(
            "{} admits everybody, although other listeners ask for a login: add a source of authentication for the \
             listener {word}",
            kind.protocol_name()
        )
    })
}

fn is_open_without_sources(gateway: &Gateway) -> bool {
    gateway.listeners.iter().any(|listener| match &gateway.options {
        Options::Stomp(stomp) => stomp.allow_anonymous || has_guest(stomp),
        _ => listener.tls.is_none() && listener.zone.allow_anonymous == AnonymousPolicy::Allow,
    })
}

/// Reports a listener that the files protect with a source, which a value of the cluster has removed or switched off. That
/// outlasts a restart, so the files alone give a wrong picture.
fn check_removed_sources(settings: &Settings) -> Option<String> {
    let covers = |scope: &str, name: &str| scope.is_empty() || scope == name || name.split(':').next() == Some(scope);
    let needs_certificate = |name: &str| {
        let value = |field: &str| settings.values.text(&format!("{}.{field}", listener_key(name)?));
        value("verify") == Some("verify_peer") && value("fail_if_no_peer_cert") == Some("true")
    };
    let is_open = |it: &&Listener| it.zone.allow_anonymous == AnonymousPolicy::Allow && !it.zone.bypass_auth_plugins;
    let of_mqtt = settings.listeners.iter().filter(is_open).map(Listener::full_name);
    let gateways = settings.gateways.iter().filter(|gateway| is_open_without_sources(gateway));
    let mut open: Vec<String> = of_mqtt.chain(gateways.map(|it| it.kind.listener_prefix().to_owned())).collect();
    open.retain(|name| !needs_certificate(name) && !settings.named_logins().any(|it| covers(&it.listener, name)));
    settings.layers.files.names_under_prefix("auth.source").into_iter().find_map(|name| {
        let source = SourcePurpose::Login.key_of(name);
        let in_files = |field: &str| settings.layers.files.text(&format!("{source}.{field}"));
        let in_cluster = |field: &str| settings.layers.cluster_value(&format!("{source}.{field}"));
        let is_on_in_files = in_files("type").is_some() && in_files("enable") != Some("false");
        let is_removed = is_on_in_files && (in_cluster("type") == Some("") || in_cluster("enable") == Some("false"));
        let listener = open.iter().find(|it| is_removed && covers(in_files("listener").unwrap_or_default(), it))?;
        Some(format!(
            "{listener} admits everybody, because a value of the cluster removes or disables {source} of the configuration. \
             Restore the source with `emqx_ctl conf unset {source}`, or delete it from the configuration too"
        ))
    })
}

fn has_guest(stomp: &Stomp) -> bool {
    stomp.login.as_deref() == Some("guest") && stomp.passcode.reveal() == "guest"
}

fn check_stomp_logins(settings: &Settings) -> Option<String> {
    let stomp = settings.gateways.iter().find_map(|gateway| match &gateway.options {
        Options::Stomp(stomp) => Some(stomp),
        _ => None,
    })?;
    let remedy = match (stomp.allow_anonymous, has_guest(stomp)) {
        (true, true) => "set stomp.allow_anonymous = false, and change stomp.default_user.passcode",
        (true, false) => "set stomp.allow_anonymous = false",
        (false, true) => "change stomp.default_user.passcode",
        (false, false) => return None,
    };
    (settings.refuses_anonymous() && !settings.has_named_login_for(Kind::Stomp))
        .then(|| format!("STOMP admits everybody, although the node refuses anonymous clients: {remedy}"))
}

#[cfg(test)]
mod tests {
    use crate::{Environment, load};

    #[test]
    fn a_shipped_value_is_an_exposure_only_where_it_lets_strangers_in() {
        let root = tempfile::tempdir().unwrap();
        // The cases change the built-in configuration, with a cookie of its own.
        for (variables, expected) in [
            ("", ""),
            ("NODE__COOKIE=emqxsecretcookie", "cookie"),
            ("NODE__COOKIE=emqxsecretcookie NODE__DIST_USE_INTERFACE=10.0.0.1", "cookie"),
            ("NODE__COOKIE=emqxsecretcookie NODE__DIST_USE_INTERFACE=127.0.0.1", ""),
            ("NODE__COOKIE_ACCEPT=old,emqxsecretcookie", "cookie"),
            ("LOADED_PLUGINS=emqx_stomp", ""),
            ("LOADED_PLUGINS=emqx_stomp ALLOW_ANONYMOUS=false", "emqx_stomp"),
            ("LOADED_PLUGINS=emqx_stomp ZONE__EXTERNAL__ALLOW_ANONYMOUS=false", "emqx_stomp"),
            ("LOADED_PLUGINS=emqx_stomp ALLOW_ANONYMOUS=false STOMP__ALLOW_ANONYMOUS=false", "emqx_stomp"),
            (
                "LOADED_PLUGINS=emqx_stomp ALLOW_ANONYMOUS=false STOMP__ALLOW_ANONYMOUS=false STOMP__DEFAULT_USER__PASSCODE=p",
                "",
            ),
            ("LOADED_PLUGINS=emqx_auth_jwt", "emqx_auth_jwt"),
            ("LOADED_PLUGINS=emqx_auth_jwt AUTH__JWT__SECRET=own", ""),
            ("LOADED_PLUGINS=emqx_auth_jwt AUTH__JWT__JWKS=http://127.0.0.1/keys", ""),
            ("ALLOW_ANONYMOUS=false", ""),
            ("LISTENER__TCP__INTERNAL=11883", ""),
            ("LISTENER__TCP__INTERNAL=11883 ALLOW_ANONYMOUS=false", "internal_zone"),
        ] {
            let mut environment = Environment::from_pairs([("EMQX_NODE__COOKIE", "own")]);
            for (name, value) in variables.split(' ').filter_map(|pair| pair.split_once('=')) {
                environment.set(&format!("EMQX_{name}"), value);
            }
            let found = load(root.path(), &environment).unwrap().exposures();
            assert_eq!(found.iter().map(|it| it.name).collect::<String>(), expected, "{variables}");
        }
    }
}
