//! The settings of each part of a node, derived from the configuration.

use cluster::NodeName;
use cluster::bus::handshake::NO_COOKIE;
use config::Settings;

use node::control::{BusSettings, SavedState, wire_ids};

/// Maximum number of shards of a node: a set of shards is a bit mask of 64 bits.
const SHARDS_MAX: usize = 64;

pub(super) fn shard_count(settings: &Settings) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let wanted = if settings.node.shards == 0 { cores } else { settings.node.shards };
    wanted.clamp(1, SHARDS_MAX)
}

pub(super) fn bus_settings(settings: &Settings) -> BusSettings {
    let own = settings.node.cookie.as_ref().map_or(NO_COOKIE, |cookie| cookie.reveal().as_bytes());
    let further = settings.node.cookie_accept.iter().map(|cookie| cookie.reveal().as_bytes());
    BusSettings {
        ipv6: settings.cluster.proto_dist == config::ProtoDist::Inet6Tcp,
        epmd: settings.node.epmd,
        tls: (settings.cluster.proto_dist == config::ProtoDist::InetTls)
            .then(|| settings.node.ssl_dist_optfile.clone())
            .flatten()
            .map(|path| (path, settings.root.clone())),
        cookies: std::iter::once(own).chain(further).map(<[u8]>::to_vec).collect(),
        old_nodes: Default::default(),
    }
}

pub(super) fn cluster_setup(settings: &Settings, name: NodeName, saved: &SavedState) -> cluster::Setup {
    cluster::Setup {
        name,
        state: saved.bytes(),
        seed: platform::random::bytes(),
        tables: wire_ids::TABLES.to_vec(),
        maps: vec![wire_ids::RETAINED, wire_ids::ACCESS, wire_ids::REGISTRATIONS],
        autoclean: settings.cluster.autoclean,
        autoheal: settings.cluster.autoheal,
        discovers: settings.cluster.discovery.is_automatic(),
        lineage: super::restore::lineage(&settings.node.data_dir),
    }
}
