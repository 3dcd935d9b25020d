//! Routes HTTP requests to the endpoints.

use std::sync::Arc;

use auth::AccountKind;
use axum::Router;
use axum::extract::{DefaultBodyLimit, Extension, Request as HttpRequest, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, get, on, post};
use management::audit::change::Details;
use management::ports::PortServer;
use management::refusal::{Code, Refusal};
use management::{Admin, concealing};

use super::authentication::{self, Authenticator};
use super::connections::Peer;
use super::paths::{is_about_accounts, is_path_available};
use super::preferences::{self, STRICT, prefers};
use super::socket::HostUser;
use super::stray_tenant::RequestParts;
use super::tenancy::{self, Denial, TENANT_BODY_BYTES_MAX};
use super::{connections, pages, selection, single_sign_on};
use crate::api::closing_acl::OpenAcl;
use crate::api::manifest::APPLY_PATH;
use crate::api::topics::endpoints;
use crate::api::{audit, security};
use crate::rest::endpoint::Endpoint;
use crate::rest::errors::{emqx4_response, http_error, socket_response, strict_response};
use crate::rest::request::{self, HttpPortMarker, Request};
use crate::rest::{Answer, Principal, majority, silent};
use crate::v5::serve::{serve_port, serve_socket};

/// Maximum size of a request body, in bytes, as in 4.4. Bodies are only read after authentication.
const BODY_BYTES_MAX: usize = 8_000_000;

/// Maximum size of an import of MQTT users, in bytes: a file of 64 MB in base64.
const USER_IMPORT_BYTES_MAX: usize = 90_000_000;

/// Maximum size of the body of a login request, which anybody may send.
const LOGIN_BYTES_MAX: usize = 16 * 1024;

/// Returns the router of the HTTP port for this kind of account.
pub fn for_port(admin: &Arc<Admin>, kind: AccountKind) -> Router {
    let for_users = kind == AccountKind::User;
    let authenticator = Arc::new(Authenticator::new(admin.clone(), kind));
    let mut router = routes(admin, |path| is_path_available(kind, path) || is_about_accounts(path));
    if for_users {
        let login =
            post(authentication::check_login).get(authentication::current_login).delete(authentication::end_login);
        let login = login.layer(DefaultBodyLimit::max(LOGIN_BYTES_MAX)).with_state(authenticator.clone());
        router =
            router.route("/api/v4/auth", login).route("/", get(pages::page)).route("/static/{*path}", get(pages::page));
        router = router.merge(single_sign_on::routes(admin.clone()).layer(DefaultBodyLimit::max(LOGIN_BYTES_MAX)));
    }
    router = router
        .fallback(pages::not_found)
        .method_not_allowed_fallback(pages::not_found)
        .layer(from_fn_with_state(authenticator.clone(), handle_port_request))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    if for_users { router.layer(from_fn_with_state(authenticator, serve_port)) } else { router }
}

/// Middleware of a port, before its endpoints of `/api/v4` and its pages.
async fn handle_port_request(
    State(authenticator): State<Arc<Authenticator>>,
    Extension(peer): Extension<Peer>,
    request: HttpRequest,
    next: Next,
) -> Response {
    let applied = preferences::Applied::to(&request);
    applied.confirm(authentication::authorize_request(&authenticator, peer, request, next).await)
}

/// The HTTP service of the Unix socket.
pub fn for_socket(admin: &Arc<Admin>) -> Router {
    routes(admin, |_| true)
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
        .layer(from_fn_with_state(admin.clone(), handle_socket_request))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}

/// Middleware of the Unix socket: the caller, the audit log and both APIs. Each further layer would cost a request several allocations.
async fn handle_socket_request(State(admin): State<Arc<Admin>>, mut request: HttpRequest, next: Next) -> Response {
    let owner = Principal::owner(request.extensions().get::<HostUser>().map(|it| it.0.clone()).unwrap_or_default());
    let author = audit::Author::new(&owner, request.uri(), "socket".to_owned());
    request.extensions_mut().insert(owner);
    let applied = preferences::Applied::to(&request);
    applied.confirm(audit::audited(&admin, author, request, |request| serve_socket(&admin, request, next)).await)
}

/// Returns a router with the endpoints whose paths `is_here` accepts.
fn routes(admin: &Arc<Admin>, is_here: impl Fn(&str) -> bool) -> Router {
    let mut router = Router::new();
    for endpoint in endpoints().filter(|endpoint| is_here(endpoint.path)) {
        let respond = move |State(admin), http| respond(endpoint, admin, http);
        let method = MethodFilter::try_from(endpoint.method.clone()).expect("the tables hold standard methods");
        let mut route = on(method, respond);
        if endpoint.path == "/api/v4/auth_import" && endpoint.method == Method::POST {
            route = route.layer(DefaultBodyLimit::max(USER_IMPORT_BYTES_MAX));
        } else if endpoint.path == APPLY_PATH {
            // The settings and the other fields come on top.
            route = route.layer(DefaultBodyLimit::max(management::manifest::document::BYTES_MAX + BODY_BYTES_MAX));
        }
        router = router.route(endpoint.path, route);
    }
    router.with_state(admin.clone())
}

/// Each request moves this future several times, so the large ones of rare steps are boxed.
async fn respond(endpoint: &Endpoint, admin: Arc<Admin>, mut http: HttpRequest) -> Response {
    let (is_classic, is_strict) = (request::needs_emqx4_format(&http), prefers(http.headers(), STRICT));
    let port = http.extensions().get::<HttpPortMarker>();
    if is_classic && port.is_some_and(|HttpPortMarker(kind)| !is_path_available(*kind, endpoint.path)) {
        return pages::not_found().await;
    }
    let is_on_port = port.is_some();
    let own = http.extensions().get::<Principal>().and_then(|caller| caller.tenant.clone());
    match tenancy::admit(&admin.node, own.as_deref(), http.uri(), endpoint.audience) {
        Ok(namespace) => drop(http.extensions_mut().insert(namespace)),
        Err(Denial { status, message }) if is_on_port || is_strict => return (status, message).into_response(),
        Err(Denial { message, .. }) => return socket_response(&Refusal::bad_parameter(message)),
    }
    if own.is_some() {
        DefaultBodyLimit::max(TENANT_BODY_BYTES_MAX).apply(&mut http);
    }
    // In 4.4, deleting a missing object succeeds, except for the ACL cache, rate limit or quota of an unknown client.
    let is_of_client = |word: &&str| http.uri().path().ends_with(*word);
    let is_delete = http.method() == Method::DELETE && !["/acl_cache", "/ratelimit", "/quota"].iter().any(is_of_client);
    let refuse = |refusal: Refusal| match () {
        () if is_strict => strict_response(&refusal),
        () if is_classic => emqx4_response(&refusal, is_delete),
        () => socket_response(&refusal),
    };
    let is_change = audit::is_audited_change(http.method(), http.uri().path());
    let row_limit = admin.node.settings().management.row_limit;
    let uri = http.uri().clone();
    if let Err((status, why)) = crate::rest::large_body::receive(&admin, endpoint.path, &mut http).await {
        return http_error(status, Code::BadParameter, "bad_request", &why);
    }
    let request = match Request::read(http, admin.node.name().to_owned(), row_limit).await {
        Err(_) if is_classic => return (StatusCode::BAD_REQUEST, "Bad Request").into_response(),
        Err(response) => return response,
        Ok(request) => request,
    };
    let named = RequestParts {
        method: &endpoint.method,
        uri: &uri,
        body: &request.bytes,
        route: endpoint.path,
        audience: endpoint.audience,
        merges_query: is_classic,
    };
    if let Err(refusal) = named.check(&admin.node, &request.namespace).map_err(Refusal::bad_parameter) {
        return refuse(refusal);
    }
    // On the Unix socket the query is no part of the body, and a dry run must not look like the change.
    let dry_run = |_| serde_json::json!({"dry_run": request.query("dry_run")});
    // The audit log takes the entries of a manifest from the answer. Its body is too large for a tree.
    let has_details = is_change && endpoint.path != APPLY_PATH;
    let details = if has_details { Details::from_request_body(request.body().unwrap_or_else(dry_run)) } else { None };
    // The warning names listeners and settings of the platform.
    let stored = security::stored_change(endpoint, &request).filter(|_| own.is_none());
    let hides_constants = request.caller.role < auth::Role::Administrator && concealing::is_needed_for(endpoint.path);
    let was_open = is_change && security::admits_local_strangers(&admin);
    let open_acl =
        if is_change { Box::pin(OpenAcl::before(&admin, endpoint.path, &request.namespace)).await } else { None };
    let mut outcome = silent::with_node_tracking(selection::call_handler(endpoint, &admin, request)).await;
    if outcome.as_ref().err().is_none_or(|refusal| is_classic && is_delete && refusal.error == "not_found") {
        outcome = majority::confirm(&admin.node, &endpoint.method, endpoint.path).await.and(outcome);
    }
    let closed = (was_open && !security::admits_local_strangers(&admin)).then(|| security::FIRST_LOGIN.to_owned());
    let closed = closed.into_iter().chain(open_acl.and_then(|it| it.warning(&admin.node)));
    let warnings = Vec::from_iter(closed.chain(security::warning_if_unused(&admin, stored)));
    let mut response = match outcome.map(|answer| answer.with_warnings(&warnings)) {
        Ok(Answer::Json(json)) if hides_constants => Answer::Json(concealing::conceal_json(&json)).into_response(),
        Ok(Answer::Json(json)) if is_strict && endpoint.method == Method::POST => {
            (preferences::status_of_batch(endpoint.path, &json), Answer::Json(json)).into_response()
        }
        Ok(answer) if is_classic => answer.into_emqx4_response(),
        Ok(answer) => answer.into_response(),
        Err(refusal) => refuse(refusal),
    };
    // Pass the details in the response: the middleware that writes the audit log knows the account, but cannot see the body.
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

/// Returns the server of a port for one kind of account.
pub fn port_server(admin: &Arc<Admin>, kind: AccountKind) -> PortServer {
    let router = for_port(admin, kind);
    Box::new(|listener, limits| Box::pin(connections::serve(listener, router, limits)))
}
