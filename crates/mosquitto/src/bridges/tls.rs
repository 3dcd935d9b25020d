//! The TLS options of a bridge.

use super::block::BridgeBlock;
use crate::conf::{Conf, Line};

const FOR_CERTIFICATES: [&str; 4] = ["bridge_certfile", "bridge_keyfile", "bridge_insecure", "bridge_require_ocsp"];
const CIPHERS: [&str; 2] = ["bridge_ciphers", "bridge_ciphers_tls1.3"];

pub(super) fn convert(conf: &Conf, bridge: &mut BridgeBlock<'_>) {
    let authorities = ["bridge_cafile", "bridge_capath"].map(|option| bridge.take(option));
    let system = bridge.flag("bridge_tls_use_os_certs").and_then(|(is_on, line)| is_on.then_some(line));
    let certificates = authorities.into_iter().flatten().next().or(system);
    match (certificates, bridge.take("bridge_identity"), bridge.take("bridge_psk")) {
        (None, None, None) => {
            for option in FOR_CERTIFICATES.iter().chain(&CIPHERS).chain(&["bridge_alpn", "bridge_tls_version"]) {
                bridge.ignore(option, "without bridge_cafile, bridge_capath or bridge_psk the bridge uses no TLS");
            }
            return;
        }
        (Some(_), None, None) => convert_certificates(conf, bridge, authorities, system),
        (None, Some(identity), Some(key)) => convert_psk(bridge, identity, key),
        (_, Some(line), _) | (_, _, Some(line)) => {
            bridge.refuse(line, "a bridge needs both bridge_identity and bridge_psk, and then no certificates");
        }
    }
    bridge.set_default("ssl", "on");
    if let Some(line) = bridge.take("bridge_alpn") {
        bridge.set("alpn", &line.value, line);
    }
    if let Some(line) = bridge.take("bridge_tls_version") {
        match line.word() {
            "tlsv1.3" => bridge.set("min_tls_version", "tlsv1.3", line),
            "tlsv1.2" => {}
            "tlsv1.1" | "tlsv1" => bridge.ignore("bridge_tls_version", "the other broker must offer TLS 1.2 or 1.3"),
            _ => bridge.refuse(line, "bridge_tls_version must be tlsv1.2 or tlsv1.3"),
        }
    }
    for option in CIPHERS {
        bridge.ignore(option, "the bridge offers the safe cipher suites of TLS 1.2 and 1.3");
    }
}

fn convert_certificates(
    conf: &Conf,
    bridge: &mut BridgeBlock<'_>,
    [cafile, capath]: [Option<&Line>; 2],
    system: Option<&Line>,
) {
    bridge.set_default("verify", true);
    if let Some(line) = cafile.or(capath) {
        match conf.copy_authorities(cafile, capath, bridge.out) {
            Some(path) => bridge.set("cacertfile", path, line),
            // Without the file the bridge would trust the authorities of the system.
            None if bridge.out.faults.is_empty() => bridge.refuse(line, "no certificate of an authority was found"),
            None => {}
        }
        if system.is_some() {
            bridge.ignore("bridge_tls_use_os_certs", "the bridge trusts only bridge_cafile and bridge_capath");
        }
    }
    match (bridge.take("bridge_certfile"), bridge.take("bridge_keyfile")) {
        (Some(certificate), Some(key)) => {
            for (field, line) in [("certfile", certificate), ("keyfile", key)] {
                // A file of certificates may hold the key too.
                let is_secret = field == "keyfile" || certificate.value == key.value;
                if let Some(path) = conf.copy_file(line, is_secret, bridge.out) {
                    bridge.set(field, path, line);
                }
            }
        }
        (Some(line), None) | (None, Some(line)) => {
            bridge.refuse(line, "a bridge needs both bridge_certfile and bridge_keyfile, or neither");
        }
        (None, None) => {}
    }
    if let Some((true, line)) = bridge.flag("bridge_insecure") {
        bridge.set("verify_hostname", "off", line);
    }
    if let Some((true, line)) = bridge.flag("bridge_require_ocsp") {
        bridge.refuse(
            line,
            "a bridge cannot check OCSP, and would accept a revoked certificate. Remove the line to accept that",
        );
    }
}

fn convert_psk(bridge: &mut BridgeBlock<'_>, identity: &Line, key: &Line) {
    if key.value.is_empty() || !key.value.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return bridge.refuse(key, "bridge_psk must consist of hexadecimal digits");
    }
    bridge.set("psk_identity", &identity.value, identity);
    // Mosquitto reads the key as one number, so an odd digit belongs to the first byte.
    bridge.set("psk_secret", ["0".repeat(key.value.len() % 2), key.value.clone()].concat(), key);
    for option in FOR_CERTIFICATES {
        bridge.ignore(option, "with a pre-shared key there are no certificates");
    }
}
