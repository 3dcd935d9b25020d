//! The interface between a shard and its driver. The driver implements [`Effects`]. A shard calls it in the order in which
//! things have to happen, once for each.

use std::fmt;
use std::sync::Arc;

use cluster::Stamp;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef, Now, Reason};

use crate::access::{Operation, Subject};
use crate::client::{Client, ConnId};
use crate::client_info::{ClientIdentity, ClientInfo};
use crate::drops::DropReason;
use crate::holders::HolderChange;
use crate::pending_conn::ConnInfo;
use crate::retained::Search;
use crate::routes::{Destination, GroupCount, Interest};

/// Identifies a wait of a shard: a request to its driver, or an entry of [`crate::Tickets`]. The driver returns it with the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The shortage of memory. Each level includes the measures of the levels before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// There is enough memory.
    #[default]
    None,
    /// The driver accepts no more clients.
    Admission,
    /// QoS 0 messages are dropped on arrival.
    Shed,
    /// Messages of QoS 1 and 2 and new subscriptions are refused.
    Refuse,
    /// The driver ends the clients for which most bytes are kept.
    Evict,
}

/// The time of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Done already.
    Over,
    /// The driver will call back with the ticket.
    Later,
}

/// The destinations that have to know this shard's routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The other shards of this node: their `Interest` includes all changes made so far.
    Node,
    /// Also the shards of all peers that can be reached. The driver limits the wait.
    Cluster,
    /// In addition, all frames that any of them had sent by then have arrived.
    Delivered,
}

/// A change of this shard's subscriptions, for the `Interest` of all other destinations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterestChange<'a> {
    /// The first session of this shard has subscribed the filter.
    Add(&'a Arc<str>),
    /// The last session has unsubscribed it.
    Remove(&'a Arc<str>),
    /// The shared filter `$share/<group>/<filter>` or `$queue/<filter>` has this many members here; 0: none.
    Members(&'a str, GroupCount),
    /// Whether persistent sessions have subscribed this filter, plain or shared, with QoS 1 or 2: acknowledged messages wait for
    /// them while this node is out of reach. For a plain filter it comes before [`InterestChange::Add`].
    Persistent(&'a str, bool),
}

/// The reason for the end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The client sent DISCONNECT.
    Normal,
    /// The stream ended without one.
    Lost,
    /// The client was silent longer than its keep-alive allows.
    KeepAlive,
    /// The client broke a rule, or was refused.
    Refused(Reason),
    /// A newer connection has the session.
    TakenOver,
    /// A newer connection has begun a new session.
    Discarded,
    /// An operator ended it.
    Kicked,
    /// More messages waited for the client than its zone allows.
    Overfull,
    /// The node is short of memory, and keeps most bytes for this client.
    Overload,
    /// The node stops, or joins or leaves a cluster.
    Stopping,
    /// Its replicated session could not be kept up to date from this node.
    NoQuorum,
    /// Its session moves from memory to a quorum of disks.
    Adopted,
}

impl Cause {
    /// The word for it in counters of listeners and in events of clients.
    pub fn word(self) -> &'static str {
        match self {
            Cause::Normal => "normal",
            Cause::Lost => "tcp_closed",
            Cause::KeepAlive => "keepalive_timeout",
            Cause::Refused(reason) => reason.name(),
            Cause::TakenOver => "takeovered",
            Cause::Discarded => "discarded",
            Cause::Kicked => "kicked",
            Cause::Overfull => "message_queue_too_long",
            Cause::Overload => "overload",
            Cause::Stopping => "server_shutting_down",
            Cause::NoQuorum => "no_quorum",
            Cause::Adopted => "session_replicated",
        }
    }
}

/// The client of an event. The facts for lists are only put together on request.
#[derive(Clone, Copy)]
pub struct Profile<'a>(pub(crate) &'a Client);

impl Profile<'_> {
    /// The client id.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Names and address of the client.
    pub fn identity(&self) -> ClientIdentity<'_> {
        self.0.identity()
    }

    /// The client as lists show it.
    pub fn info(self) -> ClientInfo {
        self.0.listed()
    }
}

impl fmt::Debug for Profile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.id.fmt(f)
    }
}

/// An event of a client, for the log and for `$SYS`.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The client was accepted.
    Connected { client: Profile<'a> },
    /// The connection ended.
    Disconnected { client: Profile<'a>, cause: Cause },
    /// The broker refused the connection.
    Refused { client: &'a ConnInfo, reason: Reason },
    /// The exclusive subscription has ended: after a network split another client turned out to have it since earlier. To be
    /// logged as a warning.
    ExclusiveLost { client: &'a str, filter: &'a str },
    /// The rules do not allow the client to publish to this topic, or to subscribe this filter.
    Denied { client: Profile<'a>, conn: ConnId, operation: Operation, topic: &'a str },
}

/// Packets that a client may send while an earlier answer is outstanding, as the shard keeps their answers in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passing {
    /// SUBSCRIBE.
    Subscriptions,
    /// PUBLISH, and acknowledgements of the broker's messages.
    Messages,
}

/// A step on the way of a message, for an operator who follows it.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// A client has published the message. Without a publisher it was this node itself.
    Published,
    /// The client may publish it; `None`: its zone has no access control.
    Allowed(Option<Subject<'a>>),
    /// The client may not publish it.
    Denied(Subject<'a>),
    /// It waits for the time of its publication.
    Delayed,
    /// Another node has sent it.
    Arrived(Destination),
    Retained,
    /// A filter of this shard matches, with this number of clients and shared groups.
    Matched {
        filter: &'a str,
        targets: usize,
    },
    /// No client in the cluster has a matching filter.
    Unwanted,
    /// It goes to another node, or waits for one that is out of reach.
    Forwarded {
        to: Destination,
        is_absent: bool,
    },
    /// It waits for a client.
    Queued(&'a str),
    /// It is sent to a client with this QoS.
    Delivered {
        client: &'a str,
        qos: u8,
    },
    /// It has expired before the client could get it.
    Expired(&'a str),
    /// A client does not get it, or nobody does.
    Dropped {
        client: Option<&'a str>,
        why: &'static str,
    },
}

/// The driver of a shard.
pub trait Effects {
    /// The wall clock, for times that outlive the process. It is read once a turn.
    fn epoch(&self) -> Epoch;

    /// The snapshot of the other destinations' interest. It does not change during a turn.
    fn interest(&self) -> &Interest;

    /// The output of a connection, which is sent at the end of the turn. It exists from [`crate::Shard::connect`] until the
    /// shard or the driver closes the connection.
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer;

    /// Ends a connection once its output is sent. The shard has forgotten the connection and takes no more input from it. It may
    /// be paused.
    fn close(&mut self, conn: ConnId, cause: Cause);

    /// Stops reading from a connection until [`Effects::resume`].
    fn pause(&mut self, conn: ConnId);

    /// Holds back all packets of a connection but those of one kind until [`Effects::resume`]: an answer is outstanding, and
    /// the answers to later packets must not overtake it. A driver that does not hold them back lets answers overtake.
    fn hold_back(&mut self, _conn: ConnId, _but: Passing) {}

    /// Keeps the output of a connection back until all destinations know the routes of this shard.
    fn hold_until_routed(&mut self, _conn: ConnId) {}

    /// Keeps the output of a connection back until the next entry of [`crate::Shard::log_sessions`] is on disk.
    fn hold_until_stored(&mut self, _conn: ConnId) {}

    /// Reads from a connection again.
    fn resume(&mut self, conn: ConnId);

    /// Whether the quota of a connection allows one more message. Called where [`crate::Zone::quota`] is set.
    fn may_pass_on(&mut self, _conn: ConnId) -> bool {
        true
    }

    /// Whether the driver reads from the connection. If not, the silence of the client does not count.
    fn is_read(&self, _conn: ConnId, _now: Now) -> bool {
        true
    }

    /// The node's shortage of memory.
    fn pressure(&self) -> Pressure {
        Pressure::None
    }

    /// Whether messages of clients are accepted: no sibling shard is too far behind.
    fn may_read(&self) -> bool {
        true
    }

    /// Sends a frame to another destination, in order with all other frames of this shard to it. It comes in two pieces, so that the
    /// payload need not be copied.
    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]);

    /// Reports messages that waited for a peer and are dropped.
    fn dropped_for(&mut self, _peer: Destination, _reason: DropReason, _count: u64) {}

    /// Passes a change to the [`crate::holders::Holders`] of this node, in order with [`Effects::interest_changed`].
    fn holders_changed(&mut self, _change: HolderChange) {}

    /// Passes a change of this shard's subscriptions to the other destinations.
    fn interest_changed(&mut self, change: InterestChange<'_>);

    /// Asks whether the destinations in `extent` know all changes made so far. If not yet, [`crate::Shard::routes_in`] is called with
    /// the ticket.
    fn routes(&mut self, extent: Extent, ticket: Ticket) -> Wait;

    /// Claims a client id for this node in the registries of the peers; `None` releases it.
    fn claim(&mut self, client: &Arc<str>, stamp: Option<Stamp>);

    /// Asks for exclusive subscriptions of a client, see [`crate::exclusive`]. [`crate::Shard::exclusive_answered`] is called
    /// with the ticket.
    fn ask_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket);

    /// Releases a filter that was granted to the question with that ticket.
    fn give_back(&mut self, filter: &str, ticket: Ticket);

    /// Returns a new stamp, later than all before.
    fn stamp(&mut self) -> Stamp;

    /// Sends bytes to the home shard of a client id on a peer, for [`crate::Shard::receive_handoff`]. They arrive reliably and in
    /// order as long as the peer is up.
    fn send_handoff(&mut self, peer: Destination, client: &str, bytes: &[u8]);

    /// The same for the bytes of a whole session, which the driver may copy piece by piece.
    fn send_session(&mut self, peer: Destination, client: &str, session: crate::Parcel) {
        self.send_handoff(peer, client, &session.to_vec());
    }

    /// Retains a message, or deletes the retained message of its topic if the payload is empty. If it has to reach the disk
    /// first, [`crate::Shard::release`] is called with the ticket. Returns the stamp of the write; `None`: the message is refused.
    fn retain(&mut self, message: &Message, ticket: Ticket) -> (Wait, Option<Stamp>);

    /// Subscribers here get a message now that a peer has retained with that stamp. The peer's write may come later. Until then
    /// new subscriptions must not get an older message.
    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp);

    /// Keeps a message and gives it to [`crate::Shard::publish_local`] at `due`, also after a restart of the node. When it is on
    /// disk, [`crate::Shard::release`] is called with the ticket. Returns false if there is no room for it. Called where
    /// [`crate::Settings::delayed`] is set.
    fn delay(&mut self, _message: &MessageRef<'_>, _due: Epoch, _stamp: Stamp, _ticket: Ticket) -> bool {
        false
    }

    /// Searches retained messages, as [`crate::retained::Retained::matches`] does.
    fn retained(&mut self, search: &mut Search<'_>, into: &mut Vec<Message>) -> bool;

    /// Reports an event of a client.
    fn event(&mut self, event: Event<'_>);

    /// Whether an operator follows messages. Asked once for each message, frame or row of waiting messages.
    fn follows(&self) -> bool {
        false
    }

    /// Names the message of the next steps. Returns whether the operator follows it, whoever gets it.
    fn follow(&mut self, _message: &MessageRef<'_>) -> bool {
        false
    }

    /// Reports a step of the message that was named last. Without an operator who follows messages it has no effect.
    fn step(&mut self, _step: Step<'_>) {}
}
