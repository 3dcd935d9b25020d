//! The driver of a shard, in memory.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker::retained::{Retained, RetainedSearch};
use broker::routing::routes::{Change, Destination, Interest};
use broker::{Completion, ConnId, ConnectionEndCause, Effects, Event, InterestChange, RouteSyncScope, Stamp, Ticket};
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message};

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

impl Effects for Driver {
    fn epoch(&self) -> Epoch {
        Epoch(self.node.borrow().now)
    }
    fn interest(&self) -> &Interest {
        &self.interest
    }
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        self.outs.entry(conn).or_default()
    }
    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause) {
        assert!(!self.closed.iter().any(|(c, _)| *c == conn), "a connection is closed once");
        self.closed.push((conn, cause));
    }
    fn pause(&mut self, _: ConnId) {}
    fn resume(&mut self, _: ConnId) {}
    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]) {
        self.frames.push((destination, frame.concat()));
    }
    fn interest_changed(&mut self, change: InterestChange<'_>) {
        let destination = self.destination;
        self.interest_changes.push(match change {
            InterestChange::Add(filter) => Change::Add { destination, filter: filter.clone() },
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
    fn claim(&mut self, _: &Arc<str>, _: Option<Stamp>) {}
    fn request_exclusive(&mut self, _: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        self.exclusive_requests.push((ticket, filters.len()));
    }
    fn release_exclusive(&mut self, _: &str, _: Ticket) {}
    fn next_stamp(&mut self) -> Stamp {
        let mut node = self.node.borrow_mut();
        node.stamps += 1;
        Stamp { time: (node.now << 16) + node.stamps, node: 1 }
    }
    fn send_handoff(&mut self, peer: Destination, _: &str, bytes: &[u8]) {
        self.handoffs.push((peer, bytes.to_vec()));
    }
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
    fn report_event(&mut self, _: Event<'_>) {}
}
