//! An entry of a key set: a JSON Web Key (RFC 7517, RFC 8037).

use openssl::bn::BigNum;
use openssl::pkey::{Id, PKey};
use openssl::rsa::Rsa;
use serde_json::Value;

use super::decode_base64;
use super::keys::{Key, from_public_key, from_secret};

/// Returns the keys of an entry, for the algorithms that it permits.
///
/// # Errors
/// The reason why the entry cannot verify any token. The text contains no key material.
pub(crate) fn parse_keys(entry: &Value) -> Result<Vec<Key>, String> {
    let text = |name: &str| entry[name].as_str().filter(|text| !text.is_empty());
    if let Some(purpose) = text("use").filter(|purpose| *purpose != "sig") {
        return Err(format!("its use is {purpose:?}, not \"sig\""));
    }
    let is_for_signatures = |operation: &Value| operation == "verify" || operation == "sign";
    if entry["key_ops"].as_array().is_some_and(|all| !all.is_empty() && !all.iter().any(is_for_signatures)) {
        return Err("its key_ops lack \"verify\"".into());
    }
    let mut keys = match (text("kty"), text("crv")) {
        (Some("oct"), _) => from_secret(&base64_field(entry, "k")?).collect(),
        (Some("RSA"), _) => from_public_key(&rsa_public_key_der(entry)?)?,
        (Some("EC"), Some("P-256" | "secp256k1")) => from_public_key(&uncompressed_point(entry, 32)?)?,
        (Some("EC"), Some("P-384")) => from_public_key(&uncompressed_point(entry, 48)?)?,
        (Some("EC"), Some("P-521")) => from_public_key(&uncompressed_point(entry, 66)?)?,
        (Some("OKP"), Some("Ed25519")) => from_public_key(&base64_field(entry, "x")?)?,
        (Some("OKP"), Some("Ed448")) => {
            let key = PKey::public_key_from_raw_bytes(&base64_field(entry, "x")?, Id::ED448);
            from_public_key(&key.and_then(|key| key.public_key_to_der()).map_err(|_| "its x has a wrong length")?)?
        }
        _ => return Err(format!("kty {} with crv {} is not supported", entry["kty"], entry["crv"])),
    };
    keys.retain(|key| text("alg").is_none_or(|algorithm| key.supports_algorithm(algorithm)));
    if keys.is_empty() {
        return Err(format!("its alg {} is not for signatures with such a key", entry["alg"]));
    }
    Ok(keys)
}

/// Decodes a base64 field of a key. An empty value is rejected, because anyone could sign with an empty secret.
fn base64_field(entry: &Value, name: &str) -> Result<Vec<u8>, String> {
    let bytes = entry[name].as_str().and_then(|text| decode_base64(text.as_bytes()));
    bytes.filter(|bytes| !bytes.is_empty()).ok_or_else(|| format!("its {name} is missing or not base64"))
}

/// Returns the entry's RSA key as a DER-encoded `SubjectPublicKeyInfo`.
fn rsa_public_key_der(entry: &Value) -> Result<Vec<u8>, String> {
    let (n, e) = (base64_field(entry, "n")?, base64_field(entry, "e")?);
    let encode = || Rsa::from_public_components(BigNum::from_slice(&n)?, BigNum::from_slice(&e)?)?.public_key_to_der();
    encode().map_err(|why| why.to_string())
}

/// Returns the entry's elliptic curve point in uncompressed form. Leading zeros are normalized, as encoders differ in them.
fn uncompressed_point(entry: &Value, coordinate_bytes: usize) -> Result<Vec<u8>, String> {
    let mut point = vec![4];
    for name in ["x", "y"] {
        let digits: Vec<u8> = base64_field(entry, name)?.into_iter().skip_while(|byte| *byte == 0).collect();
        let zeros = coordinate_bytes.checked_sub(digits.len()).ok_or_else(|| format!("its {name} is too long"))?;
        point.extend(std::iter::repeat_n(0, zeros).chain(digits));
    }
    Ok(point)
}
