//! Incoming connections of other nodes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use cluster::bus::handshake::{ConnectionPurpose, Handshake, HandshakeIdentity};
use discovery::DiscoveryHandle;
use net::wire::Wire;
use platform::Clock;
use tokio::task::JoinHandle;

use super::bus::{BusSettings, PeerConnection, run_handshake, set_socket_options};
use super::gate::Gate;
use super::message::{ControlHandle, ControlMessage};
use super::probe;
use crate::shard::message::OutgoingLaneConnection;

/// Maximum number of concurrent handshakes.
const HANDSHAKES_MAX: usize = 256;
/// Delay before the next `accept` after an error, such as when no file descriptor is free.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// Accepts connections from peers in an endless loop.
pub async fn accept_peers(
    listener: tokio::net::TcpListener,
    settings: BusSettings,
    local: impl Fn() -> HandshakeIdentity + Clone + 'static,
    clock: Arc<Clock>,
    control: ControlHandle,
    discovery: Arc<DiscoveryHandle>,
) {
    let mut handshakes: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let tcp = match listener.accept().await {
            Ok((tcp, _)) => tcp,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer");
                tokio::time::sleep(RETRY_AFTER).await;
                continue;
            }
        };
        handshakes.retain(|handshake| !handshake.is_finished());
        // Unauthenticated connections may fill all slots and send nothing. Abort the oldest: a real peer finishes quickly.
        if handshakes.len() >= HANDSHAKES_MAX
            && let Some(oldest) = handshakes.pop_front()
        {
            oldest.abort();
        }
        let (settings, local, clock) = (settings.clone(), local.clone(), clock.clone());
        let gate = Gate { control: control.clone(), discovery: discovery.clone() };
        handshakes.push_back(platform::task::spawn_local(async move {
            if let Some(message) = handshake_incoming(tcp, &settings, local(), clock, &gate).await {
                gate.control.sender.send(message);
            }
        }));
    }
}

/// Runs the handshake of an incoming connection. Returns the message that hands the connection to the control thread. A probe is
/// answered here.
async fn handshake_incoming(
    tcp: tokio::net::TcpStream,
    settings: &BusSettings,
    local: HandshakeIdentity,
    clock: Arc<Clock>,
    gate: &Gate,
) -> Option<ControlMessage> {
    let (from, Gate { control, discovery }) = (tcp.peer_addr().ok()?, gate);
    set_socket_options(&tcp);
    let tcp = mio::net::TcpStream::from_std(tcp.into_std().ok()?);
    let wire = match settings.tls_server_config() {
        Ok(None) => Wire::plain(tcp),
        Ok(Some(config)) => Wire::accept_link_tls(tcp, config).ok()?,
        Err(error) => {
            tracing::error!(%error, "TLS between nodes cannot be used");
            return None;
        }
    };
    let own = local.id;
    let handshake = Handshake::accept(local.clone(), platform::random::bytes(), clock.cluster_now());
    let PeerConnection { peer, address, wire, rest } =
        match run_handshake(wire, from.ip(), handshake, Vec::new(), Some(gate), &settings.old_nodes).await {
            Ok(connection) => connection,
            Err(cause) => {
                tracing::info!(%from, %cause, "a connection to the cluster port was refused");
                return None;
            }
        };
    match peer.purpose {
        ConnectionPurpose::Control => {
            Some(ControlMessage::LinkUp { dial: None, own, peer: Box::new(peer), wire: Box::new(wire), rest })
        }
        ConnectionPurpose::Data(lane) => {
            Some(ControlMessage::LaneIn { own, peer: Box::new(peer), lane, wire: Box::new(wire), rest })
        }
        ConnectionPurpose::Reverse(lane) => {
            let (node, incarnation) = (peer.id, peer.incarnation);
            let made = Some(Box::new(OutgoingLaneConnection { incarnation, wire, rest }));
            Some(ControlMessage::LaneOut { node, shard: usize::from(lane), made })
        }
        ConnectionPurpose::Probe => {
            // The probing node belongs to a higher-ranked (older) cluster, which this node may want to join. Start a
            // discovery round now instead of waiting for the next one.
            if peer.rank().precedes(local.rank()) && !peer.standing.stays_out {
                discovery.start_round();
            }
            let connection = PeerConnection { peer, address, wire, rest };
            probe::answer_probe(connection, settings.clone(), local, clock, discovery, control).await;
            None
        }
    }
}
