//! A session group as the target of relayed messages (decisions/replication.md#relay-queues). It applies each item once, however often leaders propose it.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{JournaledBytes, NodeKey};
use model::routing::frame::{FrameRecipients, HOPS_MAX};
use model::routing::groups::{MemberSelector, group_tag};
use model::routing::routes::split_shared_filter;
use model::routing::subscription::Target;
use model::{Options, SessionGroup};
use mqtt::MessageRef;
use mqtt::message::EncodedMessage;

use super::Sessions;
use super::messages::MessageAge;
use crate::queues::item::{ArrivingMessage, QueueItem};
use crate::records::{RECORDS, buffer_parameters};
use crate::relays::ended::EndedSubscription;
use crate::relays::formats::{AppliedMarks, OUT_OF_TOUCH, RelayRecipients};
use crate::request::Subscription;
use crate::session::DetachReason;

impl Sessions {
    pub(super) fn deliver_relayed(
        &mut self,
        source: SessionGroup,
        history: u32,
        items: &[(u64, RelayRecipients, Option<String>)],
        bytes: &[u8],
        proposal: JournaledBytes<'_>,
    ) {
        let (Ok(encoded), true) = (EncodedMessage::check(bytes), source.is_subgroup()) else { return };
        let arrival = ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded);
        let (slot, view) = (self.ensure_relay_session(source), encoded.message());
        let mut marks = AppliedMarks::decode(&self.table[slot].facts);
        for (position, recipients, key) in items {
            if *position < marks.end(history) {
                continue;
            }
            let is_done = match *recipients {
                RelayRecipients::Subscribers { seen } => {
                    self.queue_for_subscribers(&arrival, view, MessageAge::Relayed(seen))
                }
                RelayRecipients::Will => self.queue_for_subscribers(&arrival, view, MessageAge::RelayedWill),
                RelayRecipients::Buffer => {
                    self.append_relayed_record(&arrival, view);
                    true
                }
                shared => {
                    self.queue_for_shared_groups(shared, key.as_deref(), &arrival, view);
                    true
                }
            };
            if !is_done {
                break;
            }
            marks.advance(history, position.saturating_add(1));
        }
        // The size of the facts stays the same, so the session needs no new accounting.
        self.table[slot].facts.iter_mut().zip(marks.encode()).for_each(|(old, new)| *old = new);
    }

    /// Delivers an item that an import has found in a relay queue for `target`. This group is that target, or the undivided group.
    pub(super) fn queue_imported_relay_item(
        &mut self,
        target: SessionGroup,
        item: &QueueItem,
        bytes: &[u8],
        proposal: JournaledBytes<'_>,
    ) {
        let Ok(encoded) = EncodedMessage::check(bytes) else { return };
        let arrival = ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded);
        match RelayRecipients::from_item(item) {
            RelayRecipients::Subscribers { .. } | RelayRecipients::Will => {
                self.queue_for_subscribers_in(target, item.group as usize, &arrival, encoded.message())
            }
            RelayRecipients::Buffer => self.append_relayed_record(&arrival, encoded.message()),
            shared => self.queue_for_shared_groups(shared, None, &arrival, encoded.message()),
        }
    }

    fn append_relayed_record(&mut self, arrival: &ArrivingMessage<'_>, view: &MessageRef<'_>) {
        let Some(id) = str::from_utf8(view.publisher).ok().filter(|id| id.starts_with(RECORDS)) else { return };
        let (nobody, terms) = (NodeKey::from_uuid([0; 16]), buffer_parameters(id));
        let slot = self.table.find(id).unwrap_or_else(|| self.begin_session(nobody, terms, DetachReason::Prepared));
        let like = QueueItem { options: Options { qos: 1, ..Options::default() }.pack(), ..QueueItem::default() };
        self.change_queue(slot, |editor| editor.publish(arrival, like));
    }

    /// Remembers a subscription that has just ended. Its UNSUBACK waits until all nodes have seen this entry. So a message that
    /// is published after the UNSUBACK never matches the subscription.
    pub(super) fn keep_ended_subscription(&mut self, slot: u32, subscription: Subscription) {
        debug_assert!(self.group.is_subgroup(), "only the image of a subgroup may have ended subscriptions");
        let (session, ended_in) = (&self.table[slot], self.at.index);
        self.counters.subscribed_in = ended_in;
        if !self.filters.groups.contains_key(&subscription.filter) {
            let (id, created_at) = (session.id.clone(), session.created_at);
            self.ended.push(EndedSubscription { id, created_at, subscription, ended_in, ended_at: self.at.unix });
        }
    }

    /// Adds the plain subscriptions that have ended after the entry `seen`, and so were in force for the publisher. A session
    /// gets one copy for a filter, however often it has subscribed to it.
    pub(super) fn add_ended_subscribers(&mut self, message: &MessageRef<'_>, seen: u64, targets: &mut Vec<Target>) {
        let all = self.ended.after(seen & !OUT_OF_TOUCH);
        let (count, mut added) = (all.len(), BTreeSet::new());
        // An UNSUBACK does not wait for a node that is cut off. For a message from such a node, compare the clocks too.
        for ended in all.filter(|ended| seen & OUT_OF_TOUCH == 0 || message.created.0 <= ended.ended_at) {
            let filter = &ended.subscription.filter;
            if split_shared_filter(filter).is_none()
                && mqtt::topic::matches(filter, message.topic)
                && let Some(target) = self.former_subscriber(ended)
                && self.table[target.session()].subscriptions.binary_search_by(|own| own.filter.cmp(filter)).is_err()
                && added.insert((target.session(), filter))
            {
                targets.push(target);
            }
        }
        self.spend_budget(count as u64);
    }

    /// The session that was the last member, in this subgroup, of the shared group with this tag.
    pub(super) fn last_member(&self, tag: u32) -> Option<Target> {
        let is_it = |key: &str| split_shared_filter(key).is_some() && group_tag(key) == tag;
        self.former_subscriber(self.ended.after(0).find(|ended| is_it(&ended.subscription.filter))?)
    }

    fn former_subscriber(&self, ended: &EndedSubscription) -> Option<Target> {
        let slot = self.table.find(&ended.id).filter(|slot| self.table[*slot].created_at == ended.created_at)?;
        Some(Target::new(slot, ended.subscription.options))
    }

    fn queue_for_shared_groups(
        &mut self,
        recipients: RelayRecipients,
        key: Option<&str>,
        arrival: &ArrivingMessage<'_>,
        view: &MessageRef<'_>,
    ) {
        match (recipients, key) {
            (RelayRecipients::Member { pick, is_inherited, .. }, Some(key)) => {
                self.queue_relayed_shared(key, pick, is_inherited, arrival)
            }
            (RelayRecipients::Member { tag, pick, is_inherited }, None) => {
                let is_it = |key: &Arc<str>| group_tag(key) == tag;
                match self.shared_groups_matching(view.topic).into_iter().find(is_it) {
                    Some(key) => self.queue_relayed_shared(&key, pick, is_inherited, arrival),
                    None => self.relay(self.group, arrival, recipients),
                }
            }
            _ => self.queue_shared_will(arrival, view.topic),
        }
    }

    pub(super) fn queue_relayed_shared(
        &mut self,
        key: &str,
        pick: MemberSelector,
        is_inherited: bool,
        arrival: &ArrivingMessage<'_>,
    ) {
        let reach = if is_inherited { FrameRecipients::Picks(HOPS_MAX) } else { FrameRecipients::Everyone };
        self.queue_shared(key, pick, reach, arrival);
    }
}
