//! Marks the messages from the other cluster as linked, and publishes them in the local cluster.

use std::sync::Arc;

use broker::routing::linked::{PUBLISHER, RETAINED_AT};
use connectors::mqtt::Consumer;
use mqtt::{Epoch, Message, MessageRef, Properties, Property};

use super::topics::LinkTopics;
use crate::delivery::BoxFuture;
use crate::link::mark;
use crate::source::SourceChannel;

pub(super) struct LinkConsumer {
    pub channel: Arc<SourceChannel>,
    pub topics: LinkTopics,
}

impl Consumer for LinkConsumer {
    fn consume(self: Arc<Self>, received: Vec<Message>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let messages: Vec<_> = received.iter().filter_map(|message| self.filter_and_mark(message.view())).collect();
            self.channel.count_skipped(received.len() - messages.len());
            self.channel.publish(&messages).await;
        })
    }
}

impl LinkConsumer {
    fn filter_and_mark(&self, message: MessageRef<'_>) -> Option<Message> {
        if !self.topics.matches_topic(message.topic) || mark::has_link_property(&message) {
            return None;
        }
        let message = MessageRef { publisher: PUBLISHER, ..message };
        match message.properties.iter().filter_map(parse_retained_at).last().filter(|_| message.retain) {
            Some(created) => self.accept_retained_if_newer(message, created.min(message.created)),
            None => Some(message.to_message()),
        }
    }

    /// Accepts a retained message sent for a new subscription, unless this cluster has the same or a newer retained message.
    fn accept_retained_if_newer(&self, message: MessageRef<'_>, created: Epoch) -> Option<Message> {
        let own = self.channel.node.retained().find(message.topic);
        let own = own.as_ref().filter(|(_, end)| end.is_none_or(|end| end > message.created.0));
        if own.is_some_and(|(own, _)| own.view().created > created || own.view().payload == message.payload) {
            return None;
        }
        let mut list = Vec::new();
        message.properties.iter().filter(|it| parse_retained_at(*it).is_none()).for_each(|it| it.write(&mut list));
        let age = u32::try_from((message.created.0 - created.0) / 1_000).unwrap_or(u32::MAX);
        let expiry = message.expiry.map(|left| left.saturating_add(age));
        Some(MessageRef { properties: Properties::from_trusted_bytes(&list), created, expiry, ..message }.to_message())
    }
}

fn parse_retained_at(property: Property<'_>) -> Option<Epoch> {
    let Property::User((RETAINED_AT, time)) = property else { return None };
    time.parse().ok().map(Epoch)
}
