use crate::Conversion;
use crate::conf::testing::*;

const TLS: &str = "listener 8883\ncertfile server.crt\nkeyfile server.key\n";
const KEY: &str = "-----BEGIN PRIVATE KEY-----\nBBBB\n-----END PRIVATE KEY-----\n";

fn convert_with_files(text: &str) -> Conversion {
    convert(&[
        ("mosquitto.conf", text),
        ("server.crt", CERTIFICATE),
        ("server.key", KEY),
        ("other/server.crt", &[CERTIFICATE, KEY].concat()),
        ("ca.crt", &[KEY, CERTIFICATE].concat()),
        ("trusted/0a1b2c3d.0", &CERTIFICATE.replace("AAAA", "CCCC")),
        ("trusted/retired.pem", &CERTIFICATE.replace("AAAA", "DDDD")),
        ("keys", "# a:00\r\nlamp : 0badc0de \r\npump:abc\r\nlamp:11\r\n"),
        ("other/keys", "door:22"),
        ("bad-keys", "door:secret"),
    ])
}

#[test]
fn a_listener_takes_no_address_that_mosquitto_did_not_take() {
    let all = if super::has_ipv6() { "listener.tcp.port1 = [::]:1" } else { "listener.tcp.port1 = 0.0.0.0:1" };
    let cases = [
        ("", "listener.tcp.port1883 = 127.0.0.1:1883"),
        ("listener 1", all),
        ("listener 1\nsocket_domain ipv4", "listener.tcp.port1 = 0.0.0.0:1"),
        ("listener 1 ::", "listener.tcp.port1 = [::]:1\nlistener.tcp.port1.access.1 = deny 0.0.0.0/0"),
        (
            "listener 1 0.0.0.0\nlistener 1 ::",
            &format!("{all}\nlistener.tcp.port1.access.1 = -\nlistener.tcp.port1_2 = -"),
        ),
        ("listener 1 localhost\nlistener 1 ::1", "listener.tcp.port1 = 127.0.0.1:1\nlistener.tcp.port1_2 = [::1]:1"),
        ("listener 1\nbind_interface lo", "listener.tcp.port1 = 127.0.0.1:1"),
        ("listener 1 lo\nprotocol websockets", "listener.ws.port1 = 127.0.0.1:1"),
        ("port 1\nbind_address 192.0.2.1", "listener.tcp.port1 = 192.0.2.1:1"),
        ("listener 0 /run/m.sock", "listener.tcp.socket = /run/m.sock\nlistener.tcp.socket.zone = socket"),
    ];
    for (text, expected) in cases {
        assert_settings(&convert_conf(text), expected);
    }
}

#[test]
fn a_listener_for_localhost_is_the_same_on_both_loopback_addresses() {
    let out = convert_conf("listener 1 localhost\nuse_username_as_clientid true\nlistener 2 127.0.0.1");
    let has_twin = super::has_ipv6_loopback();
    for (option, value) in [("", "[::1]:1"), (".zone", "port1"), (".enable_authn", "quick_deny_anonymous")] {
        assert_eq!(setting(&out, &format!("listener.tcp.port1_ipv6{option}")), has_twin.then_some(value));
    }
    assert_settings(&out, "listener.tcp.port2_ipv6 = -");
}

#[test]
fn the_options_of_a_listener_stay_with_it() {
    let out = convert_conf(
        "listener 1\nmax_connections 5\nmount_point a b/\nuse_username_as_clientid true\naccept_protocol_versions 4,5\n\
         allow_zero_length_clientid false\n\
         listener 2\nprotocol websockets\nwebsockets_origin https://a\nwebsockets_origin https://b\nenable_proxy_protocol 2",
    );
    assert_settings(
        &out,
        "listener.tcp.port1.max_connections = 5
         listener.tcp.port1.enable_authn = quick_deny_anonymous
         zone.port1.mountpoint = a b/
         zone.port1.use_username_as_clientid = true
         zone.port1.refused_mqtt_versions = 3.1
         zone.port2.mountpoint = -
         zone.port2.allow_empty_clientid = false
         listener.ws.port2.max_connections = 1024000
         listener.ws.port2.mqtt_path = *
         listener.ws.port2.check_origins = https://a, https://b
         listener.ws.port2.proxy_protocol = on",
    );
}

#[test]
fn client_certificates_are_checked_against_the_same_authorities() {
    let text = "cafile ca.crt\ncapath trusted\nrequire_certificate true\ncrlfile server.crt\ntls_version tlsv1.3";
    let out = convert_with_files(&[TLS, text].concat());
    assert_settings(
        &out,
        "listener.ssl.port8883.verify = verify_peer
         listener.ssl.port8883.fail_if_no_peer_cert = true
         listener.ssl.port8883.cacertfile = etc/certs/imported/ca.crt
         listener.ssl.port8883.crlfile = etc/certs/imported/server.crt
         listener.ssl.port8883.tls_versions = tlsv1.3
         node.weak_tls = -",
    );
    let bundle = [CERTIFICATE, &CERTIFICATE.replace("AAAA", "CCCC")].concat();
    assert_eq!(out.files["certs/imported/ca.crt"].bytes, bundle.as_bytes());
}

#[test]
fn files_with_one_name_stay_apart_and_keys_stay_secret() {
    let second = "listener 8084\nprotocol websockets\ncertfile other/server.crt\nkeyfile server.key";
    let out = convert_with_files(&[TLS, second].concat());
    assert_settings(
        &out,
        "listener.wss.port8084.certfile = etc/certs/imported/2-server.crt\nlistener.ssl.port8883.verify = -",
    );
    let is_secret = |name: &str| out.files[&format!("certs/imported/{name}")].is_secret;
    assert_eq!(["server.crt", "server.key", "2-server.crt"].map(is_secret), [false, true, true]);
}

#[test]
fn cipher_suites_of_one_tls_version_do_not_switch_off_the_other() {
    let out = convert_with_files(&[TLS, "ciphers ECDHE-RSA-AES128-GCM-SHA256"].concat());
    let suites = format!("{},ECDHE-RSA-AES128-GCM-SHA256", super::ciphers::DEFAULT_13.replace(':', ","));
    assert_settings(&out, &format!("listener.ssl.port8883.ciphers = {suites}"));
    let out = convert_with_files(&[TLS, "ciphers_tls1.3 TLS_AES_128_GCM_SHA256"].concat());
    assert!(setting(&out, "listener.ssl.port8883.ciphers").unwrap().starts_with("TLS_AES_128_GCM_SHA256,ECDHE-"));
}

#[test]
fn pre_shared_keys_are_converted() {
    let out = convert_with_files("listener 8883\npsk_hint plant\npsk_file keys\nciphers PSK-AES128-CCM8");
    assert_settings(&out, "listener.ssl.port8883.psk_ciphers = PSK-AES128-CCM8\nlistener.ssl.port8883.ciphers = -");
    assert_eq!(out.files["psk.txt"].bytes, b"[hex]\nlamp:0badc0de\npump:0abc\n");
    assert!(out.files["psk.txt"].is_secret && out.plugins["emqx_psk_file"]);
    assert_finding(&out.without_effect, "keys:4: an earlier line");
}

#[test]
fn a_protection_that_cannot_be_kept_stops_the_import() {
    let two_files = "per_listener_settings true\nlistener 1\npsk_hint a\npsk_file keys\nlistener 2\npsk_hint a\npsk_file other/keys";
    let cases = [
        ("listener 1\nbind_interface eth0", ":2: bind_interface cannot be converted"),
        ("listener 1 broker.example", ":1: a listener cannot have the host name"),
        ("port 1\nlistener 1", "cannot share port 1"),
        ("listener 1 0.0.0.0\nmax_qos 0\nlistener 1 ::", ":3: the listener cannot share port 1"),
        ("listener 1\nmount_point %u/", ":2: a mount_point cannot have %u"),
        ("listener 1\nrequire_certificate true", ":2: require_certificate needs certfile"),
        ("listener 1\ncertfile server.crt", ":2: a listener needs both"),
        ("listener 1\nproxy_protocol_v2_require_tls true", ":2: proxy_protocol_v2_require_tls cannot"),
        ("listener 1\npsk_hint a", ":1: the listener has psk_hint but no psk_file"),
        ("listener 1\npsk_hint a\npsk_file bad-keys", "bad-keys:1: the line must be"),
        (two_files, ":7: psk_file has other keys"),
        (&[TLS, "require_certificate true"].concat(), ":4: require_certificate needs cafile"),
        (&[TLS, "require_certificate true\ncapath other"].concat(), "openssl rehash"),
        (
            &[TLS, "require_certificate true\ncafile ca.crt\ncrlfile missing"].concat(),
            ":6: crlfile: missing cannot be read",
        ),
        (&[TLS, "tls_keyform engine"].concat(), ":4: the key of an OpenSSL engine"),
        (&[TLS, "ciphers DHE-RSA-AES128-SHA"].concat(), ":4: ciphers has no suite"),
    ];
    for (text, expected) in cases {
        let faults = convert_with_files(text).faults;
        assert_finding(&faults, expected);
        assert!(!texts(&faults).contains("secret"));
    }
}
