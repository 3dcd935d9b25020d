//! Decides whether a record that fails alone is the cause of its failures (ADR 0066, 0074).
//!
//! A failure is *confirmed* if the receiver has shown that it works since the failure before: by a probe, or by taking another record.

use std::collections::BTreeMap;

use mqtt::Now;

use crate::health::{Health, History};
use crate::record::order_key;
use crate::stall::Stall;

/// A record that has failed for so long is bad. An attempt that would end later is not made.
pub(crate) const PATIENCE_MS: u64 = 20_000;
/// An attempt that fails after so long has probably timed out.
pub(crate) const SLOW_MS: u64 = 1_000;
const CONFIRMED_MIN: u32 = 2;
/// A key is known for its bad records for so long after the last one.
const KNOWN_MS: u64 = 60_000;
const KNOWN_KEYS_MAX: usize = 4_096;
/// A record of such a key is bad after so many confirmed failures, which follow each other at this interval.
const QUICK_CONFIRMED: u32 = 3;
const QUICK_MS: u64 = 25;
/// After so many bad records of a key one failure is enough, if the receiver has worked a moment ago.
const HABIT_FROM: u32 = 3;
const MOMENT_MS: u64 = 2_000;
/// The least time between two probes, unless a quick attempt waits for one.
const PROBE_INTERVAL_MS: u64 = 250;

/// The keys that have had bad records lately.
#[derive(Default)]
pub(crate) struct Blame {
    keys: BTreeMap<u64, KnownKey>,
    sweep_at: Now,
}

#[derive(Default)]
struct KnownKey {
    until: Now,
    /// Records that kept failing, and records for which the receiver has rejected a batch.
    bad: u32,
    rejected: u32,
    /// The hash of the last cause, and the history at that time.
    cause: u64,
    history: History,
    /// As in [`Suspicion`].
    is_proven: bool,
}

/// The evidence against one record.
pub(crate) struct Suspicion {
    pub number: u64,
    /// The start of its first failed attempt, and the history at its end.
    since: Now,
    history: History,
    /// The end of its last attempt.
    failed_at: Now,
    failures: u32,
    confirmed: u32,
    /// The receiver has written another record between two failures of this key. So these are no sign of an outage.
    is_proven: bool,
}

impl Suspicion {
    fn new(&Failure { number, sent, now, .. }: &Failure<'_>, history: History) -> Box<Suspicion> {
        let (failures, confirmed, is_proven) = Default::default();
        Box::new(Suspicion { number, since: sent, history, failed_at: now, failures, confirmed, is_proven })
    }
}

/// The evidence that the receiver works.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sign {
    None,
    Answers,
    Writes,
}

/// The failed attempt of one record.
pub(crate) struct Failure<'a> {
    pub number: u64,
    pub key: u64,
    pub cause: &'a str,
    /// See [`crate::Outcome::Blocked`].
    pub is_blocked: bool,
    /// The record is not given up, whatever the evidence.
    pub is_spared: bool,
    /// The records of its key behind it.
    pub waiting: usize,
    /// No further key waits outside the buffer or window.
    pub has_room: bool,
    pub sent: Now,
    pub now: Now,
    pub patience_ms: u64,
}

pub(crate) enum Verdict {
    Bad,
    /// The record is repeated after the usual back-off.
    Open,
    /// The same, but first the records behind it are tried.
    Scan,
    /// Its key is known, so it is repeated at this time.
    RepeatAt(Now),
}

impl Blame {
    /// Weighs a failure, and asks for the probe that the next one needs.
    pub fn judge(
        &mut self,
        suspicion: &mut Option<Box<Suspicion>>,
        failure: &Failure<'_>,
        health: &mut Health,
    ) -> Verdict {
        let &Failure { number, key, is_blocked, sent, now, patience_ms, .. } = failure;
        let (cause, doubt) = (order_key(failure.cause.as_bytes()), health.in_doubt_since());
        let (bad_before, was_proven) = self
            .keys
            .get(&key)
            .filter(|it| now < it.until && doubt.is_none() && health.is_reliable_since(it.history))
            .filter(|it| !is_blocked || it.cause == cause)
            .map_or((0, false), |it| (it.bad, it.is_proven));
        let needs_probe = !is_blocked || bad_before > 0;
        let sign_since = |time| {
            if health.has_delivered_since(time) || (needs_probe && health.has_written_since(time)) {
                Sign::Writes
            } else if needs_probe && health.has_passed_since(time) {
                Sign::Answers
            } else {
                Sign::None
            }
        };

        let earlier = suspicion.take().filter(|it| {
            it.number == number
                && health.is_reliable_since(it.history)
                && !health.was_sick_since(it.failed_at)
        });
        let sign = earlier.as_ref().map_or(Sign::None, |it| sign_since(it.failed_at));
        let recent_sign = sign_since(Now(sent.0.saturating_sub(MOMENT_MS)));
        let has_answered = earlier.as_ref().is_some_and(|it| health.has_passed_since(it.failed_at));
        let mut evidence = earlier.unwrap_or_else(|| Suspicion::new(failure, health.history));
        evidence.failed_at = now;
        evidence.failures = evidence.failures.saturating_add(1);
        evidence.confirmed = evidence.confirmed.saturating_add(u32::from(sign > Sign::None));
        evidence.is_proven |= was_proven || sign == Sign::Writes;

        let stall = health.stall.get_or_insert_with(|| Stall::new(now));
        (stall.is_slow, stall.has_room) = (now.since(sent) >= SLOW_MS, failure.has_room);
        if !evidence.is_proven {
            stall.add(key, bad_before as usize + 1 + failure.waiting);
        }
        let sign_min = if stall.looks_like_outage() { Sign::Writes } else { Sign::Answers };
        // A lock or a standby may end its wait during a scan, which would condemn a good record.
        let may_scan = failure.waiting > 0 && !(is_blocked && stall.is_slow);
        let is_scan_due = may_scan && now >= stall.scan_at;

        // A receiver in doubt loses fewer and fewer records, as each one waits as long as all before it.
        let patience_ms = doubt.map_or(0, |doubt| evidence.since.since(doubt)).max(patience_ms);
        let age_ms = now.since(evidence.since) + now.since(sent);
        let is_confirmed = sign >= sign_min
            && ((age_ms >= patience_ms && evidence.confirmed >= CONFIRMED_MIN)
                || (bad_before > 0 && evidence.confirmed >= QUICK_CONFIRMED));
        let is_habit = bad_before >= HABIT_FROM && !health.is_down() && recent_sign >= sign_min;
        let is_bad = (is_confirmed || is_habit) && !failure.is_spared;
        let is_quick = !is_bad && bad_before > 0 && evidence.failures <= QUICK_CONFIRMED;

        if needs_probe || (may_scan && 2 * age_ms >= patience_ms) {
            health.want_probe(if is_quick { QUICK_MS / 2 } else { PROBE_INTERVAL_MS }, !needs_probe, now);
        }
        if !is_bad {
            *suspicion = Some(evidence);
            let scans = is_scan_due && age_ms >= patience_ms && has_answered && sign < Sign::Writes;
            return match is_quick {
                true => Verdict::RepeatAt(now.plus(QUICK_MS)),
                false if scans => Verdict::Scan,
                false => Verdict::Open,
            };
        }
        health.note_bad_record(evidence.since, bad_before == 0);
        if let Some(known) = self.remember(key, now) {
            (known.bad, known.cause, known.history) = (bad_before.saturating_add(1), cause, health.history);
            known.is_proven = evidence.is_proven;
        }
        Verdict::Bad
    }

    /// The receiver has refused a record of this key, and has taken a later one.
    pub fn note_proof(&mut self, key: u64, cause: &str, health: &Health, now: Now) {
        if let Some(known) = self.remember(key, now) {
            (known.bad, known.cause) = (known.bad.saturating_add(1), order_key(cause.as_bytes()));
            (known.history, known.is_proven) = (health.history, true);
        }
    }

    /// The receiver has rejected a batch for a record of this key.
    pub fn note_rejection(&mut self, key: u64, now: Now) {
        if let Some(known) = self.remember(key, now) {
            known.rejected = known.rejected.saturating_add(1);
        }
    }

    /// `None` if too many keys are known.
    fn remember(&mut self, key: u64, now: Now) -> Option<&mut KnownKey> {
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

    /// True if the records of a key are likely to spoil a batch of others.
    pub fn is_known(&self, key: u64) -> bool {
        self.keys.get(&key).is_some_and(|known| known.bad > 0 || known.rejected >= HABIT_FROM)
    }

    /// Forgets the keys whose time is over.
    pub fn sweep(&mut self, now: Now) {
        if now >= self.sweep_at {
            self.sweep_at = now.plus(1_000);
            self.keys.retain(|_, known| now < known.until);
        }
    }
}
