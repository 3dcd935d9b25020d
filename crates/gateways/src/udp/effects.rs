//! The effects of a gateway machine on UDP: requests to its broker sessions, and datagrams to its peers.

use std::net::{SocketAddr, UdpSocket};

use config::Zone;
use config::gateways::Kind;
use mqtt::{Now, Reason};
use net::dtls::{AssociationId, EvictionClass};
use net::tls::identity::Credential;
use net::udp::UdpPath;
use protocols::allowance::{AmplificationLimiter, HEADER_BYTES};
use protocols::datagram::{DtlsCredential, Effects, Peer};
use protocols::session::{EndReason, Login, Request, SessionId, Sessions};

use super::routes::LocalEndpoints;
use super::secure::DtlsListener;
use super::{ListeningPort, proofs};
use crate::pipes::Pipes;

pub struct UdpEffects {
    pub pipes: Pipes,
    pub(super) ports: Vec<ListeningPort>,
    pub routes: LocalEndpoints,
    /// The amplification limit for DTLS associations that have left the IP address of their handshake.
    pub allowance: AmplificationLimiter,
    pub now: Now,
    /// The sender of the datagram being handled, and the bytes that may still be sent to it as an unverified peer.
    pub unverified: Option<(Peer, usize)>,
}

impl UdpEffects {
    pub fn dtls_listeners(&mut self) -> impl Iterator<Item = &mut DtlsListener> {
        self.ports.iter_mut().filter_map(|port| port.secure.as_mut())
    }

    fn association(&mut self, peer: &Peer) -> Option<(&mut DtlsListener, AssociationId)> {
        let (id, (port, _)) = (peer.association?, self.routes.path_to_peer(peer));
        Some((self.ports[port].secure.as_mut()?, id))
    }

    /// The address that a peer has now.
    fn current_address(&mut self, peer: &Peer) -> SocketAddr {
        self.association(peer).and_then(|(secure, id)| secure.server.address(id)).unwrap_or(peer.address())
    }

    pub fn detach_from_association(&mut self, session: SessionId, standing: EvictionClass) {
        self.dtls_listeners().for_each(|secure| secure.detach(session, standing));
    }

    pub fn flush(&mut self, now: Now) {
        self.ports.iter_mut().for_each(|port| port.flush(now));
    }

    fn credential(&mut self, peer: &Peer) -> Option<Credential> {
        self.association(peer).and_then(|(secure, id)| secure.server.credential(id))
    }

    fn log_in(
        &mut self,
        session: SessionId,
        peer: &Peer,
        credential: Option<Credential>,
        login: &Login<'_>,
    ) -> Result<(), Reason> {
        // The login is refused if the DTLS credential is gone. Otherwise the client could choose the names that the listener
        // should take from the credential.
        if peer.credential.is_some() && credential.is_none() {
            return Err(Reason::ServerUnavailable);
        }
        let (port, _) = self.routes.path_to_peer(peer);
        let (listener, address) = (self.ports[port].listener.current_rules(), self.current_address(peer));
        self.pipes.open(session, &listener, address, credential.as_ref(), login)?;
        if let Some((secure, id)) = self.association(peer) {
            secure.attach(session, id);
        }
        Ok(())
    }
}

impl AsMut<Pipes> for UdpEffects {
    fn as_mut(&mut self) -> &mut Pipes {
        &mut self.pipes
    }
}

impl Sessions for UdpEffects {
    fn zone(&self) -> &Zone {
        self.pipes.zone()
    }

    fn tenant_created_at(&self, tenant: &str) -> Option<u64> {
        self.pipes.tenant_created_at(tenant)
    }

    fn request(&mut self, session: SessionId, request: Request<'_>) {
        self.pipes.request(session, request);
    }

    fn has_capacity(&mut self, session: SessionId) -> bool {
        self.pipes.has_capacity(session)
    }

    fn close(&mut self, session: SessionId, end: EndReason) {
        self.pipes.close(session, end);
        self.detach_from_association(session, EvictionClass::Known);
    }
}

impl Effects for UdpEffects {
    fn open(&mut self, session: SessionId, peer: &Peer, login: &Login<'_>) -> Result<(), Reason> {
        let credential = self.credential(peer);
        self.log_in(session, peer, credential, login)
    }

    fn reopen(
        &mut self,
        session: SessionId,
        peer: &Peer,
        proof: Option<&DtlsCredential>,
        login: &Login<'_>,
    ) -> Result<(), Reason> {
        self.log_in(session, peer, proof.and_then(proofs::decode_credential), login)
    }

    fn dtls_credential(&mut self, peer: &Peer) -> Option<DtlsCredential> {
        self.credential(peer).as_ref().map(proofs::encode_credential)
    }

    fn local_address(&self, peer: &Peer) -> SocketAddr {
        let (port, path) = self.routes.path_to_peer(peer);
        let bound = self.ports[port].address;
        SocketAddr::new(path.local.unwrap_or(bound.ip()), bound.port())
    }

    fn best_matching_listener(&mut self, peer: &Peer, local: SocketAddr) -> Option<u8> {
        let suits = |port: &ListeningPort| {
            // A wildcard address of IPv6 also serves IPv4.
            let reaches = port.address.is_ipv4() == peer.ip.is_ipv4()
                || (port.address.is_ipv6() && port.address.ip().is_unspecified());
            port.secure.is_some() == peer.association.is_some() && reaches
        };
        let distance = |bound: SocketAddr| {
            let other_port = bound.port() != local.port();
            (bound != local, other_port, !bound.ip().is_unspecified(), bound.is_ipv4() != peer.ip.is_ipv4())
        };
        let suitable = self.ports.iter().enumerate().filter(|(_, port)| suits(port));
        let (number, port) = suitable.min_by_key(|(_, port)| distance(port.address))?;
        // The device expects replies from the address that it has sent to, but that address may belong to a node that is
        // gone.
        let is_own = |ip| self.routes.has_local_address(ip) || UdpSocket::bind((ip, 0)).is_ok();
        let local =
            Some(local.ip()).filter(|ip| port.address.ip().is_unspecified() && !ip.is_unspecified() && is_own(*ip));
        Some(self.routes.peer_for_path(number, &UdpPath { remote: peer.address(), local }).via)
    }

    fn move_session(&mut self, session: SessionId, peer: &Peer) {
        let address = self.current_address(peer);
        self.pipes.request(session, Request::Moved(address));
        // An LwM2M device does not return to its old association. A CoAP client may still have observations there.
        let is_abandoned = self.ports[0].listener.kind == Kind::Lwm2m;
        self.detach_from_association(
            session,
            if is_abandoned { EvictionClass::Unverified } else { EvictionClass::Known },
        );
        if let Some((secure, id)) = self.association(peer) {
            secure.attach(session, id);
            secure.mark_in_use(session);
        }
    }

    fn send(&mut self, to: &Peer, datagram: &[u8]) {
        let (port, path) = self.routes.path_to_peer(to);
        let ListeningPort { outbox, socket, secure, .. } = &mut self.ports[port];
        let Some((secure, id)) = secure.as_mut().zip(to.association) else {
            return outbox.push(socket, &path, datagram);
        };
        // A client with a key can move its association to a forged address. Only a new handshake verifies an address (RFC
        // 9146 §6).
        let unproved = secure.server.address(id).map(|address| address.ip()).filter(|ip| *ip != to.ip);
        if unproved.is_none_or(|ip| self.allowance.try_spend(ip, HEADER_BYTES + datagram.len(), self.now)) {
            secure.server.send(id, datagram);
        } else {
            tracing::info!(peer = %to.address(), "a DTLS client has to prove its new address by a handshake");
            secure.server.close_association(id);
        }
    }

    fn answer_unverified(&mut self, datagram: &[u8]) {
        if let Some((peer, bytes)) = self.unverified.filter(|(_, bytes)| datagram.len() <= *bytes) {
            self.unverified = Some((peer, bytes - datagram.len()));
            self.send(&peer, datagram);
        }
    }

    fn broadcast(&mut self, datagram: &[u8]) {
        for port in &self.ports {
            if let Err(error) = net::udp::broadcast(&port.socket, datagram) {
                tracing::warn!(listener = %port.listener.current_rules().id, %error, "a broadcast cannot be sent");
            }
        }
    }
}
