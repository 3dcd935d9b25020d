//! Clients and subscriptions as operators see them.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::access::{Attributes, Grant};
use crate::endpoint::Protocol;

/// A client as it appears in client lists. Times are milliseconds since 1970. A maximum of 0 means no limit.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientInfo {
    pub client_id: String,
    pub username: Option<String>,
    pub protocol: Protocol,
    pub peer: SocketAddr,
    /// The listener id, such as `mqtt:tcp:external`.
    pub listener: String,
    pub zone: String,
    pub mountpoint: String,
    /// Permissions and attributes from the client's authentication.
    pub grant: Option<Arc<Grant>>,
    pub is_bridge: bool,
    pub connected: bool,
    pub created_at: u64,
    pub connected_at: u64,
    pub disconnected_at: Option<u64>,
    pub clean_start: bool,
    /// The keep-alive interval in seconds.
    pub keepalive: u16,
    /// Seconds; `u32::MAX`: the session does not expire.
    pub expiry_interval: u32,
    pub subscriptions: usize,
    pub subscriptions_max: usize,
    pub inflight: usize,
    pub inflight_max: usize,
    pub mqueue_len: usize,
    /// Bytes in the message queue. For a connected client, only the messages in memory are counted.
    pub mqueue_bytes: u64,
    pub mqueue_max: usize,
    pub mqueue_dropped: u64,
    pub awaiting_rel: usize,
    pub awaiting_rel_max: usize,
    pub packets_in: u64,
    pub packets_out: u64,
    pub messages_in: MessageCounts<IncomingDropCounts>,
    pub messages_out: MessageCounts<OutgoingDropCounts>,
    /// The client's connection in this shard, if it is connected.
    pub conn: Option<ConnId>,
}

impl ClientInfo {
    /// The client's attributes. An absent client has them only while its session is in the memory of its last node.
    pub fn attributes(&self) -> &Attributes {
        self.grant.as_ref().map_or(Attributes::NONE, |grant| &grant.attributes)
    }

    /// The time at which the client's login expires.
    pub fn login_expires_at(&self) -> Option<u64> {
        self.grant.as_ref()?.expires_at
    }
}

/// A subscription as it appears in subscription lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionInfo {
    pub client_id: String,
    /// The topic filter as the client wrote it, with the client's mountpoint.
    pub filter: String,
    pub qos: u8,
    pub no_local: bool,
    pub retain_as_published: bool,
}

/// The names and the address of a client.
#[derive(Clone, Copy, Debug)]
pub struct ClientIdentity<'a> {
    pub client_id: &'a str,
    pub username: Option<&'a str>,
    pub peer: SocketAddr,
}

/// The borrowed attributes by which client lists are filtered and sorted. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct ClientListFields<'a> {
    pub identity: ClientIdentity<'a>,
    pub protocol: Protocol,
    pub zone: &'a str,
    pub connected: bool,
    pub clean_start: bool,
    pub created_at: u64,
    pub connected_at: u64,
    pub disconnected_at: Option<u64>,
    pub subscriptions: usize,
    /// The messages that are in flight to an absent client count too.
    pub mqueue_len: usize,
    pub mqueue_bytes: u64,
    pub mqueue_dropped: u64,
    /// The queued and in-flight messages that the end of a persistent session deletes; 0 for a clean session. A replicated
    /// session returns the messages of its shared groups, so they do not count.
    pub waiting: usize,
    pub is_persistent: bool,
    pub is_replicated: bool,
}

/// Identifies a connection of a shard's driver. The numbers are small, and may be reused after `ConnectionEffects::close` or
/// `Shard::handle_connection_closed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u32);

/// Counts of the dropped messages from a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IncomingDropCounts {
    pub refused: u64,
    /// Messages of QoS 2 whose PUBREL has not come in time.
    pub not_released: u64,
}

/// Counts of the messages for a client that were dropped before delivery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutgoingDropCounts {
    /// All dropped messages, including QoS 0 messages that a slow or offline client missed.
    pub total: u64,
    pub expired: u64,
    pub queue_full: u64,
    /// Messages that were larger than the client accepts.
    pub too_large: u64,
}

/// Messages in one direction. `by_qos` has one count for each QoS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageCounts<D> {
    pub by_qos: [u64; 3],
    pub dropped: D,
}

impl<D> MessageCounts<D> {
    pub fn total(&self) -> u64 {
        self.by_qos.iter().sum()
    }
}
