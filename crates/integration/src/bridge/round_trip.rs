//! A *round trip* is a message that a bridge sends, and gets back under a local topic that it does not forward (ADR 0131).

use mqtt::topic::{ParsedFilter, matches};

use super::setup::BridgeSetup;
use super::topics::TopicMap;
use crate::sinks::mqtt::target::Mountpoint;

/// The topics that a bridge sends.
pub(super) struct OutgoingTopics {
    filters: Vec<String>,
    mountpoint: Mountpoint,
    topics: TopicMap,
}

impl OutgoingTopics {
    pub fn new(setup: &BridgeSetup) -> OutgoingTopics {
        let filters =
            setup.forwards.iter().filter_map(|text| Some(ParsedFilter::parse(text, None)?.filter().to_owned()));
        OutgoingTopics {
            filters: filters.collect(),
            mountpoint: setup.forward_mountpoint.clone(),
            topics: setup.outgoing_topics.clone(),
        }
    }

    /// True if the bridge itself sends to the topic `remote`, and would not send a message of the topic `local` again.
    pub fn is_round_trip(&self, remote: &str, local: &str) -> bool {
        let is_mounted = |topic| self.forwards(topic) && self.topics.map(topic).is_none();
        !self.forwards(local)
            && (self.topics.source_of(remote).is_some() || self.mountpoint.unmount(remote).is_some_and(is_mounted))
    }

    fn forwards(&self, topic: &str) -> bool {
        self.filters.iter().any(|filter| matches(filter, topic))
    }
}
