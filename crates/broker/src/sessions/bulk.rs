//! Inputs that visit many sessions, whatever their state: a stop, a wipe, a ban, and new settings of zones.

use std::ops::Range;
use std::sync::Arc;

use model::access::WillDropCause;
use model::tenant_limits::sampled_mean;
use model::{ClientIdentity, ConnId, ConnectionEndCause, CountedSession, SessionChange};
use mqtt::{Now, Reason};

use crate::clients::client::{Client, State};
use crate::clients::pending_conn::WaitingConn;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::claims::claim;
use crate::sessions::transit::Transit;
use crate::shard::events::Reporter;
use crate::{ConnInfo, Directory, Effects, Shard};

impl Shard {
    /// Ends all connections because the node stops; MQTT 5.0 clients get a DISCONNECT. Sessions that are not on disk end
    /// with the process. If they have a will or messages of shared groups, they end now, while these can still be sent.
    pub fn drain(&mut self, now: Now, fx: &mut impl Effects) {
        self.is_stopping = true;
        self.refuse_owner_checks(|_| true, Reason::ServerUnavailable, fx);
        self.settle_due_wills(now, fx);
        let slots = self.clients.slots();
        for slot in &slots {
            self.disconnect_for_shutdown(*slot, ConnectionEndCause::Stopping, now, fx);
        }
        self.sessions.held_wills.abort_transfers_to(None);
        self.publish_held_wills(Now(u64::MAX), now, fx);
        // Send the pending Raft requests now, so that the Raft log does not keep wills that were just published or dropped.
        self.sessions.outbox.remove_ended_will_copies(true);
        self.sessions.outbox.mark_urgent(self.sessions.outbox.groups());
        let end = SessionChange::Terminated(ConnectionEndCause::Stopping.name());
        for slot in slots {
            if self.clients.get(slot).is_none_or(|client| self.sessions.stored.contains(&client.id)) {
                continue;
            }
            self.reporter().report_lost_messages(slot, fx);
            let client = &self.clients[slot];
            let is_member = !client.groups().is_empty() || !client.group_messages().is_empty();
            let is_leaving = matches!(client.state.transit(), Some(Transit::Leaving(_)));
            match client.state {
                State::Disconnected(_) if is_member || client.will.is_some() => self.end_session(slot, end, now, fx),
                State::Disconnected(_) if client.arriving.is_none() => {
                    self.clients.report_session(slot, end, &self.subscriptions, fx)
                }
                State::Disconnected(_) => self.clients.return_unsent_qos2(slot, fx),
                State::InTransit(_) if is_leaving => self.finish_outgoing_handoff(slot, now, fx),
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
        self.sessions.held_wills.abort_transfers_to(None);
        self.publish_held_wills(Now(u64::MAX), now, fx);
        for slot in self.clients.slots() {
            self.disconnect_for_shutdown(slot, ConnectionEndCause::Stopping, now, fx);
            if self.clients.contains(slot) {
                self.reporter().report_lost_messages(slot, fx);
                self.end_session(slot, SessionChange::Terminated(ConnectionEndCause::Stopping.name()), now, fx);
            }
        }
        self.settle_due_wills(now, fx);
        // The Raft log for which these claims wait ends too, and may never answer.
        for (id, release) in std::mem::take(&mut self.sessions.outbox.releasing) {
            release.requests.into_iter().for_each(|request| request.refuse(&id, fx));
            if self.clients.find(&id).is_none() {
                claim(&self.settings, &id, None, fx);
            }
        }
    }

    /// Ends a connection whose listener was removed. A persistent session stays.
    pub fn handle_listener_removed(&mut self, conn: ConnId, now: Now, fx: &mut impl Effects) {
        if let Some(slot) = self.clients.slot_of_conn(conn) {
            self.disconnect_for_shutdown(slot, ConnectionEndCause::ListenerRemoved, now, fx);
        }
    }

    fn disconnect_for_shutdown(&mut self, slot: u32, cause: ConnectionEndCause, now: Now, fx: &mut impl Effects) {
        if let Some(Transit::Attaching(_)) = self.clients[slot].state.transit() {
            return self.give_up_attaching(slot, Reason::ServerUnavailable, fx);
        }
        let waiting = self.clients.get_mut(slot).and_then(Client::waiting_conn_mut).and_then(Option::take);
        if let Some(waiting) = waiting {
            self.reporter().refuse_waiting(waiting, Reason::ServerUnavailable, fx);
        }
        self.disconnect_with_reason(slot, Reason::ServerShuttingDown, cause, now, fx);
    }

    /// Refuses the connections that `matches` selects and that wait for a session. Returns the ids of the selected clients, which
    /// the caller ends. `client_id` limits it to one client. Clients of zones without bans are not selected.
    pub fn refuse_banned_clients(
        &mut self,
        client_id: Option<&str>,
        matches: impl Fn(&ClientIdentity<'_>) -> bool,
        fx: &mut impl Effects,
    ) -> Vec<Arc<str>> {
        let slots = match client_id.filter(|id| !self.gateways.is_acting_id(id)) {
            Some(id) => self.clients.find(id).into_iter().collect(),
            None => self.clients.slots(),
        };
        // Check a waiting connection separately: it may have another user name or address than the session.
        let is_banned = |waiting: &WaitingConn| {
            let username = waiting.pending.username();
            let ConnInfo { client_id, peer, zone, .. } = &waiting.pending.info;
            zone.enable_ban && matches(&ClientIdentity { client_id, username, peer: *peer })
        };
        self.refuse_owner_checks(is_banned, Reason::Banned, fx);
        let mut banned = Vec::new();
        for slot in slots {
            let waiting = self.clients.get_mut(slot).and_then(Client::waiting_conn_mut);
            if let Some(waiting) = waiting.and_then(|waiting| waiting.take_if(|it| is_banned(it))) {
                self.reporter().refuse_waiting(waiting, Reason::Banned, fx);
            }
            let client = self.clients.get(slot);
            banned.extend(client.filter(|it| it.zone.enable_ban && matches(&it.identity())).map(|it| it.id.clone()));
        }
        banned
    }

    /// Drops the wills that wait in the replicated sessions of banned clients, if `recheck_publishers` is on.
    pub fn drop_banned_wills(&mut self, withdraw: impl FnOnce() -> Vec<mqtt::Message>, fx: &mut impl Effects) {
        if self.settings.rechecks_publishers {
            withdraw().iter().for_each(|will| self.reporter().drop_will(None, will, WillDropCause::Banned, fx));
        }
    }

    /// Gives the disconnected sessions in `slots` the current settings of their zones. A session whose zone was removed
    /// keeps the old settings. Returns true if higher slots remain.
    pub fn update_zones_of_offline(&mut self, slots: Range<u32>, now: Now, fx: &mut impl Effects) -> bool {
        for slot in slots.clone() {
            if let Some(client) = self.clients.get(slot)
                && !client.is_connected() && !matches!(client.state.transit(), Some(Transit::Attaching(_)))
                && let Some(zone) = self.settings.zones.get(&client.zone.name)
                // The durability differs if the listener has overridden the zone during the session's last connection.
                && zone.session_durability == client.zone.session_durability
            {
                let zone = fx.limited_zone(&client.id, zone.clone());
                self.subscriptions.change_zone(slot, zone, &mut self.clients, &mut self.sessions);
                self.sessions.apply_zone_expiry(
                    slot,
                    now,
                    &mut self.clients,
                    &mut self.subscriptions,
                    &self.settings,
                    fx,
                );
            }
        }
        slots.end < self.clients.slot_end()
    }
}

impl Reporter<'_> {
    /// Reports the messages that are lost with a session as dropped. Messages of shared groups go to other members instead.
    fn report_lost_messages(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Disconnected(kept) = &client.state {
            let all = client.mailbox.len() + kept.inflight.messages().count();
            let own = all.saturating_sub(client.group_messages().len());
            self.record_drops(Some(slot), own, crate::DropReason::NodeStopped, fx);
        }
    }
}

impl Subscriptions {
    /// Calls `count` for the sessions of tenants in `slots`. Returns true if higher slots remain.
    pub fn count_tenant_sessions(
        &self,
        slots: Range<u32>,
        mut count: impl FnMut(CountedSession<'_>),
        clients: &Directory,
    ) -> bool {
        let end = clients.slot_end();
        for client in (slots.start..slots.end.min(end)).filter_map(|slot| clients.get(slot)) {
            if let Some(tenant) = mqtt::tenant::of(&client.id).filter(|_| client.is_here()) {
                let is_persistent = client.expiry > 0 && !client.is_replicated();
                // The Raft log has a copy of the will.
                let will_bytes = client.will.as_ref().map_or(0, |will| 2 * will.message.as_bytes().len());
                let (own, index) = (client.subscriptions(), &self.index);
                count(CountedSession {
                    tenant,
                    is_persistent,
                    subscriptions: own.len(),
                    filter_bytes: sampled_mean(own.iter().map(|it| index.filter(it.filter).len())),
                    mailbox_bytes: (if client.is_replicated() { 0 } else { client.kept_bytes() } + will_bytes) as u64,
                    replicated_bytes: 0,
                });
            }
        }
        slots.end < end
    }
}
