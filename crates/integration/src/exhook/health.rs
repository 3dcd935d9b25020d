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
    timeouts: usize,
    paused_until: Option<Instant>,
}

impl Health {
    pub fn note(&mut self, method: &'static str, failure: Option<&Failure>, now: Instant) {
        self.timeouts = if matches!(failure, Some(Failure::TimedOut)) { self.timeouts + 1 } else { 0 };
        self.paused_until = (self.timeouts >= STREAK).then(|| now + PAUSE);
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

    pub fn is_paused(&self, now: Instant) -> bool {
        self.paused_until.is_some_and(|until| now < until)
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
    fn a_server_that_hangs_gets_a_pause() {
        let (mut health, now) = (Health::default(), Instant::now());
        for _ in 0..STREAK {
            assert!(!health.is_paused(now));
            health.note("A", Some(&Failure::TimedOut), now);
        }
        assert!(health.is_paused(now) && !health.is_paused(now + PAUSE) && health.error().is_some());
    }
}
