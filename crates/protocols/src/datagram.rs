//! The contract between the UDP driver and the state machines of MQTT-SN, CoAP and LwM2M.

use std::net::IpAddr;
use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroU64};

use mqtt::{Now, Reason};

use crate::session::{Event, Login, SessionId, Sessions};

/// The largest payload of UDP over IPv4.
pub const DATAGRAM_BYTES_MAX: usize = 65_507;

/// The sender of a datagram, with everything needed to send a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// The IP address. With DTLS, the address and the port stay those of the handshake.
    pub ip: IpAddr,
    /// The UDP port.
    pub port: u16,
    /// The driver's number for the listener and the local address.
    pub via: u8,
    /// The DTLS association, if there is one.
    pub association: Option<NonZeroU32>,
    /// A hash of the PSK identity or certificate with which the peer has authenticated. The hash is the same on all nodes.
    pub credential: Option<NonZeroU64>,
}

impl Peer {
    /// A peer without DTLS.
    pub fn plain(address: SocketAddr, via: u8) -> Peer {
        Peer { ip: address.ip(), port: address.port(), via, association: None, credential: None }
    }

    /// The IP address and the port.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Returns whether this peer's session may continue with the peer `new`. Both need the same credential, or no credential
    /// and the same IP address. A session never leaves DTLS.
    pub fn may_move_to(&self, new: &Peer) -> bool {
        self.credential == new.credential
            && self.association.is_some() == new.association.is_some()
            && (self.credential.is_some() || self.ip == new.ip)
    }
}

/// The PSK identity or the certificate behind [`Peer::credential`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DtlsCredential {
    /// The PSK identity, or the common name of the certificate. Empty if that name is missing or is not text.
    pub name: String,
    /// The whole credential, which only the driver reads.
    pub bytes: Vec<u8>,
}

/// The state machine of a UDP gateway with all its devices.
pub trait Machine {
    /// Handles one whole datagram.
    fn receive(&mut self, from: &Peer, datagram: &[u8], now: Now, fx: &mut dyn Effects);

    /// Handles the completion of a DTLS handshake with a peer.
    fn handle_handshake(&mut self, _peer: &Peer, _now: Now, _fx: &mut dyn Effects) {}

    /// Handles an event from the broker.
    fn handle(&mut self, session: SessionId, event: Event<'_>, now: Now, fx: &mut dyn Effects);

    /// Handles the timers that are due. Some of them may be left for the next call.
    fn expire(&mut self, now: Now, fx: &mut dyn Effects);

    /// The time for the next call of [`Machine::expire`].
    fn wake_at(&self) -> Option<Now>;
}

/// The actions through which a [`Machine`] reaches the network and the broker.
pub trait Effects: Sessions {
    /// Begins a login. [`Event::Connected`] or [`Event::Ended`] follows within a limited time.
    ///
    /// # Errors
    /// A text is invalid, the listener is full, or too many logins are pending, in total or from this IP address.
    fn open(&mut self, session: SessionId, peer: &Peer, login: &Login<'_>) -> Result<(), Reason>;

    /// Begins a login like [`Effects::open`], for a stored client whose credential comes from an earlier handshake.
    ///
    /// # Errors
    /// The errors are the same as for [`Effects::open`].
    fn reopen(
        &mut self,
        session: SessionId,
        peer: &Peer,
        proof: Option<&DtlsCredential>,
        login: &Login<'_>,
    ) -> Result<(), Reason>;

    /// Returns the DTLS credential of a peer; `None` if it has none or its association has ended.
    fn dtls_credential(&mut self, peer: &Peer) -> Option<DtlsCredential>;

    /// Returns the address to which a peer sends.
    fn local_address(&self, peer: &Peer) -> SocketAddr;

    /// Returns the listener number ([`Peer::via`]) that best matches a local address which was stored before a restart or by
    /// another node. Returns `None` if no listener suits the peer.
    fn best_matching_listener(&mut self, peer: &Peer, local: SocketAddr) -> Option<u8>;

    /// Moves a session to another peer. This also sends [`crate::session::Request::Moved`].
    fn move_session(&mut self, session: SessionId, peer: &Peer);

    /// Sends a datagram to a peer that has logged in, or a minimal refusal to a peer whose login has failed.
    fn send(&mut self, to: &Peer, datagram: &[u8]);

    /// Answers an unverified peer during [`Machine::receive`]. Its address may be forged, so the driver drops an answer that
    /// is longer than the request.
    fn answer_unverified(&mut self, datagram: &[u8]);

    /// Sends a datagram to the broadcast addresses of the listener's networks.
    fn broadcast(&mut self, datagram: &[u8]);
}
