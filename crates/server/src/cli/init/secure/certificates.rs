//! Creates, reads and verifies certificates.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use config::text_file::{self, Comments};
use net::tls::installation::KeyKind;
use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::bn::BigNum;
use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{HasPublic, Id, PKey, Private, Public};
use openssl::rsa::Rsa;
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName, SubjectKeyIdentifier,
};
use openssl::x509::{X509, X509Builder, X509Name, X509NameRef, X509Req, X509VerifyResult};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, RootCertStore};

use super::files;

const AUTHORITY_DAYS: u32 = 20 * 365;
/// Apple's systems refuse a server certificate that is valid for more than 825 days.
pub(super) const HOST_DAYS: u32 = 2 * 365;
/// That of RSA with 2048 bits.
const KEY_STRENGTH_MIN: u32 = 112;

/// A private key with its certificate, which is the first of the chain.
#[derive(Clone)]
pub(super) struct Identity {
    pub chain: Vec<X509>,
    pub key: PKey<Private>,
}

impl Identity {
    /// Reads PEM files. The certificates may have any order, and may share a file with the key.
    pub fn read(certfile: &Path, keyfile: &Path) -> Result<Identity, String> {
        let (mut chain, key) = (net::tls::pem::read_certificates(certfile)?, read_key(keyfile)?);
        let own = chain.iter().position(|it| it.public_key().is_ok_and(|public| public.public_eq(&key)));
        let own = own.ok_or_else(|| format!("{} is not the key of {}", keyfile.display(), certfile.display()))?;
        chain.swap(0, own);
        if Asn1Time::days_from_now(0).is_ok_and(|now| chain[0].not_after() < now) {
            return Err(format!("{} has expired on {}", certfile.display(), chain[0].not_after()));
        }
        Ok(Identity { chain, key })
    }

    /// Reads a CA. Nodes would trust any certificate in that role, but clients do not.
    pub fn read_authority(certfile: &Path, keyfile: &Path) -> Result<Identity, String> {
        let authority = Identity::read(certfile, keyfile)?;
        let own = &authority.chain[0];
        // A root of version 1 has no extensions.
        let is_old_root = own.version() == 0 && own.issued(own) == X509VerifyResult::OK;
        if !is_old_root && !has_text(own, "CA:TRUE") {
            return Err(format!("{} is no CA, as it lacks basicConstraints = CA:TRUE", certfile.display()));
        }
        Ok(authority)
    }

    pub fn new_authority(title: &str, kind: KeyKind) -> Result<Identity, ErrorStack> {
        // A client that trusts several clusters tells their CAs apart by name.
        let name = subject(&format!("{title} CA {:08x}", u32::from_ne_bytes(platform::random::bytes())))?;
        let key = new_key(kind)?;
        let mut builder = begin_certificate(&name, &key, AUTHORITY_DAYS)?;
        builder.set_issuer_name(&name)?;
        builder.append_extension(BasicConstraints::new().critical().ca().build()?)?;
        builder.append_extension(KeyUsage::new().critical().key_cert_sign().crl_sign().build()?)?;
        builder.sign(&key, MessageDigest::sha256())?;
        Ok(Identity { chain: vec![builder.build()], key })
    }

    /// Signs a certificate for a host and its further names.
    pub fn issue(&self, host: &str, names: &[&str], key: PKey<Private>) -> Result<Identity, ErrorStack> {
        // A CA with name constraints permits no address as a DNS name.
        let is_constrained = self.chain.iter().any(|it| has_text(it, "Name Constraints"));
        let mut alternatives = SubjectAlternativeName::new();
        for name in std::iter::once(host).chain(names.iter().copied().filter(|name| *name != host)) {
            match name.parse::<IpAddr>() {
                // Mbed TLS before 3.5 compares an address only with the DNS names.
                Ok(IpAddr::V4(_)) if !is_constrained => alternatives.ip(name).dns(name),
                Ok(_) => alternatives.ip(name),
                Err(_) => alternatives.dns(name),
            };
        }
        // A common name has at most 64 characters.
        Ok(Identity { chain: self.sign(host.get(..64).unwrap_or(host), &key, HOST_DAYS, Some(alternatives))?, key })
    }

    /// Signs a certificate that is valid only for a client, and returns its chain.
    pub fn issue_for_client(&self, name: &str, key: &PKey<impl HasPublic>, days: u32) -> Result<Vec<X509>, ErrorStack> {
        self.sign(name, key, days, None)
    }

    fn sign(
        &self,
        name: &str,
        key: &PKey<impl HasPublic>,
        days: u32,
        hosts: Option<SubjectAlternativeName>,
    ) -> Result<Vec<X509>, ErrorStack> {
        let (issuer, name) = (&self.chain[0], subject(name)?);
        let mut builder = begin_certificate(&name, key, days)?;
        if let Some(end) = self.end_within(days) {
            builder.set_not_after(end)?;
        }
        builder.set_issuer_name(issuer.subject_name())?;
        let (mut usage, mut purposes) = (KeyUsage::new(), ExtendedKeyUsage::new());
        if hosts.is_some() {
            purposes.server_auth();
        }
        if key.id() == Id::RSA {
            usage.key_encipherment();
        }
        let context = builder.x509v3_context(Some(issuer), None);
        let mut extensions = Vec::from_iter(hosts.map(|it| it.build(&context)).transpose()?);
        extensions.extend([
            AuthorityKeyIdentifier::new().keyid(false).issuer(false).build(&context)?,
            BasicConstraints::new().critical().build()?,
            usage.critical().digital_signature().build()?,
            purposes.client_auth().build()?,
        ]);
        extensions.into_iter().try_for_each(|extension| builder.append_extension(extension))?;
        let digest = if self.key.id() == Id::ED25519 { MessageDigest::null() } else { MessageDigest::sha256() };
        builder.sign(&self.key, digest)?;
        let intermediates = self.chain.iter().filter(|it| it.issued(it) != X509VerifyResult::OK).cloned();
        Ok(std::iter::once(builder.build()).chain(intermediates).collect())
    }

    /// The end of this CA or of one above it, if that comes before the usual end of a new certificate.
    pub fn early_end(&self) -> Option<&Asn1TimeRef> {
        self.end_within(HOST_DAYS)
    }

    fn end_within(&self, days: u32) -> Option<&Asn1TimeRef> {
        let issuer_of = |own: &&X509| self.chain.iter().find(|it| it != own && it.issued(own) == X509VerifyResult::OK);
        let path = std::iter::successors(self.chain.first(), issuer_of).take(self.chain.len());
        let end = path.map(|it| it.not_after()).reduce(|one, other| if other < one { other } else { one })?;
        Asn1Time::days_from_now(days).is_ok_and(|usual| end < usual).then_some(end)
    }

    pub fn key_as_pem(&self) -> Vec<u8> {
        self.key.private_key_to_pem_pkcs8().expect("a key in memory can be encoded")
    }

    /// Verifies the certificate as other nodes will: as that of a server with this name, and as that of a client.
    pub fn verify_as_node(&self, host: &str, authorities: &[X509]) -> Result<(), String> {
        if self.chain[0].subject_alt_names().is_none() {
            return Err("it has no subjectAltName".to_owned());
        }
        let der = |it: &X509| CertificateDer::from(it.to_der().expect("a certificate in memory can be encoded"));
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.iter().map(der));
        let (roots, provider, now) = (Arc::new(roots), net::tls::crypto_provider(), UnixTime::now());
        let key = self.key.private_key_to_pkcs8().map_err(|why| why.to_string())?;
        if provider.key_provider.load_private_key(PrivateKeyDer::Pkcs8(key.into())).is_err() {
            return Err("its key is none of RSA with at least 2048 bits, P-256, P-384, P-521 and Ed25519".to_owned());
        }
        let chain: Vec<_> = self.chain.iter().map(der).collect();
        let name = ServerName::try_from(host).map_err(|why| why.to_string())?;
        let of_servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let of_servers = of_servers.map_err(|why| why.to_string())?;
        of_servers.verify_server_cert(&chain[0], &chain[1..], &name, &[], now).map_err(describe_refusal)?;
        let of_clients = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        let of_clients = of_clients.map_err(|why| why.to_string())?;
        of_clients.verify_client_cert(&chain[0], &chain[1..], now).map(drop).map_err(describe_refusal)
    }
}

/// A certificate signing request. Only its key and its common name count, so a device cannot ask for further rights.
pub(super) struct SigningRequest {
    pub key: PKey<Public>,
    pub common_name: Option<String>,
    pub pem: Vec<u8>,
}

impl SigningRequest {
    pub fn read(path: &Path) -> Result<SigningRequest, String> {
        let shown = path.display();
        let text = text_file::read(path, Comments::Lines).map_err(|why| format!("{shown} cannot be read: {why}"))?;
        let invalid = |_| format!("{shown} has no certificate signing request in PEM format");
        let request = X509Req::from_pem(text.as_bytes()).map_err(invalid)?;
        let key = request.public_key().map_err(invalid)?;
        if !request.verify(&key).unwrap_or(false) {
            return Err(format!("{shown} is not signed by its own key"));
        } else if key.security_bits() < KEY_STRENGTH_MIN {
            return Err(format!("{shown} has a weak key. Use P-256, or RSA with at least 2048 bits"));
        }
        let common_name = request.subject_name().entries_by_nid(Nid::COMMONNAME).next();
        let common_name = common_name.and_then(|it| String::from_utf8(it.data().as_slice().to_vec()).ok());
        Ok(SigningRequest { key, common_name, pem: request.to_pem().map_err(invalid)? })
    }

    /// True if that file begins with a certificate for this key that has not ended.
    pub fn is_granted_by(&self, certfile: &Path) -> bool {
        net::tls::pem::read_certificates(certfile).is_ok_and(|chain| {
            chain[0].public_key().is_ok_and(|key| key.public_eq(&self.key))
                && Asn1Time::days_from_now(0).is_ok_and(|now| chain[0].not_after() > now)
        })
    }
}

fn describe_refusal(error: rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "the CA of the cluster has not signed it, or an intermediate certificate is missing".to_owned()
        }
        other if other.to_string().contains("CaUsedAsEndEntity") => "it is the certificate of a CA".to_owned(),
        rustls::Error::InvalidCertificate(why) => why.to_string(),
        other => other.to_string(),
    }
}

pub(super) fn read_key(path: &Path) -> Result<PKey<Private>, String> {
    let (bytes, shown) = (files::read(path)?, path.display());
    PKey::private_key_from_pem_passphrase(&bytes, b"").map_err(|_| {
        if String::from_utf8_lossy(&bytes).contains("ENCRYPTED") {
            format!("{shown} is encrypted: decrypt it with `openssl pkey -in {shown} -out NEW`")
        } else {
            format!("{shown} has no private key in PEM format")
        }
    })
}

pub(super) fn as_pem(certificates: &[X509]) -> Vec<u8> {
    certificates.iter().flat_map(|it| it.to_pem().expect("a certificate in memory can be encoded")).collect()
}

fn has_text(certificate: &X509, words: &str) -> bool {
    certificate.to_text().is_ok_and(|text| String::from_utf8_lossy(&text).contains(words))
}

pub(super) fn new_key(kind: KeyKind) -> Result<PKey<Private>, ErrorStack> {
    if kind == KeyKind::Rsa {
        return PKey::from_rsa(Rsa::generate(2048)?);
    }
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
    PKey::from_ec_key(EcKey::generate(&curve)?)
}

fn subject(common_name: &str) -> Result<X509Name, ErrorStack> {
    let mut name = X509Name::builder()?;
    name.append_entry_by_nid(Nid::COMMONNAME, common_name)?;
    Ok(name.build())
}

fn begin_certificate(name: &X509NameRef, key: &PKey<impl HasPublic>, days: u32) -> Result<X509Builder, ErrorStack> {
    let serial = BigNum::from_slice(&platform::random::bytes::<16>())?.to_asn1_integer()?;
    // The validity starts one day early, for hosts whose clock is behind.
    let start = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(Duration::from_secs(86_400));
    let (start, end) = (Asn1Time::from_unix(start.as_secs() as libc::time_t)?, Asn1Time::days_from_now(days)?);
    let mut builder = X509::builder()?;
    builder.set_version(2)?;
    builder.set_serial_number(&serial)?;
    builder.set_subject_name(name)?;
    builder.set_pubkey(key)?;
    builder.set_not_before(&start)?;
    builder.set_not_after(&end)?;
    let identifier = SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?;
    builder.append_extension(identifier)?;
    Ok(builder)
}
