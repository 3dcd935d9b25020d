//! The sorted ACL entries of one client id or user name, or for all clients. Most lists are short; some have 100,000.

use std::collections::HashMap;

use super::AclEntry;

const RUN_MAX: usize = 64;

/// ACL entries, oldest first. The order is the same on every node, regardless of the order in which records arrive.
#[derive(Debug, Default)]
pub(super) struct Acl {
    /// Non-empty chunks of at most [`RUN_MAX`] entries, so that an insertion moves only a few entries.
    runs: Vec<Vec<AclEntry>>,
    /// The creation time of each entry, by key suffix. This index is built only when there is more than one chunk.
    times: HashMap<Box<str>, u64>,
}

impl Acl {
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub fn len(&self) -> usize {
        if self.times.is_empty() { self.runs.iter().map(Vec::len).sum() } else { self.times.len() }
    }

    /// The number of entries that were created after a time.
    pub fn count_after(&self, time: u64) -> usize {
        let newer = &self.runs[self.runs.partition_point(|run| last_entry_of_chunk(run).created_at <= time)..];
        let older = newer.first().map_or(0, |run| run.partition_point(|entry| entry.created_at <= time));
        newer.iter().map(Vec::len).sum::<usize>() - older
    }

    pub fn newest_first(&self) -> impl Iterator<Item = &AclEntry> {
        self.runs.iter().flatten().rev()
    }

    /// Removes an entry. `words` is the part of its record key after the kind and name.
    pub fn remove(&mut self, words: &[&str]) {
        let (time, topic) = (self.times.remove(&*words.join("\0")), words.first().copied().unwrap_or_default());
        let first = match time {
            Some(time) => self.runs.partition_point(|run| last_entry_of_chunk(run).time_and_topic() < (time, topic)),
            None if self.times.is_empty() => 0,
            None => return,
        };
        let mut runs = self.runs.iter().enumerate().skip(first);
        if let Some((run, at)) = runs.find_map(|(n, run)| Some((n, run.iter().position(|it| it.has_key(words))?))) {
            self.runs[run].remove(at);
            if self.runs[run].is_empty() {
                self.runs.remove(run);
            }
        }
    }

    /// Inserts an entry in sort order. The list must not already contain an entry with the same key.
    pub fn insert(&mut self, entry: AclEntry) {
        if !self.times.is_empty() {
            self.times.insert(entry.key_suffix().into(), entry.created_at);
        }
        let Some(last) = self.runs.len().checked_sub(1) else { return self.runs = vec![vec![entry]] };
        let number = self.runs.partition_point(|run| last_entry_of_chunk(run).sort_key() < entry.sort_key()).min(last);
        let run = &mut self.runs[number];
        run.insert(run.partition_point(|other| other.sort_key() < entry.sort_key()), entry);
        if run.len() > RUN_MAX {
            let later = run.split_off(RUN_MAX / 2);
            self.runs.insert(number + 1, later);
            if self.times.is_empty() {
                self.times = self.runs.iter().flatten().map(|it| (it.key_suffix().into(), it.created_at)).collect();
            }
        }
    }
}

fn last_entry_of_chunk(run: &[AclEntry]) -> &AclEntry {
    run.last().expect("no run is empty")
}
