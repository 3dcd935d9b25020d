//! The MQTT listeners. Their TLS settings are in `tls.rs`.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::deflate::{Deflate, read_deflate_options};
use super::gateways::kind::Kind;
use super::proxies::TrustedProxies;
use super::tls::{CertPart, ListenerTls, Psk, RevocationPace};
use super::zone::{AnonymousPolicy, Zone, Zones};
use crate::reader::{
    Reader, Setting, choice_converter, duration, flag, list, nonzero, number, optional, rate, size, string,
};
use crate::table::{Row, rows, settings};
use crate::value::{self, ListenAddress, Rate};
use crate::values::Values;

settings! {
    /// `listener.PROTOCOL.NAME.*`.
    #[derive(Debug, Clone, PartialEq)]
    pub struct Listener(reader, protocol: Protocol, name: &str, zones: &Zones) @ NewConnections {
        /// `None` for MQTT.
        gateway: Option<Kind> = None;
        /// Messages of its clients are lowered to this QoS.
        publish_qos: u8 = 2;
        /// Transport protocol.
        protocol: Protocol = protocol;
        /// Name, such as `external`.
        name: String = name.to_owned();
        /// Address of a listener for MQTT over TCP: a port, an address with a port, or the absolute path of a Unix socket.
        address: ListenAddress = |it| it.parse(value::parse_listen_address).expect("only listeners with an address are read"), [
            "listener.tcp.$name": Listen;
            /// Address of a listener for MQTT over TLS: a port, an address with a port, or the absolute path of a Unix socket.
            "listener.ssl.$name": Listen;
            /// Address of a listener for MQTT over WebSocket: a port, an address with a port, or the absolute path of a Unix socket.
            "listener.ws.$name": Listen;
            /// Address of a listener for MQTT over WebSocket with TLS: a port, an address with a port, or the absolute path of a Unix
            /// socket.
            "listener.wss.$name": Listen;
            /// Address of a listener for MQTT over QUIC: a UDP port, or an address with a port. A client opens one bidirectional
            /// stream and speaks MQTT on it; the ALPN is `mqtt`.
            "listener.quic.$name": Listen
        ];
        /// Maximum number of clients that are connected through this listener.
        max_connections: usize = number, ["listener.{tcp,ssl,ws,wss,quic}.$name.max_connections": Integer = "1024000"];
        /// Maximum number of clients that connect per second; 0 is no limit. It also bounds the guessing of passwords.
        max_conn_rate: Option<u32> = nonzero(number), ["listener.{tcp,ssl,ws,wss,quic}.$name.max_conn_rate": Integer = "1000"];
        /// The zone, with the settings that this listener has in place of the zone's.
        zone: Arc<Zone> = |it| read_listener_zone(it, zones), {
            /// Zone of the clients of this listener.
            "listener.{tcp,ssl,ws,wss,quic}.$name.zone": Text @ AtOnce;
            /// Replaces `mountpoint` of the zone for this listener.
            "listener.{tcp,ssl,ws,wss,quic}.$name.mountpoint": Text;
            /// With `false` every client of this listener is accepted without authentication; bans and the ACL still apply.
            /// `quick_deny_anonymous` refuses clients without a user name, or with an empty one, before any other check.
            "listener.{tcp,ssl,ws,wss,quic}.$name.enable_authn": OneOf["true", "false", "quick_deny_anonymous"] = "true";
        };
        /// Maximum number of bytes that a connection may send in a time, such as `100KB,10s`.
        rate_limit: Option<Rate> = rate, [
            "listener.{tcp,ssl,ws,quic}.$name.rate_limit": Text = "undefined" @ AtOnce;
            /// Maximum number of bytes that a connection may send in a time, such as `100KB,10s`.
            "listener.wss.$name.rate_limit": Text @ AtOnce
        ];
        /// Rule for the source addresses of connections: `allow all`, `deny 10.0.0.0/8`. The first matching rule counts, in the
        /// order of their numbers. An address without a matching rule is accepted.
        access: Vec<AccessRule> = access_rules, ["listener.{tcp,ssl,ws,wss,quic}.$name.access.$id": Text];
        /// Maximum time until the PROXY header is complete; `None`: no PROXY protocol.
        proxy_protocol: Option<Duration> = |it| proxy_timeout(it).filter(|_| protocol != Protocol::Quic), {
            /// Reads the client's address from the PROXY protocol header of a load balancer, version 1 or 2.
            "listener.{tcp,ssl,ws,wss}.$name.proxy_protocol": Flag;
            /// Maximum time until that header is complete; 3 s without this line.
            "listener.{tcp,ssl,ws,wss}.$name.proxy_protocol_timeout": Duration;
        };
        /// Maximum number of connections that wait to be accepted.
        backlog: u32 = number, ["listener.{tcp,ssl,ws,wss}.$name.backlog": Integer = "1024"];
        /// Maximum time that a client may read nothing while data waits for it.
        send_timeout: Duration = duration, ["listener.{tcp,ssl,ws,wss,quic}.$name.send_timeout": Duration = "15s" @ AtOnce];
        /// Closes a client that exceeds `send_timeout`.
        send_timeout_close: bool = flag, ["listener.{tcp,ssl,ws,wss,quic}.$name.send_timeout_close": Flag = "on" @ AtOnce];
        /// Receive buffer of the kernel for each socket.
        recbuf: Option<usize> = optional(size), ["listener.{tcp,ssl,ws,wss,quic}.$name.recbuf": ByteSize];
        /// Send buffer of the kernel for each socket.
        sndbuf: Option<usize> = optional(size), ["listener.{tcp,ssl,ws,wss,quic}.$name.sndbuf": ByteSize];
        /// Sends small packets at once (TCP_NODELAY).
        nodelay: Option<bool> = optional(flag), ["listener.{tcp,ssl,ws,wss}.$name.nodelay": Boolean];
        /// Takes the user name from the common name of the client certificate, which a load balancer sends by PROXY protocol
        /// version 2.
        peer_cert_as_username: Option<CertPart> = optional(cert_part), [
            "listener.{tcp,ws}.$name.peer_cert_as_username": OneOf["cn"];
            /// Takes the user name from the client certificate, not from the CONNECT: its common name (`cn`), its distinguished name
            /// (`dn`; `rfc2253` spells it as OpenSSL does), all of it in base64 (`crt`, `pem`), or its MD5 hash in hexadecimal (`md5`).
            "listener.{ssl,wss,quic}.$name.peer_cert_as_username": OneOf["cn", "dn", "crt", "pem", "md5", "rfc2253"]
        ];
        /// Takes the client id from the common name of the client certificate, which a load balancer sends by PROXY protocol
        /// version 2.
        peer_cert_as_clientid: Option<CertPart> = optional(cert_part), [
            "listener.{tcp,ws}.$name.peer_cert_as_clientid": OneOf["cn"];
            /// Takes the client id from the client certificate, not from the CONNECT; the values are those of
            /// `peer_cert_as_username`.
            "listener.{ssl,wss,quic}.$name.peer_cert_as_clientid": OneOf["cn", "dn", "crt", "pem", "md5", "rfc2253"]
        ];
        /// `None` for TCP and WebSocket without TLS.
        tls: Option<ListenerTls> = read_listener_tls(reader, protocol, peer_cert_as_username.or(peer_cert_as_clientid));
        /// `None` for other protocols.
        websocket: Option<WebSocket> = matches!(protocol, Protocol::Ws | Protocol::Wss).then(|| WebSocket::read(reader));
    }

    /// WebSocket settings of a listener.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct WebSocket(reader) @ NewConnections {
        /// Path in the URL of the WebSocket; `*` is any path.
        path: String = string, ["listener.{ws,wss}.$name.mqtt_path": Text = "/mqtt"];
        /// Refuses clients that name no subprotocol.
        fail_if_no_subprotocol: bool = flag, ["listener.{ws,wss}.$name.fail_if_no_subprotocol": Boolean = "true"];
        /// Accepted subprotocols, separated by commas.
        subprotocols: Vec<String> = list,
            ["listener.{ws,wss}.$name.supported_subprotocols": Text = "mqtt, mqtt-v3, mqtt-v3.1.1, mqtt-v5, mqttv3.1"];
        /// HTTP header in which one of `node.trusted_proxies` names the client's address. If this line is set and that one is not,
        /// the header counts from every host, and clients can forge it. Ignored if `proxy_protocol` is on.
        proxy_address_header: Option<String> = |it| it.written.map(str::to_owned),
            ["listener.{ws,wss}.$name.proxy_address_header": Text = "X-Forwarded-For"];
        /// The hosts whose headers count.
        proxies: TrustedProxies = match TrustedProxies::read(reader) {
            named if named.networks.is_empty() && proxy_address_header.is_some() => TrustedProxies::all(),
            named => named,
        };
        /// HTTP header with the client's port from a proxy, under the same conditions.
        proxy_port_header: String = string, ["listener.{ws,wss}.$name.proxy_port_header": Text = "X-Forwarded-Port"];
        /// Maximum time that a connection may be silent before its CONNECT.
        idle_timeout: Option<Duration> = optional(duration), ["listener.{ws,wss}.$name.idle_timeout": Duration];
        /// Maximum size of a WebSocket frame in bytes. Without this line and with 0: 16 MiB.
        max_frame_size: Option<u64> = nonzero(|it| number::<i64>(it).try_into().unwrap_or(0)),
            ["listener.{ws,wss}.$name.max_frame_size": Integer];
        /// Check of the Origin header; `None`: off.
        origins: Option<OriginCheck> = read_origin_check, {
            /// Checks the Origin header of browsers.
            "listener.{ws,wss}.$name.check_origin_enable": Boolean = "false";
            /// Accepts clients without an Origin header.
            "listener.{ws,wss}.$name.allow_origin_absence": Boolean = "true";
            /// Accepted origins, separated by commas.
            "listener.{ws,wss}.$name.check_origins": Text;
        };
        /// Compression of messages; `None`: off.
        compression: Option<Deflate> = read_deflate_options, {
            /// Compresses messages for clients that offer permessage-deflate. It saves bandwidth, and costs CPU time and memory.
            "listener.{ws,wss}.$name.compress": Boolean = "false";
            /// Effort of the compression. With `none` only clients compress.
            "listener.{ws,wss}.$name.deflate_opts.level": OneOf["none", "default", "best_compression", "best_speed"] = "default";
            /// Memory of a compressor for one block, from 1 to 9. Each step doubles it.
            "listener.{ws,wss}.$name.deflate_opts.mem_level": Integer = "8";
            /// Compression strategy of zlib. `default` suits text and JSON.
            "listener.{ws,wss}.$name.deflate_opts.strategy": OneOf["default", "filtered", "huffman_only", "rle"] = "default";
            /// Lets messages to a client refer to earlier ones. Short messages shrink more, but each connection needs a compressor.
            "listener.{ws,wss}.$name.deflate_opts.server_context_takeover": OneOf["takeover", "no_takeover"] = "takeover";
            /// Lets messages from a client refer to earlier ones. The node then keeps a window for each connection.
            "listener.{ws,wss}.$name.deflate_opts.client_context_takeover": OneOf["takeover", "no_takeover"] = "takeover";
            /// Window for messages to a client, from 8 (256 bytes) to 15 (32 KiB).
            "listener.{ws,wss}.$name.deflate_opts.server_max_window_bits": Integer = "15";
            /// Window for messages from a client, from 8 to 15. A client that does not offer this parameter uses 15.
            "listener.{ws,wss}.$name.deflate_opts.client_max_window_bits": Integer = "15";
        };
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [
        Listener::rows(),
        ListenerTls::rows(),
        Psk::rows(),
        WebSocket::rows(),
        RevocationPace::rows(),
        TrustedProxies::rows(),
        IGNORED.to_vec(),
    ]
    .concat()
}

/// Reads the listeners that have an address. As in EMQ X, options without an address are ignored.
pub(super) fn read_listeners(reader: &Reader, zones: &Zones) -> Vec<Listener> {
    let read = |(protocol, name): (Protocol, &str)| {
        let scope = ["listener", protocol.as_str(), name];
        value::parse_listen_address(reader.values.text(&scope.join("."))?).ok()?;
        Some(Listener::read(&reader.with_scope(&scope), protocol, name, zones))
    };
    listener_names(reader.values).filter_map(read).collect()
}

/// Returns the names of the zones that the listeners refer to.
pub(super) fn zone_names(values: &Values) -> impl Iterator<Item = &str> {
    listener_names(values)
        .filter_map(|(protocol, name)| values.text(&format!("listener.{}.{name}.zone", protocol.as_str())))
}

fn listener_names(values: &Values) -> impl Iterator<Item = (Protocol, &str)> {
    Protocol::ALL.into_iter().flat_map(|protocol| {
        let names = values.names_under_prefix(&format!("listener.{}", protocol.as_str()));
        names.into_iter().map(move |name| (protocol, name))
    })
}

impl Listener {
    /// Returns the first words of its keys, such as `listener.tcp.external` or `stomp`.
    pub fn key(&self) -> String {
        match self.gateway {
            Some(kind) => kind.key_prefix().to_owned(),
            None => format!("listener.{}.{}", self.protocol.as_str(), self.name),
        }
    }

    /// Returns the full name, such as `mqtt:tcp:external`. The listeners of a gateway are `coap:udp`, `coap:udp:2`, ….
    pub fn full_name(&self) -> String {
        match self.gateway {
            Some(kind) if self.name == "1" => {
                format!("{}:{}", kind.listener_prefix(), self.protocol.as_str())
            }
            gateway => {
                format!("{}:{}:{}", gateway.map_or("mqtt", Kind::listener_prefix), self.protocol.as_str(), self.name)
            }
        }
    }
}

/// Transport protocol of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// TLS.
    Ssl,
    /// WebSocket.
    Ws,
    /// WebSocket with TLS.
    Wss,
    /// QUIC.
    Quic,
    /// UDP, for gateways.
    Udp,
    /// DTLS, for gateways.
    Dtls,
}

impl Protocol {
    /// All protocols that carry MQTT.
    pub const ALL: [Protocol; 5] = [Protocol::Tcp, Protocol::Ssl, Protocol::Ws, Protocol::Wss, Protocol::Quic];

    /// Returns the protocol's name as it appears in setting keys and listener names.
    pub fn as_str(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Ssl => "ssl",
            Protocol::Ws => "ws",
            Protocol::Wss => "wss",
            Protocol::Quic => "quic",
            Protocol::Udp => "udp",
            Protocol::Dtls => "dtls",
        }
    }

    /// Returns true if the protocol runs over UDP.
    pub fn is_over_udp(self) -> bool {
        matches!(self, Protocol::Quic | Protocol::Udp | Protocol::Dtls)
    }
}

/// A rule for client addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessRule {
    /// True if matching clients may connect.
    pub allow: bool,
    /// Network address and prefix length; `None` matches all clients.
    pub network: Option<(IpAddr, u8)>,
}

impl AccessRule {
    /// Returns true if the rule matches an address.
    pub fn matches(&self, address: IpAddr) -> bool {
        let Some((network, bits)) = self.network else { return true };
        let differing = match (network, address.to_canonical()) {
            (IpAddr::V4(network), IpAddr::V4(address)) => (network.to_bits() ^ address.to_bits()).leading_zeros(),
            (IpAddr::V6(network), IpAddr::V6(address)) => (network.to_bits() ^ address.to_bits()).leading_zeros(),
            _ => return false,
        };
        differing >= u32::from(bits)
    }
}

/// Check of the Origin header of browsers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OriginCheck {
    /// True if a client without the header is accepted.
    pub allow_absence: bool,
    /// Accepted origins.
    pub allowed: Vec<String>,
}

fn read_listener_zone([name, mountpoint, authn]: &[Setting; 3], zones: &Zones) -> Arc<Zone> {
    let shared = &zones[&string(name)];
    let mut zone = Zone {
        mountpoint: optional(string)(mountpoint).or_else(|| shared.mountpoint.clone()).filter(|it| it != "none"),
        needs_username: authn.has_value("quick_deny_anonymous"),
        ..Zone::clone(shared)
    };
    if authn.has_value("false") {
        (zone.bypass_auth_plugins, zone.allow_anonymous) = (true, AnonymousPolicy::Allow);
    }
    if zone == **shared { Arc::clone(shared) } else { Arc::new(zone) }
}

/// Reads rules such as `access.1 = allow 10.0.0.0/8`, in the order of their numbers.
fn access_rules(setting: &Setting) -> Vec<AccessRule> {
    let mut lines = setting.instances();
    lines.sort_by_key(|(id, _)| (id.parse::<u64>().unwrap_or(u64::MAX), *id));
    let why = "must be allow or deny, and all, an address or a network such as 10.0.0.0/8";
    lines.iter().filter_map(|(_, line)| line.parse(|text| parse_access_rule(text).ok_or_else(|| why.into()))).collect()
}

/// Parses `allow` or `deny` with `all`, an address or a network.
pub(super) fn parse_access_rule(text: &str) -> Option<AccessRule> {
    let (verb, network) = text.split_once([' ', '\t'])?;
    let allow = match verb {
        "allow" => true,
        "deny" => false,
        _ => return None,
    };
    let network = network.trim();
    if network == "all" {
        return Some(AccessRule { allow, network: None });
    }
    let (ip, bits) = network.split_once('/').map_or((network, None), |(ip, bits)| (ip, Some(bits)));
    let ip: IpAddr = ip.parse().ok()?;
    let width = if ip.is_ipv4() { 32 } else { 128 };
    let bits = bits.map_or(Some(width), |bits| bits.parse::<u8>().ok()).filter(|bits| *bits <= width)?;
    Some(AccessRule { allow, network: Some((ip, bits)) })
}

fn proxy_timeout([on, timeout]: &[Setting; 2]) -> Option<Duration> {
    flag(on).then(|| timeout.parse(value::duration).unwrap_or(Duration::from_secs(3)))
}

fn cert_part(setting: &Setting) -> CertPart {
    use CertPart::{CommonName, Der, DistinguishedName, Md5, Pem, Rfc2253};
    choice_converter([CommonName, DistinguishedName, Der, Pem, Md5, Rfc2253])(setting)
}

fn read_listener_tls(reader: &Reader, protocol: Protocol, identity: Option<CertPart>) -> Option<ListenerTls> {
    match protocol {
        Protocol::Tcp | Protocol::Ws | Protocol::Udp => None,
        Protocol::Ssl | Protocol::Wss | Protocol::Dtls => Some(ListenerTls::read(reader, identity)),
        Protocol::Quic => Some(ListenerTls { psk: None, ..ListenerTls::read(reader, identity) }),
    }
}

fn read_origin_check([on, absence, allowed]: &[Setting; 3]) -> Option<OriginCheck> {
    flag(on).then(|| OriginCheck { allow_absence: flag(absence), allowed: list(allowed) })
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "listener.{tcp,ssl,ws,wss,quic}.$name.acceptors": Integer = "8" => NoEffect("every core accepts and reads as much as is there");
    "listener.{tcp,ssl,ws,wss,quic}.$name.active_n": Integer = "100" => NoEffect("every core accepts and reads as much as is there");
    "listener.{tcp,ssl,ws,wss,quic}.$name.buffer": ByteSize => NoEffect("idle connections hold no buffer; busy ones share one");
    "listener.{tcp,ssl,quic}.$name.high_watermark": ByteSize = "1MB" => NoEffect("idle connections hold no buffer; busy ones share one");
    "listener.{tcp,ssl,ws,wss,quic}.$name.tune_buffer": Flag => NoEffect("idle connections hold no buffer; busy ones share one");
    "listener.{tcp,ssl,quic}.$name.reuseaddr": Boolean => NoEffect("it is always on");
    "listener.{ssl,wss,quic}.$name.dhfile": Text => NoEffect("finite-field key exchange is not offered");
    "listener.{ssl,wss,quic}.$name.secure_renegotiate": Flag => NoEffect("renegotiation is never done");
    "listener.{ssl,wss,quic}.$name.log_level": OneOf["emergency", "alert", "critical", "error", "warning", "notice", "info", "debug", "none", "all"] => NoEffect("log.level decides");
    "listener.{ssl,quic}.$name.gc_after_handshake": Boolean = "false" => NoEffect("an idle connection holds no buffer");
    "listener.{ssl,quic}.$name.hibernate_after": Duration = "undefined" => NoEffect("an idle connection holds no buffer");
    "listener.quic.$name.proxy_protocol": Flag => NoEffect("load balancers announce nothing before QUIC");
    "listener.quic.$name.proxy_protocol_timeout": Duration => NoEffect("load balancers announce nothing before QUIC");
    "listener.quic.$name.backlog": Integer = "1024" => NoEffect("whoever has to wait tries again by itself");
    "listener.quic.$name.nodelay": Boolean => NoEffect("QUIC never waits to fill a packet");
    "listener.quic.$name.tls_versions": Text => NoEffect("QUIC is TLS 1.3, always");
    "listener.quic.$name.psk_ciphers": Text => NoEffect("TLS 1.3, which QUIC speaks, has none");
    "listener.{ws,wss}.$name.mqtt_piggyback": OneOf["single", "multiple"] = "multiple" => NoEffect("frames may hold any number of packets, and parts of packets");
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_matches_the_addresses_of_its_network() {
        let cases = [
            ("deny 10.0.0.0/8", "10.9.8.7", true),
            ("deny 10.0.0.0/8", "11.0.0.1", false),
            ("allow 10.0.0.1", "10.0.0.1", true),
            ("allow 10.0.0.1", "10.0.0.0", false),
            ("allow 0.0.0.0/0", "10.0.0.0", true),
            ("allow 0.0.0.0/0", "fd77::1", false),
            ("deny 10.0.0.0/8", "::ffff:10.9.8.7", true),
            ("deny fd77::/16", "fd77:1::9", true),
            ("deny fd77::/16", "fd78::", false),
            ("deny all", "fd78::", true),
        ];
        for (text, address, fits) in cases {
            let rule = parse_access_rule(text).expect("a rule");
            assert_eq!(rule.matches(address.parse().expect("an address")), fits, "{text} {address}");
        }
    }
}
