//! A sink with its receiver: a web server that answers each record, or a database that takes a batch as one transaction.

use pipeline::{KeyOrdering, Outcome, Record};
use rand::RngExt;
use rand::rngs::StdRng;

use super::oracle::{Kind, Oracle};

/// The cause of all outcomes.
pub(super) const ERROR: &str = "error";
const TIME_OUT: u64 = 5_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Healthy,
    Slow,
    Unreachable,
    /// It answers every record as it does a bad one.
    Broken,
    /// It does so for half of the attempts.
    Flapping,
    /// It may take records, but does not answer.
    Hanging,
}

impl Condition {
    pub const FAULTS: [Condition; 5] = [Self::Slow, Self::Unreachable, Self::Broken, Self::Flapping, Self::Hanging];
}

pub(super) struct Receiver {
    pub condition: Condition,
    pub order: KeyOrdering,
}

impl Receiver {
    /// Returns the milliseconds that the attempt takes, and its outcomes.
    pub fn attempt(&self, batch: &[Record], rng: &mut StdRng, oracle: &mut Oracle) -> (u64, Vec<Outcome>) {
        oracle.healthy_since = None;
        let outcomes = match self.order {
            KeyOrdering::ByLane => vec![self.take(batch, rng, oracle); batch.len()],
            KeyOrdering::ByKey => {
                // The server may close the connection after any answer.
                let answered = if rng.random_bool(0.1) { rng.random_range(1..=batch.len()) } else { batch.len() };
                batch[..answered].chunks(1).map(|one| self.take(one, rng, oracle)).collect()
            }
        };
        let took = match self.condition {
            Condition::Hanging => TIME_OUT,
            Condition::Slow => rng.random_range(100..2_000),
            _ => rng.random_range(1..10),
        };
        (took, outcomes)
    }

    /// The same for a probe, which each fault fails.
    pub fn probe(&self) -> (u64, Outcome) {
        match self.condition {
            Condition::Healthy => (5, Outcome::Delivered),
            Condition::Slow => (1_000, Outcome::Delivered),
            Condition::Hanging => (TIME_OUT, Outcome::Retry(ERROR.into())),
            _ => (5, Outcome::Retry(ERROR.into())),
        }
    }

    /// Takes all of these records, or none.
    fn take(&self, records: &[Record], rng: &mut StdRng, oracle: &mut Oracle) -> Outcome {
        let has = |kind| records.iter().any(|record| oracle.kind(record) == kind);
        let outcome = match self.condition {
            Condition::Unreachable => Outcome::Retry(ERROR.into()),
            Condition::Broken => Outcome::Failed(ERROR.into()),
            Condition::Flapping | Condition::Hanging if rng.random() => Outcome::Failed(ERROR.into()),
            _ if has(Kind::Poison) => Outcome::Failed(ERROR.into()),
            _ if has(Kind::Invalid) && self.order == KeyOrdering::ByLane => Outcome::BatchRejected(ERROR.into()),
            _ if has(Kind::Invalid) => Outcome::Rejected(ERROR.into()),
            _ => Outcome::Delivered,
        };
        if outcome == Outcome::Delivered {
            records.iter().for_each(|record| oracle.received(record));
        } else if let (Outcome::Failed(_), [record]) = (&outcome, records) {
            oracle.failed_alone(record);
        }
        if self.condition == Condition::Hanging { Outcome::Failed(ERROR.into()) } else { outcome }
    }
}
