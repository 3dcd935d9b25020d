//! Functions of OpenSSL for which the `openssl` crate has no safe wrapper. Each function here wraps one.
#![allow(unsafe_code, reason = "calls into C; each block says why its pointers are good")]

use std::ffi::{CString, c_int, c_long};

use foreign_types::{ForeignType, ForeignTypeRef};
use openssl::asn1::{Asn1GeneralizedTimeRef, Asn1TimeRef};
use openssl::error::ErrorStack;
use openssl::ssl::{SslContextBuilder, SslSessionRef, SslStream};
use openssl::x509::store::{X509Store, X509StoreBuilderRef, X509StoreRef};
use openssl::x509::{X509Crl, X509Ref, X509VerifyResult};
use openssl_sys as sys;

const SSL_CTRL_SET_MAX_CERT_LIST: c_int = 51;
const SSL_CTRL_SET_CLIENT_SIGALGS_LIST: c_int = 102;

unsafe extern "C" {
    fn SSL_free_buffers(ssl: *mut sys::SSL) -> c_int;
    fn SSL_SESSION_get_max_fragment_length(session: *const sys::SSL_SESSION) -> u8;
    fn X509_CRL_get_version(list: *const sys::X509_CRL) -> c_long;
    fn X509_STORE_add_crl(store: *mut sys::X509_STORE, list: *mut sys::X509_CRL) -> c_int;
    fn X509_STORE_up_ref(store: *mut sys::X509_STORE) -> c_int;
}

fn check_return_code(outcome: impl Into<c_long>) -> Result<(), ErrorStack> {
    if outcome.into() == 1 { Ok(()) } else { Err(ErrorStack::get()) }
}

/// Sets the signature schemes that clients may use: their names in RFC 8446 §4.2.3, separated by colons.
pub(super) fn set_client_signatures(context: &mut SslContextBuilder, names: &str) -> Result<(), ErrorStack> {
    let names = CString::new(names).unwrap_or_default();
    let names = names.as_ptr().cast_mut().cast();
    // SAFETY: the library only reads the names, up to their NUL.
    check_return_code(unsafe { sys::SSL_CTX_ctrl(context.as_ptr(), SSL_CTRL_SET_CLIENT_SIGALGS_LIST, 0, names) })
}

/// Limits the size of a client's certificate chain. In DTLS the limit also applies to each reassembled handshake message.
pub(super) fn set_chain_bytes_max(context: &mut SslContextBuilder, bytes: u16) {
    // SAFETY: only sets a field; this command takes no pointer.
    unsafe { sys::SSL_CTX_ctrl(context.as_ptr(), SSL_CTRL_SET_MAX_CERT_LIST, bytes.into(), std::ptr::null_mut()) };
}

/// Frees the record buffers of a connection. With DTLS, `RELEASE_BUFFERS` keeps them after a read that finds no data.
pub(crate) fn free_buffers<S>(stream: &mut SslStream<S>) {
    // SAFETY: the stream is borrowed exclusively. OpenSSL keeps a buffer in use, and reallocates freed buffers on demand.
    unsafe { SSL_free_buffers(stream.ssl().as_ptr()) };
}

/// Returns the maximum record length that the client has negotiated (RFC 6066 §4).
pub(crate) fn max_fragment_length(session: &SslSessionRef) -> Option<usize> {
    // SAFETY: only reads a field.
    let code = unsafe { SSL_SESSION_get_max_fragment_length(session.as_ptr()) };
    (1..=4).contains(&code).then(|| 256 << code)
}

/// Appends a certificate to the chain of the most recently set certificate. Each key type has its own chain.
pub(super) fn add_to_chain(context: &mut SslContextBuilder, certificate: &X509Ref) -> Result<(), ErrorStack> {
    // SAFETY: both pointers are valid during the call; with the argument 1 the context takes its own reference.
    check_return_code(unsafe {
        sys::SSL_CTX_ctrl(context.as_ptr(), sys::SSL_CTRL_CHAIN_CERT, 1, certificate.as_ptr().cast())
    })
}

/// Adds a revocation list to a certificate store.
pub(super) fn add_revocation_list(store: &mut X509StoreBuilderRef, list: &X509Crl) -> Result<(), ErrorStack> {
    // SAFETY: both pointers are valid during the call; the store takes its own reference.
    check_return_code(unsafe { X509_STORE_add_crl(store.as_ptr(), list.as_ptr()) })
}

/// Returns whether a revocation list has version 1 or 2. OpenSSL's parser accepts any version.
pub(super) fn has_known_version(list: &X509Crl) -> bool {
    // SAFETY: only reads a field.
    matches!(unsafe { X509_CRL_get_version(list.as_ptr()) }, 0 | 1)
}

/// Returns whether a revocation list has only the changes since a full one (RFC 5280, 5.2.4).
pub(super) fn is_delta(list: &X509Crl) -> bool {
    // SAFETY: only searches the extensions.
    unsafe { sys::X509_CRL_get_ext_by_NID(list.as_ptr(), sys::NID_delta_crl, -1) >= 0 }
}

/// Wraps one of the codes `X509_V_ERR_…`.
pub(super) fn verify_result(code: c_int) -> X509VerifyResult {
    // SAFETY: since OpenSSL 1.1 the text of any code is a constant.
    unsafe { X509VerifyResult::from_raw(code) }
}

/// Returns another reference to the same store.
pub(super) fn clone_store_ref(store: &X509StoreRef) -> X509Store {
    // SAFETY: the reference that is added here is released when the result is dropped.
    unsafe {
        X509_STORE_up_ref(store.as_ptr());
        X509Store::from_ptr(store.as_ptr())
    }
}

/// Returns whether a certificate is valid for a host, by its alternative names, or by its common name if it has none.
pub(super) fn is_for_host(certificate: &X509Ref, host: &str) -> bool {
    let (name, length) = (host.as_ptr().cast(), host.len());
    // SAFETY: the name is passed with its length, which is not 0 (0 means a C string). The matched name is not requested.
    length > 0 && unsafe { sys::X509_check_host(certificate.as_ptr(), name, length, 0, std::ptr::null_mut()) == 1 }
}

/// Converts a GeneralizedTime to an `Asn1Time`, the type that supports comparison.
pub(super) fn as_asn1_time(time: &Asn1GeneralizedTimeRef) -> &Asn1TimeRef {
    // SAFETY: both are an ASN1_STRING, and a GeneralizedTime is one of the two forms of an ASN1_TIME.
    unsafe { Asn1TimeRef::from_ptr(time.as_ptr().cast()) }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;

    use openssl::asn1::{Asn1GeneralizedTime, Asn1Time};
    use openssl::pkey::{PKey, Private};
    use openssl::ssl::{Ssl, SslContext, SslMethod, SslVerifyMode};
    use openssl::stack::Stack;
    use openssl::x509::store::X509StoreBuilder;
    use openssl::x509::verify::X509VerifyFlags;
    use openssl::x509::{X509, X509StoreContext};
    use rcgen::{CertificateParams, CertificateRevocationListParams, KeyIdMethod, KeyPair, date_time_ymd};

    use super::*;

    struct Issued {
        certificate: X509,
        key: PKey<Private>,
        authority: X509,
        /// It revokes the certificate.
        list: X509Crl,
    }

    fn issue(host: &str) -> Issued {
        let (mut own, mut issuing) = (CertificateParams::new([host.into()]).unwrap(), CertificateParams::default());
        own.serial_number = Some(7.into());
        own.distinguished_name.push(rcgen::DnType::CommonName, "device");
        issuing.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let [key, issuing_key] = [(); 2].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        let issuer = rcgen::Issuer::from_params(&issuing, &issuing_key);
        let revoked = rcgen::RevokedCertParams {
            serial_number: 7.into(),
            revocation_time: date_time_ymd(2000, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2000, 1, 1),
            next_update: date_time_ymd(3000, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Issued {
            certificate: X509::from_der(own.signed_by(&key, &issuer).unwrap().der()).unwrap(),
            key: PKey::private_key_from_der(&key.serialize_der()).unwrap(),
            authority: X509::from_der(issuing.self_signed(&issuing_key).unwrap().der()).unwrap(),
            list: X509Crl::from_der(list.signed_by(&issuer).unwrap().der()).unwrap(),
        }
    }

    #[test]
    fn a_shared_store_outlives_its_first_owner_and_its_list() {
        let Issued { certificate, authority, list, .. } = issue("a");
        let mut builder = X509StoreBuilder::new().unwrap();
        assert!(has_known_version(&list));
        builder.add_cert(authority).unwrap();
        builder.set_flags(X509VerifyFlags::CRL_CHECK).unwrap();
        add_revocation_list(&mut builder, &list).unwrap();
        drop(list);
        let store = clone_store_ref(&builder.build());
        let verify = |context: &mut openssl::x509::X509StoreContextRef| context.verify_cert().map(|_| context.error());
        let outcome = X509StoreContext::new().unwrap().init(&store, &certificate, &Stack::new().unwrap(), verify);
        assert_eq!(outcome.unwrap(), verify_result(sys::X509_V_ERR_CERT_REVOKED));
        assert!(verify_result(-1).error_string().contains("unknown"));
    }

    #[test]
    fn a_host_is_read_only_up_to_its_length() {
        let certificate = issue("*.example.org").certificate;
        for (host, fits) in [("a.example.org", true), ("a.example.or", false), ("a\0.example.org", false), ("", false)]
        {
            // The copy ends where its allocation ends.
            assert_eq!(is_for_host(&certificate, &Box::<str>::from(host)), fits, "{host}");
        }
    }

    #[test]
    fn a_generalized_time_can_be_compared() {
        let time = Asn1GeneralizedTime::from_str("19700103000000Z").unwrap();
        assert_eq!(Asn1Time::from_unix(0).unwrap().diff(as_asn1_time(&time)).unwrap().days, 2);
    }

    /// Connects a client with a certificate to a server that `prepare` has changed. Returns the server's side and the client's.
    fn connect(prepare: impl FnOnce(&mut SslContextBuilder)) -> Option<[SslStream<UnixStream>; 2]> {
        let Issued { certificate, key, .. } = issue("a");
        let [mut server, client] = [(); 2].map(|()| {
            let mut context = SslContext::builder(SslMethod::tls()).unwrap();
            context.set_certificate(&certificate).unwrap();
            context.set_private_key(&key).unwrap();
            context.set_verify_callback(SslVerifyMode::PEER | SslVerifyMode::FAIL_IF_NO_PEER_CERT, |_, _| true);
            context
        });
        prepare(&mut server);
        let [server, client] = [server, client].map(|context| Ssl::new(&context.build()).unwrap());
        let (near, far) = UnixStream::pair().unwrap();
        let client = std::thread::spawn(move || client.connect(far).ok());
        let server = server.accept(near).ok();
        let client = client.join().unwrap();
        Some([server?, client?])
    }

    #[test]
    fn a_context_keeps_its_chain_and_a_stream_its_unread_bytes() {
        let [mut server, mut client] = connect(|context| {
            add_to_chain(context, &issue("b").certificate).unwrap();
            set_client_signatures(context, "ecdsa_secp256r1_sha256").unwrap();
            set_chain_bytes_max(context, 16 << 10);
        })
        .unwrap();
        assert!(is_for_host(&client.ssl().peer_cert_chain().unwrap()[1], "b"));
        assert_eq!(max_fragment_length(server.ssl().session().unwrap()), None);
        for _ in 0..2 {
            client.write_all(b"ab").unwrap();
            for expected in *b"ab" {
                let mut byte = [0];
                server.read_exact(&mut byte).unwrap();
                free_buffers(&mut server);
                assert_eq!(byte, [expected]);
            }
        }
    }

    #[test]
    fn a_client_outside_the_limits_is_refused() {
        assert!(connect(|context| set_client_signatures(context, "ed25519").unwrap()).is_none());
        assert!(connect(|context| set_chain_bytes_max(context, 100)).is_none());
        assert!(set_client_signatures(&mut SslContext::builder(SslMethod::tls()).unwrap(), "a\0b").is_err());
    }
}
