//! HTTP authentication: Basic authentication with each request, as in 4.4, or a browser session. The role of the account
//! decides what it may do, and each change is written to the audit log.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use auth::{AccountKind, Role, passwords};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Extension, Request, State};
use axum::http::header::{self, HeaderValue};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;

use super::connections::Peer;
use super::guard::{LoginAttempt, LoginThrottle};
use super::pages::is_page;
use super::paths::OPEN;
use super::rate::{FILES_MAX, REQUESTS_MAX, RateLimiter};
use super::{cookie, cross_site};
use crate::api::audit::{self, Author};
use crate::api::dashboard_sessions;
use crate::rest::request::{AccountName, HttpPortMarker};
use crate::state::Admin;

/// The well-known default password. It is accepted only in requests from the host of the node.
const KNOWN_PASSWORD: &str = "public";

/// Authenticates the requests to a port.
pub(super) struct Authenticator {
    admin: Arc<Admin>,
    kind: AccountKind,
    guard: Mutex<LoginThrottle>,
    /// Rate limit for requests that need no login.
    rate: Mutex<RateLimiter<REQUESTS_MAX>>,
    file_rate: Mutex<RateLimiter<FILES_MAX>>,
    /// Allows one password check at a time, because a check needs 19 MiB and a core for milliseconds.
    checks: Semaphore,
    /// A random secret of this process, which is hashed into the digests of passwords.
    secret: String,
}

/// The reason why HTTP authentication has failed.
enum AuthFailure {
    /// The credentials are missing or wrong.
    Unknown,
    /// The well-known default password was sent from another host. The text says how to set another password.
    KnownPassword(String),
    /// Too many wrong passwords came from this address. The value is the number of seconds that it has to wait.
    Paused(u64),
}

impl IntoResponse for AuthFailure {
    fn into_response(self) -> Response {
        match self {
            AuthFailure::Unknown => unauthorized("UNAUTHORIZED"),
            AuthFailure::KnownPassword(advice) => unauthorized(&advice),
            AuthFailure::Paused(seconds) => too_many_requests("Too many wrong passwords from this address.", seconds),
        }
    }
}

/// An account that has logged in.
struct Principal {
    name: String,
    role: Role,
}

impl Authenticator {
    pub fn new(admin: Arc<Admin>, kind: AccountKind) -> Authenticator {
        Authenticator {
            admin,
            kind,
            guard: Mutex::default(),
            rate: Mutex::default(),
            file_rate: Mutex::default(),
            checks: Semaphore::new(1),
            secret: cookie::new_key(),
        }
    }

    /// Checks name and password. `is_local` is true for a request that was made on the host of the node.
    async fn login(&self, name: &str, password: &str, peer: IpAddr, is_local: bool) -> Result<Principal, AuthFailure> {
        let account = self
            .admin
            .accounts
            .find(self.kind, name)
            .filter(|account| account.may_log_in(platform::Clock::epoch().0 / 1_000));
        let hash = account.as_ref().map(|account| account.hash.clone()).unwrap_or_default();
        let attempt = LoginAttempt::new(&self.secret, peer, name, password, &hash);
        if !self.guard.lock().is_verified(&attempt) {
            let _permit = self.checks.acquire().await;
            // Checks the back-off only after acquiring the semaphore, so that the failures of earlier requests are already
            // counted.
            let pause = self.guard.lock().remaining_backoff(&attempt, Instant::now());
            if !pause.is_zero() {
                return Err(AuthFailure::Paused(pause.as_secs() + 1));
            }
            let (known, given) = (hash.clone(), password.to_owned());
            let is_right = tokio::task::spawn_blocking(move || verify_password(&known, &given));
            if !is_right.await.unwrap_or(false) {
                self.guard.lock().record_failure(&attempt, Instant::now());
                tracing::warn!(name, from = %peer, "an operator's login failed");
                return Err(AuthFailure::Unknown);
            }
            self.guard.lock().record_success(&attempt, Instant::now());
            if passwords::is_legacy(&hash) {
                self.admin.accounts.upgrade_password_hash(self.kind, name, &hash, password).await;
            }
        }
        if password == KNOWN_PASSWORD && !is_local {
            return Err(AuthFailure::KnownPassword(self.default_password_advice(name)));
        }
        let account = account.ok_or(AuthFailure::Unknown)?;
        Ok(Principal { name: name.to_owned(), role: account.role })
    }

    /// Returns the account of a browser that has logged in.
    async fn principal_from_cookie(&self, headers: &HeaderMap) -> Option<Principal> {
        let key = cookie::session_key(headers).filter(|_| self.kind == AccountKind::User)?;
        let name = dashboard_sessions::session_user(&self.admin, key).await?;
        let account = self.admin.accounts.find(self.kind, &name)?;
        account.may_log_in(platform::Clock::epoch().0 / 1_000).then_some(Principal { name, role: account.role })
    }

    /// Returns the account that makes a request.
    async fn principal(&self, peer: Peer, headers: &HeaderMap) -> Result<Principal, AuthFailure> {
        let Some((name, password)) = credentials(headers) else {
            return self.principal_from_cookie(headers).await.ok_or(AuthFailure::Unknown);
        };
        // The dashboard authenticates by its cookie and sends no password. So Basic credentials in its requests are meant
        // for a proxy, and the cookie has priority.
        if headers.get("x-requested-with").is_some_and(|page| page == "dashboard")
            && let Some(principal) = self.principal_from_cookie(headers).await
        {
            return Ok(principal);
        }
        self.login(&name, &password, peer.address.ip(), is_local(peer, headers)).await
    }

    /// Counts a request that needs no login. Returns `false` if there were too many from this address.
    fn check_rate_limit(&self, path: &str, address: IpAddr) -> bool {
        let now = Instant::now();
        if is_page(path) {
            self.file_rate.lock().try_admit(address, now)
        } else {
            self.rate.lock().try_admit(address, now)
        }
    }

    fn default_password_advice(&self, name: &str) -> String {
        let command = match self.kind {
            AccountKind::Application => format!("emqx_ctl mgmt secret {name} NEW"),
            AccountKind::User => format!("emqx_ctl admins passwd {name} NEW"),
        };
        format!("The password `{KNOWN_PASSWORD}` counts only on the host of the node. Set another one there: {command}")
    }
}

/// Checks a password. An unknown name, which has no hash, takes as long as a wrong password.
fn verify_password(hash: &str, password: &str) -> bool {
    static OF_NOBODY: LazyLock<Option<String>> = LazyLock::new(|| passwords::hash(b""));
    let known = Some(hash).filter(|hash| !hash.is_empty());
    let is_right = passwords::verify(known.or(OF_NOBODY.as_deref()).unwrap_or_default(), password.as_bytes());
    is_right && known.is_some()
}

/// Middleware that admits a request if its credentials are valid and its account has the required role.
pub(super) async fn authorize_request(
    State(authenticator): State<Arc<Authenticator>>,
    Extension(peer): Extension<Peer>,
    mut request: Request,
    next: Next,
) -> Response {
    request.extensions_mut().insert(HttpPortMarker(authenticator.kind));
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    if cross_site::may_be_forged(&method, request.headers()) {
        return with_security_headers((StatusCode::FORBIDDEN, cross_site::ADVICE).into_response());
    }
    if OPEN.contains(&path.as_str()) || is_page(&path) {
        if !authenticator.check_rate_limit(&path, peer.address.ip()) {
            return with_security_headers(too_many_requests("Too many requests from this address.", 1));
        }
        return with_security_headers(next.run(request).await);
    }
    let principal = match authenticator.principal(peer, request.headers()).await {
        Ok(principal) => principal,
        Err(refused) => {
            let mut refused = refused.into_response();
            // The dashboard has its own login form. With this header the browser would open its password dialog too.
            if request.headers().contains_key("x-requested-with") {
                refused.headers_mut().remove(header::WWW_AUTHENTICATE);
            }
            return with_security_headers(refused);
        }
    };
    let from = client_address_text(peer, request.headers());
    let response = if principal.role < needed_role(&method, &path, &principal.name) {
        let text = format!("The account {} has the role {:?}, which may not do this.", principal.name, principal.role);
        (StatusCode::FORBIDDEN, text).into_response()
    } else {
        request.extensions_mut().insert(AccountName(principal.name.clone()));
        next.run(request).await
    };
    if !audit::is_audited_change(&method, &path) {
        return with_security_headers(response);
    }
    let author = Author { account: principal.name, from };
    with_security_headers(audit::write_audit_entry(&authenticator.admin, author, &method, &path, response).await)
}

/// Returns the client's address for the audit log, followed by `X-Forwarded-For` if a proxy has set it.
fn client_address_text(peer: Peer, headers: &HeaderMap) -> String {
    match headers.get("x-forwarded-for").and_then(|addresses| addresses.to_str().ok()) {
        Some(addresses) => format!("{} for {addresses}", peer.address),
        None => peer.address.to_string(),
    }
}

#[derive(Deserialize)]
pub(super) struct LoginJson {
    username: String,
    password: String,
}

/// `GET /api/v4/auth`: the account of a browser that has logged in.
pub(super) async fn current_login(State(authenticator): State<Arc<Authenticator>>, headers: HeaderMap) -> Response {
    let principal = authenticator.principal_from_cookie(&headers).await;
    let data = principal.map(|principal| json!({"username": principal.name, "role": principal.role}));
    Json(json!({"code": 0, "data": data})).into_response()
}

/// `DELETE /api/v4/auth`: ends the session of a browser.
pub(super) async fn end_login(
    State(authenticator): State<Arc<Authenticator>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
) -> Response {
    if let Some(key) = cookie::session_key(&headers) {
        dashboard_sessions::end(&authenticator.admin, key).await;
    }
    let cookie = cookie::set_cookie_value("", &headers, peer.is_encrypted);
    ([(header::SET_COOKIE, cookie)], Json(json!({"code": 0}))).into_response()
}

/// `POST /api/v4/auth`: checks name and password, and starts the session of a browser.
pub(super) async fn check_login(
    State(authenticator): State<Arc<Authenticator>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    // The body is parsed as JSON whatever its content type is, as in EMQ X 4.4.
    let Ok(given) = serde_json::from_slice::<LoginJson>(&body) else {
        return (StatusCode::BAD_REQUEST, "Bad Request").into_response();
    };
    match authenticator.login(&given.username, &given.password, peer.address.ip(), is_local(peer, &headers)).await {
        Ok(principal) => {
            let key = cookie::new_key();
            dashboard_sessions::start(&authenticator.admin, &key, &principal.name).await;
            let cookie = cookie::set_cookie_value(&key, &headers, peer.is_encrypted);
            let data = json!({"username": principal.name, "role": principal.role});
            ([(header::SET_COOKIE, cookie)], Json(json!({"code": 0, "data": data}))).into_response()
        }
        Err(AuthFailure::Unknown) => Json(json!({"message": "Username/Password error"})).into_response(),
        Err(AuthFailure::KnownPassword(advice)) => Json(json!({"message": advice})).into_response(),
        Err(refused) => refused.into_response(),
    }
}

/// Returns the role that a request needs. A change that is not listed needs an administrator.
fn needed_role(method: &Method, path: &str, name: &str) -> Role {
    const OF_OPERATORS: &[&str] = &[
        "clients",
        "sessions",
        "mqtt",
        "banned",
        "trace",
        "messages",
        "alarms",
        "acl-cache",
        "topic-metrics",
        "slow_subscriptions",
        "pem-cache",
        "retainer",
        "delayed",
        "buffers",
        "rule_sample",
    ];
    let mut topic = path.trim_start_matches("/api/v4").trim_start_matches('/');
    if let Some((_, rest)) = topic.strip_prefix("nodes/").and_then(|rest| rest.split_once('/')) {
        topic = rest;
    }
    let is_about = |words: &[&str]| {
        let matches =
            |word: &&str| topic.strip_prefix(*word).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        words.iter().any(matches)
    };
    if topic.strip_prefix("change_pwd/") == Some(name) {
        return Role::Viewer;
    }
    // The operator role may handle dead letters and reset the counters of a rule, but may not change where data is sent.
    let is_upkeep = matches!(
        topic.split('/').collect::<Vec<_>>()[..],
        ["web_hook", "dead_letters", ..] | ["rules" | "bridges", _, "dead_letters", ..] | ["rules", _, "reset_metrics"]
    ) && !topic.contains("//");
    match *method {
        // These reads need an administrator. That includes `cluster/doctor`, which connects to any node that the request
        // names.
        Method::GET | Method::HEAD
            if is_about(&["apps", "users", "data", "audit", "settings/history", "cluster/doctor"]) =>
        {
            Role::Administrator
        }
        Method::GET | Method::HEAD => Role::Viewer,
        _ if is_about(OF_OPERATORS) || is_upkeep => Role::Operator,
        _ => Role::Administrator,
    }
}

/// True if the request was made on the host of the node. False if a proxy has forwarded it. Also false if it comes from a
/// web page whose domain name resolves to this host (DNS rebinding): its `Host` header is that name.
fn is_local(peer: Peer, headers: &HeaderMap) -> bool {
    let is_forwarded =
        ["forwarded", "x-forwarded-for", "x-real-ip", "via"].iter().any(|name| headers.contains_key(*name));
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = without_port(host);
    let is_plain = name == "localhost" || host.parse::<IpAddr>().is_ok() || name.parse::<IpAddr>().is_ok();
    // A proxy that adds no header is detected by the `Origin` header of the page.
    let is_page_here = cross_site::origin(headers)
        .is_none_or(|origin| origin == host || ["localhost", "127.0.0.1", "::1"].contains(&without_port(origin)));
    peer.is_this_host && !is_forwarded && is_plain && is_page_here
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':').map_or(host, |(name, _)| name).trim_matches(['[', ']'])
}

fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let bytes = base64::engine::general_purpose::STANDARD.decode(encoded.trim()).ok()?;
    let text = String::from_utf8(bytes).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    text.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned()))
}

fn unauthorized(text: &str) -> Response {
    let realm = HeaderValue::from_static("Basic Realm=\"minirest-server\"");
    (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, realm)], text.to_owned()).into_response()
}

fn too_many_requests(reason: &str, seconds: u64) -> Response {
    let text = format!("{reason} Try again in {seconds} s.");
    (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, HeaderValue::from(seconds))], text).into_response()
}

/// Adds the security headers that keep browsers from sniffing, framing or caching an answer.
fn with_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in [
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    #[test]
    fn changes_need_the_role_for_their_topic() {
        let role = |method: Method, path| needed_role(&method, path, "joe");
        assert_eq!(role(Method::GET, "/api/v4/clients"), Role::Viewer);
        assert_eq!(role(Method::GET, "/api/v4/nodes/n/lookup_cmd/users"), Role::Viewer);
        assert_eq!(role(Method::GET, "/api/v4/apps/x"), Role::Administrator);
        assert_eq!(role(Method::GET, "/api/v4/cluster/doctor"), Role::Administrator);
        assert_eq!(role(Method::POST, "/api/v4/rule_sample"), Role::Operator);
        assert_eq!(role(Method::POST, "/api/v4/rules/r/dead_letters/resend"), Role::Operator);
        assert_eq!(role(Method::DELETE, "/api/v4/buffers/bridge:b/dead_letters"), Role::Operator);
        assert_eq!(role(Method::DELETE, "/api/v4/web_hook/dead_letters"), Role::Operator);
        assert_eq!(role(Method::POST, "/api/v4/nodes/n/bridges/b/dead_letters/resend"), Role::Operator);
        assert_eq!(role(Method::PUT, "/api/v4/nodes/n/bridges/dead_letters/stop"), Role::Administrator);
        assert_eq!(role(Method::DELETE, "/api/v4/nodes/n/bridges/b/forwards/dead_letters"), Role::Administrator);
        assert_eq!(role(Method::DELETE, "/api/v4/rules/dead_letters"), Role::Administrator);
        assert_eq!(role(Method::GET, "/api/v4/audit"), Role::Administrator);
        assert_eq!(role(Method::GET, "/api/v4/data/file/x"), Role::Administrator);
        assert_eq!(role(Method::DELETE, "/api/v4/clients/x"), Role::Operator);
        assert_eq!(role(Method::POST, "/api/v4/sessions/end"), Role::Operator);
        assert_eq!(role(Method::DELETE, "/api/v4/nodes/emqx@a/clients/x"), Role::Operator);
        assert_eq!(role(Method::POST, "/api/v4/clients-of-tomorrow"), Role::Administrator);
        assert_eq!(role(Method::POST, "/api/v4/cluster/leave"), Role::Administrator);
        assert_eq!(role(Method::PUT, "/api/v4/change_pwd/joe"), Role::Viewer);
        assert_eq!(role(Method::PUT, "/api/v4/change_pwd/admin"), Role::Administrator);
    }

    #[test]
    fn only_requests_that_were_made_on_the_host_are_local() {
        let peer =
            Peer { address: "127.0.0.1:5".parse().expect("an address"), is_this_host: true, is_encrypted: false };
        let is_local_with = |pairs: &[(&'static str, &'static str)]| {
            let pairs =
                pairs.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
            is_local(peer, &pairs.collect())
        };
        assert!(is_local_with(&[("host", "localhost:8081")]) && is_local_with(&[("host", "[::1]:8081")]));
        assert!(is_local_with(&[("host", "127.0.0.1")]));
        assert!(!is_local_with(&[("host", "localhost"), ("x-forwarded-for", "10.0.0.1")]), "a proxy");
        assert!(!is_local_with(&[("host", "evil.example:8081")]), "a name that leads here");
        assert!(!is_local(Peer { is_this_host: false, ..peer }, &HeaderMap::new()));
    }
}
