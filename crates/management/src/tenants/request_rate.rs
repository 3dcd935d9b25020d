//! The rate limit for the accounts of each tenant, on all ports of this node (decisions/tenants.md#requests-act-in-a-namespace).
//!
//! A request above the rate waits, so a program that sends one at a time is slowed but never refused. A request that keeps the
//! HTTP thread busy, such as a long list, also pays for that time.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The time that pays for one request: 100 a second.
const COST: Duration = Duration::from_millis(10);
/// The unpaid time up to which no request waits: 1,000 requests.
const BURST: Duration = Duration::from_secs(10);
/// The longest wait. So at most 50 requests of a tenant wait.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// A step of a request costs this multiple of its time, so a tenant gets at most a quarter of the thread.
const BUSY_FACTOR: u32 = 4;

pub const TOO_MANY: &str = "Too many requests from the accounts of this tenant.";

/// For each tenant, the time at which its requests are paid.
#[derive(Default)]
pub struct TenantRates(Mutex<HashMap<String, Instant>>);

impl TenantRates {
    /// Runs a request by an account of `tenant` in its turn. Returns `None` if too many wait. The platform has no limit.
    pub async fn run<T>(&self, tenant: Option<&str>, request: impl Future<Output = T>) -> Option<T> {
        let mut request = pin!(request);
        let Some(tenant) = tenant else { return Some(request.await) };
        pause(self.reserve(tenant, Instant::now())?).await;
        let mut wait = Duration::ZERO;
        let answer = poll_fn(|context| {
            let began = Instant::now();
            let step = request.as_mut().poll(context);
            wait = self.charge(tenant, began.elapsed(), Instant::now()).unwrap_or(wait);
            step
        })
        .await;
        // The answer waits, and not the next request, which would be refused.
        pause(wait).await;
        Some(answer)
    }

    /// Returns the wait for a step that has taken longer than a request pays for.
    fn charge(&self, tenant: &str, busy: Duration, now: Instant) -> Option<Duration> {
        let (cost, mut all) = ((busy * BUSY_FACTOR).checked_sub(COST)?, self.0.lock());
        let paid_at = all.entry(tenant.to_owned()).or_insert(now);
        *paid_at = now.max(*paid_at) + cost;
        Some(paid_at.saturating_duration_since(now + BURST))
    }

    /// Returns the wait of a request. A refused one costs nothing.
    fn reserve(&self, tenant: &str, now: Instant) -> Option<Duration> {
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|_, paid_at| *paid_at > now);
        }
        let paid_at = all.get(tenant).map_or(now, |known| now.max(*known)) + COST;
        let wait = Some(paid_at.saturating_duration_since(now + BURST)).filter(|wait| *wait <= WAIT_MAX)?;
        all.insert(tenant.to_owned(), paid_at);
        Some(wait)
    }
}

async fn pause(wait: Duration) {
    if !wait.is_zero() {
        tokio::time::sleep(wait).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_passes_then_requests_wait_and_then_they_are_refused() {
        let (rates, mut now) = (TenantRates::default(), Instant::now());
        let waits = Vec::from_iter((0..5_000).filter_map(|_| rates.reserve("acme", now)));
        assert_eq!((waits.len(), waits[999], waits[1_000]), (1_050, Duration::ZERO, COST));
        assert_eq!(rates.reserve("bolt", now), Some(Duration::ZERO));
        now += WAIT_MAX;
        for _ in 0..5_000 {
            assert_eq!(rates.reserve("acme", now), Some(COST), "one request at a time is never refused");
            now += COST;
        }
    }

    #[test]
    fn costly_requests_get_a_quarter_of_the_time_and_are_not_refused() {
        let (rates, start, busy) = (TenantRates::default(), Instant::now(), Duration::from_millis(300));
        assert_eq!(rates.charge("acme", Duration::from_millis(2), start), None);
        let mut now = start;
        for _ in 0..1_000 {
            now += rates.reserve("acme", now).expect("one request at a time is never refused") + busy;
            now += rates.charge("acme", busy, now).unwrap();
        }
        assert_eq!((now - start + BURST).as_secs(), 1_200);
        assert_eq!(rates.reserve("bolt", now), Some(Duration::ZERO));
    }

    #[test]
    fn quiet_tenants_are_forgotten() {
        let (rates, start) = (TenantRates::default(), Instant::now());
        assert!((0..1_000).all(|n: u32| rates.reserve(&n.to_string(), start + COST * n).is_some()));
        assert!(rates.0.lock().len() < 10);
    }
}
