//! Weaknesses of the ports and their sources. An operator may have chosen them, so only a hidden file raises an alarm.

use auth::{AskedSource, SourceStatus, Stranger};
use config::gateways::{Kind, Options};
use config::{Listener, SessionOwner, Settings};

use crate::Setup;
use crate::ports::{self, ClientPort, deciding_key};
use crate::report::{Finding, Port, Service};

pub(crate) fn of_ports(setup: Setup<'_>, clients: &[ClientPort<'_>], others: &[Port]) -> Vec<Finding> {
    let mut all = Merged::default();
    for (listener, port) in clients {
        check_login(setup, listener, port, &mut all);
        check_topics(setup, listener, port, &mut all);
    }
    // No client can trust a test certificate, so a port for clients has no remedy until the node has a certificate of its own.
    let has_certificate = crate::secrets::has_own_certificate(setup.settings);
    let exposed = clients.iter().map(|(_, port)| port).chain(others).filter(|port| !port.is_local);
    for port in exposed.filter(|port| has_certificate && !port.tls) {
        let remedy = match port.service {
            Service::Cluster => "set cluster.proto_dist = inet_tls",
            _ => "use a listener with TLS, and remove this one or bind it to 127.0.0.1",
        };
        all.add("no_tls", &port.name, "the traffic is not encrypted", remedy);
    }
    let mut all = all.into_findings();
    all.extend(unused_sources(setup).into_iter().chain(hidden_file(setup)));
    if setup.settings.broker.session_owner == SessionOwner::Any {
        let text = "Each client can take the session of another user by its client id";
        all.push(Finding::new("session_owner", Vec::new(), text, "set mqtt.session_owner = username"));
    }
    all
}

/// Findings, of which each names all ports with the same weakness and remedy.
#[derive(Default)]
pub(crate) struct Merged(Vec<Finding>);

impl Merged {
    pub fn add(&mut self, id: &str, port: &str, text: impl Into<String>, remedy: impl Into<String>) {
        let new = Finding::new(id, vec![port.to_owned()], text, remedy);
        match self.0.iter_mut().find(|known| known.text == new.text && known.remedy == new.remedy) {
            Some(known) => known.ports.extend(new.ports),
            None => self.0.push(new),
        }
    }

    pub fn into_findings(self) -> Vec<Finding> {
        self.0.into_iter().map(|it| Finding { text: format!("{}: {}", it.ports.join(", "), it.text), ..it }).collect()
    }
}

fn check_login(Setup { settings, sources, .. }: Setup<'_>, listener: &Listener, port: &Port, all: &mut Merged) {
    if !port.login.is_open() {
        return;
    }
    if port.login.unknown_users && !listener.zone.bypass_auth_plugins && sources.has_any_tenant() {
        let text =
            "a tenant's device whose user is deleted or mistyped gets in without a tenant, and meets others there";
        all.add("outside_tenants", &port.name, text, login_remedy(settings, listener));
    }
    if listener.gateway == Some(Kind::Sn) && !sources.admits(Stranger::NAMED, listener) {
        let text = "each device gets the login of mqtt.sn.username without a password of its own";
        all.add("shared_login", &port.name, text, "keep the port in a private network, or unload emqx_sn");
    } else {
        all.add("anonymous", &port.name, "anonymous clients can log in", login_remedy(settings, listener));
    }
}

/// Returns the change that closes an open listener.
pub(crate) fn login_remedy(settings: &Settings, listener: &Listener) -> String {
    let key = ports::anonymous_key(settings, listener);
    match ports::options_of(settings, listener) {
        Some(Options::Stomp(stomp)) if stomp.has_guest() && key == "stomp.allow_anonymous" => {
            "set stomp.allow_anonymous = false, and change stomp.default_user.passcode".to_owned()
        }
        _ if key.ends_with(".enable_authn") => format!("set {key} = true"),
        _ if listener.zone.bypass_auth_plugins => format!("remove {}, or give it another zone", listener.key()),
        _ => format!("add users or a source of authentication, and set {key} = false"),
    }
}

fn check_topics(Setup { settings, sources, .. }: Setup<'_>, listener: &Listener, port: &Port, all: &mut Merged) {
    let (zone, key) = (&*listener.zone, |general| deciding_key(settings, listener, general));
    if !zone.enable_acl {
        all.add("no_acl", &port.name, "no ACL is checked", format!("set {} = on", key("enable_acl")));
    } else if let Some(rule) = port.acl.as_ref().and_then(|acl| acl.opened_by.as_ref()) {
        let text = format!("the ACL is open, so a client can use all topics that no rule denies ({rule})");
        let remedy = match zone.acl_nomatch {
            None if !sources.is_acl_closed(None) => {
                "allow each client the topics that it needs: from the first such rule on, only rules allow".to_owned()
            }
            _ => format!("allow only the topics that each client needs, and set {} = deny", key("acl_nomatch")),
        };
        all.add("open_acl", &port.name, text, remedy);
    }
    let header = listener.websocket.as_ref().filter(|web| web.proxies.contains(Stranger::NAMED.address));
    let is_reached_directly = listener.proxy_protocol.is_none() && listener.access.iter().all(|it| it.allow);
    if is_reached_directly && header.is_some_and(|web| web.proxy_address_header.as_deref() != Some("(none)")) {
        let text = "each client can choose its address by a header, and so pass bans and ACL rules";
        all.add("forged_address", &port.name, text, "name your proxies in node.trusted_proxies");
    }
    if !zone.enable_ban {
        all.add("no_bans", &port.name, "banned clients can log in", format!("set {} = on", key("enable_ban")));
    }
}

/// Reports the sources that the operator has set up, and that decide nothing.
fn unused_sources(Setup { settings, sources, .. }: Setup<'_>) -> Vec<Finding> {
    let logins: Vec<_> = settings.all_listeners().flat_map(|it| sources.logins_of(it)).collect();
    let rules: Vec<_> = settings.all_listeners().flat_map(|it| sources.acl_sources_of(&it.zone)).collect();
    let unused = |SourceStatus { name, .. }: SourceStatus, asked: &[AskedSource]| {
        let shadows = asked.iter().filter(|it| it.name == name).map(|it| it.shadowed_by);
        let (text, remedy) = match shadows.collect::<Option<Vec<_>>>()?.first() {
            // These two are on as shipped. `unused_change` tells those who add users or rules.
            _ if ["mnesia", "file"].contains(&name.as_str()) => return None,
            Some(file) => (
                format!("{name} is not in effect, as the rules of {file} come first and decide everything"),
                "change the order, or remove the last rule of that file",
            ),
            None => (
                format!("{name} is not in effect, as no listener asks it"),
                "check auth_sources, acl_sources and bypass_auth_plugins of the zones",
            ),
        };
        Some(Finding::new("unused_source", Vec::new(), text, remedy))
    };
    let of_logins = sources.login_status().into_iter().filter_map(|source| unused(source, &logins));
    let mut all: Vec<_> =
        of_logins.chain(sources.acl_status().into_iter().filter_map(|it| unused(it, &rules))).collect();
    all.dedup();
    all
}

/// Reports an ACL file that was changed although a stored text replaces it.
fn hidden_file(Setup { settings, sources, replaced_acl_digest, .. }: Setup<'_>) -> Option<Finding> {
    let (edited, on_disk) = (sources.edited_rules()?.digest(), sources.digest_of_file_on_disk()?);
    if on_disk == edited || Some(on_disk.as_str()) == replaced_acl_digest {
        return None;
    }
    let file = ports::shown(settings, sources.rule_file_path()?);
    let text = format!("{file} is NOT IN EFFECT, as the edited ACL that the cluster has stored replaces it");
    let remedy = "edit the ACL in the dashboard, or return to the file by DELETE /api/v4/acl_file";
    let finding = Finding::new("hidden_file", Vec::new(), text, remedy);
    // Without the digest, the difference may be just the edit itself.
    Some(if replaced_acl_digest.is_some() { finding.with_alarm("hidden_file") } else { finding })
}
