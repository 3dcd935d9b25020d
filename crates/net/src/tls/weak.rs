//! Outdated TLS. It is accepted as in EMQ X, with one warning a day, or refused with `node.weak_tls = deny`.

use std::sync::atomic::{AtomicU64, Ordering};

use openssl::nid::Nid;
use openssl::x509::X509StoreContextRef;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA, OID_SIG_DSA_WITH_SHA1, Oid};
use x509_parser::public_key::PublicKey;

/// Minimum length of an RSA key that is not weak.
const RSA_BITS: usize = 2048;
const ECDSA_WITH_SHA1: Oid<'static> = x509_parser::der_parser::oid!(1.2.840.10045.4.1);
const DAY_MS: u64 = 86_400_000;

/// The outdated algorithms and parameters that a client's TLS connection uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TlsWeaknesses {
    /// TLS 1.0 or 1.1.
    pub version: bool,
    /// The client's certificate is signed with SHA-1.
    pub signature: bool,
    /// The client's certificate has an RSA key of less than 2,048 bits.
    pub key: bool,
}

impl TlsWeaknesses {
    /// Checks a DER certificate. This runs on shard threads, so it avoids OpenSSL's parser, which is many times slower.
    pub fn from_certificate(der: &[u8]) -> TlsWeaknesses {
        let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) else {
            return TlsWeaknesses::default();
        };
        let sha1 = [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA, OID_SIG_DSA_WITH_SHA1, ECDSA_WITH_SHA1];
        let bits = |modulus: &[u8]| 8 * modulus.iter().skip_while(|byte| **byte == 0).count();
        TlsWeaknesses {
            version: false,
            signature: sha1.contains(&certificate.signature_algorithm.algorithm),
            key: matches!(certificate.public_key().parsed(), Ok(PublicKey::RSA(key)) if bits(key.modulus) < RSA_BITS),
        }
    }

    fn flags_with_descriptions(self) -> [(bool, &'static str); 3] {
        [
            (self.version, "TLS below 1.2"),
            (self.signature, "a certificate signed with SHA-1"),
            (self.key, "an RSA key below 2,048 bits"),
        ]
    }
}

/// Returns whether a verified chain relies on MD5 or an older hash, which no setting allows. The signature on the trust anchor
/// itself does not count.
pub(super) fn has_forgeable_signature(verified: &X509StoreContextRef) -> bool {
    let signed = verified.chain().into_iter().flat_map(|chain| chain.iter().rev().skip(1));
    let mut algorithms = signed.filter_map(|it| it.signature_algorithm().object().nid().signature_algorithms());
    algorithms.any(|it| matches!(it.digest, Nid::MD2 | Nid::MD4 | Nid::MD5))
}

/// Time of the last warning for each kind of TLS weakness, in milliseconds since 1970.
#[derive(Debug, Default)]
pub struct WeakTlsWarnings([AtomicU64; 3]);

impl WeakTlsWarnings {
    /// Returns the weaknesses in `weak` that had no warning for at least a day, and records them as warned now.
    pub fn take_due_warnings(&self, weak: TlsWeaknesses, now_ms: u64) -> impl Iterator<Item = &'static str> {
        let due = weak.flags_with_descriptions().into_iter().zip(&self.0).filter(move |((is_weak, _), last)| {
            let before = last.load(Ordering::Relaxed);
            *is_weak
                && (before == 0 || now_ms.saturating_sub(before) >= DAY_MS)
                && last.compare_exchange(before, now_ms, Ordering::Relaxed, Ordering::Relaxed).is_ok()
        });
        due.map(|((_, kind), _)| kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_reported_once_a_day() {
        let (warned, now) = (WeakTlsWarnings::default(), 1_700_000_000_000);
        let due = |weak, now| warned.take_due_warnings(weak, now).collect::<Vec<_>>();
        let old = TlsWeaknesses { version: true, ..TlsWeaknesses::default() };
        assert_eq!(due(TlsWeaknesses::default(), now), [""; 0]);
        assert_eq!(due(old, now), ["TLS below 1.2"]);
        assert_eq!(due(old, now + DAY_MS - 1), [""; 0]);
        let all = TlsWeaknesses { version: true, signature: true, key: true };
        assert_eq!(due(all, now + 5), ["a certificate signed with SHA-1", "an RSA key below 2,048 bits"]);
        assert_eq!(due(old, now + DAY_MS), ["TLS below 1.2"]);
    }
}
