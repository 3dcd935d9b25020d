//! Brings changed rules and resources into force on all nodes.

use std::sync::Arc;
use std::time::Duration;

use integration::definition::Rule;
use node::NodeEvent;
use tokio::sync::OwnedMutexGuard;

use super::draft::Draft;
use super::rules_file;
use super::store::Tables;
use crate::access::records;
use crate::{Admin, Refusal, Result, query, query_table};

query_table! {
    /// The node replies when it uses all rules and resources that it has received.
    "ApplyRules" ApplyRules -> () = |admin| admin.rules.apply().await;
    "RulesDigest" RulesDigest -> Option<[u8; 32]> = |admin| Some(admin.rules.lock().await.ok()?.rules.digest());
}

/// Returns when all running nodes use the rules and resources that they have received.
pub async fn apply_on_all_nodes(admin: &Admin) -> Result<()> {
    query::ask_cluster(admin, ApplyRules).await.map(drop)
}

/// Waits until all running nodes have the same rules, or until the query for their digests fails.
pub async fn wait_for_same_rules(admin: &Admin) {
    while query::ask_cluster(admin, RulesDigest).await.is_ok_and(|all| all.windows(2).any(|pair| pair[0] != pair[1])) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// After a join, accepts clients again once this node runs the rules, the web hook and the bridges of its new cluster.
pub async fn admit_clients_after_join(admin: &Admin) {
    if let Some(arrived_at) = admin.node.awaited_rules().await {
        crate::cluster_files::wait_until_applied(admin).await;
        crate::settings::rollout::apply_received_changes(admin).await;
        rules_file::apply(admin).await;
        admin.rules.apply().await;
        admin.node.confirm_rules_run(arrived_at).await;
    }
}

/// Calls [`admit_clients_after_join`] after each join. Runs until the future is dropped.
pub async fn admit_clients_after_joins(admin: Arc<Admin>) {
    let has_changed = admin.node.notify_on_events(|event| matches!(event, NodeEvent::RecordsReplaced));
    loop {
        admit_clients_after_join(&admin).await;
        has_changed.notified().await;
    }
}

/// Writes the changes of a draft, and returns when all running nodes use them. `tables` is the lock under which it was made.
pub async fn commit(admin: &Admin, tables: OwnedMutexGuard<Tables>, draft: Draft) -> Result<()> {
    if draft.writes.is_empty() {
        return Ok(());
    }
    records::write(&admin.node, draft.writes.into_iter().collect()).await?;
    drop(tables);
    apply_on_all_nodes(admin).await?;
    for id in &draft.rules_with_buffers {
        delete_removed_action_buffers(admin, id).await?;
    }
    for id in &draft.other_rules {
        // These rules seldom have buffers, so their change does not need a quorum.
        drop(delete_removed_action_buffers(admin, id).await);
    }
    Ok(())
}

/// Deletes a rule's buffers in the Raft log whose actions were removed. All running nodes have stopped writing to them.
pub async fn delete_removed_action_buffers(admin: &Admin, id: &str) -> Result<()> {
    let tables = admin.rules.lock().await?;
    let kept =
        tables.rules.by_id.get(id).into_iter().flat_map(Rule::all_actions).map(|action| action.id.clone()).collect();
    admin.integration.engine.delete_buffers(id, kept).await.map_err(Refusal::no_quorum)
}
