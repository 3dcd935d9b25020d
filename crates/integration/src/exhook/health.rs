//! The failures of a server: they decide about its alarm, and about pauses in which no client waits for it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use net::grpc::Failure;

/// Failures in a row that are no longer put down to single requests.
const STREAK: usize = 5;
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Health {
    /// The reason why the hooks could not be loaded.
    pub load_error: Option<String>,
    /// The reason why the last call has had no answer.
    unanswered: Option<String>,
    /// Successes of other methods must not hide one that always fails. So each has its failures in a row, and the last cause.
    streaks: BTreeMap<&'static str, (usize, String)>,
    /// The time-outs in a row of each method, and the time of the last one. A slow notification must not pause logins.
    timeouts: BTreeMap<&'static str, (usize, Instant)>,
}

impl Health {
    pub fn note(&mut self, method: &'static str, failure: Option<&Failure>, now: Instant) {
        let earlier = self.timeouts.remove(method).map_or(0, |(count, _)| count);
        if let Some(Failure::TimedOut) = failure {
            self.timeouts.insert(method, (earlier + 1, now));
        }
        self.unanswered = failure.filter(|it| !matches!(it, Failure::Refused(..))).map(Failure::to_string);
        match failure {
            None => drop(self.streaks.remove(method)),
            Some(refusal @ Failure::Refused(..)) => {
                let streak = self.streaks.entry(method).or_default();
                *streak = (streak.0 + 1, format!("{method} fails with {refusal}"));
            }
            Some(_) => {}
        }
    }

    pub fn is_paused(&self, method: &str, now: Instant) -> bool {
        self.timeouts.get(method).is_some_and(|(count, last)| *count >= STREAK && now < *last + PAUSE)
    }

    /// The cause for the alarm.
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
            health.note("A", Some(&Failure::Refused(2, "password=x".into())), now);
            health.note("B", None, now);
        }
        assert_eq!(health.error().as_deref(), Some("A fails with gRPC status 2"));
        health.note("A", None, now);
        assert_eq!(health.error(), None);
    }

    #[test]
    fn a_method_that_hangs_gets_a_pause() {
        let (mut health, now) = (Health::default(), Instant::now());
        for _ in 0..STREAK {
            assert!(!health.is_paused("A", now));
            health.note("A", Some(&Failure::TimedOut), now);
        }
        assert!(
            health.is_paused("A", now) && !health.is_paused("A", now + PAUSE) && health.error().is_some()
        );
        assert!(!health.is_paused("B", now));
    }
}
