//! Tracks the failures of a hook server, for its alarm and for a circuit breaker that keeps clients from waiting for it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use net::grpc::CallError;

use super::hooks::Hook;

/// Number of consecutive failed calls after which the hook server itself counts as failing.
const STREAK: usize = 5;
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Health {
    /// The reason why the hooks could not be loaded.
    pub load_error: Option<String>,
    /// The error of the last call, if that call got no answer.
    unanswered: Option<String>,
    /// The number of consecutive failures and the last error, for each gRPC method. They are separate, so that successful
    /// calls of other methods do not hide a method that always fails.
    streaks: BTreeMap<&'static str, (usize, String)>,
    /// The number of consecutive timeouts and the time of the last timeout, for each gRPC method. They are separate, so that
    /// slow notifications do not open the circuit breaker for authentication calls.
    timeouts: BTreeMap<&'static str, (usize, Instant)>,
}

impl Health {
    pub fn record_call(&mut self, method: &'static str, failure: Option<&CallError>, now: Instant) {
        let earlier = self.timeouts.remove(method).map_or(0, |(count, _)| count);
        if let Some(CallError::TimedOut) = failure {
            self.timeouts.insert(method, (earlier + 1, now));
        }
        self.unanswered = failure.filter(|it| !matches!(it, CallError::Refused(..))).map(CallError::to_string);
        match failure {
            None => drop(self.streaks.remove(method)),
            Some(refusal @ CallError::Refused(..)) => {
                let streak = self.streaks.entry(method).or_default();
                *streak = (streak.0 + 1, format!("{method} fails with {refusal}"));
            }
            Some(_) => {}
        }
    }

    /// Calls about logins and the ACL get no pause: the timeouts of one client would decide about the others.
    pub fn is_circuit_open(&self, method: &str, now: Instant) -> bool {
        ![Hook::Authenticate, Hook::CheckAcl].iter().any(|hook| hook.method() == method)
            && self.timeouts.get(method).is_some_and(|(count, last)| *count >= STREAK && now < *last + PAUSE)
    }

    /// The error to show in the alarm of the server, if any.
    pub fn error(&self) -> Option<String> {
        let streak = self.streaks.values().find(|(count, _)| *count >= STREAK).map(|(_, why)| why);
        self.load_error.as_ref().or(self.unanswered.as_ref()).or(streak).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_method_that_always_fails_is_an_error_although_others_succeed() {
        let (mut health, now) = (Health::default(), Instant::now());
        for _ in 0..STREAK {
            assert_eq!(health.error(), None);
            health.record_call("A", Some(&CallError::Refused(2, "password=x".into())), now);
            health.record_call("B", None, now);
        }
        assert_eq!(health.error().as_deref(), Some("A fails with gRPC status 2"));
        health.record_call("A", None, now);
        assert_eq!(health.error(), None);
    }

    #[test]
    fn a_method_that_hangs_gets_a_pause() {
        let (mut health, now) = (Health::default(), Instant::now());
        for _ in 0..STREAK {
            assert!(!health.is_circuit_open("A", now));
            health.record_call("A", Some(&CallError::TimedOut), now);
        }
        assert!(
            health.is_circuit_open("A", now) && !health.is_circuit_open("A", now + PAUSE) && health.error().is_some()
        );
        assert!(!health.is_circuit_open("B", now));
        for method in [Hook::Authenticate.method(), Hook::CheckAcl.method()] {
            (0..STREAK).for_each(|_| health.record_call(method, Some(&CallError::TimedOut), now));
            assert!(!health.is_circuit_open(method, now));
        }
    }
}
