//! The settings as structures with types and units.
//!
//! A field has the name of its key. `None` means that a limit is off, or that the key has neither a line nor a default.

mod back_ends;
mod listener;
mod management;

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::log_level::Level;
use super::switches::{SwitchFile, Switches};
use super::value::Secret;
use super::values::Values;
use super::zone::Zone;

pub use back_ends::*;
pub use listener::*;
pub use management::*;

/// The whole configuration, with its defaults.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Directory of the installation. Relative paths in settings start here and are already resolved.
    pub root: PathBuf,
    /// `etc/emqx.conf` and its includes, with the paths that are shown to the operator.
    pub files: Vec<String>,
    /// Warnings about probable mistakes, a line each.
    pub warnings: Vec<String>,
    /// `node.*`.
    pub node: Node,
    /// `cluster.*`.
    pub cluster: Cluster,
    /// `log.*`.
    pub log: Log,
    /// `zone.*` with `mqtt.*`: all zones by name, and `""` for listeners without a zone.
    pub zones: BTreeMap<String, Arc<Zone>>,
    /// `listener.*`, in the order of [`Protocol::ALL`], then by name.
    pub listeners: Vec<Listener>,
    /// `crl_cache_*`.
    pub revocation: RevocationPace,
    /// `broker.*`.
    pub broker: Broker,
    /// `acl_file`, `acl_cache_*`, `enable_acl_cache`, `flapping_detect_policy`, `auth.user.*`, `auth.client.*`.
    pub access: Access,
    /// `auth.*` of the back ends, `auth_order`, `acl_order`.
    pub back_ends: BackEnds,
    /// `retainer.*`.
    pub retainer: Retainer,
    /// `module.*`, and the lists of modules and plugins.
    pub modules: Modules,
    /// `opentelemetry.*`; `None`: nothing is sent.
    pub opentelemetry: Option<OpenTelemetry>,
    /// `alarm.*`.
    pub alarms: Alarms,
    /// `None`: there are no backups on a schedule.
    pub backups: Option<Backups>,
    /// `os_mon.*`.
    pub host_alarms: HostAlarms,
    /// `management.*` and `dashboard.*`.
    pub management: Management,
    /// All lines and variables as text.
    pub values: Values,
}

/// Settings of the node.
#[derive(Debug, Clone)]
pub struct Node {
    /// Full name, `Name@Host`; it is valid.
    pub name: String,
    /// Secret of the cluster.
    pub cookie: Secret,
    /// Additional cookies that peers may have.
    pub cookie_accept: Vec<Secret>,
    /// Directory of all data that must survive a restart.
    pub data_dir: PathBuf,
    /// Address on which the node listens for its peers.
    pub dist_use_interface: IpAddr,
    /// First and last port for peers in epmd mode.
    pub dist_listen: (u16, u16),
    /// File that names the certificates for TLS between nodes. With `inet_tls` it is set, and
    /// [`ssl_dist::read`](super::ssl_dist::read) has accepted it.
    pub ssl_dist_optfile: Option<PathBuf>,
    /// Port of epmd; `None`: the node does not use epmd.
    pub epmd: Option<u16>,
    /// Number of threads that serve clients; 0: one for each core.
    pub shards: usize,
    /// Maximum memory of the node.
    pub max_memory: MemoryLimit,
    /// `node.coalesce_wakeups`.
    pub coalesce_wakeups: bool,
    /// `node.io_uring`.
    pub io_uring: bool,
}

/// `node.max_memory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemoryLimit {
    /// 80 % of the memory of the host or its control group.
    Share,
    /// Number of bytes.
    Bytes(u64),
    /// No limit.
    Off,
}

impl Node {
    /// Returns the part of the name before the `@`.
    pub fn short_name(&self) -> &str {
        self.name.split('@').next().unwrap_or(&self.name)
    }

    /// Returns the part of the name behind the `@`.
    pub fn host(&self) -> &str {
        self.name.split_once('@').map_or("", |(_, host)| host)
    }
}

/// Returns the offset from 4370 of the port of a node in ekka mode: the number at the end of its short name, modulo 60000.
pub fn port_offset(name: &str) -> u16 {
    let short = name.split('@').next().unwrap_or(name);
    let digits = short.len() - short.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let tail = &short.as_bytes()[short.len() - digits..];
    tail.iter().fold(0_u32, |sum, digit| (sum * 10 + u32::from(digit - b'0')) % 60_000) as u16
}

/// Transport between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProtoDist {
    /// TCP over IPv4.
    InetTcp,
    /// TCP over IPv6.
    Inet6Tcp,
    /// TLS.
    InetTls,
}

/// Settings of the cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// Name of the cluster.
    pub name: String,
    /// Method by which nodes find one another.
    pub discovery: Discovery,
    /// True if the sides of a partition join again automatically.
    pub autoheal: bool,
    /// Time after which an absent member is forgotten; `None`: never.
    pub autoclean: Option<Duration>,
    /// Transport between nodes.
    pub proto_dist: ProtoDist,
    /// Maximum time that the first round of discovery delays the answers to clients.
    pub join_wait: Duration,
}

/// Discovery strategy with its settings.
#[derive(Debug, Clone)]
pub enum Discovery {
    /// Nodes join by command only.
    Manual,
    /// A list of node names.
    Static {
        /// Full node names.
        seeds: Vec<String>,
    },
    /// UDP multicast.
    Mcast {
        /// Multicast group.
        addr: IpAddr,
        /// Ports, in order of preference.
        ports: Vec<u16>,
        /// Address of the interface.
        iface: IpAddr,
        /// Maximum number of routers that a datagram may cross.
        ttl: u8,
        /// True if nodes on the same host receive the datagrams too.
        looped: bool,
    },
    /// Records of a DNS name.
    Dns {
        /// DNS name.
        name: String,
        /// Part of the node names before the `@`.
        app: String,
        /// Type of the records.
        records: DnsRecords,
    },
    /// Entries in etcd.
    Etcd {
        /// URLs without the login.
        servers: Vec<String>,
        /// Directory of the entries.
        prefix: String,
        /// Time after which the entry of a node that is down is deleted.
        node_ttl: Duration,
        /// Version of the API.
        version: EtcdVersion,
        /// User name and password.
        login: Option<(String, Secret)>,
        /// Files for TLS.
        ssl: ClientTls,
    },
    /// Endpoints of a Kubernetes service.
    K8s {
        /// URL of the API server.
        apiserver: String,
        /// Name of the service.
        service_name: String,
        /// Source of the host part of node names.
        address_type: AddressType,
        /// Part of the node names before the `@`.
        app_name: String,
        /// Namespace of the service.
        namespace: String,
        /// Suffix of a dns or hostname address; may be empty.
        suffix: String,
    },
}

impl Discovery {
    /// Returns true if nodes join automatically.
    pub fn is_automatic(&self) -> bool {
        !matches!(self, Discovery::Manual)
    }
}

/// Type of the DNS records that list the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DnsRecords {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    Aaaa,
    /// Host names.
    Srv,
}

/// Version of the etcd API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EtcdVersion {
    /// v3 if the server has it, otherwise v2.
    Auto,
    /// v3.
    V3,
    /// v2.
    V2,
}

/// Source of the host part of node names in Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressType {
    /// Address of the pod.
    Ip,
    /// Address of the pod with dashes, and the suffix.
    Dns,
    /// Host name of the pod, and the suffix.
    Hostname,
}

/// Files for TLS with a server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// Private key.
    pub keyfile: Option<PathBuf>,
    /// Certificate.
    pub certfile: Option<PathBuf>,
    /// CA certificates that verify the server.
    pub cacertfile: Option<PathBuf>,
}

/// Destination of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogTo {
    /// Files.
    File,
    /// Standard output.
    Console,
    /// Both.
    Both,
}

/// `backup.*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backups {
    /// Not zero.
    pub interval: Duration,
    /// Number of backups that are kept; at least 1.
    pub keep: usize,
}

/// `log.audit.*`: the file with the changes by operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audit {
    pub file: PathBuf,
    /// Maximum size of a file, in bytes.
    pub size_max: u64,
    /// Number of files, with the present one.
    pub count_max: u32,
}

/// Settings of the log.
#[derive(Debug, Clone)]
pub struct Log {
    /// Destination of the log.
    pub to: LogTo,
    /// Least severe level that is logged.
    pub level: Level,
    /// Directory of the log files.
    pub dir: PathBuf,
    /// Name of the log file.
    pub file: String,
    /// True if lines are JSON objects.
    pub json: bool,
    /// Maximum length of the text of an event, in characters.
    pub chars_limit: Option<usize>,
    /// Maximum size of a file in bytes, and number of files; `None`: one file without a limit.
    pub rotation: Option<(u64, u32)>,
    /// `None`: changes by operators are in no file.
    pub audit: Option<Audit>,
    /// Additional files by level.
    pub level_files: Vec<(Level, String)>,
    /// Maximum number of events that wait to be written.
    pub queue_max: usize,
}

/// Choice of the member of a shared group that gets a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SharedStrategy {
    /// A random member.
    Random,
    /// The members in turn.
    RoundRobin,
    /// The same member for a publisher, as long as it is in the group.
    Sticky,
    /// By a hash of the publisher's client id.
    HashClientId,
    /// By a hash of the topic.
    HashTopic,
    /// A random member on the publisher's node; a random one of all if there is none.
    Local,
}

/// Settings of the broker.
#[derive(Debug, Clone)]
pub struct Broker {
    /// Interval at which the topics under `$SYS` are published.
    pub sys_interval: Duration,
    /// Interval at which uptime and time of day are published.
    pub sys_heartbeat: Duration,
    /// True if a client id is looked up on all nodes.
    pub enable_session_registry: bool,
    /// Nodes that vote on replicated sessions.
    pub session_replicas: usize,
    /// Time after which one of two nodes goes on alone.
    pub session_alone_after: Option<Duration>,
    /// Bytes a second for nodes that catch up.
    pub session_move_rate: Option<u64>,
    /// `mqtt.session_quorum_wait`, for messages of the HTTP API. Clients have the value of their zone.
    pub session_quorum_wait: Duration,
    /// Strategy of shared groups.
    pub shared_strategy: SharedStrategy,
    /// Strategies of single groups.
    pub shared_strategy_of: BTreeMap<String, SharedStrategy>,
    /// True if a QoS 1 or 2 message prefers members that are connected and have room.
    pub shared_dispatch_ack: bool,
    /// True if a client is reported as disconnected when another connection discards its session.
    pub client_disconnect_discarded: bool,
    /// True if a client is reported as disconnected when another connection takes over its session.
    pub client_disconnect_takeovered: bool,
}

/// Settings of access that count for the whole node.
#[derive(Debug, Clone)]
pub struct Access {
    /// File of access rules.
    pub acl_file: Option<PathBuf>,
    /// Cache of decisions; `None`: off.
    pub acl_cache: Option<AclCacheRules>,
    /// A client with this number of connections in the first time is banned for the second time.
    pub flapping: (u32, Duration, Duration),
    /// Users that the node creates.
    pub users: Vec<BuiltInUser>,
}

/// Limits of the cached access decisions of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AclCacheRules {
    /// Maximum number of decisions.
    pub entries_max: usize,
    /// Lifetime of a decision.
    pub ttl: Duration,
}

/// A user from the configuration.
#[derive(Debug, Clone)]
pub struct BuiltInUser {
    /// True if `name` is a client id, false if it is a user name.
    pub is_client: bool,
    pub name: String,
    pub password: Secret,
}

/// Settings of retained messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retainer {
    /// True if messages are retained: `emqx_retainer` is in the list of plugins.
    pub enabled: bool,
    /// Maximum number of retained messages.
    pub max_retained_messages: Option<usize>,
    /// Largest payload that is retained, in bytes.
    pub max_payload_size: Option<usize>,
    /// Lifetime of a message without an expiry interval of its own.
    pub expiry_interval: Option<Duration>,
    /// True if subscribers do not get the empty message that clears a retained message.
    pub stop_publish_clear_msg: bool,
}

impl Default for Retainer {
    /// Returns the shipped settings.
    fn default() -> Self {
        Self {
            enabled: true,
            max_retained_messages: None,
            max_payload_size: Some(1 << 20),
            expiry_interval: None,
            stop_publish_clear_msg: false,
        }
    }
}

/// Modules and plugins, and settings of modules.
#[derive(Debug, Clone)]
pub struct Modules {
    /// QoS of the `$SYS` messages about clients that connect and disconnect; `None`: no such messages.
    pub presence_qos: Option<u8>,
    /// True if the rules of `acl_file` are checked.
    pub acl_internal: bool,
    /// True if `$delayed/SECONDS/TOPIC` delays a message.
    pub delayed: bool,
    /// Receiver of the metrics; `None` if the plugin `emqx_prometheus` is off.
    pub push_gateway: Option<PushGateway>,
    /// Modules and plugins that a user has switched on and FlockMQ does not have.
    pub absent: Vec<String>,
    /// Rules for slow subscriptions.
    pub slow_subscriptions: SlowSubscriptions,
    /// Maximum number of delayed messages.
    pub max_delayed_messages: Option<u64>,
    /// The list of modules.
    pub loaded: Switches,
    /// The list of plugins.
    pub plugins: Switches,
    /// `modules.loaded_file`.
    pub module_file: SwitchFile,
    /// `plugins.loaded_file`.
    pub plugin_file: SwitchFile,
}

/// The search for subscriptions that get their messages late (`module.slow_subs.…`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowSubscriptions {
    /// Shortest time of a late message.
    pub threshold: Duration,
    /// Time after which a subscription without late messages is no longer listed.
    pub expire_interval: Duration,
    /// Most subscriptions that are listed.
    pub top_k_num: usize,
    /// True if the time of messages with QoS 1 and 2 ends with the client's acknowledgement, not with their delivery.
    pub until_acknowledged: bool,
}

/// A receiver of the OpenTelemetry protocol over HTTP.
#[derive(Debug, Clone)]
pub struct OpenTelemetry {
    /// Its URL, to which `/v1/metrics` and `/v1/traces` are added.
    pub endpoint: String,
    pub headers: Vec<(String, Secret)>,
    pub interval: Duration,
    /// True if metrics are sent.
    pub metrics: bool,
    /// True if followed messages are sent.
    pub traces: bool,
}

/// A push gateway of Prometheus.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushGateway {
    /// Its URL.
    pub server: String,
    /// Time between two pushes.
    pub interval: Duration,
}

impl Settings {
    /// Returns the addresses on which this node may listen for its peers; it uses the first free one. In ekka mode there is one address, with a
    /// port that depends on the node name, see [`port_offset`].
    pub fn peer_addresses(&self) -> impl Iterator<Item = SocketAddr> {
        let by_name = 4370 + port_offset(&self.node.name);
        let (first, last) = if self.node.epmd.is_some() { self.node.dist_listen } else { (by_name, by_name) };
        (first..=last).map(|port| SocketAddr::new(self.node.dist_use_interface, port))
    }

    /// Returns the directory of the certificates that the first start creates, `etc/certs`, under all names that settings may have for
    /// it: in a package `etc` is a link, and the settings name its target.
    pub fn certificate_dirs(&self) -> Vec<PathBuf> {
        let etc = self.root.join("etc");
        let target = fs::canonicalize(&etc).ok();
        [Some(etc), target].into_iter().flatten().map(|etc| etc.join("certs")).collect()
    }

    /// Replaces the directory `etc/certs` by `dir` in the paths of the listeners' certificates.
    pub fn take_certificates_from(&mut self, dir: &Path) {
        let usual = self.certificate_dirs();
        for tls in self.listeners.iter_mut().filter_map(|listener| listener.tls.as_mut()) {
            let own = tls.certificates.iter_mut().flat_map(|(certificate, key)| [certificate, key]);
            for path in own.chain(&mut tls.cacertfile) {
                if let Some(name) = usual.iter().find_map(|usual| path.strip_prefix(usual).ok()) {
                    *path = dir.join(name);
                }
            }
        }
    }

    /// Returns true if a user may expect an effect of the key: it is in `etc/emqx.conf`, its plugin is on, or its value is not the shipped one.
    /// EMQ X does not read the files of plugins that are off.
    pub fn matters(&self, key: &str) -> bool {
        let group = self.values.group_of(key);
        let on = group == "core" || self.modules.plugins.is_listed_on(group);
        on || !self.values.is_as_shipped(key)
    }
}

/// Reports of alarms, and the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Alarms {
    /// True if alarms are written to the log.
    pub log: bool,
    /// True if alarms are published under `$SYS`.
    pub publish: bool,
    /// Maximum number of past alarms.
    pub size_limit: usize,
    /// Time for which a past alarm is kept.
    pub validity_period: Duration,
}

impl Default for Alarms {
    /// Returns the shipped settings.
    fn default() -> Self {
        Self { log: true, publish: true, size_limit: 1000, validity_period: Duration::from_secs(86_400) }
    }
}

/// Limits at which the host causes an alarm. Watermarks are percentages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostAlarms {
    pub cpu_check_interval: Duration,
    pub cpu_high_watermark: u8,
    pub cpu_low_watermark: u8,
    pub mem_check_interval: Duration,
    pub sysmem_high_watermark: u8,
}
