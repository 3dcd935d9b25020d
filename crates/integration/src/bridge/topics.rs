//! The entries `topic.ID.*` of a bridge: filters with a prefix on each side.

use std::sync::Arc;

use mqtt::QoS;
use mqtt::topic::{matches, valid_filter, valid_name};

/// The entries of one direction, in the order of their precedence.
#[derive(Clone, Default)]
pub(super) struct TopicMap(Arc<[Entry]>);

struct Entry {
    /// The filter on the side where the messages come from, with its prefix.
    filter: String,
    qos: QoS,
    removed: String,
    added: String,
}

impl TopicMap {
    /// Returns the maps for outgoing and for incoming messages.
    pub fn both_ways(topics: &[config::BridgeTopic]) -> Result<[TopicMap; 2], String> {
        let (mut outgoing, mut incoming) = (Vec::new(), Vec::new());
        for topic in topics {
            let (local, remote) = (&topic.local_prefix, &topic.remote_prefix);
            for (list, is_used, removed, added) in
                [(&mut outgoing, topic.is_outgoing, local, remote), (&mut incoming, topic.is_incoming, remote, local)]
            {
                let filter = format!("{removed}{}", topic.filter);
                if removed.contains(['+', '#']) {
                    return Err(format!("the prefix {removed:?} must have no wildcards"));
                }
                if !valid_filter(&filter, None) {
                    return Err(format!("{filter:?} is no topic filter"));
                }
                let qos = QoS::from_bits(topic.qos).unwrap_or_default();
                list.extend(is_used.then(|| Entry { filter, qos, removed: removed.clone(), added: added.clone() }));
            }
        }
        Ok([outgoing, incoming].map(|list| TopicMap(list.into())))
    }

    pub fn filters(&self) -> impl Iterator<Item = (&str, QoS)> {
        self.0.iter().map(|entry| (entry.filter.as_str(), entry.qos))
    }

    /// True if an entry maps some topic to this one.
    pub fn produces(&self, mapped: &str) -> bool {
        self.0.iter().any(|entry| {
            mapped
                .strip_prefix(&entry.added)
                .is_some_and(|rest| matches(&entry.filter, &[&entry.removed, rest].concat()))
        })
    }

    /// Returns the topic on the other side, which is `None` if it is invalid, and the highest QoS of the matching entries.
    /// The result is `None` if no entry matches.
    pub fn map(&self, topic: &str) -> Option<(Option<String>, QoS)> {
        let mut matching = self.0.iter().filter(|entry| matches(&entry.filter, topic));
        let first = matching.next()?;
        // The filter `a/#` also matches `a`, which lacks the prefix `a/`.
        let mapped = [&first.added, topic.strip_prefix(&first.removed).unwrap_or(topic)].concat();
        let qos = matching.fold(first.qos, |qos, entry| qos.max(entry.qos));
        Some((Some(mapped).filter(|topic| valid_name(topic, None)), qos))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn maps(entries: &[(&str, u8, &str, &str)]) -> Result<[TopicMap; 2], String> {
        let topic = |&(filter, qos, local, remote): &(&str, u8, &str, &str)| config::BridgeTopic {
            filter: filter.into(),
            is_outgoing: true,
            is_incoming: true,
            qos,
            local_prefix: local.into(),
            remote_prefix: remote.into(),
        };
        TopicMap::both_ways(&entries.iter().map(topic).collect::<Vec<_>>())
    }

    #[test]
    fn the_first_entry_gives_the_prefixes_and_all_give_the_qos() {
        let [out, back] = maps(&[("", 0, "l/one", "single"), ("#", 1, "l/", "r-/"), ("#", 2, "bare/", "")]).unwrap();
        let mapped = |map: &TopicMap, topic| map.map(topic).map(|(topic, qos)| (topic.unwrap_or_default(), qos as u8));
        for (local, remote, qos) in [("l/one", "single", 1), ("l/a/b", "r-/a/b", 1), ("bare/x", "x", 2)] {
            assert_eq!(mapped(&out, local), Some((remote.to_owned(), qos)));
            assert_eq!(mapped(&back, remote), Some((local.to_owned(), 2)));
        }
        assert_eq!(mapped(&out, "l"), Some(("r-/l".to_owned(), 1)));
        assert_eq!((out.map("other"), out.map("bare/")), (None, Some((None, QoS::ExactlyOnce))));
    }

    #[test]
    fn an_entry_needs_a_valid_filter_on_each_side() {
        for entry in [("", 0, "l", ""), ("#", 0, "l", "r/"), ("a", 0, "+/", ""), ("a", 0, "", "#")] {
            assert!(maps(&[entry]).is_err(), "{entry:?}");
        }
    }
}
