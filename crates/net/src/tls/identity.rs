//! The identity of a client from its certificate, for listeners that take the user name or the client id from it
//! (`peer_cert_as_username`, `peer_cert_as_clientid`) and not from the CONNECT. TLS, or the load balancer, has verified the
//! certificate before.

mod rfc2253;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::CertPart;
use md5::{Digest, Md5};
use x509_parser::nom::Parser;
use x509_parser::prelude::{AttributeTypeAndValue, RelativeDistinguishedName, X509CertificateParser, X509Name};

/// Maximum length of a user name or client id in MQTT.
const NAME_BYTES_MAX: usize = u16::MAX as usize;

/// The credential with which a client has authenticated in its TLS or DTLS handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The identity of a pre-shared key.
    PskIdentity(Vec<u8>),
    /// A verified certificate, as DER.
    Certificate(Vec<u8>),
}

/// The parts of a client certificate that a listener uses as user name and client id.
#[derive(Clone, Copy, Debug, Default)]
pub struct CertNameMapping {
    pub username: Option<CertPart>,
    pub client_id: Option<CertPart>,
    /// True if the names from the certificate authenticate the client, without a password.
    pub is_login: bool,
    /// True if the identity of a pre-shared key is the user name, and authenticates the client.
    pub psk_is_login: bool,
}

/// The names from a client's certificate.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CertNames {
    pub username: Option<String>,
    pub client_id: Option<String>,
    pub common_name: Option<String>,
    pub subject: Option<String>,
    /// The whole certificate in base64, if the client has shown it to this node.
    pub pem: Option<String>,
    /// The SHA-256 of its public key in hexadecimal digits, by which it is revoked. The hash of the whole certificate would not do:
    /// anybody can turn an ECDSA signature into another valid one.
    pub key_hash: Option<Arc<str>>,
    /// The end of its validity, in milliseconds since 1970.
    pub ends_at: u64,
    /// True if the certificate lacks the configured part, or the part is not a valid MQTT name. The client must be refused,
    /// or it could choose a name itself.
    pub unusable: bool,
    /// True if the user name is the identity of a pre-shared key that replaces a password.
    pub is_psk_login: bool,
}

impl CertNames {
    /// Returns the names of a client that logs in by its pre-shared key.
    pub fn of_psk_login(identity: &[u8]) -> CertNames {
        let mapping = CertNameMapping { username: Some(CertPart::CommonName), ..CertNameMapping::default() };
        CertNames { is_psk_login: true, ..mapping.names_from_credential(&Credential::PskIdentity(identity.into())) }
    }
}

impl CertNameMapping {
    /// Returns the names from a credential. A PSK identity counts as a common name and as a subject.
    pub fn names_from_credential(&self, credential: &Credential) -> CertNames {
        match credential {
            Credential::Certificate(der) => self.names_from_certificate(der),
            Credential::PskIdentity(identity) => {
                let name = str::from_utf8(identity).ok().filter(|name| !name.is_empty());
                self.names_from_parts(|_| Some(name.map(str::to_owned)))
            }
        }
    }

    /// Returns the names from a certificate in DER.
    pub fn names_from_certificate(&self, der: &[u8]) -> CertNames {
        let parsed = X509CertificateParser::new().with_deep_parse_extensions(false).parse(der).ok();
        let subject = parsed.as_ref().map(|(_, certificate)| certificate.subject());
        CertNames {
            pem: Some(STANDARD.encode(der)),
            key_hash: parsed.as_ref().map(|(_, it)| hex::encode(openssl::sha::sha256(it.public_key().raw)).into()),
            ends_at: parsed.as_ref().map_or(0, |(_, it)| it.validity().not_after.timestamp().max(0) as u64 * 1_000),
            ..self.names_from_parts(|part| Some(cert_part_text(part, der, subject)))
        }
    }

    /// Returns the names if a load balancer has passed on only the common name. As in 4.4, it also stands for the distinguished
    /// name.
    pub fn names_from_common_name(&self, name: &str) -> CertNames {
        self.names_from_parts(|part| match part {
            CertPart::CommonName | CertPart::DistinguishedName => Some(Some(name.to_owned())),
            CertPart::Der | CertPart::Pem | CertPart::Md5 | CertPart::Rfc2253 => None,
        })
    }

    /// Builds the names from `part`, which returns the text of a certificate part: `Some(None)` if the certificate lacks
    /// that part, and `None` if the part is not available here.
    fn names_from_parts(&self, part: impl Fn(CertPart) -> Option<Option<String>>) -> CertNames {
        let mut names = CertNames::default();
        for (wanted, name) in [(self.username, &mut names.username), (self.client_id, &mut names.client_id)] {
            match wanted.and_then(&part) {
                Some(Some(text)) if text.len() <= NAME_BYTES_MAX && !text.contains('\0') => *name = Some(text),
                Some(_) => names.unusable = true,
                None => {}
            }
        }
        // Always keep common name and subject: a back end may need them, even one that is loaded after the client connects.
        names.common_name = part(CertPart::CommonName).flatten();
        names.subject = part(CertPart::DistinguishedName).flatten();
        names
    }
}

fn cert_part_text(part: CertPart, der: &[u8], subject: Option<&X509Name<'_>>) -> Option<String> {
    match part {
        // A user name must be text, so DER is encoded like PEM.
        CertPart::Der | CertPart::Pem => Some(STANDARD.encode(der)),
        CertPart::Md5 => Some(hex::encode(Md5::digest(der))),
        CertPart::CommonName => {
            let name = subject?.iter_common_name().next()?;
            name.as_str().ok().map(str::to_owned)
        }
        CertPart::Rfc2253 => rfc2253::format(subject?),
        CertPart::DistinguishedName => {
            let parts: Option<Vec<String>> = subject?.iter().map(format_rdn).collect();
            // The most specific part comes first [RFC 4514 §2.1].
            let name = parts?.into_iter().rev().collect::<Vec<_>>().join(",");
            (!name.is_empty()).then_some(name)
        }
    }
}

fn format_rdn(name: &RelativeDistinguishedName<'_>) -> Option<String> {
    name.iter().map(format_attribute).collect::<Option<Vec<_>>>().map(|all| all.join("+"))
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let value = escape_dn_value(attribute.as_str().ok()?);
    // Use the attribute's short name from EMQ X 4.4, if there is one.
    let word = match oid.as_str() {
        "2.5.4.3" => "CN",
        "2.5.4.4" => "SN",
        "2.5.4.5" => "SERIALNUMBER",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "2.5.4.12" => "TITLE",
        "2.5.4.42" => "GIVENNAME",
        "2.5.4.43" => "INITIALS",
        "2.5.4.44" => "GENERATIONQUALIFIER",
        "2.5.4.65" => "PSEUDONYM",
        "0.9.2342.19200300.100.1.25" => "DC",
        "1.2.840.113549.1.9.1" => "EMAILADDRESS",
        _ => return Some(format!("{oid}:{value}")),
    };
    Some(format!("{word}={value}"))
}

/// Escapes the characters with a meaning in a distinguished name [RFC 4514 §2.4].
fn escape_dn_value(value: &str) -> String {
    let last = value.chars().count().saturating_sub(1);
    let mut text = String::with_capacity(value.len());
    for (at, c) in value.chars().enumerate() {
        let at_an_end = (c == ' ' && (at == 0 || at == last)) || (c == '#' && at == 0);
        if at_an_end || matches!(c, ',' | '+' | '"' | '\\' | '<' | '>' | ';') {
            text.push('\\');
        }
        text.push(c);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    fn certificate(parts: &[(DnType, &str)]) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in parts {
            params.distinguished_name.push(kind.clone(), *value);
        }
        let key = KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("a certificate").der().to_vec()
    }

    fn username(part: CertPart, der: &[u8]) -> Option<String> {
        let names = CertNameMapping { username: Some(part), client_id: None, ..CertNameMapping::default() }
            .names_from_certificate(der);
        assert!(!names.unusable && names.client_id.is_none());
        names.username
    }

    #[test]
    fn each_part_of_a_certificate_can_be_the_name() {
        let der = certificate(&[
            (DnType::CountryName, "DE"),
            (DnType::OrganizationName, " Flock, Inc. "),
            (DnType::CommonName, "truck-7"),
        ]);
        assert_eq!(username(CertPart::CommonName, &der).as_deref(), Some("truck-7"));
        let dn = username(CertPart::DistinguishedName, &der);
        assert_eq!(dn.as_deref(), Some(r"CN=truck-7,O=\ Flock\, Inc.\ ,C=DE"));
        let pem = username(CertPart::Pem, &der).expect("text");
        assert_eq!(STANDARD.decode(&pem).expect("base64"), der);
        assert_eq!(username(CertPart::Der, &der), Some(pem));
        let md5 = username(CertPart::Md5, &der).expect("text");
        assert!(md5.len() == 32 && md5.bytes().all(|b| b.is_ascii_hexdigit() && !b.is_ascii_uppercase()));
    }

    /// The expected text is the output of `openssl x509 -subject -nameopt RFC2253`.
    #[test]
    fn a_subject_can_be_spelt_as_openssl_does() {
        let der = certificate(&[
            (DnType::OrganizationName, "M\u{fc}ller, Inc."),
            (DnType::CommonName, "truck-7"),
            (DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]), "a@b.example"),
        ]);
        let expected = r"emailAddress=a@b.example,CN=truck-7,O=M\C3\BCller\, Inc.";
        assert_eq!(username(CertPart::Rfc2253, &der).as_deref(), Some(expected));
    }

    #[test]
    fn a_psk_identity_logs_in_only_if_it_is_a_name() {
        let names = CertNames::of_psk_login(b"pump");
        assert!(names.is_psk_login && !names.unusable && names.username.as_deref() == Some("pump"));
        assert!(CertNames::of_psk_login(b"\xff").unusable && CertNames::of_psk_login(b"").unusable);
    }

    #[test]
    fn a_missing_or_invalid_part_makes_a_certificate_unusable() {
        let both = CertNameMapping {
            username: Some(CertPart::CommonName),
            client_id: Some(CertPart::CommonName),
            ..CertNameMapping::default()
        };
        let nameless = certificate(&[(DnType::OrganizationName, "Flock")]);
        assert!(both.names_from_certificate(&nameless).unusable);
        let whole = CertNameMapping {
            username: Some(CertPart::DistinguishedName),
            client_id: None,
            ..CertNameMapping::default()
        };
        assert!(whole.names_from_certificate(&certificate(&[])).unusable);
        for strange in ["a\0b", &"x".repeat(70_000)] {
            let names = both.names_from_certificate(&certificate(&[(DnType::CommonName, strange)]));
            assert!(names.unusable && names.username.is_none() && names.client_id.is_none());
        }
        assert!(both.names_from_certificate(b"no certificate").unusable);
    }

    #[test]
    fn a_load_balancer_passes_on_only_the_common_name() {
        let names = |part| {
            CertNameMapping { username: Some(part), client_id: None, ..CertNameMapping::default() }
                .names_from_common_name("ann")
                .username
        };
        assert_eq!(names(CertPart::CommonName).as_deref(), Some("ann"));
        assert_eq!(names(CertPart::DistinguishedName).as_deref(), Some("ann"));
        assert_eq!(names(CertPart::Md5), None);
    }
}
