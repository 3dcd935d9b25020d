//! The gateways for MQTT-SN, STOMP, CoAP and LwM2M. This file has the nodes and sockets of their tests.

pub mod coap;
mod features;
mod lwm2m;
pub mod lwm2m_api;
mod lwm2m_restarts;
mod owners;
mod plugins;
mod sn;
mod stomp;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use crate::client::LIMIT;
use crate::node::Node;

/// The address of a gateway after [`configure`].
pub fn address(node: &Node) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, node.port(6)))
}

/// The same for DTLS.
pub fn dtls_address(node: &Node) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, node.port(7)))
}

const SN_EXAMPLES: &str = "mqtt.sn.username = mqtt_sn_user\nmqtt.sn.password = abc\n\
    mqtt.sn.predefined.topic.1 = /predefined/topic/name/hello\nmqtt.sn.predefined.topic.2 = /predefined/topic/name/nice";

/// Writes the shipped file of a plugin, with ports of this node, the example logins of EMQ X, and further lines.
pub fn configure(node: &Node, plugin: &str, lines: &str) {
    let (plain, dtls) = (address(node), dtls_address(node));
    let ports = match plugin.trim_start_matches("emqx_") {
        "sn" => format!("mqtt.sn.port = {plain}\n{SN_EXAMPLES}"),
        "stomp" => format!("stomp.listener = {plain}\nstomp.default_user.passcode = guest"),
        name => format!("{name}.bind.udp.1 = {plain}\n{name}.bind.dtls.1 = {dtls}"),
    };
    let shipped = fs::read_to_string(format!("{}/release/etc/plugins/{plugin}.conf", env!("CARGO_MANIFEST_DIR")));
    crate::plugins::configure(node, plugin, &format!("{}{ports}\n{lines}\n", shipped.unwrap()));
}

/// Configures a plugin, and has the node load it at its start.
pub fn enable(node: &Node, plugin: &str, lines: &str) {
    configure(node, plugin, lines);
    node.set("plugins.enabled", plugin);
}

/// Starts a node with one gateway.
pub fn started(plugin: &str, lines: &str) -> Node {
    let mut node = Node::new();
    enable(&node, plugin, lines);
    node.start();
    node
}

/// A UDP socket with a port of its own that talks to one gateway.
pub struct Device(pub UdpSocket);

impl Device {
    pub fn new(node: &Node) -> Device {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.connect(address(node)).unwrap();
        Device(socket)
    }

    pub fn send(&self, datagram: &[u8]) {
        self.0.send(datagram).unwrap();
    }

    pub fn receive(&self) -> Vec<u8> {
        self.receive_within(LIMIT).expect("the gateway sends a datagram")
    }

    pub fn receive_within(&self, limit: Duration) -> Option<Vec<u8>> {
        let mut buffer = vec![0; 1 << 16];
        self.0.set_read_timeout(Some(limit)).unwrap();
        let length = self.0.recv(&mut buffer).ok()?;
        Some(buffer[..length].to_vec())
    }

    /// Sends a datagram, and returns the next one that arrives.
    pub fn ask(&self, datagram: &[u8]) -> Vec<u8> {
        self.send(datagram);
        self.receive()
    }
}
