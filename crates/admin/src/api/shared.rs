//! The list of shared subscription groups with their members.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::SharedStrategy;
use management::Admin;
use node::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::routes::{RouteSelection, replicated_routes};
use crate::rest::{Answer, Endpoint, Listing, Request, Result, Scope, endpoint_table, query, query_table};

/// Maximum number of members that a node lists for one group.
const MEMBERS_MAX: usize = 1_000;
/// Number of groups in one query to a shard.
const STEP: usize = 16;
/// Maximum number of members in a node's reply. With usual client ids it stays below [`query::REPLY_BYTES_MAX`].
const ANSWER_MEMBERS_MAX: usize = 10_000;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/shared" [Tenants] shared, "Lists the shared subscriptions of the cluster with their members, at most 1,000 on each node." -> Listing<SharedGroup>;
};

query_table! {
    /// The members of the groups `$share/GROUP/FILTER` or `$queue/FILTER`, in this order.
    "SharedMembers" ListMembers(groups: Vec<String>) -> Vec<Vec<Member>> = |admin| local_members(&admin.node, groups).await;
}

/// `GET /shared`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedGroup {
    /// `$queue` for the group without a name.
    pub group: String,
    /// The topic filter.
    pub topic: String,
    /// `random`, `round_robin`, `sticky`, `hash_clientid`, `hash_topic` or `local`.
    pub strategy: String,
    pub members: Vec<GroupMember>,
}

/// A member of a shared group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupMember {
    pub clientid: String,
    pub node: String,
    pub connected: bool,
}

async fn shared(admin: &Admin, request: Request) -> Result<Answer> {
    let (node, page) = (&admin.node, request.page()?);
    let mut keys = node.shared_groups().await;
    if node.is_divided() {
        let routes = replicated_routes(admin, RouteSelection { topic: None, only_shared: true }).await?;
        keys.extend(routes.map(|(key, _)| key));
    } else {
        let of_replica = node.query_all_shards(|view| view.replica.map(|replica| replica.shared_groups())).await;
        keys.extend(of_replica.into_iter().flatten().flatten());
    }
    let split = |key: &Arc<str>| {
        broker::routing::routes::split_shared_filter(key).and_then(|(group, filter)| {
            Some((group.to_owned(), request.namespace.strip(filter)?.to_owned(), key.to_string()))
        })
    };
    // The set removes duplicates, because several nodes may have members of the same group.
    let all: BTreeSet<(String, String, String)> = keys.iter().filter_map(split).collect();
    let Listing { items, count } = page.select_from(all.into_iter());
    let wanted: Vec<String> = items.iter().map(|(_, _, key)| key.clone()).collect();
    let without_members = |(group, topic, _): (String, _, _)| {
        let strategy = strategy_name(strategy_of(node, &group)).to_owned();
        SharedGroup { group, topic, strategy, members: Vec::new() }
    };
    let mut groups = Vec::from_iter(items.into_iter().map(without_members));
    for (node, members) in query::ask_scope(admin, Scope::Cluster, ListMembers(wanted)).await? {
        for (group, members) in groups.iter_mut().zip(members) {
            // A client of the platform may be a member of a group of a tenant.
            let member = |(id, connected): Member| {
                Some(GroupMember { clientid: request.namespace.strip(&id)?.to_owned(), node: node.clone(), connected })
            };
            group.members.extend(members.into_iter().filter_map(member));
        }
    }
    Answer::cluster_list(&Listing { items: groups, count }, page)
}

/// The client id of a member, and whether it is connected.
type Member = (String, bool);

fn strategy_of(node: &Node, group: &str) -> SharedStrategy {
    let broker = &node.settings().broker;
    broker.shared_strategy_of.get(group).copied().unwrap_or(broker.shared_strategy)
}

/// Returns the members of each group on this node, sorted by client id.
async fn local_members(node: &Node, groups: Vec<String>) -> Vec<Vec<Member>> {
    let (mut all, mut left) = (Vec::new(), ANSWER_MEMBERS_MAX);
    for keys in groups.chunks(STEP) {
        let keys: Arc<[String]> = keys.into();
        let limit = MEMBERS_MAX.min(left);
        let mut of_keys = vec![Vec::new(); keys.len()];
        let groups = keys.clone();
        let asked = node.query_all_shards(move |view| {
            groups.iter().map(|group| view.group_members(group, limit)).collect::<Vec<_>>()
        });
        for of_shard in asked.await {
            of_keys.iter_mut().zip(of_shard).for_each(|(all, members)| all.extend(members));
        }
        for members in &mut of_keys {
            members.sort_unstable();
            members.truncate(MEMBERS_MAX.min(left));
            left -= members.len();
        }
        all.append(&mut of_keys);
    }
    all
}

/// Returns the name that a strategy has in the settings.
fn strategy_name(strategy: SharedStrategy) -> &'static str {
    match strategy {
        SharedStrategy::Random => "random",
        SharedStrategy::RoundRobin => "round_robin",
        SharedStrategy::Sticky => "sticky",
        SharedStrategy::HashClientId => "hash_clientid",
        SharedStrategy::HashTopic => "hash_topic",
        SharedStrategy::Local => "local",
    }
}
