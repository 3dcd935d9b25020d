//! The configuration of OpenSSL for a listener, for the clients that rustls cannot serve: see docs/dev/decisions/speed.md#tls-by-rustls-and-openssl.

use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::ssl::{
    NameType, SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslSessionCacheMode, SslVerifyMode,
    SslVersion,
};

use super::certificates::{ServerCertificate, openssl_error_text};
use super::client_auth::Verifier;
use super::error::TlsError;
use super::listener::{ListenerTls, LoadedTlsFiles, SESSIONS_MAX};
use super::psk::PreSharedKeys;
use super::suites::VersionsAndCiphers;
use super::{ffi, installation};

/// Signature schemes (RFC 8446 §4.2.3), in order of preference. The library's own list lacks SHA-1 at any security level.
const STRONG_SIGNATURES: &str = "ecdsa_secp256r1_sha256:ed25519:rsa_pss_rsae_sha256:rsa_pkcs1_sha256:\
    ecdsa_secp384r1_sha384:rsa_pss_rsae_sha384:rsa_pkcs1_sha384:ecdsa_secp521r1_sha512:rsa_pss_rsae_sha512:rsa_pkcs1_sha512";
const WEAK_SIGNATURES: &str = "ecdsa_sha1:rsa_pkcs1_sha1";
/// Key exchange groups. OpenSSL's default list adds finite-field groups, which would let any unauthenticated client waste
/// CPU time.
const GROUPS: &str = "X25519MLKEM768:SecP256r1MLKEM768:SecP384r1MLKEM1024:X25519:P-256:P-384:P-521";
/// The version number of OpenSSL 3.5. `make cluster` uses the system's OpenSSL, which may be older: such versions have no
/// ML-KEM, and name ECDSA with SHA-1 differently.
const OPENSSL_3_5: i64 = 0x3050_0000;
const WEAK_SIGNATURES_BEFORE_3_5: &str = "ECDSA+SHA1:rsa_pkcs1_sha1";
const GROUPS_BEFORE_3_5: &str = "X25519:P-256:P-384:P-521";
/// `SSL_OP_NO_ENCRYPT_THEN_MAC`, which the crate does not name.
const NO_ENCRYPT_THEN_MAC: SslOptions = SslOptions::from_bits_retain(1 << 19);

fn is_openssl_before_3_5() -> bool {
    openssl::version::number() < OPENSSL_3_5
}

/// The inputs that all OpenSSL contexts of a listener are built from.
struct SslContextInputs<'a> {
    tls: &'a ListenerTls,
    suites: &'a VersionsAndCiphers,
    own: Vec<ServerCertificate>,
    verifier: Option<Arc<Verifier>>,
    keys: Option<Arc<PreSharedKeys>>,
}

pub(super) fn new(
    tls: &ListenerTls,
    suites: &VersionsAndCiphers,
    files: LoadedTlsFiles,
) -> Result<SslContext, TlsError> {
    let LoadedTlsFiles { own, verifier, keys } = files;
    let parts = SslContextInputs { tls, suites, own, verifier, keys: keys.map(Arc::new) };
    let mut first = parts.build_context(0)?;
    if parts.own.len() > 1 {
        let others = (1..parts.own.len()).map(|at| parts.build_context(at).map(SslContextBuilder::build));
        let others = others.collect::<Result<Vec<_>, _>>()?;
        let named: Vec<_> = parts.own.iter().map(|own| own.chain[0].clone()).collect();
        first.set_servername_callback(move |ssl, _| {
            let host = ssl.servername(NameType::HOST_NAME);
            let found = host.and_then(|host| named.iter().position(|it| ffi::is_for_host(it, host)));
            if let Some(context) = found.and_then(|at| others.get(at.checked_sub(1)?)) {
                // Switching the context fails only when out of memory. The client then gets the listener's first
                // certificate.
                let _ = ssl.set_ssl_context(context);
            }
            Ok(())
        });
    }
    Ok(first.build())
}

impl SslContextInputs<'_> {
    /// Creates an OpenSSL context for the listener's certificate with the index `at`.
    fn build_context(&self, at: usize) -> Result<SslContextBuilder, TlsError> {
        let method = if self.tls.is_datagram { SslMethod::dtls_server() } else { SslMethod::tls_server() };
        let mut context = SslContext::builder(method).map_err(to_config_error)?;
        if self.tls.is_datagram {
            apply_dtls_options(&mut context).map_err(to_config_error)?;
        } else {
            self.suites.set_versions(&mut context).map_err(to_config_error)?;
        }
        let rsa = self.own.get(at).filter(|_| self.tls.is_datagram).and_then(installation::fallback_rsa_certificate);
        // Put the RSA suites last if the self-signed fallback certificate is in use, so that only devices without another
        // suite get it.
        self.suites.set_ciphers(&mut context, if rsa.is_some() { "+aRSA" } else { "" }).map_err(to_config_error)?;
        if let Some(rsa) = rsa {
            context.set_options(SslOptions::CIPHER_SERVER_PREFERENCE);
            set_server_certificate(&mut context, rsa).map_err(to_config_error)?;
        }
        self.apply_settings(&mut context, at).map_err(to_config_error)?;
        Ok(context)
    }

    fn apply_settings(&self, context: &mut SslContextBuilder, at: usize) -> Result<(), ErrorStack> {
        let SslContextInputs { tls, .. } = self;
        // Use security level 0, because the settings and `Verifier` decide what is too weak. Higher levels refuse TLS 1.0,
        // SHA-1, short keys and CCM8.
        context.set_security_level(0);
        context.set_mode(SslMode::RELEASE_BUFFERS | SslMode::NO_AUTO_CHAIN | SslMode::AUTO_RETRY);
        context.set_options(SslOptions::NO_RENEGOTIATION | SslOptions::DONT_INSERT_EMPTY_FRAGMENTS);
        context.set_groups_list(if is_openssl_before_3_5() { GROUPS_BEFORE_3_5 } else { GROUPS })?;
        if let Some(own) = self.own.get(at) {
            set_server_certificate(context, own)?;
            // Add a certificate of the other key type for the same host, as old clients may know only RSA.
            let kind = |own: &ServerCertificate| own.key.id();
            let other = self.own.iter().find(|it| kind(it) != kind(own) && it.shares_host_name(own));
            other.map(|other| set_server_certificate(context, other)).transpose()?;
        }
        if tls.prefers_own_order || tls.psk.is_some() {
            context.set_options(SslOptions::CIPHER_SERVER_PREFERENCE);
        }
        if tls.resumes_sessions() {
            context.set_session_cache_mode(SslSessionCacheMode::SERVER);
            context.set_session_cache_size(SESSIONS_MAX.into());
        } else {
            context.set_session_cache_mode(SslSessionCacheMode::OFF);
            context.set_options(SslOptions::NO_TICKET);
        }
        context.set_num_tickets(tls.resumes_sessions().into())?;
        let weak = if is_openssl_before_3_5() { WEAK_SIGNATURES_BEFORE_3_5 } else { WEAK_SIGNATURES };
        context.set_sigalgs_list(&format!("{STRONG_SIGNATURES}:{weak}"))?;
        if tls.refuse_weak {
            ffi::set_client_signatures(context, STRONG_SIGNATURES)?;
        }
        if let Some(verifier) = &self.verifier {
            set_client_verification(context, verifier.clone())?;
        }
        if let Some(keys) = self.keys.clone() {
            context.set_psk_server_callback(move |_, identity, buffer| {
                Ok(identity.map_or(0, |identity| keys.copy_key_into(identity, buffer)))
            });
        }
        if let Some(stapled) = &tls.stapled {
            let staple = stapled.staple.clone();
            context.set_status_callback(move |ssl| {
                let response = ssl.certificate().and_then(|shown| staple.response_for(shown));
                response.map_or(Ok(false), |response| ssl.set_ocsp_status(&response).map(|()| true))
            })?;
        }
        Ok(())
    }
}

fn apply_dtls_options(context: &mut SslContextBuilder) -> Result<(), ErrorStack> {
    // With encrypt-then-MAC the library ends an association at the first forged record.
    context.set_options(NO_ENCRYPT_THEN_MAC | SslOptions::NO_QUERY_MTU | SslOptions::COOKIE_EXCHANGE);
    // A dummy cookie is enough, because `dtls::cookie` has checked the real cookie before OpenSSL sees the client.
    context.set_cookie_generate_cb(|_, _| Ok(1));
    context.set_cookie_verify_cb(|_, _| true);
    ffi::set_chain_bytes_max(context, 16 << 10);
    context.set_min_proto_version(Some(SslVersion::DTLS1_2))?;
    context.set_max_proto_version(Some(SslVersion::DTLS1_2))
}

fn set_client_verification(context: &mut SslContextBuilder, verifier: Arc<Verifier>) -> Result<(), ErrorStack> {
    let mut mode = SslVerifyMode::PEER;
    mode.set(SslVerifyMode::FAIL_IF_NO_PEER_CERT, verifier.rules.required);
    for authority in &verifier.authorities {
        context.add_client_ca(authority)?;
    }
    context.set_cert_store(ffi::clone_store_ref(&verifier.store));
    context.set_verify_callback(mode, move |is_good, seen| {
        // The library checks the client's own certificate last, at depth 0.
        let is_good = is_good
            && (seen.error_depth() > 0
                || verifier.check_listener_rules(seen).map_err(|why| seen.set_error(why)).is_ok());
        if let Some(own) = seen.chain().and_then(|chain| chain.get(0)).filter(|_| !is_good) {
            super::refusal::note(own, seen.current_cert());
        }
        is_good
    });
    Ok(())
}

fn set_server_certificate(context: &mut SslContextBuilder, own: &ServerCertificate) -> Result<(), ErrorStack> {
    context.set_certificate(&own.chain[0])?;
    context.set_private_key(&own.key)?;
    own.chain[1..].iter().try_for_each(|it| ffi::add_to_chain(context, it))
}

fn to_config_error(why: ErrorStack) -> TlsError {
    TlsError::Config(openssl_error_text(&why))
}
