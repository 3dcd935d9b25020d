//! The node, its port for other nodes, and its backups.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use crate::problem::Phase;
use crate::reader::{
    Setting, bytes, duration, flag, list, nonempty_secret, number, optional, path, positive_number, string,
};
use crate::ssl_dist;
use crate::table::{NO_ERLANG, Row, rows, settings};
use crate::value::{self, Secret, check_between};

settings! {
    /// `node.*`. The transport between nodes is the text of `cluster.proto_dist`.
    #[derive(Debug, Clone)]
    pub struct Node(reader, transport: Option<&str>, epmd: Option<u16>) {
        /// Name of this node, `Name@Host`. Host is an address or a host name that the other nodes can reach. The name cannot
        /// change while the node is a member of a cluster.
        name: String = read_node_name, ["node.name": Text = "emqx@127.0.0.1"];
        /// File of Erlang terms that names the certificates for TLS between nodes.
        ssl_dist_optfile: Option<PathBuf> = |it| tls_file(it, transport), ["node.ssl_dist_optfile": Text];
        /// Secret that the nodes of a cluster share. Each node that proves it may join. Without it, or with `emqxsecretcookie`, the
        /// cluster makes its own secret, and new nodes need `cluster invite` once it has a login.
        cookie: Option<Secret> = |it| nonempty_secret(it).filter(|it| it.reveal() != crate::SHIPPED_COOKIE), ["node.cookie": Text];
        /// Additional cookies that peers may have, separated by commas. They allow a change of the cookie node by node.
        cookie_accept: Vec<Secret> = |it| list(it).into_iter().map(Secret::new).collect(), ["node.cookie_accept": Text];
        /// File with at least 32 random bytes, the same on all nodes. With it, built-in users need no slow hash after a restart or on
        /// another node. Keep it apart from data and backups: with both, passwords can be guessed quickly.
        login_key_file: Option<PathBuf> = optional(path), ["node.login_key_file": File];
        /// Directory of all data that must survive a restart.
        data_dir: PathBuf = path, ["node.data_dir": Text = "data"];
        /// Maximum memory of the node: a size, or off for no limit. Without this line: 80 % of the memory of the host or its
        /// control group.
        max_memory: MemoryLimit = memory_limit, ["node.max_memory": ByteSizeOr["off"] @ AtOnce];
        /// A thread with many clients pauses for up to 0.4 ms if its core is nearly full. Their requests for replicated sessions wait for
        /// a common commit for up to 1 ms (2 ms in a cluster, 4 ms with twelve groups). That saves processor time.
        /// Choose `off` if such a delay matters.
        coalesce_wakeups: bool = flag, ["node.coalesce_wakeups": Flag = "on" @ AtOnce];
        /// Reads from and writes to many clients in one system call, by io_uring, where the system allows it. Choose `off` if a filter of
        /// system calls ends processes that try.
        io_uring: bool = flag, ["node.io_uring": Flag = "on"];
        /// Name of the availability zone or rack of this node. The voters of replicated sessions are chosen from different ones.
        rack: Option<String> = optional(string), ["node.rack": Text];
        /// Choose `replicant` for a node without a lasting disk. It serves clients, but has no vote on the replicated sessions.
        is_replicant: bool = |it| it.has_value("replicant"), ["node.role": OneOf["core", "replicant"] = "core"];
        /// Number of threads that serve clients; 0 is one for each core.
        shards: usize = number, ["node.shards": Integer = "0" where check_between::<0, 256>];
        /// Time at the beginning of a stop in which `/ready` answers 503 while the node still serves and admits clients. Choose the time
        /// that the load balancer needs to take a node out.
        stop_wait_health_check: Duration = read_stop_duration, ["node.stop_wait_health_check": DurationOr["0s"] = "0s" @ AtOnce];
        /// Longest time of a stop, in which clients and sessions move to the other nodes. A node with nothing to hand over stops at once.
        /// Keep it below the time after which the process is killed, such as the grace period of a pod.
        stop_timeout: Duration = |it| read_stop_timeout(it, stop_wait_health_check), ["node.stop_timeout": Duration = "30s" @ AtOnce];
        /// Time for the clients of a stopping node to connect to another node before their wills are published. The stop does not wait
        /// for it. With `0s` the stopping node publishes them at once.
        stop_will_delay: Duration = read_stop_duration, ["node.stop_will_delay": DurationOr["0s"] = "10s" @ AtOnce];
        /// Address on which this node listens for its peers. Without this line: all addresses, or only a loopback address in `node.name`.
        dist_use_interface: IpAddr = |it| read_interface_address(it, transport, &name), ["node.dist_use_interface": Text where check_ip_address];
        /// First and last port for peers in epmd mode.
        dist_listen: (u16, u16) = port_range, {
            /// First port that this node tries for its peers, if `WITH_EPMD` is set.
            "node.dist_listen_min": Integer = "6369" where check_between::<1, 65_535>;
            /// Last port that this node tries for its peers, if `WITH_EPMD` is set.
            "node.dist_listen_max": Integer where check_between::<1, 65_535>;
        };
        /// Port of epmd; `None`: the node does not use epmd.
        epmd: Option<u16> = epmd;
    }

    /// `backup.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Backups(reader) @ AtOnce {
        /// Interval of the exports in `data/backup`. Without this line only one node writes them, within a tenth of its free disk.
        interval: Duration = backup_interval, ["backup.interval": DurationOr["off"] = "1d"];
        /// The age up to which backups are kept, such as `30d`. A plain number counts exports, and days of the continuous backup.
        keep: Retention = retention, ["backup.keep": Text = "7"];
        continuous: Option<BackupTarget> = backup_target, {
            /// Place of the continuous backup: a directory, or `s3:RESOURCE/FOLDER` with the id of a resource of the type `backend_s3`.
            "backup.target": Text;
            /// Public key of age, to which the continuous backup is encrypted. `flockmq backup key` makes one.
            "backup.key": Text;
        };
    }
}

/// The value of `backup.keep`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retention {
    Count(usize),
    Age(Duration),
}

/// The values of `backup.target` and `backup.key`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupTarget {
    pub place: String,
    pub key: String,
}

impl Backups {
    /// The number of exports that are kept.
    pub fn exports_kept(&self) -> usize {
        match self.keep {
            Retention::Count(count) => count,
            Retention::Age(age) => age.as_secs().div_ceil(self.interval.as_secs().max(1)) as usize,
        }
    }

    /// The time that the continuous backup reaches back.
    pub fn time_kept(&self) -> Duration {
        match self.keep {
            Retention::Count(days) => Duration::from_secs((days as u64).saturating_mul(86_400)),
            Retention::Age(age) => age,
        }
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Node::rows(), Backups::rows(), IGNORED.to_vec()].concat()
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

/// Returns the offset of a node's port from 4370 in ekka mode: the number at the end of its short name, modulo 60000.
pub fn port_offset(name: &str) -> u16 {
    let short = name.split('@').next().unwrap_or(name);
    let digits = short.len() - short.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let tail = &short.as_bytes()[short.len() - digits..];
    tail.iter().fold(0_u32, |sum, digit| (sum * 10 + u32::from(digit - b'0')) % 60_000) as u16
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

fn read_node_name(setting: &Setting) -> String {
    let name = string(setting);
    if let Err(why) = validate_node_name(&name) {
        setting.reader.report(&setting.key, Phase::Validation, why);
    }
    name
}

/// Checks the name of a node.
///
/// # Errors
/// The reason why it is not a valid name.
pub fn validate_node_name(name: &str) -> Result<(), String> {
    check_node_name_syntax(name).map_err(|why| match value::syntax_advice(name) {
        "" => why.to_owned(),
        remedy => why.trim_end_matches('.').to_owned() + remedy,
    })
}

fn check_node_name_syntax(name: &str) -> Result<(), &'static str> {
    let (short, host) = match name.split_once('@') {
        Some((short, host)) => (short, Some(host)),
        None => (name, None),
    };
    let legal = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if short.is_empty() || !short.chars().all(legal) {
        return Err("Invalid node name, should be of format '^[0-9A-Za-z_-]+$'.");
    }
    let host_is_legal = |host: &str| {
        !host.is_empty() && host.len() <= 253 && host.chars().all(|c| c.is_ascii_alphanumeric() || "._-:".contains(c))
    };
    if !host.is_some_and(host_is_legal) || name.len() > 255 {
        return Err("Can't set long node name!\nPlease check your configuration");
    }
    Ok(())
}

/// Reads the path of the TLS options file. With `inet_tls` there is always a path, checked by [`ssl_dist::read`].
fn tls_file(setting: &Setting, transport: Option<&str>) -> Option<PathBuf> {
    setting.require(!string(setting).contains(' '), "the path must not contain a blank");
    let mut file = optional(path)(setting);
    if transport == Some("inet_tls") {
        let root = setting.reader.root;
        if let Err(why) = ssl_dist::read(file.get_or_insert_with(|| root.join("etc/ssl_dist.conf")), root) {
            setting.report_invalid(&why);
        }
    }
    file
}

fn memory_limit(setting: &Setting) -> MemoryLimit {
    match setting.text() {
        None => MemoryLimit::Share,
        Some("off") => MemoryLimit::Off,
        Some(_) => MemoryLimit::Bytes(bytes(setting)),
    }
}

fn read_interface_address(setting: &Setting, transport: Option<&str>, name: &str) -> IpAddr {
    let loopback = match name.split_once('@').map_or("", |(_, host)| host) {
        "localhost" if transport == Some("inet6_tcp") => Some(Ipv6Addr::LOCALHOST.into()),
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        host => host.parse().ok().filter(IpAddr::is_loopback),
    };
    let address = string(setting).parse().ok().or(loopback).unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    // The file of EMQ X has 0.0.0.0. A node that uses IPv6 between nodes listens on all IPv6 addresses instead.
    if address.is_unspecified() && transport == Some("inet6_tcp") { Ipv6Addr::UNSPECIFIED.into() } else { address }
}

/// Reads the port range as Erlang does: without a maximum only the minimum is used.
fn port_range([min, max]: &[Setting; 2]) -> (u16, u16) {
    let first = number(min);
    let last = max.parse(value::number).unwrap_or(first);
    max.require(last >= first, "must not be less than node.dist_listen_min");
    (first, last)
}

fn read_stop_duration(setting: &Setting) -> Duration {
    let time = if setting.has_value("0s") { Duration::ZERO } else { duration(setting) };
    setting.require(time <= Duration::from_secs(86_400), "must be at most 1d");
    time
}

fn read_stop_timeout(setting: &Setting, health_check: Duration) -> Duration {
    let limit = read_stop_duration(setting);
    let is_enough = limit.saturating_sub(health_check) >= Duration::from_secs(2);
    setting.require(is_enough, "must be at least 2s more than node.stop_wait_health_check");
    limit
}

/// Returns zero for `off`.
fn retention(setting: &Setting) -> Retention {
    if setting.text().is_none_or(|text| !text.ends_with(char::is_alphabetic)) {
        return Retention::Count(positive_number(setting));
    }
    let age = duration(setting);
    setting.require(age >= Duration::from_secs(1), "must be at least 1s");
    Retention::Age(age)
}

fn backup_target([target, key]: &[Setting; 2]) -> Option<BackupTarget> {
    let key_text = key.text().unwrap_or_default();
    let is_key = key_text.starts_with("age1pq1") && key_text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    key.require(
        is_key || key_text.is_empty(),
        "must be a public key, which begins with age1pq1: `flockmq backup key FILE` prints one",
    );
    let place = target.text().filter(|place| !matches!(*place, "" | "off"))?;
    let is_place = place.starts_with('/')
        || place.strip_prefix("s3:").is_some_and(|rest| !rest.starts_with('/') && !rest.is_empty());
    target.require(
        is_place,
        "must be an absolute path, or s3:RESOURCE/FOLDER with the id of a resource of the type backend_s3",
    );
    target.require(!key_text.is_empty(), "needs backup.key: `flockmq backup key FILE` makes one");
    Some(BackupTarget { place: place.to_owned(), key: key_text.to_owned() })
}

fn backup_interval(setting: &Setting) -> Duration {
    if setting.has_value("off") {
        return Duration::ZERO;
    }
    let interval = duration(setting);
    setting.require(interval >= Duration::from_secs(60), "must be at least 1m");
    interval
}

fn check_ip_address(text: &str) -> Option<String> {
    text.parse::<IpAddr>().is_err().then(|| "bad_node_dist_use_interface: it is not an IP address".into())
}

fn check_not_off(text: &str) -> Option<String> {
    (text == "off").then(|| "should be 'on' or comment the line!".into())
}

fn check_dist_buffer_size(text: &str) -> Option<String> {
    let is_valid = (1024..=2_097_151 * 1024).contains(&value::byte_size(text).ok()?);
    (!is_valid).then(|| "must be between 1KB and 2097151KB".into())
}

fn check_rpc_client_count(text: &str) -> Option<String> {
    check_between::<0, 255>(text).map(|_| "must greater than 0 and less than 256".into())
}

const BATCHED: &str = "messages between nodes are batched by themselves, over lanes that resume";
const ONE_PORT: &str = "nodes speak over one port; there is no second one";

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "node.heartbeat": Flag where check_not_off => NoEffect(NO_ERLANG);
    "node.async_threads": Integer where check_between::<0, 1024> => NoEffect(NO_ERLANG);
    "node.process_limit": Integer where check_between::<1024, 134_217_727> => NoEffect(NO_ERLANG);
    "node.max_ports": Integer where check_between::<1024, 134_217_727> => NoEffect("the limit of the process on open files (ulimit -n) decides");
    "node.dist_buffer_size": ByteSize where check_dist_buffer_size => Later("the lanes between nodes have a fixed limit yet");
    "node.global_gc_interval": Seconds => NoEffect(NO_ERLANG);
    "node.fullsweep_after": Integer = "1000" => NoEffect(NO_ERLANG);
    "node.max_ets_tables": Integer = "256000" => NoEffect(NO_ERLANG);
    "node.crash_dump": File = "log/crash.dump" => NoEffect(NO_ERLANG);
    "node.dist_net_ticktime": Integer => NoEffect("a silent peer is noticed within about two seconds");
    "node.backtrace_depth": Integer = "16" => NoEffect(NO_ERLANG);
    "rpc.mode": OneOf["sync", "async"] = "async" => NoEffect(BATCHED);
    "rpc.async_batch_size": Integer = "256" => NoEffect(BATCHED);
    "rpc.port_discovery": OneOf["manual", "stateless"] = "stateless" => NoEffect(ONE_PORT);
    "rpc.driver": OneOf["tcp", "ssl"] = "tcp" => NoEffect(ONE_PORT);
    "rpc.default_client_driver": OneOf["tcp", "ssl"] = "tcp" => NoEffect(ONE_PORT);
    "rpc.tcp_server_port": Integer = "5369" => NoEffect(ONE_PORT);
    "rpc.enable_ssl": Integer = "5369" => NoEffect(ONE_PORT);
    "rpc.certfile": Text => NoEffect(ONE_PORT);
    "rpc.keyfile": Text => NoEffect(ONE_PORT);
    "rpc.cacertfile": Text => NoEffect(ONE_PORT);
    "rpc.tcp_server_ip": Text = "0.0.0.0" => NoEffect(ONE_PORT);
    "rpc.tcp_client_num": Integer = "0" where check_rpc_client_count => NoEffect(BATCHED);
    "rpc.connect_timeout": Duration = "5s" => NoEffect(ONE_PORT);
    "rpc.send_timeout": Duration = "5s" => NoEffect(BATCHED);
    "rpc.authentication_timeout": Duration = "5s" => NoEffect(ONE_PORT);
    "rpc.call_receive_timeout": Duration = "15s" => NoEffect(BATCHED);
    "rpc.socket_keepalive_idle": Seconds = "7200s" => NoEffect(ONE_PORT);
    "rpc.socket_keepalive_interval": Seconds = "75s" => NoEffect(ONE_PORT);
    "rpc.socket_keepalive_count": Integer = "9" => NoEffect(ONE_PORT);
    "rpc.socket_sndbuf": ByteSize = "1MB" => NoEffect("the kernel sizes these buffers better than a fixed number");
    "rpc.socket_recbuf": ByteSize = "1MB" => NoEffect("the kernel sizes these buffers better than a fixed number");
    "rpc.socket_buffer": ByteSize = "1MB" => NoEffect("the kernel sizes these buffers better than a fixed number");
    "rpc.insecure_fallback": Boolean = "true" => NoEffect("the cookie never travels; there is no old handshake");
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_are_name_at_host() {
        for good in ["emqx@127.0.0.1", "emqx-1@h.x", "E_1@localhost", "3@h", "emqx@fd77::11"] {
            assert_eq!(validate_node_name(good), Ok(()), "{good}");
        }
        for bad in ["em!qx@127.0.0.1", "@h", "", "é@h", "a b@h"] {
            assert_eq!(
                validate_node_name(bad),
                Err("Invalid node name, should be of format '^[0-9A-Za-z_-]+$'.".to_owned()),
                "{bad}"
            );
        }
        assert!(validate_node_name("\"emqx@h\"").unwrap_err().ends_with(". Remove the quotes"));
        assert!(validate_node_name("emqx@h # mine").unwrap_err().ends_with(". A comment needs a line of its own"));
        for bad in ["emqx", "emqx@", "emqx@a@b", "emqx@a b", "emqx@a/b"] {
            let text = validate_node_name(bad).unwrap_err();
            assert!(text.starts_with("Can't set long node name!"), "{bad}");
        }
    }
}
