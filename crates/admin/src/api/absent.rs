//! Deletes the offline sessions that match a filter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use management::{Admin, ClientScan, Losses, losses};
use node::Node;
use platform::log::NOTICE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::clients::filter::{ClientFilter, FILTERS};
use crate::rest::{Answer, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table, silent};

const EXAMPLES_MAX: usize = 10;
/// Time limits for the work on one node, and for the Raft log to apply one batch of deletions.
const NODE_LIMIT: Duration = Duration::from_secs(100);
const STEP_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(5);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/sessions/end" [Tenants] end, "Deletes the sessions without a connection that match the filters of the list of clients. It only counts them unless the field dry_run is false." (EndBody) -> Ended where FILTERS;
    POST "/api/v4/nodes/{node}/sessions/end" [Tenants] end, "Does the same on one node." (EndBody) -> Ended where FILTERS;
};

query_table! {
    "EndAbsent" EndAbsent(filter: ClientFilter, dry_run: bool) -> Ended = |admin| delete_local_offline_sessions(&admin.node, filter, dry_run).await;
}

#[derive(Deserialize, JsonSchema)]
struct EndBody {
    dry_run: Option<bool>,
}

/// The sessions that have ended, or would.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Ended {
    pub dry_run: bool,
    pub sessions: u64,
    /// Queued or in flight.
    pub messages: u64,
    pub bytes: u64,
    /// The client ids of up to ten of them.
    pub examples: Vec<String>,
    /// Members whose sessions are missing here: they are down, or have no quorum.
    pub unfinished: Vec<String>,
}

impl Ended {
    fn add(&mut self, other: Ended) {
        self.sessions += other.sessions;
        (self.messages, self.bytes) = (self.messages + other.messages, self.bytes + other.bytes);
        self.examples.extend(other.examples.into_iter().take(EXAMPLES_MAX - self.examples.len()));
        self.unfinished.extend(other.unfinished);
    }
}

async fn end(admin: &Admin, request: Request) -> Result<Answer> {
    check_selection(&request)?;
    let dry_run = request.body::<EndBody>()?.dry_run != Some(false);
    let filter = ClientFilter::from_request(&request)?.unwrap_or_default().within(&request.namespace);
    if !dry_run {
        losses::catch_up(&admin.node).await.ok_or_else(losses::no_quorum)?;
        let counted = end_in_scope(admin, &request, EndAbsent(filter.clone(), true)).await?;
        Losses::of_sessions(counted.messages).allow(request.consent)?;
    }
    Answer::data(&end_in_scope(admin, &request, EndAbsent(filter, dry_run)).await?)
}

async fn end_in_scope(admin: &Admin, request: &Request, query: EndAbsent) -> Result<Ended> {
    let mut all = Ended { dry_run: query.1, ..Ended::default() };
    for (_, outcome) in query::query_scope_outcomes(admin, request.scope(), NODE_LIMIT, query).await? {
        outcome.into_iter().for_each(|ended| all.add(ended));
    }
    all.unfinished.extend(silent::missing_nodes());
    Ok(all)
}

/// Refuses requests with a likely mistake, which could select more sessions than the caller has meant.
fn check_selection(request: &Request) -> Result<()> {
    request.check_filters(&FILTERS)?;
    let refuse = |text: String| Err(Refusal::bad_parameter(text));
    if let Some(name) = ["_page", "_limit", "_sort", "_order"].into_iter().find(|name| request.query(name).is_some()) {
        return refuse(format!("{name} selects nothing here: all sessions that match the filters would end"));
    }
    if let Some(name) = FILTERS.into_iter().find(|name| request.query(name) == Some("")) {
        return refuse(format!("the filter {name} is empty"));
    }
    let fields = request.body::<BTreeMap<String, serde_json::Value>>()?;
    let is_filter =
        |(name, value): &(&String, &serde_json::Value)| request.query(name).is_some_and(|text| *value == text);
    match fields.iter().find(|field| field.0 != "dry_run" && !is_filter(field)) {
        Some((name, _)) => refuse(format!("the body has only dry_run; filters such as {name} belong into the query")),
        None => Ok(()),
    }
}

async fn delete_local_offline_sessions(node: &Node, filter: ClientFilter, dry_run: bool) -> Ended {
    let mut all = Ended::default();
    if delete_in_batches(node, Arc::new(filter), dry_run, &mut all).await.is_none() {
        all.unfinished.push(node.name().to_owned());
    }
    if !dry_run {
        let (sessions, messages) = (all.sessions, all.messages);
        tracing::warn!(target: NOTICE, sessions, messages, examples = ?all.examples, "an operator has deleted absent sessions");
    }
    all
}

/// Returns `None` if the node stops or lacks a quorum, or a batch times out in the Raft log.
async fn delete_in_batches(node: &Node, filter: Arc<ClientFilter>, dry_run: bool, all: &mut Ended) -> Option<()> {
    losses::catch_up(node).await?;
    let (namespace, of_members) = (filter.namespace.clone(), filter.clone());
    all.messages = losses::count_in_shared_groups(node, move |it| !it.connected && of_members.matches(it)).await?;
    let mut scan = ClientScan::new(node, move |it| {
        let size = (it.waiting as u64, it.mqueue_bytes);
        (!it.connected && filter.matches(it)).then(|| (Arc::<str>::from(it.identity.client_id), size))
    });
    while let Some((shard, found)) = scan.next_batch().await.ok()? {
        let found = BTreeMap::from_iter(found);
        let mut ids: Vec<_> = found.keys().cloned().collect();
        if !dry_run {
            ids = node.end_absent_sessions(shard, ids).await?;
            timeout(STEP_LIMIT, wait_until_removed(node, shard, ids.clone())).await.ok()??;
        }
        for id in ids {
            let (messages, bytes) = found[&id];
            all.add(Ended { sessions: 1, messages, bytes, examples: vec![namespace.show(&id)], ..Ended::default() });
        }
    }
    Some(())
}

/// Waits until the Raft log has removed each of these sessions that is replicated, or its client has reconnected.
async fn wait_until_removed(node: &Node, shard: usize, mut ids: Vec<Arc<str>>) -> Option<()> {
    loop {
        let left = node.query_shard(shard, move |view| {
            ids.retain(|id| view.replica.is_some_and(|replica| replica.index_entry(id).is_some()));
            ids
        });
        ids = left.await.ok()?;
        if ids.is_empty() {
            return Some(());
        }
        sleep(PAUSE).await;
    }
}
