//! Tells all nodes that a shipped ACL query has been answered, so that none of them ignores its failures (decisions/access.md#circuit-breaker-and-fair-queue).

use std::sync::Arc;

use auth::AccessControl;
use node::{Node, RecordKind};

use crate::refusal::run_blocking;

/// The id is the key of the setting.
const ANSWERED: RecordKind = RecordKind("answered_acl");

/// Repeats [`exchange`] whenever this node or the cluster has news.
pub async fn run(node: Arc<Node>) {
    let has_news = node.watch_records(&[ANSWERED]);
    loop {
        tokio::select! {
            () = has_news.notified() => {}
            () = AccessControl::first_default_acl_answer() => {}
        }
        exchange(&node).await;
    }
}

/// Applies the records of the cluster to this node, and adds the missing ones.
pub async fn exchange(node: &Node) {
    let (access, settings, records) = (node.access_control().clone(), node.settings(), node.records(ANSWERED).all());
    let missing = run_blocking(move || {
        let keys: Vec<&str> = records.keys().map(|key| &**key).collect();
        access.exchange_answered_default_acls(&settings.node.data_dir, &keys)
    });
    for key in missing.await.unwrap_or_default() {
        node.create_records(vec![(ANSWERED.key(&key), b"{}".to_vec())]).await;
    }
}
