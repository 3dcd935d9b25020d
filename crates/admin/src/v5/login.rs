//! Logins: API keys by Basic authentication, and tokens of dashboard users.

use std::sync::Arc;

use auth::AccountKind;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use management::Admin;
use platform::Clock;
use serde::Deserialize;
use serde_json::{Value, json};

use super::accounts::with_tenant;
use super::nodes::API_VERSION;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::dashboard_sessions;
use crate::http::authentication::{AuthFailure, Authenticator, bearer_token, credentials};
use crate::http::connections::Peer;
use crate::http::cookie;
use crate::rest::Principal;

pub(super) const ROUTES: &[Route] = route_table! {
    POST "login" Open login, "Returns a token for a user of the dashboard. Fields: username, password.";
    POST "logout" [Tenants] User logout, "Ends the token of the request on all nodes. Field: username.";
};

/// The code of the error for a request without credentials.
pub(super) const NO_CREDENTIALS: &str = "AUTHORIZATION_HEADER_ERROR";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LoginBody {
    username: String,
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogoutBody {
    username: String,
}

/// Returns the account that makes a request. A user of the dashboard cannot log in by Basic authentication.
pub(super) async fn authenticate(port: &Arc<Authenticator>, peer: Peer, headers: &HeaderMap) -> Result<Principal> {
    if let Some(token) = bearer_token(headers) {
        let refusal = || match token_end(token) {
            Some(end) if end <= Clock::epoch().0 => {
                unauthorized("TOKEN_TIME_OUT", "Token expired, get new token by POST /login")
            }
            _ => unauthorized("BAD_TOKEN", "Get a token by POST /login"),
        };
        return port.principal_from_session(token).await.ok_or_else(refusal);
    }
    let (key, secret) =
        credentials(headers).ok_or_else(|| unauthorized(NO_CREDENTIALS, "Support authorization: basic/bearer"))?;
    port.admin.accounts.wait_for_bootstrap_apps().await;
    let outcome = port.login(AccountKind::Application, (&key, &secret), peer, headers).await;
    outcome.map_err(|failure| login_error(failure, "BAD_API_KEY_OR_SECRET", "Check api_key/api_secret"))
}

pub(super) fn too_many_requests(reason: &str, seconds: u64) -> Error {
    Error::new(StatusCode::TOO_MANY_REQUESTS, "TOO_MANY_REQUESTS", format!("{reason} Try again in {seconds} s."))
}

fn unauthorized(code: &'static str, message: &str) -> Error {
    Error::new(StatusCode::UNAUTHORIZED, code, message)
}

fn login_error(failure: AuthFailure, code: &'static str, message: &str) -> Error {
    match failure {
        AuthFailure::Unknown => unauthorized(code, message),
        AuthFailure::Barred(advice) => unauthorized(code, &advice),
        AuthFailure::Paused(seconds) => too_many_requests("Too many wrong passwords from this address.", seconds),
    }
}

async fn login(admin: &Admin, request: Request) -> Result<Reply> {
    let LoginBody { username, password } = request.body()?;
    let (port, peer) = request.port.as_ref().ok_or_else(|| Error::bad_request("the Unix socket needs no token"))?;
    let outcome = port.login(AccountKind::User, (&username, &password), *peer, &request.headers).await;
    let user = outcome.map_err(|failure| login_error(failure, "BAD_USERNAME_OR_PWD", "Auth failed"))?;
    let lifetime = admin.node.settings().management.token_lifetime;
    let token = new_token(Clock::epoch().0.saturating_add(u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)));
    dashboard_sessions::start_token(admin, &token, &user.name, lifetime).await;
    let json = json!({"token": token, "version": API_VERSION, "license": {"edition": "ce"}});
    Reply::ok(&with_tenant(json, user.tenant.as_deref()))
}

async fn logout(admin: &Admin, request: Request) -> Result<Reply> {
    let LogoutBody { username } = request.body()?;
    let token = bearer_token(&request.headers).filter(|_| username == request.caller.name);
    let token = token.ok_or_else(|| unauthorized("WRONG_TOKEN_OR_USERNAME", "Ensure your token & username"))?;
    dashboard_sessions::end(admin, token).await;
    Reply::no_content()
}

/// Returns a token in the form of a JWT, because programs read its end from the claim `exp`, in milliseconds. Random bytes
/// stand in the place of the signature: a token counts only if a node knows its digest.
fn new_token(end_ms: u64) -> String {
    let [head, claims] = [json!({"alg": "HS256", "typ": "JWT"}), json!({"exp": end_ms, "iss": "EMQX"})]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    format!("{head}.{claims}.{}", cookie::new_key())
}

/// Returns the end that a token states. It only chooses the error for a token that is not valid.
fn token_end(token: &str) -> Option<u64> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    serde_json::from_slice::<Value>(&claims).ok()?["exp"].as_u64()
}
