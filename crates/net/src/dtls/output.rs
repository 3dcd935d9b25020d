//! The results of a server: events for the gateway, and datagrams for the socket.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroU64};

use crate::tls::identity::Credential;
use crate::tls::weak::TlsWeaknesses;
use crate::udp::UdpPath;

/// The id of an association in its server. An id is reused only after 2³² others, and is never the maximum value.
pub type AssociationId = NonZeroU32;

/// The properties of a DTLS association that never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AssociationInfo {
    pub id: AssociationId,
    /// The path of the handshake.
    pub origin: UdpPath,
    /// A hash of the PSK identity or the certificate, the same in all nodes.
    pub credential: Option<NonZeroU64>,
}

/// An event that the DTLS server reports to the gateway.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// A handshake has succeeded.
    Established(AssociationInfo, TlsWeaknesses),
    /// A handshake has failed after the cookie exchange. The text gives the reason.
    Failed(SocketAddr, String),
    /// The plain text of one record.
    Data(AssociationInfo, Vec<u8>),
    /// An association has a new address.
    Moved(AssociationId, SocketAddr),
}

#[derive(Default)]
pub(super) struct Output {
    pub events: VecDeque<Event>,
    pub datagrams: VecDeque<(UdpPath, Vec<u8>)>,
    /// The credentials of associations that have ended but still have queued events. A device may send data and close_notify
    /// together.
    pub ended: BTreeMap<AssociationId, Credential>,
}
