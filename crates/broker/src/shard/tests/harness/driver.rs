//! The driver of one shard. It records the effects, and the harness carries them out.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster::Stamp;
use model::access::{Operation, WillQuery};
use model::delayed::{self, Key};
use model::retained::{Retained, RetainedSearch};
use model::routing::routes::Interest;
use model::{ConnId, ConnectionEndCause, Destination, DropReason};
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef, Now};

use crate::sessions::handoff::holders::HolderChange;
use crate::{
    AllowedPackets, ByteChain, Completion, ConnectionEffects, Event, InterestChange, NodeEffects, ObserverEffects,
    PeerEffects, Pressure, Profile, RouteSyncScope, StorageEffects, Ticket,
};

pub struct Driver {
    pub interest: Interest,
    pub outs: BTreeMap<ConnId, OutputBuffer>,
    pub closed: Vec<(ConnId, ConnectionEndCause)>,
    pub paused: Vec<ConnId>,
    /// Connections from which only one kind of packets is read.
    held_back: BTreeMap<ConnId, AllowedPackets>,
    /// Connections from which the driver does not read.
    pub unread: Vec<ConnId>,
    pub forwards: VecDeque<(Destination, Vec<u8>)>,
    pub handoffs: VecDeque<(Destination, Vec<u8>)>,
    pub claims: VecDeque<(String, Option<Stamp>)>,
    /// Requests for exclusive filters, and released ones.
    pub(super) exclusive: VecDeque<ExclusiveEffect>,
    pub tickets: VecDeque<(RouteSyncScope, Ticket)>,
    pub stored: VecDeque<Ticket>,
    pub retained: Retained,
    pub disk: Completion,
    pub takes_offers: bool,
    /// The open questions to ACL back ends.
    pub will_queries: Vec<WillQuery>,
    pub pressure: Pressure,
    /// Delayed messages with their keys, and their maximum number.
    pub delayed: Vec<(Key, Message)>,
    pub delayed_max: usize,
    pub routes: Completion,
    pub interest_changes: Vec<String>,
    pub(super) holder_changes: Vec<HolderChange>,
    pub dropped: Vec<(Destination, DropReason, u64)>,
    pub events: Vec<String>,
    /// The events that `selection` wants: kind or drop reason, client, payload.
    pub selected: Vec<String>,
    pub selection: crate::Selection,
    pub epoch: u64,
    pub stamps: u64,
    pub node: u64,
}

impl Driver {
    pub fn new(node: usize, interest: Interest) -> Driver {
        Driver {
            interest,
            outs: BTreeMap::new(),
            held_back: BTreeMap::new(),
            closed: Vec::new(),
            paused: Vec::new(),
            unread: Vec::new(),
            forwards: VecDeque::new(),
            handoffs: VecDeque::new(),
            claims: VecDeque::new(),
            exclusive: VecDeque::new(),
            tickets: VecDeque::new(),
            stored: VecDeque::new(),
            retained: Retained::default(),
            disk: Completion::Over,
            will_queries: Vec::new(),
            takes_offers: true,
            pressure: Pressure::None,
            delayed: Vec::new(),
            delayed_max: 2,
            routes: Completion::Later,
            interest_changes: Vec::new(),
            holder_changes: Vec::new(),
            dropped: Vec::new(),
            events: Vec::new(),
            selected: Vec::new(),
            selection: Default::default(),
            epoch: 1_000_000,
            stamps: 0,
            node: (node as u64 + 1) << 32,
        }
    }
}

impl NodeEffects for Driver {
    crate::stubs!(has_complete_acl, is_banned, is_publisher_banned, is_tenant_deleted_since, login_condition);
    crate::stubs!(count_login, limited_zone, admit_subscription, log_resume, report_cut_off);
    crate::stubs!(log_dropped_will, accepts_client_messages);

    fn epoch(&self) -> Epoch {
        Epoch(self.epoch)
    }

    fn next_stamp(&mut self) -> Stamp {
        self.stamps += 1;
        Stamp { time: (self.epoch << 16) + self.stamps, node: self.node }
    }

    fn pressure(&self) -> Pressure {
        self.pressure
    }

    fn accepts_offer(&self, _: u64) -> bool {
        self.takes_offers
    }

    fn ask_about_will(&mut self, query: WillQuery, _: Profile<'_>, _: Vec<(Operation, String)>) {
        self.will_queries.push(query);
    }
}

impl ConnectionEffects for Driver {
    crate::stubs!(try_consume_quota);

    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        self.outs.entry(conn).or_default()
    }

    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause) {
        assert!(!self.closed.iter().any(|(c, _)| *c == conn), "a connection is closed once");
        self.closed.push((conn, cause));
        self.resume(conn);
    }

    fn pause(&mut self, conn: ConnId) {
        self.paused.push(conn);
    }

    fn hold_back_input(&mut self, conn: ConnId, but: AllowedPackets) {
        self.held_back.insert(conn, but);
    }

    /// Clients get their output only when all machines have the routes.
    fn hold_until_routed(&mut self, _: ConnId) {}

    fn resume(&mut self, conn: ConnId) {
        self.held_back.remove(&conn);
        self.paused.retain(|c| *c != conn);
    }

    fn is_being_read(&self, conn: ConnId, _: Now) -> bool {
        !self.unread.contains(&conn) && !self.paused.contains(&conn) && !self.held_back.contains_key(&conn)
    }
}

impl PeerEffects for Driver {
    crate::stubs!(announce_owner);

    fn interest(&self) -> &Interest {
        &self.interest
    }

    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]) {
        self.forwards.push_back((destination, frame.concat()));
    }

    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        self.forward(destination, [head, message.as_bytes()]);
    }

    fn report_dropped_for_peer(&mut self, peer: Destination, reason: DropReason, count: u64) {
        self.dropped.push((peer, reason, count));
    }

    fn holders_changed(&mut self, change: HolderChange) {
        self.holder_changes.push(change);
    }

    fn interest_changed(&mut self, change: InterestChange<'_>) {
        self.interest_changes.push(format!("{change:?}"));
    }

    fn await_route_sync(&mut self, extent: RouteSyncScope, ticket: Ticket) -> Completion {
        if extent == RouteSyncScope::Node && self.routes == Completion::Over {
            return Completion::Over;
        }
        self.tickets.push_back((extent, ticket));
        Completion::Later
    }

    fn claim_client_id(&mut self, client: &Arc<str>, stamp: Option<Stamp>) {
        self.claims.push_back((client.to_string(), stamp));
    }

    fn request_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        self.exclusive.push_back(ExclusiveEffect::Ask(Arc::clone(client), filters.to_vec(), ticket));
    }

    fn release_exclusive(&mut self, filter: &str, ticket: Ticket) {
        self.exclusive.push_back(ExclusiveEffect::GiveBack(filter.to_owned(), ticket));
    }

    fn send_handoff(&mut self, peer: Destination, client: &str, bytes: &[u8]) {
        assert_eq!(crate::handoff_client_id(bytes), Some(client));
        self.handoffs.push_back((peer, bytes.to_vec()));
    }

    fn send_session(&mut self, peer: Destination, client: &str, session: ByteChain) {
        self.send_handoff(peer, client, &session.to_vec());
    }
}

impl StorageEffects for Driver {
    fn retain(
        &mut self,
        message: &Message,
        at: Option<Stamp>,
        ticket: Ticket,
        _: crate::RetainedWait,
    ) -> (Completion, Option<Stamp>) {
        let now = self.next_stamp();
        let written = match at {
            Some(at) => (self.retained.write_at(message, at) == Ok(true)).then_some(at),
            None => self.retained.write(message, now).ok(),
        };
        let Some(stamp) = written else { return (Completion::Over, None) };
        if self.disk == Completion::Later {
            self.stored.push_back(ticket);
        }
        (self.disk, Some(stamp))
    }

    fn retained_stamp(&self, topic: &str) -> Option<Stamp> {
        self.retained.stamp(topic)
    }

    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp) {
        self.retained.put(message, stamp);
    }

    fn search_retained(&mut self, search: &mut RetainedSearch<'_>, into: &mut Vec<Message>) -> bool {
        self.retained.matches(search, self.epoch, into)
    }

    fn store_delayed(&mut self, message: &MessageRef<'_>, due: Epoch, stamp: Stamp, ticket: Ticket) -> bool {
        let has_capacity = self.delayed.len() < self.delayed_max;
        if has_capacity {
            self.delayed.push((delayed::key(due, stamp), message.to_message()));
            self.stored.push_back(ticket);
        }
        has_capacity
    }
}

/// The only observer is [`Driver::selection`], which changes nothing.
impl ObserverEffects for Driver {
    crate::stubs!(rewrite, auto_subscriptions, is_server_made_filter, feature_message, next_follow_up);
    crate::stubs!(drain_records, pass_ticket_to_observers, review, review_skipped);

    fn report_event(&mut self, event: Event<'_>) {
        self.events.push(format!("{event:?}"));
        let (client, message) = event.client_and_message();
        for _ in self.selection.matching_observers(event.kind(), client, message) {
            let what = match event {
                Event::Dropped { reason, .. } => format!("{reason:?}"),
                Event::Session { change, .. } => format!("{change:?}"),
                Event::Connack { reason, .. } => reason.name().to_owned(),
                Event::AclChecked { is_cached: true, .. } => "Cached".to_owned(),
                Event::Delivered { sent, .. } if sent.is_dup => "Repeated".to_owned(),
                _ => format!("{:?}", event.kind()),
            };
            let payload = message.map_or("-".into(), |message| String::from_utf8_lossy(message.payload));
            self.selected.push(format!("{what} {} {payload}", client.map_or("-", |client| client.client_id)));
        }
    }
}

pub(super) enum ExclusiveEffect {
    Ask(Arc<str>, Vec<Arc<str>>, Ticket),
    GiveBack(String, Ticket),
}
