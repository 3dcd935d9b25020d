//! The subject of a refused certificate, for the log. Both TLS libraries call the verifier within a step of the handshake, and
//! return only an error code. So the verifier leaves the subject with its thread, until that step has returned.

use std::cell::Cell;

use openssl::x509::{X509NameRef, X509Ref};

/// Strangers choose these names.
const NAME_CHARS_MAX: usize = 200;

thread_local! {
    static REFUSED: Cell<Option<String>> = const { Cell::new(None) };
}

/// Notes the certificate of a client, and the one of its chain that is the cause.
pub(super) fn note(own: &X509Ref, cause: Option<&X509Ref>) {
    let [subject, issuer] = [own.subject_name(), own.issuer_name()].map(name_text);
    let cause =
        cause.filter(|it| *it != own).map(|it| format!(", and the cause is the CA {}", name_text(it.subject_name())));
    REFUSED.set(Some(format!("it is for {subject}, from {issuer}{}", cause.unwrap_or_default())));
}

pub(super) fn take() -> Option<String> {
    REFUSED.take()
}

/// Returns a name such as `O=Plant, CN=pump-7`.
pub(super) fn name_text(name: &X509NameRef) -> String {
    let parts = name.entries().map(|entry| {
        let value = entry.data().to_string().unwrap_or_default();
        format!("{}={value}", entry.object().nid().short_name().unwrap_or("?"))
    });
    Vec::from_iter(parts).join(", ").chars().take(NAME_CHARS_MAX).collect()
}
