//! A session group as the target of relayed messages (ADR 0090). It applies each item once, however often leaders propose it.

use std::sync::Arc;

use consensus::JournaledBytes;
use mqtt::MessageRef;
use mqtt::message::EncodedMessage;

use super::Sessions;
use super::messages::MessageAge;
use crate::replica::item::{ArrivingMessage, QueueItem};
use crate::replica::relay::{AppliedMarks, RelayRecipients};
use crate::replica::session_group::SessionGroup;
use crate::routing::frame::{FrameRecipients, HOPS_MAX};
use crate::routing::groups::{MemberSelector, group_tag};

impl Sessions {
    pub(super) fn deliver_relayed(
        &mut self,
        source: SessionGroup,
        history: u32,
        items: &[(u64, RelayRecipients, Option<String>)],
        bytes: &[u8],
        whole: JournaledBytes<'_>,
    ) {
        let (Ok(encoded), true) = (EncodedMessage::check(bytes), source.is_part()) else { return };
        let arrival = ArrivingMessage::new(whole.address_of(bytes), bytes, &encoded);
        let (slot, view) = (self.ensure_relay_session(source), encoded.message());
        let mut marks = AppliedMarks::decode(&self.table[slot].facts);
        for (position, recipients, key) in items {
            if *position < marks.end(history) {
                continue;
            }
            let is_done = match *recipients {
                RelayRecipients::Subscribers { seen } => {
                    self.queue_for_subscribers(&arrival, view, MessageAge::Seen(seen))
                }
                RelayRecipients::Will => self.queue_for_subscribers(&arrival, view, MessageAge::RelayedWill),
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

    /// Delivers an item that an import has found in a relay queue for `target`. This group is that target, or the whole.
    pub(super) fn queue_imported_relay_item(
        &mut self,
        target: SessionGroup,
        item: &QueueItem,
        bytes: &[u8],
        whole: JournaledBytes<'_>,
    ) {
        let Ok(encoded) = EncodedMessage::check(bytes) else { return };
        let arrival = ArrivingMessage::new(whole.address_of(bytes), bytes, &encoded);
        match RelayRecipients::from_item(item) {
            RelayRecipients::Subscribers { .. } | RelayRecipients::Will => {
                self.queue_for_subscribers_in(target, &arrival, encoded.message())
            }
            shared => self.queue_for_shared_groups(shared, None, &arrival, encoded.message()),
        }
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
