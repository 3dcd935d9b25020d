//! Operators' views of clients, and actions on one client.

use std::ops::Range;
use std::sync::Arc;

use model::access::CachedAnswer;
use model::list_index::{BucketCounts, ListItem, ListStep, Sieve};
use model::routing::linked::{FilterPage, PAGE_FILTERS, is_cluster_link};
use model::routing::routes::split_shared_filter;
use model::{
    ClientIdentity, ClientInfo, ClientListFields, ConnId, ConnectionEndCause, Drops, SessionChange, SubscriptionInfo,
};
use mqtt::{Now, Reason};

use crate::clients::client::{Client, State};
use crate::observers::profile::Profile;
use crate::routing::subscriptions::Subscriptions;
use crate::{Directory, Effects, Shard, Victim};

impl Shard {
    /// The cached answers of the access rules for a client; `None`: no such client.
    pub fn acl_cache(&self, client_id: &str, now: Now) -> Option<Vec<CachedAnswer>> {
        self.clients.find_resident_client(client_id).map(|client| self.permissions.cached_answers(client, now))
    }

    /// Ends a client and its session. Returns false if there is no such client.
    pub fn kick(&mut self, client_id: &str, now: Now, fx: &mut impl Effects) -> bool {
        self.end_client_and_session(client_id, Reason::AdministrativeAction, ConnectionEndCause::Kicked, now, fx)
    }

    /// Ends the connection of a client for an operator. A persistent session stays.
    pub fn disconnect_client(&mut self, client_id: &str, now: Now, fx: &mut impl Effects) {
        if let Some(slot) = self.clients.find(client_id) {
            let reason = Reason::AdministrativeAction;
            self.disconnect_with_reason(slot, reason, ConnectionEndCause::Refused(reason), now, fx);
        }
    }

    /// Ends the sessions with these ids that have no connection, and returns their ids.
    pub fn end_offline_sessions(&mut self, ids: &[Arc<str>], now: Now, fx: &mut impl Effects) -> Vec<Arc<str>> {
        let ends = |id: &&Arc<str>| self.clients.connection(id).is_none() && self.kick(id, now, fx);
        ids.iter().filter(ends).cloned().collect()
    }

    /// Ends clients and their sessions, as the node is short of memory.
    pub fn evict(&mut self, victim: Victim<'_>, now: Now, fx: &mut impl Effects) {
        let client_id = match victim {
            Victim::Client(id) => id,
            Victim::Abandoned(reserve) => {
                let mut drops = Drops::default();
                for slot in self.sessions.choose_abandoned(reserve, now, &self.clients, &self.subscriptions) {
                    let Some(client) = self.clients.get(slot) else { continue };
                    model::abandoned::count_end(&mut drops, client.username(), client.mailbox.len() as u64);
                    self.end_session(slot, SessionChange::Terminated(ConnectionEndCause::Overload.name()), now, fx);
                }
                return self.reporter().record_external_drops(&drops, fx);
            }
        };
        self.stats.overload_clients += 1;
        if let Some(slot) = self.clients.find(client_id).filter(|slot| self.clients[*slot].is_here()) {
            self.reporter().report_session_drops(slot, crate::DropReason::Evicted, fx);
        }
        self.end_client_and_session(client_id, Reason::QuotaExceeded, ConnectionEndCause::Overload, now, fx);
    }

    fn end_client_and_session(
        &mut self,
        client_id: &str,
        reason: Reason,
        cause: ConnectionEndCause,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let Some(slot) = self.clients.find(client_id).filter(|slot| self.clients[*slot].is_here()) else {
            return false;
        };
        self.disconnect_with_reason(slot, reason, cause, now, fx);
        if let Some(slot) = self.clients.find(client_id) {
            self.end_session(slot, SessionChange::Terminated(cause.name()), now, fx);
        }
        true
    }
}

impl Subscriptions {
    /// A version that changes whenever the result of `Directory::filter_page` may change.
    pub fn filters_version(&self) -> u64 {
        self.index.version()
    }
}

impl Directory {
    /// Returns one page of the subscribed filters. A filter stays on the same page while it has subscribers.
    pub fn filter_page(&self, number: usize, subscriptions: &Subscriptions) -> FilterPage {
        let ids = number * PAGE_FILTERS..(number + 1) * PAGE_FILTERS;
        let (filters, has_more) = subscriptions.index.filters_with(ids, |target| {
            target.group().is_some() || self.get(target.session()).is_some_and(|client| !is_cluster_link(&client.id))
        });
        FilterPage { filters, has_more }
    }

    /// Iterates over all clients, in a deterministic order.
    pub fn clients(&self) -> impl Iterator<Item = ClientInfo> {
        self.iter().filter(|(_, c)| c.is_here()).map(|(_, client)| client.to_client_info())
    }

    /// Returns the details of the client with this id, if its session is here.
    pub fn client(&self, client_id: &str) -> Option<ClientInfo> {
        self.find_resident_client(client_id).map(Client::to_client_info)
    }

    pub fn list_fields(&self, client_id: &str) -> Option<ClientListFields<'_>> {
        self.find_resident_client(client_id).map(Client::list_fields)
    }

    /// Returns the full details of the client of a connection.
    pub fn client_info_at(&self, conn: ConnId) -> Option<ClientInfo> {
        Some(self[self.slot_of_conn(conn)?].to_client_info())
    }

    /// Returns the number of messages that were sent on a connection.
    pub fn messages_sent_on(&self, conn: ConnId) -> Option<u64> {
        let client = &self[self.slot_of_conn(conn)?];
        client.is_connected().then(|| client.info.counts.messages_out_total())
    }

    /// Returns the identity of the client of a connection.
    pub fn client_identity_at(&self, conn: ConnId) -> Option<ClientIdentity<'_>> {
        Some(self[self.slot_of_conn(conn)?].identity())
    }

    /// The client id with the number of its subscriptions, if the client is here.
    pub fn index_entry(&self, client_id: &str) -> Option<(Arc<str>, usize)> {
        self.find_resident_client(client_id).map(|client| (client.id.clone(), client.subscriptions().len()))
    }

    /// Examines the clients in `limit` slots, starting at `from`. Returns the clients that `matches` selects, each with its
    /// number of subscriptions, and the slot at which to continue (`None` at the end).
    pub fn scan_clients(&self, from: u32, limit: u32, matches: impl FnMut(&ClientListFields<'_>) -> bool) -> ListStep {
        let next = from.saturating_add(limit);
        (self.index_entries(from..next, matches), Some(next).filter(|next| *next < self.slot_end()))
    }

    /// Like [`Directory::scan_clients`], for the clients that pass a sieve.
    pub fn sift_clients(
        &self,
        from: u32,
        sieve: &Sieve,
        matches: impl FnMut(&ClientListFields<'_>) -> bool,
    ) -> ListStep {
        let (slots, next) = self.tags.sift(from, sieve);
        (self.index_entries(slots, matches), next)
    }

    fn index_entries(
        &self,
        slots: impl IntoIterator<Item = u32>,
        mut matches: impl FnMut(&ClientListFields<'_>) -> bool,
    ) -> Vec<(Arc<str>, usize)> {
        let clients = slots.into_iter().filter_map(|slot| self.get(slot));
        let found = clients.filter(|client| client.is_here() && matches(&client.list_fields()));
        found.map(|client| (client.id.clone(), client.subscriptions().len())).collect()
    }

    pub fn bucket_counts<'a>(&'a self, item: ListItem, subscriptions: &'a Subscriptions) -> &'a BucketCounts {
        match item {
            ListItem::Clients => &self.counts,
            ListItem::Subscriptions => &subscriptions.counts,
        }
    }

    /// The subscriptions of a client; `None`: no such client.
    pub fn client_subscriptions(
        &self,
        client_id: &str,
        subscriptions: &Subscriptions,
    ) -> Option<Vec<SubscriptionInfo>> {
        let client = self.find_resident_client(client_id)?;
        let info = |s: &model::routing::subscription::Subscription| SubscriptionInfo {
            client_id: client.id.to_string(),
            filter: subscriptions.filter_text(*s),
            qos: s.options().qos,
            no_local: s.options().no_local,
            retain_as_published: s.options().retain_as_published,
        };
        Some(client.subscriptions().iter().map(info).collect())
    }

    /// Client ids of at most `limit` members of the shared group with that key, and whether they are connected.
    pub fn group_members(&self, key: &str, limit: usize, subscriptions: &Subscriptions) -> Vec<(String, bool)> {
        let groups = &subscriptions.groups;
        let group = split_shared_filter(key).and_then(|(name, filter)| groups.group(groups.find(name, filter)?));
        let member = |slot: u32| {
            let client = self.get(slot)?;
            Some((client.id.to_string(), client.is_connected()))
        };
        group.into_iter().flat_map(|group| group.sessions()).filter_map(member).take(limit).collect()
    }

    /// The connection of a client.
    pub fn connection(&self, client_id: &str) -> Option<ConnId> {
        match self.find_resident_client(client_id)?.state {
            State::Connected { conn, .. } => Some(conn),
            _ => None,
        }
    }

    /// The clients in these slots, and whether higher slots remain.
    pub fn profiles(&self, slots: Range<u32>) -> (impl Iterator<Item = Profile<'_>>, bool) {
        let has_more = slots.end < self.slot_end();
        (slots.filter_map(|slot| self.get(slot)).map(Profile), has_more)
    }

    /// Finds a client whose session is on this node, and is not in a handoff.
    fn find_resident_client(&self, client_id: &str) -> Option<&Client> {
        let client = &self[self.find(client_id)?];
        client.is_here().then_some(client)
    }

    /// Replaces the keep-alive of a connected client, in seconds. Returns false if there is no such client, or if it belongs
    /// to a gateway.
    pub fn set_keep_alive(&mut self, client_id: &str, seconds: u16, now: Now) -> bool {
        let Some(slot) = self.find(client_id) else { return false };
        let client = &mut self[slot];
        let (State::Connected { session, .. }, None) = (&mut client.state, client.info.listener.gateway) else {
            return false;
        };
        session.set_keep_alive(seconds, &client.zone, now);
        client.info.keepalive = seconds;
        self.arm_timer(slot);
        true
    }
}
