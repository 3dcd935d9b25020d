//! Eviction: the node redirects connected clients to other nodes, and gives them time to reconnect before their wills are
//! published.
//!
//! A session that its client will resume keeps the will, with a longer delay. Any other session ends at the latest with the
//! next CONNECT, which would publish the will. So the will of such a session waits outside it, until a node claims the
//! client id again.

use std::sync::Arc;

use model::ConnectionEndCause;
use mqtt::{Now, Reason};
use replica::request::{Extension, WillRequest};

use crate::clients::client::State;
use crate::{Effects, Shard};

/// Parameters for evicting clients to other nodes.
#[derive(Clone, Debug, Default)]
pub struct EvictionOptions {
    /// True if the node is stopping: MQTT 5.0 clients then get reason code 0x8B instead of 0x9C.
    pub is_stop: bool,
    pub server_reference: Option<Arc<str>>,
    /// Time for a client to connect again before its will is published.
    pub will_grace_secs: u32,
}

/// Numbers of the connections, sessions and wills that a shard or a node still has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemainingClientCounts {
    pub connections: u64,
    /// Sessions without a connection, including sessions in a handoff. Replicated sessions are not counted.
    pub sessions: u64,
    /// Wills of evicted clients that are not part of a session.
    pub wills: u64,
}

impl Shard {
    /// Counts the clients in constant time.
    pub fn remaining_client_counts(&self) -> RemainingClientCounts {
        let connections = self.clients.connected;
        RemainingClientCounts {
            connections,
            sessions: self.clients.len() as u64 - connections,
            wills: self.sessions.held_wills.len() as u64,
        }
    }

    /// Disconnects up to `count` clients, newest first, and returns their number. In a rolling restart the newest clients
    /// have already moved once. Evicted first, they reach the node that has just restarted, and need not move again.
    pub fn evict_clients(
        &mut self,
        count: usize,
        eviction: &EvictionOptions,
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        if self.sessions.eviction_order.is_empty() && self.clients.connected > 0 {
            let connected = self.clients.iter().filter(|(_, client)| client.is_connected());
            self.sessions.eviction_order = connected.map(|(slot, client)| (client.serial, slot)).collect();
            self.sessions.eviction_order.sort_unstable();
        }
        let mut evicted = 0;
        while evicted < count
            && let Some((serial, slot)) = self.sessions.eviction_order.pop()
        {
            if self.clients.conn_with_serial(slot, serial).is_some() {
                self.evict_client(slot, eviction, now, fx);
                evicted += 1;
            }
        }
        evicted
    }

    fn evict_client(&mut self, slot: u32, eviction: &EvictionOptions, now: Now, fx: &mut impl Effects) {
        // Without the client id registry, this node would not learn that the client has reconnected.
        let has_grace = self.settings.registry && eviction.will_grace_secs > 0 && self.acl().is_will_allowed(slot, now);
        let client = &mut self.clients[slot];
        let id = Arc::clone(&client.id);
        let holds_will = has_grace && (client.info.clean_start || client.expiry < eviction.will_grace_secs);
        if let Some(will) = client.will.as_mut().filter(|_| has_grace) {
            will.delay = will.delay.min(client.expiry).max(eviction.will_grace_secs);
        }
        // A replicated session without an expiry ends together with its connection.
        let is_for_log = client.is_replicated() && client.expiry > 0;
        if holds_will && !is_for_log {
            self.hold_will(slot, now, fx);
        }
        let (reason, cause) = match eviction.is_stop {
            true => (Reason::ServerShuttingDown, ConnectionEndCause::Stopping),
            false => (Reason::UseAnotherServer, ConnectionEndCause::Evacuated),
        };
        if let State::Connected { conn, session } = &mut self.clients[slot].state {
            session.redirect(reason, eviction.server_reference.as_deref(), fx.out(*conn));
        }
        // The output is already closed, so the client gets no second DISCONNECT.
        self.disconnect_with_reason(slot, reason, cause, now, fx);
        if holds_will && is_for_log {
            self.sessions
                .outbox
                .push_extension(self.sessions.outbox.group_of(&id), &Extension::Will(WillRequest::Hold(&id)));
        }
    }
}
