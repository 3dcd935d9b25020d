//! The checked settings of a bridge.

use std::path::{Path, PathBuf};
use std::time::Duration;

use connectors::Server;
use connectors::mqtt::{Options, Subscriptions};
use mqtt::packet::SubscriptionOptions;
use mqtt::topic::ParsedFilter;
use mqtt::{QoS, Version};

use crate::delivery::{QueueOptions, Storage};
use crate::sinks::mqtt::BATCH_MAX;
use crate::sinks::mqtt::target::{Address, INFLIGHT_DEFAULT, Mountpoint, parse_filter, with_random_suffix};

const DISK_BYTES_DEFAULT: u64 = 2 << 30;

#[derive(Clone)]
pub struct BridgeSetup {
    pub(super) name: String,
    pub(super) address: String,
    /// The key that identifies the remote broker. See [`Address::key`].
    pub(super) broker: u64,
    pub(super) server: Server,
    pub(super) options: Options,
    pub(super) starts_itself: bool,
    pub(super) has_late_echoes: bool,
    pub(super) forwards: Vec<String>,
    pub(super) forward_mountpoint: Mountpoint,
    pub(super) subscriptions: Subscriptions,
    pub(super) receive_mountpoint: Mountpoint,
    pub(super) queue: QueueOptions,
    queue_dir: Option<PathBuf>,
}

impl BridgeSetup {
    pub(super) fn new(bridge: &config::Bridge, node: &str) -> Result<BridgeSetup, String> {
        let address = Address::parse(&bridge.address)?;
        let options = Options {
            version: [Version::V31, Version::V5]
                .into_iter()
                .find(|version| version.level() == bridge.level)
                .unwrap_or(Version::V311),
            client_id: match &*bridge.client_id {
                "" => with_random_suffix("bridge"),
                id => id.replace("${node}", node),
            },
            username: bridge.username.clone(),
            password: bridge.password.clone(),
            clean_start: bridge.clean_start,
            session_expiry: Duration::MAX,
            is_source: false,
            bridge_mode: bridge.bridge_mode,
            keep_alive: bridge.keep_alive,
            inflight_max: if bridge.inflight_max == 0 { INFLIGHT_DEFAULT } else { bridge.inflight_max },
            reconnect_max: bridge.reconnect_interval,
        };
        options.check()?;
        let mut setup = BridgeSetup {
            name: bridge.name.clone(),
            address: address.0.to_string(),
            broker: address.key(),
            server: address.server_settings(bridge.tls.clone(), bridge.retry_interval)?,
            options,
            starts_itself: bridge.starts_itself,
            has_late_echoes: bridge.has_late_echoes,
            forwards: Vec::new(),
            forward_mountpoint: Mountpoint::new(&bridge.forward_mountpoint, node)?,
            subscriptions: Subscriptions::new(),
            receive_mountpoint: Mountpoint::new(&bridge.receive_mountpoint, node)?,
            queue: queue_options(bridge),
            queue_dir: bridge.queue_dir.clone(),
        };
        bridge.forwards.iter().try_for_each(|filter| setup.add_forward(filter))?;
        bridge.subscriptions.iter().try_for_each(|(filter, qos)| setup.add_subscription(filter, *qos))?;
        Ok(setup)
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
            // Requested only once: on a reconnect, old retained messages would replace newer, still queued ones.
            retain_handling: mqtt::packet::RetainHandling::IfNew,
        };
        self.subscriptions.insert(filter.to_owned(), options);
        Ok(())
    }

    /// Warns if queue files of EMQ X 4.4 still hold messages. 4.4 keeps them in a subdirectory with the name of the node.
    pub(super) fn warn_of_old_queue(&self) {
        let entries = |dir: &Path| dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
        let mut files =
            self.queue_dir.as_deref().into_iter().flat_map(entries).flat_map(|path| entries(&path).chain([path]));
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

fn queue_options(bridge: &config::Bridge) -> QueueOptions {
    // No batch delay is needed: the next batch fills while the previous batch is in flight.
    let usual = QueueOptions { batch_size: BATCH_MAX, batch_time: Duration::ZERO, ..QueueOptions::default() };
    let bytes_max = bridge.queue_bytes_max.unwrap_or(DISK_BYTES_DEFAULT);
    match &bridge.queue_dir {
        _ if bridge.is_at_least_once => QueueOptions { storage: Storage::Replicated, bytes_max, ..usual },
        // Configuration files often give all bridges the same directory, so each bridge gets a subdirectory.
        Some(dir) => QueueOptions {
            storage: Storage::Directory(dir.join(format!("bridge-{}", bridge.name))),
            bytes_max,
            ..usual
        },
        // The limit is capped for a memory queue: EMQ X 4.4 ships with 5GB, but applies that size only to a disk queue.
        None => QueueOptions { bytes_max: bytes_max.min(usual.bytes_max), ..usual },
    }
}
