//! The settings as typed structures, with one file for each topic.
//!
//! `None` means that a limit is off, or that the key is not set and has no default.

pub(crate) mod access;
pub(crate) mod alarms;
pub(crate) mod back_ends;
pub(crate) mod bridge;
pub(crate) mod broker;
pub(crate) mod cluster;
pub(crate) mod deflate;
pub(crate) mod exhook;
pub mod gateways;
pub(crate) mod listener;
pub(crate) mod log;
pub(crate) mod management;
pub(crate) mod modules;
pub(crate) mod monitoring;
pub(crate) mod node;
pub(crate) mod proxies;
pub(crate) mod retainer;
pub(crate) mod rewriting;
pub(crate) mod rule_engine;
pub(crate) mod single_sign_on;
pub(crate) mod sources;
pub(crate) mod tls;
pub(crate) mod web_hook;
pub(crate) mod zone;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use self::access::Access;
use self::alarms::{Alarms, HostAlarms};
use self::back_ends::BackEnds;
use self::broker::Broker;
use self::cluster::Cluster;
use self::exhook::ExHook;
use self::gateways::Gateway;
use self::listener::Listener;
use self::log::Log;
use self::management::Management;
use self::modules::Modules;
use self::monitoring::OpenTelemetry;
use self::node::{Backups, Node, port_offset};
use self::retainer::Retainer;
use self::rule_engine::RuleEngine;
use self::tls::{ListenerTls, RevocationPace};
use self::web_hook::WebHook;
use self::zone::Zone;
use crate::environment::Environment;
use crate::layers::Layers;
use crate::password_scheme::DigestAlgorithm;
use crate::reader::Reader;
use crate::values::Values;

/// The whole configuration, with its defaults.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Directory of the installation. Relative paths in settings start here and are already resolved.
    pub root: PathBuf,
    /// `etc/emqx.conf` and its includes, with the paths that are shown to the operator.
    pub files: Vec<String>,
    /// Warnings about probable mistakes, a line each.
    pub warnings: Vec<String>,
    /// The settings `node.*`.
    pub node: Node,
    /// The settings `cluster.*`.
    pub cluster: Cluster,
    /// The settings `log.*`.
    pub log: Log,
    /// `zone.*` with `mqtt.*`: all zones by name, and `""` for listeners without a zone.
    pub zones: BTreeMap<String, Arc<Zone>>,
    /// `listener.*`, in the order of `Protocol::ALL`, then by name.
    pub listeners: Vec<Listener>,
    /// The gateways whose plugins are loaded.
    pub gateways: Vec<Gateway>,
    /// The settings `crl_cache_*` for certificate revocation lists.
    pub revocation: RevocationPace,
    /// The settings `broker.*`.
    pub broker: Broker,
    /// `acl_file`, `acl_cache_*`, `enable_acl_cache`, `flapping_detect_policy`, `auth.user.*`, `auth.client.*`.
    pub access: Access,
    /// `auth.*` of the back ends, `auth_order`, `acl_order`.
    pub back_ends: BackEnds,
    /// The settings `exhook.*`; `None` if the plugin is off.
    pub exhook: Option<ExHook>,
    /// The settings `retainer.*`.
    pub retainer: Retainer,
    /// `module.*`, and the lists of modules and plugins.
    pub modules: Modules,
    /// The settings `rule_engine.*`.
    pub rule_engine: RuleEngine,
    /// The settings `opentelemetry.*`; `None` if no telemetry is exported.
    pub opentelemetry: Option<OpenTelemetry>,
    /// The MQTT bridges, from `bridge.mqtt.*`.
    pub bridges: Vec<bridge::Bridge>,
    /// The settings `web.hook.*`.
    pub web_hook: WebHook,
    /// The settings `alarm.*`.
    pub alarms: Alarms,
    /// `backup.*`.
    pub backups: Backups,
    /// The alarm thresholds for the host, from `os_mon.*`.
    pub host_alarms: HostAlarms,
    /// `management.*` and `dashboard.*`.
    pub management: Management,
    /// The raw text of all configured values.
    pub values: Values,
    /// The sources of `values`: files, cluster-wide values and environment variables.
    pub layers: Layers,
}

impl Settings {
    /// True if the keys with this prefix, such as `web.hook.`, describe an outgoing connection with TLS.
    pub fn has_outgoing_tls(&self, prefix: &str) -> bool {
        let mut own = self.values.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
        own.any(|(key, value)| {
            (key == "ssl" && ["on", "true"].contains(&value)) || (key.ends_with("url") && value.starts_with("https:"))
        })
    }

    /// Reads all groups of settings. The caller fills in `files`, `layers` and `warnings`.
    pub(crate) fn read(reader: &Reader, environment: &Environment, running: Option<&Modules>) -> Settings {
        let zones = zone::read_zones(reader, listener::zone_names(reader.values));
        let mut listeners = listener::read_listeners(reader, &zones);
        let modules = Modules::read(reader, environment, running);
        let mut gateways = gateways::read_gateways(reader, &modules.plugins, &zones);
        for psk in tls_settings_mut(&mut listeners, &mut gateways).filter_map(|tls| tls.psk.as_mut()) {
            psk.is_loaded = modules.plugins.is_on("emqx_psk_file");
        }
        let exhook = modules.plugins.is_on("emqx_exhook").then(|| ExHook::read(reader));
        Settings {
            root: reader.root.to_owned(),
            files: Vec::new(),
            warnings: Vec::new(),
            node: Node::read(reader, reader.values.text("cluster.proto_dist"), environment.epmd_port()),
            cluster: Cluster::read(reader),
            log: Log::read(reader),
            backups: Backups::read(reader),
            revocation: RevocationPace::read(reader),
            bridges: bridge::read_bridges(reader),
            broker: Broker::read(reader),
            rule_engine: RuleEngine::read(reader),
            access: Access::read(reader),
            back_ends: back_ends::back_ends(
                reader,
                &modules.plugins,
                &zones,
                exhook.as_ref().map(|it| it.hook_priority),
            ),
            exhook,
            alarms: Alarms::read(reader),
            web_hook: WebHook::read(reader, &modules.plugins),
            host_alarms: HostAlarms::read(reader),
            retainer: Retainer::read(reader, &modules.plugins),
            management: Management::read(reader, &modules.plugins),
            opentelemetry: Some(OpenTelemetry::read(reader)).filter(|receiver| !receiver.endpoint.is_empty()),
            listeners,
            gateways,
            modules,
            zones,
            values: reader.values.clone(),
            layers: Layers::default(),
        }
    }

    /// Returns the listeners for MQTT, then those of the gateways.
    pub fn all_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().chain(self.gateways.iter().flat_map(|gateway| &gateway.listeners))
    }

    /// Returns the addresses on which this node may listen for its peers; it uses the first free one. Without epmd (ekka
    /// mode) there is one address, whose port depends on the node name: see [`port_offset`].
    pub fn peer_addresses(&self) -> impl Iterator<Item = SocketAddr> {
        let by_name = 4370 + port_offset(&self.node.name);
        let (first, last) = if self.node.epmd.is_some() { self.node.dist_listen } else { (by_name, by_name) };
        (first..=last).map(|port| SocketAddr::new(self.node.dist_use_interface, port))
    }

    /// Returns all paths of `etc/certs`, where the first start creates certificates. In a package `etc` is a symbolic link,
    /// and the settings name its target.
    pub fn certificate_dirs(&self) -> Vec<PathBuf> {
        let etc = self.root.join("etc");
        let target = fs::canonicalize(&etc).ok();
        [Some(etc), target].into_iter().flatten().map(|etc| etc.join("certs")).collect()
    }

    /// Returns the missing files of a listener that test certificates replace, if `etc/certs` has other files. An empty
    /// directory gets none, because it may be a volume whose files have not arrived yet.
    pub fn missing_test_files(&self, tls: &ListenerTls) -> Vec<PathBuf> {
        missing_test_files(&self.certificate_dirs(), tls)
    }

    /// Replaces the directory `etc/certs` by `dir` in the paths of the listeners' certificates. If `etc/certs` exists, that
    /// concerns only the [missing test files](Settings::missing_test_files).
    pub fn redirect_certificate_dir(&mut self, dir: &Path) {
        self.layers.certificate_dir = Some(dir.to_owned());
        let usual = self.certificate_dirs();
        let is_absent = !usual.iter().any(|usual| usual.exists());
        for tls in tls_settings_mut(&mut self.listeners, &mut self.gateways) {
            let missing = missing_test_files(&usual, tls);
            let own = tls.certificates.iter_mut().flat_map(|(certificate, key)| [certificate, key]);
            for path in own.chain(&mut tls.cacertfile).filter(|path| is_absent || missing.contains(path)) {
                if let Some(name) = usual.iter().find_map(|usual| path.strip_prefix(usual).ok()) {
                    *path = dir.join(name);
                }
            }
        }
    }
}

impl DigestAlgorithm {
    /// Returns the algorithm of the passwords that come from EMQ X 4.4: `auth.mnesia.password_hash`.
    pub fn from_settings(settings: &Settings) -> DigestAlgorithm {
        DigestAlgorithm::parse(&settings.access.password_hash).expect("the setting allows only these names")
    }
}

fn missing_test_files(dirs: &[PathBuf], tls: &ListenerTls) -> Vec<PathBuf> {
    let has_files = |dir: &Path| dir.read_dir().is_ok_and(|mut entries| entries.next().is_some());
    let is_missing = |path: &Path, name: &str| {
        dirs.iter().any(|dir| path == dir.join(name) && has_files(dir))
            && path.symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
    };
    let pairs =
        tls.certificates.iter().filter(|(cert, key)| is_missing(cert, "cert.pem") && is_missing(key, "key.pem"));
    let mut missing: Vec<_> = pairs.flat_map(|(cert, key)| [cert.clone(), key.clone()]).collect();
    // The test authority never verifies the clients of a listener that has a certificate of the operator.
    let takes_authority = (!missing.is_empty() && missing.len() == 2 * tls.certificates.len()) || !tls.verify_peer;
    missing.extend(tls.cacertfile.clone().filter(|path| takes_authority && is_missing(path, "cacert.pem")));
    missing
}

fn tls_settings_mut<'a>(
    listeners: &'a mut [Listener],
    gateways: &'a mut [Gateway],
) -> impl Iterator<Item = &'a mut ListenerTls> {
    let of_gateways = gateways.iter_mut().flat_map(|gateway| &mut gateway.listeners);
    listeners.iter_mut().chain(of_gateways).filter_map(|listener| listener.tls.as_mut())
}
