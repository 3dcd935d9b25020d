//! The retained topics as a tree (decisions/management.md#the-topic-tree). There is no index: the topics below `a` are the range from `a/` to `a0`.

use std::ops::Bound;

use mqtt::Message;

use super::Retained;
use crate::collections::sorted::Keyed;

/// A topic with the topics below it.
#[derive(Debug)]
pub struct Branch {
    pub topic: String,
    /// The message of the topic itself, unless it has expired.
    pub message: Option<Message>,
    /// Number of messages on all deeper levels. An expired one counts until it is removed.
    pub below: usize,
}

impl Retained {
    /// Takes one step through the branches whose topics are `prefix` and the rest of a level. Returns a branch, unless the
    /// step has skipped something, and `from` for the next step. Returns `None` at the end.
    pub fn next_branch(&self, prefix: &str, from: &str, unix_ms: u64) -> Option<(Option<Branch>, String)> {
        let entry = self.entries.iter_from(Bound::Included(from.max(prefix).as_bytes())).next()?;
        let view = entry.message.view();
        let branch = |topic: &str, message| Branch { topic: topic.to_owned(), message, below: self.count_below(topic) };
        let Some(slash) = view.topic.strip_prefix(prefix)?.find('/') else {
            let is_valid = self.expires_at(&view, entry.stamp).is_none_or(|at| at > unix_ms);
            let found = branch(view.topic, is_valid.then(|| entry.message.clone()));
            return Some(((is_valid || found.below > 0).then_some(found), [view.topic, "\0"].concat()));
        };
        // A topic with a message of its own was listed at that message. Siblings like `a!` lie between `a` and `a/`.
        let topic = &view.topic[..prefix.len() + slash];
        Some((self.find(topic).is_none().then(|| branch(topic, None)), [topic, "0"].concat()))
    }

    /// The number of messages on all levels below a topic.
    pub fn count_below(&self, topic: &str) -> usize {
        self.count_with_prefix(&[topic, "/"].concat())
    }

    /// The number of messages whose topics begin with a text.
    pub fn count_with_prefix(&self, prefix: &str) -> usize {
        // UTF-8 has no byte 0xFF.
        self.entries.count_between(prefix.as_bytes(), &[prefix.as_bytes(), &[0xFF]].concat())
    }

    /// The topics with a message in a branch, in order, beginning at `from`.
    pub fn topics_of_branch<'a>(&'a self, topic: &str, from: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let (own, prefix) = (self.entries.get(topic.as_bytes()).filter(|_| from <= topic), [topic, "/"].concat());
        let later = self.entries.iter_from(Bound::Included(from.max(prefix.as_str()).as_bytes()));
        let below = later.take_while(move |entry| entry.key().starts_with(prefix.as_bytes()));
        own.into_iter().chain(below).map(|entry| entry.message.view().topic)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::tests::{at, message};
    use super::*;

    /// A topic, whether it has a message, and the count below it.
    type Row = (String, (bool, usize));

    fn store_of(topics: &[String]) -> Retained {
        let mut store = Retained::default();
        topics.iter().for_each(|topic| _ = store.put(&message(topic, "x", None), at(1)));
        store
    }

    /// Returns the sorted branches of a level, and the number of steps.
    fn level(store: &Retained, prefix: &str) -> (Vec<Row>, usize) {
        let (mut rows, mut from, mut steps) = (Vec::new(), String::new(), 0);
        while let Some((branch, next)) = store.next_branch(prefix, &from, 2_000) {
            rows.extend(branch.map(|it| (it.topic, (it.message.is_some(), it.below))));
            (from, steps) = (next, steps + 1);
        }
        rows.sort();
        (rows, steps)
    }

    #[test]
    fn each_level_has_each_branch_once_with_its_count() {
        let names = ["a", "a!", "a-b", "a0", "", "$s", " ", "温", "\u{10FFFD}"];
        let deeper = |above: &[String]| Vec::from_iter(above.iter().flat_map(|it| names.map(|n| format!("{it}/{n}"))));
        let first = names.map(str::to_owned).to_vec();
        let second = deeper(&first);
        let (third, parents) = (deeper(&second), [first, second].concat());
        for step in [1, 2, 7] {
            let topics =
                Vec::from_iter(parents.iter().chain(&third).filter(|it| !it.is_empty()).step_by(step).cloned());
            let store = store_of(&topics);
            for prefix in parents.iter().flat_map(|it| [it.clone(), format!("{it}/")]) {
                let mut expected = BTreeMap::<String, (bool, usize)>::new();
                for rest in topics.iter().filter_map(|topic| topic.strip_prefix(&prefix)) {
                    match rest.split_once('/') {
                        Some((name, _)) => expected.entry(format!("{prefix}{name}")).or_default().1 += 1,
                        None => expected.entry(format!("{prefix}{rest}")).or_default().0 = true,
                    }
                }
                assert_eq!(level(&store, &prefix).0, Vec::from_iter(expected), "{prefix}");
                let filter = format!("{prefix}/#");
                let mut inside = Vec::from_iter(topics.iter().filter(|it| mqtt::topic::matches(&filter, it)).cloned());
                inside.sort();
                assert_eq!(Vec::from_iter(store.topics_of_branch(&prefix, "")), inside, "{filter}");
            }
        }
    }

    #[test]
    fn a_large_branch_takes_one_step() {
        let store = store_of(&Vec::from_iter((0..6_000).map(|n| format!("{}/{n}", n % 2))));
        assert_eq!(level(&store, ""), (vec![("0".into(), (false, 3_000)), ("1".into(), (false, 3_000))], 2));
    }

    #[test]
    fn an_expired_message_is_hidden_but_not_the_topics_below_it() {
        let mut store = store_of(&["a/b".to_owned()]);
        store.put(&message("a", "x", Some(1)), at(1));
        store.put(&message("c", "x", Some(1)), at(1));
        assert_eq!(level(&store, "").0, [("a".to_owned(), (false, 1))]);
    }
}
