//! The connections of tenants in one shard, and the zones with their queue limits. `worker/metering.rs` applies the limits.

use std::collections::HashMap;
use std::sync::Arc;

use broker::collections::shrink::Shrink;
use broker::{ConnectionEndCause, LoginCondition, TenantQueueLimits};
use config::Zone;
use mqtt::{Now, Reason};

use crate::tenants::{Admission, Limit, Reservation, TenantMeter};

/// Maximum number of cached zones. The cache is emptied when it is full.
const ZONES_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Metering {
    /// By connection. The list is empty without tenants.
    conns: Vec<Option<Box<MeteredConn>>>,
    /// Pairs of a zone and its limited copy, by the address of the first. The pair keeps that address in use.
    zones: HashMap<(usize, TenantQueueLimits), [Arc<Zone>; 2]>,
    /// Set while a PUBLISH of a tenant is handled.
    pub burst: Option<BurstAllowance>,
}

#[derive(Clone, Copy)]
pub(super) struct BurstAllowance {
    /// The input after the first packet that the burst may take.
    pub bytes: usize,
    /// The shard's count of PUBLISH packets, with the first one.
    pub packets_before: u64,
}

/// A connection of a tenant, from its admission to its end.
pub(super) struct MeteredConn {
    pub meter: Arc<TenantMeter>,
    pub admission: Admission,
    /// The place of the PUBLISH that waits for its turn.
    pub waiting: Option<Reservation>,
    /// The start and the end of the last series of pauses.
    pub slowed: Option<(Now, Now)>,
    /// The sent messages that the meter has counted.
    pub messages_out: u64,
}

impl Drop for MeteredConn {
    fn drop(&mut self) {
        self.meter.release(&self.admission, self.waiting);
    }
}

impl Metering {
    pub fn admit(&mut self, at: u32, meter: Arc<TenantMeter>, is_memory_short: bool) {
        if self.conns.len() <= at as usize {
            self.conns.resize_with(at as usize + 1, || None);
        }
        let conn = MeteredConn {
            admission: meter.admit(is_memory_short),
            meter,
            waiting: None,
            slowed: None,
            messages_out: 0,
        };
        self.conns[at as usize] = Some(Box::new(conn));
    }

    #[inline(always)]
    pub fn conn(&self, at: u32) -> Option<&MeteredConn> {
        self.conns.get(at as usize)?.as_deref()
    }

    #[inline(always)]
    pub fn conn_mut(&mut self, at: u32) -> Option<&mut MeteredConn> {
        self.conns.get_mut(at as usize)?.as_deref_mut()
    }

    /// The exclusive upper bound of the connections.
    pub fn conn_end(&self) -> u32 {
        self.conns.len() as u32
    }

    pub fn release(&mut self, at: u32, cause: ConnectionEndCause) {
        if let Some(conn) = self.conns.get_mut(at as usize).and_then(Option::take)
            && matches!(cause, ConnectionEndCause::Refused(Reason::QuotaExceeded))
        {
            match conn.admission.condition {
                LoginCondition::None => {}
                LoginCondition::HasSession if conn.meter.limits().max_sessions.is_none() => {}
                LoginCondition::HasSession => conn.meter.record_hit(Limit::Sessions),
                LoginCondition::IsConnected => conn.meter.record_hit(Limit::Connections),
            }
        }
    }

    /// Returns a zone with other queue limits. Clients with the same zone and limits share it.
    pub fn limited_zone(&mut self, zone: Arc<Zone>, limits: TenantQueueLimits) -> Arc<Zone> {
        if limits == TenantQueueLimits::default() {
            return zone;
        }
        if self.zones.len() >= ZONES_MAX {
            self.zones.clear();
        }
        let [_, limited] = self.zones.entry((Arc::as_ptr(&zone).addr(), limits)).or_insert_with(|| {
            let max_mqueue_len = limits.messages.map(|max| max as usize).or(zone.max_mqueue_len);
            let limited =
                Zone { max_mqueue_len, max_mqueue_bytes: limits.bytes.or(zone.max_mqueue_bytes), ..(*zone).clone() };
            [zone, Arc::new(limited)]
        });
        limited.clone()
    }

    pub fn shrink(&mut self) {
        self.conns.truncate(self.conns.iter().rposition(Option::is_some).map_or(0, |last| last + 1));
        self.conns.shrink();
    }
}
