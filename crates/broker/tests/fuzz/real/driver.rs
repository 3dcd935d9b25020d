//! The driver of a shard, in memory.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker::replica::Records;
use broker::retained::{Retained, RetainedSearch};
use broker::routing::routes::{Change, Destination, Interest};
use broker::sessions::handoff::holders::HolderChange;
use broker::{
    AllowedPackets, ByteChain, ClientNames, Completion, ConnId, ConnectionEffects, ConnectionEndCause, DropReason,
    Event, InterestChange, NodeEffects, ObserverEffects, PeerEffects, PostponedMessage, Pressure, Profile, Rewritable,
    Rewritten, RouteSyncScope, Stamp, StorageEffects, Ticket,
};
use mqtt::packet::SubscriptionOptions;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef, Now};

pub struct Driver {
    pub interest: Interest,
    pub(super) outs: BTreeMap<ConnId, OutputBuffer>,
    pub(super) closed: Vec<(ConnId, ConnectionEndCause)>,
    /// Frames and handoff messages for other destinations.
    pub frames: Vec<(Destination, Vec<u8>)>,
    pub handoffs: Vec<(Destination, Vec<u8>)>,
    destination: Destination,
    has_sibling: bool,
    /// Changes for the other shards of the node, and requests that wait until they know them.
    pub(super) interest_changes: Vec<Change>,
    pub(super) tickets: Vec<Ticket>,
    /// Requests for exclusive filters with their number. They only come from sessions of peers, as the zones do not allow them.
    pub(super) exclusive_requests: Vec<(Ticket, usize)>,
    pub(super) node: Rc<RefCell<Node>>,
}

/// State that the shards of a node share.
pub(super) struct Node {
    pub(super) retained: Retained,
    pub(super) now: u64,
    pub(super) stamps: u64,
}

impl Driver {
    pub(super) fn new(shard: usize, shards: usize, node: Rc<RefCell<Node>>) -> Driver {
        Driver {
            interest: Interest::new(5),
            outs: BTreeMap::new(),
            closed: Vec::new(),
            frames: Vec::new(),
            handoffs: Vec::new(),
            destination: Destination::shard(shard as u16),
            has_sibling: shards > 1,
            interest_changes: Vec::new(),
            tickets: Vec::new(),
            exclusive_requests: Vec::new(),
            node,
        }
    }
}

impl NodeEffects for Driver {
    fn epoch(&self) -> Epoch {
        Epoch(self.node.borrow().now)
    }

    fn next_stamp(&mut self) -> Stamp {
        let mut node = self.node.borrow_mut();
        node.stamps += 1;
        Stamp { time: (node.now << 16) + node.stamps, node: 1 }
    }

    fn pressure(&self) -> Pressure {
        Pressure::None
    }

    fn accepts_client_messages(&self) -> bool {
        true
    }

    fn accepts_offer(&self, _: u64) -> bool {
        true
    }
}

impl ConnectionEffects for Driver {
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        self.outs.entry(conn).or_default()
    }

    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause) {
        assert!(!self.closed.iter().any(|(c, _)| *c == conn), "a connection is closed once");
        self.closed.push((conn, cause));
    }

    fn pause(&mut self, _: ConnId) {}

    fn hold_back_input(&mut self, _: ConnId, _: AllowedPackets) {}

    fn hold_until_routed(&mut self, _: ConnId) {}

    fn hold_until_stored(&mut self, _: ConnId) {}

    fn resume(&mut self, _: ConnId) {}

    fn try_consume_quota(&mut self, _: ConnId) -> bool {
        true
    }

    fn is_being_read(&self, _: ConnId, _: Now) -> bool {
        true
    }
}

impl PeerEffects for Driver {
    fn interest(&self) -> &Interest {
        &self.interest
    }

    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]) {
        self.frames.push((destination, frame.concat()));
    }

    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        self.forward(destination, [head, message.as_bytes()]);
    }

    fn report_dropped_for_peer(&mut self, _: Destination, _: DropReason, _: u64) {}

    fn holders_changed(&mut self, _: HolderChange) {}

    fn interest_changed(&mut self, change: InterestChange<'_>) {
        let destination = self.destination;
        self.interest_changes.push(match change {
            InterestChange::Add(filter) => Change::Add { destination, filter: filter.clone() },
            InterestChange::AddQos0(filter) => Change::AddQos0 { destination, filter: filter.clone() },
            InterestChange::Remove(filter) => Change::Remove { destination, filter: filter.clone() },
            InterestChange::Members(key, count) => Change::Members { destination, key: key.into(), count },
            InterestChange::Persistent(key, on) => Change::Persistent { destination, key: key.into(), on },
        });
    }

    fn await_route_sync(&mut self, _: RouteSyncScope, ticket: Ticket) -> Completion {
        if !self.has_sibling {
            return Completion::Over;
        }
        self.tickets.push(ticket);
        Completion::Later
    }

    fn announce_owner(&mut self, _: &Arc<str>, _: &[u8]) {}

    fn claim_client_id(&mut self, _: &Arc<str>, _: Option<Stamp>) {}

    fn request_exclusive(&mut self, _: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        self.exclusive_requests.push((ticket, filters.len()));
    }

    fn release_exclusive(&mut self, _: &str, _: Ticket) {}

    fn send_handoff(&mut self, peer: Destination, _: &str, bytes: &[u8]) {
        self.handoffs.push((peer, bytes.to_vec()));
    }

    fn send_session(&mut self, peer: Destination, client: &str, session: ByteChain) {
        self.send_handoff(peer, client, &session.to_vec());
    }
}

impl StorageEffects for Driver {
    fn retain(&mut self, message: &Message, at: Option<Stamp>, _: Ticket) -> (Completion, Option<Stamp>) {
        let stamp = at.unwrap_or_else(|| self.next_stamp());
        self.node.borrow_mut().retained.put(message, stamp);
        (Completion::Over, Some(stamp))
    }

    fn retained_stamp(&self, topic: &str) -> Option<Stamp> {
        self.node.borrow().retained.stamp(topic)
    }

    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp) {
        self.node.borrow_mut().retained.put(message, stamp);
    }

    fn search_retained(&mut self, search: &mut RetainedSearch<'_>, into: &mut Vec<Message>) -> bool {
        let node = self.node.borrow();
        node.retained.matches(search, node.now, into)
    }

    fn store_delayed(&mut self, _: &MessageRef<'_>, _: Epoch, _: Stamp, _: Ticket) -> bool {
        false
    }

    fn await_sessions_stored(&mut self, _: Ticket) -> Completion {
        Completion::Over
    }
}

impl ObserverEffects for Driver {
    fn report_event(&mut self, _: Event<'_>) {}

    fn rewrite(&self, _: Rewritable<'_>, _: ClientNames<'_>) -> Rewritten {
        Ok(None)
    }

    fn auto_subscriptions(&self, _: Profile<'_>) -> Vec<(String, SubscriptionOptions)> {
        Vec::new()
    }

    fn is_server_made_filter(&self, _: &str, _: ClientNames<'_>) -> bool {
        false
    }

    fn feature_message(&mut self, _: u64, _: &MessageRef<'_>) {}

    fn next_follow_up(&mut self, _: Option<ConnId>) -> Option<Message> {
        None
    }

    fn drain_records(&mut self, _: impl FnMut(&mut Records)) {}

    fn pass_ticket_to_observers(&mut self, _: Ticket) {}

    fn review(&mut self, _: Profile<'_>, _: &MessageRef<'_>, _: impl FnOnce() -> PostponedMessage) -> bool {
        false
    }

    fn review_skipped(&mut self, _: Option<Profile<'_>>, _: &MessageRef<'_>) {}
}
