//! The cluster, and the strategies of its discovery.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use crate::problem::Phase;
use crate::reader::{Reader, Setting, choice_converter, duration, flag, list, number, optional, path, secret, string};
use crate::table::{Row, rows, settings};
use crate::value::{self, Secret, check_between};

settings! {
    /// `cluster.*`.
    #[derive(Debug, Clone)]
    pub struct Cluster(reader) {
        /// Name of the cluster. Discovery by mcast and etcd finds only nodes with the same name. Nodes that are joined by hand
        /// may have different names.
        name: String = string, ["cluster.name": Atom = "emqxcl"];
        /// Method by which nodes find one another: manual, static, mcast, dns, etcd or k8s. With manual, a node joins only by
        /// `emqx_ctl cluster join`.
        discovery: Discovery = read_discovery, ["cluster.discovery": Atom = "manual"];
        /// Time after which the cluster forgets a member that is down. The member can come back with its data. With `off`
        /// absent members are kept forever.
        autoclean: Option<Duration> = |it| (!it.has_value("off")).then(|| duration(it)), ["cluster.autoclean": DurationOr["off"] = "5m"];
        /// Joins the sides of a network partition when it ends. off: they stay apart until `emqx_ctl cluster heal`.
        autoheal: bool = flag, ["cluster.autoheal": Flag = "on"];
        /// Maximum time for which a starting node delays clients while it looks for its cluster.
        join_wait: Duration = duration, ["cluster.join_wait": Duration = "5s"];
        /// Transport between nodes: IPv4 or IPv6, which encrypt all but messages, or TLS with your certificates. All nodes of a
        /// cluster need the same.
        proto_dist: ProtoDist = choice_converter([ProtoDist::InetTcp, ProtoDist::Inet6Tcp, ProtoDist::InetTls]),
            ["cluster.proto_dist": OneOf["inet_tcp", "inet6_tcp", "inet_tls"] = "inet_tcp"];
    }

    /// Discovery by a list of node names.
    #[derive(Debug, Clone)]
    pub struct StaticDiscovery(reader) {
        /// Full names of the nodes to join, separated by commas.
        seeds: Vec<String> = list, ["cluster.static.seeds": Text];
    }

    /// Discovery by UDP multicast.
    #[derive(Debug, Clone)]
    pub struct McastDiscovery(reader) {
        /// Multicast group.
        addr: IpAddr = ip_address, ["cluster.mcast.addr": Text = "239.192.0.1"];
        /// UDP ports in order of preference, separated by commas. The node uses the first free one.
        ports: Vec<u16> = ports, ["cluster.mcast.ports": Text = "4369"];
        /// Address of the interface on which the node joins the group.
        iface: IpAddr = ip_address, ["cluster.mcast.iface": Text = "0.0.0.0"];
        /// Maximum number of routers that a datagram may cross; 255 is no limit.
        ttl: u8 = number, ["cluster.mcast.ttl": Integer = "255" where check_between::<0, 255>];
        /// Delivers the datagrams to nodes on the same host too.
        looped: bool = flag, ["cluster.mcast.loop": Flag = "on"];
    }

    /// Discovery by the records of a DNS name.
    #[derive(Debug, Clone)]
    pub struct DnsDiscovery(reader) {
        /// DNS name whose records list the nodes.
        name: String = read_required_string, ["cluster.dns.name": Text];
        /// Part before `@` of the node names that are made from the records.
        app: String = read_required_string, ["cluster.dns.app": Text];
        /// Type of the DNS records.
        records: DnsRecords = choice_converter([DnsRecords::A, DnsRecords::Aaaa, DnsRecords::Srv]),
            ["cluster.dns.type": OneOf["a", "aaaa", "srv"] = "a"];
    }

    /// Discovery by entries in etcd. The URLs in `servers` have no credentials.
    #[derive(Debug, Clone)]
    pub struct EtcdDiscovery(reader) {
        /// URLs of the etcd servers, separated by commas.
        servers: Vec<String> = |it| value::split_list(&read_required_string(it)), ["cluster.etcd.server": Text];
        /// Directory in etcd for the entries of the cluster.
        prefix: String = string, ["cluster.etcd.prefix": Text = "emqcl"];
        /// Time after which etcd deletes the entry of a node that is down.
        node_ttl: Duration = duration, ["cluster.etcd.node_ttl": Duration = "1m"];
        /// Version of the etcd API. auto: v3 if the server has it, otherwise v2.
        version: EtcdVersion = choice_converter([EtcdVersion::Auto, EtcdVersion::V3, EtcdVersion::V2]),
            ["cluster.etcd.version": OneOf["auto", "v3", "v2"] = "auto"];
        login: Option<(String, Secret)> = |[name, password]| Some((name.text()?.to_owned(), secret(password))), {
            /// User name for etcd. Without this line the credentials in the URL of a server count: `http://NAME:PASSWORD@HOST:2379`.
            "cluster.etcd.username": Text;
            /// Password for etcd.
            "cluster.etcd.password": Text;
        };
        ssl: ClientTls = ClientTls::read(reader);
    }

    /// Files for TLS with an HTTP server. Only etcd has settings for them.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct ClientTls(reader) {
        /// File of the private key for TLS with etcd.
        keyfile: Option<PathBuf> = optional(path), ["cluster.etcd.ssl.keyfile": Text];
        /// File of the certificate for TLS with etcd.
        certfile: Option<PathBuf> = optional(path), ["cluster.etcd.ssl.certfile": Text];
        /// File of the CA certificates that verify the certificate of etcd.
        cacertfile: Option<PathBuf> = optional(path), ["cluster.etcd.ssl.cacertfile": Text];
    }

    /// Discovery by the endpoints of a Kubernetes service.
    #[derive(Debug, Clone)]
    pub struct K8sDiscovery(reader) {
        /// URL of the Kubernetes API server.
        apiserver: String = read_required_string, ["cluster.k8s.apiserver": Text];
        /// Service whose endpoints are the nodes.
        service_name: String = read_required_string, ["cluster.k8s.service_name": Text];
        /// Source of the host part of the node names: the address, the address with dashes and `suffix`, or the host name of the
        /// pod with `suffix`.
        address_type: AddressType = choice_converter([AddressType::Ip, AddressType::Dns, AddressType::Hostname]),
            ["cluster.k8s.address_type": OneOf["ip", "dns", "hostname"] = "ip"];
        /// Part before `@` of the node names.
        app_name: String = read_required_string, ["cluster.k8s.app_name": Text];
        /// Namespace of the service.
        namespace: String = read_required_string, ["cluster.k8s.namespace": Text];
        /// Suffix of a dns or hostname address, such as `pod.cluster.local`.
        suffix: String = string, ["cluster.k8s.suffix": Text];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [
        Cluster::rows(),
        StaticDiscovery::rows(),
        McastDiscovery::rows(),
        DnsDiscovery::rows(),
        EtcdDiscovery::rows(),
        ClientTls::rows(),
        K8sDiscovery::rows(),
        IGNORED.to_vec(),
    ]
    .concat()
}

/// Discovery strategy with its settings.
#[derive(Debug, Clone)]
pub enum Discovery {
    /// Nodes join by command only.
    Manual,
    Static(StaticDiscovery),
    Mcast(McastDiscovery),
    Dns(DnsDiscovery),
    Etcd(EtcdDiscovery),
    K8s(K8sDiscovery),
}

impl Discovery {
    /// Returns true if nodes join automatically.
    pub fn is_automatic(&self) -> bool {
        !matches!(self, Discovery::Manual)
    }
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
    /// API v3 if the server supports it, otherwise v2.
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
    /// IP address of the pod with dashes instead of dots, followed by the configured suffix.
    Dns,
    /// Host name of the pod, followed by the configured suffix.
    Hostname,
}

fn read_discovery(setting: &Setting) -> Discovery {
    let reader = setting.reader;
    match string(setting).as_str() {
        "manual" => Discovery::Manual,
        "static" => Discovery::Static(StaticDiscovery::read(reader)),
        "mcast" => Discovery::Mcast(McastDiscovery::read(reader)),
        "dns" => Discovery::Dns(DnsDiscovery::read(reader)),
        "etcd" => Discovery::Etcd(read_etcd_discovery(reader)),
        "k8s" => Discovery::K8s(K8sDiscovery::read(reader)),
        other => {
            report_discovery_error(setting, &format!("\"{other}\" is none of manual, static, mcast, dns, etcd, k8s"));
            Discovery::Manual
        }
    }
}

/// Reads the etcd settings, and moves the credentials out of the server URLs, because the URLs are displayed.
fn read_etcd_discovery(reader: &Reader) -> EtcdDiscovery {
    let mut etcd = EtcdDiscovery::read(reader);
    for server in &mut etcd.servers {
        let (address, login) = value::split_credentials(server);
        *server = address;
        etcd.login = etcd.login.or(login.map(|(name, password)| (name, Secret::new(password))));
    }
    etcd
}

fn ip_address(setting: &Setting) -> IpAddr {
    parse_or_report(setting, &string(setting), "an IP address").unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}

fn ports(setting: &Setting) -> Vec<u16> {
    list(setting).iter().filter_map(|word| parse_or_report(setting, word, "a port")).collect()
}

fn parse_or_report<T: FromStr>(setting: &Setting, text: &str, expected: &str) -> Option<T> {
    text.parse().map_err(|_| report_discovery_error(setting, &format!("\"{text}\" is not {expected}"))).ok()
}

/// The name of EMQ X's internal discovery setting. Error messages about discovery use this name, as they do in EMQ X.
const INTERNAL: &str = "ekka.cluster_discovery";

fn report_discovery_error(Setting { key, reader, .. }: &Setting, why: &str) {
    let text = format!("Error running translation for {INTERNAL}, [error, {key}: {why}]");
    reader.report(key, Phase::Translation, text);
}

fn read_required_string(setting: &Setting) -> String {
    if let Setting { written: None, key, reader, .. } = setting {
        let text = format!("Translation for '{INTERNAL}' expected to find setting '{key}' but was missing");
        reader.report(key, Phase::Translation, text);
    }
    string(setting)
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "cluster.mcast.sndbuf": ByteSize = "16KB" => NoEffect("it never had one in EMQ X either");
    "cluster.mcast.recbuf": ByteSize = "16KB" => NoEffect("it never had one in EMQ X either");
    "cluster.mcast.buffer": ByteSize = "32KB" => NoEffect("it never had one in EMQ X either");
};
