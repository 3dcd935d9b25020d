//! The observers of one shard (ADR 0037).

use std::any::Any;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use broker::replicated::{Buffer, Records};
use broker::{
    ClientIdentity, ClientNames, DropReason, Event, EventKind, Interception, Profile, Rewritable, Rewritten,
    Selection, Selector,
};
use mqtt::packet::SubscriptionOptions;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef};

use super::reviews::Review;

/// Largest difference between the time of a message and the clock, see [`Observer::needs_distinct_times`].
const AHEAD_MS_MAX: u64 = 1_000;

/// The part of a feature that hears events. Each shard thread runs its own copy, so an observer must not block.
pub trait Observer: Any + Send {
    /// The events that it wants.
    fn selector(&self) -> Selector;

    /// Takes a selected event. `now` is the wall clock of the shard's turn.
    fn event(&mut self, event: &Event<'_>, now: Epoch);

    /// Replaces a topic before any interception, also in messages of the node itself, or the filter of a client. The first observer
    /// with an answer decides. It must select [`Event::Publishing`] for its topics, and [`Event::Subscribing`] for filters.
    fn rewrite(&self, _original: Rewritable<'_>, _by: ClientNames<'_>) -> Rewritten {
        Ok(None)
    }

    /// The subscriptions that a client gets at each connect, without the ACL. It must select [`Event::Subscribing`].
    fn subscriptions(&self, _client: Profile<'_>) -> Vec<(String, SubscriptionOptions)> {
        Vec::new()
    }

    /// True if it may have given a client this filter. Later checks of the ACL then leave the subscription alone.
    fn grants(&self, _filter: &str, _to: ClientNames<'_>) -> bool {
        false
    }

    /// Takes [`Event::Publishing`] instead of [`Observer::event`]. The message is as earlier observers have left it.
    fn intercept(&mut self, client: Profile<'_>, message: &MessageRef<'_>, now: Epoch) -> Interception {
        self.event(&Event::Publishing { client, message }, now);
        Interception::Pass
    }

    /// Lets a message wait for another process, after all interceptions (ADR 0040). It must select [`Event::Publishing`]. The first
    /// observer with a review decides. Wills and the messages of [`crate::Publisher::publish`] come here too.
    fn review(
        &mut self,
        _client: Option<Profile<'_>>,
        _message: &MessageRef<'_>,
        _now: Epoch,
    ) -> Option<Review> {
        None
    }

    /// Takes the place of [`Observer::review`] for a message that cannot wait: a follow-up, or a will of the Raft log.
    fn review_skipped(&mut self, _client: Option<Profile<'_>>, _message: &MessageRef<'_>, _now: Epoch) {}

    /// Takes the next message that it publishes because of an event. The events of that message come before the next call. The
    /// observer must bound such chains.
    fn follow_up(&mut self) -> Option<Message> {
        None
    }

    /// True if it makes records for buffers in the Raft log (ADR 0043). Read together with the selector.
    fn has_buffers(&self) -> bool {
        false
    }

    /// Returns the first result of `of` among the buffers that would get a record of this [`Event::Published`]. It changes nothing.
    fn blockage(&self, _event: &Event<'_>, _now: Epoch, _of: BlockageOf<'_>) -> Option<DropReason> {
        None
    }

    /// These records, which the shard takes after events. The acknowledgement of their message waits until a quorum of disks has them.
    fn records(&mut self) -> Option<&mut Records> {
        None
    }

    /// Takes the hold that the records of some observer have asked for.
    fn hold(&mut self, _hold: &Arc<Hold>) {}

    /// Takes a message of its subscriptions, see [`crate::Node::subscriber`].
    fn message(&mut self, _message: &MessageRef<'_>, _now: Epoch) {}

    /// Called at the end of a turn with events: the time to hand a batch to another thread.
    fn end_turn(&mut self) {}

    /// The texts of [`Event::RuleRan`] for its last event. Only a message trace asks.
    fn rules_run(&self) -> Vec<String> {
        Vec::new()
    }

    /// True if it tells equal messages apart by their times of creation. These are up to a second ahead of the clock then.
    fn needs_distinct_times(&self) -> bool {
        false
    }
}

/// Tells why a buffer takes no record now.
pub type BlockageOf<'a> = &'a dyn Fn(&Buffer) -> Option<DropReason>;

/// Delays the acknowledgement of a message until it is dropped, on any thread.
pub struct Hold(pub(super) Box<dyn Fn() + Send + Sync>);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0();
    }
}

/// Work of a feature on the observers of a shard.
pub type ObserverTask = Box<dyn FnOnce(&mut Observers) + Send>;

/// The observers with their ids, and the index of their selectors.
#[derive(Default)]
pub struct Observers {
    pub(crate) list: Vec<(u64, Box<dyn Observer>)>,
    /// The list or a selector has changed since [`Observers::renew`].
    pub(crate) has_changed: bool,
    pub(super) selection: Selection,
    /// Some observer needs to see packets before the machine does, or before they are written.
    pub(super) watch_input: bool,
    pub(super) watch_output: bool,
    pub(super) have_buffers: bool,
    /// Some observer has had an event in this turn, and since the last follow-up.
    pub(super) has_events: bool,
    pub(super) may_follow_up: bool,
    /// The topics of the last follow-ups of each connection, while a lane is full. Back-pressure counts them as its own.
    pub(super) follow_up_topics: BTreeMap<u32, Vec<String>>,
    /// Subscribers that wait until all nodes know their filters.
    pub(super) unrouted: Vec<(broker::Ticket, tokio::sync::oneshot::Sender<()>)>,
    /// The time of the last message, while times have to be distinct.
    last_time: Option<u64>,
    /// Clients whose [`Event::Closed`] is wanted, by connection. The machine knows a client only while it is connected.
    pub(super) clients: BTreeMap<u32, (String, SocketAddr)>,
    /// Bytes of waiting output that have been reported, by connection.
    reported_bytes: BTreeMap<u32, usize>,
}

impl Observers {
    /// Reads the selectors again. The caller must [`Observers::remember`] the connected clients anew.
    pub(super) fn renew(&mut self) {
        let observers = || self.list.iter().map(|(_, observer)| observer);
        self.selection = Selection::new(&observers().map(|observer| observer.selector()).collect::<Vec<_>>());
        let needs_times = observers().any(|observer| observer.needs_distinct_times());
        self.have_buffers = observers().any(|observer| observer.has_buffers());
        self.last_time = needs_times.then(|| self.last_time.unwrap_or(0));
        self.watch_input = needs_times || self.selection.has(EventKind::PacketsReceived);
        self.watch_output =
            self.selection.has(EventKind::PacketsSent) || self.selection.has(EventKind::Closed);
        self.clients.clear();
        self.reported_bytes.retain(|_, _| self.watch_output);
    }

    /// Gives an event to the observers that have selected it.
    #[inline(never)]
    pub(super) fn notify(&mut self, event: &Event<'_>, now: Epoch) {
        if self.selection.has(event.kind()) {
            let (client, message) = event.about();
            let selected = self.selection.observers(event.kind(), client, message);
            for at in &selected {
                self.list[*at].1.event(event, now);
                (self.has_events, self.may_follow_up) = (true, true);
            }
            if let Event::Published { message, .. } = event
                && self.selection.has(EventKind::RuleRan)
                && !self.selection.observers(EventKind::RuleRan, None, Some(message)).is_empty()
            {
                let texts: Vec<_> = selected.iter().flat_map(|at| self.list[*at].1.rules_run()).collect();
                texts.iter().for_each(|text| self.notify(&Event::RuleRan { message, text }, now));
            }
        }
    }

    pub(super) fn message(&mut self, id: u64, message: &MessageRef<'_>, now: Epoch) {
        if let Some((_, observer)) = self.list.iter_mut().find(|(other, _)| *other == id) {
            observer.message(message, now);
            self.has_events = true;
        }
    }

    pub(super) fn follow_up(&mut self) -> Option<Message> {
        let observers = self.may_follow_up.then_some(&mut self.list)?;
        let next = observers.iter_mut().find_map(|(_, observer)| observer.follow_up());
        self.may_follow_up = next.is_some();
        next
    }

    pub(super) fn blockage(&self, event: &Event<'_>, now: Epoch, of: BlockageOf<'_>) -> Option<DropReason> {
        let (client, message) = event.about();
        self.selection
            .observers(event.kind(), client, message)
            .into_iter()
            .find_map(|at| self.list[at].1.blockage(event, now, of))
    }

    pub(super) fn records(&mut self, take: impl FnMut(&mut Records)) {
        let all = self.list.iter_mut().filter_map(|(_, observer)| observer.records());
        all.filter(|records| records.wants_hold || !records.is_empty()).for_each(take);
    }

    pub(super) fn hand_hold(&mut self, hold: Hold) {
        let hold = Arc::new(hold);
        self.list.iter_mut().for_each(|(_, observer)| observer.hold(&hold));
    }

    pub(super) fn end_turn(&mut self) {
        if std::mem::take(&mut self.has_events) {
            self.list.iter_mut().for_each(|(_, observer)| observer.end_turn());
        }
    }

    /// Passes a message through the observers that have selected it, until one refuses it.
    #[inline(never)]
    pub(super) fn intercept(
        &mut self,
        client: Profile<'_>,
        original: &MessageRef<'_>,
        now: Epoch,
    ) -> Interception {
        let mut outcome = Interception::Pass;
        for at in self.selection.observers(EventKind::Publishing, Some(client.identity()), Some(original)) {
            let message = if let Interception::Replace(other) = &outcome { other.view() } else { *original };
            match self.list[at].1.intercept(client, &message, now) {
                Interception::Pass => {}
                Interception::Refuse => return Interception::Refuse,
                replaced => outcome = replaced,
            }
        }
        outcome
    }

    pub(super) fn review(
        &mut self,
        client: Option<Profile<'_>>,
        message: &MessageRef<'_>,
        now: Epoch,
    ) -> Option<Review> {
        let selected =
            self.selection.observers(EventKind::Publishing, client.map(Profile::identity), Some(message));
        selected.into_iter().find_map(|at| self.list[at].1.review(client, message, now))
    }

    pub(super) fn review_skipped(
        &mut self,
        client: Option<Profile<'_>>,
        message: &MessageRef<'_>,
        now: Epoch,
    ) {
        for at in
            self.selection.observers(EventKind::Publishing, client.map(Profile::identity), Some(message))
        {
            self.list[at].1.review_skipped(client, message, now);
        }
    }

    pub(super) fn want(&self, kind: EventKind, client: ClientIdentity<'_>) -> bool {
        !self.selection.observers(kind, Some(client), None).is_empty()
    }

    /// Notes the client of a connection, if an observer watches it until its socket is closed.
    pub(super) fn remember(&mut self, conn: u32, client: ClientIdentity<'_>) {
        if self.want(EventKind::Closed, client) {
            self.clients.insert(conn, (client.client_id.to_owned(), client.peer));
        }
    }

    /// Returns the time of creation for the next message of a client.
    pub(super) fn message_time(&mut self, now: Epoch) -> Epoch {
        let Some(last) = &mut self.last_time else { return now };
        let next = now.0.max(*last + 1);
        *last = if next > now.0 + AHEAD_MS_MAX { now.0 } else { next };
        Epoch(*last)
    }

    /// Returns the output that was added since the last call.
    pub(super) fn new_output(&mut self, conn: u32, out: &OutputBuffer) -> Vec<u8> {
        let mut seen = self.reported_bytes.get(&conn).copied().unwrap_or_default();
        let mut fresh = Vec::new();
        for piece in out.unwritten() {
            let known = seen.min(piece.len());
            fresh.extend_from_slice(&piece[known..]);
            seen -= known;
        }
        self.output_reported(conn, out.len());
        fresh
    }

    /// Notes that all `waiting` bytes of a connection's output have been reported.
    #[cold]
    pub(super) fn output_reported(&mut self, conn: u32, waiting: usize) {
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
        let times = [10, 10, 11, 20].map(|now| observers.message_time(Epoch(now)).0);
        assert_eq!(times, [10, 11, 12, 20]);
        let last = (0..5_000).map(|_| observers.message_time(Epoch(20)).0).max();
        assert!(last.is_some_and(|last| last <= 20 + AHEAD_MS_MAX), "{last:?}");
    }
}
