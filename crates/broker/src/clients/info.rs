//! Clients and subscriptions as operators see them.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::access::{Attributes, Grant};
use crate::clients::client::{Client, ConnId, State};
use crate::clients::counts::{MessageCounts, OutgoingDropCounts};
use crate::clients::endpoint::Protocol;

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
    pub messages_in: MessageCounts<u64>,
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
    pub mqueue_len: usize,
    pub mqueue_bytes: u64,
    pub mqueue_dropped: u64,
}

impl Client {
    pub(crate) fn list_fields(&self) -> ClientListFields<'_> {
        let info = &self.info;
        ClientListFields {
            identity: ClientIdentity { client_id: &self.id, ..self.identity() },
            protocol: self.protocol(),
            zone: &self.zone.name,
            connected: self.is_connected(),
            clean_start: info.clean_start,
            created_at: info.created_at,
            connected_at: info.connected_at,
            disconnected_at: (!self.is_connected()).then_some(info.disconnected_at),
            subscriptions: self.subscriptions().len(),
            mqueue_len: self.mailbox.total_queued(),
            mqueue_bytes: self.mailbox.bytes() as u64,
            mqueue_dropped: self.mailbox.dropped_count(),
        }
    }

    pub(crate) fn identity(&self) -> ClientIdentity<'_> {
        ClientIdentity { client_id: self.acting_id(), username: self.username(), peer: self.info.peer.into() }
    }

    /// Returns the client as it appears in client lists.
    pub(crate) fn to_client_info(&self) -> ClientInfo {
        let (info, zone) = (&self.info, &self.zone);
        let (inflight, inflight_max, awaiting_rel) = match &self.state {
            State::Connected { session, .. } => {
                (session.inflight_count(), session.inflight_max().into(), session.awaiting_rel_count())
            }
            State::Disconnected(kept) => (kept.inflight.len(), zone.max_inflight.unwrap_or(0).into(), 0),
            _ => (0, zone.max_inflight.unwrap_or(0).into(), 0),
        };
        ClientInfo {
            client_id: self.id.to_string(),
            username: self.username().map(str::to_owned),
            protocol: self.protocol(),
            peer: info.peer.into(),
            listener: info.listener.id.clone(),
            zone: zone.name.clone(),
            mountpoint: self.mountpoint().to_owned(),
            grant: self.names.as_ref().and_then(|names| names.grant.clone()),
            is_bridge: info.is_bridge,
            connected: self.is_connected(),
            created_at: info.created_at,
            connected_at: info.connected_at,
            disconnected_at: (info.disconnected_at > 0).then_some(info.disconnected_at),
            clean_start: info.clean_start,
            keepalive: info.keepalive,
            expiry_interval: self.expiry,
            subscriptions: self.subscriptions().len(),
            subscriptions_max: zone.max_subscriptions.unwrap_or(0),
            inflight,
            inflight_max,
            mqueue_len: self.mailbox.total_queued(),
            mqueue_bytes: self.mailbox.bytes() as u64,
            mqueue_max: zone.max_mqueue_len.unwrap_or(0),
            mqueue_dropped: self.mailbox.dropped_count(),
            awaiting_rel,
            awaiting_rel_max: zone.max_awaiting_rel.unwrap_or(0).into(),
            packets_in: info.counts.packets_in,
            packets_out: info.counts.packets_out() + u64::from(info.answers),
            messages_in: info.counts.messages_in(),
            messages_out: info.counts.messages_out(),
            conn: if let State::Connected { conn, .. } = self.state { Some(conn) } else { None },
        }
    }
}
