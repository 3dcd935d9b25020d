//! New limits for existing clients: after a change of the settings (decisions/management.md#changes-in-two-phases), or for one client by an operator.
//!
//! Each client points to its settings, so a message needs no lookup. A change therefore updates all clients, in batches.

use std::ops::Range;

use config::{FixedSettingReasons, Rate, Zone};

use super::*;
use crate::shard::message::{ClientLimitOverride, ListenerGeneration};
use crate::shard::rate_limit::RateLimits;
use crate::tenants::queue_limits;

/// Maximum number of clients whose settings are updated in one event loop iteration.
const VISITS_A_TURN: u32 = 512;
/// One disconnect counts as this many clients against `VISITS_A_TURN`, because it needs system calls.
const DISCONNECT_VISITS: u32 = 16;

impl Worker {
    pub(super) fn begin_settings_renewal(&mut self, generation: Arc<ListenerGeneration>) {
        let end = self.conns.iter().next_back().map_or(0, |(at, _)| at as u32 + 1);
        self.renewal = SettingsRollout::new(generation, 0..end);
        for (_, open) in &mut self.listeners {
            if let Some(current) = self.renewal.current_listener(&open.listener) {
                open.listener = current;
            }
        }
    }

    /// Applies the new settings to the next batch of clients. Returns true while more clients remain.
    pub(super) fn apply_settings_to_next_clients(&mut self, now: Now) -> bool {
        let mut visits = 0;
        while let Some(at) = self.renewal.conns.next() {
            visits += self.apply_settings_to_connection(at, now);
            if visits >= VISITS_A_TURN {
                return true;
            }
        }
        let slots = self.renewal.slot..self.renewal.slot + VISITS_A_TURN;
        self.renewal.slot = slots.end;
        self.shard.update_zones_of_offline(slots, now, &mut self.effects)
    }

    /// Applies the latest listener settings to a connection, or closes it if its listener is gone. Returns the cost, which
    /// counts against `VISITS_A_TURN`.
    pub(super) fn apply_settings_to_connection(&mut self, at: u32, now: Now) -> u32 {
        let Some(conn) = self.conns.get_mut(at as usize) else { return 1 };
        if conn.listener.generation >= self.renewal.generation.number || conn.is_closing() {
            return 1;
        }
        let is_open = conn.is_open();
        let fixed = FixedSettingReasons {
            are_announced: is_open && conn.version.is_v5(),
            are_replicated: self.shard.directory().is_connection_replicated(ConnId(at)),
        };
        let Some(after) = self.renewal.new_rules_for(&conn.listener, fixed) else {
            if is_open {
                self.shard.handle_listener_removed(ConnId(at), now, &mut self.effects);
            } else {
                self.remove_connection(at, ConnectionEndCause::ListenerRemoved.name());
            }
            return DISCONNECT_VISITS;
        };
        let before = std::mem::replace(&mut conn.listener, after.clone());
        if is_open {
            self.apply_new_rate_limits(ConnId(at), &before.rate_limits, &after.rate_limits, now);
        }
        1
    }

    /// Applies new rate limits to a connection. A limit that differs from `before` was set by an operator and is kept.
    /// Unchanged token buckets are not refilled.
    fn apply_new_rate_limits(&mut self, conn: ConnId, before: &RateLimits, after: &RateLimits, now: Now) {
        let limiter = self.conns[conn.0 as usize].rate_limiter.as_deref();
        if before.matches_limiter(limiter) && !after.matches_limiter(limiter) {
            self.set_rate_limits(conn, after, now);
        }
        let quota =
            self.shard.directory().zone_of_connection(conn).map_or(before.routing, |zone| zone.conn_messages_routing);
        let routing = if quota == before.routing { after.routing } else { quota };
        let shared = |limits: &RateLimits| limits.routing_all.as_ref().map(Arc::as_ptr);
        if routing != quota || shared(before) != shared(after) {
            self.effects.output(conn).quota = PublishQuota::new(&RateLimits { routing, ..after.clone() });
        }
        self.set_zone(conn, routing);
    }

    /// Changes the limits of a connected client. Returns false if the client is not connected to this shard.
    pub(super) fn set_client_limits(&mut self, client: &str, limits: ClientLimitOverride, now: Now) -> bool {
        let Some(conn) = self.shard.directory().connection(client) else { return false };
        let Some(connection) = self.conns.get(conn.0 as usize) else { return false };
        let usual = connection.listener.rate_limits.clone();
        match limits {
            ClientLimitOverride::KeepAlive(seconds) => {
                return self.shard.directory_mut().set_keep_alive(client, seconds, now);
            }
            ClientLimitOverride::Rate(limits) => self.set_rate_limits(conn, &limits.unwrap_or(usual), now),
            ClientLimitOverride::Quota(routing) => {
                let routing = routing.or(usual.routing);
                self.effects.output(conn).quota = PublishQuota::new(&RateLimits { routing, ..usual });
                self.set_zone(conn, routing);
            }
        }
        true
    }

    /// Gives the connections and sessions in `slots` the queue limits of their tenants. Returns true if higher slots remain.
    pub(super) fn renew_queue_limits(&mut self, slots: Range<u32>, now: Now) -> bool {
        if let Some(host) = self.host.as_mut().filter(|_| slots.start == 0) {
            let access = self.shared.access_control.clone();
            host.driver.set_queue_limit_source(Arc::new(move |tenant| {
                access.lists().tenant(tenant).map(|record| queue_limits(&record.limits))
            }));
        }
        for at in slots.clone() {
            if let Some(conn) = self.effects.metering.conn(at).and(self.conns.get(at as usize)) {
                let quota = self
                    .shard
                    .directory()
                    .zone_of_connection(ConnId(at))
                    .unwrap_or(&conn.listener.zone)
                    .conn_messages_routing;
                self.set_zone(ConnId(at), quota);
            }
        }
        let has_more_conns = slots.end < self.effects.metering.conn_end();
        self.shard.update_zones_of_offline(slots, now, &mut self.effects) || has_more_conns
    }

    fn set_rate_limits(&mut self, conn: ConnId, limits: &RateLimits, now: Now) {
        self.conns[conn.0 as usize].rate_limiter = RateLimiter::new(limits);
        // The previous limit may have paused the client for a long time, so end the pause.
        let output = self.effects.output(conn);
        if output.paused_until > now {
            output.paused_until = now;
            self.read_pauses.push(Reverse((now, conn.0)));
        }
    }

    /// Gives the broker the connection's zone with `quota` set, because the broker checks a quota only if the zone has one.
    fn set_zone(&mut self, conn: ConnId, quota: Option<Rate>) {
        let mut zone = self.conns[conn.0 as usize].listener.zone.clone();
        if let Some(limits) = self.effects.metering.conn(conn.0).map(|it| queue_limits(&it.meter.limits())) {
            zone = self.effects.metering.limited_zone(zone, limits);
        }
        if zone.conn_messages_routing != quota {
            zone = Arc::new(Zone { conn_messages_routing: quota, ..(*zone).clone() });
        }
        self.shard.set_zone(conn, zone, &mut self.effects);
    }
}
