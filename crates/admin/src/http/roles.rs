//! The role that a request to `/api/v4` needs, and the paths that API keys cannot use.

use auth::Role;
use axum::http::Method;

/// True if a path shows or changes accounts, also by a file or by taking back a change of settings.
pub(crate) fn reaches_accounts(path: &str) -> bool {
    const TOPICS: [&str; 8] =
        ["apps", "users", "change_pwd", "data/file", "data/import", "backup/archive", "settings/undo", "sso"];
    path.strip_prefix("/api/v4/").is_some_and(|topic| TOPICS.iter().any(|start| topic.starts_with(start)))
}

/// Returns the role that a request needs. A change that is not listed needs an administrator.
pub(crate) fn needed_role(method: &Method, path: &str, name: &str) -> Role {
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
        ["web_hook", "dead_letters", ..]
            | ["rules" | "bridges" | "buffers" | "queues", _, "dead_letters", ..]
            | ["rules", _, "reset_metrics"]
    ) && !topic.contains("//");
    match *method {
        // These reads need an administrator. That includes `cluster/doctor`, which connects to any node that the request
        // names.
        Method::GET | Method::HEAD
            if is_about(&[
                "apps",
                "users",
                "data",
                "backup",
                "audit",
                "settings/history",
                "cluster/doctor",
                "security",
                "manifest",
            ]) =>
        {
            Role::Administrator
        }
        // A watch shows payloads regardless of the ACL.
        _ if is_about(&["messages/watches"]) => Role::Operator,
        Method::GET | Method::HEAD => Role::Viewer,
        _ if is_about(OF_OPERATORS) || is_upkeep => Role::Operator,
        _ => Role::Administrator,
    }
}

#[cfg(test)]
mod tests {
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
        assert_eq!(role(Method::DELETE, "/api/v4/buffers/r%2Fa/dead_letters"), Role::Operator);
        assert_eq!(role(Method::DELETE, "/api/v4/buffers/web_hook"), Role::Administrator);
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
}
