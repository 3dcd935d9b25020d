//! The TLS certificates that a node presents to clients, operators, nodes and other servers.

use std::sync::Arc;

use management::Admin;
use net::tls::in_use::{self, Loaded};
use net::tls::installation::Certificate;
use observe::alarms::certificates::TlsState;

use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table, query, query_table};

/// The name of the plugin `emqx_web_hook` as a user of certificates.
const WEB_HOOK: &str = "web.hook";

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/certificates" certificates, "Lists the certificates in use on this node, with their ends." -> Vec<Certificate>;
    GET "/api/v4/nodes/{node}/certificates" certificates, "Lists the certificates in use on one node." -> Vec<Certificate>;
};

query_table! {
    "Certificates" ListCertificates -> Vec<Certificate> = |admin| local_certificates(admin);
}

async fn certificates(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&query::ask_one(admin, request.single_node_scope(), ListCertificates).await?)
}

/// The certificates of this node: those of its listeners, of its HTTP ports, for connections between nodes, and of its own clients.
fn local_certificates(admin: &Admin) -> Vec<Certificate> {
    let mut all = admin.node.listeners().certificates();
    all.extend(admin.http_ports.certificates());
    all.extend(admin.node.cluster_certificate());
    all.extend(of_outgoing_connections(admin).certificates);
    all
}

fn of_outgoing_connections(admin: &Admin) -> Loaded {
    let (mut all, settings) = (in_use::loaded(), admin.node.settings());
    // The queue of the web hook outlives the plugin, and keeps its client.
    if !admin.integration.web_hook.is_active() {
        all.certificates.retain(|it| it.listener != WEB_HOOK);
        all.expiries.retain(|it| it.user != WEB_HOOK);
        all.reload_faults.retain(|(user, _)| user != WEB_HOOK);
    }
    // These two keep no client, and read their files for each request.
    all.read("sso", None, settings.management.sso.cacertfile.as_deref().filter(|_| settings.management.sso.is_enabled));
    let files = discovery::tls_files(&settings.cluster.discovery);
    all.read("cluster.discovery", files.certfile.as_deref(), files.cacertfile.as_deref());
    all
}

/// Raises alarms about certificates and revocation lists that expire soon, are missing or cannot be renewed. Runs until the future is dropped.
pub async fn watch_expiry(admin: Arc<Admin>) {
    let (node, ports) = (&admin.node, &admin.http_ports);
    let look = || {
        let (of_listeners, missing_lists) = node.listeners().expiries_and_missing_lists();
        let outgoing = of_outgoing_connections(&admin);
        let expiries = [of_listeners, ports.expiries(), node.cluster_expiries(), outgoing.expiries].concat();
        TlsState {
            expiries,
            missing_lists,
            reload_faults: [node.listeners().reload_faults(), ports.reload_faults(), outgoing.reload_faults].concat(),
        }
    };
    observe::alarms::certificates::watch(node.alarms(), look).await;
}
