//! The alarms and log messages of a queue. They are rate-limited by time, however many records fail.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mqtt::Now;
use node::{AlarmKind, AlarmName};
use serde_json::{Value, json};

use crate::fault_kind::FaultKind;

/// The alarm `buffer_high` is raised above this fill level, and cleared below the level in the next constant.
const HIGH_PERCENT: u64 = 80;
const LOW_PERCENT: u64 = 60;
/// The alarm `buffer_dropping` is cleared this long after the last dropped record.
const DROPPING_MS: u64 = 15_000;
/// The alarm `receiver_failing` is raised when all send attempts have failed for this long.
const FAILING_MS: u64 = 15_000;
/// The alarm `buffer_late` is raised when the oldest record has waited this long, and cleared below half of this time.
const LATE_MS: u64 = 60_000;
const LOG_EVERY_MS: u64 = 60_000;

/// Activates or updates an alarm with its details and message, or deactivates it.
pub(crate) type SetAlarm = Arc<dyn Fn(AlarmName, Option<(Value, String)>) + Send + Sync>;

/// The action that owns a queue, as shown in alarm texts. Alarm names still use the queue name, on which monitoring relies.
#[derive(Clone, Debug)]
pub struct AlarmSubject {
    /// The id of the rule.
    pub rule: String,
    /// A readable name of the action and its rule, made from the names that the user has given them.
    pub title: String,
}

/// A snapshot of the state of a queue, from which its alarms are computed.
#[derive(Clone, Default)]
pub(super) struct QueueSnapshot {
    pub bytes: u64,
    pub bytes_max: u64,
    pub queued: u64,
    /// The age of the oldest record. Up to `batch_time` of this age is an intended delay.
    pub oldest_ms: u64,
    pub batch_time: Duration,
    pub dead_letters: u64,
    pub refused_keys: u64,
    pub dropped: u64,
    pub drop_cause: &'static str,
    pub rejected: u64,
    pub retried: u64,
    pub failing_since: Option<Now>,
    pub last_error: String,
    pub disk_fault: Option<String>,
}

pub(super) struct Alarms {
    name: String,
    /// Returns the current subject of the alarms, which changes when the rule is updated.
    subject: Box<dyn Fn() -> Option<AlarmSubject> + Send + Sync>,
    set_alarm: SetAlarm,
    active: BTreeSet<AlarmKind>,
    /// The count of dropped records at the last update. `dropped_earlier` is the count before the alarm was raised.
    dropped: u64,
    dropped_earlier: u64,
    dropping_until: Now,
    /// The numbers of rejected and of retried records that have already been logged.
    logged: (u64, u64),
    next_log: Now,
}

impl Alarms {
    pub fn new(name: &str, set_alarm: SetAlarm) -> Alarms {
        Alarms {
            name: name.to_owned(),
            subject: Box::new(|| None),
            set_alarm,
            active: BTreeSet::new(),
            dropped: 0,
            dropped_earlier: 0,
            dropping_until: Now(0),
            logged: (0, 0),
            next_log: Now(0),
        }
    }

    pub fn with_subject(self, subject: impl Fn() -> Option<AlarmSubject> + Send + Sync + 'static) -> Alarms {
        Alarms { subject: Box::new(subject), ..self }
    }

    fn title(&self) -> String {
        (self.subject)().map_or_else(|| self.name.clone(), |subject| subject.title)
    }

    pub fn update(&mut self, sample: &QueueSnapshot, now: Now) {
        let QueueSnapshot { bytes, bytes_max, drop_cause, last_error, .. } = sample;
        let (name, title) = (self.name.clone(), self.title());

        let percent = bytes * 100 / bytes_max.max(&1);
        let threshold = if self.active.contains(&AlarmKind::BufferHigh) { LOW_PERCENT } else { HIGH_PERCENT };
        let high = || {
            (
                json!({ "buffer": name, "used": bytes, "limit": bytes_max }),
                format!("The buffer of {title} is {percent} % full"),
            )
        };
        self.set_or_clear_alarm(AlarmKind::BufferHigh, (percent >= threshold).then(high));

        if now >= self.dropping_until {
            self.dropped_earlier = self.dropped;
        }
        if sample.dropped > self.dropped {
            (self.dropped, self.dropping_until) = (sample.dropped, now.plus(DROPPING_MS));
        }
        let count = self.dropped - self.dropped_earlier;
        let dropping = || {
            (
                json!({ "buffer": name, "dropped": count, "reason": drop_cause }),
                format!("{title} has dropped {count} records: {drop_cause}"),
            )
        };
        self.set_or_clear_alarm(AlarmKind::BufferDropping, (count > 0).then(dropping));

        let failing = |_| {
            (
                json!({ "buffer": name, "error": last_error, "fault": FaultKind::from_error_text(last_error) }),
                format!("The receiver of {title} takes no records: {last_error}"),
            )
        };
        self.set_or_clear_alarm(
            AlarmKind::ReceiverFailing,
            sample.failing_since.filter(|since| now.since(*since) >= FAILING_MS).map(failing),
        );

        let fault = |error| {
            (json!({ "buffer": name, "error": error }), format!("The buffer of {title} cannot use its disk: {error}"))
        };
        self.set_or_clear_alarm(AlarmKind::BufferDiskFailed, sample.disk_fault.as_ref().map(fault));
        self.update_backlog_alarms(sample);
        self.log_failures(sample, now);
    }

    fn update_backlog_alarms(&mut self, sample: &QueueSnapshot) {
        let QueueSnapshot { queued, oldest_ms, batch_time, dead_letters, last_error, .. } = sample;
        let (name, title) = (self.name.clone(), self.title());

        let threshold = if self.active.contains(&AlarmKind::BufferLate) { LATE_MS / 2 } else { LATE_MS };
        let late = || {
            (
                json!({ "buffer": name, "queued": queued, "oldest_ms": oldest_ms, "error": last_error }),
                format!("{title} has {queued} waiting records, the oldest for {} s", oldest_ms / 1_000),
            )
        };
        self.set_or_clear_alarm(
            AlarmKind::BufferLate,
            (*oldest_ms >= threshold + batch_time.as_millis() as u64).then(late),
        );

        let refused =
            || (json!({ "buffer": name, "count": dead_letters }), format!("{title} has {dead_letters} dead letters"));
        self.set_or_clear_alarm(AlarmKind::DeadLetters, (*dead_letters > 0).then(refused));

        let keys = sample.refused_keys;
        let full = || {
            (
                json!({ "buffer": name, "refused_keys": keys }),
                format!("The dead letters of {title} are at their limit, so the messages of {keys} keys are refused"),
            )
        };
        self.set_or_clear_alarm(AlarmKind::DeadLettersFull, (keys > 0).then(full));
    }

    fn log_failures(&mut self, sample: &QueueSnapshot, now: Now) {
        if sample.rejected < self.logged.0 || sample.retried < self.logged.1 {
            // The metrics were reset.
            self.logged = (0, 0);
        }
        let (rejected, retried) = (sample.rejected - self.logged.0, sample.retried - self.logged.1);
        if rejected + retried > 0 && now >= self.next_log {
            tracing::warn!(
                buffer = self.name,
                rejected,
                retried,
                error = sample.last_error,
                "A receiver has not taken records"
            );
            (self.logged, self.next_log) = ((sample.rejected, sample.retried), now.plus(LOG_EVERY_MS));
        }
    }

    fn set_or_clear_alarm(&mut self, kind: AlarmKind, mut facts: Option<(Value, String)>) {
        if let Some((details, _)) = &mut facts
            && let Some(subject) = (self.subject)()
        {
            details["rule"] = subject.rule.into();
        }
        if self.active.remove(&kind) || facts.is_some() {
            self.active.extend(facts.is_some().then_some(kind));
            (self.set_alarm)(kind.of(&self.name), facts);
        }
    }

    pub fn is_any_active(&self) -> bool {
        !self.active.is_empty()
    }

    pub fn clear_all(&mut self) {
        self.active.clone().into_iter().for_each(|kind| self.set_or_clear_alarm(kind, None));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_beyond_the_batch_time_and_dead_letters_are_alarms() {
        let (mut alarms, batch_time) = (Alarms::new("q", Arc::new(|_, _| ())), Duration::from_secs(100));
        for (oldest_ms, dead_letters, expected) in [
            (159_000, 0, &[][..]),
            (160_000, 1, &["buffer_late", "dead_letters"]),
            (130_000, 0, &["buffer_late"]),
            (129_000, 0, &[]),
        ] {
            alarms.update(&QueueSnapshot { oldest_ms, batch_time, dead_letters, ..QueueSnapshot::default() }, Now(0));
            assert_eq!(Vec::from_iter(alarms.active.iter().map(|kind| kind.name())), expected, "{oldest_ms} ms");
        }
    }

    #[test]
    fn alarms_begin_and_end_with_their_conditions_and_do_not_flutter() {
        let mut alarms = Alarms::new("q", Arc::new(|_, _| ()));
        for (second, bytes, dropped, failing_since, expected) in [
            (1, 79, 0, Some(Now(0)), &[][..]),
            (2, 80, 0, Some(Now(0)), &["buffer_high"]),
            (15, 99, 4, Some(Now(0)), &["buffer_dropping", "buffer_high", "receiver_failing"]),
            (29, 70, 4, None, &["buffer_dropping", "buffer_high"]),
            (30, 59, 4, None, &[]),
        ] {
            alarms.update(
                &QueueSnapshot { bytes, bytes_max: 100, dropped, failing_since, ..QueueSnapshot::default() },
                Now(second * 1_000),
            );
            assert_eq!(Vec::from_iter(alarms.active.iter().map(|kind| kind.name())), expected, "second {second}");
        }
    }
}
