//! Password hashes in LDAP directories: `{SCHEME}` followed by Base64 text (RFC 2307).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use connectors::Fault;
use md5::{Digest, Md5};
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512};

use super::password_hash::{matches_go_auth, matches_scheme};
use crate::passwords::{GoAuthHash, constant_time_eq};

/// Hashes a password and its salt.
type Hash = fn(&[u8], &[u8]) -> Vec<u8>;

/// Returns whether one of the values of an entry was made from the password (RFC 4519, 2.41).
///
/// # Errors
/// No value matches, and at least one value cannot be checked.
pub(crate) async fn any_matches(values: &[Vec<u8>], password: &[u8]) -> Result<bool, Fault> {
    let mut outcome = Ok(false);
    for stored in values {
        match matches(stored, password).await {
            Ok(true) => return Ok(true),
            other => outcome = outcome.and(other),
        }
    }
    outcome
}

/// Returns whether a stored value was made from the password. A value without a scheme matches no password.
///
/// # Errors
/// The scheme is unknown, or the value does not have the format of its scheme.
async fn matches(stored: &[u8], password: &[u8]) -> Result<bool, Fault> {
    if let Some(hash) = GoAuthHash::parse(stored) {
        return matches_go_auth(hash, password).await;
    }
    // Some tools store the whole value in Base64 once more.
    let decoded = STANDARD.decode(stored).ok().filter(|inner| inner.starts_with(b"{"));
    let stored = String::from_utf8_lossy(decoded.as_deref().unwrap_or(stored));
    let Some((scheme, hash)) = stored.strip_prefix('{').and_then(|rest| rest.split_once('}')) else {
        return Ok(false);
    };
    let scheme = scheme.to_ascii_uppercase();
    let shown = format!("{{{scheme}}}");
    if scheme == "CRYPT" {
        if !hash.starts_with("$2") {
            return Err(Fault::BadAnswer(format!("the password hash in the entry is {shown}, but not bcrypt")));
        }
        let bcrypt = config::HashScheme::Bcrypt { has_salt: false, cost: 0 };
        return matches_scheme(bcrypt, hash.as_bytes(), &[], password).await;
    }
    let (digest, salted): (Hash, bool) = match scheme.as_str() {
        "MD5" => (digest::<Md5>, false),
        "SMD5" => (digest::<Md5>, true),
        "SHA" => (digest::<Sha1>, false),
        "SSHA" => (digest::<Sha1>, true),
        "SHA224" => (digest::<Sha224>, false),
        "SHA256" => (digest::<Sha256>, false),
        "SSHA256" => (digest::<Sha256>, true),
        "SHA384" => (digest::<Sha384>, false),
        "SSHA384" => (digest::<Sha384>, true),
        "SHA512" => (digest::<Sha512>, false),
        "SSHA512" => (digest::<Sha512>, true),
        _ => {
            return Err(Fault::BadAnswer(format!(
                "the password hash in the entry has the scheme {shown}, which is not supported"
            )));
        }
    };
    let hash = STANDARD
        .decode(hash.trim())
        .map_err(|_| Fault::BadAnswer(format!("the {shown} in the entry is not Base64")))?;
    let length = digest(b"", b"").len();
    let Some((hash, salt)) = hash.split_at_checked(length).filter(|(_, salt)| salted || salt.is_empty()) else {
        return Err(Fault::BadAnswer(format!("the {shown} in the entry has a wrong length")));
    };
    Ok(constant_time_eq(&digest(password, salt), hash))
}

fn digest<D: Digest>(password: &[u8], salt: &[u8]) -> Vec<u8> {
    D::new().chain_update(password).chain_update(salt).finalize().to_vec()
}
