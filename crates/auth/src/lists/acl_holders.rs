//! The sorted names of one kind that have ACL entries, from which a page of the entries is found.

use std::sync::{Arc, OnceLock};

use model::collections::sorted::SortedSet;

#[derive(Default)]
pub(super) struct AclHolders {
    /// Each name, with the number of its entries that count.
    names: SortedSet<(Arc<str>, usize)>,
    /// The number of entries before each name, and then their total. The first page after a change computes it.
    starts: OnceLock<Vec<usize>>,
}

impl AclHolders {
    /// Sets the number of a name's entries. `None` removes the name.
    pub fn set(&mut self, name: &str, count: Option<usize>) {
        self.starts.take();
        match count {
            Some(count) => self.names.replace((name.into(), count)),
            None => self.names.take(name.as_bytes()),
        };
    }

    pub fn names(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.names.iter().map(|(name, _)| &**name)
    }

    /// Returns the number of entries of the names with a prefix, and the names of those after the first `skip`. Each name comes with
    /// the number of its entries to skip.
    pub fn seek(&self, prefix: &str, skip: usize) -> (usize, impl Iterator<Item = (&str, usize)> + use<'_>) {
        let starts = self.starts.get_or_init(|| {
            let mut starts = vec![0];
            self.names.iter().for_each(|(_, count)| starts.push(starts[starts.len() - 1] + count));
            starts
        });
        // No text has the byte 0xFF.
        let [first, end] =
            [&[][..], &[0xff]].map(|last| self.names.count_between(b"", &[prefix.as_bytes(), last].concat()));
        let wanted = starts[first].saturating_add(skip);
        let at = starts.partition_point(|start| *start <= wanted) - 1;
        let names = self.names.iter_skipping(at).zip(&starts[at.min(end)..end]);
        (starts[end] - starts[first], names.map(move |((name, _), start)| (&**name, wanted.saturating_sub(*start))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_begins_at_each_entry_of_a_prefix_also_after_a_change() {
        let mut holders = AclHolders::default();
        assert_eq!(holders.seek("", 0).0, 0);
        let mut counts = Vec::from_iter((0..600).map(|n| (format!("{}/{:03}", n / 200, n % 200), n % 4)));
        counts.iter().for_each(|(name, count)| holders.set(name, Some(*count)));
        for _ in 0..2 {
            for prefix in ["", "0/", "1/", "2/", "3/", "-"] {
                let own = counts.iter().filter(|(name, _)| name.starts_with(prefix));
                let all = Vec::from_iter(own.flat_map(|(name, count)| (0..*count).map(move |n| (name.as_str(), n))));
                for skip in (0..all.len() + 2).chain([usize::MAX]) {
                    let (total, names) = holders.seek(prefix, skip);
                    let count = |name: &str| holders.names.get(name.as_bytes()).unwrap().1;
                    let page = names.flat_map(|(name, skip)| (skip..count(name)).map(move |n| (name, n))).take(5);
                    assert_eq!(total, all.len());
                    assert!(page.eq(all.iter().copied().skip(skip).take(5)), "{prefix} {skip}");
                }
            }
            holders.set(&counts.remove(3).0, None);
        }
    }
}
