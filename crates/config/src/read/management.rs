//! Reads the listeners and the first accounts of operators.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use super::reader::Reader;
use crate::settings::{FirstAccount, HttpListener, HttpTls, Management, Modules};
use crate::value::{self, ListenAddress};

pub(super) fn management(reader: &mut Reader, modules: &Modules) -> Management {
    let applications = listeners(reader, modules, "management", "emqx_management");
    let users = listeners(reader, modules, "dashboard", "emqx_dashboard");
    let mut account = |name: &str, password: &str| FirstAccount {
        name: reader.string(name),
        password: reader.secret(password).unwrap_or_default(),
    };
    let first_application =
        account("management.default_application.id", "management.default_application.secret");
    let first_user = account("dashboard.default_user.login", "dashboard.default_user.password");
    Management {
        listeners: [applications, users].concat(),
        first_application,
        first_user,
        bootstrap_apps_file: reader.path("management.bootstrap_apps_file"),
        row_limit: row_limit(reader),
        application_secret: reader.secret("management.application.default_secret"),
    }
}

fn row_limit(reader: &mut Reader) -> usize {
    const KEY: &str = "management.max_row_limit";
    match reader.number::<usize>(KEY) {
        Some(0) => {
            reader.invalid(KEY, "must be at least 1");
            1
        }
        limit => limit.unwrap_or(10_000),
    }
}

fn listeners(reader: &mut Reader, modules: &Modules, of: &str, plugin: &str) -> Vec<HttpListener> {
    let is_on = modules.plugins.is_on(plugin);
    let both = ["http", "https"].map(|scheme| listener(reader, of, scheme));
    both.into_iter().flatten().filter(|_| is_on).collect()
}

fn listener(reader: &mut Reader, of: &str, scheme: &str) -> Option<HttpListener> {
    let key = format!("{of}.listener.{scheme}");
    let address = reader.parsed(&key, value::listen);
    let connections_max = reader.number(&format!("{key}.max_clients")).unwrap_or(512);
    let send_timeout = reader.duration(&format!("management.listener.{scheme}.send_timeout"));
    let with_ipv6 = reader.truth(&format!("{key}.inet6"));
    let tls = (scheme == "https").then(|| HttpTls {
        keyfile: reader.path(&format!("{key}.keyfile")).unwrap_or_default(),
        certfile: reader.path(&format!("{key}.certfile")).unwrap_or_default(),
        cacertfile: reader.path(&format!("{key}.cacertfile")),
        verify_peer: reader.text(&format!("{key}.verify")).as_deref() == Some("verify_peer"),
        fail_if_no_peer_cert: reader.truth(&format!("{key}.fail_if_no_peer_cert")),
        tls_versions: reader.list(&format!("{key}.tls_versions")),
    });
    let address = match address? {
        ListenAddress::Socket(address) if with_ipv6 && address.ip().is_unspecified() => {
            SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), address.port())
        }
        ListenAddress::Socket(address) => address,
        ListenAddress::Path(_) => {
            reader.invalid(&key, "must be a port or an address with a port");
            return None;
        }
    };
    Some(HttpListener {
        name: format!("{scheme}:{of}"),
        for_users: of == "dashboard",
        address,
        connections_max,
        send_timeout,
        tls,
    })
}
