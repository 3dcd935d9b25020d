//! The name and the sockets of a node. They are taken before any data is opened, so the start ends early if another process
//! has them.

use std::net::{IpAddr, Ipv6Addr, TcpListener};
use std::sync::Arc;

use cluster::NodeName;
use config::Settings;
use discovery::epmd::{self, Registration};

use super::settings::bus_settings;
use node::control::BusSettings;
use node::listeners::Listeners;
use node::ready::StartError;

pub(super) struct Sockets {
    pub name: NodeName,
    pub bus: BusSettings,
    /// The socket for other nodes.
    pub peers: TcpListener,
    /// In epmd mode: the registration of name and port.
    pub registration: Option<Registration>,
    /// The sockets for clients. They are bound, but accept no connections yet.
    pub listeners: Arc<Listeners>,
}

impl Sockets {
    pub async fn bind(settings: &Settings, shards: usize) -> Result<Sockets, StartError> {
        let name = NodeName::parse(&settings.node.name)
            .map_err(|_| StartError(format!("{} is no valid node name", settings.node.name)))?;
        let bus = bus_settings(settings);
        bus.check_certificates().map_err(|why| StartError(format!("TLS between nodes cannot be used: {why}")))?;
        let peers = bind_for_peers(settings)?;
        let registration = register_with_epmd(settings, &name, &peers).await?;
        let listeners = Arc::new(Listeners::bind(settings, shards)?);
        Ok(Sockets { name, bus, peers, registration, listeners })
    }
}

/// Binds the first free port for other nodes.
fn bind_for_peers(settings: &Settings) -> Result<TcpListener, StartError> {
    let protocol = if settings.node.epmd.is_some() { "inet_tcp" } else { "ekka" };
    let refused = |why: String| StartError(format!("Protocol '{protocol}': register/listen error: {why}"));
    let (mut first, mut last) = (None, 0);
    for mut address in settings.peer_addresses() {
        if settings.cluster.proto_dist == config::ProtoDist::Inet6Tcp && address.ip().is_unspecified() {
            address.set_ip(IpAddr::V6(Ipv6Addr::UNSPECIFIED));
        }
        match net::listen::bind_exclusive(address) {
            Ok(socket) => return Ok(socket),
            Err(e) if e.kind() == std::io::ErrorKind::AddrInUse => {
                last = address.port();
                first.get_or_insert(last);
            }
            Err(error) => return Err(refused(format!("{address}: {error}"))),
        }
    }
    let first = first.unwrap_or(last);
    Err(refused(if first == last {
        format!("\"port {first} is in use\"")
    } else {
        format!("\"the ports {first} to {last} (node.dist_listen_min to node.dist_listen_max) are in use\"")
    }))
}

/// In epmd mode, registers the name and the port of this node, so that peers find it.
async fn register_with_epmd(
    settings: &Settings,
    name: &NodeName,
    socket: &TcpListener,
) -> Result<Option<Registration>, StartError> {
    let Some(epmd) = settings.node.epmd else { return Ok(None) };
    let port = socket.local_addr().map_err(|e| StartError(format!("The cluster port: {e}")))?.port();
    let ipv6 = settings.cluster.proto_dist == config::ProtoDist::Inet6Tcp;
    match Registration::new(name.short_name(), port, epmd, ipv6).await {
        Ok(registration) => Ok(Some(registration)),
        Err(epmd::RegisterError::NameTaken) => {
            Err(StartError(format!("Protocol 'inet_tcp': the name {name} seems to be in use by another Erlang node")))
        }
        Err(epmd::RegisterError::NoEpmd(why)) => {
            Err(StartError(format!("The port mapper (epmd) on port {epmd} does not answer: {why}")))
        }
    }
}
