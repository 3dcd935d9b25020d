//! The broker as a gateway sees it: sessions that follow the rules of MQTT 5.0.

use std::net::SocketAddr;

use config::Zone;
pub use mqtt::gateway::{Access, EndReason, LossReason};
use mqtt::packet::{AckKind, Publish, SubscriptionOptions, Will};
use mqtt::{Properties, QoS, Reason};

/// The number of a session. The machine chooses it. Numbers should be small, like the keys of a slab.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u32);

/// The open sessions of a gateway. A call for a session that has ended does nothing.
pub trait Sessions {
    /// The limits of the gateway's clients, as they are now.
    fn zone(&self) -> &Zone;

    /// The creation time of a tenant, which tells it from a deleted tenant of the same name.
    fn tenant_created_at(&self, _tenant: &str) -> Option<u64> {
        None
    }

    /// Passes a request to the broker. Requests keep their order, and may only follow [`Event::Connected`].
    fn request(&mut self, session: SessionId, request: Request<'_>);

    /// Back-pressure. While this is false the machine must not publish, subscribe, unsubscribe or set a will; [`Event::Capacity`]
    /// follows.
    fn has_capacity(&mut self, session: SessionId) -> bool;

    /// Ends a session after its earlier requests are handled. No event follows, and the session id is free for reuse.
    fn close(&mut self, session: SessionId, end: EndReason);
}

/// The login data of a client that wants a session. The node refuses texts that MQTT cannot carry.
#[derive(Clone, Copy, Debug, Default)]
pub struct Login<'a> {
    /// The client id. If it is empty, the node assigns one.
    pub client_id: &'a str,
    /// If `client_id` is empty: the id to use for authentication, bans, the ACL and messages. Unlike a client id, it may be
    /// shared by several sessions without a takeover.
    pub acts_as: Option<&'a str>,
    /// The user name, for authentication and the ACL.
    pub username: Option<&'a str>,
    /// The password, for authentication.
    pub password: Option<&'a [u8]>,
    /// The settings of the gateway admit this client, so no back end is asked. Bans and the ACL still apply.
    pub is_authenticated: bool,
    /// Whether to resume an earlier session, and to keep the session for the zone's `session_expiry_interval`.
    pub is_persistent: bool,
    /// The keep-alive in seconds, only shown in lists and events: the gateway itself supervises the client.
    pub keep_alive: u16,
    /// Maximum number of unacknowledged QoS 1 and 2 messages that the gateway gets (inflight window); `None`: the zone's
    /// limit.
    pub inflight_max: Option<u16>,
    /// The will, which is published unless the session ends with [`EndReason::Normal`].
    pub will: Option<Will<'a>>,
    /// The protocol version, shown as `proto_ver` in lists and events.
    pub version: &'a str,
}

/// A request to the broker. An invalid topic name, or a packet above the zone's limit, ends the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the MQTT packets")]
pub enum Request<'a> {
    /// With QoS 1 or 2 an [`Event::Ack`] tells the outcome. The node lowers the QoS of the message to the gateway's `publish_qos`.
    Publish(Publish<'a>),
    /// Acknowledges an [`Event::Message`], or releases a QoS 2 message of the client.
    Ack { kind: AckKind, packet_id: u16 },
    /// Subscribes to a filter. Matching messages have `subscription_id` among their properties.
    Subscribe { packet_id: u16, filter: &'a str, options: SubscriptionOptions, subscription_id: Option<u32> },
    /// Answered by [`Event::Unsubscribed`].
    Unsubscribe { packet_id: u16, filter: &'a str },
    /// Only checks the ACL. A PUBACK with this packet id carries the result.
    Authorize { packet_id: u16, topic: &'a str, access: Access },
    /// The broker answers with [`Event::Pong`], after all messages that earlier requests have released for delivery.
    Ping,
    /// Replaces or removes the will.
    SetWill(Option<Will<'a>>),
    /// The client has a new address.
    Moved(SocketAddr),
    /// Keeps a persistent session for at least these seconds after the loss of its connection; 0 restores the zone's expiry.
    KeepSession(u32),
    /// Counts and reports a message that the gateway could not deliver, also after [`Event::Ended`]. Before that, the
    /// message must still be acknowledged.
    Dropped { topic: &'a str, qos: QoS, loss: LossReason },
}

impl<'a> Request<'a> {
    /// Publishes a message without properties. With a packet id, which is never 0, the broker acknowledges the message.
    pub fn publish(topic: &'a str, payload: &'a [u8], packet_id: Option<u16>) -> Request<'a> {
        let qos = if packet_id.is_some() { QoS::AtLeastOnce } else { QoS::AtMostOnce };
        let (packet_id, properties) = (packet_id.unwrap_or(0), Properties::NONE);
        Request::Publish(Publish { dup: false, qos, retain: false, topic, packet_id, properties, payload })
    }
}

/// An event from the broker about one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the MQTT packets")]
pub enum Event<'a> {
    /// The client has logged in. Its `mountpoint` may come from the zone or from a back end, and the broker prefixes all
    /// topics with it. A gateway must keep state that clients share separate for each mount point. It begins with the prefix
    /// of a tenant exactly if the client belongs to that tenant.
    Connected { session_present: bool, assigned_id: Option<&'a str>, mountpoint: &'a str },
    /// A message for the client. The broker does not retransmit it on this connection, and QoS 0 has no flow control.
    Message(Publish<'a>),
    /// PUBACK, PUBREC, PUBREL or PUBCOMP.
    Ack { kind: AckKind, packet_id: u16, reason: Reason },
    /// The outcome of [`Request::Subscribe`].
    Subscribed { packet_id: u16, outcome: Result<QoS, Reason> },
    /// The answer to [`Request::Unsubscribe`].
    Unsubscribed { packet_id: u16 },
    /// The answer to [`Request::Ping`].
    Pong,
    /// Back-pressure has ended: the session accepts requests again.
    Capacity,
    /// The broker has refused the login, or ended the session. The session id is free for reuse.
    Ended(Reason),
}
