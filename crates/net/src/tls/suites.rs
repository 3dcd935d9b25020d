//! Protocol versions and cipher suites by their names in the configuration.

use openssl::error::ErrorStack;
use openssl::ssl::{SslContext, SslContextBuilder, SslMethod, SslVersion};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::error::TlsError;
use super::listener::ListenerTls;

/// All versions, the newest first.
const VERSIONS: [(&str, SslVersion); 4] = [
    ("tlsv1.3", SslVersion::TLS1_3),
    ("tlsv1.2", SslVersion::TLS1_2),
    ("tlsv1.1", SslVersion::TLS1_1),
    ("tlsv1", SslVersion::TLS1),
];
const USUAL: [&str; 2] = ["tlsv1.2", "tlsv1.3"];
/// The cipher suites of TLS 1.3.
const SUITES_13: [&str; 5] = [
    "TLS_AES_256_GCM_SHA384",
    "TLS_AES_128_GCM_SHA256",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_AES_128_CCM_SHA256",
    "TLS_AES_128_CCM_8_SHA256",
];
/// The default cipher suites up to TLS 1.2, as an OpenSSL cipher string.
const USUAL_SUITES: &str = "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:kRSA+AESGCM:kRSA+AES";
/// Suites that the library has, but that are broken or need parameters which a listener lacks.
const NEVER: &str = "!aNULL:!RC4:!kDHE:!kDHEPSK:!SRP";
/// The suites that CoAP prescribes (RFC 7252 §9.1.3).
const COAP_PSK: &str = "PSK-AES128-CCM8";
const COAP_ECDSA: &str = "ECDHE-ECDSA-AES128-CCM8";

/// The versions and cipher suites of a listener.
#[derive(Debug)]
pub struct VersionsAndCiphers {
    /// Names from [`VERSIONS`], the newest first. They must be contiguous, as OpenSSL only takes a range of versions.
    versions: Vec<&'static str>,
    /// Cipher suites up to TLS 1.2, in order of preference; empty: [`USUAL_SUITES`].
    older: Vec<String>,
    /// Cipher suites of TLS 1.3; empty: all but CCM.
    newer: Vec<String>,
}

impl VersionsAndCiphers {
    pub fn new(tls: &ListenerTls) -> Result<VersionsAndCiphers, TlsError> {
        let is_named = |word: &str| {
            if tls.is_datagram {
                word == "tlsv1.2"
            } else if tls.versions.is_empty() {
                USUAL.contains(&word)
            } else {
                tls.versions.iter().any(|it| it == word)
            }
        };
        let mut versions: Vec<&str> = VERSIONS.iter().map(|(word, _)| *word).filter(|it| is_named(it)).collect();
        if versions.is_empty() {
            return Err(TlsError::Config(format!(
                "none of the versions {:?} is spoken; use tlsv1.3, tlsv1.2, tlsv1.1, tlsv1",
                tls.versions
            )));
        }
        if tls.refuse_weak {
            versions.retain(|word| USUAL.contains(word));
        }
        let mut is_known = VersionsAndCiphers::known_suite_predicate();
        let mut known = |names: &[String]| -> Vec<String> {
            names.iter().filter(|name| is_known(name)).map(|name| openssl_name(name).to_owned()).collect()
        };
        let (newer, mut older): (Vec<_>, Vec<_>) =
            known(&tls.ciphers).into_iter().partition(|name| SUITES_13.contains(&name.as_str()));
        if !tls.ciphers.is_empty() && newer.is_empty() && older.is_empty() {
            return Err(TlsError::Config(format!("none of the cipher suites {:?} is spoken", tls.ciphers)));
        }
        let mut is_spoken = |is_13: bool, suites: &[String]| {
            if !tls.ciphers.is_empty() && suites.is_empty() {
                versions.retain(|word| (*word == "tlsv1.3") != is_13);
            }
        };
        is_spoken(true, &newer);
        is_spoken(false, &older);
        if tls.is_datagram && older.iter().any(|name| name.contains("ECDSA")) {
            older.push(COAP_ECDSA.to_owned());
        }
        if let Some(psk) = &tls.psk {
            // Suites with pre-shared keys come first: a device that offers a key may be unable to check a certificate. TLS 1.3
            // has no such suites.
            let keyed = if tls.is_datagram { known(&dtls_psk_suites(&psk.ciphers)) } else { known(&psk.ciphers) };
            if keyed.is_empty() {
                return Err(TlsError::Config(format!("none of the cipher suites {:?} is spoken", psk.ciphers)));
            }
            // Without a line `ciphers` a device needs its key, or else a certificate of its own.
            if tls.is_datagram && older.is_empty() && tls.client_auth.as_ref().is_some_and(|it| it.required) {
                older.push(USUAL_SUITES.to_owned());
            }
            older = [keyed, older].concat();
            versions.retain(|word| *word != "tlsv1.3");
        }
        if versions.is_empty() {
            return Err(TlsError::Config(format!(
                "none of the cipher suites {:?} belongs to one of the versions {:?}",
                tls.ciphers, tls.versions
            )));
        }
        let at = |word: &&str| VERSIONS.iter().position(|(it, _)| it == word);
        let newest = versions.first().and_then(at).unwrap_or_default();
        let unbroken = versions.iter().enumerate().take_while(|(after, word)| at(word) == Some(newest + after));
        let versions = unbroken.map(|(_, word)| *word).collect();
        Ok(VersionsAndCiphers { versions, older, newer })
    }

    /// Returns a predicate that tells whether a name is one supported cipher suite.
    pub fn known_suite_predicate() -> impl FnMut(&str) -> bool {
        let mut context = SslContext::builder(SslMethod::tls_server());
        move |name| {
            // OpenSSL also accepts rules such as `ALL` or `!RSA`.
            let is_name = name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.contains(['-', '_'])
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
            let takes = |context: &mut SslContextBuilder| {
                context.set_cipher_list(&format!("{}:{NEVER}", openssl_name(name))).is_ok()
            };
            is_name && (SUITES_13.contains(&name) || context.as_mut().is_ok_and(takes))
        }
    }

    /// Returns the members of `suites` that are enabled, in order of preference.
    pub fn select_enabled(&self, suites: &[SupportedCipherSuite]) -> Vec<SupportedCipherSuite> {
        let rank = |suite: &SupportedCipherSuite| {
            let iana = suite.suite().as_str()?.replace("TLS13_", "TLS_");
            let enabled = if suite.tls13().is_some() { &self.newer } else { &self.older };
            let is_it = |name: &String| name == openssl_name(&iana);
            if enabled.is_empty() { Some(0) } else { enabled.iter().position(is_it) }
        };
        let mut enabled: Vec<_> = suites.iter().copied().filter(|suite| rank(suite).is_some()).collect();
        enabled.sort_by_cached_key(rank);
        enabled
    }

    pub fn versions_of_rustls(&self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [("tlsv1.3", &rustls::version::TLS13), ("tlsv1.2", &rustls::version::TLS12)];
        all.into_iter().filter(|(word, _)| self.versions.contains(word)).map(|(_, it)| it).collect()
    }

    pub fn set_versions(&self, context: &mut SslContextBuilder) -> Result<(), ErrorStack> {
        let mut spoken = VERSIONS.iter().filter(|(word, _)| self.versions.contains(word)).map(|(_, it)| *it);
        let highest = spoken.next();
        context.set_min_proto_version(spoken.next_back().or(highest))?;
        context.set_max_proto_version(highest)
    }

    /// Sets the cipher suites of a context. `reordering` is an OpenSSL cipher rule for the suites up to TLS 1.2, or empty.
    pub fn set_ciphers(&self, context: &mut SslContextBuilder, reordering: &str) -> Result<(), ErrorStack> {
        let older = self.older.join(":");
        let older = if older.is_empty() { USUAL_SUITES } else { &older };
        context.set_cipher_list(&format!("{older}:{reordering}"))?;
        context.set_ciphersuites(&if self.newer.is_empty() { SUITES_13.join(":") } else { self.newer.join(":") })
    }
}

/// Translates the IANA name of a suite, which OpenSSL before 3.2 does not take in a list.
fn openssl_name(name: &str) -> &str {
    Some(openssl::ssl::cipher_name(name)).filter(|own| *own != "(NONE)").unwrap_or(name)
}

/// Returns the PSK cipher suites for DTLS. EMQ X reads two of the plain PSK suite names as RSA-PSK, so each of those names
/// enables both the PSK and the RSA-PSK suite.
fn dtls_psk_suites(listed: &[String]) -> Vec<String> {
    let aliases = listed.iter().filter(|name| matches!(name.as_str(), "PSK-AES128-CBC-SHA" | "PSK-AES256-CBC-SHA"));
    listed.iter().cloned().chain([COAP_PSK.to_owned()]).chain(aliases.map(|name| format!("RSA-{name}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suites_are_known_by_their_openssl_and_iana_names() {
        for name in [
            "TLS_AES_128_GCM_SHA256",
            "ECDHE-RSA-AES128-GCM-SHA256",
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            "ECDHE-ECDSA-CHACHA20-POLY1305",
            "AES128-SHA",
            "PSK-AES128-CBC-SHA",
            "PSK-AES128-CCM8",
            "DES-CBC3-SHA",
        ] {
            assert!(VersionsAndCiphers::known_suite_predicate()(name), "{name}");
        }
        for name in ["", "ALL", "HIGH", "!RSA", "-ALL", "+AES128-SHA", "NO-SUCH-SUITE", "AES128-SHA:ALL", "@STRENGTH"] {
            assert!(!VersionsAndCiphers::known_suite_predicate()(name), "{name}");
        }
    }

    #[test]
    fn versions_without_a_suite_are_left_out_or_refused() {
        let list = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let spoken = |versions: &[&str], ciphers: &[&str], refuse_weak| {
            let tls =
                ListenerTls { versions: list(versions), ciphers: list(ciphers), refuse_weak, ..ListenerTls::default() };
            VersionsAndCiphers::new(&tls).map(|it| it.versions).map_err(|why| why.to_string())
        };
        assert_eq!(spoken(&[], &[], false), Ok(vec!["tlsv1.3", "tlsv1.2"]));
        assert_eq!(spoken(&["tlsv1.3", "tlsv1"], &[], false), Ok(vec!["tlsv1.3"]));
        assert_eq!(spoken(&["tlsv1.2", "tlsv1"], &[], true), Ok(vec!["tlsv1.2"]));
        assert_eq!(spoken(&[], &["AES128-SHA"], false), Ok(vec!["tlsv1.2"]));
        assert_eq!(spoken(&[], &["TLS_AES_128_GCM_SHA256"], false), Ok(vec!["tlsv1.3"]));
        for (versions, ciphers, why) in [
            (["sslv3"], "AES128-SHA", "none of the versions"),
            (["tlsv1.2"], "TLS_AES_128_GCM_SHA256", "belongs to one of the versions"),
            (["tlsv1.2"], "RC4-NOTHING", "is spoken"),
        ] {
            let said = spoken(&versions, &[ciphers], false).expect_err("refused");
            assert!(said.contains(why), "{said}");
        }
    }
}
