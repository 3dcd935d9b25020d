//! Both APIs wait for the majority after their handler has ended, so all steps of a change act on this node in any case
//! (decisions/sessions.md#receipts-for-retained-messages-and-access-changes).

use axum::http::Method;
use management::Result;
use management::access::majority::await_earlier_changes;
use node::Node;

/// Parts of the routes that can change users, accounts, tenants, rights or bans. `apply` waits by itself, unless it is a dry run.
const ROUTES: [&str; 10] =
    ["auth", "acl", "banned", "users", "change_pwd", "apps", "api_key", "tenants", "import", "configs"];

/// Waits for the majority after a request that has succeeded. A request that has found nothing to change waits for the earlier changes.
pub async fn confirm(node: &Node, method: &Method, route: &str) -> Result<()> {
    let changes_nothing = method.is_safe() || route.ends_with("cache") || route.ends_with("export");
    if changes_nothing || !ROUTES.iter().any(|part| route.contains(part)) {
        return Ok(());
    }
    Box::pin(await_earlier_changes(node)).await
}
