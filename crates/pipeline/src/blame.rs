//! Decides whether a record that fails on its own is a bad record, or whether the receiver is at fault (decisions/rules.md#bad-records).
//!
//! A record is bad only if it goes on failing after the receiver has taken another one. No pattern of failures replaces that proof.

use std::collections::BTreeMap;

use mqtt::Now;

use crate::health::{DeliveryCounters, ReceiverHealth};

/// Time for which a record has to fail before it is given up, or before a later record of its key is tried.
pub(crate) const PATIENCE_MS: u64 = 20_000;
/// An attempt that takes at least this long to fail has probably timed out.
pub(crate) const SLOW_MS: u64 = 1_000;
/// The time of slow attempts counts towards the patience only once a record has had this many. Otherwise a single stall of
/// the receiver could use up the patience of a record that has failed by chance before.
const SLOW_FAILURES_MIN: u32 = 3;
/// The receiver has to take one record for each failing key, or this many.
pub(crate) const MANY_KEYS: usize = 10;
/// Interval of the repeats that confirm a bad record, for each failing key, and at most. They are frequent, so that a receiver which
/// takes only some of its requests is unlikely to miss them all.
const REPEAT_MS: u64 = 100;
const REPEAT_MS_MAX: u64 = 1_000;
/// After this many failures that each followed a delivery, no further record has to be tried.
const PROOFS_ENOUGH: u32 = 6;
/// Time for which an ordering key (such as a client id) stays suspect after its last bad record.
const KNOWN_MS: u64 = 60_000;
const KNOWN_KEYS_MAX: usize = 4_096;
/// Number and interval of the early retries for a key that had bad records recently.
const QUICK_RETRIES: u32 = 3;
const QUICK_MS: u64 = 25;
/// Once a key has had this many bad records, its records get no patience, and a first failure lets the later ones be tried.
const HABIT_FROM: u32 = 3;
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
    /// The receiver's delivery counters at the last bad record.
    history: DeliveryCounters,
    /// The last record that has failed in a look-ahead scan, and its first failure. All waiting records before it have failed too.
    tried: Option<(u64, Moment)>,
    /// The records up to this number have waited behind a bad record. They get no patience, as they are late already.
    late_until: Option<u64>,
    /// The records up to this number have failed before the deliveries that proved a bad record. So one more failure is enough.
    condemned_until: Option<u64>,
}

/// A time, with the receiver's delivery counters at that time.
#[derive(Clone, Copy)]
struct Moment(Now, DeliveryCounters);

impl Moment {
    /// True if the receiver has taken a record that was sent after this moment.
    fn precedes_delivery(self, health: &ReceiverHealth) -> bool {
        health.has_delivered_since(self.0) && health.delivered_since(self.1) > 0
    }
}

/// The evidence that one failing record is bad.
pub(crate) struct RecordEvidence {
    pub number: u64,
    /// The start of the record's first failed attempt, and the end of its last one.
    first: Moment,
    last: Moment,
    failures: u32,
    /// Number of the failures that followed a delivery.
    proofs: u32,
    /// Number of slow attempts among the failures, and their total duration.
    slow_failures: u32,
    slow_ms: u64,
    /// The failure since which this record fails while others pass.
    singled_out_at: Option<Now>,
}

impl RecordEvidence {
    fn new(number: u64, first: Moment) -> Box<RecordEvidence> {
        let (failures, proofs, slow_failures, slow_ms, singled_out_at) = Default::default();
        Box::new(RecordEvidence {
            number,
            first,
            last: first,
            failures,
            proofs,
            slow_failures,
            slow_ms,
            singled_out_at,
        })
    }

    /// Adds a failure, and returns true if the receiver has taken a record since the previous one.
    fn add_failure(&mut self, failure: &FailedAttempt, health: &ReceiverHealth) -> bool {
        let &FailedAttempt { sent, now, failing_keys, .. } = failure;
        let has_proof = self.failures > 0 && self.last.precedes_delivery(health);
        let is_only_record = failing_keys == 1 && failure.waiting == 0;
        // The test write of a probe repeats an old record. It may pass while all new ones fail, so it stands in only for
        // records that do not exist.
        let has_witness = is_only_record
            && !failure.is_blocked
            && now.since(self.first.0) >= failure.confirmation_ms()
            && health.probes.has_written_since(self.last.0);
        // After a proof, a delivery also counts if it has overlapped the last failure. No further one may come.
        let adds_delivery = has_proof || (self.proofs > 0 && health.delivered_since(self.last.1) > 0);
        if has_witness || (adds_delivery && health.delivered_since(self.first.1) >= failing_keys.min(MANY_KEYS) as u64)
        {
            self.singled_out_at.get_or_insert(now);
        } else if !has_proof && health.has_new_suspect && !is_only_record && self.proofs < PROOFS_ENOUGH {
            self.singled_out_at = None;
        }
        self.last = Moment(now, health.history);
        self.failures = self.failures.saturating_add(1);
        self.proofs = self.proofs.saturating_add(u32::from(has_proof));
        if now.since(sent) >= SLOW_MS {
            self.slow_failures = self.slow_failures.saturating_add(1);
            self.slow_ms += now.since(sent);
        }
        has_proof
    }

    /// The time for which the record will have failed after one more attempt like this one. See [`SLOW_FAILURES_MIN`].
    fn age_ms(&self, &FailedAttempt { sent, now, .. }: &FailedAttempt) -> u64 {
        match self.slow_failures {
            1..SLOW_FAILURES_MIN => now.since(self.first.0).saturating_sub(self.slow_ms),
            _ => now.since(self.first.0) + now.since(sent),
        }
    }

    /// The time for which the record has failed without a sign that the receiver works.
    fn unproven_ms(&self) -> u64 {
        self.singled_out_at.unwrap_or(self.last.0).since(self.first.0)
    }

    /// True if the record has failed for `ms` since it was singled out. That takes two failures, because a load balancer with one
    /// broken server lets every second request fail.
    fn is_confirmed_for(&self, ms: u64) -> bool {
        self.singled_out_at.is_some_and(|at| self.last.0.since(at) >= ms.max(1))
    }
}

/// The failed attempt of one record.
pub(crate) struct FailedAttempt {
    pub number: u64,
    pub key: u64,
    /// True if the outcome was [`crate::Outcome::Blocked`]: an error that usually concerns all records.
    pub is_blocked: bool,
    /// Number of keys that fail now, with this one.
    pub failing_keys: usize,
    /// Number of records of the same key that are queued behind this record, and the number of the last one.
    pub waiting: usize,
    pub last_waiting: Option<u64>,
    /// True if a record beyond the read window is there to be tried.
    pub has_sample: bool,
    pub sent: Now,
    pub now: Now,
    pub patience_ms: u64,
}

impl FailedAttempt {
    /// The time for which a record has to go on failing after the receiver has taken others.
    fn confirmation_ms(&self) -> u64 {
        self.patience_ms / 4
    }
}

pub(crate) enum BadRecordVerdict {
    Bad,
    /// The record is retried. With a scan, the later records of its key are tried first.
    Open(NextRetry, Option<ScanKind>),
}

#[derive(Clone, Copy)]
pub(crate) enum NextRetry {
    /// After the usual back-off, but not later than this.
    BackOff(Option<Now>),
    /// The record's key has had bad records recently, so the failure is no sign of an outage.
    At(Now),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanKind {
    /// All later records, in their order.
    Full,
    /// Only the records after this number, which have not failed yet.
    After(u64),
}

impl BadRecordDetector {
    /// Decides whether a failed record is bad, and requests the health probe that is needed to judge its next failure.
    pub fn judge_failure(
        &mut self,
        suspicion: &mut Option<Box<RecordEvidence>>,
        failure: &FailedAttempt,
        health: &mut ReceiverHealth,
    ) -> BadRecordVerdict {
        let &FailedAttempt { number, key, sent, now, .. } = failure;
        let entry = self.keys.get(&key);
        let known = entry.filter(|it| now < it.until && health.is_reliable_since(it.history));
        let (bad_before, condemned_until) = known.map_or((0, None), |it| (it.bad, it.condemned_until));
        let lacks_patience = bad_before >= HABIT_FROM || known.is_some_and(|it| Some(number) <= it.late_until);
        let tried_until = entry.and_then(|it| it.tried).map_or(number, |(last, _)| last.max(number));

        let earlier = suspicion.take().filter(|it| {
            it.number == number && health.is_reliable_since(it.first.1) && !health.has_failed_probe_since(it.last.0)
        });
        let has_answered = earlier.as_ref().is_some_and(|it| health.probes.has_passed_since(it.last.0));
        health.has_new_suspect |= earlier.is_none() && !lacks_patience;
        let mut evidence = earlier.unwrap_or_else(|| RecordEvidence::new(number, Moment(sent, health.history)));
        let has_proof = evidence.add_failure(failure, health);
        health.record_suspect_failure(failure.failing_keys, now);

        let is_quick = lacks_patience && evidence.unproven_ms() < failure.confirmation_ms() + 3 * now.since(sent);
        let has_untried = failure.last_waiting > Some(tried_until) || failure.has_sample;
        let untried = has_untried.then_some(ScanKind::After(tried_until));
        let verdict = if Some(number) <= condemned_until {
            BadRecordVerdict::Bad
        } else if is_quick {
            let may_scan = has_answered || (bad_before >= HABIT_FROM && health.probes.has_passed_since(Now(0)));
            judge_known(&evidence, failure, untried.filter(|_| may_scan))
        } else {
            judge_unknown(&evidence, failure, (has_proof, has_answered), untried, health)
        };

        let is_early = is_quick && evidence.failures <= QUICK_RETRIES;
        health.probes.request(if is_early { QUICK_MS / 2 } else { PROBE_INTERVAL_MS }, now);
        if !matches!(verdict, BadRecordVerdict::Bad) {
            *suspicion = Some(evidence);
        } else if let Some(known) = self.track_key(key, now) {
            (known.bad, known.history) = (bad_before.saturating_add(1), health.history);
            known.late_until = failure.last_waiting;
            let proven = known.tried.filter(|(_, failed)| failed.precedes_delivery(health));
            known.condemned_until = condemned_until.max(proven.map(|(last, _)| last));
        }
        verdict
    }

    /// Records that a record behind a suspect has failed too. Returns true if that is its first failure.
    pub fn record_scanned_failure(&mut self, key: u64, number: u64, health: &ReceiverHealth, now: Now) -> bool {
        let Some(known) = self.track_key(key, now) else { return true };
        let is_first = known.tried.is_none_or(|(last, _)| last < number);
        if is_first {
            known.tried = Some((number, Moment(now, health.history)));
        }
        is_first
    }

    /// Records a delivery. Returns true if the record had failed in a scan, which shows that the receiver was at fault.
    pub fn record_delivery(&mut self, key: u64, number: u64) -> bool {
        let Some(known) = self.keys.get_mut(&key) else { return false };
        let had_failed = known.tried.take_if(|(last, _)| number <= *last).is_some();
        known.condemned_until.take_if(|_| had_failed);
        had_failed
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

/// Judges a record that gets no patience, as many bad records would build a backlog.
fn judge_known(evidence: &RecordEvidence, failure: &FailedAttempt, scan: Option<ScanKind>) -> BadRecordVerdict {
    let (now, unproven_ms) = (failure.now, evidence.unproven_ms());
    match evidence.singled_out_at {
        Some(_) if evidence.is_confirmed_for(unproven_ms / 4) => BadRecordVerdict::Bad,
        Some(_) => BadRecordVerdict::Open(NextRetry::At(now.plus(unproven_ms / 16)), None),
        None if evidence.failures <= QUICK_RETRIES => BadRecordVerdict::Open(NextRetry::At(now.plus(QUICK_MS)), scan),
        None => BadRecordVerdict::Open(NextRetry::BackOff(None), scan),
    }
}

/// `has_proof` and `has_answered` say whether a record or a probe has passed since the previous failure.
fn judge_unknown(
    evidence: &RecordEvidence,
    failure: &FailedAttempt,
    (has_proof, has_answered): (bool, bool),
    untried: Option<ScanKind>,
    health: &ReceiverHealth,
) -> BadRecordVerdict {
    let &FailedAttempt { sent, now, waiting, .. } = failure;
    let left_ms = failure.patience_ms.saturating_sub(evidence.age_ms(failure));
    if left_ms > 0 {
        return BadRecordVerdict::Open(NextRetry::BackOff(Some(now.plus(left_ms))), None);
    }
    let wants_proof = evidence.proofs < PROOFS_ENOUGH || evidence.singled_out_at.is_none();
    let recent_ms = 2 * failure.confirmation_ms() + now.since(sent);
    let is_proof_recent = has_proof || health.has_delivered_since(Now(sent.0.saturating_sub(recent_ms)));
    // A lock or a standby that lets attempts time out would hold up the later records too.
    let may_scan = waiting > 0 && !(failure.is_blocked && now.since(sent) >= SLOW_MS);
    if evidence.is_confirmed_for(failure.confirmation_ms()) && (!wants_proof || is_proof_recent || !may_scan) {
        return BadRecordVerdict::Bad;
    }
    let is_singled_out = evidence.singled_out_at.is_some();
    let scans = may_scan && wants_proof && if has_proof { !is_singled_out } else { has_answered };
    let repeat_at = now.plus((REPEAT_MS * failure.failing_keys as u64).min(REPEAT_MS_MAX));
    // Right after a delivery there is no outage, so the scans of several keys need no pause between them.
    let untried = untried.filter(|_| is_proof_recent && !is_singled_out);
    let retry = NextRetry::BackOff((is_singled_out || has_proof || untried.is_some()).then_some(repeat_at));
    BadRecordVerdict::Open(retry, scans.then_some(untried.unwrap_or(ScanKind::Full)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One of two keys fails at 10, 30 and 50 ms. A delivery that began at each of these times ends before the next failure.
    fn is_singled_out(deliveries: [u64; 2]) -> bool {
        let mut health = ReceiverHealth::new(1);
        let mut evidence = RecordEvidence::new(1, Moment(Now(0), health.history));
        for (now, delivery) in [(10, Some(deliveries[0])), (30, Some(deliveries[1])), (50, None)] {
            let (number, key, is_blocked, waiting, last_waiting, has_sample) = Default::default();
            let (failing_keys, sent, now, patience_ms) = (2, Now(now - 5), Now(now), PATIENCE_MS);
            let failure = FailedAttempt {
                number,
                key,
                is_blocked,
                failing_keys,
                waiting,
                last_waiting,
                has_sample,
                sent,
                now,
                patience_ms,
            };
            evidence.add_failure(&failure, &health);
            delivery.into_iter().for_each(|sent| health.record_delivery(Now(sent)));
        }
        evidence.singled_out_at.is_some()
    }

    #[test]
    fn a_delivery_that_overlaps_a_failure_counts_only_after_a_proof() {
        assert!(is_singled_out([20, 40]));
        assert!(is_singled_out([20, 25]), "the second delivery began before the failure at 30 ms");
        assert!(!is_singled_out([5, 25]), "no delivery began after a failure");
    }
}
