//! `etc/plugins/emqx_management.conf` and `emqx_dashboard.conf`: the HTTP API and the dashboard.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use super::proxies::TrustedProxies;
use super::single_sign_on::SingleSignOn;
use crate::reader::{Reader, Setting, duration, flag, list, number, optional, path, positive_number, secret, string};
use crate::switches::EnabledList;
use crate::table::{Row, rows, settings};
use crate::value::{self, ListenAddress, Secret};

settings! {
    /// `management.*` and `dashboard.*`.
    #[derive(Debug, Clone)]
    pub struct Management(reader, plugins: &EnabledList) @ AtOnce {
        listeners: Vec<HttpListener> = read_http_listeners(reader, plugins);
        /// Items of a list if the request has no `_limit`. A request gets up to 10,000 items, or this number if it is larger.
        row_limit: usize = positive_number, ["management.max_row_limit": Integer = "10000"];
        /// File with applications, a line `id:secret` for each. They are created at each start, with these secrets.
        /// With `dashboard.api_v5` a secret has no colon, and `:ROLE` may follow it.
        bootstrap_apps_file: Option<PathBuf> = optional(path), ["management.bootstrap_apps_file": File];
        first_application: InitialAccount = read_initial_account, {
            /// Id of the default application, which can log in to the HTTP API until it is removed.
            "management.default_application.id": Text = "admin";
            /// Secret of that application. Without this line it does not exist. `public` counts only for requests from this host.
            "management.default_application.secret": Text;
        };
        /// With `off` the default application does not exist, even if it has a secret.
        has_first_application: bool = |it| flag(it) && !first_application.password.reveal().is_empty(),
            ["management.default_application.enable": Flag = "on"];
        /// Secret of new applications that name none. Without it they get a random one.
        application_secret: Option<Secret> = optional(secret), ["management.application.default_secret": Text];
        first_user: InitialAccount = read_initial_account, {
            /// User who can log in while no user has this name.
            "dashboard.default_user.login": Text = "admin";
            /// Password of that user. Without this line the cluster makes one, which `flockmq admins password` shows. `public` counts
            /// only for requests from this host.
            "dashboard.default_user.password": Text;
        };
        /// Also serves `/api/v5` and `/status` on the dashboard's port, and lets applications log in there as API keys.
        api_v5: bool = flag, ["dashboard.api_v5": Flag = "off"];
        /// Lifetime of a token from `POST /api/v5/login`; at most 30 days.
        token_lifetime: Duration = duration, ["dashboard.token_expired_time": Duration = "60m"];
        /// Demands a login for the metrics for Prometheus, on all HTTP ports.
        metrics_login: bool = flag, ["dashboard.metrics_login": Flag = "off"];
        proxies: TrustedProxies = TrustedProxies::read(reader);
        sso: SingleSignOn = SingleSignOn::read(reader);
    }

    /// A port for operators.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct HttpListener(reader, service: &str, scheme: &str) @ AtOnce {
        /// `http:management`, `https:dashboard`.
        name: String = format!("{scheme}:{service}");
        /// True if dashboard users log in, false if applications do.
        for_users: bool = service == "dashboard";
        /// Listens on IPv6 too, if the address is only a port.
        inet6: bool = flag, ["{management,dashboard}.listener.{http,https}.inet6": Boolean = "false"];
        /// Address of the HTTP API. Without it the API is only on the Unix socket in the data directory.
        address: SocketAddr = |it| if inet6 { to_ipv6_wildcard(address(it)) } else { address(it) }, [
            "management.listener.http": Listen;
            /// Address of the HTTP API over TLS.
            "management.listener.https": Listen;
            /// Address of the dashboard, with the HTTP API for its users.
            "dashboard.listener.http": Listen;
            /// Address of the dashboard over TLS.
            "dashboard.listener.https": Listen
        ];
        /// Maximum number of connections.
        connections_max: usize = number, [
            "{management,dashboard}.listener.http.max_clients": Integer = "512";
            /// Maximum number of connections over TLS.
            "{management,dashboard}.listener.https.max_clients": Integer = "64"
        ];
        send_timeout: Duration = |[http, https]| duration(if scheme == "http" { http } else { https }), {
            /// Time for which a client may take no data. The dashboard has the same limit.
            "management.listener.http.send_timeout": Duration = "15s";
            /// Time for which a client may take no data, over TLS. The dashboard has the same limit.
            "management.listener.https.send_timeout": Duration = "15s";
        };
        /// `None`: plain HTTP.
        tls: Option<HttpTls> = (scheme == "https").then(|| HttpTls::read(reader));
    }

    /// Files and options of a port with TLS. `keyfile` and `certfile` are empty if they are not set.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct HttpTls(reader) @ AtOnce {
        /// File of the private key.
        keyfile: PathBuf = path, ["{management,dashboard}.listener.https.keyfile": File];
        /// File of the certificate and its chain.
        certfile: PathBuf = path, ["{management,dashboard}.listener.https.certfile": File];
        /// File of the authorities for client certificates.
        cacertfile: Option<PathBuf> = optional(path), ["{management,dashboard}.listener.https.cacertfile": File];
        /// `verify_peer` requests a certificate from clients and checks it.
        verify_peer: bool = |it| it.has_value("verify_peer"), ["{management,dashboard}.listener.https.verify": Atom];
        /// Refuses clients without a certificate.
        fail_if_no_peer_cert: bool = flag, ["{management,dashboard}.listener.https.fail_if_no_peer_cert": Boolean];
        /// Versions of TLS: `tlsv1.3`, `tlsv1.2`. Without it both.
        tls_versions: Vec<String> = list, ["{management,dashboard}.listener.https.tls_versions": Text];
        /// True if the chain of a client must end at a root of `cacertfile`.
        needs_root: bool = super::tls::ListenerTls::with_defaults(reader).needs_root;
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Management::rows(), HttpListener::rows(), HttpTls::rows(), SingleSignOn::rows(), IGNORED.to_vec()].concat()
}

/// Name and password of an account from the configuration.
#[derive(Debug, Clone)]
pub struct InitialAccount {
    pub name: String,
    pub password: Secret,
}

fn read_initial_account([name, password]: &[Setting; 2]) -> InitialAccount {
    InitialAccount { name: string(name), password: secret(password) }
}

/// Checks all four listeners, and returns those that have an address and whose plugin is on.
fn read_http_listeners(reader: &Reader, plugins: &EnabledList) -> Vec<HttpListener> {
    let mut listeners = Vec::new();
    for (service, plugin) in [("management", "emqx_management"), ("dashboard", "emqx_dashboard")] {
        for scheme in ["http", "https"] {
            let scope = [service, "listener", scheme];
            let listener = HttpListener::read(&reader.with_scope(&scope), service, scheme);
            if plugins.is_on(plugin) && reader.values.text(&scope.join(".")).is_some() {
                listeners.push(listener);
            }
        }
    }
    listeners
}

fn address(setting: &Setting) -> SocketAddr {
    let address = setting.parse(|text| match value::parse_listen_address(text)? {
        ListenAddress::Socket(address) => Ok(address),
        ListenAddress::Path(_) => Err("must be a port or an address with a port".to_owned()),
    });
    // A listener without a valid address is never opened.
    address.unwrap_or((Ipv4Addr::LOCALHOST, 0).into())
}

fn to_ipv6_wildcard(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { (Ipv6Addr::UNSPECIFIED, address.port()).into() } else { address }
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "management.listener.http.acceptors": Integer = "4" => NoEffect("the system has good values");
    "management.listener.http.backlog": Integer = "1024" => NoEffect("the system has good values");
    "management.listener.http.send_timeout_close": Flag = "on" => NoEffect("the system has good values");
    "management.listener.http.recbuf": ByteSize => NoEffect("the system has good values");
    "management.listener.http.sndbuf": ByteSize => NoEffect("the system has good values");
    "management.listener.http.buffer": ByteSize => NoEffect("the system has good values");
    "management.listener.http.tune_buffer": Flag => NoEffect("the system has good values");
    "management.listener.http.nodelay": Boolean => NoEffect("the system has good values");
    "management.listener.http.ipv6_v6only": Boolean = "false" => NoEffect("the system has good values");
    "management.listener.https.acceptors": Integer = "8" => NoEffect("the system has good values");
    "management.listener.https.backlog": Integer = "1024" => NoEffect("the system has good values");
    "management.listener.https.send_timeout_close": Flag = "on" => NoEffect("the system has good values");
    "management.listener.https.recbuf": ByteSize => NoEffect("the system has good values");
    "management.listener.https.sndbuf": ByteSize => NoEffect("the system has good values");
    "management.listener.https.buffer": ByteSize => NoEffect("the system has good values");
    "management.listener.https.tune_buffer": Flag => NoEffect("the system has good values");
    "management.listener.https.nodelay": Boolean => NoEffect("the system has good values");
    "management.listener.https.ipv6_v6only": Boolean = "false" => NoEffect("the system has good values");
    "management.listener.http.proxy_header": Boolean = "false" => Later("the HTTP API does not have it yet");
    "management.listener.https.proxy_header": Boolean = "false" => Later("the HTTP API does not have it yet");
    "management.listener.https.key_password": Text => Later("the HTTP API does not have it yet");
    "management.listener.https.ciphers": Text => Later("the HTTP API does not have it yet");
    "dashboard.public_password_from": OneOf["host", "private_networks"] => NoEffect("the password `public` counts only on the host of the node");
    "dashboard.listener.http.acceptors": Integer = "4" => NoEffect("the system has good values");
    "dashboard.listener.http.ipv6_v6only": Boolean = "false" => NoEffect("the system has good values");
    "dashboard.listener.https.acceptors": Integer = "8" => NoEffect("the system has good values");
    "dashboard.listener.https.ipv6_v6only": Boolean = "false" => NoEffect("the system has good values");
    "dashboard.listener.https.dhfile": Text => NoEffect("the system has good values");
    "dashboard.listener.https.secure_renegotiate": Flag => NoEffect("the system has good values");
    "dashboard.listener.https.reuse_sessions": Flag = "on" => NoEffect("the system has good values");
    "dashboard.listener.https.honor_cipher_order": Flag => NoEffect("the system has good values");
    "dashboard.listener.http.access.$id": Text => Later("the dashboard does not have it yet");
    "dashboard.listener.https.key_password": Text => Later("the dashboard does not have it yet");
    "dashboard.listener.https.ciphers": Text => Later("the dashboard does not have it yet");
};
