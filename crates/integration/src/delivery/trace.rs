//! Keeps the fates of records while a message trace runs. The trace finds them by their fingerprints, because another node may deliver
//! a record.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use pipeline::{Fate, Pipeline};

use super::queue::SharedQueue;

/// Number of records in each of the two generations.
const GENERATION_MAX: usize = 20_000;
const CAUSE_BYTES_MAX: usize = 300;

/// The latest news of a record, as a step of a message trace.
#[derive(Clone)]
pub struct RecordStep {
    pub at: SystemTime,
    pub word: &'static str,
    pub text: String,
}

#[derive(Default)]
pub struct RecordTrace {
    is_on: AtomicBool,
    /// The newer generation comes first.
    steps: Mutex<[HashMap<u64, RecordStep>; 2]>,
}

impl RecordTrace {
    /// A start forgets the earlier steps.
    pub fn switch(&self, is_on: bool) {
        if is_on {
            *self.steps.lock() = Default::default();
        }
        self.is_on.store(is_on, Ordering::Relaxed);
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub fn step_of(&self, fingerprint: u64) -> Option<RecordStep> {
        self.steps.lock().iter().find_map(|all| all.get(&fingerprint)).cloned()
    }
}

impl SharedQueue {
    /// Runs `work`, and collects the fates that it gives to records. With `keeps_failed` each one that fails is a dead letter.
    pub(super) fn traced<S, T>(
        &self,
        state: &mut S,
        pipeline: fn(&mut S) -> &mut Pipeline,
        keeps_failed: bool,
        work: impl FnOnce(&mut S) -> T,
    ) -> T {
        pipeline(state).fates = self.common.trace.is_on().then(Vec::new);
        let result = work(state);
        let Some(fates) = pipeline(state).fates.take().filter(|fates| !fates.is_empty()) else { return result };
        let title = self.setup().options.subject.as_ref().map_or_else(|| self.name.clone(), |it| it.title.clone());
        let (mut steps, at) = (self.common.trace.steps.lock(), SystemTime::now());
        for (fingerprint, fate, cause) in fates {
            let cause = &cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)];
            let (word, text) = match fate {
                Fate::Delivered => ("written", format!("{title}: the receiver has taken the record")),
                Fate::Retried => ("retried", format!("{title}: the record waits for another attempt: {cause}")),
                Fate::GivenUp if !keeps_failed => ("dropped", format!("{title}: the record is given up: {cause}")),
                _ => ("dropped", format!("{title}: the record is a dead letter: {cause}")),
            };
            if steps[0].len() == GENERATION_MAX {
                steps[1] = std::mem::take(&mut steps[0]);
            }
            steps[0].insert(fingerprint, RecordStep { at, word, text });
        }
        result
    }
}
