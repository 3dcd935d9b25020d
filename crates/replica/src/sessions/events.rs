//! Events of sessions that no shard has. Every node applies a Raft log entry, but only one reports its events. They change
//! no replicated state.

use consensus::{NodeKey, codec};
use model::assignment::is_marker;
use model::{DropReason, QueueStepKind, SessionChange};

use super::Sessions;
use crate::notice::{FetchPurpose, Notice, SessionEvent, StoredProfile, UNREAD_DROPS_MAX};
use crate::queues::item::QueueItem;
use crate::request::{ConnectionFacts, SessionUpdate};
use crate::session::Session;

impl Sessions {
    /// Reports a session change to a shard of this node. A session with expiry 0 is skipped, as the shard of its connection
    /// reports it.
    pub(super) fn report_change(&mut self, shard: Option<u16>, slot: u32, change: SessionChange) {
        if let Some(shard) = shard.filter(|_| self.wanted.sessions && self.table[slot].rules.expiry > 0)
            && let Some(notice) = self.event_notice(slot, SessionEvent::Changed(change))
        {
            self.notify_shard(shard, notice);
        }
    }

    /// Like [`Sessions::report_change`], for the node and the shard of the connection that causes the change.
    pub(super) fn report_change_to(&mut self, (node, shard): (NodeKey, u16), slot: u32, change: SessionChange) {
        if self.at.own == Some(node) {
            self.report_change(Some(shard), slot, change);
        } else if self.audience.open_guest(node).is_some_and(|guest| guest.settings().wants_session_events)
            && self.table[slot].rules.expiry > 0
            && let Some(notice) = self.event_notice(slot, SessionEvent::Changed(change))
        {
            self.notify_node(node, shard, notice);
        }
    }

    /// The shard for events that no connection has caused, if this node is the one to report them.
    pub(super) fn reporting_shard(&self) -> Option<u16> {
        self.at.is_author.then_some(0)
    }

    /// Reports the change that an operator is about to make to a session without a connection.
    pub(super) fn report_operator_change(&mut self, node: NodeKey, slot: u32, change: &SessionUpdate<'_>) {
        let find = |filter: &str| self.table[slot].subscriptions.iter().find(|own| *own.filter == *filter);
        let event = match change {
            SessionUpdate::Subscribe(new) if is_marker(&new.filter) => None,
            SessionUpdate::Unsubscribe(filter) if is_marker(filter) => None,
            SessionUpdate::Subscribe(new) => {
                Some(SessionEvent::Subscribed { subscription: new.clone(), is_new: find(&new.filter).is_none() })
            }
            SessionUpdate::Unsubscribe(filter) => find(filter).cloned().map(SessionEvent::Unsubscribed),
            SessionUpdate::End => {
                Some(SessionEvent::Changed(SessionChange::Terminated(model::ending::ConnectionEndCause::Kicked.name())))
            }
            _ => None,
        };
        if let Some(notice) = event.and_then(|event| self.event_notice(slot, event)) {
            self.notify_node(node, 0, notice);
        }
    }

    fn event_notice(&self, slot: u32, event: SessionEvent) -> Option<Notice> {
        Some(Notice::Event(session_profile(&self.table[slot])?, Box::new(event)))
    }

    /// Returns the client's profile for the observer events about its will, if this node reports those events.
    pub(super) fn profile_for_will_events(&self, session: &Session) -> Option<Box<StoredProfile>> {
        (self.wanted.wills && self.at.is_author).then(|| session_profile(session)).flatten()
    }

    pub(super) fn reports_drops(&self) -> bool {
        self.wanted.drops && self.at.is_author
    }

    /// Reports the messages of a backlog that are about to be removed, as they have expired.
    pub(super) fn report_expired(&mut self, slot: u32) {
        if self.reports_drops() {
            let queue = self.table[slot].queue();
            let expired = queue.backlog.iter(0).filter(|item| item.expires_at() <= self.at.unix);
            let expired = expired.take(UNREAD_DROPS_MAX).collect();
            self.report_drops(slot, expired, DropReason::Expired);
        }
    }

    /// Like [`Sessions::report_expired`], for the work queue of a shared group. Only a message trace shows these.
    pub(super) fn report_expired_work(&mut self, key: &str) {
        if let Some(queue) = self.work_queues.get(key).filter(|_| self.trace.is_some() && self.at.is_author) {
            let expired = queue.backlog.iter(0).filter(|item| item.expires_at() <= self.at.unix);
            let expired = Vec::from_iter(expired.take(UNREAD_DROPS_MAX));
            self.trace_items(expired, (None, Some(key)), QueueStepKind::Dropped(DropReason::Expired));
        }
    }

    #[cold]
    pub(super) fn report_drops(&mut self, slot: u32, items: Vec<QueueItem>, reason: DropReason) {
        self.trace_items(items.iter().copied(), (Some(slot), None), QueueStepKind::Dropped(reason));
        if !self.wanted.drop_events {
            return;
        }
        for item in items {
            if let Some(client) = session_profile(&self.table[slot]) {
                self.give_read_task(0, FetchPurpose::Dropped(client, reason), item.into());
            }
        }
    }
}

fn session_profile(session: &Session) -> Option<Box<StoredProfile>> {
    let facts: ConnectionFacts<'_> = codec::take(&mut &*session.facts)?;
    Some(Box::new(StoredProfile {
        id: session.id.to_string(),
        username: facts.username.map(Into::into),
        peer: facts.peer,
        level: facts.level,
        mount: facts.mount.into(),
        listener: facts.listener_id().into(),
    }))
}
