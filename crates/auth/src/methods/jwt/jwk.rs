//! An entry of a key set: a JSON Web Key (RFC 7517, RFC 8037).

use openssl::bn::BigNum;
use openssl::pkey::{Id, PKey};
use openssl::rsa::Rsa;
use serde_json::Value;

use super::decode;
use super::keys::{Key, of_public_key, of_secret};

/// Returns the keys of an entry, for the algorithms that it permits.
///
/// # Errors
/// The reason why it vouches for no token. It has no key material in it.
pub(crate) fn keys(entry: &Value) -> Result<Vec<Key>, String> {
    let text = |name: &str| entry[name].as_str().filter(|text| !text.is_empty());
    if let Some(purpose) = text("use").filter(|purpose| *purpose != "sig") {
        return Err(format!("its use is {purpose:?}, not \"sig\""));
    }
    let is_for_signatures = |operation: &Value| operation == "verify" || operation == "sign";
    if entry["key_ops"].as_array().is_some_and(|all| !all.is_empty() && !all.iter().any(is_for_signatures)) {
        return Err("its key_ops lack \"verify\"".into());
    }
    let mut keys = match (text("kty"), text("crv")) {
        (Some("oct"), _) => of_secret(&bytes(entry, "k")?).collect(),
        (Some("RSA"), _) => of_public_key(&rsa(entry)?)?,
        (Some("EC"), Some("P-256" | "secp256k1")) => of_public_key(&point(entry, 32)?)?,
        (Some("EC"), Some("P-384")) => of_public_key(&point(entry, 48)?)?,
        (Some("EC"), Some("P-521")) => of_public_key(&point(entry, 66)?)?,
        (Some("OKP"), Some("Ed25519")) => of_public_key(&bytes(entry, "x")?)?,
        (Some("OKP"), Some("Ed448")) => {
            let key = PKey::public_key_from_raw_bytes(&bytes(entry, "x")?, Id::ED448);
            of_public_key(
                &key.and_then(|key| key.public_key_to_der()).map_err(|_| "its x has a wrong length")?,
            )?
        }
        _ => return Err(format!("kty {} with crv {} is not supported", entry["kty"], entry["crv"])),
    };
    keys.retain(|key| text("alg").is_none_or(|algorithm| key.serves(algorithm)));
    if keys.is_empty() {
        return Err(format!("its alg {} is not for signatures with such a key", entry["alg"]));
    }
    Ok(keys)
}

/// An empty value is refused: everybody could sign with such a secret.
fn bytes(entry: &Value, name: &str) -> Result<Vec<u8>, String> {
    let bytes = entry[name].as_str().and_then(|text| decode(text.as_bytes()));
    bytes.filter(|bytes| !bytes.is_empty()).ok_or_else(|| format!("its {name} is missing or not base64"))
}

/// Returns the `SubjectPublicKeyInfo`.
fn rsa(entry: &Value) -> Result<Vec<u8>, String> {
    let (n, e) = (bytes(entry, "n")?, bytes(entry, "e")?);
    let encode =
        || Rsa::from_public_components(BigNum::from_slice(&n)?, BigNum::from_slice(&e)?)?.public_key_to_der();
    encode().map_err(|why| why.to_string())
}

/// Returns the uncompressed point. Encoders differ in the leading zeros of its coordinates.
fn point(entry: &Value, coordinate_bytes: usize) -> Result<Vec<u8>, String> {
    let mut point = vec![4];
    for name in ["x", "y"] {
        let digits: Vec<u8> = bytes(entry, name)?.into_iter().skip_while(|byte| *byte == 0).collect();
        let zeros =
            coordinate_bytes.checked_sub(digits.len()).ok_or_else(|| format!("its {name} is too long"))?;
        point.extend(std::iter::repeat_n(0, zeros).chain(digits));
    }
    Ok(point)
}
