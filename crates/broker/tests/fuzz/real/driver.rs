//! The driver of a shard, in memory.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker::retained::{Retained, RetainedSearch};
use broker::routing::routes::{Change, Destination, Interest};
use broker::{
    ByteChain, Completion, ConnId, ConnectionEffects, ConnectionEndCause, Event, InterestChange, NodeEffects,
    ObserverEffects, PeerEffects, Pressure, RouteSyncScope, Stamp, StorageEffects, Ticket,
};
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

impl NodeEffects for Driver {
    broker::stubs!(has_complete_acl, is_banned, is_publisher_banned, is_tenant_deleted_since, ask_about_will);
    broker::stubs!(login_condition, count_login, limited_zone, admit_subscription);
    broker::stubs!(log_resume, report_cut_off, log_dropped_will, accepts_client_messages);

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

    fn accepts_offer(&self, _: u64) -> bool {
        true
    }
}

impl ConnectionEffects for Driver {
    broker::stubs!(hold_until_routed, try_consume_quota, pause, hold_back_input, resume);
    broker::stubs!(is_being_read);

    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        self.outs.entry(conn).or_default()
    }

    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause) {
        assert!(!self.closed.iter().any(|(c, _)| *c == conn), "a connection is closed once");
        self.closed.push((conn, cause));
    }
}

impl PeerEffects for Driver {
    broker::stubs!(announce_owner, report_dropped_for_peer, holders_changed, claim_client_id, release_exclusive);

    fn interest(&self) -> &Interest {
        &self.interest
    }

    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]) {
        self.frames.push((destination, frame.concat()));
    }

    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        self.forward(destination, [head, message.as_bytes()]);
    }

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

    fn request_exclusive(&mut self, _: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        self.exclusive_requests.push((ticket, filters.len()));
    }

    fn send_handoff(&mut self, peer: Destination, _: &str, bytes: &[u8]) {
        self.handoffs.push((peer, bytes.to_vec()));
    }

    fn send_session(&mut self, peer: Destination, client: &str, session: ByteChain) {
        self.send_handoff(peer, client, &session.to_vec());
    }
}

impl StorageEffects for Driver {
    broker::stubs!(store_delayed);

    fn retain(
        &mut self,
        message: &Message,
        at: Option<Stamp>,
        _: Ticket,
        _: broker::RetainedWait,
    ) -> (Completion, Option<Stamp>) {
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
}

impl ObserverEffects for Driver {
    broker::stubs!(rewrite, auto_subscriptions, is_server_made_filter, feature_message, next_follow_up);
    broker::stubs!(drain_records, pass_ticket_to_observers, review, review_skipped);

    fn report_event(&mut self, _: Event<'_>) {}
}
