//! The REST API on ports: 8081 for applications, 18083 for the users of the dashboard.
//!
//! The endpoints are those of [`crate::api`]. Their answers have the exact form of EMQ X 4.4, because scripts depend on it.

mod connections;
mod cookie;
mod cross_site;
mod door;
mod guard;
mod pages;
mod rate;
pub mod sessions;

use std::sync::Arc;

use auth::AccountKind;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::StatusCode;
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};

use crate::api::{self, Node};
use door::Door;
use sessions::DashboardSessions;

pub use connections::{Limits, serve};
pub(crate) use door::OPEN;

/// Largest body of a request, in bytes, as in 4.4. Bodies are only read after the login.
pub(crate) const BODY_BYTES_MAX: usize = 8_000_000;

/// Largest body of a login, which anybody may send.
const LOGIN_BYTES_MAX: usize = 16 * 1024;

/// Paths under `/api/v4` that only the users of the dashboard have.
const USERS_ONLY: [&str; 3] = ["/api/v4/apps", "/api/v4/users", "/api/v4/change_pwd"];

/// True if the port on which accounts of this kind log in has the path.
pub(crate) fn has_path(kind: AccountKind, path: &str) -> bool {
    let for_users = kind == AccountKind::User;
    match path {
        "/status" => !for_users,
        // Such a trace writes to any file that the node may write.
        path if path.starts_with("/api/v4/log/traces") => false,
        path => for_users || !USERS_ONLY.iter().any(|hidden| path.starts_with(hidden)),
    }
}

/// The HTTP service of a port on which accounts of this kind log in.
pub fn router<N: Node + DashboardSessions>(node: Arc<N>, kind: AccountKind) -> Router {
    let for_users = kind == AccountKind::User;
    let door = Arc::new(Door::new(node.clone(), kind));
    let mut router = api::routes(&node, |path| has_path(kind, path));
    if for_users {
        let login = post(door::check_login).get(door::current_login).delete(door::end_login);
        let login = login.layer(DefaultBodyLimit::max(LOGIN_BYTES_MAX)).with_state(door.clone());
        router = router
            .route("/api/v4/auth", login)
            .route("/", get(pages::page))
            .route("/static/{*path}", get(pages::page));
    }
    router
        .fallback(not_found)
        .method_not_allowed_fallback(not_found)
        .layer(middleware::from_fn_with_state(door, door::admit))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}

async fn not_found() -> Response {
    (StatusCode::NOT_FOUND, "Not found.").into_response()
}
