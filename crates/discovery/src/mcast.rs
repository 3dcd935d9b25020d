//! `cluster.discovery = mcast`: a node sends PINGs to a multicast group, and the other nodes answer with PONGs.
//!
//! Answers go to the group too, not to the sender: several nodes of one host may share a port, and only datagrams to the group
//! reach all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::NodeName;
use config::McastDiscovery;
use parking_lot::Mutex;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;

use super::datagram::{BYTES_MAX, Codec, Datagram, Kind, Nonce, RejectReason};

/// Time for which one discovery round collects PONG answers.
const COLLECT: Duration = Duration::from_millis(1_200);
/// Number of PINGs sent during [`COLLECT`]. There are several, because datagrams can get lost.
const PINGS: u32 = 3;
/// Maximum number of PONG answers per second.
const PONGS_PER_SECOND_MAX: u32 = 100;
/// Maximum number of remembered node names, and also of remembered addresses of nodes from other clusters.
const REMEMBERED_MAX: usize = 256;
/// Time after which a silent node of another cluster is forgotten: it has stopped, or its settings were corrected. A running
/// node sends PINGs at least every half minute.
const FOREIGN_LIMIT: Duration = Duration::from_secs(100);

/// The multicast strategy. PINGs go to all ports of the settings; the node listens on the first one that is free.
pub(super) struct Mcast {
    config: McastDiscovery,
    codec: Arc<Codec>,
    group: Option<JoinedGroup>,
}

/// A socket that has joined the group, and the task that receives from it.
struct JoinedGroup {
    socket: Arc<UdpSocket>,
    received: Arc<Mutex<HeardNodes>>,
    receiving: tokio::task::JoinHandle<()>,
}

impl Drop for JoinedGroup {
    fn drop(&mut self) {
        self.receiving.abort();
    }
}

impl Mcast {
    pub fn new(config: McastDiscovery, codec: Codec) -> Self {
        Self { config, codec: Arc::new(codec), group: None }
    }

    pub fn describe_query(&self) -> String {
        let ports: Vec<String> = self.config.ports.iter().map(u16::to_string).collect();
        format!("the multicast group {} (UDP {})", self.config.addr, ports.join(", "))
    }

    /// Sends PINGs and returns the names of all nodes that answer them, or send PINGs themselves.
    pub async fn discover_nodes(&mut self) -> Result<Vec<String>, String> {
        let joined = |group: &JoinedGroup| join(&SockRef::from(&*group.socket), &self.config).is_ok();
        let group = match self.group.take().filter(joined) {
            Some(group) => group,
            None => self.bind_and_join_group()?,
        };
        let group = self.group.insert(group);
        let nonce: Nonce = platform::random::bytes();
        group.received.lock().nonce = Some(nonce);
        let ping = self.codec.encode(Kind::Ping, &nonce);
        let mut sent = Err("cluster.mcast.ports names no port".to_owned());
        for _ in 0..PINGS {
            for port in &self.config.ports {
                let to = SocketAddr::new(self.config.addr, *port);
                let outcome = group.socket.send_to(&ping, to).await;
                let outcome = outcome.map(|_| ()).map_err(|e| format!("cannot send to {to}: {e}"));
                // One port that works is enough.
                if sent.is_err() {
                    sent = outcome;
                }
            }
            tokio::time::sleep(COLLECT / PINGS).await;
        }
        let mut received = group.received.lock();
        received.nonce = None;
        let names = std::mem::take(&mut received.names);
        drop(received);
        if let Err(why) = sent {
            // Open a new socket next time: the interface may have changed.
            self.group = None;
            return Err(why);
        }
        Ok(names.into_iter().map(|name| name.to_string()).collect())
    }

    /// Describes the nodes of other clusters that were heard in the multicast group.
    pub fn diagnostic_text(&mut self) -> String {
        self.group
            .as_ref()
            .map_or_else(String::new, |group| group.received.lock().describe_foreign_nodes(Instant::now()))
    }

    /// Leaves the group, so that this node answers no PINGs.
    pub fn leave_group(&mut self) {
        self.group = None;
    }

    fn bind_and_join_group(&self) -> Result<JoinedGroup, String> {
        let mut why = "cluster.mcast.ports names no port".to_owned();
        for port in &self.config.ports {
            match bind(&self.config, *port) {
                Ok(socket) => {
                    tracing::info!(group = %self.config.addr, port, "in the multicast group");
                    let socket = Arc::new(socket);
                    let received = Arc::new(Mutex::new(HeardNodes::default()));
                    let receiving = receive(socket.clone(), self.codec.clone(), received.clone(), self.config.addr);
                    let receiving = platform::task::spawn_local(receiving);
                    return Ok(JoinedGroup { socket, received, receiving });
                }
                Err(e) if e.kind() == io::ErrorKind::AddrInUse => {
                    why = format!("UDP port {port} is in use");
                }
                Err(e) => {
                    why = format!(
                        "cannot enter the group {} on {} with UDP port {port}: {e}",
                        self.config.addr, self.config.iface
                    );
                }
            }
        }
        Err(why)
    }
}

fn bind(config: &McastDiscovery, port: u16) -> io::Result<UdpSocket> {
    let any: IpAddr = match config.addr {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let address = SocketAddr::new(any, port);
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    // Nodes of one host may share the port, as in EMQ X.
    socket.set_reuse_address(true)?;
    if address.is_ipv4() {
        socket.bind(&address.into())?;
        socket.set_multicast_ttl_v4(u32::from(config.ttl))?;
        socket.set_multicast_loop_v4(config.looped)?;
    } else {
        socket.set_only_v6(true)?;
        socket.bind(&address.into())?;
        socket.set_multicast_hops_v6(u32::from(config.ttl))?;
        socket.set_multicast_loop_v6(config.looped)?;
    }
    join(&socket, config)?;
    UdpSocket::from_std(socket.into())
}

/// Joins the multicast group, even if the socket has joined before: an interface that was down has lost its membership, and
/// network switches forget a member that does not repeat its join.
fn join(socket: &Socket, config: &McastDiscovery) -> io::Result<()> {
    match (config.addr, config.iface) {
        (IpAddr::V4(group), IpAddr::V4(iface)) => {
            let _ = socket.leave_multicast_v4(&group, &iface);
            socket.join_multicast_v4(&group, &iface)?;
            socket.set_multicast_if_v4(&iface)
        }
        (IpAddr::V6(group), iface) => {
            let index = interface_index(iface)?;
            let _ = socket.leave_multicast_v6(&group, index);
            socket.join_multicast_v6(&group, index)?;
            socket.set_multicast_if_v6(index)
        }
        (IpAddr::V4(_), IpAddr::V6(_)) => Err(invalid_iface_error(&format!("{} is none of IPv4", config.iface))),
    }
}

/// Returns the index of the interface with this address. For the unspecified address it returns 0, so the system chooses.
fn interface_index(address: IpAddr) -> io::Result<u32> {
    if address.is_unspecified() {
        return Ok(0);
    }
    let IpAddr::V6(address) = address else {
        return Err(invalid_iface_error(&format!("{address} is none of IPv6")));
    };
    // Each line has an address, the index of its interface and more, all in hexadecimal digits (proc(5)).
    let wanted = format!("{:032x}", address.to_bits());
    let all = std::fs::read_to_string("/proc/net/if_inet6")?;
    let mut lines = all.lines().map(|line| line.split_ascii_whitespace());
    let index = lines.find_map(|mut words| (words.next() == Some(&wanted)).then(|| words.next()).flatten());
    let index = index.and_then(|index| u32::from_str_radix(index, 16).ok());
    index.ok_or_else(|| invalid_iface_error(&format!("no interface has the address {address}")))
}

fn invalid_iface_error(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, format!("cluster.mcast.iface does not fit: {why}"))
}

/// Receives datagrams, answers PINGs and records the nodes, until it is aborted.
async fn receive(socket: Arc<UdpSocket>, codec: Arc<Codec>, received: Arc<Mutex<HeardNodes>>, group: IpAddr) {
    let mut buffer = [0; BYTES_MAX + 1];
    loop {
        let (length, from) = match socket.recv_from(&mut buffer).await {
            Ok(datagram) => datagram,
            Err(error) => {
                tracing::debug!(%error, "cannot receive from the multicast socket");
                tokio::time::sleep(Duration::from_millis(200)).await;
                continue;
            }
        };
        let datagram = match codec.decode(&buffer[..length]) {
            Ok(datagram) => datagram,
            Err(why) => {
                if received.lock().add_foreign(from.ip(), why, Instant::now()) {
                    let reason = match why {
                        RejectReason::Malformed => "another protocol",
                        RejectReason::Cluster => "another cluster.name",
                        RejectReason::Cookie => "another cookie",
                    };
                    tracing::warn!(from = %from.ip(), reason, "a node with another cookie or cluster name is in the multicast group");
                }
                continue;
            }
        };
        let needs_answer = received.lock().add(&datagram, &codec.node, Instant::now());
        if needs_answer {
            let pong = codec.encode(Kind::Pong, &datagram.nonce);
            let to = SocketAddr::new(group, from.port());
            if let Err(error) = socket.send_to(&pong, to).await {
                tracing::debug!(%error, "cannot send an answer to the multicast group");
            }
        }
    }
}

/// Nodes that were heard since the last round.
#[derive(Default)]
struct HeardNodes {
    names: BTreeSet<NodeName>,
    /// The time of the last datagram from each node of another cluster, by address and rejection reason.
    foreign: BTreeMap<(IpAddr, RejectReason), Instant>,
    /// Nonce of the current PINGs.
    nonce: Option<Nonce>,
    /// Rate limit state: the start of the current second, and the number of PONGs sent in it.
    answers: Option<(Instant, u32)>,
}

impl HeardNodes {
    /// Records the sender of a datagram. Returns true if the datagram needs an answer.
    fn add(&mut self, datagram: &Datagram, own: &NodeName, now: Instant) -> bool {
        if datagram.node == *own {
            return false;
        }
        let is_current = datagram.kind == Kind::Ping || self.nonce == Some(datagram.nonce);
        if is_current && self.names.len() < REMEMBERED_MAX {
            self.names.insert(datagram.node.clone());
        }
        datagram.kind == Kind::Ping && self.may_answer(now)
    }

    fn may_answer(&mut self, now: Instant) -> bool {
        let (began, count) = self.answers.get_or_insert((now, 0));
        if now.duration_since(*began) >= Duration::from_secs(1) {
            (*began, *count) = (now, 0);
        }
        *count += 1;
        *count <= PONGS_PER_SECOND_MAX
    }

    /// Records a node of another cluster. Returns true if it is new and has to be logged.
    fn add_foreign(&mut self, from: IpAddr, why: RejectReason, now: Instant) -> bool {
        why != RejectReason::Malformed
            && (self.foreign.contains_key(&(from, why)) || self.foreign.len() < REMEMBERED_MAX)
            && self.foreign.insert((from, why), now).is_none()
    }

    /// Describes the nodes of other clusters.
    fn describe_foreign_nodes(&mut self, now: Instant) -> String {
        self.foreign.retain(|_, last| now.duration_since(*last) < FOREIGN_LIMIT);
        let with = |wanted: RejectReason| {
            let addresses = self.foreign.keys().filter(|(_, why)| *why == wanted);
            addresses.map(|(ip, _)| ip.to_string()).collect::<Vec<_>>().join(", ")
        };
        let lines = [
            (with(RejectReason::Cookie), "nodes with another cookie (node.cookie) were heard from"),
            (with(RejectReason::Cluster), "nodes with another cluster.name were heard from"),
        ];
        let lines = lines.iter().filter(|(addresses, _)| !addresses.is_empty());
        lines.map(|(addresses, words)| format!("{words} {addresses}")).collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> NodeName {
        NodeName::parse(text).expect("a name")
    }

    fn datagram(kind: Kind, nonce: u8, node: &str) -> Datagram {
        Datagram { kind, nonce: [nonce; 16], node: name(node) }
    }

    #[test]
    fn pings_are_answered_and_only_pongs_for_the_current_ping_count() {
        let (own, now) = (name("a@h"), Instant::now());
        let mut received = HeardNodes { nonce: Some([1; 16]), ..HeardNodes::default() };
        assert!(!received.add(&datagram(Kind::Ping, 1, "a@h"), &own, now), "its own PING");
        assert!(!received.add(&datagram(Kind::Pong, 1, "b@h"), &own, now));
        assert!(!received.add(&datagram(Kind::Pong, 2, "old@h"), &own, now));
        assert!(received.add(&datagram(Kind::Ping, 9, "c@h"), &own, now));
        assert_eq!(received.names.iter().map(|n| n.as_str()).collect::<Vec<_>>(), ["b@h", "c@h"]);
    }

    #[test]
    fn too_many_pings_in_a_second_are_not_answered() {
        let (own, now) = (name("a@h"), Instant::now());
        let mut received = HeardNodes::default();
        let answered = (0..300).filter(|_| received.add(&datagram(Kind::Ping, 9, "c@h"), &own, now)).count();
        assert_eq!(answered as u32, PONGS_PER_SECOND_MAX);
        assert!(received.add(&datagram(Kind::Ping, 9, "c@h"), &own, now + Duration::from_secs(1)));
    }

    #[test]
    fn a_foreign_node_is_logged_once_and_forgotten_after_a_while() {
        let (mut received, now) = (HeardNodes::default(), Instant::now());
        let from = IpAddr::from([10, 0, 0, 1]);
        assert!(!received.add_foreign(from, RejectReason::Malformed, now));
        assert!(received.add_foreign(from, RejectReason::Cookie, now));
        assert!(!received.add_foreign(from, RejectReason::Cookie, now));
        assert!(received.add_foreign(from, RejectReason::Cluster, now));
        assert!(!received.add_foreign(from, RejectReason::Cookie, now), "another one on the same host");
        assert!(
            received.describe_foreign_nodes(now).ends_with("nodes with another cluster.name were heard from 10.0.0.1")
        );
        assert_eq!(received.describe_foreign_nodes(now + FOREIGN_LIMIT), "");
    }
}
