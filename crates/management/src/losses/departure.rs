//! The data that a node gives up when it changes its cluster. Nobody is asked: the node hands over what it can, and the rest is named.

use std::time::Duration;

use integration::delivery::Storage;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::local::{count_here, is_only_here};
use crate::{Admin, Losses, Scope, query, query_table};

/// Time limit for a count on a node that is being removed, perhaps because it hangs.
const COUNT_LIMIT: Duration = Duration::from_secs(2);
const HAND_OVER_LIMIT: Duration = Duration::from_secs(20);

query_table! {
    "Holdings1" Count -> Holdings = |admin| Holdings::of_this_node(admin).await;
    "HandOver1" HandOver -> Holdings = |admin| hand_over(admin).await;
    /// The number of messages that wait for an unreachable member.
    "WaitingFor1" CountWaitingFor(name: String) -> u64 = |admin| {
        admin.node.links().await.iter().filter(|link| link.node == name).map(|link| link.waiting_messages).sum()
    };
}

/// The data that only one node has. Replicated data stays with the cluster.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
pub struct Holdings {
    /// Connected clients.
    pub clients: u64,
    /// Persistent sessions, and the messages that wait in them.
    pub sessions: u64,
    pub messages: u64,
    pub delayed: u64,
    /// Records and dead letters of rules.
    pub records: u64,
}

impl Holdings {
    pub async fn of_this_node(admin: &Admin) -> Holdings {
        let node = &admin.node;
        let own = count_here(node, |it| !it.is_replicated).await.unwrap_or_default();
        Holdings {
            clients: node.occupancy().await.connections,
            sessions: own.persistent,
            messages: own.messages,
            delayed: if node.has_delayed_copies() { 0 } else { node.delayed_count() },
            records: admin.integration.delivery.count_records(|_, it, _| it.subject.is_some() && is_only_here(it)),
        }
    }

    pub async fn of(admin: &Admin, node: Scope) -> crate::Result<Holdings> {
        query::ask_one(admin, node, Count).await
    }

    pub fn losses(self) -> Losses {
        let losses = Losses::of_sessions(self.messages).count(self.sessions, "persistent session(s)");
        losses.count(self.delayed, "delayed message(s)").count(self.records, "record(s) of rules")
    }
}

/// Describes the replicated records that a single node takes into another cluster, whose rules replace its own.
pub fn stranded_by_join(admin: &Admin) -> Vec<String> {
    let delivery = &admin.integration.delivery;
    let filled = delivery.queues().into_iter().filter(|(_, it)| it.queued + it.dead_letters > 0);
    let describe = |(name, _): (String, _)| {
        let count = delivery
            .count_records(|other, it, _| other == name && it.subject.is_some() && it.storage == Storage::Replicated);
        (count > 0).then(|| {
            format!("{count} records of the buffer {name} stay unsent until the cluster has a rule with these ids")
        })
    };
    filled.filter_map(describe).collect()
}

/// Gives the records and the sessions of absent clients to the other members, for a limited time. Returns the rest.
pub async fn hand_over(admin: &Admin) -> Holdings {
    let (node, delivery) = (&admin.node, &admin.integration.delivery);
    if node.has_peers() {
        let _hand_over = delivery.begin_hand_over();
        let move_sessions = async {
            let recipients = node.session_recipients().await;
            while node.occupancy().await.sessions > 0 && node.move_sessions(1_000, &recipients).await.moved > 0 {}
        };
        // The count below has whatever a time-out leaves here.
        let _ =
            timeout(HAND_OVER_LIMIT, async { tokio::join!(delivery.wait_until_handed_over(), move_sessions) }).await;
    }
    Holdings::of_this_node(admin).await
}

/// Lets a member that is about to be removed hand over its data, if it answers. Returns the losses by its removal.
pub async fn before_removal(admin: &Admin, name: &str) -> Losses {
    let (node, mut others) = (&admin.node, admin.node.cluster_status().await.running_nodes);
    if name == node.name() {
        return Losses::default();
    }
    if others.extract_if(.., |other| other == name).count() > 0
        && let Some(Ok(held)) = query::send(node, name, COUNT_LIMIT, &Count).await
    {
        if held.sessions + held.records == 0 {
            return held.losses();
        }
        let left = query::send(node, name, HAND_OVER_LIMIT + query::TIMEOUT, &HandOver).await;
        return left.and_then(Result::ok).unwrap_or(held).losses();
    }
    let counts = query::ask_nodes(admin, others, COUNT_LIMIT, CountWaitingFor(name.to_owned())).await;
    Losses::of_sessions(counts.into_iter().map(|(_, count)| count).sum())
}
