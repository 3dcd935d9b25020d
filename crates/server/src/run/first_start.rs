//! A node without a member list may be the new machine of an existing member. It learns that only when the cluster connects
//! to it, and messages that it acknowledged before would reach nobody (ADR 0025).

use std::net::IpAddr;
use std::time::Duration;

use cluster::NodeName;
use config::Settings;
use node::control::SavedState;

/// Covers the longest gap between two packets of a member that tries to connect: 2 s after an attempt's last SYN, plus a 1.5
/// s pause.
const DIAL_GAP: Duration = Duration::from_secs(4);

/// Returns how long clients wait in case a cluster connects to this new node. Zero with automatic discovery or a loopback
/// name.
pub(super) fn client_delay(settings: &Settings, name: &NodeName, saved: &SavedState) -> Duration {
    let is_loopback = name.host() == "localhost" || name.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let may_be_member = saved.bytes().is_none() && !is_loopback && !settings.cluster.discovery.is_automatic();
    if may_be_member && node::replica::is_replication_enabled(settings) {
        DIAL_GAP.min(settings.cluster.join_wait)
    } else {
        Duration::ZERO
    }
}
