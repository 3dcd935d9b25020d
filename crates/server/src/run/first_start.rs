//! A node without a member list may be the new machine of a member. It learns that only when its cluster dials it, and messages that it
//! acknowledged before would reach nobody (ADR 0025).

use std::net::IpAddr;
use std::time::Duration;

use cluster::NodeName;
use config::Settings;
use node::control::SavedState;

/// Covers the longest gap between two packets of a member that dials: 2 s after the last SYN of an attempt, and a pause of 1.5 s.
const DIAL_GAP: Duration = Duration::from_secs(4);

/// Returns how long clients wait for that call. Automatic discovery finds the cluster itself, and no other host dials a loopback name.
pub(super) fn wait(settings: &Settings, name: &NodeName, saved: &SavedState) -> Duration {
    let is_loopback =
        name.host() == "localhost" || name.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let may_be_member = saved.bytes().is_none() && !is_loopback && !settings.cluster.discovery.is_automatic();
    if may_be_member && node::replica::is_wanted(settings) {
        DIAL_GAP.min(settings.cluster.join_wait)
    } else {
        Duration::ZERO
    }
}
