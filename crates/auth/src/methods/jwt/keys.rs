//! Keys that check signatures of tokens, each with the one algorithm that it serves (RFC 7518 §3).

use std::ops::RangeInclusive;
use std::path::Path;

use aws_lc_rs::hmac;
use aws_lc_rs::signature::{self, ParsedPublicKey, VerificationAlgorithm};
use config::text_file::{self, Comments};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{Id, PKey, Public};
use openssl::rsa::{Padding, Rsa};
use openssl::sign::Verifier;
use openssl::x509::X509;

const SECRET_ALGORITHMS: [(&str, hmac::Algorithm); 3] =
    [("HS256", hmac::HMAC_SHA256), ("HS384", hmac::HMAC_SHA384), ("HS512", hmac::HMAC_SHA512)];
static PUBLIC_ALGORITHMS: [(&str, &dyn VerificationAlgorithm); 11] = [
    ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
    ("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
    ("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
    ("PS256", &signature::RSA_PSS_2048_8192_SHA256),
    ("PS384", &signature::RSA_PSS_2048_8192_SHA384),
    ("PS512", &signature::RSA_PSS_2048_8192_SHA512),
    ("ES256", &signature::ECDSA_P256_SHA256_FIXED),
    ("ES384", &signature::ECDSA_P384_SHA384_FIXED),
    ("ES512", &signature::ECDSA_P521_SHA512_FIXED),
    ("ES256K", &signature::ECDSA_P256K1_SHA256_FIXED),
    ("EdDSA", &signature::ED25519),
];
/// Accepted lengths of RSA keys. RFC 7518 §3.3 demands 2,048 bits, but EMQ X 4.4 accepts shorter keys, and devices still use
/// tokens signed with them.
const RSA_BITS: RangeInclusive<u32> = 1024..=8192;
const RSA_BITS_SAFE: u32 = 2048;

/// A key that is bound to one algorithm, so that a public key can never be used as an HMAC secret.
pub(crate) struct Key {
    algorithm: &'static str,
    material: KeyMaterial,
}

enum KeyMaterial {
    Secret(Box<hmac::Key>),
    Public(ParsedPublicKey),
    /// `aws-lc-rs` lacks most algorithms for keys below [`RSA_BITS_SAFE`].
    ShortRsa(PKey<Public>),
    Ed448(PKey<Public>),
}

impl Key {
    /// Returns whether the key is for this algorithm. Some signers give the curve name instead of `EdDSA`.
    pub fn supports_algorithm(&self, algorithm: &str) -> bool {
        self.algorithm == if matches!(algorithm, "Ed25519" | "Ed448") { "EdDSA" } else { algorithm }
    }

    pub fn is_short_rsa_key(&self) -> bool {
        matches!(self.material, KeyMaterial::ShortRsa(_))
    }

    pub fn verify_signature(&self, message: &[u8], signature: &[u8]) -> bool {
        match &self.material {
            KeyMaterial::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            KeyMaterial::Public(key) => key.verify_sig(message, signature).is_ok(),
            KeyMaterial::Ed448(key) => Verifier::new_without_digest(key)
                .and_then(|mut verifier| verifier.verify_oneshot(signature, message))
                .unwrap_or(false),
            KeyMaterial::ShortRsa(key) => rsa_verifier(key, self.algorithm)
                .and_then(|mut verifier| verifier.verify_oneshot(signature, message))
                .unwrap_or(false),
        }
    }
}

fn rsa_verifier<'a>(key: &'a PKey<Public>, algorithm: &str) -> Result<Verifier<'a>, ErrorStack> {
    let digest = match algorithm {
        "RS256" | "PS256" => MessageDigest::sha256(),
        "RS384" | "PS384" => MessageDigest::sha384(),
        _ => MessageDigest::sha512(),
    };
    let mut verifier = Verifier::new(digest, key)?;
    if algorithm.starts_with("PS") {
        verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
    }
    Ok(verifier)
}

/// Returns one HMAC key per algorithm for a shared secret.
pub(crate) fn from_secret(secret: &[u8]) -> impl Iterator<Item = Key> {
    SECRET_ALGORITHMS.into_iter().map(move |(algorithm, hash)| Key {
        algorithm,
        material: KeyMaterial::Secret(Box::new(hmac::Key::new(hash, secret))),
    })
}

/// Reads a public key from a PEM file, which may also hold a certificate or, as in EMQ X 4.4, a private key.
///
/// # Errors
/// The reason why the file cannot be used.
pub(crate) fn read(path: &Path) -> Result<Vec<Key>, String> {
    let keys = from_pem(text_file::read(path, Comments::Pem).map_err(|why| why.to_string())?.as_bytes())?;
    if keys.iter().any(Key::is_short_rsa_key) {
        tracing::warn!(file = %path.display(), "auth.jwt.pubkey has less than 2,048 bits and should be replaced");
    }
    Ok(keys)
}

/// Like [`read`], for the content of the file.
pub(crate) fn from_pem(text: &[u8]) -> Result<Vec<Key>, String> {
    let rsa = || Rsa::public_key_from_pem_pkcs1(text).and_then(PKey::from_rsa);
    let certificate = || X509::from_pem(text)?.public_key();
    let private = || PKey::private_key_from_pem_passphrase(text, b"")?.public_key_to_der();
    let public = || PKey::public_key_from_pem(text).or_else(|_| rsa()).or_else(|_| certificate())?.public_key_to_der();
    let no_key = |_| "it has no public key in PEM format";
    from_public_key(&public().or_else(|_| private()).map_err(no_key)?)
}

/// Returns one key per matching algorithm for a public key, given as `SubjectPublicKeyInfo` or as a curve point.
///
/// # Errors
/// No supported algorithm matches the key.
pub(crate) fn from_public_key(bytes: &[u8]) -> Result<Vec<Key>, String> {
    let rsa = match PKey::public_key_from_der(bytes) {
        Ok(key) if key.id() == Id::ED448 => {
            return Ok(vec![Key { algorithm: "EdDSA", material: KeyMaterial::Ed448(key) }]);
        }
        other => other.ok().filter(|key| key.id() == Id::RSA && RSA_BITS.contains(&key.bits())),
    };
    let of_its_kind =
        PUBLIC_ALGORITHMS.iter().filter(|(algorithm, _)| algorithm.starts_with(['R', 'P']) == rsa.is_some());
    let fitting = of_its_kind.filter_map(|(algorithm, rules)| {
        let material = match &rsa {
            Some(key) if key.bits() < RSA_BITS_SAFE => KeyMaterial::ShortRsa(key.clone()),
            _ => KeyMaterial::Public(ParsedPublicKey::new(*rules, bytes).ok()?),
        };
        Some(Key { algorithm, material })
    });
    let keys: Vec<Key> = fitting.collect();
    if keys.is_empty() {
        return Err("it is no key for RSA with 1,024 to 8,192 bits, P-256, P-384, P-521, secp256k1 or EdDSA".into());
    }
    Ok(keys)
}
