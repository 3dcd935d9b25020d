//! The security report, and the warnings about stored users, rules and bans that listeners ignore.

use auth::Kind;
use axum::http::Method;
use management::Admin;
use management::exposures;
use security::{Report, StoredChange};

use crate::rest::{Answer, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/security" show, "Returns who gets in at each port of this node, and the weaknesses with their remedies." -> Report;
    GET "/api/v4/nodes/{node}/security" show, "Returns the security report of one node." -> Report;
};

query_table! {
    "Security" Examine -> Option<Report> = |admin| exposures::report(admin).await;
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&query::ask_one(admin, request.single_node_scope(), Examine).await?.ok_or_else(Refusal::stopping)?)
}

/// Returns the records of access that a request adds or replaces.
pub(crate) fn stored_change(endpoint: &Endpoint, request: &Request) -> Option<StoredChange> {
    #[derive(serde::Deserialize)]
    struct Import {
        #[serde(default)]
        group: String,
    }
    let users = |kind| StoredChange::Users(request.query("group").unwrap_or_default().to_owned(), Some(kind));
    let topic = endpoint.path.split('/').nth(3).filter(|_| [Method::POST, Method::PUT].contains(&endpoint.method))?;
    Some(match topic {
        "auth_username" => users(Kind::Username),
        "auth_clientid" => users(Kind::ClientId),
        "auth_import" => StoredChange::Users(request.body::<Import>().ok()?.group, None),
        "acl" | "acl_lists" => StoredChange::Rules,
        "acl_file" => StoredChange::AclFile,
        "banned" => StoredChange::Ban,
        _ => return None,
    })
}

/// Returns a warning if listeners of this node ignore the change.
pub(crate) fn warning_if_unused(admin: &Admin, change: Option<StoredChange>) -> Option<String> {
    let unused =
        |change| security::unused_change(&admin.node.settings(), &admin.node.access_control().sources(), &change);
    change.and_then(unused)
}

/// The warning for the change that ends [`admits_local_strangers`].
pub(crate) const FIRST_LOGIN: &str = "From now on each new client needs a login, also on this host";

/// True if `allow_anonymous = auto` still admits the programs of this host.
pub(crate) fn admits_local_strangers(admin: &Admin) -> bool {
    admin.node.access_control().sources().has_no_logins()
        && admin.node.settings().all_listeners().any(|it| it.zone.allow_anonymous == config::AnonymousPolicy::Auto)
}
