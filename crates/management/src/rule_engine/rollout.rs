//! Brings changed rules and resources into force on all nodes.

use std::sync::Arc;
use std::time::Duration;

use node::NodeEvent;

use super::backlog;
use super::draft::Draft;
use super::risk::{AtRisk, Threat};
use super::rules_file;
use crate::access::records;
use crate::{Admin, Consent, Result, Scope, query, query_table};

const END_WAIT: Duration = Duration::from_secs(2);

query_table! {
    /// The node replies when it uses all rules and resources that it has received.
    "ApplyRules" ApplyRules -> () = |admin| admin.rules.apply().await;
    "ConsentToRulesFile" ConsentToRulesFile -> () = |admin| rules_file::apply_with(admin, Consent::Given).await;
    "RulesDigest" RulesDigest -> Option<[u8; 32]> = |admin| Some(admin.rules.lock().await.ok()?.rules.digest());
}

/// Returns when all running nodes use the rules and resources that they have received.
pub async fn apply_on_all_nodes(admin: &Admin) -> Result<()> {
    query::ask_cluster(admin, ApplyRules).await.map(drop)
}

/// Makes the changes of the rules file that these nodes hold back, as they delete records.
pub async fn consent_to_rules_file(admin: &Admin, nodes: &[String]) -> Result<()> {
    for node in nodes {
        query::ask_one(admin, Scope::Node(node.clone()), ConsentToRulesFile).await?;
    }
    apply_on_all_nodes(admin).await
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

/// Writes a draft unless it needs a consent that is missing. Returns when all running nodes use it.
pub async fn commit(admin: &Admin, mut draft: Draft, consent: Consent) -> Result<()> {
    let at_risk = guard(admin, &mut draft, consent).await?;
    write(admin, draft, &at_risk, consent).await
}

/// Finishes a draft, and refuses it if it needs a consent that is missing.
pub async fn guard(admin: &Admin, draft: &mut Draft, consent: Consent) -> Result<Vec<AtRisk>> {
    let at_risk = draft.finish();
    if !at_risk.is_empty() {
        draft.unlock();
        backlog::losses(admin, &at_risk).await?.allow(consent)?;
    }
    Ok(at_risk)
}

/// Writes a finished draft whose losses are allowed.
pub async fn write(admin: &Admin, mut draft: Draft, at_risk: &[AtRisk], consent: Consent) -> Result<()> {
    if draft.writes.is_empty() {
        return Ok(());
    }
    records::write(&admin.node, std::mem::take(&mut draft.writes).into_iter().collect()).await?;
    draft.unlock();
    // Without consent these buffers were empty. A record that has come since then is still sent.
    let doomed = at_risk.iter().filter(|it| it.threat == Threat::Deletion && consent == Consent::Given);
    backlog::delete_retired(admin, &Vec::from_iter(doomed.map(|it| it.buffer.clone()))).await?;
    apply_on_all_nodes(admin).await?;
    if !draft.tables.retired.changed.is_empty() {
        // Most buffers are empty, and are gone with the answer. A background task ends the others.
        let ending = backlog::end_if_empty(admin, Vec::from_iter(draft.tables.retired.changed.iter().cloned()));
        drop(tokio::time::timeout(END_WAIT, ending).await);
        apply_on_all_nodes(admin).await?;
    }
    Ok(())
}
