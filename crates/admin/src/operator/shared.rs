//! Shared groups with their members on all nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::shared::{GroupMember, SharedGroup, SharedGroups};
use crate::api::{Listing, Page, Result, Scope};
use config::SharedStrategy;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::control::message::ControlCommand;
use node::shard::message::ShardCommand;

/// Members of a group that a node lists.
const MEMBERS_MAX: usize = 1_000;
/// Groups that a shard is asked for at a time.
const STEP: usize = 16;
/// Members that a node lists altogether, so that its answer stays below [`super::pages::ANSWER_BYTES_MAX`] with usual client ids.
const ANSWER_MEMBERS_MAX: usize = 10_000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum SharedQuestion {
    /// The members of the groups `$share/GROUP/FILTER` or `$queue/FILTER`, in this order.
    SharedMembers(Vec<String>),
}

/// The client id of a member, and whether it is connected.
type Member = (String, bool);

impl Question for SharedQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let SharedQuestion::SharedMembers(groups) = self;
        json!(node.local_members(groups).await)
    }
}

impl SharedGroups for Operator {
    async fn shared_groups(&self, page: Page) -> Result<Listing<SharedGroup>> {
        let mut keys = self.control.ask(ControlCommand::SharedGroups).await.unwrap_or_default();
        keys.extend(self.shards[0].ask(ShardCommand::ReplicatedGroups).await.unwrap_or_default());
        let split = |key: &Arc<str>| {
            broker::routes::shared(key)
                .map(|(group, filter)| (group.to_owned(), filter.to_owned(), key.to_string()))
        };
        // Several nodes may have members of a group.
        let all: BTreeSet<(String, String, String)> = keys.iter().filter_map(split).collect();
        let Listing { items, count, .. } = page.of(all.into_iter());
        let wanted: Vec<String> = items.iter().map(|(_, _, key)| key.clone()).collect();
        let mut groups: Vec<SharedGroup> = items
            .into_iter()
            .map(|(group, topic, _)| {
                let strategy = strategy_word(self.strategy_of(&group)).to_owned();
                SharedGroup { group, topic, strategy, members: Vec::new() }
            })
            .collect();
        let answers = self.gather::<Vec<Vec<Member>>>(Scope::Cluster, SharedQuestion::SharedMembers(wanted));
        let answers = answers.await?;
        for (node, members) in answers.items {
            for (group, members) in groups.iter_mut().zip(members) {
                let member = |(clientid, connected)| GroupMember { clientid, node: node.clone(), connected };
                group.members.extend(members.into_iter().map(member));
            }
        }
        Ok(Listing { items: groups, count, silent: answers.silent })
    }
}

impl Operator {
    fn strategy_of(&self, group: &str) -> SharedStrategy {
        let (general, of_groups) = &self.shared_strategies;
        of_groups.get(group).copied().unwrap_or(*general)
    }

    /// Returns the members of each group on this node, sorted by client id.
    async fn local_members(&self, groups: Vec<String>) -> Vec<Vec<Member>> {
        let (mut all, mut left) = (Vec::new(), ANSWER_MEMBERS_MAX);
        for keys in groups.chunks(STEP) {
            let keys: Arc<[String]> = keys.into();
            let limit = MEMBERS_MAX.min(left);
            let mut of_keys = vec![Vec::new(); keys.len()];
            let asked =
                self.ask_all(|reply| ShardCommand::GroupMembers { groups: keys.clone(), limit, reply });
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
}

/// Returns the word of the settings.
fn strategy_word(strategy: SharedStrategy) -> &'static str {
    match strategy {
        SharedStrategy::Random => "random",
        SharedStrategy::RoundRobin => "round_robin",
        SharedStrategy::Sticky => "sticky",
        SharedStrategy::HashClientId => "hash_clientid",
        SharedStrategy::HashTopic => "hash_topic",
        SharedStrategy::Local => "local",
    }
}
