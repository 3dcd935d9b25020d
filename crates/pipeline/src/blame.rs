//! Decides whether a record that fails alone is the cause of its failures (ADR 0066).
//!
//! A failure is *confirmed* if the receiver has shown that it works since the failure before: by a probe, or by taking another record.

use std::collections::BTreeMap;

use mqtt::Now;

use crate::health::{Health, History};
use crate::record::order_key;

/// A record that has failed for so long is bad. An attempt that would end later is not made.
pub(crate) const PATIENCE_MS: u64 = 20_000;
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
    pub sent: Now,
    pub now: Now,
    pub patience_ms: u64,
}

pub(crate) enum Verdict {
    Bad,
    /// The record is repeated after the usual back-off.
    Open,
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
        let bad_before = self
            .keys
            .get(&key)
            .filter(|it| now < it.until && doubt.is_none() && health.is_reliable_since(it.history))
            .filter(|it| !is_blocked || it.cause == cause)
            .map_or(0, |it| it.bad);
        let needs_probe = !is_blocked || bad_before > 0;
        let works_since =
            |time| health.has_delivered_since(time) || (needs_probe && health.has_passed_since(time));

        let earlier = suspicion.take().filter(|it| {
            it.number == number
                && health.is_reliable_since(it.history)
                && !health.was_sick_since(it.failed_at)
        });
        let is_confirmed = earlier.as_ref().is_some_and(|it| works_since(it.failed_at));
        let new = Suspicion {
            number,
            since: sent,
            history: health.history,
            failed_at: now,
            failures: 0,
            confirmed: 0,
        };
        let mut evidence = earlier.unwrap_or_else(|| Box::new(new));
        evidence.failed_at = now;
        evidence.failures = evidence.failures.saturating_add(1);
        evidence.confirmed = evidence.confirmed.saturating_add(u32::from(is_confirmed));

        // A receiver in doubt loses fewer and fewer records, as each one waits as long as all before it.
        let patience_ms = doubt.map_or(0, |doubt| evidence.since.since(doubt)).max(patience_ms);
        let is_overdue = now.since(evidence.since) + now.since(sent) >= patience_ms;
        let is_proven = is_confirmed
            && ((is_overdue && evidence.confirmed >= CONFIRMED_MIN)
                || (bad_before > 0 && evidence.confirmed >= QUICK_CONFIRMED));
        let is_habit = bad_before >= HABIT_FROM
            && !health.is_down()
            && works_since(Now(sent.0.saturating_sub(MOMENT_MS)));
        let is_bad = (is_proven || is_habit) && !failure.is_spared;
        let is_quick = !is_bad && bad_before > 0 && evidence.failures <= QUICK_CONFIRMED;

        if needs_probe {
            health.want_probe(if is_quick { QUICK_MS / 2 } else { PROBE_INTERVAL_MS }, now);
        }
        if !is_bad {
            *suspicion = Some(evidence);
            return if is_quick { Verdict::RepeatAt(now.plus(QUICK_MS)) } else { Verdict::Open };
        }
        health.note_bad_record(evidence.since, bad_before == 0);
        if let Some(known) = self.remember(key, now) {
            (known.bad, known.cause, known.history) = (bad_before.saturating_add(1), cause, health.history);
        }
        Verdict::Bad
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
