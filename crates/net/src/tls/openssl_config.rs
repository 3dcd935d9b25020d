//! The configuration of OpenSSL for a listener, for the clients that rustls cannot serve: see docs/dev/adr/0028.

use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::ssl::{
    NameType, SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslSessionCacheMode,
    SslVerifyMode, SslVersion,
};

use super::certificates::{ServerCertificate, reason};
use super::client_auth::Verifier;
use super::error::TlsError;
use super::listener::{Files, ListenerTls, SESSIONS_MAX};
use super::psk::Keys;
use super::suites::Suites;
use super::{ffi, installation};

/// Signature schemes (RFC 8446 §4.2.3), in order of preference. The library's own list lacks SHA-1 at any security level.
const STRONG_SIGNATURES: &str = "ecdsa_secp256r1_sha256:ed25519:rsa_pss_rsae_sha256:rsa_pkcs1_sha256:\
    ecdsa_secp384r1_sha384:rsa_pss_rsae_sha384:rsa_pkcs1_sha384:ecdsa_secp521r1_sha512:rsa_pss_rsae_sha512:rsa_pkcs1_sha512";
const WEAK_SIGNATURES: &str = "ecdsa_sha1:rsa_pkcs1_sha1";
/// Groups for the key exchange. The library's own list has finite fields too, whose cost a stranger could impose on the node.
const GROUPS: &str = "X25519MLKEM768:SecP256r1MLKEM768:SecP384r1MLKEM1024:X25519:P-256:P-384:P-521";
/// `make cluster` uses the OpenSSL of the system. Before 3.5 it has no ML-KEM, and another name for ECDSA with SHA-1.
const OPENSSL_3_5: i64 = 0x3050_0000;
const WEAK_SIGNATURES_BEFORE_3_5: &str = "ECDSA+SHA1:rsa_pkcs1_sha1";
const GROUPS_BEFORE_3_5: &str = "X25519:P-256:P-384:P-521";
/// `SSL_OP_NO_ENCRYPT_THEN_MAC`, which the crate does not name.
const NO_ENCRYPT_THEN_MAC: SslOptions = SslOptions::from_bits_retain(1 << 19);

fn is_before_3_5() -> bool {
    openssl::version::number() < OPENSSL_3_5
}

/// The common input of all contexts of a listener.
struct Parts<'a> {
    tls: &'a ListenerTls,
    suites: &'a Suites,
    own: Vec<ServerCertificate>,
    verifier: Option<Arc<Verifier>>,
    keys: Option<Arc<Keys>>,
}

pub(super) fn new(tls: &ListenerTls, suites: &Suites, files: Files) -> Result<SslContext, TlsError> {
    let Files { own, verifier, keys } = files;
    let parts = Parts { tls, suites, own, verifier, keys: keys.map(Arc::new) };
    let mut first = parts.context(0)?;
    if parts.own.len() > 1 {
        let others = (1..parts.own.len()).map(|at| parts.context(at).map(SslContextBuilder::build));
        let others = others.collect::<Result<Vec<_>, _>>()?;
        let named: Vec<_> = parts.own.iter().map(|own| own.chain[0].clone()).collect();
        first.set_servername_callback(move |ssl, _| {
            let host = ssl.servername(NameType::HOST_NAME);
            let found = host.and_then(|host| named.iter().position(|it| ffi::is_for_host(it, host)));
            if let Some(context) = found.and_then(|at| others.get(at.checked_sub(1)?)) {
                // This fails only without memory. The client then gets the first certificate.
                let _ = ssl.set_ssl_context(context);
            }
            Ok(())
        });
    }
    Ok(first.build())
}

impl Parts<'_> {
    /// Creates a context with the certificate at `at`.
    fn context(&self, at: usize) -> Result<SslContextBuilder, TlsError> {
        let method = if self.tls.is_datagram { SslMethod::dtls_server() } else { SslMethod::tls_server() };
        let mut context = SslContext::builder(method).map_err(broken)?;
        if self.tls.is_datagram {
            set_datagram(&mut context).map_err(broken)?;
        } else {
            self.suites.set_versions(&mut context).map_err(broken)?;
        }
        let rsa = self.own.get(at).filter(|_| self.tls.is_datagram).and_then(installation::rsa_beside);
        // Nobody can verify that certificate, so it is only for devices that have no other suite.
        self.suites.set_ciphers(&mut context, if rsa.is_some() { "+aRSA" } else { "" }).map_err(broken)?;
        if let Some(rsa) = rsa {
            context.set_options(SslOptions::CIPHER_SERVER_PREFERENCE);
            show(&mut context, rsa).map_err(broken)?;
        }
        self.set(&mut context, at).map_err(broken)?;
        Ok(context)
    }

    fn set(&self, context: &mut SslContextBuilder, at: usize) -> Result<(), ErrorStack> {
        let Parts { tls, .. } = self;
        // The settings and `Verifier` decide what is too old. Higher levels refuse TLS 1.0, SHA-1, short keys and CCM8.
        context.set_security_level(0);
        context.set_mode(SslMode::RELEASE_BUFFERS | SslMode::NO_AUTO_CHAIN | SslMode::AUTO_RETRY);
        context.set_options(SslOptions::NO_RENEGOTIATION | SslOptions::DONT_INSERT_EMPTY_FRAGMENTS);
        context.set_groups_list(if is_before_3_5() { GROUPS_BEFORE_3_5 } else { GROUPS })?;
        if let Some(own) = self.own.get(at) {
            show(context, own)?;
            // Add a certificate of the other key type for the same host, as old clients may know only RSA.
            let kind = |own: &ServerCertificate| own.key.id();
            let other = self.own.iter().find(|it| kind(it) != kind(own) && it.shares_host(own));
            other.map(|other| show(context, other)).transpose()?;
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
        let weak = if is_before_3_5() { WEAK_SIGNATURES_BEFORE_3_5 } else { WEAK_SIGNATURES };
        context.set_sigalgs_list(&format!("{STRONG_SIGNATURES}:{weak}"))?;
        if tls.refuse_weak {
            ffi::set_client_signatures(context, STRONG_SIGNATURES)?;
        }
        if let Some(verifier) = &self.verifier {
            verify(context, verifier.clone())?;
        }
        if let Some(keys) = self.keys.clone() {
            context.set_psk_server_callback(move |_, identity, buffer| {
                Ok(identity.map_or(0, |identity| keys.key(identity, buffer)))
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

fn set_datagram(context: &mut SslContextBuilder) -> Result<(), ErrorStack> {
    // With encrypt-then-MAC the library ends an association at the first forged record.
    context.set_options(NO_ENCRYPT_THEN_MAC | SslOptions::NO_QUERY_MTU | SslOptions::COOKIE_EXCHANGE);
    // `dtls::cookie` has checked the real cookie before the library sees a client.
    context.set_cookie_generate_cb(|_, _| Ok(1));
    context.set_cookie_verify_cb(|_, _| true);
    ffi::set_chain_bytes_max(context, 16 << 10);
    context.set_min_proto_version(Some(SslVersion::DTLS1_2))?;
    context.set_max_proto_version(Some(SslVersion::DTLS1_2))
}

fn verify(context: &mut SslContextBuilder, verifier: Arc<Verifier>) -> Result<(), ErrorStack> {
    let mut mode = SslVerifyMode::PEER;
    mode.set(SslVerifyMode::FAIL_IF_NO_PEER_CERT, verifier.rules.required);
    for authority in &verifier.authorities {
        context.add_client_ca(authority)?;
    }
    context.set_cert_store(ffi::share(&verifier.store));
    context.set_verify_callback(mode, move |is_good, seen| {
        // The library checks the client's own certificate last, at depth 0.
        if !is_good || seen.error_depth() > 0 {
            return is_good;
        }
        verifier.check(seen).map_err(|refusal| seen.set_error(refusal)).is_ok()
    });
    Ok(())
}

fn show(context: &mut SslContextBuilder, own: &ServerCertificate) -> Result<(), ErrorStack> {
    context.set_certificate(&own.chain[0])?;
    context.set_private_key(&own.key)?;
    own.chain[1..].iter().try_for_each(|it| ffi::add_to_chain(context, it))
}

fn broken(why: ErrorStack) -> TlsError {
    TlsError::Config(reason(&why))
}
