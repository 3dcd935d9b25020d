//! Changes of bans, including the bans of the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::{Ban, BanTarget, Kind, Lists, ban_file};
use mqtt::tenant;
use node::Node;
use platform::Clock;
use serde_json::json;

use super::records;
use super::tenant_state::check_tenant;
use crate::Namespace;
use crate::refusal::{Refusal, Result, run_blocking};

/// Maximum number of bans with a regular expression. Each CONNECT is matched against all of them.
const PATTERNS_MAX: usize = 1_000;

/// Maximum number of the bans of a tenant, and of those among them with a regular expression.
const TENANT_BANS_MAX: usize = 10_000;
const TENANT_PATTERNS_MAX: usize = 20;
/// Maximum size of the texts of a tenant's ban together, in bytes.
const TENANT_BYTES_MAX: usize = 2_048;

/// Locked between the count of the bans and the write that depends on it.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Returns the bans of a namespace that are in force, under their names there.
pub fn list<'a>(lists: &'a Lists, namespace: &Namespace) -> Vec<(Kind, &'a str, &'a Ban)> {
    lists.bans(now_secs()).into_iter().filter_map(|(kind, who, ban)| Some((kind, namespace.strip(who)?, ban))).collect()
}

/// Returns the seconds since 1970.
pub fn now_secs() -> u64 {
    Clock::epoch().0 / 1_000
}

/// Returns the ban that is in force for exactly this name.
pub fn find(node: &Node, kind: Kind, who: &str) -> Option<Ban> {
    node.access_control().lists().ban(kind, who, now_secs()).cloned()
}

/// Returns a ban as the account of a request may see it. The platform keeps its reasons to itself.
pub fn shown_in(ban: &Ban, namespace: &Namespace) -> Ban {
    match is_locked(ban, namespace) {
        true => Ban { by: "platform".to_owned(), reason: String::new(), ..*ban },
        false => ban.clone(),
    }
}

fn is_locked(ban: &Ban, namespace: &Namespace) -> bool {
    namespace.is_by_tenant() && !ban.by_tenant
}

/// Refuses the account of a tenant the change of a ban that the platform has set.
fn check_author(node: &Node, namespace: &Namespace, kind: Kind, who: &str) -> Result<()> {
    match find(node, kind, who).is_some_and(|ban| is_locked(&ban, namespace)) {
        true => Err(Refusal::bad_parameter("the platform has set this ban, and only the platform can change it")),
        false => Ok(()),
    }
}

/// Adds or replaces a ban, which ends the sessions of its clients on all nodes.
pub async fn write(node: &Node, namespace: &Namespace, kind: Kind, who: &str, ban: &Ban) -> Result<()> {
    BanTarget::parse(kind, who).map_err(Refusal::bad_parameter)?;
    let _turn = TURN.lock().await;
    check_author(node, namespace, kind, who)?;
    check_limits(node, kind, who, ban).map_err(Refusal::bad_parameter)?;
    records::write(node, vec![(Ban::key(kind, who), Some(json!(ban)))]).await
}

/// Checks a new ban against the limits of its tenant, or of the platform.
fn check_limits(node: &Node, kind: Kind, who: &str, ban: &Ban) -> std::result::Result<(), String> {
    if let Some(owner) = tenant::of(who) {
        check_tenant(node, owner)?;
        check_texts(who, ban)?;
        if !ban.is_active(now_secs()) {
            return Err("until must be in the future".to_owned());
        }
    }
    let added = [(kind, Ban::canonical_name(kind, who))];
    check_counts(node, &added, &added)
}

pub fn check_texts(who: &str, ban: &Ban) -> std::result::Result<(), String> {
    let is_long = tenant::of(who).is_some() && who.len() + ban.by.len() + ban.reason.len() > TENANT_BYTES_MAX;
    if is_long { Err(format!("who, by and reason may have {TENANT_BYTES_MAX} bytes together")) } else { Ok(()) }
}

/// Refuses a change after which the owner of an added ban has too many. Tenants and the platform each count only their own.
pub fn check_counts(
    node: &Node,
    added: &[(Kind, String)],
    removed: &[(Kind, String)],
) -> std::result::Result<(), String> {
    let is_regex = |kind: Kind| matches!(kind, Kind::ClientIdRe | Kind::UsernameRe);
    let limited = Vec::from_iter(added.iter().filter(|(kind, who)| is_regex(*kind) || tenant::of(who).is_some()));
    if limited.is_empty() {
        return Ok(());
    }
    let (lists, removed) =
        (node.access_control().lists(), BTreeSet::from_iter(removed.iter().map(|(kind, who)| (*kind, who.as_str()))));
    // Bans that have ended count until they are removed.
    let kept = lists.bans(0).into_iter().map(|(kind, who, _)| (kind, who)).filter(|ban| !removed.contains(ban));
    let mut counts = BTreeMap::<Option<&str>, (usize, usize)>::new();
    for (kind, who) in kept.chain(limited.iter().map(|(kind, who)| (*kind, who.as_str()))) {
        let (all, patterns) = counts.entry(tenant::of(who)).or_default();
        (*all, *patterns) = (*all + 1, *patterns + usize::from(is_regex(kind)));
    }
    limited.iter().try_for_each(|(kind, who)| {
        let (owner, (all, patterns)) = (tenant::of(who), counts[&tenant::of(who)]);
        let most = if owner.is_some() { TENANT_PATTERNS_MAX } else { PATTERNS_MAX };
        match () {
            () if is_regex(*kind) && patterns > most => {
                Err(format!("at most {most} bans may have a regular expression"))
            }
            () if owner.is_some() && all > TENANT_BANS_MAX => Err(format!("a tenant may have {TENANT_BANS_MAX} bans")),
            () => Ok(()),
        }
    })
}

/// Ends a ban. Returns `false` if there is none.
pub async fn delete(node: &Node, namespace: &Namespace, kind: Kind, who: &str) -> Result<bool> {
    check_author(node, namespace, kind, who)?;
    records::remove(node, find(node, kind, who).is_some(), Ban::key(kind, who)).await
}

/// Ends all bans of a namespace that the account of the request may change.
pub async fn delete_all(node: &Arc<Node>, namespace: &Namespace) -> Result<()> {
    let removal = |(kind, who, ban): (Kind, &str, &Ban)| {
        namespace.strip(who).filter(|_| !is_locked(ban, namespace)).map(|_| (Ban::key(kind, who), None))
    };
    let writes = node.access_control().lists().bans(0).into_iter().filter_map(removal).collect();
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
