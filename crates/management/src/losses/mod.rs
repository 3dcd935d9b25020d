//! Counts the messages that the end of sessions or a lower setting would delete, for [`Losses::allow`]
//! (decisions/management.md#nothing-deletes-waiting-data-unasked).

pub mod departure;
pub(crate) mod local;

use std::collections::BTreeSet;
use std::time::Duration;

use auth::Kind;
use local::{Tally, count_banned, count_ids};
pub use local::{
    catch_up, count_here, count_in_shared_groups, count_retained, is_user_topic, no_quorum, require_quorum,
};
use node::Node;

use crate::{Admin, Losses, Result, query, query_table};

/// Time limit for a count on another node, which may first wait for an election.
const COUNT_LIMIT: Duration = Duration::from_secs(10);

query_table! {
    /// Counts what the node has now, which may be stale.
    "PeekSessions1" Peek(ids: BTreeSet<String>) -> Option<Tally> = |admin| count_ids(&admin.node, ids, |_| true).await;
    "CountSessions1" CountClients(ids: BTreeSet<String>) -> Option<Tally> = |admin| {
        catch_up(&admin.node).await?;
        count_ids(&admin.node, ids, |_| true).await
    };
    /// A ban is its kind and its stored name.
    "CountBanned1" CountBanned(bans: Vec<(String, String)>) -> Option<Tally> = |admin| count_banned(&admin.node, bans).await;
}

/// Returns the losses by the end of these sessions. Only a replicated session needs a quorum.
pub async fn of_clients(admin: &Admin, ids: BTreeSet<String>) -> Result<Losses> {
    let (mut tally, mut silent) = count_everywhere(admin, query::TIMEOUT, Peek(ids.clone())).await;
    if tally.replicated > 0 {
        require_quorum(&admin.node).await?;
        (tally, silent) = count_everywhere(admin, COUNT_LIMIT, CountClients(ids.clone())).await;
    }
    silent.retain(|_| tally.sessions < ids.len() as u64);
    Ok(Losses::of_sessions(tally.messages).uncounted(silent))
}

/// Returns the losses by new bans, and true if these are all. Otherwise the bans must keep the sessions: a ban has to lock a
/// client out also without a quorum, and acts on an absent node when that returns.
pub async fn of_bans(admin: &Admin, bans: &[(Kind, String)]) -> (Losses, bool) {
    let node = &admin.node;
    if bans.is_empty() || !node.read_through_quorum().await {
        return (Losses::default(), bans.is_empty());
    }
    let query = CountBanned(bans.iter().map(|(kind, who)| (kind.as_str().to_owned(), who.clone())).collect());
    let (tally, silent) = count_everywhere(admin, COUNT_LIMIT, query).await;
    (Losses::of_sessions(tally.messages), silent.is_empty() && absent_holders(node).await.is_empty())
}

/// Returns the number of the sessions that a ban would end, on the nodes that answer.
pub async fn sessions_of_ban(admin: &Admin, kind: Kind, who: String) -> u64 {
    count_everywhere(admin, COUNT_LIMIT, CountBanned(vec![(kind.as_str().to_owned(), who)])).await.0.sessions
}

/// Returns the stopped members, unless the Raft log has their sessions.
pub async fn absent_holders(node: &Node) -> Vec<String> {
    if node.has_raft_log() { Vec::new() } else { node.cluster_status().await.stopped_nodes }
}

/// Returns the sum of the running nodes, and those that have not counted.
async fn count_everywhere(
    admin: &Admin,
    limit: Duration,
    query: impl query::Query<Reply = Option<Tally>>,
) -> (Tally, Vec<String>) {
    let (nodes, mut all, mut silent) = (admin.node.cluster_status().await.running_nodes, Tally::default(), Vec::new());
    for (node, reply) in query::query_nodes(admin, &nodes, limit, query).await {
        match reply.flatten() {
            Some(tally) => all = all.plus(tally),
            None => silent.push(node),
        }
    }
    (all, silent)
}
