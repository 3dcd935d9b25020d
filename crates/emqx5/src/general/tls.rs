//! `ssl_options` of listeners. An option that restricts clients is applied, or it stops the start.

use config::{Protocol, Settings};
use serde_json::Value;

use crate::entry::Entry;
use crate::keys::{self, Form, Key, key};
use crate::translation::Translation;

const CERTIFICATE: &str = "etc/certs/cert.pem";
const AUTHORITY: &str = "etc/certs/cacert.pem";

/// The keys that the dashboard and the gateways have too.
pub(super) const BASIC: &[Key] = &[
    key("certfile", "certfile", Form::Path).default(CERTIFICATE),
    key("keyfile", "keyfile", Form::Path).default("etc/certs/key.pem"),
    key("cacertfile", "cacertfile", Form::Path),
    key("verify", "verify", Form::Text).default("verify_none"),
    key("fail_if_no_peer_cert", "fail_if_no_peer_cert", Form::Boolean).default("false"),
];
pub(super) const VERSIONS: &[Key] = &[key("versions", "tls_versions", Form::List)];
const OF_MQTT: &[Key] = &[
    key("password", "key_password", Form::Secret),
    key("depth", "depth", Form::Integer),
    key("reuse_sessions", "reuse_sessions", Form::Flag),
    key("honor_cipher_order", "honor_cipher_order", Form::Flag).default("on"),
    key("handshake_timeout", "handshake_timeout", Form::Duration),
    key("ocsp.enable_ocsp_stapling", "enable_ocsp_stapling", Form::Boolean),
    key("ocsp.responder_url", "ocsp_responder_url", Form::Text),
    key("ocsp.issuer_pem", "ocsp_issuer_pem", Form::Path),
    key("ocsp.refresh_interval", "ocsp_refresh_interval", Form::Duration),
    key("ocsp.refresh_http_timeout", "ocsp_refresh_http_timeout", Form::Duration),
];
/// Further checks of client certificates. Only the listeners `ssl` and `quic` have them.
const CHECKS: &[Key] = &[
    key("partial_chain", "partial_chain", Form::Text),
    key("verify_peer_ext_key_usage", "verify_peer_ext_key_usage", Form::Text),
    key("enable_crl_check", "enable_crl_check", Form::Boolean),
];

pub(super) fn translate(listener: &Entry, protocol: Protocol, prefix: &str, out: &mut Translation) {
    let options = listener.get("ssl_options");
    if protocol == Protocol::Quic {
        // Before 5.0.20 the files stood in the listener itself.
        keys::apply_without_defaults(&BASIC[..2], listener, prefix, out);
        translate_ciphers(&listener.get("ciphers"), prefix, out);
        options.get("versions").ignore("QUIC is TLS 1.3, always");
    } else {
        keys::apply(VERSIONS, &options, prefix, out);
    }
    translate_basic(&options, prefix, out);
    keys::apply(OF_MQTT, &options, prefix, out);
    translate_ciphers(&options.get("ciphers"), prefix, out);
    if protocol == Protocol::Wss || !verifies_clients(prefix, out) {
        refuse_checks(&options, prefix, out);
    } else {
        keys::apply(CHECKS, &options, prefix, out);
    }
    ignore_tuning(&options);
}

pub(super) fn translate_basic(options: &Entry, prefix: &str, out: &mut Translation) {
    options.get("verify").word(&["verify_none", "verify_peer"]);
    keys::apply(BASIC, options, prefix, out);
    if verifies_clients(prefix, out) {
        // EMQX 5 may have admitted devices with short keys, or with certificates that SHA-1 has signed.
        out.set_default("node.weak_tls", "allow");
    }
    // The shipped authority may be missing beside the operator's own certificate. It is needed only to verify clients.
    if verifies_clients(prefix, out) || out.value(&format!("{prefix}certfile")) == Some(CERTIFICATE) {
        out.set_default(format!("{prefix}cacertfile"), AUTHORITY);
    }
}

fn verifies_clients(prefix: &str, out: &Translation) -> bool {
    out.value(&format!("{prefix}verify")) == Some("verify_peer")
}

/// Takes the further checks of client certificates for a listener that cannot make them, or that asks for no certificate.
pub(super) fn refuse_checks(options: &Entry, prefix: &str, out: &Translation) {
    for word in ["partial_chain", "verify_peer_ext_key_usage", "enable_crl_check"] {
        let entry = options.get(word);
        if !verifies_clients(prefix, out) {
            entry.is("false");
            entry.ignore("the listener asks for no client certificate");
        } else if entry.is_set() && !entry.is("false") {
            entry.refuse("this kind of listener cannot make that check of client certificates");
        }
    }
}

/// Takes the options that only MQTT listeners can apply.
pub(super) fn refuse_unusual(options: &Entry, prefix: &str, out: &Translation) {
    if options.get("password").text().is_some_and(|password| !password.is_empty()) {
        options.get("password").refuse("this kind of listener needs a key that is not encrypted");
    }
    if options.get("depth").integer::<u32>().is_some_and(|depth| depth < 10) && verifies_clients(prefix, out) {
        options.get("depth").refuse("this kind of listener always accepts 10 intermediate certificates");
    }
    options.get("ocsp").ignore("this kind of listener has no such setting");
}

/// Takes the revocation lists from the certificates, unless the section `flockmq` has named others.
pub(super) fn check_revocation_sources(listener: &Entry, prefix: &str, out: &mut Translation) {
    let has_lists = ["crl_cache_urls", "crlfile"].iter().any(|word| out.value(&format!("{prefix}{word}")).is_some());
    if has_lists || out.value(&format!("{prefix}enable_crl_check")) != Some("true") {
        return;
    }
    if prefix.starts_with("listener.ssl.") {
        out.set_default(format!("{prefix}crl_from_certificates"), "true");
    } else {
        listener.get("ssl_options.enable_crl_check").refuse(format!(
            "this kind of listener takes no revocation lists from client certificates. Name them in flockmq.{prefix}crl_cache_urls"
        ));
    }
}

/// Splits one list of cipher suites into those for certificates and those for pre-shared keys.
pub(super) fn translate_ciphers(entry: &Entry, prefix: &str, out: &mut Translation) {
    let (keyed, others): (Vec<_>, Vec<_>) =
        entry.texts().unwrap_or_default().into_iter().partition(|it| it.contains("PSK"));
    for (word, names) in
        [("psk_ciphers", keyed), ("ciphers", others)].into_iter().filter(|(_, names)| !names.is_empty())
    {
        let key = format!("{prefix}{word}");
        if config::has_effect(&key) {
            out.set(key, names.join(","), entry);
        } else {
            entry.refuse("this kind of listener cannot be limited to these cipher suites");
        }
    }
}

pub(super) fn ignore_tuning(options: &Entry) {
    options.ignore_keys("secure_renegotiate client_renegotiation", "renegotiation is never done");
    options.get("dhfile").ignore("finite-field key exchange is not offered");
    options.ignore_keys(
        "log_level hibernate_after gc_after_handshake user_lookup_fun cacerts",
        "there is no Erlang virtual machine here",
    );
}

pub(super) fn show(settings: &Settings, prefix: &str) -> Value {
    let mut all = keys::show(&[BASIC, VERSIONS, OF_MQTT, CHECKS].concat(), settings, prefix);
    let lists = ["psk_ciphers", "ciphers"].map(|word| settings.effective_value(&format!("{prefix}{word}")));
    all["ciphers"] = lists.into_iter().flatten().flat_map(|list| list.split(',')).map(str::trim).collect();
    all
}
