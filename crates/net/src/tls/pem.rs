//! PEM files of links, HTTP ports and outgoing connections. Listeners accept more formats, see `certificates.rs`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use openssl::pkey::PKey;
use openssl::x509::X509;
use parking_lot::Mutex;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::certificates::read_pem;
use super::error::TlsError;

/// Reads the certificates of a file for OpenSSL.
///
/// # Errors
/// The file cannot be read, or has no certificate.
pub fn read_certificates(path: &Path) -> Result<Vec<X509>, TlsError> {
    require_certificates(path, X509::stack_from_pem(read_pem(path)?.as_bytes()).map_err(|e| TlsError::file(path, e))?)
}

pub fn is_authority(certificate: &X509) -> bool {
    certificate.to_der().is_ok_and(|der| x509_parser::parse_x509_certificate(&der).is_ok_and(|(_, it)| it.is_ca()))
}

/// Returns the certificates of a file and nothing else of it, for a library that takes PEM.
pub fn certificates_as_text(path: &Path) -> Result<String, TlsError> {
    let blocks: Result<Vec<_>, _> = read_certificates(path)?.iter().map(|certificate| certificate.to_pem()).collect();
    Ok(String::from_utf8_lossy(&blocks.map_err(|why| TlsError::file(path, why))?.concat()).into_owned())
}

/// Returns the private key of a file as PEM text. The key must match the first certificate in `certfile`.
pub fn key_as_text(keyfile: &Path, certfile: &Path) -> Result<String, TlsError> {
    let key = read_pem(keyfile)?.into_bytes();
    let key = PKey::private_key_from_pem_passphrase(&key, b"").map_err(|why| TlsError::file(keyfile, why))?;
    if !read_certificates(certfile)?[0].public_key().is_ok_and(|public| public.public_eq(&key)) {
        return Err(TlsError::file(keyfile, "it is not the key of the certificate"));
    }
    let text = key.private_key_to_pem_pkcs8().map_err(|why| TlsError::file(keyfile, why))?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn require_certificates<T>(path: &Path, certificates: Vec<T>) -> Result<Vec<T>, TlsError> {
    if certificates.is_empty() { Err(TlsError::file(path, "it holds no certificate in PEM")) } else { Ok(certificates) }
}

pub(super) fn read_chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    require_certificates(path, read_chain_or_empty(path)?)
}

pub(super) fn read_chain_or_empty(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    CertificateDer::pem_slice_iter(read_pem(path)?.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|e| TlsError::file(path, e))
}

pub(super) fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(read_pem(path)?.as_bytes()).map_err(|e| TlsError::file(path, e))
}

/// Reads the CA certificates of a file. Unusable certificates are skipped, because OS bundles contain some.
pub(super) fn read_root_store(path: &Path) -> Result<RootCertStore, TlsError> {
    let (mut roots, mut unusable) = (RootCertStore::empty(), Vec::new());
    for certificate in CertificateDer::pem_slice_iter(read_pem(path)?.as_bytes()) {
        let added = certificate.map_err(|e| e.to_string()).and_then(|it| roots.add(it).map_err(|e| e.to_string()));
        unusable.extend(added.err());
    }
    if roots.is_empty() {
        let cause = unusable.pop().unwrap_or_else(|| "it holds no certificate in PEM".into());
        return Err(TlsError::file(path, cause));
    }
    if let Some(cause) = unusable.first()
        && LOGGED.lock().insert(path.to_owned())
    {
        tracing::warn!(file = %path.display(), count = unusable.len(), %cause, "authorities that cannot be used are left out");
    }
    Ok(roots)
}

/// Files whose unusable CA certificates have been logged. The files are read for every query, but the warning appears once.
static LOGGED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

#[cfg(test)]
mod tests {
    use super::*;

    fn authority() -> String {
        let key = rcgen::KeyPair::generate().expect("a key");
        let params = rcgen::CertificateParams::new(Vec::new()).expect("parameters");
        params.self_signed(&key).expect("a certificate").pem()
    }

    #[test]
    fn unusable_authorities_in_a_bundle_are_skipped() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("bundle.crt");
        let count = |text: &str| {
            std::fs::write(&path, text).expect("writes");
            read_root_store(&path).map(|roots| roots.len()).ok()
        };
        let (one, other) = (authority(), authority());
        let block = |body: &str| format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
        let cut = &one[..one.len() / 2];
        for bad in [block("!!!"), block("MAMCAQE="), block(""), "# a comment\n".into(), other.replace("CERT", "OLD")] {
            assert_eq!(count(&format!("{one}{bad}{other}")), Some(2), "{bad}");
            assert_eq!(count(&bad), None, "{bad}");
        }
        assert_eq!(count(&format!("{one}{cut}")), Some(1));
        assert_eq!(count(""), None);
    }
}
