//! Subscriptions and routes.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::subscriptions::{Route, Subscription, SubscriptionFilter, Subscriptions};
use crate::api::{Listing, Page, Refusal, Result, Scope, SubscriptionQuery};
use mqtt::QoS;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use super::pages::{Chosen, Items, Part, STEP, Slice};
use node::control::message::ControlCommand;
use node::shard::message::ShardCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum SubscriptionsQuestion {
    /// The subscriptions of one client id, or all.
    Subscriptions(Option<String>, Part),
    /// Client id, topic filter, QoS.
    Subscribe(String, String, u8),
    /// Client id, topic filter.
    Unsubscribe(String, String),
    /// The subscriptions that fulfil conditions.
    MatchingSubscriptions(SubscriptionQuery, Part),
}

impl Question for SubscriptionsQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            SubscriptionsQuestion::Subscriptions(id, part) => {
                json!(node.local_subscriptions(id, part).await)
            }
            SubscriptionsQuestion::Subscribe(id, filter, qos) => {
                json!(node.local_subscribe(id, filter, qos).await)
            }
            SubscriptionsQuestion::Unsubscribe(id, filter) => {
                json!(node.local_unsubscribe(id, filter).await)
            }
            SubscriptionsQuestion::MatchingSubscriptions(query, part) => {
                json!(node.matching_subscriptions(&query, part).await)
            }
        }
    }
}

impl Subscriptions for Operator {
    async fn subscriptions(
        &self,
        scope: Scope,
        filter: SubscriptionFilter,
        page: Page,
    ) -> Result<Listing<Subscription>> {
        let clientid = match filter {
            SubscriptionFilter::All => None,
            SubscriptionFilter::ClientId(id) => Some(id),
            SubscriptionFilter::Query(query) => {
                let question = |part| SubscriptionsQuestion::MatchingSubscriptions(query.clone(), part);
                return self.page(scope, page, question).await;
            }
        };
        self.page(scope, page, |part| SubscriptionsQuestion::Subscriptions(clientid.clone(), part)).await
    }

    async fn subscribe(&self, clientid: String, topic: String, qos: u8) -> Result<bool> {
        self.change_client(Scope::Cluster, SubscriptionsQuestion::Subscribe(clientid, topic, qos)).await
    }

    async fn unsubscribe(&self, clientid: String, topic: String) -> Result<bool> {
        self.change_client(Scope::Cluster, SubscriptionsQuestion::Unsubscribe(clientid, topic)).await
    }

    async fn routes(&self, topic: Option<String>, page: Page) -> Result<Listing<Route>> {
        // The routes of members that are down are masked.
        crate::api::note_silent(self.status().await.stopped_nodes);
        let all = self.control.ask(ControlCommand::Routes).await.unwrap_or_default();
        let replicated = self.ask_all(ShardCommand::ReplicatedRoutes).await;
        let own_name = self.name.clone();
        // There may be millions of routes, so another thread sorts them.
        let listing = tokio::task::spawn_blocking(move || {
            let replicated: BTreeSet<_> = replicated.into_iter().flatten().flatten().collect();
            // As in 4.4, the route of a shared group is listed under the group's topic filter, without `$share`.
            let plain = |filter| broker::routes::shared(filter).map_or(filter, |(_, plain)| plain);
            let mut routes: Vec<(&str, &str, &str)> = all
                .iter()
                .map(|(filter, node)| (&**filter, node.as_ref().map_or(&*own_name, |name| name.as_str())))
                .chain(replicated.iter().map(|(filter, node)| (&**filter, &**node)))
                .map(|(filter, node)| (plain(filter), node, filter))
                .filter(|(filter, ..)| topic.as_ref().is_none_or(|wanted| wanted == filter))
                .collect();
            routes.sort_unstable();
            routes.dedup();
            page.of(routes
                .into_iter()
                .map(|(topic, node, _)| Route { topic: topic.into(), node: node.into() }))
        });
        listing.await.map_err(|_| Refusal::node_down(&self.name))
    }
}

impl Operator {
    async fn local_subscriptions(&self, id: Option<String>, part: Part) -> Slice<Subscription> {
        let chosen = id.map_or(Chosen::All, Chosen::ClientId);
        let selected = self.select_clients(chosen, Items::Subscriptions, part).await;
        let mut all = Vec::new();
        for ids in selected.ids.chunks(STEP) {
            all.extend(self.subscriptions_of(ids.into()).await);
        }
        let subscriptions = all.into_iter().skip(selected.skip).take(part.limit);
        Slice::new(subscriptions.collect(), selected.count, part)
    }

    /// Examines the subscriptions of this node, some clients at a time, so that no shard is held up.
    async fn matching_subscriptions(&self, query: &SubscriptionQuery, part: Part) -> Slice<Subscription> {
        let all = Part { skip: 0, limit: usize::MAX, bytes: usize::MAX };
        let chosen = query.clientid.clone().map_or(Chosen::All, Chosen::ClientId);
        let all = self.select_clients(chosen, Items::Subscriptions, all).await;
        let (mut found, mut count) = (Vec::new(), 0);
        for ids in all.ids.chunks(STEP) {
            for subscription in self.subscriptions_of(ids.into()).await {
                if query.matches(&subscription) {
                    if count >= part.skip && found.len() < part.limit {
                        found.push(subscription);
                    }
                    count += 1;
                }
            }
        }
        Slice::new(found, count, part)
    }

    /// Returns the subscriptions of these clients, sorted by client id and filter.
    async fn subscriptions_of(&self, ids: Arc<[Arc<str>]>) -> Vec<Subscription> {
        let infos = self.ask_all(|reply| ShardCommand::Subscriptions { ids: ids.clone(), reply });
        let mut all: Vec<broker::SubscriptionInfo> = infos.await.into_iter().flatten().collect();
        all.sort_by(|a, b| (&a.client_id, &a.filter).cmp(&(&b.client_id, &b.filter)));
        let subscription = |info: broker::SubscriptionInfo| Subscription {
            node: self.name.clone(),
            topic: info.filter,
            clientid: info.client_id,
            qos: info.qos,
        };
        all.into_iter().map(subscription).collect()
    }

    async fn local_subscribe(&self, id: String, filter: String, qos: u8) -> bool {
        let Some(qos) = QoS::from_bits(qos) else { return false };
        let command =
            |reply| ShardCommand::Subscribe { client: id.clone(), filter: filter.clone(), qos, reply };
        self.change_session(&id, command).await
    }

    async fn local_unsubscribe(&self, id: String, filter: String) -> bool {
        let command = |reply| ShardCommand::Unsubscribe { client: id.clone(), filter: filter.clone(), reply };
        if self.change_session(&id, command).await {
            return true;
        }
        // As in 4.4 it is no error if the client lacks the subscription.
        let first = Part { skip: 0, limit: 1, bytes: usize::MAX };
        let found = self.select_clients(Chosen::ClientId(id), Items::Clients, first).await;
        found.count > 0 && self.subscriptions_of(found.ids).await.iter().all(|one| one.topic != filter)
    }
}
