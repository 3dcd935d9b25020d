//! A model of the disk buffer. A crash keeps all records, and forgets which ones were finished since the last sync.

use std::collections::BTreeMap;

use pipeline::Record;

#[derive(Default)]
pub(super) struct Disk {
    pub records_max: usize,
    records: BTreeMap<u64, Record>,
    /// The next number to read.
    cursor: u64,
    finished: Vec<u64>,
    sync_at: u64,
}

impl Disk {
    pub fn new(records_max: usize) -> Disk {
        Disk { records_max, ..Disk::default() }
    }

    /// Returns the number of the record that had to go.
    pub fn append(&mut self, number: u64, record: Record) -> Option<u64> {
        self.records.insert(number, record);
        (self.records.len() > self.records_max).then(|| self.records.pop_first())?.map(|(number, _)| number)
    }

    pub fn read(&mut self) -> Option<(u64, Record)> {
        let (number, record) = self.records.range(self.cursor..).next()?;
        self.cursor = number + 1;
        Some((*number, record.clone()))
    }

    pub fn finish(&mut self, numbers: Vec<u64>, now: u64) {
        self.finished.extend(numbers);
        if now >= self.sync_at {
            self.sync_at = now + 1_000;
            for number in self.finished.drain(..) {
                self.records.remove(&number);
            }
        }
    }

    pub fn crash(&mut self) {
        (self.cursor, self.finished) = (0, Vec::new());
    }
}
