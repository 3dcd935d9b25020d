//! The contract between the UDP driver and the machines of MQTT-SN, CoAP and LwM2M.

use std::net::IpAddr;
use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroU64};

use mqtt::{Now, Reason};

use crate::session::{Event, Login, SessionId, Sessions};

/// The largest payload of UDP over IPv4.
pub const DATAGRAM_BYTES_MAX: usize = 65_507;

/// The sender of a datagram, and the way back to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// With DTLS, address and port stay those of the handshake.
    pub ip: IpAddr,
    /// The UDP port.
    pub port: u16,
    /// The driver's number for the listener and the local address.
    pub via: u8,
    /// The DTLS association, if there is one.
    pub association: Option<NonZeroU32>,
    /// A hash of the PSK identity or the certificate that the peer has proved, the same in all nodes.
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

    /// Returns whether the session of this peer may go on with `new`: that has proved the same credential, or neither has one and
    /// the IP address is the same. A session never leaves DTLS.
    pub fn may_move_to(&self, new: &Peer) -> bool {
        self.credential == new.credential
            && self.association.is_some() == new.association.is_some()
            && (self.credential.is_some() || self.ip == new.ip)
    }
}

/// The PSK identity or the certificate behind [`Peer::credential`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The identity, or the common name of the certificate. Empty if there is none that is text.
    pub name: String,
    /// The whole credential, which only the driver reads.
    pub bytes: Vec<u8>,
}

/// A gateway with all its devices.
pub trait Machine {
    /// Handles one whole datagram.
    fn receive(&mut self, from: &Peer, datagram: &[u8], now: Now, fx: &mut dyn Effects);

    /// Notes that a peer has completed a DTLS handshake.
    fn note_handshake(&mut self, _peer: &Peer, _now: Now, _fx: &mut dyn Effects) {}

    /// Handles news from the broker.
    fn handle(&mut self, session: SessionId, event: Event<'_>, now: Now, fx: &mut dyn Effects);

    /// Handles timers that are due. It may leave some for the next call.
    fn expire(&mut self, now: Now, fx: &mut dyn Effects);

    /// The time for the next call of [`Machine::expire`].
    fn wake_at(&self) -> Option<Now>;
}

/// The world of a [`Machine`].
pub trait Effects: Sessions {
    /// Begins a login. [`Event::Connected`] or [`Event::Ended`] follows within a limited time.
    ///
    /// # Errors
    /// A text is invalid, the listener is full, or too many logins wait, in all or from this IP address.
    fn open(&mut self, session: SessionId, peer: &Peer, login: &Login<'_>) -> Result<(), Reason>;

    /// The same for a stored client, whose credential is that of an earlier handshake.
    ///
    /// # Errors
    /// The errors are the same as for [`Effects::open`].
    fn reopen(
        &mut self,
        session: SessionId,
        peer: &Peer,
        proof: Option<&Proof>,
        login: &Login<'_>,
    ) -> Result<(), Reason>;

    /// Returns the credential of a peer, unless it has none or its association has ended.
    fn proof(&mut self, peer: &Peer) -> Option<Proof>;

    /// Returns the address to which a peer sends.
    fn local_address(&self, peer: &Peer) -> SocketAddr;

    /// Returns the [`Peer::via`] that comes closest to a local address of another run or node; `None` if no listener suits the peer.
    fn via(&mut self, peer: &Peer, local: SocketAddr) -> Option<u8>;

    /// Notes that a session goes on with another peer. This includes [`crate::session::Request::Moved`].
    fn follow(&mut self, session: SessionId, peer: &Peer);

    /// Sends a datagram to a peer that has logged in, or the bare refusal of its login.
    fn send(&mut self, to: &Peer, datagram: &[u8]);

    /// Answers a stranger during [`Machine::receive`]. Its address may be forged, so the driver drops an answer that is longer than
    /// the request.
    fn answer(&mut self, datagram: &[u8]);

    /// Sends a datagram to the broadcast addresses of the listener's networks.
    fn broadcast(&mut self, datagram: &[u8]);
}
