//! The subject of a certificate as OpenSSL prints it with `-nameopt RFC2253`.

use openssl::asn1::Asn1Object;
use openssl::nid::Nid;
use x509_parser::prelude::{AttributeTypeAndValue, X509Name};

/// Returns `None` if the subject is empty, or has an attribute that is unknown or is no text.
pub(super) fn format(subject: &X509Name<'_>) -> Option<String> {
    let parts = subject.iter().map(|part| join_reversed(part.iter().map(format_attribute), "+"));
    join_reversed(parts, ",").filter(|name| !name.is_empty())
}

fn join_reversed(texts: impl Iterator<Item = Option<String>>, separator: &str) -> Option<String> {
    let mut texts: Vec<String> = texts.collect::<Option<_>>()?;
    texts.reverse();
    Some(texts.join(separator))
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let kind = Asn1Object::from_str(&attribute.attr_type().to_id_string()).ok()?.nid();
    let word = Some(kind).filter(|kind| *kind != Nid::UNDEF)?.short_name().ok()?;
    let printable = |byte: u8| match byte {
        b' '..=b'~' => char::from(byte).to_string(),
        _ => format!("\\{byte:02X}"),
    };
    let value: String = super::escape_dn_value(attribute.as_str().ok()?).bytes().map(printable).collect();
    Some(format!("{word}={value}"))
}
