//! TLS listeners: their certificates and those of clients.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use md5::{Digest, Md5};
use rustls::ClientConfig;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;

use crate::authority::{Authority, Pair};
use crate::carriers::{Tls, Web, client_config, tls};
use crate::client::LIMIT;
use crate::node::{Node, until, until_within};
use crate::timing::on_a_quiet_machine;
use crate::wire::{Wire, bytes};

/// Starts a node whose TLS listeners ask clients for a certificate of the returned authority.
pub fn node_with_client_auth(set: &[(&str, &str)]) -> (Node, Authority) {
    let mut node = Node::new();
    let authority = Authority::new(&node.root.join("etc"), "root");
    let own = authority.issue("server", &["localhost"]);
    for kind in ["ssl.external", "wss.external"] {
        for (key, value) in [
            ("certfile", own.cert()),
            ("keyfile", own.key()),
            ("cacertfile", authority.file()),
            ("verify", "verify_peer"),
        ]
        .iter()
        .chain(set)
        {
            node.set(&format!("listener.{kind}.{key}"), value);
        }
    }
    node.start();
    (node, authority)
}

pub fn connected(node: &Node, port: u16) -> TcpStream {
    TcpStream::connect(SocketAddr::from(([127, 0, 0, 1], node.port(port)))).unwrap()
}

pub fn over_tls(node: &Node, port: u16, config: &Arc<ClientConfig>) -> Tls {
    tls(connected(node, port), config).unwrap()
}

pub fn config(authority: &Path, pair: &Pair) -> Arc<ClientConfig> {
    client_config(authority, pair.files())
}

/// Returns the user name of a client.
fn username(node: &Node, id: &str) -> String {
    let document = node.json(&["clients", "show", id]);
    document["username"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn each_part_of_a_certificate_can_be_the_user_name() {
    for part in ["cn", "dn", "crt", "pem", "md5"] {
        let (node, authority) =
            node_with_client_auth(&[("peer_cert_as_username", part), ("fail_if_no_peer_cert", "true")]);
        let truck = authority.issue("truck 7", &[]);
        let config = config(&authority.file, &truck);
        let expected = match part {
            "cn" => "truck 7".to_owned(),
            "dn" => "CN=truck 7,O=Tests".to_owned(),
            "md5" => Md5::digest(truck.der()).iter().map(|byte| format!("{byte:02x}")).collect(),
            _ => base64::engine::general_purpose::STANDARD.encode(truck.der()),
        };
        // The certificate has priority over the user name in the CONNECT.
        let mut ssl = Wire::on(over_tls(&node, 2, &config));
        ssl.send("10 * 'MQTT' 04 82 003c 'over-ssl' 'somebody'").gets("20 02 00 00");
        let mut wss = Wire::on(Web::upgrade(over_tls(&node, 4, &config)));
        wss.send("10 * 'MQTT' 05 02 003c {} 'over-wss'");
        assert_eq!(wss.packet()[3], 0);
        assert_eq!(username(&node, "over-ssl"), expected);
        assert_eq!(username(&node, "over-wss"), expected);
    }
}

#[test]
fn a_certificate_can_replace_the_password() {
    for (part, refused) in [("peer_cert_as_username", "20 02 00 00"), ("peer_cert_as_clientid", "20 02 00 05")] {
        let (mut node, authority) = node_with_client_auth(&[(part, "cn"), ("certificate_is_login", "true")]);
        node.stop();
        node.set("allow_anonymous", "false");
        node.start();
        let config = config(&authority.file, &authority.issue("ann", &[]));
        let mut ann = Wire::on(over_tls(&node, 2, &config));
        ann.send("10 * 'MQTT' 04 02 003c 'ann'").gets("20 02 00 00");
        // Only a user name from the certificate is proved.
        let mut bob = Wire::on(over_tls(&node, 2, &config));
        bob.send("10 * 'MQTT' 04 82 003c 'bob' 'bob'").gets(refused);
        node.ctl(&["banned", "add", "clientid", "ann"]).ok();
        Wire::on(over_tls(&node, 2, &config)).send("10 * 'MQTT' 04 02 003c 'ann'").gets("20 02 00 05");
        let mut nameless = Wire::on(over_tls(&node, 2, &client_config(&authority.file, None)));
        nameless.send("10 * 'MQTT' 04 02 003c 'carl'").gets("20 02 00 05");
    }
}

#[test]
fn the_common_name_can_be_the_client_id_and_takes_over_its_session() {
    let (node, authority) = node_with_client_auth(&[("peer_cert_as_clientid", "cn"), ("peer_cert_as_username", "cn")]);
    let config = config(&authority.file, &authority.issue("ann", &[]));
    let mut first = Wire::on(over_tls(&node, 2, &config));
    first.send("10 * 'MQTT' 04 82 003c 'bob' 'bob'").gets("20 02 00 00");
    let listed = node.ctl(&["clients", "list"]);
    assert!(listed.ok().contains("Client(ann,") && !listed.ok().contains("bob"), "{listed:?}");
    // A client without a client id learns the assigned one [MQTT-3.2.2-16].
    let mut second = Wire::on(over_tls(&node, 2, &config));
    second.send("10 * 'MQTT' 05 02 003c {} ''");
    let connack = second.packet();
    assert_eq!(connack[3], 0);
    assert!(connack.windows(6).any(|six| six == b"\x12\0\x03ann"), "{connack:?}");
    first.ends();
    second.alive();
    // If certificates are optional, a client without one uses the names in its CONNECT.
    let nameless = client_config(&authority.file, None);
    let mut third = Wire::on(over_tls(&node, 2, &nameless));
    third.send("10 * 'MQTT' 04 82 003c 'carl' 'carla'").gets("20 02 00 00");
    assert_eq!(username(&node, "carl"), "carla");
}

#[test]
fn a_client_without_a_certificate_is_refused_where_one_is_required() {
    let (node, authority) = node_with_client_auth(&[("fail_if_no_peer_cert", "true")]);
    let nameless = client_config(&authority.file, None);
    let stranger = Authority::new(&node.root, "stranger").issue("eve", &[]);
    for config in [nameless, config(&authority.file, &stranger)] {
        // With TLS 1.3 the client can send before the server has refused it.
        if let Ok(stream) = tls(connected(&node, 2), &config) {
            Wire::on(stream).send("10 * 'MQTT' 04 02 003c 'eve'").ends();
        }
    }
    Wire::on(over_tls(&node, 2, &config(&authority.file, &authority.issue("ann", &[])))).login("ann");
    until("both are counted", || node.ctl(&["listeners"]).ok().contains("{ssl_error,2}"));
}

#[test]
fn the_common_name_in_a_proxy_header_can_be_the_user_name() {
    let mut node = Node::new();
    for kind in ["tcp.external", "ws.external"] {
        node.set(&format!("listener.{kind}.proxy_protocol"), "on");
        node.set(&format!("listener.{kind}.peer_cert_as_username"), "cn");
    }
    node.start();
    let announced = |port: u16, verified: u8| {
        let mut header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\x00\x1d".to_vec();
        header.extend([10, 1, 2, 4, 10, 0, 0, 1, 0x1f, 0x90, 0x07, 0x5b]);
        header.extend([0x20, 0, 14, 0x07, 0, 0, 0, verified, 0x22, 0, 6]);
        header.extend(b"truck7");
        let mut tcp = connected(&node, port);
        std::io::Write::write_all(&mut tcp, &header).unwrap();
        tcp
    };
    let _tcp = Wire::on(announced(0, 0)).login("tcp");
    let _web = Wire::on(Web::upgrade(announced(3, 0))).login("web");
    let _none = Wire::on(announced(0, 1)).login("none");
    assert_eq!(username(&node, "tcp"), "truck7");
    assert_eq!(username(&node, "web"), "truck7");
    assert_eq!(username(&node, "none"), "", "a certificate that was not verified says nothing");
}

/// Returns whether the server has a certificate of this authority.
pub fn has_certificate_of(node: &Node, port: u16, authority: &Path) -> bool {
    tls(connected(node, port), &client_config(authority, None)).is_ok()
}

#[test]
fn replaced_certificates_are_reloaded_by_command_and_no_client_is_disconnected() {
    let mut nodes = crate::node::cluster(2);
    let folder = nodes[0].root.join("etc");
    let authorities = [Authority::new(&folder, "old"), Authority::new(&folder, "new")];
    let [old, new] = &authorities;
    let own = old.issue("server", &["localhost"]);
    for node in &mut nodes {
        node.stop();
        for kind in ["ssl.external", "wss.external"] {
            node.set(&format!("listener.{kind}.certfile"), own.cert());
            node.set(&format!("listener.{kind}.keyfile"), own.key());
        }
        node.start();
    }
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
    let mut early = Wire::on(over_tls(&nodes[0], 2, &client_config(&old.file, None))).login("early");
    // The same files get certificates of another authority.
    new.issue("server", &["localhost"]);

    let said = nodes[0].ctl(&["pem_cache", "clean", "node", &nodes[1].name]);
    assert_eq!(said.ok(), "PEM cache clean OK");
    assert!(has_certificate_of(&nodes[1], 2, &new.file));
    assert!(!has_certificate_of(&nodes[1], 2, &old.file));
    assert_eq!(nodes[1].ctl(&["pem_cache", "clean", "all"]).ok(), "PEM cache clean OK");
    for node in &nodes {
        for port in [2, 4] {
            assert!(has_certificate_of(node, port, &new.file) && !has_certificate_of(node, port, &old.file));
        }
    }
    early.alive();

    std::fs::write(&own.cert, "no certificate").unwrap();
    let said = nodes[1].ctl(&["pem_cache", "clean", "node", &nodes[1].name]);
    said.has(&format!("PEM cache clean FAILED\n{}: mqtt:ssl:external: cannot use ", nodes[1].name)).fails();
    assert!(said.out.contains("mqtt:wss:external") && has_certificate_of(&nodes[1], 2, &new.file));
    let nobody = nodes[1].ctl(&["pem_cache", "clean", "node", "emqx@10.9.8.7"]);
    nobody.has("PEM cache clean FAILED\n").fails();
    early.alive();
}

/// Returns whether a client gets a CONNACK. With TLS 1.3 its handshake ends before the server has checked its certificate.
pub fn can_connect(node: &Node, port: u16, config: &Arc<ClientConfig>) -> bool {
    let Ok(stream) = tls(connected(node, port), config) else { return false };
    !Wire::on(stream).send("10 * 'MQTT' 04 02 003c 'guest'").packet().is_empty()
}

/// Returns the configuration of a client with only these cipher suites, in this order.
fn speaking(authority: &Authority, suites: &[rustls::CipherSuite]) -> Arc<ClientConfig> {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    let known = std::mem::take(&mut provider.cipher_suites);
    provider.cipher_suites =
        suites.iter().map(|suite| *known.iter().find(|known| known.suite() == *suite).unwrap()).collect();
    let builder = ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(rustls::pki_types::pem::PemObject::from_pem_file(&authority.file).unwrap()).unwrap();
    Arc::new(builder.unwrap().with_root_certificates(roots).with_no_client_auth())
}

#[test]
fn configured_cipher_suites_are_used_and_unknown_ones_are_logged() {
    use rustls::CipherSuite::{
        TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 as SMALL, TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 as LARGE,
        TLS13_AES_128_GCM_SHA256 as NEW,
    };
    let both = "DHE-RSA-AES128-SHA,ECDHE-ECDSA-AES256-GCM-SHA384,NO-SUCH-SUITE,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    let (mut node, authority) =
        node_with_client_auth(&[("ciphers", both), ("tls_versions", "tlsv1.3, tlsv1.2, tlsv1.1")]);
    node.logs("DHE-RSA-AES128-SHA, NO-SUCH-SUITE");
    let suite = |node: &Node, order: &[rustls::CipherSuite]| {
        let stream = tls(connected(node, 2), &speaking(&authority, order)).ok()?;
        stream.conn.negotiated_cipher_suite().map(|suite| suite.suite())
    };
    assert_eq!(suite(&node, &[NEW]), None, "no suite of 1.3 is among them");
    assert_eq!(suite(&node, &[NEW, SMALL, LARGE]), Some(SMALL), "the client's order decides");
    node.stop();
    node.set("listener.ssl.external.honor_cipher_order", "on");
    node.start();
    assert_eq!(suite(&node, &[NEW, SMALL, LARGE]), Some(LARGE));
    node.stop();
    for (key, value, why) in [
        ("ciphers", "DHE-RSA-AES128-SHA", "none of the cipher suites [\"DHE-RSA-AES128-SHA\"] is spoken"),
        ("tls_versions", "sslv3", "none of the versions [\"sslv3\"] is spoken"),
        ("tls_versions", "tlsv1.3", "belongs to one of the versions"),
    ] {
        node.set("listener.ssl.external.ciphers", both);
        node.set("listener.ssl.external.tls_versions", "tlsv1.2");
        node.set(&format!("listener.ssl.external.{key}"), value);
        node.emqx(&["foreground"]).has("Failed to start mqtt:ssl:external listener").has(why).fails();
    }
}

#[test]
fn client_certificate_chains_have_a_maximum_depth_and_end_at_a_trusted_certificate() {
    let (mut node, root) = node_with_client_auth(&[("fail_if_no_peer_cert", "true"), ("depth", "1")]);
    let (upper, other) = (root.intermediate("upper"), root.intermediate("other"));
    let lower = upper.intermediate("lower");
    let client = |pair: Pair| config(&root.file, &pair);
    let near = client(upper.issue("near", &[]).with_chain(&[&upper]));
    let far = client(lower.issue("far", &[]).with_chain(&[&lower, &upper]));
    let beside = client(other.issue("beside", &[]).with_chain(&[&other]));
    assert!(can_connect(&node, 2, &near) && can_connect(&node, 2, &beside) && !can_connect(&node, 2, &far));
    node.stop();
    node.set("listener.ssl.external.depth", "2");
    node.start();
    assert!(can_connect(&node, 2, &near) && can_connect(&node, 2, &far));
    node.stop();
    // Only the last certificate of the file is trusted.
    let both = [&root.file, &upper.file].map(|file| std::fs::read_to_string(file).unwrap()).concat();
    std::fs::write(&root.file, both).unwrap();
    node.set("listener.ssl.external.partial_chain", "true");
    node.start();
    assert!(can_connect(&node, 2, &near) && can_connect(&node, 2, &far) && !can_connect(&node, 2, &beside));
}

#[test]
fn a_client_certificate_for_another_purpose_is_refused() {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, CodeSigning, EmailProtection, Other};
    let usages = "clientAuth, codeSigning, OID:1.3.9.9.1";
    let (node, authority) =
        node_with_client_auth(&[("fail_if_no_peer_cert", "true"), ("tls_versions", "tlsv1.2,tlsv1.3")]);
    let issue = |name: &str, usages: Vec<rcgen::ExtendedKeyUsagePurpose>| {
        let pair = authority.issue_with(name, &[], |params| params.extended_key_usages = usages);
        config(&authority.file, &pair)
    };
    let own = Other(vec![1, 3, 9, 9, 1]);
    let whole = issue("whole", vec![ClientAuth, CodeSigning, EmailProtection, own.clone()]);
    let part = issue("part", vec![ClientAuth, own]);
    let none = issue("none", vec![]);
    let wrong = issue("wrong", vec![CodeSigning]);
    let comes = |node: &Node| [&whole, &part, &none, &wrong].map(|config| can_connect(node, 2, config));
    assert_eq!(comes(&node), [true, true, true, false]);
    let mut strict = node;
    strict.stop();
    strict.set("listener.ssl.external.verify_peer_ext_key_usage", usages);
    strict.start();
    assert_eq!(comes(&strict), [true, false, false, false]);
}

#[test]
fn tls_sessions_are_resumed_unless_disabled_or_clients_need_certificates() {
    use rustls::HandshakeKind::{Full, Resumed};
    let second = |node: &Node, authority: &std::path::Path| {
        let config = client_config(authority, None);
        Wire::on(over_tls(node, 2, &config)).login("first").bye();
        over_tls(node, 2, &config).conn.handshake_kind()
    };
    for (says, expected) in [("on", Resumed), ("off", Full)] {
        let mut node = Node::new();
        node.set("listener.ssl.external.reuse_sessions", says);
        node.start();
        assert_eq!(second(&node, &node.root.join("etc/certs/cacert.pem")), Some(expected), "{says}");
    }
    // The client's certificate could have expired or been revoked since.
    let (node, authority) = node_with_client_auth(&[("reuse_sessions", "on")]);
    assert_eq!(second(&node, &authority.file), Some(Full));
}

#[test]
fn a_client_gets_the_certificate_for_the_server_name_that_it_requests() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root.join("etc"), "root");
    let pairs = [
        authority.issue("first", &["first.example"]),
        authority.issue("second", &["second.example", "10.0.0.1"]),
        authority.issue("wild", &["*.wild.example"]),
    ];
    let list = |pick: fn(&Pair) -> &str| pairs.iter().map(pick).collect::<Vec<_>>().join(", ");
    node.set("listener.ssl.external.certfile", &list(Pair::cert));
    node.set("listener.ssl.external.keyfile", &list(Pair::key));
    node.start();
    let config = client_config(&authority.file, None);
    let shakes = |name: &'static str| {
        let mut tcp = connected(&node, 2);
        let mut tls = rustls::ClientConnection::new(config.clone(), name.try_into().unwrap()).unwrap();
        tls.complete_io(&mut tcp).is_ok()
    };
    for name in ["first.example", "second.example", "a.wild.example"] {
        assert!(shakes(name), "{name}");
    }
    // Clients that request an unknown name, or none, get the first certificate.
    assert!(!shakes("third.example") && !shakes("10.0.0.1"));
    node.stop();
    node.set("listener.ssl.external.keyfile", pairs[0].key());
    node.emqx(&["foreground"]).has("listener.ssl.external.keyfile invalid, must name as many files").fails();
}

/// Returns two clients with certificates of the serial numbers 71 and 72.
pub fn numbered(authority: &Authority) -> [Arc<ClientConfig>; 2] {
    [71u64, 72].map(|serial| {
        let name = format!("client-{serial}");
        let pair = authority.issue_with(&name, &[], |params| params.serial_number = Some(serial.into()));
        config(&authority.file, &pair)
    })
}

#[test]
fn clients_with_revoked_certificates_are_refused() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root.join("etc"), "root");
    let own = authority.issue("server", &["localhost"]);
    let list = node.root.join("etc/revoked.pem");
    std::fs::write(&list, authority.revoke(&[72])).unwrap();
    for (key, value) in [
        ("certfile", own.cert()),
        ("keyfile", own.key()),
        ("cacertfile", authority.file()),
        ("verify", "verify_peer"),
        ("fail_if_no_peer_cert", "true"),
        ("crlfile", "etc/revoked.pem"),
    ] {
        node.set(&format!("listener.ssl.external.{key}"), value);
        node.set(&format!("listener.wss.external.{key}"), value);
    }
    node.start();
    let clients = numbered(&authority);
    let come = |node: &Node, port| [0, 1].map(|at: usize| can_connect(node, port, &clients[at]));
    assert_eq!(come(&node, 2), [true, false]);
    assert!(tls(connected(&node, 4), &clients[0]).is_ok());
    let mut early = Wire::on(over_tls(&node, 2, &clients[0])).login("early");
    let mut web = Wire::on(Web::upgrade(over_tls(&node, 4, &clients[0]))).login("web");
    let other = config(Path::new(authority.file()), &authority.issue("other", &[]));
    let mut other = Wire::on(over_tls(&node, 2, &other)).login("other");
    std::fs::write(&list, authority.revoke(&[71, 72])).unwrap();
    assert_eq!(node.ctl(&["pem_cache", "clean", "all"]).ok(), "PEM cache clean OK");
    assert_eq!(come(&node, 2), [false, false]);
    early.ends();
    web.ends();
    node.logs("its certificate is revoked");
    other.alive();
    // The list of a stranger replaces no list. If it is the first one, the issuer has none, and its certificates are refused.
    std::fs::write(&list, Authority::new(&node.root, "stranger").revoke(&[1])).unwrap();
    node.ctl(&["pem_cache", "clean", "all"]).has("it has no list of a CA in cacertfile").fails();
    node.stop();
    node.start();
    assert_eq!(come(&node, 2), [false, false]);
    std::fs::write(&list, "").unwrap();
    node.ctl(&["pem_cache", "clean", "all"]).has("it holds no revocation list").fails();

    // The last valid list stays in force, and does not keep a renewed certificate out.
    let has_alarm = || node.ctl(&["alarms", "list"]).ok().contains("tls_file_invalid/mqtt:ssl:external");
    until("the alarm begins", has_alarm);
    assert_eq!(come(&node, 2), [false, false]);
    let second = Authority::new(&node.root, "second");
    let renewed = second.issue("renewed", &["localhost"]);
    std::fs::copy(renewed.cert(), own.cert()).unwrap();
    std::fs::copy(renewed.key(), own.key()).unwrap();
    until("the certificate is renewed", || has_certificate_of(&node, 2, Path::new(second.file())));
    std::fs::write(&list, authority.revoke(&[72])).unwrap();
    until("the alarm ends", || !has_alarm());
}

#[test]
fn revocation_lists_are_fetched_regularly() {
    use std::io::{Read, Write};
    let served = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/list.crl", served.local_addr().unwrap());
    let (mut node, authority) = node_with_client_auth(&[("fail_if_no_peer_cert", "true")]);
    node.stop();
    let list = |serials: &[u64]| authority.revoke(serials).into_bytes();
    let document = Arc::new(std::sync::Mutex::new(list(&[72])));
    let answered = document.clone();
    std::thread::spawn(move || {
        for stream in served.incoming() {
            let mut stream = stream.unwrap();
            let _ = stream.read(&mut [0; 4096]);
            let body = answered.lock().unwrap().clone();
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
            let _ = stream.write_all(&[head.as_bytes(), &body].concat());
        }
    });
    node.set("listener.ssl.external.enable_crl_check", "true");
    node.emqx(&["foreground"]).has("crlfile or crl_cache_urls must say where the lists are").fails();
    node.set("listener.ssl.external.crl_cache_urls", &url);
    node.set("crl_cache_refresh_interval", "1s");
    node.set("crl_cache_http_timeout", "1h");
    node.start();
    let clients = numbered(&authority);
    assert!(can_connect(&node, 2, &clients[0]) && !can_connect(&node, 2, &clients[1]));
    let mut connected = Wire::on(over_tls(&node, 2, &clients[0])).login("connected");
    *document.lock().unwrap() = list(&[71]);
    connected.ends();
    until("the new list counts", || !can_connect(&node, 2, &clients[0]) && can_connect(&node, 2, &clients[1]));
    // An invalid answer leaves the previous list in force.
    *document.lock().unwrap() = "not found".into();
    until("the log says so", || node.console().contains("what comes is no revocation list"));
    assert!(!can_connect(&node, 2, &clients[0]) && can_connect(&node, 2, &clients[1]));
    // A list with an unknown version is invalid too.
    let mut strange = CertificateRevocationListDer::from_pem_slice(&list(&[])).unwrap().to_vec();
    let version = strange.windows(3).position(|bytes| bytes == [2, 1, 1]).unwrap();
    strange[version + 2] = 7;
    let refusals = || node.console().matches("what comes is no revocation list").count();
    let before = refusals();
    *document.lock().unwrap() = strange;
    // One answer of the previous kind may have been under way.
    until("the log says so", || refusals() > before + 1);
    assert!(!can_connect(&node, 2, &clients[0]) && can_connect(&node, 2, &clients[1]));
    // A very long list is accepted.
    let long = list(&(1_000..300_000).chain([72]).collect::<Vec<_>>());
    assert!(long.len() > 8 << 20, "{}", long.len());
    *document.lock().unwrap() = long;
    until_within(12 * LIMIT, "the long list counts", || {
        can_connect(&node, 2, &clients[0]) && !can_connect(&node, 2, &clients[1])
    });
    *document.lock().unwrap() = "not found".into();
    node.stop();
    // After a restart without any list all certificates are refused.
    node.start();
    assert!(!can_connect(&node, 2, &clients[0]) && !can_connect(&node, 2, &clients[1]));
}

#[test]
fn a_node_that_waits_for_its_revocation_lists_can_be_stopped() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut node, _) = node_with_client_auth(&[("fail_if_no_peer_cert", "true")]);
    node.stop();
    node.set("listener.ssl.external.enable_crl_check", "true");
    let url = format!("http://{}/list.crl", silent.local_addr().unwrap());
    node.set("listener.ssl.external.crl_cache_urls", &url);
    node.set("crl_cache_http_timeout", "1h");
    let mut child = node.command("emqx").arg("foreground").stdout(std::process::Stdio::null()).spawn().unwrap();
    let _asked = silent.accept().unwrap();
    let begin = std::time::Instant::now();
    node.emqx(&["stop"]).ok();
    assert!(child.wait().unwrap().success(), "the time limit of a stop has ended the node");
    on_a_quiet_machine(begin.elapsed(), std::time::Duration::from_secs(5));
}

#[test]
fn a_private_key_can_be_encrypted() {
    let (mut node, authority) = node_with_client_auth(&[]);
    node.stop();
    let (key, encrypted) = (node.root.join("etc/server-key.pem"), node.root.join("etc/encrypted.pem"));
    let made = std::process::Command::new("openssl")
        .args(["pkcs8", "-topk8", "-passout", "pass:opensesame", "-in"])
        .arg(key)
        .arg("-out")
        .arg(&encrypted)
        .status();
    assert!(made.unwrap().success());
    node.set("listener.ssl.external.keyfile", encrypted.to_str().unwrap());
    node.emqx(&["check_conf"]).has("the key is encrypted; set key_password").fails();
    node.set("listener.ssl.external.key_password", "openbarley");
    let said = node.emqx(&["check_conf"]);
    said.has("encrypted.pem: key_password does not open it").fails();
    assert!(!format!("{said:?}").contains("openbarley"));
    node.set("listener.ssl.external.key_password", "opensesame");
    node.start();
    assert!(has_certificate_of(&node, 2, &authority.file));
}

/// Accepts any server certificate and records the stapled OCSP response.
#[derive(Debug, Default)]
struct OcspRecorder(std::sync::Mutex<Vec<u8>>);

impl rustls::client::danger::ServerCertVerifier for OcspRecorder {
    fn verify_server_cert(
        &self,
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &[rustls::pki_types::CertificateDer<'_>],
        _: &rustls::pki_types::ServerName<'_>,
        ocsp_response: &[u8],
        _: rustls::pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        *self.0.lock().unwrap() = ocsp_response.to_vec();
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}

#[test]
fn an_ocsp_response_is_stapled_to_the_certificate() {
    let (mut node, authority) = node_with_client_auth(&[]);
    node.stop();
    let folder = node.root.join("etc");
    let own = authority.issue_with("stapled", &["localhost"], |params| params.serial_number = Some(77u64.into()));
    authority.write_key();
    // OpenSSL's database of the authority: valid, expiry, -, serial number, -, subject.
    std::fs::write(folder.join("index.txt"), "V\t391231235959Z\t\t4D\tunknown\t/CN=stapled\n").unwrap();
    let port = node.port(7).to_string();
    let mut responder = std::process::Command::new("openssl")
        .args(["ocsp", "-index", "index.txt", "-port", &port, "-rsigner", "root.pem", "-rkey", "root-key.pem"])
        .args(["-CA", "root.pem", "-nmin", "5"])
        .current_dir(&folder)
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap();
    let set = |key: &str, value: &str| node.set(&format!("listener.ssl.external.{key}"), value);
    set("certfile", own.cert());
    set("keyfile", own.key());
    set("enable_ocsp_stapling", "true");
    node.emqx(&["foreground"]).has("ocsp_responder_url invalid, must be set").fails();
    set("ocsp_responder_url", &format!("http://127.0.0.1:{port}/"));
    set("ocsp_issuer_pem", authority.file());
    set("ocsp_refresh_interval", "1s");
    node.start();
    let stapled = Arc::new(OcspRecorder::default());
    let config = crate::carriers::client_builder(rustls::DEFAULT_VERSIONS)
        .dangerous()
        .with_custom_certificate_verifier(stapled.clone());
    let config = Arc::new(config.with_no_client_auth());
    until("an answer is stapled", || {
        let _ = tls(connected(&node, 2), &config);
        !stapled.0.lock().unwrap().is_empty()
    });
    let _ = responder.kill();
    let _ = responder.wait();
    std::fs::write(folder.join("answer.der"), &*stapled.0.lock().unwrap()).unwrap();
    let judged = std::process::Command::new("openssl")
        .args(["ocsp", "-respin", "answer.der", "-CAfile", "root.pem", "-issuer", "root.pem", "-cert"])
        .arg(&own.cert)
        .current_dir(&folder)
        .output()
        .unwrap();
    let judged = String::from_utf8_lossy(&judged.stdout).into_owned();
    assert!(judged.contains("stapled-cert.pem: good"), "{judged}");
    // The responder is gone. The last response stays in use, and the log has a warning.
    until("it is said", || node.console().contains("the state of a certificate cannot be had"));
    stapled.0.lock().unwrap().clear();
    tls(connected(&node, 2), &config).unwrap();
    assert!(!stapled.0.lock().unwrap().is_empty());
}

#[test]
fn every_example_on_the_listeners_page_is_valid_and_has_an_effect() {
    let page = include_str!("../../docs/guide/listeners.md");
    let blocks: Vec<&str> = page.split("```conf\n").skip(1).filter_map(|part| part.split("```").next()).collect();
    assert_eq!(blocks.len(), 9);
    for block in blocks {
        let node = Node::new();
        block.lines().for_each(|line| node.line(line));
        let said = node.emqx(&["check_conf"]);
        said.ok();
        for key in block.lines().filter_map(|line| line.split(" = ").next()) {
            assert!(!said.out.contains(&format!("No effect here: {key}:")), "{key}: {said:?}");
        }
    }
}

/// More output waits for the client than its socket and the layers above it hold, so the node must write again whenever there is
/// room. The client sends nothing that could trigger a write.
#[test]
fn a_slow_reader_that_sends_nothing_gets_all_messages() {
    const MESSAGES: usize = 500;
    let payload = "x".repeat(24_000);
    let (node, authority) = node_with_client_auth(&[("sndbuf", "256KB")]);
    let mut publisher = node.client("publisher");
    for n in 0..MESSAGES {
        publisher.retain(&format!("t/{n}"), &payload);
    }
    let config = client_config(&authority.file, None);
    for round in 0..6 {
        let mut stream: Box<dyn Stream> = match round {
            0 => Box::new(over_tls(&node, 2, &config)),
            _ => {
                let stream = TcpStream::connect(node.mqtt()).unwrap();
                stream.set_read_timeout(Some(LIMIT)).unwrap();
                Box::new(stream)
            }
        };
        let connect = format!("10 * 'MQTT' 04 02 0000 'r{round}' | 82 * 0001 't/#' 00");
        stream.write_all(&bytes(&connect)).unwrap();
        let (mut got, mut rests_at, mut buffer) = (0, 0, vec![0; 256 << 10]);
        while got < MESSAGES * payload.len() {
            let read = stream.read(&mut buffer);
            got += read.unwrap_or_else(|why| panic!("round {round}: {why} after {got} bytes"));
            if got > rests_at {
                rests_at = got + 50_000 + got * 7919 % 1_900_000;
                std::thread::sleep(Duration::from_millis(3));
            }
        }
    }
}

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A small device takes few bytes at a time, and the names of many authorities do not fit into the socket's buffer. The node must
/// send the rest of the handshake when there is room.
#[test]
fn a_long_tls_handshake_reaches_a_client_with_a_small_buffer() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root.join("etc"), "root");
    let own = authority.issue("server", &["localhost"]);
    let others = (0..150).map(|n| Authority::new(&node.root, &format!("{n:0>200}")));
    let all: String = others.map(|other| std::fs::read_to_string(other.file).unwrap()).collect();
    let bundle = node.root.join("etc/many.pem");
    std::fs::write(&bundle, all).unwrap();
    for kind in ["ssl.external", "wss.external"] {
        node.set(&format!("listener.{kind}.certfile"), own.cert());
        node.set(&format!("listener.{kind}.keyfile"), own.key());
        node.set(&format!("listener.{kind}.cacertfile"), bundle.to_str().unwrap());
        node.set(&format!("listener.{kind}.verify"), "verify_peer");
        node.set(&format!("listener.{kind}.sndbuf"), "4KB");
    }
    node.start();
    let config = client_config(&authority.file, None);
    let small = |port| {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        socket.set_recv_buffer_size(4096).unwrap();
        socket.connect(&SocketAddr::from(([127, 0, 0, 1], node.port(port))).into()).unwrap();
        tls(socket.into(), &config).expect("the handshake goes on")
    };
    Wire::on(small(2)).login("over-ssl");
    Wire::on(Web::upgrade(small(4))).login("over-wss");
}
