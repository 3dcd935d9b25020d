//! The sorted ACL entries of one holder. Most holders have a few, and some have 100,000.

use std::collections::HashMap;

use super::AclEntry;

const RUN_MAX: usize = 64;

/// The oldest come first. Every node has the same order, in whatever order the records arrive.
#[derive(Debug, Default)]
pub(super) struct Acl {
    /// Lists of at most [`RUN_MAX`] entries, so that an insertion moves few. None is empty.
    runs: Vec<Vec<AclEntry>>,
    /// The times of the entries, by the words of their keys. A holder with a single run needs no such index.
    times: HashMap<Box<str>, u64>,
}

impl Acl {
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub fn newest_first(&self) -> impl Iterator<Item = &AclEntry> {
        self.runs.iter().flatten().rev()
    }

    /// `words` are those of the key behind the holder.
    pub fn remove(&mut self, words: &[&str]) {
        let (time, topic) =
            (self.times.remove(&*words.join("\0")), words.first().copied().unwrap_or_default());
        let first = match time {
            Some(time) => self.runs.partition_point(|run| last_of(run).place() < (time, topic)),
            None if self.times.is_empty() => 0,
            None => return,
        };
        let mut runs = self.runs.iter().enumerate().skip(first);
        if let Some((run, at)) =
            runs.find_map(|(n, run)| Some((n, run.iter().position(|it| it.has_key(words))?)))
        {
            self.runs[run].remove(at);
            if self.runs[run].is_empty() {
                self.runs.remove(run);
            }
        }
    }

    /// No entry may have its key.
    pub fn insert(&mut self, entry: AclEntry) {
        if !self.times.is_empty() {
            self.times.insert(entry.words().into(), entry.created_at);
        }
        let Some(last) = self.runs.len().checked_sub(1) else { return self.runs = vec![vec![entry]] };
        let number = self.runs.partition_point(|run| last_of(run).order() < entry.order()).min(last);
        let run = &mut self.runs[number];
        run.insert(run.partition_point(|other| other.order() < entry.order()), entry);
        if run.len() > RUN_MAX {
            let later = run.split_off(RUN_MAX / 2);
            self.runs.insert(number + 1, later);
            if self.times.is_empty() {
                self.times =
                    self.runs.iter().flatten().map(|it| (it.words().into(), it.created_at)).collect();
            }
        }
    }
}

fn last_of(run: &[AclEntry]) -> &AclEntry {
    run.last().expect("no run is empty")
}
