//! A change of users, rights or bans is confirmed only when a majority of the nodes has it on disk (ADR 0169). Both APIs ask after
//! their handler has ended, so all steps of the change act on this node in any case.

use axum::http::Method;
use node::Node;

use crate::rest::refusal::{Refusal, Result};

/// Parts of the routes that can change users, accounts, tenants, rights or bans. `apply` waits by itself, unless it is a dry run.
const ROUTES: [&str; 10] =
    ["auth", "acl", "banned", "users", "change_pwd", "apps", "api_key", "tenants", "import", "configs"];

/// Waits for the majority after a request that has succeeded. A request that has found nothing to change waits for the earlier changes.
pub async fn confirm(node: &Node, method: &Method, route: &str) -> Result<()> {
    let changes_nothing = method.is_safe() || route.ends_with("cache") || route.ends_with("export");
    if changes_nothing || !ROUTES.iter().any(|part| route.contains(part)) {
        return Ok(());
    }
    await_earlier_changes(node).await
}

pub async fn await_earlier_changes(node: &Node) -> Result<()> {
    let lacking = node.await_majority().await.map_err(|_| Refusal::stopping())?;
    let mut names: Vec<&str> = lacking.iter().map(|name| name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    names.sort_unstable();
    let message = format!(
        "the change acts on {}, but no majority of the nodes has it on disk. It is missing on {}, until they are reached again",
        node.name(),
        names.join(", ")
    );
    Err(Refusal::no_quorum(message).with_field("lacking", names))
}
