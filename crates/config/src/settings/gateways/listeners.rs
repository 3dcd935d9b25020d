//! Reads the addresses, the zone and the TLS settings of a gateway into the same type that MQTT listeners use.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::Options;
use super::kind::Kind;
use crate::reader::{Reader, Setting, choice_converter, duration, flag, list, number, optional, path, size, string};
use crate::settings::listener::{Listener, OriginCheck, Protocol, WebSocket};
use crate::settings::tls::{self, CertPart, ListenerTls, Psk};
use crate::settings::zone::{AnonymousPolicy, Zone, Zones};
use crate::table::{Row, settings};
use crate::value::{self, ListenAddress};

/// The protocol, the name and the address of a listener.
type ListenerBinding = (Protocol, String, ListenAddress);

settings! {
    /// The settings that the listeners of a gateway share.
    pub struct Ports(reader, kind: Kind, zones: &Zones) @ AtOnce {
        all: Vec<ListenerBinding> = |it| read_bindings(it, kind), {
            /// Address for MQTT-SN: a UDP port, or an address with a port.
            "mqtt.sn.port": Text = "1884";
            /// Address for STOMP: a TCP port, or an address with a port.
            "stomp.listener": Listen = "61613";
            /// Speaks TLS on this address.
            "stomp.listener.ssl": Flag = "off";
            /// Address for STOMP over WebSocket: a TCP port, or an address with a port. Without this line there is no such listener.
            "stomp.websocket": Listen;
            /// Speaks TLS on this address, with the certificates and TLS settings of `stomp.listener`.
            "stomp.websocket.ssl": Flag = "off";
            /// Address of a listener for plain UDP, such as `0.0.0.0:5683`. Without a line there is none.
            "{coap,lwm2m}.bind.udp.$number": Listen;
            /// Address of a listener for DTLS, such as `0.0.0.0:5684`. Without a line there is none.
            "{coap,lwm2m}.bind.dtls.$number": Listen;
        };
        /// Names under which `/api/v5` shows the listeners, in their order and each after its kind: `tcp:default,ws:web`.
        _names: Vec<String> = list, [
            "{coap,lwm2m,stomp}.listener_names": Text;
            /// Names under which `/api/v5` shows the listeners, in their order and each after its kind: `tcp:default,ws:web`.
            "mqtt.sn.listener_names": Text
        ];
        /// Maximum number of clients of each listener.
        max_connections: usize = number, [
            "{coap,lwm2m}.max_connections": Integer = "1024000" @ NewConnections;
            /// Maximum number of clients that are connected through this listener.
            "mqtt.sn.max_connections": Integer = "1024000" @ NewConnections;
            /// Maximum number of clients that are connected through this listener.
            "stomp.listener.max_connections": Integer = "512" @ NewConnections
        ];
        /// Zone of the clients. Without this line the `mqtt.*` settings, the ACL and bans apply to them.
        zone: Arc<Zone> = |it| Arc::new(read_gateway_zone(it, zones)), [
            "{coap,lwm2m,stomp}.zone": Text;
            /// Zone of the clients of this listener.
            "mqtt.sn.zone": Text = "external"
        ];
        /// Buffers of the kernel for each socket: `recbuf` and `sndbuf`. Other names have no effect.
        buffers: [Option<usize>; 2] = |it| ["recbuf", "sndbuf"].map(|name| optional(size)(&it.instance(name)).filter(|_| kind == Kind::Lwm2m)),
            ["lwm2m.opts.$name": ByteSize];
        /// Takes the user name from the common name (`cn`) or the distinguished name (`dn`) of the client's certificate. A PSK
        /// identity stands for both.
        as_username: Option<CertPart> = optional(read_cert_name_part), [
            "{coap,lwm2m}.dtls.peer_cert_as_username": OneOf["cn", "dn"] @ NewConnections;
            /// Takes the user name from the common name (`cn`) or the distinguished name (`dn`) of the client's certificate.
            "stomp.listener.peer_cert_as_username": OneOf["cn", "dn"] @ NewConnections
        ];
        /// Takes the client id from the PSK identity or the certificate, not from `c=`. The values are those of
        /// `coap.dtls.peer_cert_as_username`.
        as_client_id: Option<CertPart> = |it| optional(read_cert_name_part)(it).filter(|_| kind == Kind::Coap),
            ["coap.dtls.peer_cert_as_clientid": OneOf["cn", "dn"] @ NewConnections];
    }

    /// `coap.dtls.*`, `lwm2m.dtls.*`, and the TLS in `stomp.listener.*`.
    pub struct Encryption(reader, kind: Kind) @ NewConnections {
        older: [Option<PathBuf>; 2] = |both: &[Setting; 2]| both.each_ref().map(|it| optional(path)(it).filter(|_| kind == Kind::Lwm2m)), {
            /// Older name of `lwm2m.dtls.certfile`.
            "lwm2m.certfile": Text;
            /// Older name of `lwm2m.dtls.keyfile`.
            "lwm2m.keyfile": Text;
        };
        /// File of the certificate and its chain.
        certfile: Option<PathBuf> = |it| optional(path)(it).or(older[0].clone()), [
            "{coap,lwm2m}.dtls.certfile": Text;
            /// File of the certificate and its chain.
            "stomp.listener.certfile": Text
        ];
        /// File of the private key. Without this line the key is in `certfile`.
        keyfile: Option<PathBuf> = |it| optional(path)(it).or(older[1].clone()).or(certfile.clone()), [
            "{coap,lwm2m}.dtls.keyfile": Text;
            /// File of the private key. Without this line the key is in `certfile`.
            "stomp.listener.keyfile": Text
        ];
        /// `verify_peer` asks clients for a certificate and verifies it, `verify_none` does not.
        verify_peer: bool = tls::verify_peer, [
            "{coap,lwm2m}.dtls.verify": OneOf["verify_none", "verify_peer"] = "verify_none";
            /// `verify_peer` asks clients for a certificate and verifies it, `verify_none` does not.
            "stomp.listener.verify": Text
        ];
        /// Refuses clients without a certificate, if `verify` is `verify_peer`.
        fail_if_no_peer_cert: bool = flag, [
            "{coap,lwm2m}.dtls.fail_if_no_peer_cert": Boolean;
            /// Refuses clients without a certificate, if `verify` is `verify_peer`.
            "stomp.listener.fail_if_no_peer_cert": Boolean
        ];
        /// File of the CA certificates that verify client certificates.
        cacertfile: Option<PathBuf> = optional(path), [
            "{coap,lwm2m}.dtls.cacertfile": Text;
            /// File of the CA certificates that verify client certificates.
            "stomp.listener.cacertfile": Text
        ];
        /// Cipher suites by their OpenSSL names, separated by commas. Unsupported ones are skipped.
        ciphers: Vec<String> = list, [
            "{coap,lwm2m}.dtls.ciphers": Text;
            /// Cipher suites by their OpenSSL names, separated by commas. Unsupported ones are skipped.
            "stomp.listener.ciphers": Text
        ];
        /// Cipher suites for pre-shared keys (`psk.file.path`). With this line `PSK-AES128-CCM8` is always offered too.
        psk: Option<Psk> = tls::psk, ["{coap,lwm2m}.dtls.psk_ciphers": Text];
    }

    /// `stomp.websocket.*`.
    pub struct Web(reader) @ NewConnections {
        /// Path in the URL of the WebSocket.
        path: String = string, ["stomp.websocket.path": Text = "/stomp"];
        /// Origins of the web pages that may connect, separated by commas. Without this line all may.
        origins: Vec<String> = list, ["stomp.websocket.check_origins": Text];
    }

    /// The settings of TLS that DTLS does not have.
    pub struct StreamTls(reader) @ NewConnections {
        /// Versions of TLS, separated by commas: tlsv1.3, tlsv1.2, tlsv1.1, tlsv1. Without this line: the first two. If the list
        /// has a gap, the versions below it are off.
        versions: Vec<String> = list, ["stomp.listener.tls_versions": Text];
        /// Maximum time for the TLS handshake.
        handshake_timeout: Duration = duration, ["stomp.listener.handshake_timeout": Duration = "15s"];
        /// Allows clients to resume TLS sessions.
        reuse_sessions: bool = flag, ["stomp.listener.reuse_sessions": Flag = "on"];
        /// Prefers cipher suites in the order of `ciphers`, not of the client.
        honor_cipher_order: bool = flag, ["stomp.listener.honor_cipher_order": Flag];
    }
}

pub(super) fn rows() -> Vec<Row> {
    [Ports::rows(), Encryption::rows(), Web::rows(), StreamTls::rows()].concat()
}

/// Reads the listeners of a gateway.
pub(super) fn read(reader: &Reader, kind: Kind, zones: &Zones, options: &mut Options) -> Vec<Listener> {
    let reader = reader.with_scope(&kind.key_prefix().split('.').collect::<Vec<_>>());
    let Ports { all, _names, max_connections, mut zone, buffers: [recbuf, sndbuf], as_username, as_client_id } =
        Ports::read(&reader, kind, zones);
    if let Options::Stomp(stomp) = options {
        let (stomp, is_open) = (Arc::make_mut(stomp), zone.allow_anonymous == AnonymousPolicy::Allow);
        // Everybody knows the user `guest` of older files, so it counts as anonymous if the zone decides.
        if stomp.allow_anonymous.is_none() && stomp.has_guest() && !is_open {
            stomp.login = None;
        }
        // With a login of its own STOMP refuses a user name that no back end knows, as EMQ X 4.4 does, and admits anonymous
        // clients itself.
        if stomp.login.is_some() || stomp.allow_anonymous == Some(false) {
            stomp.allow_anonymous.get_or_insert(is_open || zone.allow_anonymous == AnonymousPolicy::WithoutUsername);
            let zone = Arc::make_mut(&mut zone);
            (zone.allow_anonymous, zone.bypass_auth_plugins) = (AnonymousPolicy::Deny, false);
        }
    }
    let listener = |(protocol, name, address): ListenerBinding| Listener {
        gateway: Some(kind),
        publish_qos: options.publish_qos(),
        protocol,
        name,
        address,
        max_connections,
        max_conn_rate: None,
        zone: zone.clone(),
        rate_limit: None,
        access: Vec::new(),
        proxy_protocol: None,
        backlog: 1024,
        // No send timeout: the gateway detects dead clients itself, and a device may sleep for hours with pending messages.
        send_timeout: Duration::ZERO,
        send_timeout_close: false,
        recbuf,
        sndbuf,
        nodelay: None,
        peer_cert_as_username: as_username,
        peer_cert_as_clientid: as_client_id,
        tls: matches!(protocol, Protocol::Ssl | Protocol::Wss | Protocol::Dtls)
            .then(|| read_listener_tls(&reader, kind)),
        websocket: matches!(protocol, Protocol::Ws | Protocol::Wss).then(|| read_websocket(&reader)),
    };
    all.into_iter().map(listener).collect()
}

fn read_bindings([sn, stomp, ssl, web, web_ssl, udp, dtls]: &[Setting; 7], kind: Kind) -> Vec<ListenerBinding> {
    let port = |protocol, name: &str, line: &Setting| {
        let address = line.parse(value::parse_listen_address)?;
        line.require(matches!(address, ListenAddress::Socket(_)), "must be a port, or an address with a port");
        Some((protocol, name.to_owned(), address))
    };
    let numbered = |protocol, lines: &Setting| -> Vec<ListenerBinding> {
        lines.instances().iter().filter_map(|(number, line)| port(protocol, number, line)).collect()
    };
    match kind {
        Kind::Sn => Vec::from_iter(port(Protocol::Udp, "1", sn)),
        Kind::Stomp => {
            let stream = port(if flag(ssl) { Protocol::Ssl } else { Protocol::Tcp }, "1", stomp);
            let web = web.text().and_then(|_| port(if flag(web_ssl) { Protocol::Wss } else { Protocol::Ws }, "1", web));
            stream.into_iter().chain(web).collect()
        }
        Kind::Coap | Kind::Lwm2m => [numbered(Protocol::Udp, udp), numbered(Protocol::Dtls, dtls)].concat(),
    }
}

fn read_cert_name_part(setting: &Setting) -> CertPart {
    choice_converter([CertPart::CommonName, CertPart::DistinguishedName])(setting)
}

fn read_gateway_zone(setting: &Setting, zones: &Zones) -> Zone {
    let name = string(setting);
    setting.require(setting.written.is_none() || zones.contains_key(&name), &format!("there is no zone {name}"));
    match zones.get(&name) {
        Some(zone) if !name.is_empty() => Zone::clone(zone),
        _ => Zone { enable_acl: true, enable_ban: true, ignore_loop_deliver: false, ..Zone::clone(&zones[""]) },
    }
}

fn read_websocket(reader: &Reader) -> WebSocket {
    let Web { path, origins } = Web::read(reader);
    WebSocket {
        path,
        fail_if_no_subprotocol: false,
        subprotocols: ["v12.stomp", "v11.stomp", "v10.stomp", "stomp"].map(String::from).into(),
        proxy_address_header: None,
        proxies: crate::TrustedProxies::read(reader),
        proxy_port_header: "X-Forwarded-Port".to_owned(),
        idle_timeout: None,
        max_frame_size: None,
        origins: (!origins.is_empty()).then_some(OriginCheck { allow_absence: true, allowed: origins }),
        compression: None,
    }
}

fn read_listener_tls(reader: &Reader, kind: Kind) -> ListenerTls {
    let Encryption { older: _older, certfile, keyfile, verify_peer, fail_if_no_peer_cert, cacertfile, ciphers, psk } =
        Encryption::read(reader, kind);
    let certificates = Vec::from_iter(certfile.zip(keyfile));
    let tls = ListenerTls {
        certificates,
        verify_peer,
        fail_if_no_peer_cert,
        cacertfile,
        ciphers,
        psk,
        ..ListenerTls::with_defaults(reader)
    };
    if verify_peer && tls.cacertfile.is_none() {
        let section = if kind == Kind::Stomp { "listener" } else { "dtls" };
        reader.report_invalid(
            &format!("{}.{section}.verify", kind.key_prefix()),
            "verify_peer needs a cacertfile to check against",
        );
    }
    if kind != Kind::Stomp {
        // A long timeout: a lost datagram is retransmitted after 1, 2, 4, … seconds, and NB-IoT adds long delays.
        return ListenerTls { handshake_timeout: Duration::from_secs(60), ..tls };
    }
    if tls.certificates.is_empty() {
        reader.report_invalid("stomp.listener.certfile", "must be set, as the listener speaks TLS");
    }
    let StreamTls { versions, handshake_timeout, reuse_sessions, honor_cipher_order } = StreamTls::read(reader);
    let refuse_weak = tls.refuse_weak && !tls::asks_for_weak_tls(reader, &versions);
    ListenerTls { versions, refuse_weak, handshake_timeout, reuse_sessions, honor_cipher_order, ..tls }
}
