//! Authenticators and ACL sources of EMQX 5, and the named sources that they become.

mod changes;
mod counters;
mod databases;
mod ldap;
mod merging;
mod scram;
mod web;

use crate::client::{Client, Packet};
use crate::node::Node;

const BAD_PASSWORD: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;

/// Returns the code of the CONNACK.
fn login(node: &Node, username: &str, password: &str) -> u8 {
    match node.connect("device").login(username, password).answer().1 {
        Packet::Connack { code, .. } => code,
        other => panic!("CONNECT was answered with {other:?}"),
    }
}

fn may_publish(client: &mut Client, topic: &str) -> bool {
    client.publish_with(topic, "x", 1, false, vec![]) != NOT_AUTHORIZED
}
