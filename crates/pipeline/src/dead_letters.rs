//! The last records that a sink has rejected.

use std::collections::VecDeque;

use mqtt::Epoch;

use crate::record::Record;

const LETTERS_MAX: usize = 1_000;

/// A rejected record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The sequence number of the dead letter in its pipeline, starting at 1.
    pub id: u64,
    pub time: Epoch,
    pub error: String,
    pub record: Record,
}

impl DeadLetter {
    fn memory_bytes(&self) -> u64 {
        self.record.memory_bytes() + self.error.len() as u64
    }
}

#[derive(Default)]
pub(crate) struct DeadLetters {
    /// The dead letters, oldest first.
    pub letters: VecDeque<DeadLetter>,
    pub bytes: u64,
    last_id: u64,
}

impl DeadLetters {
    pub fn add(&mut self, record: Record, error: String, time: Epoch, bytes_max: u64) {
        self.last_id += 1;
        let letter = DeadLetter { id: self.last_id, time, error, record };
        if letter.memory_bytes() <= bytes_max {
            self.bytes += letter.memory_bytes();
            self.letters.push_back(letter);
            self.trim(bytes_max);
        }
    }

    pub fn trim(&mut self, bytes_max: u64) {
        while (self.letters.len() > LETTERS_MAX || self.bytes > bytes_max)
            && let Some(oldest) = self.letters.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
        }
    }

    pub fn take(&mut self) -> Vec<DeadLetter> {
        self.bytes = 0;
        std::mem::take(&mut self.letters).into()
    }
}
