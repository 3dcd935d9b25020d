//! The counters of one tenant on this node, and the decisions that need them.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

use auth::TenantLimits;
use broker::{LoginCondition, SessionChange};
use mqtt::Now;
use parking_lot::{Mutex, MutexGuard};

use super::throttle::{Cost, Reservation, Throttle};

/// The usage and the allowance of a tenant. All shards share it, and hold its lock only for a few additions.
#[derive(Default)]
pub struct TenantMeter {
    state: Mutex<State>,
    messages_out: AtomicU64,
    bytes_out: AtomicU64,
    /// Set by each change of the usage or the hits, so that readers can skip an idle tenant.
    has_changed: AtomicBool,
    /// Set while the tenant has reached `max_stored_bytes`, or another node refuses it.
    is_full: AtomicBool,
    /// Set while the tenant is among the first to be refused if memory is short.
    is_largest: AtomicBool,
    /// Set while the tenant is refused for a shortage of the disk.
    lacks_disk: AtomicBool,
}

#[derive(Default)]
struct State {
    limits: TenantLimits,
    created_at: u64,
    allowance: Allowance,
    connections: u64,
    /// Connections whose session no census counts: it is not persistent, or does not exist yet.
    transient: u64,
    /// The result of the last census, with the persistent sessions that were created since it began.
    counted: SessionCount,
    created_in_census: SessionCount,
    /// The numbers of sessions and subscriptions up to which a tenant that may not grow still gets new ones.
    sessions_reserve: Reserve,
    subscriptions_reserve: Reserve,
    received: Cost,
    throttles: [Throttle; 2],
    /// The bits of the limits that have refused or slowed a client.
    hits: u8,
}

/// A limit that can refuse or slow a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Connections,
    Sessions,
    PublishRate,
    ByteRate,
    RetainedBytes,
    DelayedMessages,
    StoredBytes,
    Subscriptions,
}

impl Limit {
    pub const ALL: [Limit; 8] = [
        Limit::Connections,
        Limit::Sessions,
        Limit::PublishRate,
        Limit::ByteRate,
        Limit::RetainedBytes,
        Limit::DelayedMessages,
        Limit::StoredBytes,
        Limit::Subscriptions,
    ];
    const RATES: [Limit; 2] = [Limit::PublishRate, Limit::ByteRate];

    pub fn name(self) -> &'static str {
        match self {
            Limit::Connections => "max_connections",
            Limit::Sessions => "max_sessions",
            Limit::PublishRate => "max_publish_rate",
            Limit::ByteRate => "max_byte_rate",
            Limit::RetainedBytes => "max_retained_bytes",
            Limit::DelayedMessages => "max_delayed_messages",
            Limit::StoredBytes => "max_stored_bytes",
            Limit::Subscriptions => "max_subscriptions",
        }
    }

    /// The bit in a set of limits. It is part of the format between nodes.
    pub fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// The part of a tenant's limits that the other nodes use. This node may use the rest.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Allowance {
    pub peer_connections: u64,
    pub peer_sessions: u64,
    pub peer_subscriptions: u64,
    /// The fractions of the message rate and of the byte rate, each below 1.
    pub peer_fractions: [f64; 2],
}

/// The usage of a tenant on one node. Messages and bytes count from the start of the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct NodeUsage {
    pub connections: u64,
    pub sessions: u64,
    pub subscriptions: u64,
    pub messages_in: u64,
    pub bytes_in: u64,
    pub messages_out: u64,
    pub bytes_out: u64,
    /// The filters, the wills, and the queues and buffers in memory.
    pub memory_bytes: u64,
    /// The queues in the Raft log.
    pub replicated_bytes: u64,
    /// Delayed messages and the other buffers. No shortage cuts them.
    pub disk_bytes: u64,
}

/// The persistent sessions and the subscriptions that a *census*, a visit of all sessions, has found on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct SessionCount {
    pub persistent: u64,
    pub subscriptions: u64,
    pub memory_bytes: u64,
    pub replicated_bytes: u64,
    pub disk_bytes: u64,
}

/// The counts that one connection holds in its meter.
#[derive(Debug)]
pub(crate) struct Admission {
    pub condition: LoginCondition,
    is_transient: bool,
}

impl State {
    fn update_rates(&mut self) {
        let limits = [self.limits.max_publish_rate, self.limits.max_byte_rate];
        for ((throttle, limit), of_peers) in self.throttles.iter_mut().zip(limits).zip(self.allowance.peer_fractions) {
            throttle.set_rate(limit.map(|limit| limit.max(1) as f64 * (1.0 - of_peers)));
        }
    }

    fn hold(&mut self, admission: &Admission) {
        self.connections += 1;
        self.transient += u64::from(admission.is_transient);
    }

    fn release(&mut self, admission: &Admission) {
        self.connections -= 1;
        self.transient -= u64::from(admission.is_transient);
    }

    fn reserve(&mut self, cost: Cost) -> Reservation {
        Reservation { places: [0, 1].map(|n| self.throttles[n].reserve(cost[n])), cost }
    }

    fn count_received(&mut self, cost: Cost) {
        self.received = [0, 1].map(|n| self.received[n] + cost[n]);
    }
}

/// Lets a refused tenant add a few sessions or subscriptions, with which it can consume or delete its messages.
#[derive(Debug, Default)]
struct Reserve(Option<u64>);

impl Reserve {
    const SIZE: u64 = 100;

    fn is_used_up(&mut self, count: u64, is_refused: bool) -> bool {
        self.0 = is_refused.then(|| self.0.unwrap_or(count + Reserve::SIZE));
        self.0.is_some_and(|end| count >= end)
    }
}

impl TenantMeter {
    /// Sets the mark under the lock, so a reader that takes the mark also sees the change.
    fn lock_for_change(&self) -> MutexGuard<'_, State> {
        let state = self.state.lock();
        self.has_changed.store(true, Release);
        state
    }

    /// Returns whether the usage or the hits may have changed since the last call.
    pub(super) fn take_change(&self) -> bool {
        self.has_changed.swap(false, Acquire)
    }

    pub fn usage(&self) -> NodeUsage {
        let state = self.state.lock();
        NodeUsage {
            connections: state.connections,
            sessions: state.transient + state.counted.persistent,
            subscriptions: state.counted.subscriptions,
            messages_in: state.received[0],
            bytes_in: state.received[1],
            messages_out: self.messages_out.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            memory_bytes: state.counted.memory_bytes,
            replicated_bytes: state.counted.replicated_bytes,
            disk_bytes: state.counted.disk_bytes,
        }
    }

    pub fn limits(&self) -> TenantLimits {
        self.state.lock().limits
    }

    /// The time of the tenant's creation, which tells it from an earlier one of the same name.
    pub fn created_at(&self) -> u64 {
        self.state.lock().created_at
    }

    pub fn set_allowance(&self, allowance: Allowance) {
        let mut state = self.state.lock();
        state.allowance = allowance;
        state.update_rates();
    }

    pub fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Relaxed);
    }

    pub fn set_largest(&self, in_memory: bool, lacks_disk: bool) {
        self.is_largest.store(in_memory, Relaxed);
        self.lacks_disk.store(lacks_disk, Relaxed);
    }

    /// True if the tenant gets no further messages, and only a [`Reserve`] of subscriptions and sessions (decisions/tenants.md#a-shortage-falls-on-one-tenant).
    #[inline]
    pub(crate) fn refuses_growth(&self, is_memory_short: bool) -> bool {
        self.is_full.load(Relaxed)
            || self.lacks_disk.load(Relaxed)
            || (is_memory_short && self.is_largest.load(Relaxed))
    }

    /// Counts a new subscription until the next census, unless it is refused.
    pub(crate) fn admit_subscription(&self, is_memory_short: bool) -> bool {
        let mut state = self.lock_for_change();
        let count = state.counted.subscriptions + state.allowance.peer_subscriptions;
        let is_at_limit = state.limits.max_subscriptions.is_some_and(|limit| count >= limit);
        state.hits |= if is_at_limit { Limit::Subscriptions.bit() } else { 0 };
        let is_admitted =
            !is_at_limit && !state.subscriptions_reserve.is_used_up(count, self.refuses_growth(is_memory_short));
        state.counted.subscriptions += u64::from(is_admitted);
        state.created_in_census.subscriptions += u64::from(is_admitted);
        is_admitted
    }

    /// The rates at which this node pays for earlier messages and bytes; 0 where it owes nothing.
    pub fn repayment_rates(&self, now: Now) -> [f64; 2] {
        let mut state = self.state.lock();
        state.throttles.iter_mut().for_each(|throttle| throttle.refill(now));
        state.throttles.each_ref().map(Throttle::repayment_rate)
    }

    /// Returns the bits of the limits that have refused or slowed a client since the last call.
    pub fn take_hits(&self) -> u8 {
        std::mem::take(&mut self.state.lock().hits)
    }

    pub fn record_hit(&self, limit: Limit) {
        self.lock_for_change().hits |= limit.bit();
    }

    pub(super) fn set_record(&self, limits: TenantLimits, created_at: u64) {
        let mut state = self.state.lock();
        if state.created_at != created_at {
            let State { connections, transient, .. } = *state;
            *state = State { connections, transient, created_at, ..State::default() };
            self.messages_out.store(0, Relaxed);
            self.bytes_out.store(0, Relaxed);
            self.has_changed.store(true, Release);
        }
        state.limits = limits;
        state.update_rates();
    }

    /// Decides about a login. It counts at once, so that no other login takes the place that its takeover frees.
    pub(crate) fn admit(&self, is_memory_short: bool) -> Admission {
        let mut state = self.lock_for_change();
        let admission = Admission { condition: self.condition(&mut state, is_memory_short), is_transient: true };
        state.hold(&admission);
        admission
    }

    pub(crate) fn login_condition(&self, is_memory_short: bool) -> LoginCondition {
        self.condition(&mut self.state.lock(), is_memory_short)
    }

    fn condition(&self, state: &mut State, is_memory_short: bool) -> LoginCondition {
        let is_reached = |limit: Option<u64>, count: u64| limit.is_some_and(|limit| count >= limit);
        let sessions = state.transient + state.counted.persistent + state.allowance.peer_sessions;
        let is_stopped = state.sessions_reserve.is_used_up(sessions, self.refuses_growth(is_memory_short));
        if is_reached(state.limits.max_connections, state.connections + state.allowance.peer_connections) {
            LoginCondition::IsConnected
        } else if is_reached(state.limits.max_sessions, sessions) || is_stopped {
            LoginCondition::HasSession
        } else {
            LoginCondition::None
        }
    }

    /// Counts that an admitted connection has got its session.
    pub(crate) fn confirm(&self, admission: &mut Admission, expiry_secs: u32, change: SessionChange) {
        let mut state = self.lock_for_change();
        if expiry_secs > 0 && change == SessionChange::Created {
            state.counted.persistent += 1;
            state.created_in_census.persistent += 1;
        }
        state.release(admission);
        *admission = Admission { condition: LoginCondition::None, is_transient: expiry_secs == 0 };
        state.hold(admission);
    }

    /// Ends the counts of a connection, and returns the tokens of its waiting message.
    pub(crate) fn release(&self, admission: &Admission, unused: Option<Reservation>) {
        let mut state = self.lock_for_change();
        state.release(admission);
        if let Some(unused) = unused {
            (0..2).for_each(|n| state.throttles[n].refund(unused.places[n], unused.cost[n]));
        }
    }

    pub(crate) fn begin_census(&self) {
        self.state.lock().created_in_census = SessionCount::default();
    }

    /// A census may have missed the sessions that were created meanwhile, so they are added until the next one.
    pub(crate) fn end_census(&self, found: SessionCount) {
        let mut state = self.state.lock();
        let SessionCount { persistent, subscriptions, .. } = state.created_in_census;
        let counted = SessionCount {
            persistent: found.persistent + persistent,
            subscriptions: found.subscriptions + subscriptions,
            ..found
        };
        if std::mem::replace(&mut state.counted, counted) != counted {
            self.has_changed.store(true, Release);
        }
    }

    /// Counts a message if it is its turn, and returns the tokens that are left for a burst.
    ///
    /// # Errors
    /// The milliseconds to wait. `waiting` then has the place of the message, for the next call.
    pub(crate) fn pass(&self, bytes: u64, waiting: &mut Option<Reservation>, now: Now) -> Result<Cost, u64> {
        let mut state = self.lock_for_change();
        state.throttles.iter_mut().for_each(|throttle| throttle.refill(now));
        let reservation = waiting.take().unwrap_or_else(|| state.reserve([1, bytes]));
        let waits = [0, 1].map(|n| state.throttles[n].wait_ms(reservation.places[n]));
        if waits == [0, 0] {
            state.count_received(reservation.cost);
            return Ok(state.throttles.each_ref().map(Throttle::available));
        }
        let longer = usize::from(waits[1] > waits[0]);
        state.hits |= Limit::RATES[longer].bit();
        *waiting = Some(reservation);
        Err(waits[longer])
    }

    /// Returns a rate that has no token left for messages of this cost.
    pub(crate) fn exhausted_rate(&self, cost: Cost, now: Now) -> Option<Limit> {
        let mut state = self.state.lock();
        state.throttles.iter_mut().for_each(|throttle| throttle.refill(now));
        let must_wait = |(throttle, tokens): (&Throttle, u64)| throttle.wait_ms(throttle.next_place(tokens)) > 0;
        state.throttles.iter().zip(cost).position(must_wait).map(|n| Limit::RATES[n])
    }

    /// Counts messages that have passed without a reservation. Later ones wait for their tokens.
    pub(crate) fn charge(&self, cost: Cost) {
        let mut state = self.lock_for_change();
        state.reserve(cost);
        state.count_received(cost);
    }

    pub(crate) fn count_sent(&self, [messages, bytes]: Cost) {
        self.messages_out.fetch_add(messages, Relaxed);
        self.bytes_out.fetch_add(bytes, Relaxed);
        self.has_changed.store(true, Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_counts_from_its_admission_even_if_a_census_misses_it() {
        let meter = TenantMeter::default();
        meter.set_record(TenantLimits { max_sessions: Some(2), ..TenantLimits::default() }, 1);
        meter.set_allowance(Allowance { peer_sessions: 1, ..Allowance::default() });
        let condition = || {
            let admission = meter.admit(false);
            meter.release(&admission, None);
            admission.condition
        };
        let mut first = meter.admit(false);
        assert_eq!((first.condition, condition()), (LoginCondition::None, LoginCondition::HasSession));
        meter.begin_census();
        meter.confirm(&mut first, 60, SessionChange::Created);
        meter.release(&first, None);
        meter.end_census(SessionCount::default());
        assert_eq!(condition(), LoginCondition::HasSession);
        meter.begin_census();
        meter.end_census(SessionCount::default());
        assert_eq!((condition(), meter.usage()), (LoginCondition::None, NodeUsage::default()));
    }

    #[test]
    fn each_use_marks_the_meter_and_an_equal_census_does_not() {
        let (meter, found) =
            (TenantMeter::default(), SessionCount { persistent: 1, subscriptions: 2, ..Default::default() });
        let uses: [&dyn Fn(); 7] = [
            &|| meter.set_record(TenantLimits::default(), 1),
            &|| _ = meter.admit(false),
            &|| _ = meter.pass(1, &mut None, Now(0)),
            &|| meter.charge([1, 1]),
            &|| meter.count_sent([1, 1]),
            &|| meter.record_hit(Limit::Sessions),
            &|| meter.end_census(found),
        ];
        for change in uses {
            change();
            assert_eq!([meter.take_change(), meter.take_change()], [true, false]);
        }
        meter.set_record(TenantLimits::default(), 1);
        meter.begin_census();
        meter.end_census(found);
        assert!(!meter.take_change());
    }
}
