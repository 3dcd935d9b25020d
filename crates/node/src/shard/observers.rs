//! The observers of one shard (decisions/structure.md#events-and-the-handle).

use std::any::Any;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use broker::replica::Records;
use broker::{
    BackpressureLookup, ClientIdentity, ClientNames, DropReason, Event, EventKind, Profile, Rewritable, Rewritten,
    Selection, Selector,
};
use mqtt::packet::SubscriptionOptions;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef};

use super::reviews::MessageReviewStarter;

/// Maximum milliseconds by which a message's creation time may be ahead of the clock, see
/// [`Observer::needs_distinct_times`].
const AHEAD_MS_MAX: u64 = 1_000;

/// The part of a feature that receives events. Each shard thread runs its own copy, so an observer must not block.
pub trait Observer: Any + Send {
    /// Returns the selection of events that the observer wants to receive.
    fn selector(&self) -> Selector;

    /// Handles a selected event. `now` is the wall clock time of the shard's current loop iteration.
    fn on_event(&mut self, event: &Event<'_>, now: Epoch);

    /// Rewrites a topic before any review, also in messages of the node itself, or rewrites a client's filter. The
    /// first observer with an answer decides. The observer must select [`Event::Publishing`] for topics, and
    /// [`Event::Subscribing`] for filters.
    fn rewrite(&self, _original: Rewritable<'_>, _by: ClientNames<'_>) -> Rewritten {
        Ok(None)
    }

    /// Returns the subscriptions that a client gets at each connect, bypassing the ACL. Requires selecting
    /// [`Event::Subscribing`].
    fn auto_subscriptions(&self, _client: Profile<'_>) -> Vec<(String, SubscriptionOptions)> {
        Vec::new()
    }

    /// True if this observer may have subscribed the client to this filter. ACL rechecks skip such a subscription.
    fn may_have_subscribed(&self, _filter: &str, _to: ClientNames<'_>) -> bool {
        false
    }

    /// Makes a message wait for a check by another process (decisions/rules.md#hook-servers). Requires selecting
    /// [`Event::Publishing`]. The first observer that returns a review decides. Also called for wills and the messages of
    /// [`crate::Publisher::publish`].
    fn review(
        &mut self,
        _client: Option<Profile<'_>>,
        _message: &MessageRef<'_>,
        _now: Epoch,
    ) -> Option<MessageReviewStarter> {
        None
    }

    /// Called instead of [`Observer::review`] for a message that cannot wait: one from an observer, or a will from the Raft
    /// log.
    fn review_skipped(&mut self, _client: Option<Profile<'_>>, _message: &MessageRef<'_>, _now: Epoch) {}

    /// Returns the next message that the observer publishes because of an event. The events of that message are delivered
    /// before the next call. The observer must limit the length of such chains.
    fn next_follow_up(&mut self) -> Option<Message> {
        None
    }

    /// True if the observer produces records for buffers that hold publishers back (decisions/rules.md#buffers-in-the-raft-log). Read whenever the selector is
    /// read.
    fn has_buffers(&self) -> bool {
        false
    }

    /// Checks for back-pressure: calls `of` for each sink buffer that would get a record of this [`Event::Published`], and
    /// returns the first reason for a refusal. Without one, returns the messages that the observer would publish.
    fn preview(
        &self,
        _event: &Event<'_>,
        _now: Epoch,
        _of: BackpressureLookup<'_>,
    ) -> Result<Vec<Message>, DropReason> {
        Ok(Vec::new())
    }

    /// Returns the sink records that the observer has produced; the shard takes them after events. The message that caused
    /// them is acknowledged once a Raft quorum has stored them.
    fn pending_records(&mut self) -> Option<&mut Records> {
        None
    }

    /// Receives the guard that delays a message's acknowledgement. Called only if some observer has asked for such a delay.
    fn on_ack_hold(&mut self, _hold: &Arc<AckHold>) {}

    /// Handles a message that matches the observer's subscriptions, see [`crate::Node::add_subscriber`].
    fn on_message(&mut self, _message: &MessageRef<'_>, _now: Epoch) {}

    /// Called at the end of a loop iteration that had events. This is the time to hand a batch to another thread.
    fn end_turn(&mut self) {}

    /// Returns the texts and records of [`Event::RuleRan`] for the observer's last event. Only called for message traces.
    fn rule_trace_texts(&self) -> (Vec<String>, Vec<u64>) {
        Default::default()
    }

    /// True if the observer needs a unique creation time for each message. These times may be up to a second ahead of the
    /// clock.
    fn needs_distinct_times(&self) -> bool {
        false
    }
}

/// Guard that delays the acknowledgement of a message until the guard is dropped, on any thread.
pub struct AckHold(pub(super) Box<dyn Fn() + Send + Sync>);

impl Drop for AckHold {
    fn drop(&mut self) {
        self.0();
    }
}

/// A task that a feature runs on the observers of a shard.
pub type ObserverTask = Box<dyn FnOnce(&mut Observers) + Send>;

/// The observers with their ids, and the index of their selectors.
#[derive(Default)]
pub struct Observers {
    pub(crate) list: Vec<(u64, Box<dyn Observer>)>,
    /// True if the list or a selector has changed since [`Observers::reload_selectors`].
    pub(crate) has_changed: bool,
    pub(super) selection: Selection,
    /// True if some observer needs to see received packets before the state machine. `watch_output` is the same for sent
    /// packets.
    pub(super) watch_input: bool,
    pub(super) watch_output: bool,
    pub(super) have_buffers: bool,
    /// True if some observer got an event in this loop iteration. `may_follow_up`: an observer may have a message to
    /// publish.
    pub(super) has_events: bool,
    pub(super) may_follow_up: bool,
    /// For each connection, the topics that observers have republished or redirected its messages to while a peer lane is
    /// full. The connection is also paused if one of these topics is routed to the full lane.
    pub(super) follow_up_topics: BTreeMap<u32, Vec<String>>,
    /// Subscribers that wait until all nodes know their filters.
    pub(super) unrouted: Vec<(broker::Ticket, tokio::sync::oneshot::Sender<()>)>,
    /// The creation time of the last message; `None` unless an observer needs unique times.
    last_time: Option<u64>,
    /// Clients whose [`Event::Closed`] is wanted, by connection. The state machine forgets a client before its socket is
    /// closed.
    pub(super) clients: BTreeMap<u32, (String, SocketAddr)>,
    /// For each connection, the number of unwritten output bytes that were already reported to observers.
    reported_bytes: BTreeMap<u32, usize>,
}

impl Observers {
    /// Reads the selectors again. The caller must then call [`Observers::track_client`] again for all connected clients.
    pub(super) fn reload_selectors(&mut self) {
        let observers = || self.list.iter().map(|(_, observer)| observer);
        self.selection = Selection::new(&observers().map(|observer| observer.selector()).collect::<Vec<_>>());
        let needs_times = observers().any(|observer| observer.needs_distinct_times());
        self.have_buffers = observers().any(|observer| observer.has_buffers());
        self.last_time = needs_times.then(|| self.last_time.unwrap_or(0));
        self.watch_input = needs_times || self.selection.wants_event_kind(EventKind::PacketsReceived);
        self.watch_output = self.selection.wants_event_kind(EventKind::PacketsSent)
            || self.selection.wants_event_kind(EventKind::Closed);
        self.clients.clear();
        self.reported_bytes.retain(|_, _| self.watch_output);
    }

    /// Gives an event to the observers that have selected it.
    #[inline(never)]
    pub(super) fn notify(&mut self, event: &Event<'_>, now: Epoch) {
        if self.selection.wants_event_kind(event.kind()) {
            let (client, message) = event.client_and_message();
            let selected = self.selection.matching_observers(event.kind(), client, message);
            for at in &selected {
                self.list[*at].1.on_event(event, now);
                (self.has_events, self.may_follow_up) = (true, true);
            }
            if let Event::Published { message, .. } = event
                && self.selection.wants_event_kind(EventKind::RuleRan)
                && !self.selection.matching_observers(EventKind::RuleRan, None, Some(message)).is_empty()
            {
                for (texts, records) in &Vec::from_iter(selected.iter().map(|at| self.list[*at].1.rule_trace_texts())) {
                    texts.iter().for_each(|text| self.notify(&Event::RuleRan { message, text, records }, now));
                }
            }
        }
    }

    pub(super) fn deliver_message(&mut self, id: u64, message: &MessageRef<'_>, now: Epoch) {
        if let Some((_, observer)) = self.list.iter_mut().find(|(other, _)| *other == id) {
            observer.on_message(message, now);
            (self.has_events, self.may_follow_up) = (true, true);
        }
    }

    pub(super) fn next_follow_up(&mut self) -> Option<Message> {
        let observers = self.may_follow_up.then_some(&mut self.list)?;
        let next = observers.iter_mut().find_map(|(_, observer)| observer.next_follow_up());
        self.may_follow_up = next.is_some();
        next
    }

    /// [`Observer::preview`] of all observers. Each also sees the follow-ups of the others.
    pub(super) fn preview(
        &self,
        event: &Event<'_>,
        now: Epoch,
        of: BackpressureLookup<'_>,
    ) -> Result<Vec<Message>, DropReason> {
        let ((client, message), mut all) = (event.client_and_message(), Vec::new());
        for at in self.selection.matching_observers(event.kind(), client, message) {
            for follow_up in self.list[at].1.preview(event, now, of)? {
                let (message, is_retained) = (&follow_up.view(), false);
                let event = Event::Published { client: None, message, is_retained, is_dup: false, is_lowered: false };
                let others = self.selection.matching_observers(event.kind(), None, Some(message));
                others
                    .into_iter()
                    .filter(|it| *it != at)
                    .try_for_each(|it| self.list[it].1.preview(&event, now, of).map(drop))?;
                all.push(follow_up);
            }
        }
        Ok(all)
    }

    pub(super) fn take_records(&mut self, take: impl FnMut(&mut Records)) {
        let all = self.list.iter_mut().filter_map(|(_, observer)| observer.pending_records());
        all.filter(|records| records.wants_hold || !records.is_empty()).for_each(take);
    }

    pub(super) fn share_ack_hold(&mut self, hold: AckHold) {
        let hold = Arc::new(hold);
        self.list.iter_mut().for_each(|(_, observer)| observer.on_ack_hold(&hold));
    }

    pub(super) fn end_turn(&mut self) {
        if std::mem::take(&mut self.has_events) {
            self.list.iter_mut().for_each(|(_, observer)| observer.end_turn());
        }
    }

    pub(super) fn review(
        &mut self,
        client: Option<Profile<'_>>,
        message: &MessageRef<'_>,
        now: Epoch,
    ) -> Option<MessageReviewStarter> {
        let selected =
            self.selection.matching_observers(EventKind::Publishing, client.map(Profile::identity), Some(message));
        selected.into_iter().find_map(|at| self.list[at].1.review(client, message, now))
    }

    pub(super) fn review_skipped(&mut self, client: Option<Profile<'_>>, message: &MessageRef<'_>, now: Epoch) {
        for at in self.selection.matching_observers(EventKind::Publishing, client.map(Profile::identity), Some(message))
        {
            self.list[at].1.review_skipped(client, message, now);
        }
    }

    pub(super) fn is_event_wanted(&self, kind: EventKind, client: ClientIdentity<'_>) -> bool {
        !self.selection.matching_observers(kind, Some(client), None).is_empty()
    }

    /// Records the client of a connection if an observer wants the event for the closing of its socket.
    pub(super) fn track_client(&mut self, conn: u32, client: ClientIdentity<'_>) {
        if self.is_event_wanted(EventKind::Closed, client) {
            self.clients.insert(conn, (client.client_id.to_owned(), client.peer));
        }
    }

    /// Returns the time of creation for the next message of a client.
    pub(super) fn next_message_time(&mut self, now: Epoch) -> Epoch {
        let Some(last) = &mut self.last_time else { return now };
        let next = now.0.max(*last + 1);
        *last = if next > now.0 + AHEAD_MS_MAX { now.0 } else { next };
        Epoch(*last)
    }

    /// Returns the output that was added since the last call.
    pub(super) fn take_unreported_output(&mut self, conn: u32, out: &OutputBuffer) -> Vec<u8> {
        let mut seen = self.reported_bytes.get(&conn).copied().unwrap_or_default();
        let mut fresh = Vec::new();
        for piece in out.unwritten_slices() {
            let known = seen.min(piece.len());
            fresh.extend_from_slice(&piece[known..]);
            seen -= known;
        }
        self.mark_output_reported(conn, out.len());
        fresh
    }

    /// Records that all `waiting` bytes of a connection's output have been reported to observers.
    #[cold]
    pub(super) fn mark_output_reported(&mut self, conn: u32, waiting: usize) {
        match waiting {
            0 => self.reported_bytes.remove(&conn),
            _ => self.reported_bytes.insert(conn, waiting),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_messages_of_one_moment_get_different_times() {
        let mut observers = Observers { last_time: Some(0), ..Observers::default() };
        let times = [10, 10, 11, 20].map(|now| observers.next_message_time(Epoch(now)).0);
        assert_eq!(times, [10, 11, 12, 20]);
        let last = (0..5_000).map(|_| observers.next_message_time(Epoch(20)).0).max();
        assert!(last.is_some_and(|last| last <= 20 + AHEAD_MS_MAX), "{last:?}");
    }
}
