//! The paths that are available on each HTTP port.

pub(crate) use management::audit::SSO_CALLBACK;

use auth::AccountKind;

/// The two steps of a single sign-on.
pub(crate) const SSO_LOGIN: &str = "/api/v4/sso/login";
/// Paths that need no authentication.
pub(crate) const OPEN: [&str; 8] = [
    "/status",
    "/ready",
    "/metrics",
    "/api/v4/emqx_prometheus",
    "/api/v4/auth",
    SSO_LOGIN,
    SSO_CALLBACK,
    "/api/v4/load_rebalance/availability_check",
];

/// The open paths that `dashboard.metrics_login` closes.
pub(crate) const METRICS: [&str; 2] = ["/metrics", "/api/v4/emqx_prometheus"];

/// Paths under `/api/v4` that are available only on the port of the dashboard.
const USERS_ONLY: [&str; 4] = ["/api/v4/apps", "/api/v4/users", "/api/v4/change_pwd", "/api/v4/sso"];

/// True if the path is available on the HTTP port for this kind of account.
pub(crate) fn is_path_available(kind: AccountKind, path: &str) -> bool {
    let for_users = kind == AccountKind::User;
    match path {
        "/status" => !for_users,
        // Only the Unix socket offers these packet traces, because a request can name any file that the node may write.
        path if path.starts_with("/api/v4/log/traces") => false,
        path => for_users || !USERS_ONLY.iter().any(|hidden| path.starts_with(hidden)),
    }
}

/// True for the paths of API keys and dashboard users. The port of the applications has them only for `flockmq --server`. An
/// administrator there gains nothing by that, as an import can write accounts too.
pub(crate) fn is_about_accounts(path: &str) -> bool {
    USERS_ONLY[..2].iter().any(|start| path.starts_with(start))
}
