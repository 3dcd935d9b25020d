//! Topics and filters that observers replace, see [`crate::ObserverEffects::rewrite`].

use model::{ConnId, DropReason};
use mqtt::packet::Publish;
use mqtt::topic::{ParsedFilter, valid_name};
use mqtt::{Message, MessageRef, tenant};

use crate::clients::client::State;
use crate::routing::subscriptions::Subscriptions;
use crate::shard::events::Reporter;
use crate::{ClientNames, Directory, Effects, EventKind, InvalidRewrite, Profile, Rewritable, Rewritten};

const TEXT_BYTES_MAX: usize = u16::MAX as usize;

impl Subscriptions {
    /// The rules act on the names of devices, and lead neither into a tenant nor out of it.
    pub(crate) fn rewritten_topic(&self, topic: &str, by: ClientNames<'_>, fx: &impl Effects) -> Rewritten {
        if !self.wants_event(EventKind::Publishing) {
            return Ok(None);
        }
        let Some(mut new) = fx.rewrite(Rewritable::Topic(tenant::device_name(topic)), by)? else { return Ok(None) };
        let is_valid = valid_name(&new, None);
        if let Some(own) = tenant::of(topic) {
            new = tenant::qualify(own, &new);
        }
        if is_valid && new.len() <= TEXT_BYTES_MAX && tenant::is_same_owner(topic, &new) {
            Ok(Some(new))
        } else {
            Err(InvalidRewrite)
        }
    }

    /// Returns a copy of a message with its rewritten topic, if that changes. `client` is `None` for a message of the node
    /// itself.
    pub(crate) fn rewritten_message(
        &self,
        client: Option<Profile<'_>>,
        message: &MessageRef<'_>,
        fx: &impl Effects,
    ) -> Rewritten<Message> {
        // A linked cluster has already applied its own rewrite rules to this message.
        if message.publisher == model::routing::linked::PUBLISHER {
            return Ok(None);
        }
        let client_id = tenant::device_name(str::from_utf8(message.publisher_id()).unwrap_or_default());
        let by = client.map_or(ClientNames { client_id, username: "" }, Into::into);
        let new = self.rewritten_topic(message.topic, by, fx)?;
        Ok(new.map(|topic| MessageRef { topic: &topic, ..*message }.to_message()))
    }

    /// The replacement for a filter of a SUBSCRIBE or UNSUBSCRIBE. It keeps the prefix, such as `$share/GROUP/`.
    pub(super) fn rewritten_filter(&self, slot: u32, text: &str, clients: &Directory, fx: &impl Effects) -> Rewritten {
        if !self.wants_event(EventKind::Subscribing) {
            return Ok(None);
        }
        let Some(old) = ParsedFilter::parse(text, None) else { return Ok(None) };
        let by = Profile(&clients[slot]).into();
        let Some(filter) = fx.rewrite(Rewritable::Filter(old.filter()), by)? else { return Ok(None) };
        let new = [text.strip_suffix(old.filter()).unwrap_or_default(), &filter].concat();
        // A rewrite must not change the kind of subscription (plain, shared, exclusive): the zone has allowed only the
        // requested kind.
        let is_same_kind = ParsedFilter::parse(&new, None).is_some_and(|parsed| parsed.filter() == filter);
        if is_same_kind && new.len() <= TEXT_BYTES_MAX { Ok(Some(new)) } else { Err(InvalidRewrite) }
    }

    /// The topic that a PUBLISH of a connection goes to, after its alias, its mountpoint and rewriting.
    pub fn effective_topic(
        &self,
        conn: ConnId,
        publish: &Publish<'_>,
        clients: &Directory,
        fx: &impl Effects,
    ) -> Option<String> {
        let client = &clients[clients.slot_of_conn(conn)?];
        let State::Connected { session, .. } = &client.state else { return None };
        let topic = [client.mountpoint(), session.topic_of(publish)?].concat();
        Some(self.rewritten_topic(&topic, Profile(client).into(), fx).ok().flatten().unwrap_or(topic))
    }
}

impl Reporter<'_> {
    /// Rewrites the topics of messages that the node itself publishes. A message whose topic becomes invalid is dropped.
    pub fn rewrite_all(&mut self, messages: &mut Vec<Message>, fx: &mut impl Effects) {
        messages.retain_mut(|message| match self.subscriptions.rewritten_message(None, &message.view(), fx) {
            Ok(None) => true,
            Ok(Some(new)) => {
                *message = new;
                true
            }
            Err(InvalidRewrite) => {
                self.record_drop(None, &message.view(), DropReason::InvalidTopic, fx);
                false
            }
        });
    }
}
