//! Tells a failing receiver from a failing record, and spaces the attempts during an outage.

use mqtt::Now;

const BACK_OFF_MS_MIN: u64 = 100;
const BACK_OFF_MS_MAX: u64 = 5_000;
/// So many streams in a row that begin to fail are an outage. Repeated failures do not count: they may be those of bad records.
const OUTAGE_AFTER: u32 = 3;
/// A receiver is unreliable if more than one of so many records needs a second attempt.
const RELIABLE_FROM: u64 = 100;
/// A record is rejected after so many strikes.
pub(crate) const STRIKES_MAX: u32 = 10;

/// The circuit breaker of a pipeline.
pub(crate) struct Health {
    history: History,
    new_failures: u32,
    outage: Option<Outage>,
    /// The first failure since the last final outcome.
    pub failing_since: Option<Now>,
    random: u64,
}

/// Batches leave in rounds, one for each lane, however many keys wait.
#[derive(Default)]
struct Outage {
    rounds: u32,
    batches_left: usize,
    next_round: Now,
}

#[derive(Clone, Copy, Default)]
struct History {
    /// Records that were delivered at their first attempt, and after a failure.
    delivered: u64,
    recovered: u64,
    outages: u64,
}

/// The evidence against one record. A *strike* is a failure while the receiver reliably takes other records.
#[derive(Clone, Copy, Default)]
pub(crate) struct Suspicion {
    pub strikes: u32,
    /// The number of the record, and the history at its last failure.
    last: Option<(u64, History)>,
}

impl Health {
    pub fn new(seed: u64) -> Health {
        Health {
            history: History::default(),
            new_failures: 0,
            outage: None,
            failing_since: None,
            random: seed | 1,
        }
    }

    /// The wait after a number of failures in a row, with a jitter of a quarter.
    pub fn back_off_ms(&mut self, failures: u32) -> u64 {
        // Xorshift64.
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let longest = (BACK_OFF_MS_MIN << (failures.clamp(1, 16) - 1)).min(BACK_OFF_MS_MAX);
        longest - self.random % (longest / 4)
    }

    pub fn is_down(&self) -> bool {
        self.outage.is_some()
    }

    /// The earliest time for the next batch.
    pub fn allows_at(&self) -> Now {
        self.outage
            .as_ref()
            .filter(|outage| outage.batches_left == 0)
            .map_or(Now(0), |outage| outage.next_round)
    }

    pub fn note_batch(&mut self, lanes: usize, now: Now) {
        let Some(mut outage) = self.outage.take() else { return };
        if now >= outage.next_round {
            let rounds = outage.rounds.saturating_add(1);
            outage = Outage { rounds, batches_left: lanes, next_round: now.plus(self.back_off_ms(rounds)) };
        }
        outage.batches_left -= 1;
        self.outage = Some(outage);
    }

    pub fn restart_back_off(&mut self) {
        self.outage = self.outage.take().map(|_| Outage::default());
    }

    /// The receiver has taken or rejected a record, so it works.
    pub fn note_answer(&mut self) {
        (self.new_failures, self.outage, self.failing_since) = (0, None, None);
    }

    /// `failures`: of the record's stream, before this attempt.
    pub fn note_delivery(&mut self, failures: u32) {
        self.note_answer();
        match failures {
            0 => self.history.delivered += 1,
            _ => self.history.recovered += 1,
        }
    }

    /// `failures`: of the stream, before this attempt.
    pub fn note_failure(&mut self, failures: u32, now: Now) {
        self.failing_since.get_or_insert(now);
        self.new_failures = self.new_failures.saturating_add(u32::from(failures == 0));
        if self.new_failures == OUTAGE_AFTER && self.outage.is_none() {
            self.history.outages += 1;
            self.outage = Some(Outage::default());
        }
    }

    /// Weighs a failure of a record. An outage or an unreliable receiver clears all its strikes.
    pub fn judge(&self, suspicion: Suspicion, number: u64) -> Suspicion {
        let strikes = suspicion.last.filter(|last| last.0 == number).map_or(0, |(_, before)| {
            let delivered = self.history.delivered - before.delivered;
            let is_reliable = self.history.outages == before.outages
                && (self.history.recovered - before.recovered) * RELIABLE_FROM <= delivered;
            if is_reliable { suspicion.strikes + u32::from(delivered > 0) } else { 0 }
        });
        Suspicion { strikes, last: Some((number, self.history)) }
    }
}
