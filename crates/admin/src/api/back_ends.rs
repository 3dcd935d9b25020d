//! The active sources of authentication and authorization (ACL): their order, state and latency.

use auth::{SourceState, SourceStatus};
use config::{AnonymousPolicy, HOOK_SOURCE, Listener, Verdict, Zone};
use management::Admin;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::schema::ClusterWideAnswer;
use crate::rest::{Answer, Endpoint, Request, Result, Scope, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/back_ends" back_ends, "Lists the sources of authentication and ACL of all running nodes in their order, with state, answers and latency." -> ClusterWideAnswer<NodeBackEnds>;
    GET "/api/v4/nodes/{node}/back_ends" back_ends, "Returns the same for one node." -> ClusterWideAnswer<NodeBackEnds>;
};

query_table! {
    "BackEnds" ReadBackEnds -> NodeBackEnds = |admin| local_back_ends(admin);
}

/// The sources of one node, in the order in which it asks them.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NodeBackEnds {
    node: String,
    authentication: Vec<SourceStatus>,
    acl: Vec<SourceStatus>,
    /// The zones that have a listener.
    zones: Vec<ZoneSources>,
}

/// The sources that a zone asks, and its decisions if none of them knows a client.
#[derive(Serialize, Deserialize, JsonSchema)]
struct ZoneSources {
    /// Empty for the listeners without a zone.
    zone: String,
    authentication: Vec<String>,
    allows_anonymous: bool,
    acl: Vec<String>,
    allows_unmatched: bool,
}

async fn back_ends(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, request.scope(), ReadBackEnds).await?;
    Answer::from_all_nodes(all.into_iter().map(|(_, reply)| reply))
}

/// Returns the status of one source on each running node; `None` where it is not switched on.
pub(crate) async fn status_on_all_nodes(admin: &Admin, name: &str) -> Result<Vec<(String, Option<SourceStatus>)>> {
    let status = |(node, all): (String, NodeBackEnds)| {
        (node, all.authentication.into_iter().chain(all.acl).find(|source| source.name == name))
    };
    Ok(query::ask_scope(admin, Scope::Cluster, ReadBackEnds).await?.into_iter().map(status).collect())
}

fn local_back_ends(admin: &Admin) -> NodeBackEnds {
    let (sources, settings) = (admin.node.access_control().sources(), admin.node.settings());
    let (mut authentication, mut acl) = (sources.login_status(), sources.acl_status());
    if let Some(error) = admin.integration.exhook.status().into_iter().flatten().find_map(|server| server.error) {
        for hook in authentication.iter_mut().chain(&mut acl).filter(|source| source.name == HOOK_SOURCE) {
            (hook.state, hook.error) = (SourceState::Down, Some(error.clone()));
        }
    }
    let listeners_of = |zone: &Zone| Vec::from_iter(settings.listeners.iter().filter(|it| it.zone.name == zone.name));
    let named_of = |listener: &Listener| sources.named_logins_for(&listener.full_name(), &listener.zone);
    let is_asked = |zone: &Zone, name: &String| {
        !name.starts_with("auth.source.") || listeners_of(zone).into_iter().any(|it| named_of(it).contains(name))
    };
    let of_zone = |zone: &Zone| ZoneSources {
        zone: zone.name.to_string(),
        authentication: if zone.bypass_auth_plugins {
            Vec::new()
        } else {
            let used = sources_used_by_zone(&zone.auth_sources, &authentication);
            used.into_iter().filter(|name| is_asked(zone, name)).collect()
        },
        allows_anonymous: listeners_of(zone).into_iter().any(|it| {
            matches!(it.zone.allow_anonymous, AnonymousPolicy::Allow | AnonymousPolicy::WithoutUsername)
                && (it.zone.bypass_auth_plugins || named_of(it).is_empty())
        }),
        acl: if zone.enable_acl { sources_used_by_zone(&zone.acl_sources, &acl) } else { Vec::new() },
        allows_unmatched: !zone.enable_acl
            || zone.acl_nomatch.map_or_else(|| !sources.is_acl_closed(None), |it| it == Verdict::Allow),
    };
    let used = settings.zones.values().filter(|zone| settings.listeners.iter().any(|it| it.zone.name == zone.name));
    let zones = used.map(|zone| of_zone(zone)).collect();
    NodeBackEnds { node: admin.node.name().to_owned(), authentication, acl, zones }
}

/// Returns the names of the sources that a zone uses: those that it names, or all if it names none.
fn sources_used_by_zone(named: &[String], all: &[SourceStatus]) -> Vec<String> {
    if named.is_empty() {
        return all.iter().map(|source| source.name.clone()).collect();
    }
    named.iter().filter(|name| all.iter().any(|source| source.name == **name)).cloned().collect()
}
