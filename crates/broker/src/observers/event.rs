//! Every event of a shard, declared once (decisions/structure.md#events-and-the-handle). An event borrows its parts, so an observer copies only what it keeps.

use std::net::SocketAddr;

use config::Zone;
use model::access::{AclDecider, Attributes, Operation, Verdict};
use model::{ClientIdentity, ConnectionEndCause, DropReason, Gateway, Options, Protocol, QueueStep, SessionChange};
use mqtt::packet::{Ack, Connect, Disconnect, RetainHandling, SubscribeFilter};
use mqtt::session::DeliveryOptions;
use mqtt::{MessageRef, Properties, QoS, Reason, Version};
use replica::RecordTrigger;

use crate::clients::pending_conn::expiry_secs;
pub use crate::observers::profile::Profile;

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
            /// The kind of the event, by which observers select events.
            pub fn kind(&self) -> EventKind {
                match self { $(Self::$name { .. } => EventKind::$name,)* }
            }
        }
    };
}

events! {
    /// A CONNECT has come, and is not authenticated yet. The driver reports it.
    Connecting { request: &'a ConnectRequest<'a> }
    /// The credentials of a client were accepted or refused. The driver reports it.
    Authenticated { request: &'a ConnectRequest<'a>, reason: Reason, attributes: &'a Attributes, is_superuser: bool, is_anonymous: bool }
    /// A session has begun, goes on, or has ended. It comes before `Connected`, and after `Disconnected`.
    Session { client: Profile<'a>, change: SessionChange }
    /// A client was accepted. The properties are those of its CONNECT.
    Connected { client: Profile<'a>, properties: Properties<'a> }
    /// A CONNECT was answered: after `Connected`, or with a refusal.
    Connack { request: &'a ConnectRequest<'a>, reason: Reason }
    /// The connection of an accepted client has ended, by this packet of the client if there is one.
    Disconnected { client: Profile<'a>, cause: ConnectionEndCause, packet: Option<Disconnect<'a>> }
    /// The ACL was asked about a PUBLISH, or about a filter of a SUBSCRIBE. The topic has neither mountpoint nor group.
    AclChecked { client: Profile<'a>, operation: Operation, topic: &'a str, verdict: Verdict, is_cached: bool, source: AclDecider<'a> }
    /// The ACL does not allow a client to publish to a topic, or to subscribe a filter. The topic has no mountpoint.
    Denied { client: Profile<'a>, operation: Operation, topic: &'a str }
    /// An exclusive subscription has ended: after a network split another client turned out to have it since earlier.
    ExclusiveLost { client: Profile<'a>, filter: &'a str }
    /// A SUBSCRIBE has come. These of its filters are allowed; they have their group and no mountpoint.
    Subscribing { client: Profile<'a>, filters: &'a [SubscribeFilter<'a>], properties: Properties<'a> }
    /// A subscription was made or changed. The filter has its group and its mountpoint.
    Subscribed { client: Profile<'a>, filter: &'a str, options: Options, request: SubscribeDetails<'a> }
    /// An UNSUBSCRIBE has come. The filters have their group and no mountpoint.
    Unsubscribing { client: Profile<'a>, filters: &'a [&'a str], properties: Properties<'a> }
    /// A subscription has ended before its session. The properties are those of the UNSUBSCRIBE.
    Unsubscribed { client: Profile<'a>, filter: &'a str, options: Options, properties: Properties<'a> }

    // The driver reports these three, also for connections that were not accepted. An unknown client id is empty.
    /// Whole packets have come from a client, or from its gateway.
    PacketsReceived { client: ClientIdentity<'a>, version: Version, gateway: Option<Gateway>, bytes: &'a [u8] }
    /// Whole packets are about to be written to a client.
    PacketsSent { client: ClientIdentity<'a>, version: Version, bytes: &'a [u8] }
    /// A socket was closed. `counter` names the cause as the counters of its listener do.
    Closed { client: ClientIdentity<'a>, counter: &'static str }

    // All events from here on are about messages.
    /// The ACL has allowed the message of a client. Its topic is rewritten, and a review may still change or refuse it.
    Publishing { client: Profile<'a>, message: &'a MessageRef<'a> }
    /// The ACL has allowed or denied the message of a client by this rule. It comes before `Published`, `Delayed` or `Dropped`.
    Judged { message: &'a MessageRef<'a>, verdict: Verdict, rule: &'a str }
    /// A message was accepted from a client, or from the node itself. A will has its client, unless that was lost with its node.
    /// `is_lowered`: it has QoS 0, but a gateway waits for its acknowledgement.
    Published { client: Option<Profile<'a>>, message: &'a MessageRef<'a>, is_retained: bool, is_dup: bool, is_lowered: bool }
    /// The ACL has allowed the message of a client, but a quota, a shortage or a full buffer refuses it. `Dropped` follows.
    OverLimit { message: &'a MessageRef<'a> }
    /// A rule has run for a published message. The driver reports this, in the words of the observer, with the fingerprints of
    /// the records that all rules have made of the message.
    RuleRan { message: &'a MessageRef<'a>, text: &'a str, records: &'a [u64] }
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
    /// A message was sent to a subscriber for the first time, or again after a reconnect.
    Delivered { client: Profile<'a>, message: &'a MessageRef<'a>, sent: SentPublishFields }
    /// A subscriber has answered a message with PUBACK or PUBREC.
    Acknowledged { client: Profile<'a>, message: &'a MessageRef<'a>, sent: SentPublishFields, ack: Ack<'a> }
    /// Messages were dropped or refused. The reason tells whether `client` is their subscriber or their publisher. `message` is
    /// missing if they were dropped in bulk or are not in memory. `peer` is the node that was to get them.
    Dropped { client: Option<Profile<'a>>, message: Option<&'a MessageRef<'a>>, peer: Option<u64>, reason: DropReason, count: u64 }
    /// A replicated session has dropped a message that `Dropped` has only counted. It is read from the disk for this event.
    DroppedOnDisk { client: Profile<'a>, message: &'a MessageRef<'a>, reason: DropReason }
    /// A step of a message in the Raft log, or its end with a session. Only scopes of topics and of a client get all steps.
    QueueStep { message: &'a MessageRef<'a>, step: &'a QueueStep }
}

impl<'a> Event<'a> {
    /// The client and the message of the event, by which observers filter events.
    pub fn client_and_message(&self) -> (Option<ClientIdentity<'a>>, Option<&'a MessageRef<'a>>) {
        match *self {
            Self::Connecting { request } | Self::Authenticated { request, .. } | Self::Connack { request, .. } => {
                (Some(request.client), None)
            }
            Self::Session { client, .. }
            | Self::Connected { client, .. }
            | Self::AclChecked { client, .. }
            | Self::Subscribing { client, .. }
            | Self::Unsubscribing { client, .. }
            | Self::Disconnected { client, .. }
            | Self::Denied { client, .. }
            | Self::ExclusiveLost { client, .. }
            | Self::Subscribed { client, .. }
            | Self::Unsubscribed { client, .. } => (Some(client.identity()), None),
            Self::PacketsReceived { client, .. } | Self::PacketsSent { client, .. } | Self::Closed { client, .. } => {
                (Some(client), None)
            }
            Self::Delayed { message }
            | Self::Judged { message, .. }
            | Self::OverLimit { message }
            | Self::RuleRan { message, .. }
            | Self::Arrived { message, .. }
            | Self::Matched { message, .. }
            | Self::Forwarded { message, .. } => (None, Some(message)),
            Self::QueueStep { message, step } => {
                let peer = SocketAddr::from(([0; 4], 0));
                (
                    step.client.as_deref().map(|client_id| ClientIdentity { client_id, username: None, peer }),
                    Some(message),
                )
            }
            Self::Queued { client, message } => (Some(client), Some(message)),
            Self::Delivered { client, message, .. }
            | Self::Acknowledged { client, message, .. }
            | Self::DroppedOnDisk { client, message, .. }
            | Self::Publishing { client, message } => (Some(client.identity()), Some(message)),
            Self::Published { client, message, .. } => (client.map(Profile::identity), Some(message)),
            Self::Dropped { client, message, .. } => (client.map(Profile::identity), message),
        }
    }
}

/// The fields of a CONNECT, with the effective client id and user name, and without the password and the will.
#[derive(Clone, Copy, Debug)]
pub struct ConnectRequest<'a> {
    pub client: ClientIdentity<'a>,
    /// See [`crate::Endpoint::address`].
    pub local: SocketAddr,
    pub protocol: Protocol,
    pub clean_start: bool,
    /// The keep-alive interval in seconds, as the client has requested it.
    pub keepalive: u16,
    /// Seconds that the session will outlive the connection.
    pub expiry: u32,
    pub properties: Properties<'a>,
}

impl<'a> ConnectRequest<'a> {
    /// Builds the request from a CONNECT packet and the settings of the client's zone.
    pub fn new(
        connect: &Connect<'a>,
        peer: SocketAddr,
        local: SocketAddr,
        gateway: Option<Gateway>,
        zone: &Zone,
    ) -> ConnectRequest<'a> {
        let Connect { client_id, username, version, clean_start, keep_alive, properties, .. } = *connect;
        let (client, expiry) = (ClientIdentity { client_id, username, peer }, expiry_secs(connect, zone));
        let protocol = Protocol::new(version.level(), gateway);
        ConnectRequest { client, local, protocol, clean_start, keepalive: keep_alive, expiry, properties }
    }
}

/// The parts of a SUBSCRIBE that a subscription does not keep.
#[derive(Clone, Copy, Debug, Default)]
pub struct SubscribeDetails<'a> {
    /// The session had no subscription to the filter.
    pub is_new: bool,
    pub retain_handling: RetainHandling,
    pub properties: Properties<'a>,
}

/// The fields of a PUBLISH that depend on its subscriber.
#[derive(Clone, Copy, Debug, Default)]
pub struct SentPublishFields {
    pub qos: u8,
    pub retain: bool,
    pub is_dup: bool,
    pub subscription_id: Option<u32>,
}

impl From<DeliveryOptions<'_>> for SentPublishFields {
    fn from(options: DeliveryOptions<'_>) -> SentPublishFields {
        let subscription_id = options.subscription_ids.first().copied();
        SentPublishFields { qos: options.qos as u8, retain: options.retain, is_dup: false, subscription_id }
    }
}

/// The receiver of a forwarded message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextHop {
    /// Another node.
    Peer(u64),
    /// A node that is unreachable. The message is buffered until that node returns.
    AbsentPeer(u64),
    /// The replicated sessions.
    RaftLog,
}

impl From<&Event<'_>> for RecordTrigger {
    fn from(event: &Event<'_>) -> RecordTrigger {
        match event {
            Event::Published { is_lowered: true, .. } => RecordTrigger::Published(QoS::AtLeastOnce),
            Event::Published { message, .. } => RecordTrigger::Published(message.qos),
            _ => RecordTrigger::Event,
        }
    }
}
