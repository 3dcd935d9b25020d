//! `cluster doctor`: explains why this node and another one do not connect, and how to solve it.
//!
//! It examines each step from the node's name to a working link, in order. The steps after a failed one are skipped. It
//! changes nothing on either node.

mod report;
#[cfg(test)]
mod tests;

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use discovery::epmd;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use report::Report;

pub use report::{Finding, Verdict};

/// Time limit for the whole `cluster doctor` run. All nodes are examined concurrently.
const EXAMINATION_TIMEOUT: Duration = Duration::from_millis(9_500);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const CONNECT_BACK_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum difference between the clocks of two nodes that is not reported as a fault.
const CLOCK_DIFFERENCE_MAX_MS: u64 = 2_000;

/// Certificates that expire within this time are reported.
const CERTIFICATE_LEFT_MIN_MS: u64 = 7 * 86_400_000;

/// The way in which nodes find the port of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortMode {
    /// The port is 4370 plus the number at the end of the node's name.
    Ekka,
    /// The port is looked up in the port mapper (epmd) on the node's host. The value is the port of epmd.
    Epmd(u16),
}

/// The properties of this node that `cluster doctor` compares with those of other nodes.
#[derive(Debug, Clone)]
pub struct LocalNode {
    /// The node name, in the form `Name@Host`.
    pub name: String,
    pub mode: PortMode,
    /// Returns the port that is derived from a node's name, as used without epmd (ekka mode).
    pub ekka_port: fn(&str) -> u16,
    /// True if links use IPv6 (`cluster.proto_dist = inet6_tcp`).
    pub ipv6: bool,
    /// True if links use the certificates of an operator (`cluster.proto_dist = inet_tls`).
    pub tls: bool,
    /// Expiry of this node's certificate, in milliseconds since 1970. `None` without TLS.
    pub certificate_until_ms: Option<u64>,
}

/// The answer of a node after the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerInfo {
    pub version: String,
    /// The node's clock in the middle of the exchange, in milliseconds since 1970.
    pub clock_ms: u64,
    /// This node's clock at the same time.
    pub own_clock_ms: u64,
    /// False for a node of release 0.6, which encrypts only with the certificates of an operator.
    pub makes_keys: bool,
    /// Expiry of the node's certificate. `None` without TLS.
    pub certificate_until_ms: Option<u64>,
}

/// The step at which the handshake failed. The variants have the order of the steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeError {
    /// The connection opened, but nothing was received.
    Silent,
    /// Another program answered. The string describes that program.
    NotANode(String),
    OnlyPeerUsesTls,
    OnlyWeUseTls,
    /// A certificate was rejected. The string says which side rejected it, and why.
    Certificate(String),
    /// The two nodes have no version of the protocol in common.
    Version,
    /// The cookies differ.
    Cookie,
    /// The node does not admit this one, which lacks the secret of its cluster.
    NotInvited,
    /// The node that answered has a different name, which the string contains.
    Name(String),
}

/// Makes diagnostic connections to the cluster ports of other nodes. The server implements this trait.
pub trait Probe: Send + Sync + 'static {
    /// Performs the handshake with a node of this name, and closes the connection.
    fn handshake(&self, address: SocketAddr, name: &str) -> impl Future<Output = Result<PeerInfo, ProbeError>> + Send;

    /// Asks the node to connect to this one. The error is the other node's description of its failure.
    fn connect_back(&self, address: SocketAddr, name: &str) -> impl Future<Output = Result<(), String>> + Send;
}

/// Examines the connection to each target, and the name of this node. Takes up to 10 s.
pub async fn diagnose_connections<P: Probe>(own: LocalNode, probe: Arc<P>, targets: Vec<String>) -> Vec<Finding> {
    let own = Arc::new(own);
    let mut running = JoinSet::new();
    for (at, target) in targets.iter().cloned().enumerate() {
        let (own, probe) = (Arc::clone(&own), Arc::clone(&probe));
        running.spawn(async move {
            let mut report = Report::new(&target);
            if timeout(EXAMINATION_TIMEOUT, examine_node(&own, &*probe, &target, &mut report)).await.is_err() {
                report.add_failed(
                    "time",
                    "the examination was not through in time",
                    "try again; the network is very slow",
                );
            }
            (at, report.findings)
        });
    }
    let mut findings = timeout(EXAMINATION_TIMEOUT, examine_own_name(&own)).await.unwrap_or_default();
    let mut reports = Vec::new();
    while let Some(done) = running.join_next().await {
        reports.extend(done);
    }
    reports.sort_by_key(|(at, _)| *at);
    findings.extend(reports.into_iter().flat_map(|(_, found)| found));
    findings
}

/// The names of the checks that `cluster doctor` makes from the handshake on, in order.
const STEPS: [&str; 8] = ["node", "tls", "certificate", "version", "cookie", "name", "clock", "way back"];

async fn examine_own_name(own: &LocalNode) -> Vec<Finding> {
    let mut report = Report::new(&own.name);
    let host = host_of(&own.name);
    match resolve(host, own).await {
        Err(error) => report.add_failed(
            "own name",
            format!("{host} cannot be resolved on this machine: {error}"),
            "other nodes reach this one by the host in node.name: enter it in DNS or /etc/hosts, or use an IP address",
        ),
        Ok(addresses) if addresses.iter().any(|a| UdpSocket::bind((*a, 0)).is_ok()) => {
            report.add_passed("own name", format!("{host} is this machine ({})", format_addresses(&addresses)));
        }
        Ok(addresses) => report.add_failed(
            "own name",
            format!("{host} is {}, which is no address of this machine", format_addresses(&addresses)),
            "unless a NAT leads here, correct node.name, DNS or /etc/hosts",
        ),
    }
    if let Some(until) = own.certificate_until_ms {
        report_certificate(&mut report, "own certificate", until);
    }
    report.findings
}

async fn examine_node<P: Probe>(own: &LocalNode, probe: &P, target: &str, report: &mut Report) {
    let rest = |report: &mut Report, also: &[&str]| {
        report.add_skipped(also);
        report.add_skipped(&STEPS);
    };
    if config::validate_node_name(target).is_err() {
        report.add_failed(
            "name",
            "that is no node name",
            "a node name is Name@Host; Name has letters, digits, _ and - only; Host is an IP address or a full host name",
        );
        return rest(report, &["name resolution", "port"]);
    }
    if target == own.name {
        return report.add_passed("name", "that is this node");
    }
    let host = host_of(target);
    let addresses = match resolve(host, own).await {
        Ok(addresses) => addresses,
        Err(error) => {
            report.add_failed(
                "name resolution",
                format!("{host} cannot be resolved: {error}"),
                "check the spelling; enter the host in DNS or /etc/hosts of this machine",
            );
            return rest(report, &["port"]);
        }
    };
    report.add_passed("name resolution", format!("{host} is {}", format_addresses(&addresses)));
    let Some(address) = find_open_port(own, target, &addresses, report).await else {
        return rest(report, &[]);
    };
    let answer = timeout(HANDSHAKE_TIMEOUT, probe.handshake(address, target)).await;
    if !report_handshake(own, target, &answer.unwrap_or(Err(ProbeError::Silent)), report) {
        return;
    }
    match timeout(CONNECT_BACK_TIMEOUT, probe.connect_back(address, target)).await {
        Ok(Ok(())) => report.add_passed("way back", format!("{target} reaches this node")),
        Ok(Err(error)) if error == cluster::Cause::NotInvited.name() => {
            report.add_failed("way back", "this node has not invited it", &invitation_advice(target, &own.name));
        }
        Ok(Err(error)) => report.add_failed(
            "way back",
            format!("{target} does not reach this node: {error}"),
            "over there, this node's name must resolve to this machine, and a firewall must let its port through",
        ),
        Err(_) => report.add_failed(
            "way back",
            format!("{target} got no answer from this node"),
            "a firewall drops packets from there to this node's port, or this node's name resolves to another machine there",
        ),
    }
}

/// Finds the node's port. Returns the first address that accepts a connection.
async fn find_open_port(
    own: &LocalNode,
    target: &str,
    addresses: &[IpAddr],
    report: &mut Report,
) -> Option<SocketAddr> {
    let (mut refused, mut last) = (false, String::new());
    for ip in addresses {
        let port = match own.mode {
            PortMode::Ekka => (own.ekka_port)(target),
            PortMode::Epmd(epmd) => match epmd::lookup(*ip, epmd, short_name(target)).await {
                Ok(Some(port)) => port,
                Ok(None) => {
                    last = format!("the port mapper (epmd) at {ip} knows no node of that name");
                    continue;
                }
                Err(error) => {
                    last = format!("no port mapper (epmd) at {ip}:{epmd}: {error}");
                    continue;
                }
            },
        };
        let address = SocketAddr::new(*ip, port);
        match check_tcp_connect(address).await {
            Ok(()) => {
                report.add_passed("port", format!("{address} accepts connections"));
                return Some(address);
            }
            Err(error) => {
                refused |= error.kind() == io::ErrorKind::ConnectionRefused;
                last = format!("{address}: {}", describe_connect_error(&error));
            }
        }
    }
    let other_port = port_in_other_mode(own, target, addresses).await;
    report.add_failed("port", last, &port_advice(own.mode, other_port, refused));
    None
}

fn port_advice(mode: PortMode, other_port: Option<u16>, refused: bool) -> String {
    match (mode, other_port, refused) {
        (PortMode::Ekka, Some(port), _) => format!(
            "it is in epmd mode (port {port}, WITH_EPMD is set there), this node in ekka mode: start both the same way"
        ),
        (PortMode::Epmd(_), Some(port), _) => format!(
            "it is in ekka mode (port {port}, WITH_EPMD is not set there), this node in epmd mode: start both the same way"
        ),
        (_, None, true) => {
            "start the node there (emqx start), correct its name (the number at its end decides the port), or let the port \
             through the firewall there"
                .into()
        }
        (PortMode::Epmd(_), None, false) => {
            "start the node there with WITH_EPMD=1, and let port 4369 and its own through".into()
        }
        (PortMode::Ekka, None, false) => {
            "start the machine, or let the port through a firewall between the two".into()
        }
    }
}

/// Returns the node's port under the other port lookup: by epmd if this node derives ports from names, and the reverse.
async fn port_in_other_mode(own: &LocalNode, target: &str, addresses: &[IpAddr]) -> Option<u16> {
    let ip = *addresses.first()?;
    match own.mode {
        PortMode::Ekka => epmd::lookup(ip, config::EPMD_PORT, short_name(target)).await.ok().flatten(),
        PortMode::Epmd(_) => {
            let port = (own.ekka_port)(target);
            check_tcp_connect(SocketAddr::new(ip, port)).await.ok().map(|()| port)
        }
    }
}

/// Reports all steps of the handshake. Returns false if one failed.
fn report_handshake(own: &LocalNode, target: &str, answer: &Result<PeerInfo, ProbeError>, report: &mut Report) -> bool {
    let failed_at = match answer {
        Ok(_) => usize::MAX,
        Err(ProbeError::Silent | ProbeError::NotANode(_)) => 0,
        Err(ProbeError::OnlyPeerUsesTls | ProbeError::OnlyWeUseTls) => 1,
        Err(ProbeError::Certificate(_)) => 2,
        Err(ProbeError::Version) => 3,
        Err(ProbeError::Cookie | ProbeError::NotInvited) => 4,
        Err(ProbeError::Name(_)) => 5,
    };
    let passed = [
        format!(
            "a node answers{}",
            answer.as_ref().map_or(String::new(), |peer| format!(", version {}", peer.version))
        ),
        match answer {
            _ if own.tls => "both use TLS".into(),
            Ok(PeerInfo { makes_keys: false, .. }) => "none until it is upgraded".into(),
            _ => "for secrets, with keys that the nodes make".into(),
        },
        if own.tls { "each trusts the other's certificate".into() } else { "none needed".into() },
        "the two have a version of the protocol in common".into(),
        "it admits this node".into(),
        format!("it is {target}"),
    ];
    for (step, found) in STEPS.iter().zip(passed).take(failed_at) {
        report.add_passed(step, found);
    }
    let peer = match answer {
        Ok(peer) => peer,
        Err(error) => {
            let (found, advice) = explain_probe_error(own, target, error);
            report.add_failed(STEPS[failed_at], found, &advice);
            report.add_skipped(&STEPS[failed_at + 1..]);
            return false;
        }
    };
    if let Some(until) = peer.certificate_until_ms {
        report_certificate(report, "certificate", until);
    }
    let difference = peer.clock_ms.abs_diff(peer.own_clock_ms);
    let found = format!("the clocks are {}.{:03} s apart", difference / 1000, difference % 1000);
    if difference <= CLOCK_DIFFERENCE_MAX_MS {
        report.add_passed("clock", found);
    } else {
        report.add_failed(
            "clock",
            found,
            "let both machines keep their time by NTP; the later write wins, by these clocks",
        );
    }
    true
}

/// Returns the finding and the advice for a failed handshake.
fn explain_probe_error(own: &LocalNode, target: &str, error: &ProbeError) -> (String, String) {
    match error {
        ProbeError::Silent => (
            "the port is open, but nothing answers".into(),
            "the node there hangs, or another program has its port: see log/ there".into(),
        ),
        ProbeError::NotANode(what) => (
            format!("something else answers: {what}"),
            "another program has the port, or an EMQ X runs there: nodes of the two cannot be in one cluster".into(),
        ),
        ProbeError::OnlyPeerUsesTls => (
            "it uses TLS, this node does not".into(),
            "set cluster.proto_dist to inet_tls on both, or on neither".into(),
        ),
        ProbeError::OnlyWeUseTls => (
            "this node uses TLS, it does not".into(),
            "set cluster.proto_dist to inet_tls on both, or on neither".into(),
        ),
        ProbeError::Certificate(text) => (
            text.clone(),
            "the certificates in node.ssl_dist_optfile must be signed by an authority that the other side has in its cacertfile"
                .into(),
        ),
        ProbeError::Version => (
            "it speaks no version of the protocol that this node knows".into(),
            format!("it may run a release before 0.6. {}", crate::control::UPGRADE_ADVICE),
        ),
        ProbeError::Cookie => (
            "the cookies differ".into(),
            "set node.cookie to the same on both (or node.cookie_accept while changing it) and restart".into(),
        ),
        ProbeError::NotInvited => ("it has not invited this node".into(), invitation_advice(&own.name, target)),
        ProbeError::Name(other) => (
            format!("the node there is called {other}, not {target}"),
            "use that name, or correct node.name there: the number at the end of a name decides its port".into(),
        ),
    }
}

/// Returns the advice for a `joiner` that a `member` has refused.
pub fn invitation_advice(joiner: &str, member: &str) -> String {
    format!("run `flockmq cluster invite {joiner}` on {member}, and connect from the address of that name")
}

fn report_certificate(report: &mut Report, check: &str, until_ms: u64) {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let day = platform::format::local_time(until_ms);
    match until_ms.checked_sub(now_ms) {
        None => report.add_failed(check, format!("it ended {day}"), "renew it; a new file is read without a restart"),
        Some(left) if left < CERTIFICATE_LEFT_MIN_MS => {
            report.add_failed(check, format!("it ends {day}"), "renew it; a new file is read without a restart");
        }
        Some(_) => report.add_passed(check, format!("valid until {day}")),
    }
}

fn host_of(name: &str) -> &str {
    name.split_once('@').map_or(name, |(_, host)| host)
}

fn format_addresses(addresses: &[IpAddr]) -> String {
    addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}

/// Resolves a host to addresses of the family in use. The list is never empty.
async fn resolve(host: &str, own: &LocalNode) -> Result<Vec<IpAddr>, String> {
    let looked_up = match timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((host, 0))).await {
        Ok(Ok(addresses)) => addresses.map(|a| a.ip()).collect::<Vec<_>>(),
        Ok(Err(error)) => return Err(error.to_string()),
        Err(_) => return Err("the name servers do not answer".into()),
    };
    let ipv6 = own.ipv6 || (own.tls && looked_up.iter().all(IpAddr::is_ipv6));
    let mut addresses: Vec<IpAddr> = looked_up.iter().copied().filter(|a| a.is_ipv6() == ipv6).collect();
    addresses.sort_unstable();
    addresses.dedup();
    if addresses.is_empty() {
        let (have, want) = if ipv6 { ("IPv4", "IPv6") } else { ("IPv6", "IPv4") };
        return Err(format!("it has {have} addresses only, and cluster.proto_dist asks for {want}"));
    }
    Ok(addresses)
}

async fn check_tcp_connect(address: SocketAddr) -> io::Result<()> {
    match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Ok(connected) => connected.map(drop),
        Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut)),
    }
}

/// The part of a node's name before the host. The port mapper (epmd) lists nodes by it.
fn short_name(name: &str) -> &str {
    name.split('@').next().unwrap_or_default()
}

fn describe_connect_error(error: &io::Error) -> String {
    match error.kind() {
        // A closed port and a firewall that rejects give the same error.
        io::ErrorKind::ConnectionRefused => {
            "refused: nothing listens there, or a firewall rejects the connection".into()
        }
        io::ErrorKind::TimedOut => "no answer: the host is down, or a firewall drops the connection".into(),
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
            "unreachable: there is no route to the host, or a firewall rejects the connection".into()
        }
        io::ErrorKind::PermissionDenied => "a firewall or a route of this host forbids the connection".into(),
        _ => error.to_string(),
    }
}
