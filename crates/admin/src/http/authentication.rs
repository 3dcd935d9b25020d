//! HTTP authentication: Basic authentication with each request, as in 4.4, a browser session or a token. The role of the
//! account decides what it may do, and each change is written to the audit log.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use auth::{AccountKind, passwords};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Extension, Request, State};
use axum::http::header::{self, HeaderValue};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use management::Admin;
use management::access::people;
use management::tenants::request_rate;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;

use super::connections::Peer;
use super::guard::{LoginAttempt, LoginThrottle};
use super::pages::is_page;
use super::paths::{METRICS, OPEN};
use super::preferences::{STRICT, prefers};
use super::public_password::{KNOWN_PASSWORD, is_local};
use super::rate::{FILES_MAX, REQUESTS_MAX, RateLimiter};
use super::roles::{needed_role, reaches_accounts};
use super::{cookie, cross_site, tenancy};
use crate::api::audit::{self, Author};
use crate::api::dashboard_sessions;
use crate::rest::Principal;
use crate::rest::request::HttpPortMarker;

/// Authenticates the requests to a port.
pub(crate) struct Authenticator {
    pub admin: Arc<Admin>,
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
pub(crate) enum AuthFailure {
    /// The credentials are missing or wrong.
    Unknown,
    /// The password is right, but opens nothing. The text says why.
    Barred(String),
    /// Too many wrong passwords came from this address. The value is the number of seconds that it has to wait.
    Paused(u64),
}

impl IntoResponse for AuthFailure {
    fn into_response(self) -> Response {
        match self {
            AuthFailure::Unknown => unauthorized("UNAUTHORIZED"),
            AuthFailure::Barred(advice) => unauthorized(&advice),
            AuthFailure::Paused(seconds) => too_many_requests("Too many wrong passwords from this address.", seconds),
        }
    }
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

    /// Checks the name and password of an account of this kind.
    pub async fn login(
        &self,
        kind: AccountKind,
        (name, password): (&str, &str),
        peer: Peer,
        headers: &HeaderMap,
    ) -> Result<Principal, AuthFailure> {
        let (is_local, peer) = (is_local(peer, headers), client_address(&self.admin, peer, headers));
        let account = self.admin.accounts.find(kind, name).filter(|it| it.may_log_in(platform::Clock::epoch_secs()));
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
            let is_right = platform::task::spawn_blocking(move || verify_password(&known, &given));
            if !is_right.await.unwrap_or(false) {
                self.guard.lock().record_failure(&attempt, Instant::now());
                tracing::warn!(name, from = %peer, "an operator's login failed");
                return Err(AuthFailure::Unknown);
            }
            self.guard.lock().record_success(&attempt, Instant::now());
            if passwords::is_legacy(&hash) {
                self.admin.accounts.upgrade_password_hash(kind, name, &hash, password).await;
            }
        }
        if password == KNOWN_PASSWORD && !is_local {
            return Err(AuthFailure::Barred(default_password_advice(kind, name)));
        }
        let account = account.ok_or(AuthFailure::Unknown)?;
        if !self.admin.accounts.has_active_tenant(&account) {
            return Err(AuthFailure::Barred("The tenant of this account is suspended.".to_owned()));
        }
        Ok(Principal::new(kind, name, account))
    }

    /// Returns the account of a browser that has logged in.
    async fn principal_from_cookie(&self, headers: &HeaderMap) -> Option<Principal> {
        self.principal_from_session(cookie::session_key(headers).filter(|_| self.kind == AccountKind::User)?).await
    }

    /// Returns the user of a cookie's key or of a token.
    pub async fn principal_from_session(&self, key: &str) -> Option<Principal> {
        let owner = dashboard_sessions::session_owner(&self.admin, key).await?;
        if self.admin.accounts.session_digest(key, &owner.name) != Some(owner.proof) {
            return people::person_of_session(&self.admin, key, &owner).map(Principal::from);
        }
        let (name, kind) = (owner.name, AccountKind::User);
        Some(Principal::new(kind, &name, self.admin.accounts.find_admitted(kind, &name)?))
    }

    /// Returns the account that makes a request.
    async fn principal(&self, peer: Peer, headers: &HeaderMap) -> Result<Principal, AuthFailure> {
        let has_keys_and_tokens = self.kind == AccountKind::User && self.admin.node.settings().management.api_v5;
        if let Some(token) = bearer_token(headers).filter(|_| has_keys_and_tokens)
            && let Some(principal) = self.principal_from_session(token).await
        {
            return Ok(principal);
        }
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
        let mut kind = self.kind;
        if has_keys_and_tokens && self.admin.accounts.find(kind, &name).is_none() {
            self.admin.accounts.wait_for_bootstrap_apps().await;
            kind = AccountKind::Application;
        } else if kind == AccountKind::Application && self.admin.node.phase() == node::LifecyclePhase::Running {
            // The file may replace the secret. It is read only when the start is complete.
            self.admin.accounts.wait_for_bootstrap_apps().await;
        }
        self.login(kind, (&name, &password), peer, headers).await
    }

    /// Counts a request that needs no login. Returns `false` if there were too many from this address.
    pub fn check_rate_limit(&self, path: &str, address: IpAddr) -> bool {
        let now = Instant::now();
        if is_page(path) {
            self.file_rate.lock().try_admit(address, now)
        } else {
            self.rate.lock().try_admit(address, now)
        }
    }
}

fn default_password_advice(kind: AccountKind, name: &str) -> String {
    let command = match kind {
        AccountKind::Application => format!("flockmq mgmt secret {name} NEW"),
        AccountKind::User => format!("flockmq admins passwd {name} NEW"),
    };
    format!("The password `{KNOWN_PASSWORD}` counts only on the host of the node. Set another one there: {command}")
}

/// Checks a password. An unknown name, which has no hash, takes as long as a wrong password.
fn verify_password(hash: &str, password: &str) -> bool {
    static OF_NOBODY: LazyLock<Option<String>> = LazyLock::new(|| passwords::hash(b""));
    let known = Some(hash).filter(|hash| !hash.is_empty());
    let is_right = passwords::verify(known.or(OF_NOBODY.as_deref()).unwrap_or_default(), password.as_bytes());
    is_right && known.is_some()
}

/// Admits a request if its credentials are valid and its account has the required role. It audits changes.
pub(super) async fn authorize_request(
    authenticator: &Authenticator,
    peer: Peer,
    mut request: Request,
    next: Next,
) -> Response {
    request.extensions_mut().insert(HttpPortMarker(authenticator.kind));
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    if cross_site::may_be_forged(&method, request.headers()) {
        return with_security_headers((StatusCode::FORBIDDEN, cross_site::ADVICE).into_response());
    }
    let is_protected = METRICS.contains(&path.as_str()) && tenancy::metrics_need_login(&authenticator.admin.node);
    if (OPEN.contains(&path.as_str()) && !is_protected) || is_page(&path) {
        if !authenticator.check_rate_limit(&path, client_address(&authenticator.admin, peer, request.headers())) {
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
    let (admin, own) = (&authenticator.admin, principal.tenant.clone());
    let author = Author::new(&principal, request.uri(), client_address_text(admin, peer, request.headers()));
    let answer = audit::audited(admin, author, request, |mut request| async {
        if principal.role < needed_role(&method, &path, &principal.name) {
            return (StatusCode::FORBIDDEN, principal.refusal_text()).into_response();
        }
        if principal.kind != authenticator.kind && reaches_accounts(&path) {
            return (StatusCode::FORBIDDEN, "An API key cannot reach accounts and keys.").into_response();
        }
        request.extensions_mut().insert(principal);
        next.run(request).await
    });
    let answer = admin.tenant_rates.run(own.as_deref(), answer).await;
    with_security_headers(answer.unwrap_or_else(|| too_many_requests(request_rate::TOO_MANY, 1)))
}

/// Returns the address for which a request counts: that of the socket, or the one that a trusted proxy names.
pub(crate) fn client_address(admin: &Admin, peer: Peer, headers: &HeaderMap) -> IpAddr {
    let lines = headers.get_all("x-forwarded-for").into_iter().map(|line| line.to_str().unwrap_or_default());
    let hops: Vec<_> = lines.flat_map(|line| line.split(',')).map(|hop| hop.trim().parse().ok()).collect();
    admin.node.settings().management.proxies.client_of(peer.address.ip(), &hops).unwrap_or(peer.address.ip())
}

/// Returns the address of the socket for the audit log, followed by that of the client behind a trusted proxy.
pub(crate) fn client_address_text(admin: &Admin, peer: Peer, headers: &HeaderMap) -> String {
    match client_address(admin, peer, headers) {
        client if client == peer.address.ip() => peer.address.to_string(),
        client => format!("{} for {client}", peer.address),
    }
}

#[derive(Deserialize)]
pub(super) struct LoginJson {
    username: String,
    password: String,
}

/// `GET /api/v4/auth`: the account of a browser that has logged in.
pub(super) async fn current_login(State(authenticator): State<Arc<Authenticator>>, headers: HeaderMap) -> Response {
    let data = authenticator.principal_from_cookie(&headers).await.as_ref().map(Principal::to_json);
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
    let status = if prefers(&headers, STRICT) { StatusCode::FORBIDDEN } else { StatusCode::OK };
    let refuse = |message: &str| (status, Json(json!({"message": message}))).into_response();
    match authenticator.login(AccountKind::User, (&given.username, &given.password), peer, &headers).await {
        Ok(principal) => {
            let key = cookie::new_key();
            dashboard_sessions::start(&authenticator.admin, &key, &principal.name).await;
            let cookie = cookie::set_cookie_value(&key, &headers, peer.is_encrypted);
            let data = principal.to_json();
            ([(header::SET_COOKIE, cookie)], Json(json!({"code": 0, "data": data}))).into_response()
        }
        Err(AuthFailure::Unknown) => refuse("Username/Password error"),
        Err(AuthFailure::Barred(advice)) => refuse(&advice),
        Err(refused) => refused.into_response(),
    }
}

/// Returns the token of the header `Authorization: Bearer …`.
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Returns the name and password of the header `Authorization: Basic …`.
pub(crate) fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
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
pub(crate) fn with_security_headers(mut response: Response) -> Response {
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
