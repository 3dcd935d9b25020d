//! The load of the nodes in the last hour, for charts.

use std::sync::Arc;

use crate::load_history::{NodeMonitor, STEP};
use crate::rest::schema::OfCluster;
use crate::rest::{Answer, Endpoint, Request, Result, Scope, endpoint_table, query, query_table};
use crate::state::Admin;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/monitor" monitor, "Returns the load of all running nodes in the last hour, in steps of 10 s. `since` (milliseconds since 1970) leaves out older steps." -> OfCluster<NodeMonitor> where ["since"];
    GET "/api/v4/nodes/{node}/monitor" monitor, "Returns the same for one node." -> OfCluster<NodeMonitor> where ["since"];
    GET "/api/v4/monitor/history" history, "Returns the same with the steps that this node has kept of members that are down, removed or restarted." -> OfCluster<NodeMonitor> where ["since"];
};

query_table! {
    /// The steps that ended after a time.
    "Monitor" ReadSteps(since: u64) -> NodeMonitor = |admin| admin.load.lock().own(since);
}

async fn monitor(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::all(admin, request.scope(), ReadSteps(request.number("since")?.unwrap_or(0))).await?;
    Answer::of_cluster(&all.into_iter().map(|(_, monitor)| monitor).collect::<Vec<_>>())
}

async fn history(admin: &Admin, request: Request) -> Result<Answer> {
    let since = request.number("since")?.unwrap_or(0);
    for monitor in query::cluster(admin, ReadSteps(0)).await? {
        admin.load.lock().copy(&monitor);
    }
    let all = admin.load.lock().all(since);
    Answer::of_cluster(&all)
}

/// Ends a step each [`STEP`].
pub async fn record_steps(admin: Arc<Admin>) {
    let mut steps = tokio::time::interval_at(tokio::time::Instant::now() + STEP, STEP);
    loop {
        steps.tick().await;
        let snapshot = admin.metrics.sample().await;
        admin.load.lock().end_step(&snapshot);
    }
}

/// Copies the new steps of each running peer, once in each [`STEP`].
pub async fn copy_peer_steps(admin: Arc<Admin>) {
    loop {
        tokio::time::sleep(STEP).await;
        for peer in
            admin.node.status().await.running_nodes.into_iter().filter(|node| *node != admin.node.name)
        {
            let since = admin.load.lock().copied_until(&peer);
            // A peer that does not answer is asked for the same steps in the next round.
            if let Ok(monitor) = query::one(&admin, Scope::Node(peer), ReadSteps(since)).await {
                admin.load.lock().copy(&monitor);
            }
        }
    }
}
