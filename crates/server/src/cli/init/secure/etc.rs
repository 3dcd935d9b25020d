//! The configuration of a secure installation: the shipped files, with some keys set and others removed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use config::{Environment, shipped};

use super::files::{self, NewFile};
use super::host::Host;
use super::state::{Secrets, State};

pub(super) const MAIN: &str = "etc/emqx.conf";
const LOGIN_KEY: &str = "etc/login.key";
const COOKIE: &str = "node.cookie";
const DASHBOARD_PASSWORD: &str = "dashboard.default_user.password";
const API_SECRET: &str = "management.default_application.secret";
const STRICT_MODE: [&str; 2] = ["mqtt.strict_mode", "zone.external.strict_mode"];

/// The first level is fixed, so that a user with a name such as `$SYS` gets no topics of the broker.
const ACL: &str = r#"%% Who may publish and subscribe to what. The first rule that matches decides: docs/guide/acl.md.
%% Rules from commands come first, and count on all nodes. This one lets a service use the topics of all users:
%%
%%   emqx_ctl acl add username app 'users/#' pubsub allow

%% Each user has the topics below its name. A name with +, # or / has none.
{allow, all, pubsub, ["users/${username}/#"]}.

{deny, all}.
"#;

const SSL_DIST: &str = r#"%% TLS between nodes. Both sides show a certificate, and verify that of the other.

[{server,
  [{certfile, "etc/certs/node-cert.pem"},
   {keyfile, "etc/certs/node-key.pem"},
   {cacertfile, "etc/certs/node-cacert.pem"},
   {verify, verify_peer},
   {fail_if_no_peer_cert, true}]},
 {client,
  [{certfile, "etc/certs/node-cert.pem"},
   {keyfile, "etc/certs/node-key.pem"},
   {cacertfile, "etc/certs/node-cacert.pem"},
   {verify, verify_peer}]}].
"#;

/// Returns all files of `etc` except the certificates. The ACL and the login key are those of the installation `model`, if there is one.
pub(super) fn files(host: &Host, state: &State, model: Option<&Path>) -> Result<Vec<NewFile>, String> {
    let file = |&(path, text): &(&'static str, &str)| -> Result<NewFile, String> {
        Ok(match (path, model) {
            ("etc/acl.conf", Some(model)) => NewFile::private(path, files::read(&model.join(path))?),
            ("etc/acl.conf", None) => NewFile::private(path, ACL),
            ("etc/ssl_dist.conf", _) => NewFile::private(path, SSL_DIST),
            _ => NewFile::private(path, with_values(text, &values(path, host, state))),
        })
    };
    let key = model.and_then(|model| files::read(&model.join(LOGIN_KEY)).ok());
    let key = NewFile::private(LOGIN_KEY, key.unwrap_or_else(|| state.login_key.clone().into()));
    shipped::FILES.iter().map(file).chain([Ok(key)]).collect()
}

/// Takes the secrets and `strict_mode` from the files of an installation, as the operator may have changed them there.
pub(super) fn adopt_edits(root: &Path, state: &mut State) {
    let Ok(root) = std::path::absolute(root) else { return };
    let Ok(settings) = config::load(&root, &Environment::default()) else { return };
    let is_on = |key| settings.layers.files.text(key).map(|value| value == "true" || value == "on");
    let of_node = is_on(STRICT_MODE[0]).unwrap_or(false);
    state.strict_mode = [of_node, is_on(STRICT_MODE[1]).unwrap_or(of_node)];
    let Secrets { cookie, dashboard, api } = &mut state.secrets;
    for (key, secret) in [(COOKIE, cookie), (DASHBOARD_PASSWORD, dashboard), (API_SECRET, api)] {
        let value = settings.layers.files.text(key);
        if let Some(value) = value.filter(|value| !["", "public", config::SHIPPED_COOKIE].contains(value)) {
            value.clone_into(secret);
        }
    }
}

/// Returns the address of a port without TLS. Other machines cannot reach it.
pub(super) fn local_address(host: &Host, port: u16) -> SocketAddr {
    SocketAddr::new(host.loopback().unwrap_or(Ipv4Addr::LOCALHOST.into()), port)
}

fn values(path: &str, host: &Host, state: &State) -> Vec<(&'static str, String)> {
    let any: IpAddr =
        if state.ipv6 || host.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    // Nodes with loopback addresses share a machine, so each binds only its own address.
    let interface = host.loopback().unwrap_or(any);
    let public = |port| SocketAddr::new(interface, port).to_string();
    let local = |port| local_address(host, port).to_string();
    let Secrets { cookie, dashboard, api } = &state.secrets;
    match path.trim_start_matches("etc/plugins/") {
        MAIN => vec![
            ("node.name", host.node_name()),
            (COOKIE, cookie.clone()),
            ("node.login_key_file", LOGIN_KEY.into()),
            ("node.dist_use_interface", interface.to_string()),
            ("node.ssl_dist_optfile", "etc/ssl_dist.conf".into()),
            ("cluster.proto_dist", "inet_tls".into()),
            ("cluster.discovery", "static".into()),
            ("cluster.static.seeds", state.seeds(host)),
            // A secure installation has no first test, so its own host needs a login from the start.
            ("allow_anonymous", "false".into()),
            (STRICT_MODE[0], state.strict_mode[0].to_string()),
            (STRICT_MODE[1], state.strict_mode[1].to_string()),
            ("listener.tcp.external", local(1883)),
            ("listener.ws.external", local(8083)),
            ("listener.ssl.external", public(8883)),
            ("listener.wss.external", public(8084)),
        ],
        "emqx_dashboard.conf" => {
            vec![(DASHBOARD_PASSWORD, dashboard.clone()), ("dashboard.listener.http", local(18083))]
        }
        "emqx_management.conf" => vec![(API_SECRET, api.clone()), ("management.listener.http", local(8081))],
        "emqx_stomp.conf" => vec![("stomp.listener", local(61613))],
        "emqx_sn.conf" => vec![("mqtt.sn.port", local(1884))],
        "emqx_coap.conf" => vec![("coap.bind.udp.1", local(5683)), ("coap.bind.dtls.1", public(5684))],
        "emqx_lwm2m.conf" => vec![("lwm2m.bind.udp.1", local(5683)), ("lwm2m.bind.dtls.1", public(5684))],
        _ => Vec::new(),
    }
}

/// Returns the key that a line sets.
fn key_of(line: &str) -> Option<&str> {
    line.split_once('=').map(|(key, _)| key.trim()).filter(|key| !key.starts_with('#'))
}

/// Puts each value in the place of the line that sets its key, or else of a comment that shows the key, or else at the end.
fn with_values(text: &str, values: &[(&str, String)]) -> String {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    for (key, value) in values {
        let in_force = lines.iter().rposition(|line| key_of(line) == Some(key));
        match in_force.or_else(|| lines.iter().rposition(|line| key_of(line.trim_start_matches('#')) == Some(key))) {
            Some(at) => lines[at] = format!("{key} = {value}"),
            None => lines.push(format!("\n{key} = {value}")),
        }
    }
    lines.join("\n") + "\n"
}
