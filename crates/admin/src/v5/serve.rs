//! Serves `/api/v5` on the port of the dashboard and on the Unix socket: the route, the login, the body and the audit log.

use std::sync::Arc;
use std::time::Duration;

use auth::{AccountKind, Role};
use axum::body::to_bytes;
use axum::extract::{Extension, Query, Request as HttpRequest, State};
use axum::http::header::{USER_AGENT, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Response};
use management::Admin;
use management::audit::change::Details;
use management::tenants::request_rate;
use security::StoredChange;

use super::built_in_users;
use super::error::{Error, Result};
use super::login::{NO_CREDENTIALS, authenticate, too_many_requests};
use super::reply::Reply;
use super::request::Request;
use super::route::Access;
use super::routes::{Found, find_route};
use crate::api::audit::{self, Author, ChangeMade};
use crate::api::closing_acl::OpenAcl;
use crate::api::security::warning_if_unused;
use crate::http::authentication::{Authenticator, client_address, client_address_text, with_security_headers};
use crate::http::connections::Peer;
use crate::http::cross_site;
use crate::http::pages::is_page;
use crate::http::paths::OPEN;
use crate::http::stray_tenant::RequestParts;
use crate::http::tenancy::{self, Denial, TENANT_BODY_BYTES_MAX};
use crate::rest::{Principal, majority};

const PREFIX: &str = "/api/v5/";

/// Middleware of the dashboard's port. It passes on the requests for the dashboard and for `/api/v4`.
pub(crate) async fn serve_port(
    State(authenticator): State<Arc<Authenticator>>,
    Extension(peer): Extension<Peer>,
    http: HttpRequest,
    next: Next,
) -> Response {
    let (path, is_on) = (http.uri().path(), authenticator.admin.node.settings().management.api_v5);
    let found = match path.strip_prefix(PREFIX).or((path == "/status").then_some("status")) {
        Some(below) if is_on => find_route(http.method(), below),
        _ if path.starts_with(PREFIX) => Err(StatusCode::NOT_FOUND),
        _ if !is_on || is_for_own_api(path, http.headers()) => return next.run(http).await,
        _ => Err(StatusCode::NOT_FOUND),
    };
    with_security_headers(match found {
        Ok(found) => Box::pin(admit(authenticator, peer, found, http)).await,
        Err(status) => no_route(status),
    })
}

/// Answers on the Unix socket, where the commands of version 5 need the routes whatever the settings say.
pub(crate) async fn serve_socket(admin: &Arc<Admin>, http: HttpRequest, next: Next) -> Response {
    let Some(below) = http.uri().path().strip_prefix(PREFIX) else { return next.run(http).await };
    let owner = http.extensions().get().cloned().unwrap_or_else(Principal::nobody);
    match find_route(http.method(), below) {
        Ok(found) => Box::pin(respond(admin, found, owner, None, http)).await,
        Err(status) => Error::new(status, "NOT_FOUND", "there is no such path or method").into_response(),
    }
}

fn is_for_own_api(path: &str, headers: &HeaderMap) -> bool {
    // EMQX's exporter takes a broker that answers `/api/v4` for version 4, and then leaves out most of its metrics.
    let is_exporter = headers.get(USER_AGENT).is_some_and(|agent| agent == "EMQX-Exporter");
    is_page(path) || OPEN.contains(&path) || (path.starts_with("/api/v4") && !is_exporter)
}

fn no_route(status: StatusCode) -> Response {
    if status != StatusCode::NOT_FOUND {
        return status.into_response();
    }
    (status, Html("<html><head><title>Not found</title></head><body><h1>Not found.</h1></body></html>")).into_response()
}

/// Answers a request on a port if its caller may use the route, and writes a change to the audit log.
async fn admit(authenticator: Arc<Authenticator>, peer: Peer, found: Found, http: HttpRequest) -> Response {
    let (admin, route) = (authenticator.admin.clone(), found.0);
    if cross_site::may_be_forged(http.method(), http.headers()) {
        return Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", cross_site::ADVICE).into_response();
    }
    let has_open_metrics = !tenancy::metrics_need_login(&admin.node);
    if route.access == Access::Open || (route.access == Access::Metrics && has_open_metrics) {
        if !authenticator.check_rate_limit(http.uri().path(), client_address(&admin, peer, http.headers())) {
            return too_many_requests("Too many requests from this address.", 1).into_response();
        }
        return respond(&admin, found, Principal::nobody(), Some((authenticator, peer)), http).await;
    }
    let caller = match authenticate(&authenticator, peer, http.headers()).await {
        Ok(caller) => caller,
        Err(error) if error.code == NO_CREDENTIALS => {
            // Some HTTP libraries send their credentials only after this challenge.
            let challenge = [(WWW_AUTHENTICATE, HeaderValue::from_static("Basic Realm=\"emqx-dashboard\""))];
            return (challenge, error).into_response();
        }
        Err(error) => return error.into_response(),
    };
    let (own, from) = (caller.tenant.clone(), client_address_text(&admin, peer, http.headers()));
    let answer = audit::audited(&admin, Author::new(&caller, http.uri(), from), http, |http| async {
        match check_access(route.access, &caller) {
            Ok(()) => respond(&admin, found, caller, Some((authenticator, peer)), http).await,
            Err(error) => error.into_response(),
        }
    });
    let answer = admin.tenant_rates.run(own.as_deref(), answer).await;
    answer.unwrap_or_else(|| too_many_requests(request_rate::TOO_MANY, 1).into_response())
}

fn check_access(access: Access, caller: &Principal) -> Result<()> {
    if caller.kind == AccountKind::Application && !access.admits_api_keys() {
        let message = "An API key cannot reach users and keys. Use the token of POST /login.";
        return Err(Error::new(StatusCode::UNAUTHORIZED, "API_KEY_NOT_ALLOW", message));
    }
    if caller.role < access.role() { Err(Error::forbidden(caller.refusal_text())) } else { Ok(()) }
}

/// Reads the request, and calls the handler of its route.
async fn respond(
    admin: &Arc<Admin>,
    (route, path): Found,
    caller: Principal,
    port: Option<(Arc<Authenticator>, Peer)>,
    mut http: HttpRequest,
) -> Response {
    let namespace = match tenancy::admit(&admin.node, caller.tenant.as_deref(), http.uri(), route.audience) {
        Ok(namespace) => namespace,
        Err(Denial { status: StatusCode::FORBIDDEN, message }) => return Error::forbidden(message).into_response(),
        Err(Denial { message, .. }) => return Error::bad_request(message).into_response(),
    };
    if let Err((status, why)) = crate::rest::large_body::receive(admin, route.path, &mut http).await {
        return Error::new(status, "BAD_REQUEST", why).into_response();
    }
    let large_body = http.extensions().get().cloned();
    let (parts, body) = http.into_parts();
    let Ok(Query(query)) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri) else {
        return Error::bad_request("the query string cannot be read").into_response();
    };
    let (bytes_max, time_max) = body_limits(route.access);
    let bytes_max = if caller.tenant.is_some() { bytes_max.min(TENANT_BODY_BYTES_MAX) } else { bytes_max };
    let body = match tokio::time::timeout(time_max, to_bytes(body, bytes_max)).await {
        Ok(Ok(body)) => body,
        Ok(Err(_)) => {
            let message = format!("the body is incomplete, or has more than {bytes_max} bytes");
            return Error::new(StatusCode::PAYLOAD_TOO_LARGE, "BAD_REQUEST", message).into_response();
        }
        Err(_) => {
            return Error::new(StatusCode::REQUEST_TIMEOUT, "BAD_REQUEST", "the body did not arrive in time")
                .into_response();
        }
    };
    let named = RequestParts {
        method: &parts.method,
        uri: &parts.uri,
        body: &body,
        route: route.path,
        audience: route.audience,
        merges_query: false,
    };
    if let Err(why) = named.check(&admin.node, &namespace) {
        return Error::bad_request(why).into_response();
    }
    let has_details = route.access != Access::Open && !route.path.starts_with("publish");
    let details = has_details.then(|| Details::from_request_body(serde_json::from_slice(&body).ok()?)).flatten();
    let hides_constants = caller.role < Role::Administrator && management::concealing::is_needed_for(route.path);
    let request = Request { path, query, headers: parts.headers, body, large_body, caller, namespace, port };
    // The warning names listeners and settings of the platform.
    let stored = stored_change(admin, &parts.method, route.path, &request).filter(|_| request.caller.tenant.is_none());
    let open_acl =
        if parts.method == Method::GET { None } else { OpenAcl::before(admin, route.path, &request.namespace).await };
    let mut reply = (route.handler)(admin, request).await;
    if reply.is_ok() {
        reply = majority::confirm(&admin.node, &parts.method, route.path).await.map_err(Error::from).and(reply);
    }
    let mut response = if hides_constants { reply.map(Reply::without_constants) } else { reply }.into_response();
    if response.status().is_success() {
        response.extensions_mut().insert(ChangeMade);
        // The bodies of version 5 have no field for it, and many answers have no body.
        let warning = open_acl.and_then(|it| it.warning(&admin.node)).or_else(|| warning_if_unused(admin, stored));
        let warning = warning.and_then(|text| HeaderValue::try_from(text).ok());
        response.headers_mut().extend(warning.map(|text| (HeaderName::from_static("x-warning"), text)));
    }
    if let Some(details) = details {
        response.extensions_mut().insert(details);
    }
    response
}

/// Returns the records of access that a request adds or replaces.
fn stored_change(admin: &Admin, method: &Method, route: &str, request: &Request) -> Option<StoredChange> {
    match route {
        _ if ![Method::POST, Method::PUT].contains(method) => None,
        "banned" => Some(StoredChange::Ban),
        _ if route.starts_with("authorization/sources/built_in_database/rules") => Some(StoredChange::Rules),
        _ if route.contains("authentication/") && route.contains("users") => {
            built_in_users::store_of(admin, request).ok().map(|it| StoredChange::Users(it.group, Some(it.kind)))
        }
        _ => None,
    }
}

/// Returns the maximum size of a body in bytes, and the time limit for receiving it. Administrators import users.
fn body_limits(access: Access) -> (usize, Duration) {
    match access {
        Access::Administrator | Access::Accounts => (64 << 20, Duration::from_secs(60)),
        Access::Operator => (8_000_000, Duration::from_secs(10)),
        Access::Open | Access::Metrics | Access::Viewer | Access::User => (16 << 10, Duration::from_secs(10)),
    }
}
