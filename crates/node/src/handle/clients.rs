//! Reads and changes the clients of this node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::{AccessControl, ClientProfile, Grant};
use broker::ClientInfo;
use mqtt::packet::SubscriptionOptions;

use super::Node;
use crate::control::recheck_acl;
use crate::shard::history::PastEvent;
use crate::shard::message::{
    ClientCommand, ClientLimitOverride, CongestedClient, Reply, ShardCommand, TransportDetails,
};
use crate::shard::view::ShardView;
use crate::status::Denials;

/// The longest wait for the commit of a connection's start or end, and the interval of its checks. It is below the limit of a query.
const TRANSIT_LIMIT: Duration = Duration::from_secs(3);
const TRANSIT_POLL: Duration = Duration::from_millis(2);

impl Node {
    /// Returns details, socket traffic and ACL denials of those listed clients that are on this node.
    pub async fn client_details(&self, ids: Arc<[Arc<str>]>) -> Vec<(ClientInfo, TransportDetails, Option<Denials>)> {
        self.ask_all(|reply| ClientCommand::Clients { ids: ids.clone(), reply }).await.into_iter().flatten().collect()
    }

    /// Returns the permissions that a client got at its login, and its profile for ACL back ends.
    pub async fn client_login(&self, id: &str) -> (Option<Arc<Grant>>, Option<Arc<ClientProfile>>) {
        self.ask_home(id, |client, reply| ClientCommand::Login { client, reply }).await
    }

    /// Returns the latest events of a client id, the oldest first.
    pub async fn client_history(&self, id: &str) -> Vec<PastEvent> {
        self.ask_home(id, |client, reply| ClientCommand::History { client, reply }).await
    }

    /// Returns the latest refused clients of each shard.
    pub async fn refused_clients(&self) -> Vec<(String, PastEvent)> {
        self.ask_all(ClientCommand::Refused).await.concat()
    }

    /// Returns some clients that the ACL has lately disconnected or refused, with the denied operation and topic.
    pub fn cut_off_clients(&self) -> Vec<(String, broker::access::Operation, String)> {
        self.shared.cut_off.recent()
    }

    /// Returns the clients whose socket send buffer is full, in zones with `conn_congestion.alarm`.
    pub async fn congested_clients(&self) -> Vec<CongestedClient> {
        self.ask_all(ClientCommand::Congested).await.into_iter().flatten().collect()
    }

    /// Ends a session and its connection. Returns false if there is no such session.
    pub async fn kick_client(&self, id: &str) -> bool {
        self.change_session(id, |client, reply| ClientCommand::Kick { client, reply }).await
    }

    /// Subscribes on behalf of a client. Returns false if there is no such session.
    pub async fn subscribe_client(&self, id: &str, filter: &str, options: SubscriptionOptions) -> bool {
        let command = |client, reply| ClientCommand::Subscribe { client, filter: filter.into(), options, reply };
        self.change_session(id, command).await
    }

    /// Removes a subscription of a client. Returns false if there is no such subscription.
    pub async fn unsubscribe_client(&self, id: &str, filter: &str) -> bool {
        let command = |client, reply| ClientCommand::Unsubscribe { client, filter: filter.into(), reply };
        self.change_session(id, command).await
    }

    /// Gives up a message that a client has not acknowledged. Returns false if it has none with this checksum.
    pub async fn remove_inflight(&self, id: &str, sum: u64) -> bool {
        self.change_session(id, |client, reply| ClientCommand::RemoveInflight { client, sum, reply }).await
    }

    /// Changes the limits of a client until it connects again. Returns false if the client is not connected here.
    pub async fn limit_client(&self, id: &str, limits: ClientLimitOverride) -> bool {
        self.ask_home(id, |client, reply| ClientCommand::Limit { client, limits, reply }).await
    }

    /// Ends the connections of clients of a shard. Their persistent sessions stay. Returns `None` if the node stops.
    pub async fn disconnect_clients(&self, shard: usize, ids: Vec<Arc<str>>) -> Option<()> {
        self.shards[shard].ask(|reply| ClientCommand::Disconnect { ids, reply }).await.ok()
    }

    /// Ends those listed sessions of a shard that have no connection, and returns their ids; `None` if the node stops.
    pub async fn end_absent_sessions(&self, shard: usize, ids: Vec<Arc<str>>) -> Option<Vec<Arc<str>>> {
        self.shards[shard].ask(|reply| ClientCommand::EndAbsent { ids, reply }).await.ok()
    }

    /// Returns the sources of authentication and authorization, with the users, ACL entries, bans and accounts.
    pub fn access_control(&self) -> &Arc<AccessControl> {
        &self.shared.access_control
    }

    /// Makes the shards switch to the current sources of [`Node::access_control`], and waits until they have.
    pub async fn renew_auth_sources(&self) {
        self.ask_all(ShardCommand::RenewSources).await;
    }

    /// Has the permissions of all clients checked again.
    pub fn recheck_acl(&self) {
        recheck_acl(&self.shards);
    }

    /// Clears the ACL cache of a client. Returns false if no shard has the client.
    pub async fn clear_acl_cache(&self, id: &str) -> bool {
        self.ask_home(id, |client, reply| ClientCommand::ClearAclCache { client: Some(client), reply }).await
    }

    pub async fn clear_all_acl_caches(&self) {
        self.ask_all(|reply| ClientCommand::ClearAclCache { client: None, reply }).await;
    }

    /// Sends a command to the home shard of a client id. Returns the default value if the node stops.
    async fn ask_home<T: Default>(&self, id: &str, command: impl FnOnce(String, Reply<T>) -> ClientCommand) -> T {
        self.home_shard(id).ask(|reply| command(id.to_owned(), reply)).await.unwrap_or_default()
    }

    /// Sends a command about a session to the client's home shard. If the session is not there, tries the replica on shard
    /// 0, and waits for one that is on its way between the two.
    async fn change_session(&self, id: &str, command: impl Fn(String, Reply<bool>) -> ClientCommand) -> bool {
        let end = Instant::now() + TRANSIT_LIMIT;
        while !self.ask_home(id, &command).await {
            let is_in_transit = self.is_in_transit(id).await;
            if self.shards[0].ask(|reply| command(id.to_owned(), reply)).await == Ok(true) {
                break;
            } else if !is_in_transit || Instant::now() >= end {
                return false;
            }
            tokio::time::sleep(TRANSIT_POLL).await;
        }
        true
    }

    /// True if a client's shard lacks a session that the Raft log has attached to this node.
    async fn is_in_transit(&self, id: &str) -> bool {
        let (for_log, for_shard) = (id.to_owned(), id.to_owned());
        let in_log = move |view: ShardView<'_>| view.replica.is_some_and(|it| it.attached_here(&for_log).is_some());
        let in_shard = move |view: ShardView<'_>| view.shard.directory().connection(&for_shard).is_some();
        self.shards[0].query(in_log).await == Ok(true) && self.home_shard(id).query(in_shard).await == Ok(false)
    }
}
