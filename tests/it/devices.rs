//! TLS with real devices: certificates made by `openssl x509 -req`, old versions, short records, pre-shared keys. OpenSSL creates
//! the files and acts as the device.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::node::{Node, until};
use crate::wire::bytes;

/// Runs `openssl` in a folder and returns its output.
pub fn openssl(folder: &Path, arguments: &str) -> String {
    let ran = Command::new("openssl").args(arguments.split_whitespace()).current_dir(folder).output().unwrap();
    assert!(ran.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8_lossy(&ran.stdout).into_owned()
}

/// Creates a folder with a certificate authority.
pub fn authority(node: &Node) -> std::path::PathBuf {
    let folder = node.root.join("etc/own");
    fs::create_dir_all(&folder).unwrap();
    openssl(&folder, "req -new -x509 -days 9 -keyout ca.key -out ca.pem -nodes -subj /CN=Authority");
    folder
}

/// Creates `NAME.pem` and `NAME.key`, signed by `by`. `extensions` go into a section of their own.
pub fn issue(folder: &Path, name: &str, key: &str, by: &str, options: &str, extensions: &str) {
    openssl(folder, &format!("genpkey {key} -out {name}.key"));
    openssl(folder, &format!("req -new -key {name}.key -out {name}.csr -subj /CN={name}"));
    let mut line =
        format!("x509 -req -in {name}.csr -CA {by}.pem -CAkey {by}.key -CAcreateserial -out {name}.pem {options}");
    if !extensions.is_empty() {
        fs::write(folder.join("extensions"), extensions.replace("; ", "\n")).unwrap();
        line += " -extfile extensions";
    }
    openssl(folder, &line);
}

const RSA: &str = "-algorithm RSA -pkeyopt rsa_keygen_bits:2048";
const SHORT_RSA: &str = "-algorithm RSA -pkeyopt rsa_keygen_bits:1024";
pub const EC: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-256";

/// Connects a device with these TLS options and returns its CONNACK; empty if it is refused.
pub fn answer(folder: &Path, port: u16, arguments: &str) -> Vec<u8> {
    let mut device = Command::new("openssl")
        .args(["s_client", "-quiet", "-connect", &format!("127.0.0.1:{port}")])
        .args(arguments.split_whitespace())
        .current_dir(folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    // The server may have closed the connection already.
    let _ = device.stdin.as_mut().unwrap().write_all(&bytes("10 * 'MQTT' 04 02 003c 'device'"));
    let mut connack = Vec::new();
    let _ = device.stdout.take().unwrap().take(4).read_to_end(&mut connack);
    let _ = device.kill();
    let _ = device.wait();
    connack
}

pub const ACCEPTED: [u8; 4] = [0x20, 2, 0, 0];
/// Options of a device for each version in each library of the node. Only OpenSSL has short records.
pub const LIBRARIES: [&str; 4] = ["-tls1_2", "-tls1_3", "-tls1_2 -maxfraglen 4096", "-tls1_3 -maxfraglen 4096"];
/// Debian's OpenSSL refuses old versions without this.
const ALLOW_OLD: &str = "-cipher DEFAULT@SECLEVEL=0";

pub fn listener(node: &Node, settings: &[(&str, &str)]) {
    settings.iter().for_each(|(key, value)| node.set(&format!("listener.ssl.external.{key}"), value));
}

#[test]
fn certificates_made_by_common_openssl_commands_are_accepted() {
    let mut node = Node::new();
    node.set("node.weak_tls", "allow");
    let folder = authority(&node);
    let days = "-days 9 -sha256";
    // `openssl x509 -req` without extensions creates a version 1 certificate.
    issue(&folder, "server", RSA, "ca", days, "");
    listener(
        &node,
        &[
            ("certfile", "etc/own/server.pem"),
            ("keyfile", "etc/own/server.key"),
            ("cacertfile", "etc/own/ca.pem"),
            ("verify", "verify_peer"),
            ("fail_if_no_peer_cert", "true"),
        ],
    );
    let devices = [
        ("version-1", RSA, days, "", true),
        ("version-1-ec", EC, days, "", true),
        ("authority", RSA, days, "basicConstraints=CA:TRUE", true),
        ("signs-too", EC, days, "basicConstraints=CA:TRUE; keyUsage=keyCertSign,digitalSignature", true),
        ("any-use", EC, days, "extendedKeyUsage=anyExtendedKeyUsage", true),
        ("sha-1", RSA, "-days 9 -sha1", "extendedKeyUsage=clientAuth", true),
        ("sha-1-ec", EC, "-days 9 -sha1", "", true),
        ("short-key", SHORT_RSA, days, "extendedKeyUsage=clientAuth", true),
        ("edwards", "-algorithm ED25519", days, "", true),
        ("p-384", "-algorithm EC -pkeyopt ec_paramgen_curve:P-384", days, "", true),
        ("p-521", "-algorithm EC -pkeyopt ec_paramgen_curve:P-521", days, "", true),
        ("md5", RSA, "-days 9 -md5", "", false),
        // A client proves possession of its key by a signature (RFC 8446 4.4.2.2).
        ("only-enciphers", RSA, days, "keyUsage=keyEncipherment", false),
        ("server-only", RSA, days, "extendedKeyUsage=serverAuth", false),
        ("ended", RSA, "-days -1", "", false),
    ];
    node.start();
    for (name, key, options, extensions, _) in devices {
        issue(&folder, name, key, "ca", options, extensions);
    }
    openssl(&folder, "req -new -x509 -days 9 -keyout stranger.key -out stranger.pem -nodes -subj /CN=Authority");
    let outcome = |name: &str, version: &str| {
        answer(&folder, node.port(2), &format!("-cert {name}.pem -key {name}.key {version} {ALLOW_OLD}")) == ACCEPTED
    };
    for (name, .., is_accepted) in devices.into_iter().chain([("stranger", "", "", "", false)]) {
        for version in LIBRARIES {
            assert_eq!(outcome(name, version), is_accepted, "{name} {version}");
        }
    }
    for (name, scheme) in [
        ("version-1", "RSA+SHA1"),
        ("version-1", "RSA+SHA512"),
        ("version-1-ec", "ECDSA+SHA1"),
        ("p-384", "ECDSA+SHA256"),
    ] {
        for library in ["", "-maxfraglen 4096"] {
            assert!(outcome(name, &format!("-tls1_2 -client_sigalgs {scheme} {library}")), "{scheme} {library}");
        }
    }
    assert_eq!(answer(&folder, node.port(2), "-tls1_3"), b"", "without a certificate");
    let said = node.console();
    for kind in ["a certificate signed with SHA-1", "an RSA key below 2,048 bits"] {
        assert_eq!(said.matches(kind).count(), 1, "one warning a day: {said}");
    }
    assert!(said.contains("clientid: device") || said.contains("clientid=device"), "{said}");
    node.stop();
    // Without a line they are refused.
    node.env("EMQX_NODE__WEAK_TLS", "");
    node.start();
    for library in LIBRARIES {
        let outcome = |name| {
            answer(&folder, node.port(2), &format!("-cert {name}.pem -key {name}.key {library} {ALLOW_OLD}"))
                == ACCEPTED
        };
        assert_eq!(["version-1", "authority", "sha-1", "short-key"].map(outcome), [true, true, false, false]);
    }
}

#[test]
fn old_tls_versions_and_suites_work_if_they_are_configured() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "server", RSA, "ca", "-days 9", "");
    listener(&node, &[("certfile", "etc/own/server.pem"), ("keyfile", "etc/own/server.key")]);
    let spoken = |node: &Node| {
        ["-tls1", "-tls1_1", "-tls1_2", "-tls1_3"]
            .map(|version| answer(&folder, node.port(2), &format!("{version} {ALLOW_OLD}")) == ACCEPTED)
    };
    node.start();
    assert_eq!(spoken(&node), [false, false, true, true]);
    node.stop();
    listener(&node, &[("tls_versions", "tlsv1.3,tlsv1.2,tlsv1.1,tlsv1")]);
    node.start();
    assert_eq!(spoken(&node), [true; 4]);
    until("the log warns of old versions", || node.console().contains("TLS below 1.2"));
    for suite in ["AES128-SHA", "AES256-SHA", "AES128-GCM-SHA256", "ECDHE-RSA-AES128-SHA", "ECDHE-RSA-AES256-SHA384"] {
        let says = format!("-tls1_2 -cipher {suite}:@SECLEVEL=0");
        assert_eq!(answer(&folder, node.port(2), &says), ACCEPTED, "{suite}");
    }
    // rustls refuses each of these.
    for says in [
        "-tls1_2 -sigalgs RSA+SHA1",
        "-groups P-521",
        "-tls1_3 -ciphersuites TLS_AES_128_CCM_8_SHA256",
        "-servername broker:8883",
        "-servername a..b",
    ] {
        assert_eq!(answer(&folder, node.port(2), &format!("{says} {ALLOW_OLD}")), ACCEPTED, "{says}");
    }
    issue(&folder, "server", SHORT_RSA, "ca", "-days 9", "");
    node.ctl(&["pem_cache", "clean", "all"]).ok();
    assert_eq!(spoken(&node), [true; 4], "with a key that rustls cannot use");
    node.stop();
    listener(&node, &[("tls_versions", "tlsv1.1,tlsv1.2")]);
    node.start();
    assert_eq!(spoken(&node), [false, true, true, false]);
    node.stop();
    node.set("node.weak_tls", "deny");
    node.start();
    assert_eq!(spoken(&node), [false, false, true, false]);
}

#[test]
fn devices_with_a_pre_shared_key_need_no_certificate() {
    let mut node = Node::new();
    let folder = authority(&node);
    fs::write(node.root.join("etc/psk.txt"), "# identity:key\npump:1234\nvalve 7:ab:cd\n").unwrap();
    let conf = fs::read_to_string(node.conf()).unwrap();
    let conf: Vec<&str> = conf.lines().filter(|line| !line.starts_with("listener.ssl.external.ciphers")).collect();
    fs::write(node.conf(), conf.join("\n")).unwrap();
    listener(&node, &[("psk_ciphers", "PSK-AES128-CBC-SHA,PSK-AES256-CBC-SHA,PSK-RC4-SHA")]);
    node.start();
    node.logs("PSK-RC4-SHA");
    // OpenSSL expects the key in hexadecimal.
    let keyed = |node: &Node, identity: &str, key: &str| {
        answer(&folder, node.port(2), &format!("-psk_identity {identity} -psk {key}")) == ACCEPTED
    };
    assert!(keyed(&node, "pump", "31323334"));
    assert!(!keyed(&node, "pump", "31323335") && !keyed(&node, "pumps", "31323334") && !keyed(&node, "pump", "1234"));
    assert_eq!(answer(&folder, node.port(2), ""), b"", "nobody without a key");
    fs::write(node.root.join("etc/psk.txt"), "pump:1234\nfan:5\n").unwrap();
    until("a new key counts", || keyed(&node, "fan", "35"));
    let plugin = |change| node.ctl(&["plugins", change, "emqx_psk_file"]);
    let conf = node.root.join("etc/plugins/emqx_psk_file.conf");
    let shipped = fs::read(&conf).unwrap();
    fs::write(&conf, "psk.file.path = etc/other.txt\npsk.file.delimiter = ,\n").unwrap();
    plugin("reload").has("other.txt does not exist").fails();
    fs::write(node.root.join("etc/other.txt"), "pump,1235\n").unwrap();
    plugin("reload").ok();
    assert!(keyed(&node, "pump", "31323335") && !keyed(&node, "pump", "31323334"));
    plugin("unload").ok();
    assert!(!keyed(&node, "pump", "31323335"));
    fs::write(&conf, shipped).unwrap();
    plugin("load").ok();
    assert!(keyed(&node, "pump", "31323334"));
    node.stop();
    // With other suites in addition, clients with and without a key can connect.
    listener(&node, &[("ciphers", "ECDHE-ECDSA-AES128-GCM-SHA256,TLS_AES_128_GCM_SHA256")]);
    node.start();
    assert!(keyed(&node, "pump", "31323334") && !keyed(&node, "pump", "31323335"));
    assert_eq!(answer(&folder, node.port(2), ""), ACCEPTED);
    node.stop();
    fs::write(node.root.join("etc/psk.txt"), b"pump:1234\nno key\nraw:\xff\0\x80 \n[hex]\nurn:7:0a00\n").unwrap();
    node.emqx(&["check_conf"]).has("psk.txt: line 2: no \":\" between identity and key").fails();
    node.start();
    node.logs("a line of pre-shared keys is skipped");
    assert!(keyed(&node, "pump", "31323334") && keyed(&node, "raw", "ff008020") && keyed(&node, "urn:7", "0a00"));
}

/// Returns whether the server agrees to short records, and the length of the longest that it sends.
fn longest_record(node: &Node, port: u16, arguments: &str) -> (bool, usize) {
    let log = node.root.join("records");
    let mut device = Command::new("openssl")
        .args(["s_client", "-connect", &format!("127.0.0.1:{port}"), "-msg", "-tlsextdebug"])
        .args(arguments.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(fs::File::create(&log).unwrap())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let said = || String::from_utf8_lossy(&fs::read(&log).unwrap()).into_owned();
    until("the handshake is through", || said().contains("Verify return code"));
    let says = "10 * 'MQTT' 04 02 003c 'short' | 82 * 0001 't/#' 00";
    device.stdin.as_mut().unwrap().write_all(&bytes(says)).unwrap();
    // The retained message arrives last.
    until("the message arrives", || said().contains("END OF MESSAGE"));
    let _ = device.kill();
    let _ = device.wait();
    let said = said();
    let headers = said.split("<<< ").skip(1).filter(|part| part.lines().next().unwrap().contains("RecordHeader"));
    let longest = headers.filter_map(|part| {
        let hex: Vec<&str> = part.lines().nth(1)?.split_whitespace().collect();
        usize::from_str_radix(&[*hex.get(3)?, *hex.get(4)?].concat(), 16).ok()
    });
    (said.contains("server extension \"max fragment length\""), longest.max().unwrap_or(0))
}

#[test]
fn clients_get_tls_records_as_short_as_they_request() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "server", RSA, "ca", "-days 9", "");
    listener(&node, &[("certfile", "etc/own/server.pem"), ("keyfile", "etc/own/server.key")]);
    node.start();
    node.client("publisher").retain("t/long", &format!("{}END OF MESSAGE", "x".repeat(9000)));
    // A record has its text and up to 25 more bytes: an AEAD tag, a nonce and a type.
    for bytes in [512, 1024, 2048, 4096] {
        for version in ["-tls1_2", "-tls1_3"] {
            let (agreed, longest) = longest_record(&node, node.port(2), &format!("{version} -maxfraglen {bytes}"));
            assert!(agreed || version == "-tls1_3", "{bytes} {version}");
            assert!((bytes / 2..=bytes + 25).contains(&longest), "{longest} for {bytes} {version}");
        }
    }
    assert!(longest_record(&node, node.port(2), "-tls1_2").1 > 4200, "whoever does not ask gets long ones");
}

#[test]
fn an_incomplete_chain_is_completed_from_the_cacertfile() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "upper", EC, "ca", "-days 9", "basicConstraints=CA:TRUE");
    issue(&folder, "lower", EC, "upper", "-days 9", "basicConstraints=CA:TRUE");
    issue(&folder, "server", EC, "lower", "-days 9", "subjectAltName=DNS:localhost");
    let file = |name: &str| fs::read_to_string(folder.join(format!("{name}.pem"))).unwrap();
    let write = |name: &str, parts: &[&str]| {
        fs::write(folder.join(name), parts.iter().map(|part| file(part)).collect::<String>()).unwrap();
    };
    write("both.pem", &["upper", "lower"]);
    write("all.pem", &["ca", "lower", "upper"]);
    write("half.pem", &["server", "lower"]);
    write("whole.pem", &["server", "lower", "upper"]);
    write("reversed.pem", &["ca", "upper", "lower", "server"]);
    node.start();
    for (certfile, cacertfile, sent) in [
        ("server.pem", "both.pem", 3),
        ("server.pem", "all.pem", 3),
        ("half.pem", "both.pem", 3),
        ("whole.pem", "both.pem", 3),
        ("whole.pem", "ca.pem", 3),
        ("reversed.pem", "ca.pem", 3),
        ("server.pem", "ca.pem", 1),
    ] {
        node.stop();
        for kind in ["ssl", "wss"] {
            for (key, value) in [("certfile", certfile), ("keyfile", "server.key"), ("cacertfile", cacertfile)] {
                node.set(&format!("listener.{kind}.external.{key}"), &format!("etc/own/{value}"));
            }
        }
        node.start();
        for port in [2, 4] {
            let says = format!(
                "s_client -connect 127.0.0.1:{} -CAfile ca.pem -showcerts -servername localhost",
                node.port(port)
            );
            let said = openssl(&folder, &says);
            assert_eq!(said.matches("BEGIN CERTIFICATE").count(), sent, "{certfile} with {cacertfile}");
            assert_eq!(said.contains("Verify return code: 0 (ok)"), sent == 3, "{certfile} with {cacertfile}");
        }
    }
}

#[test]
fn a_listener_without_usable_certificates_stays_closed_and_the_others_serve() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "server", EC, "ca", "-days 9", "");
    issue(&folder, "other", EC, "ca", "-days 9", "");
    // The directory exists, but without the default listener's files.
    fs::create_dir_all(node.root.join("etc/certs")).unwrap();
    listener(&node, &[("certfile", "etc/own/server.pem"), ("keyfile", "etc/own/server.key")]);
    let said = node.emqx(&["check_conf"]);
    said.has("starts without this listener: mqtt:wss:external").has("etc/certs/cert.pem").fails();
    node.start();
    assert_eq!(answer(&folder, node.port(2), ""), ACCEPTED);
    let closed = || std::net::TcpStream::connect(("127.0.0.1", node.port(4))).is_err();
    assert!(closed());
    until("the log and the alarm say so", || {
        let said = node.console();
        said.contains("Alarm listener_closed is activated") && said.contains("Failed to start mqtt:wss:external")
    });
    node.ctl(&["listeners", "start", "mqtt:wss:external"]).has("etc/certs/cert.pem").fails();
    fs::copy(folder.join("server.pem"), node.root.join("etc/certs/cert.pem")).unwrap();
    fs::copy(folder.join("other.key"), node.root.join("etc/certs/key.pem")).unwrap();
    node.ctl(&["listeners", "start", "mqtt:wss:external"]).has("key.pem: it is not the key of").fails();
    fs::copy(folder.join("server.key"), node.root.join("etc/certs/key.pem")).unwrap();
    until("it opens by itself", || !closed());
    until("the alarm is over", || node.console().contains("Alarm listener_closed is deactivated"));
    node.stop();
    // If no listener can open, the node does not start.
    fs::remove_dir_all(node.root.join("etc/own")).unwrap();
    fs::remove_dir_all(node.root.join("etc/certs")).unwrap();
    fs::create_dir_all(node.root.join("etc/certs")).unwrap();
    let conf = fs::read_to_string(node.conf()).unwrap();
    let others = ["listener.tcp.", "listener.ws."];
    let conf: Vec<&str> = conf.lines().filter(|line| !others.iter().any(|it| line.starts_with(it))).collect();
    fs::write(node.conf(), conf.join("\n")).unwrap();
    node.emqx(&["foreground"]).has("Failed to start mqtt:ssl:external").has("mqtt:wss:external").fails();
}
