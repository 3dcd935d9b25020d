//! Every event of a shard, declared once (ADR 0037). An event borrows its parts, so an observer copies only what it keeps.

use std::fmt;

use mqtt::packet::Ack;
use mqtt::{Message, MessageRef, Reason, Version};

use crate::access::{Operation, Subject};
use crate::client::Client;
use crate::client_info::{ClientIdentity, ClientInfo};
use crate::drops::DropReason;
use crate::subscription::Options;

/// Declares [`Event`] and [`EventKind`].
macro_rules! events {
    ($($(#[$about:meta])+ $name:ident $fields:tt)*) => {
        /// An event of a client or of a message. Nodes are named by their keys, see [`crate::ShardConfig::node_key`].
        #[derive(Clone, Copy, Debug)]
        pub enum Event<'a> {
            $($(#[$about])+ $name $fields,)*
        }

        /// An [`Event`] without its fields.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EventKind {
            $($(#[$about])+ $name,)*
        }

        const _: () = assert!([$(EventKind::$name),*].len() <= 32, "a selector has one bit for each kind");

        impl Event<'_> {
            /// The kind by which observers select it.
            pub fn kind(&self) -> EventKind {
                match self { $(Self::$name { .. } => EventKind::$name,)* }
            }
        }
    };
}

events! {
    /// A client was accepted.
    Connected { client: Profile<'a> }
    /// A client was refused.
    Refused { client: ClientIdentity<'a>, reason: Reason }
    /// The connection of an accepted client has ended.
    Disconnected { client: Profile<'a>, cause: Cause }
    /// The ACL does not allow a client to publish to a topic, or to subscribe a filter. The topic has no mountpoint.
    Denied { client: Profile<'a>, operation: Operation, topic: &'a str }
    /// An exclusive subscription has ended: after a network split another client turned out to have it since earlier.
    ExclusiveLost { client: Profile<'a>, filter: &'a str }
    /// A subscription was made or changed. The filter has its group and its mountpoint.
    Subscribed { client: Profile<'a>, filter: &'a str, options: Options }
    /// A subscription has ended before its session.
    Unsubscribed { client: Profile<'a>, filter: &'a str }

    // The driver reports these three, also for connections that were not accepted. An unknown client id is empty.
    /// Whole packets have come from a client.
    PacketsReceived { client: ClientIdentity<'a>, version: Version, bytes: &'a [u8] }
    /// Whole packets are about to be written to a client.
    PacketsSent { client: ClientIdentity<'a>, version: Version, bytes: &'a [u8] }
    /// A socket was closed. `counter` names the cause as the counters of its listener do.
    Closed { client: ClientIdentity<'a>, counter: &'static str }

    // All events from here on are about messages.
    /// The ACL has allowed the message of a client. An observer may still change or refuse it, see [`Interception`].
    Publishing { client: Profile<'a>, message: &'a MessageRef<'a> }
    /// A message was accepted from a client, or from the node itself.
    Published { client: Option<Profile<'a>>, message: &'a MessageRef<'a>, is_retained: bool }
    /// A message was accepted, and will be published later.
    Delayed { message: &'a MessageRef<'a> }
    /// A message has come from another node.
    Arrived { message: &'a MessageRef<'a>, from: u64 }
    /// A filter of this shard matches, with this number of clients and shared groups.
    Matched { message: &'a MessageRef<'a>, filter: &'a str, targets: usize }
    /// A message leaves this node.
    Forwarded { message: &'a MessageRef<'a>, to: NextHop }
    /// A message waits for a subscriber.
    Queued { client: ClientIdentity<'a>, message: &'a MessageRef<'a> }
    /// A message was sent to a subscriber with this QoS.
    Delivered { client: ClientIdentity<'a>, message: &'a MessageRef<'a>, qos: u8 }
    /// A subscriber has answered a message with PUBACK or PUBREC.
    Acknowledged { client: ClientIdentity<'a>, message: &'a MessageRef<'a>, ack: Ack<'a> }
    /// Messages were dropped or refused. The reason tells whether `client` is their subscriber or their publisher. `message` is
    /// missing if they were dropped in bulk or are not in memory. `peer` is the node that was to get them.
    Dropped { client: Option<Profile<'a>>, message: Option<&'a MessageRef<'a>>, peer: Option<u64>, reason: DropReason, count: u64 }
}

impl<'a> Event<'a> {
    /// The client and the message by which observers select it.
    pub fn about(&self) -> (Option<ClientIdentity<'a>>, Option<&'a MessageRef<'a>>) {
        match *self {
            Self::Connected { client }
            | Self::Disconnected { client, .. }
            | Self::Denied { client, .. }
            | Self::ExclusiveLost { client, .. }
            | Self::Subscribed { client, .. }
            | Self::Unsubscribed { client, .. } => (Some(client.identity()), None),
            Self::Refused { client, .. }
            | Self::PacketsReceived { client, .. }
            | Self::PacketsSent { client, .. }
            | Self::Closed { client, .. } => (Some(client), None),
            Self::Delayed { message }
            | Self::Arrived { message, .. }
            | Self::Matched { message, .. }
            | Self::Forwarded { message, .. } => (None, Some(message)),
            Self::Queued { client, message }
            | Self::Delivered { client, message, .. }
            | Self::Acknowledged { client, message, .. } => (Some(client), Some(message)),
            Self::Publishing { client, message } => (Some(client.identity()), Some(message)),
            Self::Published { client, message, .. } => (client.map(Profile::identity), Some(message)),
            Self::Dropped { client, message, .. } => (client.map(Profile::identity), message),
        }
    }
}

/// The answer to [`Event::Publishing`].
#[derive(Debug)]
pub enum Interception {
    Pass,
    /// This message is published instead, with the QoS and the publisher of the original.
    Replace(Message),
    /// The message is dropped. A client of MQTT 5.0 gets reason code 0x83.
    Refuse,
}

/// The receiver of a forwarded message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextHop {
    /// Another node.
    Peer(u64),
    /// A node that is out of reach. The message waits for it.
    AbsentPeer(u64),
    /// The replicated sessions.
    RaftLog,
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

impl<'a> Profile<'a> {
    /// The client id.
    pub fn id(self) -> &'a str {
        &self.0.id
    }

    /// Names and address of the client.
    pub fn identity(self) -> ClientIdentity<'a> {
        self.0.identity()
    }

    /// The client as ACL rules see it; `None` if its zone has no access control.
    pub fn subject(self) -> Option<Subject<'a>> {
        self.0.zone.enable_acl.then(|| self.0.subject())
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
