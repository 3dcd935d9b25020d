//! No session ends early, and none outlives a clean start. The expiry interval cannot begin before the last request that the cluster has
//! confirmed to the client.

use crate::allowed::{self, Quote, first_of};
use crate::run::Run;
use crate::run::device::Role;
use crate::run::periods::Periods;
use crate::violation::{Check, Verdict, require, violated};

/// To be called for a CONNACK, before the device's session is updated.
pub fn has_right_session(run: &Run<'_>, n: usize, is_present: bool) -> Verdict {
    let (device, now, connection) = (&run.devices[n], run.world.now, run.connection_of(n));
    require(!is_present || !connection.is_clean, Check::Expiry, || {
        format!("c{n} got a session despite a clean start")
    })?;
    let Some(alive_at) = device.session.alive_at.filter(|_| !is_present) else { return Ok(()) };
    let ends_at = alive_at + u64::from(device.client.expiry_secs) * 1_000;
    if now >= ends_at {
        return Ok(());
    }
    let in_fork = |allowance| run.history.forks.explain(connection.sent_at, now, &run.troubles, allowance);
    let explanation = match device.role {
        _ if device.stray_clean_start.since(alive_at) => Some(allowed::LAST_CONNECTION),
        _ if !run.plan.is_quorum() => explain_end_in_memory(run, n, alive_at),
        Role::Subscriber(_) => None,
        Role::Brief if run.is_divided() => None,
        Role::Brief => in_fork(allowed::SPLIT_EXPIRY),
        _ => in_fork(allowed::SPLIT_SESSIONS),
    };
    violated(Check::Expiry, explanation, format!("the session of c{n} has ended, but was alive at {alive_at}"))
}

/// The reason why a session in memory may have ended since that time.
pub fn explain_end_in_memory(run: &Run<'_>, n: usize, since: u64) -> Option<Quote> {
    let (device, troubles) = (&run.devices[n], &run.troubles);
    let on_host = troubles.hosts.iter().zip(&device.visits).enumerate().find_map(|(host, (own, visits))| {
        let is_leave = |at: u64| {
            own.wiped.during(at, at)
                && own.departing.during(at.saturating_sub(100), at)
                && own.leaving.affects(own.departing.began_at(at, 100), at)
        };
        let is_hit = |loss: &Periods| {
            loss.ends()
                .any(|at| at >= since && !is_leave(at) && visits.during(loss.began_at(at, 0).saturating_sub(100), at))
        };
        let is_alone = |time: u64| {
            let mut others = troubles.hosts.iter().enumerate().filter(|(other, _)| *other != host);
            troubles.delay.is_recent(time) || others.any(|(_, it)| it.down.is_recent(time) && !run.plan.is_routine)
        };
        first_of([
            (is_hit(&own.lost), allowed::SESSION_ENDS),
            // The others give up the sessions of a removed node before that node hears of its removal.
            (own.is_removed && visits.is_recent(run.world.now), allowed::SESSION_ENDS),
            (own.departing.ends().any(|at| at >= since && visits.is_recent(at) && is_alone(at)), allowed::NO_TAKER),
        ])
    });
    on_host.or(device.second_session.since(since).then_some(allowed::SECOND_SESSION))
}
