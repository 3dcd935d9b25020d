//! Describes a client of the shard for operators.

use model::{ClientIdentity, ClientInfo, ClientListFields};

use crate::clients::client::{Client, State};

impl Client {
    pub(crate) fn list_fields(&self) -> ClientListFields<'_> {
        let info = &self.info;
        let unacknowledged = if let State::Disconnected(kept) = &self.state { kept.inflight.len() } else { 0 };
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
            mqueue_len: self.mailbox.total_queued() + unacknowledged,
            mqueue_bytes: self.mailbox.bytes() as u64,
            mqueue_dropped: self.mailbox.dropped_count(),
            waiting: self.waiting_count(),
            is_persistent: self.expiry > 0,
            is_replicated: self.outlives_its_node(),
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
