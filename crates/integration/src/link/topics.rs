//! The entries `topic.ID.*` of a bridge: filters with a prefix on each side.

use std::sync::Arc;

use mqtt::topic::{ParsedFilter, matches, valid_name};
use mqtt::{MessageRef, Properties, Property, QoS, tenant};

use super::target::Mountpoint;

/// The entries of one direction, in the order of their precedence.
#[derive(Clone, Default)]
pub(crate) struct TopicMap(Arc<[Entry]>);

#[derive(Clone)]
struct Entry {
    /// The subscription on the side where the messages come from, with its prefix.
    subscription: String,
    /// The same without `$share/GROUP/`, which no topic has. Neither have the two prefixes.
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
                let subscription = format!("{removed}{}", topic.filter);
                if removed.contains(['+', '#']) {
                    return Err(format!("the prefix {removed:?} must have no wildcards"));
                }
                let Some(filter) = ParsedFilter::parse(&subscription, None).map(|it| it.filter().to_owned()) else {
                    return Err(format!("{subscription:?} is no topic filter"));
                };
                let [removed, added] = [removed, added].map(|prefix| without_group(prefix));
                let qos = QoS::from_bits(topic.qos).unwrap_or_default();
                list.extend(is_used.then_some(Entry { subscription, filter, qos, removed, added }));
            }
        }
        Ok([outgoing, incoming].map(|list| TopicMap(list.into())))
    }

    /// Returns all that crosses in one direction: these entries, and then the other subscriptions with their mount point.
    pub fn and_mounted<'a>(
        &self,
        subscriptions: impl Iterator<Item = &'a String>,
        mountpoint: &Mountpoint,
    ) -> TopicMap {
        let mounted = subscriptions.filter_map(|subscription| {
            let (filter, added) = (ParsedFilter::parse(subscription, None)?.filter().to_owned(), mountpoint.mount("")?);
            Some(Entry {
                subscription: subscription.clone(),
                filter,
                qos: QoS::ExactlyOnce,
                removed: String::new(),
                added,
            })
        });
        TopicMap(self.0.iter().cloned().chain(mounted).collect())
    }

    /// True if a message that goes out by this map gets the topic `remote`, and one of the topic `local` would not go out again.
    /// Such a *round trip* is no loop (decisions/rules.md#fixed-client-ids).
    pub fn is_round_trip(&self, remote: &str, local: &str) -> bool {
        self.map(local).is_none() && self.source_of(remote).is_some()
    }

    pub fn filters(&self) -> impl Iterator<Item = (&str, QoS)> {
        self.0.iter().map(|entry| (entry.subscription.as_str(), entry.qos))
    }

    /// Returns a topic that is mapped to this one.
    fn source_of(&self, mapped: &str) -> Option<String> {
        let mut sources =
            self.0.iter().filter_map(|entry| Some([&entry.removed, mapped.strip_prefix(&entry.added)?].concat()));
        sources.find(|source| self.map(source).is_some_and(|(topic, _)| topic.as_deref() == Some(mapped)))
    }

    /// Returns the properties of a message that crosses in the opposite direction, and gets the topic `crossed`. Its Response
    /// Topic becomes the one whose answer these entries carry back to the requester. Without such an entry it stays.
    pub fn request_properties<'a>(
        &self,
        request: &MessageRef<'a>,
        crossed: &str,
        buffer: &'a mut Vec<u8>,
    ) -> Properties<'a> {
        let response =
            request.properties.find(|it| if let Property::ResponseTopic(name) = it { Some(name) } else { None });
        // The devices of a tenant do not see its prefix.
        let source = response.and_then(|name| self.source_of(&tenant::stored_name(tenant::of(request.topic), name)));
        let source =
            source.filter(|it| tenant::is_same_owner(it, crossed) && valid_name(tenant::device_name(it), None));
        let Some(source) = source else { return request.properties };
        for property in request.properties.iter() {
            match property {
                Property::ResponseTopic(_) => Property::ResponseTopic(tenant::device_name(&source)).write(buffer),
                other => other.write(buffer),
            }
        }
        Properties::from_trusted_bytes(buffer)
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

fn without_group(prefix: &str) -> String {
    let name = format!("{prefix}x");
    ParsedFilter::parse(&name, None).and_then(|it| it.filter().strip_suffix('x')).unwrap_or(prefix).to_owned()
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
    fn the_group_of_a_shared_prefix_is_only_in_the_subscription() {
        let [out, back] = maps(&[("#", 1, "orders/", "$share/plant/site/7/")]).unwrap();
        assert_eq!(back.filters().next().unwrap().0, "$share/plant/site/7/#");
        assert_eq!(back.map("site/7/valve").unwrap().0.unwrap(), "orders/valve");
        assert_eq!(out.map("orders/valve").unwrap().0.unwrap(), "site/7/valve");
    }

    #[test]
    fn a_mountpoint_has_only_the_topics_that_no_entry_takes() {
        let [out, _] = maps(&[("#", 1, "l/", "r/")]).unwrap();
        let forwards = ["l/#", "$share/g/replies/#"].map(str::to_owned);
        let all = out.and_mounted(forwards.iter(), &Mountpoint::new("plant", "").unwrap());
        let sources = ["r/a", "plant/replies/1", "plant/l/a", "plant/other", "replies/1"].map(|it| all.source_of(it));
        assert_eq!(sources, [Some("l/a".into()), Some("replies/1".into()), None, None, None]);
    }

    #[test]
    fn an_entry_needs_a_valid_filter_on_each_side() {
        for entry in [("", 0, "l", ""), ("#", 0, "l", "r/"), ("a", 0, "+/", ""), ("a", 0, "", "#")] {
            assert!(maps(&[entry]).is_err(), "{entry:?}");
        }
    }
}
