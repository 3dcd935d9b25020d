//! The REST API.
//!
//! Each topic has a file with its table of endpoints, its JSON, its handlers, and a trait with the questions that the
//! handlers ask the node. The server implements the traits, in a file of the same name in `crates/server/src/operator/`.
//! So a new endpoint is a change in these two files. Its row names the types of its body and answer for the OpenAPI document, and
//! `tests/it/openapi.rs` has an example of it.
//!
//! The API is served on a Unix socket in the data directory. The owner of the node needs no password there. `emqx_ctl` is
//! a client of this socket. [`crate::http`] serves the same endpoints on ports, with a login.

pub mod accounts;
pub mod acl;
pub mod alarms;
mod answer;
mod archive;
pub mod audit;
pub mod bans;
pub mod certificates;
mod client_query;
pub mod clients;
pub mod cluster;
pub mod cluster_traces;
pub mod data;
pub mod delayed;
pub mod durable;
mod endpoint;
pub mod explain;
#[cfg(test)]
pub(crate) mod fake;
pub mod follow;
#[cfg(test)]
mod fuzz;
pub mod health;
pub mod history;
pub mod limits;
pub mod links;
pub mod listeners;
pub mod log;
pub mod measured;
pub mod metrics;
pub mod modules;
pub mod monitor;
pub mod nodes;
mod openapi;
mod page;
pub mod publish;
mod refusal;
mod request;
pub mod retained;
pub mod settings;
pub mod shared;
mod silent;
mod socket;
mod subscription_query;
pub mod subscriptions;
mod telemetry;
#[cfg(test)]
mod tests;
pub mod traces;
pub mod users;

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request as HttpRequest, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};

use endpoint::Handler;
use refusal::http_error;
use request::Request;

pub use answer::{Done, Gathered};
pub use client_query::{ClientQuery, FilteredClient};
pub use endpoint::Endpoint;
pub use page::{Listing, Page};
pub use refusal::{Code, Refusal, Result};
pub(crate) use request::Classic;
pub use request::{SELF, Scope};
pub use silent::note_silent;
use socket::HostUser;
pub(crate) use socket::http1;
pub use socket::{ControlSocket, SOCKET_NAME, bind, connect, serve};
pub use subscription_query::SubscriptionQuery;

/// Largest body of a request, in bytes.
const BODY_BYTES_MAX: usize = 64 * 1024;

/// A running node. All methods may be called at any time, also concurrently. Requests to other nodes end within 10 s.
pub trait Node:
    accounts::Accounts
    + acl::Acl
    + alarms::Alarms
    + audit::Audit
    + bans::Bans
    + certificates::Certificates
    + clients::Clients
    + cluster::Cluster
    + delayed::DelayedMessages
    + durable::DurableSessions
    + explain::Explain
    + health::Health
    + history::History
    + limits::Limits
    + links::Links
    + cluster_traces::ClusterTraces
    + data::Data
    + follow::Follow
    + listeners::Listeners
    + log::Log
    + measured::Measured
    + metrics::Metrics
    + modules::Modules
    + monitor::Monitor
    + nodes::Nodes
    + publish::Publishing
    + retained::RetainedMessages
    + settings::Settings
    + shared::SharedGroups
    + subscriptions::Subscriptions
    + traces::Traces
    + users::Users
{
    /// The name of this node, `emqx@127.0.0.1`.
    fn name(&self) -> String;

    /// `management.max_row_limit`: items of a list if the request names no limit.
    fn row_limit(&self) -> usize;
}

/// All endpoints, by topic.
pub fn endpoints<N: Node>() -> Vec<Endpoint<N>> {
    let topics = [
        openapi::endpoints(),
        nodes::endpoints(),
        health::endpoints(),
        metrics::endpoints(),
        monitor::endpoints(),
        clients::endpoints(),
        history::endpoints(),
        durable::endpoints(),
        limits::endpoints(),
        subscriptions::endpoints(),
        shared::endpoints(),
        publish::endpoints(),
        listeners::endpoints(),
        certificates::endpoints(),
        retained::endpoints(),
        delayed::endpoints(),
        bans::endpoints(),
        users::endpoints(),
        acl::endpoints(),
        explain::endpoints(),
        accounts::endpoints(),
        measured::endpoints(),
        modules::endpoints(),
        settings::endpoints(),
        telemetry::endpoints(),
        alarms::endpoints(),
        log::endpoints(),
        traces::endpoints(),
        cluster_traces::endpoints(),
        follow::endpoints(),
        cluster::endpoints(),
        links::endpoints(),
        data::endpoints(),
        audit::endpoints(),
    ];
    topics.into_iter().flatten().collect()
}

/// The HTTP service of all endpoints.
pub fn router<N: Node>(node: Arc<N>) -> Router {
    let routes = routes(&node, |_| true);
    routes
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
        .layer(from_fn_with_state(node, audited))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}

/// Writes the changes by the owner of the node to the audit.
async fn audited<N: Node>(State(node): State<Arc<N>>, request: HttpRequest, next: Next) -> Response {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let account = request.extensions().get::<HostUser>().map(HostUser::name).unwrap_or_default();
    let answer = next.run(request).await;
    if !audit::is_change(&method, &path) {
        return answer;
    }
    let author = audit::Author { account, from: "socket".to_owned() };
    audit::record(&*node, author, &method, &path, answer).await
}

/// The endpoints whose paths are selected.
pub(crate) fn routes<N: Node>(node: &Arc<N>, is_here: impl Fn(&str) -> bool) -> Router {
    let mut router = Router::new();
    for endpoint in endpoints::<N>().into_iter().filter(|endpoint| is_here(endpoint.path)) {
        let (handler, filters) = (endpoint.handler, endpoint.filters());
        let respond =
            move |State(node): State<Arc<N>>, http: HttpRequest| respond(handler, filters, node, http);
        let method = MethodFilter::try_from(endpoint.method).expect("the tables hold standard methods");
        let mut route = on(method, respond);
        if endpoint.path.starts_with("/api/v4/data/") {
            // Exports may be as long as on the ports.
            route = route.layer(DefaultBodyLimit::max(crate::http::BODY_BYTES_MAX));
        }
        router = router.route(endpoint.path, route);
    }
    router.with_state(node.clone())
}

async fn respond<N: Node>(
    handler: Handler<N>,
    filters: Option<&'static [&'static str]>,
    node: Arc<N>,
    http: HttpRequest,
) -> Response {
    let is_classic = request::is_classic(&http);
    // For 4.4 it is no deletion to clear the ACL cache or the limits of a client.
    let is_of_client = |word: &&str| http.uri().path().ends_with(*word);
    let is_delete =
        http.method() == Method::DELETE && !["/acl_cache", "/ratelimit", "/quota"].iter().any(is_of_client);
    let is_change = audit::is_change(http.method(), http.uri().path());
    let request = match Request::read(http, node.name(), node.row_limit()).await {
        Err(_) if is_classic => return (StatusCode::BAD_REQUEST, "Bad Request").into_response(),
        Err(response) => return response,
        Ok(request) => request,
    };
    let details = if is_change { audit::Details::of(&request) } else { None };
    let outcome = match filters.map_or(Ok(()), |filters| request.check_filters(filters)) {
        Ok(()) => silent::noting(handler(node, request)).await,
        Err(refusal) => Err(refusal),
    };
    let mut response = match outcome {
        Ok(answer) if is_classic => answer.into_classic(),
        Err(refusal) if is_classic => refusal.into_classic(is_delete),
        answer => answer.into_response(),
    };
    // The layer that writes the audit knows the account, but does not see the body.
    if let Some(details) = details {
        response.extensions_mut().insert(details);
    }
    response
}

async fn no_such_path() -> Response {
    http_error(StatusCode::NOT_FOUND, Code::Unknown, "not_found", "there is no such path")
}

async fn no_such_method() -> Response {
    let message = "that path has other methods";
    http_error(StatusCode::METHOD_NOT_ALLOWED, Code::Unknown, "method_not_allowed", message)
}
