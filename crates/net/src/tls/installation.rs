//! Generates certificates at the first start, so that TLS listeners work at once: a CA for this installation, a server
//! certificate and a client certificate.
//!
//! The certificates are created where none exist, and replaced when they have expired. An operator's files are never changed.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use openssl::asn1::Asn1Time;
use openssl::pkey::{Id, PKey};
use openssl::rsa::Rsa;
use openssl::x509::X509;
use platform::atomic_file;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, SanType,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{ASN1Time, GeneralName};

use super::certificates::{ServerCertificate, read_chain};

/// A certificate in use. Times are milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    /// `mqtt:ssl:external`, `https:management`, `cluster` for connections between nodes, or a client such as `bridge.mqtt.aws` or `resource:db`.
    pub listener: String,
    pub file: String,
    pub subject: String,
    /// Host names and addresses that it is valid for.
    pub names: Vec<String>,
    pub issuer: String,
    pub not_before: u64,
    pub not_after: u64,
}

/// The kind of a new key. Some small devices know only RSA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyKind {
    Elliptic,
    Rsa,
}

impl KeyKind {
    fn generate(self) -> Result<KeyPair, rcgen::Error> {
        if self == KeyKind::Elliptic {
            // Small devices may know no other curve.
            return KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256);
        }
        let key = Rsa::generate(2048).and_then(PKey::from_rsa).and_then(|key| key.private_key_to_pkcs8());
        KeyPair::try_from(key.map_err(|_| rcgen::Error::KeyGenerationUnavailable)?)
    }
}

/// Validity of generated certificates: ten years, because operators do not expect to renew certificates that they did not
/// create.
const VALID_DAYS: u64 = 3650;
/// The common name of the authority that signs the test certificates.
pub const AUTHORITY: &str = "FlockMQ installation";

/// Creates `cacert.pem`, `cert.pem`, `key.pem`, `client-cert.pem` and `client-key.pem` in `dir` if `dir` does not exist. The
/// server certificate is valid for `localhost`, the loopback addresses and `names` (host names or addresses). The key of the
/// authority is not stored. Returns whether the files were created.
///
/// # Errors
/// The directory cannot be written. Nothing is left behind.
pub fn create_if_missing(dir: &Path, names: &[String]) -> io::Result<bool> {
    create_with(dir, names, KeyKind::Elliptic)
}

fn create_with(dir: &Path, names: &[String], kind: KeyKind) -> io::Result<bool> {
    if dir.symlink_metadata().is_ok() {
        return Ok(false);
    }
    let mut staging = dir.as_os_str().to_owned();
    staging.push(".new");
    let staging = Path::new(&staging);
    // An interrupted start may have left an incomplete directory.
    match fs::remove_dir_all(staging) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => fs::DirBuilder::new().recursive(true).mode(0o755).create(staging)?,
    }
    let made = write_certificates(staging, names, kind).and_then(|()| atomic_file::rename(staging, dir));
    if made.is_err() {
        let _ = fs::remove_dir_all(staging);
    }
    made.map(|()| true)
}

/// Like [`create_if_missing`], but `dir` may exist with files of other names.
///
/// # Errors
/// The directory cannot be written.
pub fn add_if_missing(dir: &Path, names: &[String]) -> io::Result<bool> {
    if create_if_missing(dir, names)? {
        return Ok(true);
    }
    let staging = dir.join("test.staged");
    let files = ["cacert.pem", "key.pem", "client-cert.pem", "client-key.pem", "cert.pem"];
    // An interrupted start has left its remaining files in the staging directory.
    if !staging.exists() && files.iter().any(|file| dir.join(file).symlink_metadata().is_ok()) {
        return Ok(false);
    }
    create_if_missing(&staging, names)?;
    for file in files.into_iter().filter(|file| staging.join(file).exists()) {
        atomic_file::rename(&staging.join(file), &dir.join(file))?;
    }
    fs::remove_dir(staging).map(|()| true)
}

/// Returns the kind of key of the test certificate in `dir`, and whether it has expired. `None` for any other certificate.
pub fn test_certificate_in(dir: &Path) -> Option<(KeyKind, bool)> {
    let own = read_chain(&dir.join("cert.pem")).ok()?.into_iter().next().filter(is_for_tests)?;
    let kind = if own.public_key().ok()?.id() == Id::RSA { KeyKind::Rsa } else { KeyKind::Elliptic };
    Some((kind, Asn1Time::days_from_now(0).is_ok_and(|now| own.not_after() < now)))
}

/// Replaces those files in `dir` that are test certificates, with their keys. The old ones stay as `NAME.old1`, or with the next number.
///
/// # Errors
/// The directory cannot be written.
pub fn renew(dir: &Path, names: &[String], kind: KeyKind) -> io::Result<()> {
    let staging = dir.join("test.renewed");
    let _ = fs::remove_dir_all(&staging);
    create_with(&staging, names, kind)?;
    // The certificate of the server comes last, so that the next start repeats an interrupted renewal.
    for files in [&["cacert.pem"][..], &["client-key.pem", "client-cert.pem"], &["key.pem", "cert.pem"]] {
        let is_own = read_chain(&dir.join(files[files.len() - 1])).is_ok_and(|all| all.iter().all(is_for_tests));
        for file in files.iter().filter(|_| is_own) {
            let (path, mut old) = (dir.join(file), (1..).map(|number| dir.join(format!("{file}.old{number}"))));
            if let Ok(was) = fs::metadata(&path) {
                std::os::unix::fs::chown(staging.join(file), Some(was.uid()), Some(was.gid()))?;
                fs::set_permissions(staging.join(file), was.permissions())?;
                fs::copy(&path, old.find(|it| !it.exists()).unwrap_or_default())?;
            }
            atomic_file::rename(&staging.join(file), &path)?;
        }
    }
    fs::remove_dir_all(staging)
}

fn is_for_tests(certificate: &X509) -> bool {
    certificate.issuer_name().entries().any(|it| it.data().as_slice() == AUTHORITY.as_bytes())
}

fn write_certificates(dir: &Path, names: &[String], kind: KeyKind) -> io::Result<()> {
    let authority = create_ca(kind).map_err(io::Error::other)?;
    write(dir, "cacert.pem", 0o644, &authority.pem())?;
    let mut server: Vec<String> = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
    server.extend(names.iter().filter(|name| !name.is_empty()).cloned());
    server.sort();
    server.dedup();
    let purposes = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let (cert, key) = issue_certificate(&authority, "Server", &server, &purposes, kind).map_err(io::Error::other)?;
    write(dir, "cert.pem", 0o644, &cert)?;
    write(dir, "key.pem", 0o600, &key)?;
    let (cert, key) = issue_certificate(&authority, "Client", &[], &purposes[1..], kind).map_err(io::Error::other)?;
    write(dir, "client-cert.pem", 0o644, &cert)?;
    write(dir, "client-key.pem", 0o600, &key)
}

fn write(dir: &Path, name: &str, mode: u32, text: &str) -> io::Result<()> {
    atomic_file::write_with_mode(&dir.join(name), text.as_bytes(), mode)
}

fn base_cert_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "FlockMQ");
    params.distinguished_name.push(DnType::CommonName, name);
    // The validity starts one day early, for clients whose clock is behind.
    let now = SystemTime::now();
    params.not_before = (now - Duration::from_secs(86_400)).into();
    params.not_after = (now + Duration::from_secs(VALID_DAYS * 86_400)).into();
    params
}

fn create_ca(kind: KeyKind) -> Result<CertifiedIssuer<'static, KeyPair>, rcgen::Error> {
    let mut params = base_cert_params(AUTHORITY);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    CertifiedIssuer::self_signed(params, kind.generate()?)
}

fn issue_certificate(
    authority: &CertifiedIssuer<'static, KeyPair>,
    name: &str,
    hosts: &[String],
    purposes: &[ExtendedKeyUsagePurpose],
    kind: KeyKind,
) -> Result<(String, String), rcgen::Error> {
    let mut params = base_cert_params(name);
    for host in hosts {
        let address = host.parse::<IpAddr>().ok();
        params.subject_alt_names.extend(address.map(SanType::IpAddress));
        // Mbed TLS before 3.5 compares an address only with the DNS names.
        if address.is_none_or(|it| it.is_ipv4()) {
            params.subject_alt_names.push(SanType::DnsName(host.as_str().try_into()?));
        }
    }
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages = purposes.to_vec();
    params.use_authority_key_identifier_extension = true;
    let key = kind.generate()?;
    let cert = params.signed_by(&key, authority)?;
    Ok((cert.pem(), key.serialize_pem()))
}

/// Returns an additional self-signed RSA certificate if `own` is a generated test certificate. Devices that worked with the
/// RSA test certificate of EMQ X 4.4 need it, as the DTLS pre-shared-key suites of 4.4 require RSA.
pub(super) fn fallback_rsa_certificate(own: &ServerCertificate) -> Option<&'static ServerCertificate> {
    static RSA: LazyLock<Option<ServerCertificate>> = LazyLock::new(|| {
        let key = PKey::from_rsa(Rsa::generate(2048).ok()?).ok()?;
        let pair = KeyPair::try_from(key.private_key_to_pkcs8().ok()?).ok()?;
        let certificate = X509::from_der(base_cert_params("Server").self_signed(&pair).ok()?.der()).ok()?;
        Some(ServerCertificate { chain: vec![certificate], key })
    });
    if is_for_tests(&own.chain[0]) && own.key.id() != Id::RSA { RSA.as_ref() } else { None }
}

/// Reads the details of the first certificate in a listener's PEM file. `None` if the file has no certificate.
pub fn read_certificate_info(listener: &str, path: &Path) -> Option<Certificate> {
    describe_certificate(listener, path, &CertificateDer::from_pem_file(path).ok()?)
}

pub(super) fn describe_certificate(listener: &str, path: &Path, der: &[u8]) -> Option<Certificate> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let milliseconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0) * 1000;
    let names = certificate.subject_alternative_name().ok().flatten();
    let mut names =
        Vec::from_iter(names.into_iter().flat_map(|names| &names.value.general_names).filter_map(name_text));
    names.dedup();
    Some(Certificate {
        listener: listener.to_owned(),
        file: path.display().to_string(),
        subject: certificate.subject().to_string(),
        names,
        issuer: certificate.issuer().to_string(),
        not_before: milliseconds(certificate.validity().not_before),
        not_after: milliseconds(certificate.validity().not_after),
    })
}

/// Returns the text of a host name or an address.
fn name_text(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(*bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from))
            .ok()
            .map(|address| address.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_missing_directory_is_filled_and_keys_are_private() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("etc/certs");
        assert!(create_if_missing(&dir, &["s1.emqx.io".to_owned(), "10.0.0.1".to_owned()]).unwrap());
        let mode = |name: &str| fs::metadata(dir.join(name)).unwrap().permissions().mode() & 0o777;
        let certificate = read_certificate_info("mqtt:ssl:external", &dir.join("cert.pem")).unwrap();
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis() as u64;
        assert!(certificate.not_before < now && certificate.not_after > now);
        assert_eq!(certificate.names, ["10.0.0.1", "127.0.0.1", "::1", "localhost", "s1.emqx.io"]);
        assert_eq!(certificate.subject, "O=FlockMQ, CN=Server");
        assert_eq!(read_certificate_info("mqtt:ssl:external", &dir.join("key.pem")), None);
        assert_eq!((mode("key.pem"), mode("client-key.pem"), mode("cert.pem")), (0o600, 0o600, 0o644));
        let files = crate::tls::TlsFiles {
            certfile: dir.join("cert.pem"),
            keyfile: dir.join("key.pem"),
            cacertfile: Some(dir.join("cacert.pem")),
            verify_peer: true,
            peer_required: true,
            versions: Vec::new(),
        };
        crate::tls::install_provider();
        crate::tls::server_config(&files).unwrap();
        assert!(!root.path().join("etc/certs.new").exists());
    }

    #[test]
    fn an_elliptic_key_has_the_curve_p_256() {
        assert_eq!(KeyKind::Elliptic.generate().unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }

    #[test]
    fn an_existing_directory_is_not_changed() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!create_if_missing(dir.path(), &[]).unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
