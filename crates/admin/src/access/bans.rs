//! Changes of bans, including the bans of the configuration.

use std::sync::Arc;

use auth::{Ban, BanTarget, Kind, ban_file};
use node::Node;
use platform::Clock;
use serde_json::json;

use super::records;
use crate::rest::refusal::{Refusal, Result, run_blocking};

/// Maximum number of bans with a regular expression. Each CONNECT is matched against all of them.
const PATTERNS_MAX: usize = 1_000;

/// Returns the seconds since 1970.
pub fn now_secs() -> u64 {
    Clock::epoch().0 / 1_000
}

/// Returns the ban that is in force for exactly this name.
pub fn find(node: &Node, kind: Kind, who: &str) -> Option<Ban> {
    node.access_control().lists().ban(kind, who, now_secs()).cloned()
}

/// Adds or replaces a ban, which ends the sessions of its clients on all nodes.
pub async fn write(node: &Node, kind: Kind, who: &str, ban: &Ban) -> Result<()> {
    BanTarget::parse(kind, who).map_err(Refusal::bad_parameter)?;
    let is_new_pattern = matches!(kind, Kind::ClientIdRe | Kind::UsernameRe) && find(node, kind, who).is_none();
    if is_new_pattern && node.access_control().lists().count_ban_patterns() >= PATTERNS_MAX {
        return Err(Refusal::bad_parameter(format!("at most {PATTERNS_MAX} bans may have a regular expression")));
    }
    records::write(node, vec![(Ban::key(kind, who), Some(json!(ban)))]).await
}

/// Ends a ban. Returns `false` if there is none.
pub async fn delete(node: &Node, kind: Kind, who: &str) -> Result<bool> {
    records::remove(node, find(node, kind, who).is_some(), Ban::key(kind, who)).await
}

/// Ends all bans.
pub async fn delete_all(node: &Arc<Node>) -> Result<()> {
    let removal = |(kind, who, _): (Kind, &str, &Ban)| (Ban::key(kind, who), None);
    let writes = node.access_control().lists().bans(0).into_iter().map(removal).collect();
    records::write_many(node, writes).await
}

/// Creates the bans of `ban_bootstrap_file` that do not exist and have not ended.
pub async fn create_configured(node: &Node) {
    let (Some(file), now) = (node.settings().access.ban_bootstrap_file.clone(), now_secs()) else { return };
    match run_blocking(move || ban_file::read_file(&file, now)).await {
        Ok(Ok(bans)) => {
            let active = bans.into_iter().filter(|(.., ban)| ban.is_active(now));
            let records = active.map(|(kind, who, ban)| (Ban::key(kind, &who), json!(ban).to_string().into_bytes()));
            let created = records::create(node, records.collect()).await;
            tracing::info!(created, "read the bans of ban_bootstrap_file");
        }
        Ok(Err(why)) | Err(Refusal { message: why, .. }) => {
            tracing::error!(why, "no ban of ban_bootstrap_file is created")
        }
    }
}
