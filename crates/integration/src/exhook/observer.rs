//! The observer on the shards: it queues notifications, and passes messages to the hook servers, which may change them.

use std::sync::Arc;

use broker::{Event, Profile, Selector, SelectorScope};
use mqtt::{Epoch, MessageRef};
use node::{MessageReviewStarter, Observer};

use super::chain::HookChain;
use super::hooks::Hook;
use super::requests::event_message_proto;
use super::server::encode_notification_record;
use crate::delivery::Record;
use crate::events::{EventState, event_order_key, published_event};

#[derive(Clone)]
pub(super) struct HookObserver {
    pub chain: Arc<HookChain>,
    pub state: EventState,
}

impl HookObserver {
    fn notify(&self, hook: Hook, event: &Event<'_>, now: Epoch) {
        let topic = event.client_and_message().1.map_or("", |message| message.topic);
        let mut receivers = self.chain.members.iter().filter(|member| member.has_hook_for(hook, topic)).peekable();
        if receivers.peek().is_some()
            && let Some(request) = self.chain.requests.encode_notification(event, &self.state, now)
        {
            let (key, data) = (event_order_key(event), encode_notification_record(hook, request));
            receivers.for_each(|member| member.notifications.push(Record::new(key, now, &data)));
        }
    }
}

impl Observer for HookObserver {
    fn selector(&self) -> Selector {
        let hooks = self.chain.members.iter().flat_map(|member| &member.hooks).flat_map(|hooks| &hooks.0);
        hooks.fold(Selector::new(&[], SelectorScope::All), |selector, (hook, filters)| {
            selector.and(
                hook.kinds(),
                if filters.is_empty() { SelectorScope::All } else { SelectorScope::Topics(filters.clone()) },
            )
        })
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        self.state.record_publisher(event);
        if let Some(hook) = Hook::from_event(event) {
            self.notify(hook, event, now);
        }
    }

    fn review(
        &mut self,
        client: Option<Profile<'_>>,
        message: &MessageRef<'_>,
        now: Epoch,
    ) -> Option<MessageReviewStarter> {
        self.chain.members.iter().find(|member| member.has_hook_for(Hook::Publish, message.topic))?;
        let (chain, message) =
            (self.chain.clone(), event_message_proto(&published_event(client, message), &self.state, now)?);
        Some(Box::new(move |done| {
            chain.delivery.clone().spawn(async move { done(chain.review_message(message).await) });
        }))
    }

    fn review_skipped(&mut self, client: Option<Profile<'_>>, message: &MessageRef<'_>, now: Epoch) {
        self.notify(Hook::Publish, &published_event(client, message), now);
    }
}
