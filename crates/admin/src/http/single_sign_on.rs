//! The two steps of a login by single sign-on (decisions/access.md#single-sign-on). The page calls both and moves the browser, so the node redirects nobody.

mod limits;

use std::sync::Arc;
use std::time::Instant;

use axum::body::Bytes;
use axum::extract::{Extension, State};
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use config::SingleSignOn;
use management::Admin;
use management::access::people::Grant;
use management::audit::change::{Details, sanitize_text};
use serde_json::json;
use sso::{Attempt, Callback, Claims, Failure, ProviderCache, Purpose, person_name};

use self::limits::Limits;
use super::authentication::{client_address, client_address_text};
use super::connections::Peer;
use super::cookie;
use super::paths::{SSO_CALLBACK, SSO_LOGIN};
use crate::api::audit::{self, Author};
use crate::api::dashboard_sessions;
use crate::rest::Principal;

/// Time that a person has for the login at the provider.
const ATTEMPT_SECONDS: u32 = 600;

const OFF: &str = "sso_off";
const BUSY: &str = "sso_busy";

/// The state of single sign-on on one port. It has nothing about single logins.
struct Logins {
    admin: Arc<Admin>,
    cache: ProviderCache,
    limits: Limits,
}

impl Logins {
    fn settings(&self) -> Option<SingleSignOn> {
        Some(&self.admin.node.settings().management.sso).filter(|settings| settings.is_enabled).cloned()
    }

    /// Returns the claims for a code.
    async fn redeem(&self, attempt: &Attempt<'_>, callback: &Callback, from: &str) -> Result<Claims, Failure> {
        let provider = self.cache.provider(attempt.settings).await?;
        provider.redeem(attempt, callback).await.inspect_err(|why| log_failure(None, from, why))
    }

    /// Refuses a person whom the provider has confirmed, and tells the audit log why.
    async fn refuse_person(&self, settings: &SingleSignOn, claims: &Claims, from: String, why: &Failure) -> Response {
        let subject = sanitize_text(claims.subject());
        log_failure(Some(&subject), &from, why);
        if !self.limits.audits_refusal(&subject, Instant::now()) {
            return refusal(why.word());
        }
        let account = person_name(settings, claims).unwrap_or_else(|_| "sso:".to_owned());
        let details = Details::from_request_body(json!({"id": subject, "reason": why.to_string()})).map(Extension);
        let (author, answer) = (
            Author { account, tenant: None, is_tenant_account: false, from },
            (details, refusal(why.word())).into_response(),
        );
        audit::write_audit_entry(&self.admin, author, &Method::POST, SSO_CALLBACK, answer).await
    }
}

fn log_failure(subject: Option<&str>, from: &str, why: &Failure) {
    tracing::warn!(subject, from = sanitize_text(from), why = why.to_string(), "a single sign-on failed");
}

pub(super) fn routes(admin: Arc<Admin>) -> Router {
    let logins = Arc::new(Logins { admin, cache: ProviderCache::default(), limits: Limits::default() });
    Router::new().route(SSO_LOGIN, get(offer).post(begin)).route(SSO_CALLBACK, post(finish)).with_state(logins)
}

/// Tells the login page whether there is single sign-on, and at which address.
async fn offer(State(logins): State<Arc<Logins>>) -> Response {
    let data = logins.settings().map(|settings| json!({"redirect_url": settings.redirect_url}));
    Json(json!({"code": 0, "data": data})).into_response()
}

/// Gives the browser the secret of an attempt, and the address of the provider.
async fn begin(State(logins): State<Arc<Logins>>, Extension(peer): Extension<Peer>, headers: HeaderMap) -> Response {
    let Some(settings) = logins.settings() else { return refusal(OFF) };
    let Some(_permit) = logins.limits.try_wait(client_address(&logins.admin, peer, &headers)) else {
        return refusal(BUSY);
    };
    let provider = match logins.cache.provider(&settings).await {
        Ok(provider) => provider,
        Err(failure) => return refusal(failure.word()),
    };
    let secret = cookie::new_key();
    let url = provider.authorization_url(&Attempt { settings: &settings, purpose: Purpose::Login, secret: &secret });
    ([(SET_COOKIE, attempt_cookie(&settings, &secret))], Json(json!({"code": 0, "data": {"url": url}}))).into_response()
}

/// Starts a session with the code that the browser has brought back.
async fn finish(
    State(logins): State<Arc<Logins>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let Some(settings) = logins.settings() else { return refusal(OFF) };
    let Ok(callback) = serde_json::from_slice::<Callback>(&body) else {
        return (StatusCode::BAD_REQUEST, "Bad Request").into_response();
    };
    let secret = cookie::find(&headers, attempt_cookie_name(&settings)).unwrap_or_default();
    let attempt = Attempt { settings: &settings, purpose: Purpose::Login, secret };
    if let Err(failure) = attempt.check(&callback) {
        return refusal(failure.word());
    }
    let (limits, address) = (&logins.limits, client_address(&logins.admin, peer, &headers));
    let Some(_permit) = limits.try_wait(address).filter(|_| limits.admits_code(address, Instant::now())) else {
        return refusal(BUSY);
    };
    let (from, end_of_attempt) =
        (client_address_text(&logins.admin, peer, &headers), (SET_COOKIE, attempt_cookie(&settings, "")));
    let claims = match logins.redeem(&attempt, &callback, &from).await {
        Ok(claims) => claims,
        Err(failure) => return ([end_of_attempt], refusal(failure.word())).into_response(),
    };
    let grant = match Grant::new(&logins.admin, &settings, &claims) {
        Ok(grant) => grant,
        Err(why) => {
            return ([end_of_attempt], logins.refuse_person(&settings, &claims, from, &why).await).into_response();
        }
    };
    let (key, subject) = (cookie::new_key(), sanitize_text(claims.subject()));
    dashboard_sessions::start_for_person(&logins.admin, &key, &grant, settings.session_lifetime).await;
    let session = (SET_COOKIE, cookie::set_cookie_value(&key, &headers, has_tls(&settings)));
    let principal = Principal::from(grant.person);
    let details = Details::from_request_body(json!({"id": subject, "role": principal.role})).map(Extension);
    let answer =
        (AppendHeaders([session, end_of_attempt]), details, Json(json!({"code": 0, "data": principal.to_json()})));
    let author = Author::new(&principal, &Uri::from_static(SSO_CALLBACK), from);
    audit::write_audit_entry(&logins.admin, author, &Method::POST, SSO_CALLBACK, answer.into_response()).await
}

fn refusal(word: &str) -> Response {
    let status = if word == BUSY { StatusCode::TOO_MANY_REQUESTS } else { StatusCode::OK };
    (status, Json(json!({"message": word}))).into_response()
}

/// True if the browser uses TLS, which may end at a proxy.
fn has_tls(settings: &SingleSignOn) -> bool {
    settings.redirect_url.starts_with("https:")
}

/// The prefix keeps other hosts of the domain from planting an attempt of their own.
fn attempt_cookie_name(settings: &SingleSignOn) -> &'static str {
    if has_tls(settings) { "__Host-emqx_sso" } else { "emqx_sso" }
}

/// Returns the `Set-Cookie` value for the secret of an attempt. An empty secret deletes the cookie.
fn attempt_cookie(settings: &SingleSignOn, secret: &str) -> String {
    let age = if secret.is_empty() { 0 } else { ATTEMPT_SECONDS };
    let secure = if has_tls(settings) { "; Secure" } else { "" };
    format!("{}={secret}; Path=/; HttpOnly; SameSite=Strict; Max-Age={age}{secure}", attempt_cookie_name(settings))
}
