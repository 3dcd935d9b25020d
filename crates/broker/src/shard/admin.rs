//! Operators' views of clients and actions on them, and the end of all clients at once.

use std::sync::Arc;

use mqtt::{Now, Reason};

use super::Shard;
use super::deliver::OUTPUT_HIGH_BYTES;
use crate::access::CachedAnswer;
use crate::clients::client::{Client, ConnId, State};
use crate::clients::info::{ClientIdentity, ClientInfo, ClientListFields, SubscriptionInfo};
use crate::clients::pending_conn::{ConnInfo, WaitingConn};
use crate::effects::Effects;
use crate::observers::event::{ConnectionEndCause, SessionChange};
use crate::routing::linked::{FilterPage, PAGE_FILTERS, is_link};
use crate::routing::routes::{GroupCount, split_shared_filter};

impl Shard {
    /// A version that changes whenever the result of [`Shard::filter_page`] may change.
    pub fn filters_version(&self) -> u64 {
        self.subscriptions.index.version()
    }

    /// Returns one page of the subscribed filters. A filter stays on the same page while it has subscribers.
    pub fn filter_page(&self, number: usize) -> FilterPage {
        let ids = number * PAGE_FILTERS..(number + 1) * PAGE_FILTERS;
        let (filters, has_more) = self.subscriptions.index.filters_with(ids, |target| {
            target.group().is_some() || self.clients.get(target.session()).is_some_and(|client| !is_link(&client.id))
        });
        FilterPage { filters, has_more }
    }

    /// Iterates over all clients, in a deterministic order.
    pub fn clients(&self) -> impl Iterator<Item = ClientInfo> {
        self.clients.iter().filter(|(_, c)| c.is_here()).map(|(_, client)| client.to_client_info())
    }

    /// Returns the details of the client with this id, if its session is here.
    pub fn client(&self, client_id: &str) -> Option<ClientInfo> {
        self.find_here(client_id).map(Client::to_client_info)
    }

    /// True if this shard or a serving peer has a session for the client id. This shard must be the client id's home shard.
    pub fn knows_session(&self, client_id: &str) -> bool {
        self.clients.find(client_id).is_some() || self.registry.owner(client_id).is_some()
    }

    /// Returns the full details of the client of a connection.
    pub fn client_info_at(&self, conn: ConnId) -> Option<ClientInfo> {
        Some(self.clients[self.clients.slot_of_conn(conn)?].to_client_info())
    }

    /// Returns the identity of the client of a connection.
    pub fn client_identity_at(&self, conn: ConnId) -> Option<ClientIdentity<'_>> {
        Some(self.clients[self.clients.slot_of_conn(conn)?].identity())
    }

    /// The client id with the number of its subscriptions, if the client is here.
    pub fn index_entry(&self, client_id: &str) -> Option<(Arc<str>, usize)> {
        self.find_here(client_id).map(|client| (client.id.clone(), client.subscriptions().len()))
    }

    /// Examines the clients in `limit` slots, starting at `from`. Returns the clients that `matches` selects, each with its
    /// number of subscriptions, and the slot at which to continue (`None` at the end).
    pub fn scan_clients(
        &self,
        from: u32,
        limit: u32,
        mut matches: impl FnMut(&ClientListFields<'_>) -> bool,
    ) -> (Vec<(Arc<str>, usize)>, Option<u32>) {
        let next = from.saturating_add(limit);
        let clients = (from..next).filter_map(|slot| self.clients.get(slot));
        let found = clients.filter(|client| client.is_here() && matches(&client.list_fields()));
        let found = found.map(|client| (client.id.clone(), client.subscriptions().len())).collect();
        (found, Some(next).filter(|next| *next < self.clients.slot_end()))
    }

    /// The subscriptions of a client; `None`: no such client.
    pub fn client_subscriptions(&self, client_id: &str) -> Option<Vec<SubscriptionInfo>> {
        let client = self.find_here(client_id)?;
        let info = |s: &crate::routing::subscription::Subscription| SubscriptionInfo {
            client_id: client.id.to_string(),
            filter: self.subscriptions.filter_text(*s),
            qos: s.options().qos,
        };
        Some(client.subscriptions().iter().map(info).collect())
    }

    /// Client ids of at most `limit` members of the shared group with that key, and whether they are connected.
    pub fn group_members(&self, key: &str, limit: usize) -> Vec<(String, bool)> {
        let groups = &self.subscriptions.groups;
        let group = split_shared_filter(key).and_then(|(name, filter)| groups.group(groups.find(name, filter)?));
        let member = |slot: u32| {
            let client = self.clients.get(slot)?;
            Some((client.id.to_string(), client.is_connected()))
        };
        group.into_iter().flat_map(|group| group.sessions()).filter_map(member).take(limit).collect()
    }

    /// The cached answers of the access rules for a client; `None`: no such client.
    pub fn acl_cache(&self, client_id: &str, now: Now) -> Option<Vec<CachedAnswer>> {
        self.find_here(client_id).map(|client| self.permissions.cached_answers(client, now))
    }

    /// The connection of a client.
    pub fn connection(&self, client_id: &str) -> Option<ConnId> {
        match self.find_here(client_id)?.state {
            State::Connected { conn, .. } => Some(conn),
            _ => None,
        }
    }

    /// Replaces the keep-alive of a connected client, in seconds. Returns false if there is no such client, or if it belongs
    /// to a gateway.
    pub fn set_keep_alive(&mut self, client_id: &str, seconds: u16, now: Now) -> bool {
        let Some(slot) = self.clients.find(client_id) else { return false };
        let client = &mut self.clients[slot];
        let (State::Connected { session, .. }, None) = (&mut client.state, client.info.listener.gateway) else {
            return false;
        };
        session.set_keep_alive(seconds, &client.zone, now);
        client.info.keepalive = seconds;
        self.clients.arm_timer(slot);
        true
    }

    /// Returns all that this shard has announced by [`crate::PeerEffects::interest_changed`]: plain filters, and groups with their
    /// member counts. A driver uses it to rebuild its tables.
    pub fn announced_routes(&self) -> (Vec<&str>, Vec<(String, GroupCount)>) {
        self.subscriptions.announced_interest()
    }

    /// Ends a client and its session. Returns false if there is no such client.
    pub fn kick(&mut self, client_id: &str, now: Now, fx: &mut impl Effects) -> bool {
        self.end_client(client_id, Reason::AdministrativeAction, ConnectionEndCause::Kicked, now, fx)
    }

    /// Ends the sessions with these ids that have no connection, and returns their ids.
    pub fn end_offline_sessions(&mut self, ids: &[Arc<str>], now: Now, fx: &mut impl Effects) -> Vec<Arc<str>> {
        let ends = |id: &&Arc<str>| self.connection(id).is_none() && self.kick(id, now, fx);
        ids.iter().filter(ends).cloned().collect()
    }

    /// Ends the clients that `matches` selects, and their sessions; connections that wait for a session are refused. `client_id`
    /// limits it to one client. Clients of zones without bans stay.
    pub fn ban(
        &mut self,
        client_id: Option<&str>,
        matches: impl Fn(&ClientIdentity<'_>) -> bool,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let slots = match client_id.filter(|id| !self.acting_ids.contains(*id)) {
            Some(id) => self.clients.find(id).into_iter().collect(),
            None => self.clients.slots(),
        };
        // The waiting client may have another user name or address than the one that had the session.
        let is_banned = |waiting: &WaitingConn| {
            let username = waiting.pending.username();
            let ConnInfo { client_id, peer, zone, .. } = &waiting.pending.info;
            zone.enable_ban && matches(&ClientIdentity { client_id, username, peer: *peer })
        };
        self.refuse_owner_checks(is_banned, Reason::Banned, fx);
        for slot in slots {
            let waiting = self.clients.get_mut(slot).and_then(Client::waiting_conn_mut);
            if let Some(waiting) = waiting.and_then(|waiting| waiting.take_if(|it| is_banned(it))) {
                self.refuse_waiting(waiting, Reason::Banned, fx);
            }
            let client = self.clients.get(slot);
            if let Some(client) = client.filter(|client| client.zone.enable_ban && matches(&client.identity())) {
                let id = client.id.clone();
                self.kick(&id, now, fx);
            }
        }
    }

    /// Ends a client and its session, as the node is short of memory.
    pub fn evict(&mut self, client_id: &str, now: Now, fx: &mut impl Effects) {
        self.stats.overload_clients += 1;
        if let Some(slot) = self.clients.find(client_id).filter(|slot| self.clients[*slot].is_here()) {
            self.report_session_drops(slot, crate::DropReason::Evicted, fx);
        }
        self.end_client(client_id, Reason::QuotaExceeded, ConnectionEndCause::Overload, now, fx);
    }

    fn end_client(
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

    /// Returns the `count` clients with the most buffered bytes, in descending order, and the total buffered for all
    /// clients. `output` returns the bytes that wait to be written to a connection.
    pub fn top_memory_users(&self, count: usize, output: impl Fn(ConnId) -> usize) -> (Vec<(Arc<str>, usize)>, usize) {
        let bytes = |client: &Client| {
            let unwritten = if let State::Connected { conn, .. } = client.state { output(conn) } else { 0 };
            match client.is_replicated {
                false => client.kept_bytes() + unwritten,
                // Disconnecting frees only the output of a replicated session. Its queue stays, and shrinks only if the
                // client keeps reading.
                true if unwritten < OUTPUT_HIGH_BYTES => 0,
                true => unwritten,
            }
        };
        let here = self.clients.iter().filter(|(_, client)| client.is_here());
        let mut all: Vec<_> = here.map(|(_, client)| (bytes(client), &client.id)).collect();
        all.retain(|(bytes, _)| *bytes > 0);
        all.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        let sum = all.iter().map(|(bytes, _)| bytes).sum();
        (all.into_iter().take(count).map(|(bytes, id)| (id.clone(), bytes)).collect(), sum)
    }

    /// Ends all connections because the node stops; MQTT 5.0 clients get a DISCONNECT. Sessions that are not on disk end
    /// with the process. If they have a will or messages of shared groups, they end now, while these can still be sent.
    pub fn drain(&mut self, now: Now, fx: &mut impl Effects) {
        self.is_stopping = true;
        self.refuse_owner_checks(|_| true, Reason::ServerUnavailable, fx);
        let slots = self.clients.slots();
        for slot in &slots {
            self.stop_client(*slot, ConnectionEndCause::Stopping, now, fx);
        }
        self.held_wills.abort_transfers_to(None);
        self.publish_held_wills(Now(u64::MAX), now, fx);
        // The Raft log must not keep wills that have been published or dropped.
        self.outbox.mark_urgent();
        let end = SessionChange::Terminated(ConnectionEndCause::Stopping.name());
        for slot in slots {
            if self.clients.get(slot).is_some_and(|client| !client.is_stored) {
                self.report_lost_messages(slot, fx);
            }
            let Some(client) = self.clients.get(slot) else { continue };
            let is_member = !client.groups().is_empty() || !client.group_messages().is_empty();
            match client.state {
                State::Disconnected(_) if client.is_stored => self.give_back_to_peers(slot, fx),
                State::Disconnected(_) if is_member || client.will.is_some() => self.end_session(slot, end, now, fx),
                State::Disconnected(_) if client.arriving.is_none() => self.report_session(slot, end, fx),
                State::Disconnected(_) => self.return_unsent_qos2(slot, fx),
                State::Leaving(_) if !client.is_stored => self.finish_outgoing_handoff(slot, now, fx),
                _ => {}
            }
        }
    }

    /// Like [`Shard::drain`], for a node that will serve clients again.
    pub fn disconnect_all(&mut self, now: Now, fx: &mut impl Effects) {
        let was_stopping = self.is_stopping;
        self.drain(now, fx);
        self.is_stopping = was_stopping;
    }

    /// Ends all connections and sessions, as the node joins or leaves a cluster.
    pub fn wipe(&mut self, now: Now, fx: &mut impl Effects) {
        self.refuse_owner_checks(|_| true, Reason::ServerUnavailable, fx);
        self.held_wills.abort_transfers_to(None);
        self.publish_held_wills(Now(u64::MAX), now, fx);
        for slot in self.clients.slots() {
            self.stop_client(slot, ConnectionEndCause::Stopping, now, fx);
            if self.clients.contains(slot) {
                self.report_lost_messages(slot, fx);
                self.end_session(slot, SessionChange::Terminated(ConnectionEndCause::Stopping.name()), now, fx);
            }
        }
    }

    /// Reports the messages that are lost with a session as dropped. Messages of shared groups go to other members instead.
    fn report_lost_messages(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Disconnected(kept) = &client.state {
            let all = client.mailbox.len() + kept.inflight.messages().count();
            let own = all.saturating_sub(client.group_messages().len());
            self.record_drops(Some(slot), own, crate::DropReason::NodeStopped, fx);
        }
    }

    /// Ends a connection whose listener was removed. A persistent session stays.
    pub fn listener_removed(&mut self, conn: ConnId, now: Now, fx: &mut impl Effects) {
        if let Some(slot) = self.clients.slot_of_conn(conn) {
            self.stop_client(slot, ConnectionEndCause::ListenerRemoved, now, fx);
        }
    }

    fn stop_client(&mut self, slot: u32, cause: ConnectionEndCause, now: Now, fx: &mut impl Effects) {
        if let State::Attaching(_) = self.clients[slot].state {
            return self.give_up_attaching(slot, Reason::ServerUnavailable, fx);
        }
        let waiting = self.clients.get_mut(slot).and_then(Client::waiting_conn_mut).and_then(Option::take);
        if let Some(waiting) = waiting {
            self.refuse_waiting(waiting, Reason::ServerUnavailable, fx);
        }
        self.disconnect_with_reason(slot, Reason::ServerShuttingDown, cause, now, fx);
    }

    /// Finds a client whose session is on this node, and is not in a handoff.
    fn find_here(&self, client_id: &str) -> Option<&Client> {
        let client = &self.clients[self.clients.find(client_id)?];
        client.is_here().then_some(client)
    }
}
