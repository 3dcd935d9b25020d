//! Decides whether a record that fails on its own is a bad record, or whether the receiver is at fault (ADR 0066, 0074, 0117).
//!
//! A failure is *confirmed* if, since the previous failure, the receiver has passed a health probe or accepted another
//! record. For the error of a web server only the records of other keys count.

use std::collections::BTreeMap;

use mqtt::Now;

use crate::health::{DeliveryCounters, ReceiverHealth};
use crate::record::order_key;
use crate::stall::{FailureStreak, MANY_KEYS};

/// Time after which a record that keeps failing counts as bad (a poison message). No attempt is made that would end later.
pub(crate) const PATIENCE_MS: u64 = 20_000;
/// An attempt that takes at least this long to fail has probably timed out.
pub(crate) const SLOW_MS: u64 = 1_000;
const CONFIRMED_MIN: u32 = 2;
/// The time of slow attempts counts towards the patience only once a record has had this many. Otherwise a single stall of
/// the receiver could use up the patience of a record that has failed by chance before.
const SLOW_FAILURES_MIN: u32 = 3;
/// Time for which an ordering key (such as a client id) stays suspect after its last bad record.
const KNOWN_MS: u64 = 60_000;
const KNOWN_KEYS_MAX: usize = 4_096;
/// Number of confirmed failures that make a record bad if its key had bad records recently. The next constant is the
/// interval between its retries.
const QUICK_CONFIRMED: u32 = 3;
const QUICK_MS: u64 = 25;
/// Once a key has had this many bad records, one failure marks its next record as bad, provided that the receiver has worked
/// within `MOMENT_MS`.
const HABIT_FROM: u32 = 3;
const MOMENT_MS: u64 = 2_000;
/// Minimum interval between two health probes, unless the early retry of a suspect key's record waits for a probe.
const PROBE_INTERVAL_MS: u64 = 250;

/// Detects bad records, and remembers the keys that have had bad records recently.
#[derive(Default)]
pub(crate) struct BadRecordDetector {
    keys: BTreeMap<u64, SuspectKey>,
    sweep_at: Now,
}

#[derive(Default)]
struct SuspectKey {
    until: Now,
    /// Number of this key's records that kept failing (`bad`), and that made the receiver reject a whole batch (`rejected`).
    bad: u32,
    rejected: u32,
    /// Number of bad records since the key's last delivery.
    bad_in_a_row: u32,
    /// The hash of the last error text, and the receiver's delivery counters at that time.
    cause: u64,
    history: DeliveryCounters,
    /// True if the receiver has written another record between two failures of this key. See [`RecordEvidence`].
    is_proven: bool,
}

/// The evidence that one failing record is bad.
pub(crate) struct RecordEvidence {
    pub number: u64,
    /// The start of the record's first failed attempt, and the receiver's delivery counters at the end of that attempt.
    since: Now,
    history: DeliveryCounters,
    /// The time at which the record's last attempt has failed.
    failed_at: Now,
    failures: u32,
    confirmed: u32,
    /// Number of slow attempts among the failures, and their total duration.
    slow_failures: u32,
    slow_ms: u64,
    /// The first failure before which the receiver had taken a record for each failing key.
    singled_out_at: Option<Now>,
    /// True if the receiver has written another record between two failures of this key, so they do not indicate an outage.
    is_proven: bool,
}

impl RecordEvidence {
    fn new(
        &FailedAttempt { number, sent, now, .. }: &FailedAttempt<'_>,
        history: DeliveryCounters,
    ) -> Box<RecordEvidence> {
        let (failures, confirmed, slow_failures, slow_ms, singled_out_at, is_proven) = Default::default();
        Box::new(RecordEvidence {
            number,
            since: sent,
            history,
            failed_at: now,
            failures,
            confirmed,
            slow_failures,
            slow_ms,
            singled_out_at,
            is_proven,
        })
    }

    fn add_failure(&mut self, &FailedAttempt { sent, now, .. }: &FailedAttempt<'_>, sign: HealthEvidence) {
        self.failed_at = now;
        self.failures = self.failures.saturating_add(1);
        self.confirmed = self.confirmed.saturating_add(u32::from(sign > HealthEvidence::None));
        self.is_proven |= sign == HealthEvidence::Writes;
        if now.since(sent) >= SLOW_MS {
            self.slow_failures = self.slow_failures.saturating_add(1);
            self.slow_ms += now.since(sent);
        }
    }

    /// The time for which the record will have failed after one more attempt like this one. See [`SLOW_FAILURES_MIN`].
    fn age_ms(&self, &FailedAttempt { sent, now, .. }: &FailedAttempt<'_>) -> u64 {
        match self.slow_failures {
            1..SLOW_FAILURES_MIN => now.since(self.since).saturating_sub(self.slow_ms),
            _ => now.since(self.since) + now.since(sent),
        }
    }

    /// True if the record has failed for the whole patience while the receiver took other records. A server that recovers
    /// takes some records that had failed, which discards this evidence.
    fn has_failed_beside_others(&mut self, failure: &FailedAttempt<'_>, health: &ReceiverHealth) -> bool {
        health.delivered_since(self.history) >= failure.failing_keys.min(MANY_KEYS) as u64
            && failure.now.since(*self.singled_out_at.get_or_insert(failure.now)) >= failure.patience_ms
    }
}

/// The strength of the evidence that the receiver works.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum HealthEvidence {
    None,
    Answers,
    Writes,
}

/// The failed attempt of one record.
pub(crate) struct FailedAttempt<'a> {
    pub number: u64,
    pub key: u64,
    pub cause: &'a str,
    /// True if the outcome was [`crate::Outcome::Blocked`]: an error that usually concerns all records.
    pub is_blocked: bool,
    /// True if the outcome was [`crate::Outcome::ServerError`].
    pub is_server_error: bool,
    /// Number of keys that fail now, with this one.
    pub failing_keys: usize,
    pub created: Now,
    /// True if the record must not be given up, regardless of the evidence.
    pub is_spared: bool,
    /// Number of records of the same key that are queued behind this record.
    pub waiting: usize,
    /// True if the buffer or read window has free space, so the pipeline already sees the records of all keys.
    pub has_room: bool,
    pub sent: Now,
    pub now: Now,
    pub patience_ms: u64,
}

impl FailedAttempt<'_> {
    /// True if a few failing keys fill the buffer or read window, so that no other key can show whether the receiver works.
    fn hides_other_keys(&self, is_known: bool, health: &ReceiverHealth) -> bool {
        let is_stalled = health.stall.as_ref().is_some_and(|stall| self.now.since(stall.since) >= self.patience_ms);
        !self.has_room && self.failing_keys < MANY_KEYS && (is_known || is_stalled)
    }
}

pub(crate) enum BadRecordVerdict {
    Bad,
    /// Undecided: the record is retried after the usual back-off.
    Open,
    /// Undecided: before the retry, the later records of the same key are sent, to test whether the receiver works.
    Scan,
    /// The record's key has had bad records recently, so the record is retried early, at this time.
    RepeatAt(Now),
}

impl BadRecordDetector {
    /// Decides whether a failed record is bad, and requests the health probe that is needed to judge its next failure.
    pub fn judge_failure(
        &mut self,
        suspicion: &mut Option<Box<RecordEvidence>>,
        failure: &FailedAttempt<'_>,
        health: &mut ReceiverHealth,
    ) -> BadRecordVerdict {
        let &FailedAttempt { number, key, is_blocked, sent, now, patience_ms, .. } = failure;
        let (cause, doubt) = (order_key(failure.cause.as_bytes()), health.suspect_since());
        let (bad_before, bad_in_a_row, was_proven) = self
            .keys
            .get(&key)
            .filter(|it| now < it.until && doubt.is_none() && health.is_reliable_since(it.history))
            .filter(|it| !is_blocked || it.cause == cause)
            .map_or((0, 0, false), |it| (it.bad, it.bad_in_a_row, it.is_proven));
        let needs_others = failure.is_server_error && !failure.hides_other_keys(bad_before > 0, health);
        let needs_probe = !is_blocked || bad_before > 0;
        let sign_since = |time| {
            if health.has_delivered_since(time) || (needs_probe && health.probes.has_written_since(time)) {
                HealthEvidence::Writes
            } else if needs_probe && !needs_others && health.probes.has_passed_since(time) {
                HealthEvidence::Answers
            } else {
                HealthEvidence::None
            }
        };

        let earlier = suspicion.take().filter(|it| {
            it.number == number && health.is_reliable_since(it.history) && !health.has_failed_probe_since(it.failed_at)
        });
        let sign = earlier.as_ref().map_or(HealthEvidence::None, |it| sign_since(it.failed_at));
        let recent_sign = sign_since(Now(sent.0.saturating_sub(MOMENT_MS)));
        let has_answered = earlier.as_ref().is_some_and(|it| health.probes.has_passed_since(it.failed_at));
        let mut evidence = earlier.unwrap_or_else(|| RecordEvidence::new(failure, health.history));
        evidence.add_failure(failure, sign);
        evidence.is_proven |= was_proven;

        let stall = health.stall.get_or_insert_with(|| FailureStreak::new(now));
        (stall.is_slow, stall.has_room) = (now.since(sent) >= SLOW_MS, failure.has_room);
        if !evidence.is_proven {
            stall.add_failing_key(key, bad_before as usize + 1 + failure.waiting);
        }
        let sign_min = if stall.looks_like_outage() { HealthEvidence::Writes } else { HealthEvidence::Answers };
        // Do not try later records if a lock or a standby blocks the receiver: if the block ended meanwhile, a good record
        // would be judged bad.
        let may_scan = failure.waiting > 0 && !needs_others && !(is_blocked && stall.is_slow);
        let is_scan_due = may_scan && now >= stall.scan_at;

        // If the receiver itself may be faulty, wait as long as it had been suspect when this record first failed. The wait
        // then grows, so fewer and fewer records are rejected.
        let patience_ms = doubt.map_or(0, |doubt| evidence.since.since(doubt)).max(patience_ms);
        let age_ms = evidence.age_ms(failure);
        let (has_outlasted, has_bad_run) = match needs_others {
            true => (
                evidence.has_failed_beside_others(failure, health),
                bad_in_a_row >= HABIT_FROM && health.has_delivered_since(failure.created),
            ),
            false => (
                sign >= sign_min && age_ms >= patience_ms && evidence.confirmed >= CONFIRMED_MIN,
                bad_before >= HABIT_FROM,
            ),
        };
        // A probe follows each early retry, but the records of other keys come at their own pace.
        let retries = if needs_others { evidence.failures - 1 } else { evidence.confirmed };
        let is_confirmed = has_outlasted || (sign >= sign_min && bad_before > 0 && retries >= QUICK_CONFIRMED);
        let is_habit = has_bad_run && !health.breaker.is_down() && recent_sign >= sign_min;
        let is_bad = (is_confirmed || is_habit) && !failure.is_spared;
        let is_quick = !is_bad && bad_before > 0 && evidence.failures <= QUICK_CONFIRMED;

        if needs_probe || (may_scan && 2 * age_ms >= patience_ms) {
            health.probes.request(if is_quick { QUICK_MS / 2 } else { PROBE_INTERVAL_MS }, !needs_probe, now);
        }
        if !is_bad {
            *suspicion = Some(evidence);
            let scans = is_scan_due && age_ms >= patience_ms && has_answered && sign < HealthEvidence::Writes;
            return match is_quick {
                true => BadRecordVerdict::RepeatAt(now.plus(QUICK_MS)),
                false if scans => BadRecordVerdict::Scan,
                false => BadRecordVerdict::Open,
            };
        }
        health.record_bad_record(evidence.since, bad_before == 0);
        if let Some(known) = self.track_key(key, now) {
            (known.bad, known.cause, known.history) = (bad_before.saturating_add(1), cause, health.history);
            (known.bad_in_a_row, known.is_proven) = (bad_in_a_row.saturating_add(1), evidence.is_proven);
        }
        BadRecordVerdict::Bad
    }

    pub fn record_good_record(&mut self, key: u64) {
        if let Some(known) = self.keys.get_mut(&key) {
            known.bad_in_a_row = 0;
        }
    }

    /// Records proof of a bad record: the receiver has refused a record of this key, and has accepted a later record.
    pub fn record_proven_bad(&mut self, key: u64, cause: &str, health: &ReceiverHealth, now: Now) {
        if let Some(known) = self.track_key(key, now) {
            (known.bad, known.cause) = (known.bad.saturating_add(1), order_key(cause.as_bytes()));
            (known.history, known.is_proven) = (health.history, true);
        }
    }

    /// Records that the receiver has rejected a batch because of a record of this key.
    pub fn record_batch_rejection(&mut self, key: u64, now: Now) {
        if let Some(known) = self.track_key(key, now) {
            known.rejected = known.rejected.saturating_add(1);
        }
    }

    /// Returns the entry of a key, created if necessary, and renews its expiry. `None` if the table is full.
    fn track_key(&mut self, key: u64, now: Now) -> Option<&mut SuspectKey> {
        if self.keys.len() >= KNOWN_KEYS_MAX && !self.keys.contains_key(&key) {
            return None;
        }
        let known = self.keys.entry(key).or_default();
        known.until = now.plus(KNOWN_MS);
        Some(known)
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// True if the key has had bad records recently, so its records would probably make a shared batch fail.
    pub fn is_suspect_key(&self, key: u64) -> bool {
        self.keys.get(&key).is_some_and(|known| known.bad > 0 || known.rejected >= HABIT_FROM)
    }

    /// Removes the keys that have expired, at most once a second.
    pub fn remove_expired_keys(&mut self, now: Now) {
        if now >= self.sweep_at {
            self.sweep_at = now.plus(1_000);
            self.keys.retain(|_, known| now < known.until);
        }
    }
}
