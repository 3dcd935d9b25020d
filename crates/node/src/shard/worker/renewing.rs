//! New limits for existing clients: after a change of the settings (ADR 0048), or for one client by an operator.
//!
//! Each client points to its rules, so that a message looks nothing up. A change therefore visits all clients, some in each turn.

use config::{FixedValues, Rate, Zone};

use super::*;
use crate::shard::message::{Generation, NewLimits};
use crate::shard::rate_limit::RateLimits;

/// Clients that are visited in one turn.
const VISITS_A_TURN: u32 = 512;
/// The number of visits that a disconnect counts for, as it needs system calls.
const DISCONNECT_VISITS: u32 = 16;

impl Worker {
    pub(super) fn begin_renewal(&mut self, generation: Arc<Generation>) {
        let end = self.conns.iter().next_back().map_or(0, |(at, _)| at as u32 + 1);
        self.renewal = Renewal::new(generation, 0..end);
        for (_, open) in &mut self.listeners {
            if let Some(current) = self.renewal.current(&open.listener) {
                open.listener = current;
            }
        }
    }

    /// Visits some clients. Returns true while others are left.
    pub(super) fn renew_some(&mut self, now: Now) -> bool {
        let mut visits = 0;
        while let Some(at) = self.renewal.conns.next() {
            visits += self.renew_connection(at, now);
            if visits >= VISITS_A_TURN {
                return true;
            }
        }
        let slots = self.renewal.slot..self.renewal.slot + VISITS_A_TURN;
        self.renewal.slot = slots.end;
        self.shard.set_zones_of_absent(slots, now, &mut self.effects)
    }

    /// Gives a connection the last generation of its listener, or ends it if there is none. Returns the cost in visits.
    pub(super) fn renew_connection(&mut self, at: u32, now: Now) -> u32 {
        let Some(conn) = self.conns.get_mut(at as usize) else { return 1 };
        if conn.listener.generation >= self.renewal.generation.number || conn.is_closing() {
            return 1;
        }
        let is_open = conn.is_open();
        let fixed = FixedValues {
            are_announced: is_open && conn.version.is_v5(),
            are_replicated: self.shard.is_replicated_at(ConnId(at)),
        };
        let Some(after) = self.renewal.successor(&conn.listener, fixed) else {
            if is_open {
                self.shard.listener_removed(ConnId(at), now, &mut self.effects);
            } else {
                self.remove(at, Cause::ListenerRemoved.word());
            }
            return DISCONNECT_VISITS;
        };
        let before = std::mem::replace(&mut conn.listener, after.clone());
        if is_open {
            self.renew_limits(ConnId(at), &before.rate_limits, &after.rate_limits, now);
        }
        1
    }

    /// A limit that differs from `before` is an operator's, and stays. Buckets with unchanged rates are not refilled.
    fn renew_limits(&mut self, conn: ConnId, before: &RateLimits, after: &RateLimits, now: Now) {
        let limiter = self.conns[conn.0 as usize].rate_limiter.as_deref();
        if before.are_those_of(limiter) && !after.are_those_of(limiter) {
            self.set_rate_limits(conn, after, now);
        }
        let quota = self.shard.zone_at(conn).map_or(before.routing, |zone| zone.conn_messages_routing);
        let routing = if quota == before.routing { after.routing } else { quota };
        let shared = |limits: &RateLimits| limits.routing_all.as_ref().map(Arc::as_ptr);
        if routing != quota || shared(before) != shared(after) {
            self.effects.output(conn).quota = PublishQuota::new(&RateLimits { routing, ..after.clone() });
        }
        self.set_zone(conn, routing);
    }

    /// Changes the limits of a connected client. Returns false if it is not here.
    pub(super) fn limit(&mut self, client: &str, limits: NewLimits, now: Now) -> bool {
        let Some(conn) = self.shard.connection(client) else { return false };
        let Some(connection) = self.conns.get(conn.0 as usize) else { return false };
        let usual = connection.listener.rate_limits.clone();
        match limits {
            NewLimits::KeepAlive(seconds) => return self.shard.set_keep_alive(client, seconds, now),
            NewLimits::Rate(limits) => self.set_rate_limits(conn, &limits.unwrap_or(usual), now),
            NewLimits::Quota(routing) => {
                let routing = routing.or(usual.routing);
                self.effects.output(conn).quota = PublishQuota::new(&RateLimits { routing, ..usual });
                self.set_zone(conn, routing);
            }
        }
        true
    }

    fn set_rate_limits(&mut self, conn: ConnId, limits: &RateLimits, now: Now) {
        self.conns[conn.0 as usize].rate_limiter = RateLimiter::new(limits);
        // The former limit may have paused the client for long.
        let output = self.effects.output(conn);
        if output.paused_until > now {
            output.paused_until = now;
            self.read_pauses.push(Reverse((now, conn.0)));
        }
    }

    /// Gives the machine the zone of the connection, with this quota. The machine asks for a quota only where the zone has one.
    fn set_zone(&mut self, conn: ConnId, quota: Option<Rate>) {
        let mut zone = self.conns[conn.0 as usize].listener.zone.clone();
        if zone.conn_messages_routing != quota {
            zone = Arc::new(Zone { conn_messages_routing: quota, ..(*zone).clone() });
        }
        self.shard.set_zone(conn, zone, &mut self.effects);
    }
}
