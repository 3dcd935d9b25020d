//! The checked settings of a bridge.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::ClusterId;
use connectors::Server;
use connectors::mqtt::{BridgeOptions, Options, Subscriptions};
use mqtt::packet::{RetainHandling, SubscriptionOptions};
use mqtt::topic::ParsedFilter;
use mqtt::{QoS, Version};
use platform::file_versions::FileVersions;
use xxhash_rust::xxh3::xxh3_64;

use crate::delivery::{MEMORY_BYTES_DEFAULT, QueueOptions, Storage};
use crate::link::target::{Address, INFLIGHT_DEFAULT, Mountpoint, parse_filter, without_missing_examples};
use crate::link::topics::TopicMap;
use crate::sinks::mqtt::BATCH_MAX;

/// The payloads of the state topic.
pub(super) const UP: &[u8] = b"1";
pub(super) const DOWN: &[u8] = b"0";

#[derive(Clone)]
pub struct BridgeSetup {
    pub(super) name: String,
    pub(super) address: String,
    /// The key that identifies the remote broker. See [`Address::key`].
    pub(super) broker: u64,
    pub(super) server: Server,
    pub(super) options: Options,
    pub(super) forwards: Vec<String>,
    pub(super) forward_mountpoint: Mountpoint,
    pub(super) subscriptions: Subscriptions,
    pub(super) receive_mountpoint: Mountpoint,
    pub(super) outgoing_topics: TopicMap,
    pub(super) incoming_topics: TopicMap,
    pub(super) connections: Connections,
    /// Whether the bridge forwards for the nodes that lack it. `hears_peers` is true while there are such nodes.
    pub(super) covers_peers: bool,
    pub(super) hears_peers: bool,
    pub(super) state_topic: Option<String>,
    pub(super) queue: QueueOptions,
    pub(super) sites: config::Sites,
    /// The settings and the versions of the TLS files from which all this was made.
    pub(super) settings: config::Bridge,
    tls_files: FileVersions,
}

/// The nodes that connect to the remote broker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Connections {
    EachNode,
    One { waits_for_cluster: bool },
}

impl BridgeSetup {
    pub(super) fn new(bridge: &config::Bridge, settings: &config::Settings) -> Result<BridgeSetup, String> {
        let (node, address) = (&*settings.node.name, Address::parse(&bridge.address)?);
        let files = bridge.tls.iter().flat_map(|tls| [&tls.cacertfile, &tls.certfile, &tls.keyfile]).flatten();
        let tls_files = FileVersions::from_paths(&files.cloned().collect::<Vec<_>>());
        let mut server = address.server_settings(None, bridge.retry_interval)?;
        match bridge.tls.clone().map(without_missing_examples) {
            Some(tls) => server = server.with_tls(&tls, &bridge.tls_options)?,
            None if bridge.tls_options.psk.is_some() => return Err("a pre-shared key needs ssl = on".into()),
            None => {}
        }
        let connections = read_connections(bridge)?;
        let state_topic = Some(bridge.state_topic.replace("${node}", node)).filter(|topic| !topic.is_empty());
        if state_topic.as_ref().is_some_and(|topic| !mqtt::topic::valid_name(topic, None)) {
            return Err("state_topic must be a topic without wildcards".into());
        }
        let [outgoing_topics, incoming_topics] = TopicMap::both_ways(&bridge.topics)?;
        let fallback = |text: &String| Address::parse(text).map(|address| server.at_address(address.0));
        let options = Options {
            version: [Version::V31, Version::V5]
                .into_iter()
                .find(|version| version.level() == bridge.level)
                .unwrap_or(Version::V311),
            client_id: match &*bridge.client_id {
                "" => "bridge".into(),
                id => id.replace("${node}", node),
            },
            username: bridge.username.clone(),
            password: bridge.password.clone(),
            clean_start: bridge.clean_start,
            session_expiry: bridge.session_expiry.unwrap_or(Duration::MAX),
            is_source: false,
            bridge_mode: bridge.bridge_mode,
            keep_alive: bridge.keep_alive,
            inflight_max: if bridge.inflight_max == 0 { INFLIGHT_DEFAULT } else { bridge.inflight_max },
            reconnect_max: bridge.reconnect_interval,
            bridge: BridgeOptions {
                fallbacks: bridge.fallback_addresses.iter().map(fallback).collect::<Result<_, _>>()?,
                returns_to_first: !bridge.is_round_robin,
                has_mode_fallback: bridge.has_bridge_mode_fallback,
                will: state_topic.clone().filter(|_| bridge.has_remote_state).map(|topic| (topic, DOWN)),
                clears_retain: !bridge.forwards_retain_flag,
                packet_bytes_max: bridge.packet_bytes_max.map(|max| max.try_into().unwrap_or(u32::MAX)),
            },
        };
        if bridge.forwards_origin && options.version != Version::V5 {
            return Err("forward_origin needs proto_ver = mqttv5".into());
        }
        options.check()?;
        let mut setup = BridgeSetup {
            name: bridge.name.clone(),
            address: address.0.to_string(),
            broker: address.key(),
            server,
            options,
            forwards: Vec::new(),
            forward_mountpoint: Mountpoint::new(&bridge.forward_mountpoint, node)?,
            subscriptions: Subscriptions::new(),
            receive_mountpoint: Mountpoint::new(&bridge.receive_mountpoint, node)?,
            outgoing_topics: outgoing_topics.clone(),
            incoming_topics: incoming_topics.clone(),
            connections,
            covers_peers: bridge.is_at_least_once && !bridge.names_delivery && bridge.has_one_connection != Some(true),
            hears_peers: false,
            state_topic,
            queue: queue_options(bridge),
            sites: settings.broker.sites.clone(),
            settings: bridge.clone(),
            tls_files,
        };
        bridge.forwards.iter().try_for_each(|filter| setup.add_forward(filter))?;
        bridge.subscriptions.iter().try_for_each(|(filter, qos)| setup.add_subscription(filter, *qos))?;
        outgoing_topics.filters().try_for_each(|(filter, _)| setup.add_forward(filter))?;
        incoming_topics.filters().try_for_each(|(filter, qos)| setup.add_subscription(filter, qos as u8))?;
        Ok(setup)
    }

    /// Returns the settings for a connection. A default client id lasts as long as the cluster, and so does its session.
    pub(super) fn in_cluster(&self, cluster: ClusterId, node: &str) -> BridgeSetup {
        let (mut setup, node) = (self.clone(), if self.connections == Connections::EachNode { node } else { "" });
        if self.settings.client_id.is_empty() {
            let hash = xxh3_64(format!("{} {} {node}", cluster.id, self.name).as_bytes());
            setup.options.client_id = format!("bridge_{:012x}", hash >> 16);
        }
        setup
    }

    /// All topics that the bridge sends, with their prefixes.
    pub(super) fn all_outgoing(&self) -> TopicMap {
        self.outgoing_topics.and_mounted(self.forwards.iter(), &self.forward_mountpoint)
    }

    pub(super) fn all_incoming(&self) -> TopicMap {
        self.incoming_topics.and_mounted(self.subscriptions.keys(), &self.receive_mountpoint)
    }

    /// True if both come from the same settings and TLS files. Commands may have changed their topics since.
    pub(super) fn has_same_origin(&self, other: &BridgeSetup) -> bool {
        self.settings == other.settings && self.tls_files == other.tls_files
    }

    pub(super) fn add_forward(&mut self, filter: &str) -> Result<(), String> {
        if matches!(parse_filter(filter)?, ParsedFilter::Exclusive(_)) {
            return Err(format!("{filter:?} cannot be forwarded: use $share/GROUP/ instead of $exclusive/"));
        }
        if !self.forwards.iter().any(|other| other == filter) {
            self.forwards.push(filter.to_owned());
        }
        Ok(())
    }

    pub(super) fn add_subscription(&mut self, filter: &str, qos: u8) -> Result<(), String> {
        let options = SubscriptionOptions {
            qos: QoS::from_bits(qos).ok_or_else(|| format!("the QoS of {filter:?} must be 0, 1 or 2"))?,
            // A shared subscription must not have this option. [MQTT-3.8.3-4]
            no_local: !matches!(parse_filter(filter)?, ParsedFilter::Shared { .. }),
            retain_as_published: self.options.bridge_mode,
            // Usually requested only once: on a reconnect, old retained messages would replace newer, still queued ones.
            retain_handling: if self.settings.syncs_retained { RetainHandling::Always } else { RetainHandling::IfNew },
        };
        self.subscriptions.insert(filter.to_owned(), options);
        Ok(())
    }

    /// Warns if queue files of EMQ X 4.4 still hold messages. 4.4 keeps them in a subdirectory with the name of the node.
    pub(super) fn warn_of_old_queue(&self) {
        let entries = |dir: &Path| dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
        let mut files = self
            .settings
            .queue_dir
            .as_deref()
            .into_iter()
            .flat_map(entries)
            .flat_map(|path| entries(&path).chain([path]));
        let has_messages = |file: &PathBuf| {
            file.extension() == Some("replaylog".as_ref()) && file.metadata().is_ok_and(|it| it.len() > 0)
        };
        if let Some(file) = files.find(has_messages) {
            tracing::warn!(
                bridge = self.name,
                file = %file.display(),
                "a bridge does not send the queue of EMQ X 4.4: let 4.4 send these messages, or delete its files"
            );
        }
    }
}

fn read_connections(bridge: &config::Bridge) -> Result<Connections, String> {
    let names_node = bridge.client_id.contains("${node}") || bridge.state_topic.contains("${node}");
    // Several connections would each bring the incoming messages, or take a fixed client id from each other.
    let receives = !bridge.subscriptions.is_empty() || bridge.topics.iter().any(|topic| topic.is_incoming);
    let needs_one = bridge.is_at_least_once && !names_node && (receives || !bridge.client_id.is_empty());
    if !bridge.has_one_connection.unwrap_or(needs_one) {
        return match bridge.waits_for_cluster {
            true => Err("wait_for_cluster needs connections = one".into()),
            false => Ok(Connections::EachNode),
        };
    }
    if names_node {
        return Err("with connections = one, clientid and state_topic must not contain ${node}".into());
    }
    Ok(Connections::One { waits_for_cluster: bridge.waits_for_cluster })
}

fn queue_options(bridge: &config::Bridge) -> QueueOptions {
    // No batch delay is needed: the next batch fills while the previous batch is in flight.
    let usual = QueueOptions { batch_size: BATCH_MAX, batch_time: Duration::ZERO, ..QueueOptions::default() };
    let bytes_max = bridge.queue_bytes_max;
    match &bridge.queue_dir {
        _ if bridge.is_at_least_once => QueueOptions { storage: Storage::Replicated, bytes_max, ..usual },
        // Configuration files often give all bridges the same directory, so each bridge gets a subdirectory.
        Some(dir) => QueueOptions {
            storage: Storage::Directory(dir.join(format!("bridge-{}", bridge.name))),
            bytes_max,
            ..usual
        },
        None if !bridge.has_queue_in_memory => QueueOptions { storage: Storage::Disk, bytes_max, ..usual },
        // The limit is capped for a memory queue: EMQ X 4.4 ships with 5GB, but applies that size only to a disk queue.
        None => QueueOptions { bytes_max: bytes_max.map(|bytes| bytes.min(MEMORY_BYTES_DEFAULT)), ..usual },
    }
}
