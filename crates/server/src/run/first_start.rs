//! A node that starts without a member list may be the replacement for a lost member. It learns that only when the cluster
//! connects to it, and messages that it acknowledged earlier would reach no subscriber (ADR 0025).

use std::net::IpAddr;
use std::time::Duration;

use cluster::NodeName;
use config::Settings;
use node::control::SavedState;

/// Time within which a member that keeps trying to connect will reach this node. The longest gap between its packets is 2 s
/// after the last SYN of an attempt, plus a pause of 1.5 s.
const DIAL_GAP: Duration = Duration::from_secs(4);

/// Returns how long a new node delays its clients, in case an existing cluster is about to connect to it. The delay is zero
/// with automatic discovery, or if the node's name has a loopback address.
pub(super) fn client_delay(settings: &Settings, name: &NodeName, saved: &SavedState) -> Duration {
    let is_loopback = name.host() == "localhost" || name.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let may_be_member = saved.bytes().is_none() && !is_loopback && !settings.cluster.discovery.is_automatic();
    if may_be_member && node::replica::is_replication_enabled(settings) {
        DIAL_GAP.min(settings.cluster.join_wait)
    } else {
        Duration::ZERO
    }
}
