//! Recognises a node that starts without a member list, and may be the replacement for a lost member (decisions/cluster.md#replaced-nodes).

use cluster::NodeName;
use config::Settings;
use node::control::SavedState;

/// True if an existing cluster may be about to connect to this new node. That is not so with automatic discovery, or if the
/// node's name has a loopback address.
pub(super) fn may_replace_member(settings: &Settings, name: &NodeName, saved: &SavedState) -> bool {
    let may_be_member = saved.bytes().is_none() && !name.is_loopback() && !settings.cluster.discovery.is_automatic();
    may_be_member && node::replica::is_replication_enabled(settings)
}
