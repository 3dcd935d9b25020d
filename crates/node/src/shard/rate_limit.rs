//! Rate limits for clients, as token buckets. A client that sends too fast is not read until its bucket has tokens again. A
//! client that has used up its quota of messages gets a reason code for each further one.

use std::sync::Arc;

use config::Rate;
use mqtt::Now;
use parking_lot::Mutex;

/// A token bucket. It refills evenly and holds at most the tokens of one period.
#[derive(Clone, Debug)]
pub struct TokenBucket {
    /// Tokens that are added per millisecond.
    per_ms: f64,
    max: f64,
    left: f64,
    at: Now,
}

impl TokenBucket {
    /// Returns a full bucket.
    pub fn new(rate: Rate) -> TokenBucket {
        let max = rate.amount.max(1) as f64;
        let ms = (rate.per.as_millis() as f64).max(1.0);
        TokenBucket { per_ms: max / ms, max, left: max, at: Now(0) }
    }

    fn rate(&self) -> (f64, f64) {
        (self.max, self.per_ms)
    }

    fn refill(&mut self, now: Now) {
        self.left = (self.left + now.since(self.at) as f64 * self.per_ms).min(self.max);
        self.at = now;
    }

    /// Takes `count` tokens, even if there are fewer. If the bucket is then in debt, returns the time at which the debt
    /// ends.
    pub fn take(&mut self, count: u64, now: Now) -> Option<Now> {
        self.refill(now);
        self.left -= count as f64;
        (self.left < 0.0).then(|| now.plus((-self.left / self.per_ms).ceil() as u64))
    }

    /// Takes one token if there is one.
    pub fn take_one(&mut self, now: Now) -> bool {
        self.refill(now);
        let has_one = self.left >= 1.0;
        if has_one {
            self.left -= 1.0;
        }
        has_one
    }
}

/// Rate limits of a listener.
#[derive(Clone, Debug, Default)]
pub struct RateLimits {
    /// Rate limit for the PUBLISH packets of one connection.
    pub messages: Option<Rate>,
    /// Rate limits for the bytes of one connection: one from the zone and one from the listener.
    pub bytes: [Option<Rate>; 2],
    /// Quota of messages that one connection may publish.
    pub routing: Option<Rate>,
    /// Quota of messages that all connections of the zone together may publish.
    pub routing_all: Option<Arc<Mutex<TokenBucket>>>,
}

impl RateLimits {
    /// Returns true if the limiter of a connection has the rates of these limits.
    pub fn matches_limiter(&self, limiter: Option<&RateLimiter>) -> bool {
        let rate = |rate: Rate| TokenBucket::new(rate).rate();
        let bytes = limiter.iter().flat_map(|limiter| &limiter.bytes).map(TokenBucket::rate);
        self.messages.map(rate) == limiter.and_then(|it| it.messages.as_ref()).map(TokenBucket::rate)
            && self.bytes.into_iter().flatten().map(rate).eq(bytes)
    }
}

/// Applies the rate limits to the input of one connection.
#[derive(Debug)]
pub struct RateLimiter {
    messages: Option<TokenBucket>,
    bytes: Vec<TokenBucket>,
}

impl RateLimiter {
    /// Returns `None` if the input has no limits.
    pub fn new(limits: &RateLimits) -> Option<Box<RateLimiter>> {
        let bytes: Vec<TokenBucket> = limits.bytes.iter().flatten().map(|r| TokenBucket::new(*r)).collect();
        if limits.messages.is_none() && bytes.is_empty() {
            return None;
        }
        let messages = limits.messages.map(TokenBucket::new);
        Some(Box::new(RateLimiter { messages, bytes }))
    }

    /// Counts a packet. If it exceeds a limit, returns the time until which nothing more must be read.
    pub fn count_packet(&mut self, is_message: bool, bytes: usize, now: Now) -> Option<Now> {
        let counted = self.messages.as_mut().filter(|_| is_message).and_then(|m| m.take(1, now));
        let measured = self.bytes.iter_mut().filter_map(|b| b.take(bytes as u64, now)).max();
        counted.max(measured)
    }
}

/// Applies the publish quotas to the messages of one connection.
#[derive(Debug)]
pub struct PublishQuota {
    own: Option<TokenBucket>,
    all: Option<Arc<Mutex<TokenBucket>>>,
}

impl PublishQuota {
    /// Returns `None` if there is no quota.
    pub fn new(limits: &RateLimits) -> Option<Box<PublishQuota>> {
        let quota = PublishQuota { own: limits.routing.map(TokenBucket::new), all: limits.routing_all.clone() };
        (quota.own.is_some() || quota.all.is_some()).then(|| Box::new(quota))
    }

    /// Takes one message from the quota. Returns false if it is used up.
    pub fn take(&mut self, now: Now) -> bool {
        self.own.as_mut().is_none_or(|own| own.take_one(now))
            && self.all.as_ref().is_none_or(|all| all.lock().take_one(now))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_bucket_refills_evenly_up_to_its_maximum() {
        let mut bucket = TokenBucket::new(Rate { amount: 10, per: Duration::from_secs(1) });
        let start = Now(5000);
        for _ in 0..10 {
            assert_eq!(bucket.take(1, start), None);
        }
        assert_eq!(bucket.take(1, start), Some(start.plus(100)));
        assert_eq!(bucket.take(4, start), Some(start.plus(500)));
        assert!(!bucket.take_one(start.plus(599)) && bucket.take_one(start.plus(601)));
        assert_eq!(bucket.take(10, start.plus(60_000)), None, "no more than one measure is saved");
        assert!(bucket.take(1, start.plus(60_000)).is_some());
    }

    #[test]
    fn the_strictest_limit_determines_the_pause() {
        let rate = |amount, secs| Some(Rate { amount, per: Duration::from_secs(secs) });
        let limits = RateLimits { messages: rate(1, 1), bytes: [rate(100, 1), None], ..RateLimits::default() };
        let mut limiter = RateLimiter::new(&limits).unwrap();
        assert_eq!(limiter.count_packet(true, 10, Now(1000)), None);
        assert_eq!(limiter.count_packet(true, 10, Now(1000)), Some(Now(2000)));
        assert_eq!(limiter.count_packet(false, 280, Now(1000)), Some(Now(3000)));
        assert!(
            RateLimiter::new(&RateLimits::default()).is_none() && PublishQuota::new(&RateLimits::default()).is_none()
        );
    }
}
