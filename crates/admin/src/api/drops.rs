//! Dropped and refused messages by reason.

use broker::DropReason;
use management::Admin;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::schema::ClusterWideAnswer;
use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/drops" drops, "Counts the dropped and refused messages of all running nodes by reason, with the clients that had most." -> ClusterWideAnswer<DropsOfNode>;
    GET "/api/v4/nodes/{node}/drops" drops, "Returns the same for one node." -> ClusterWideAnswer<DropsOfNode>;
};

query_table! {
    "Drops" ReadDrops -> Vec<DropCount> = |admin| local_drops(admin).await;
}

#[derive(Serialize, JsonSchema)]
struct DropsOfNode {
    node: String,
    drops: Vec<DropCount>,
}

/// The messages of one reason since the start of the node.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DropCount {
    /// A word, such as `queue_full`.
    reason: String,
    /// The words that follow "12 messages".
    text: String,
    count: u64,
    /// `null` for a reason that belongs to normal operation. Such a reason has no time, clients or peers.
    alarm: Option<String>,
    /// The last time, in milliseconds since 1970.
    last_at: Option<u64>,
    /// Up to 8 clients or shared groups that had most messages during the last alarm. `abandoned` has user names.
    clients: Vec<DropShare>,
    /// The same for nodes that messages have waited for.
    peers: Vec<DropShare>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct DropShare {
    name: String,
    count: u64,
}

async fn drops(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, request.scope(), ReadDrops).await?.into_iter();
    Answer::from_all_nodes(all.map(|(node, drops)| DropsOfNode { node, drops }))
}

async fn local_drops(admin: &Admin) -> Vec<DropCount> {
    let stats = admin.metrics.snapshot_and_update_peaks().await.stats;
    let count = |reason: DropReason| {
        let record = admin.node.drops().stats_for(reason);
        let worst = record.last_episode.top_clients().into_iter();
        let worst = worst.map(|(name, count)| DropShare { name: name.to_owned(), count }).collect();
        let (clients, peers) = if reason.is_counted_by_node() { (Vec::new(), worst) } else { (worst, Vec::new()) };
        DropCount {
            reason: reason.short_name().to_owned(),
            text: reason.text().to_owned(),
            count: reason.count_from_stats(&stats).unwrap_or(record.total),
            alarm: Some(reason.alarm().to_owned()).filter(|alarm| !alarm.is_empty()),
            last_at: record.last_at,
            clients,
            peers,
        }
    };
    DropReason::all().map(count).collect()
}
