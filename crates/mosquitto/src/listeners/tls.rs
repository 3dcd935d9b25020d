//! The certificates, versions and cipher suites of a listener.

use super::ciphers;
use crate::conf::{Conf, Line, Listener};
use crate::conversion::Conversion;

pub(super) fn convert(conf: &Conf, listener: &Listener, out: &mut Conversion) {
    let options = &listener.options;
    if let Some(line) = options.take("tls_keyform").filter(|line| line.value == "engine") {
        return out.refuse(
            &line.place,
            "the key of an OpenSSL engine cannot be used; the listener needs a key in a PEM file",
        );
    }
    let required = options.take_if_true("require_certificate", out);
    match (options.take("certfile"), options.take("keyfile")) {
        (Some(certfile), Some(keyfile)) => {
            convert_own_certificate(conf, listener, certfile, keyfile, out);
            convert_authorities(conf, listener, required, out);
        }
        (Some(line), None) | (None, Some(line)) => {
            return out.refuse(&line.place, "a listener needs both certfile and keyfile");
        }
        (None, None) if listener.has_psk() => {
            if let Some(line) = required {
                out.ignore(&line.place, "require_certificate: all clients of this listener have pre-shared keys");
            }
        }
        (None, None) => {
            if let Some(line) = required {
                out.refuse(&line.place, "require_certificate needs certfile and keyfile for the same listener");
            }
            return;
        }
    }
    if let Some(line) = options.take("psk_hint").filter(|_| listener.is_websocket()) {
        return out.refuse(&line.place, "psk_hint cannot be converted for a listener with WebSocket");
    }
    if !listener.is_websocket() {
        out.set(format!("{}.handshake_timeout", listener.key()), "90s", None);
    }
    convert_version(listener, out);
    convert_ciphers(listener, out);
}

fn convert_own_certificate(conf: &Conf, listener: &Listener, certfile: &Line, keyfile: &Line, out: &mut Conversion) {
    let key = listener.key();
    if let Some(path) = conf.copy_file(certfile, false, out) {
        out.set(format!("{key}.certfile"), &path, Some(&certfile.place));
        out.note(
            &certfile.place,
            format!("the certificate is copied to {path}, and its key beside it. A renewal must replace the copies"),
        );
    }
    if let Some(path) = conf.copy_file(keyfile, true, out) {
        out.set(format!("{key}.keyfile"), path, Some(&keyfile.place));
    }
}

/// Converts the authorities, which also complete the listener's own chain. `required` is the line that asks for client certificates.
fn convert_authorities(conf: &Conf, listener: &Listener, required: Option<&Line>, out: &mut Conversion) {
    let (key, options) = (listener.key(), &listener.options);
    let (cafile, capath) = (options.take("cafile"), options.take("capath"));
    if let Some(path) = conf.copy_authorities(cafile, capath, out) {
        out.set(format!("{key}.cacertfile"), path, cafile.or(capath).map(|line| &line.place));
    }
    let Some(required) = required else { return };
    if cafile.or(capath).is_none() {
        out.refuse(&required.place, "require_certificate needs cafile or capath for the same listener");
    }
    out.set(format!("{key}.verify"), "verify_peer", Some(&required.place));
    out.set(format!("{key}.fail_if_no_peer_cert"), true, Some(&required.place));
    let Some(line) = options.take("crlfile") else { return };
    if let Some(path) = conf.copy_file(line, false, out) {
        out.set(format!("{key}.crlfile"), &path, Some(&line.place));
        out.note(
            &line.place,
            format!("the revocation list is copied to {path}. A new list must replace the copy on each node"),
        );
    }
}

/// `tls_version` is the lowest version in Mosquitto 2. In 1.6 it is the only one, but the newer ones are no weaker.
fn convert_version(listener: &Listener, out: &mut Conversion) {
    let Some(line) = listener.options.take("tls_version") else { return };
    let versions = match line.word() {
        "tlsv1.3" if listener.has_psk() => return out.refuse(&line.place, "pre-shared keys need tlsv1.2"),
        "tlsv1.3" => "tlsv1.3",
        "tlsv1.2" => "tlsv1.3,tlsv1.2",
        "tlsv1.1" => "tlsv1.3,tlsv1.2,tlsv1.1",
        _ => return out.refuse(&line.place, "tls_version must be tlsv1.1, tlsv1.2 or tlsv1.3"),
    };
    out.set(format!("{}.tls_versions", listener.key()), versions, Some(&line.place));
}

fn convert_ciphers(listener: &Listener, out: &mut Conversion) {
    let key = listener.key();
    let (older, newer) = (listener.options.take("ciphers"), listener.options.take("ciphers_tls1.3"));
    let origin = older.or(newer).map(|line| &line.place);
    let selected = ciphers::select(older.map_or("DEFAULT", |line| &line.value));
    let (keyed, mut certified): (Vec<_>, Vec<_>) = selected.into_iter().partition(|name| name.contains("PSK"));
    let is_missing = if listener.has_psk() { keyed.is_empty() } else { certified.is_empty() };
    if let Some(line) = older.filter(|_| is_missing && !has_version(listener, "tlsv1.3")) {
        out.refuse(
            &line.place,
            "ciphers has no suite that is offered here for this listener; add one with ECDHE, or remove the line",
        );
    }
    if listener.has_psk() {
        out.set(format!("{key}.psk_ciphers"), keyed.join(","), origin);
    }
    // Without `ciphers` a listener with pre-shared keys would refuse the clients that expect its certificate.
    if listener.has_certificate() && (origin.is_some() || listener.has_psk()) {
        let names = newer.map_or(ciphers::DEFAULT_13, |line| &line.value).split(':').map(str::trim);
        certified.splice(0..0, names.filter(|name| name.starts_with("TLS_") && !name.contains([' ', ','])));
        out.set(format!("{key}.ciphers"), certified.join(","), origin);
        out.set(format!("{key}.honor_cipher_order"), "on", origin);
    }
}

fn has_version(listener: &Listener, version: &str) -> bool {
    listener.options.last("tls_version").is_some_and(|line| line.word() == version)
}

/// The OpenSSL of Mosquitto refuses weak client certificates on most systems. Our setting for that also ends TLS 1.1.
pub(super) fn note_weak_certificates(conf: &Conf, out: &mut Conversion) {
    let verifies = |listener: &&Listener| out.settings.contains_key(&format!("{}.verify", listener.key()));
    let Some(listener) = conf.listeners.iter().find(verifies) else { return };
    let subject = "client certificates with SHA-1 or an RSA key below 2,048 bits";
    if conf.listeners.iter().any(|listener| has_version(listener, "tlsv1.1")) {
        out.note(&listener.place, format!("{subject} are accepted where a listener has tlsv1.1. See node.weak_tls"));
    } else {
        out.note(&listener.place, format!("{subject} are refused. If devices have them, set node.weak_tls = allow"));
    }
}
