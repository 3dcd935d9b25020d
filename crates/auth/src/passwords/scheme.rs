//! Computes the hashes that a [`HashScheme`] names, for built-in users and for back ends.
//!
//! A built-in user's hash names its scheme, so it stays valid when the settings change (decisions/access.md#password-hashes-and-keyed-digests). Its
//! text is that of bcrypt, or `hash1:SCHEME:SALT:HASH`, where salt and hash are hexadecimal.

use bcrypt::HashParts;
use config::{DigestAlgorithm, HashScheme, Mac, SaltPosition};
use sha2::Digest;

use super::{PASSWORD_BYTES_MAX, constant_time_eq, hex, is_self_describing, unhex};

/// First word of the stored form, with the number of the format.
const FORMAT: &str = "hash1";
/// Maximum number of pbkdf2 rounds of a stored hash, summed over the blocks of its key. That many take some seconds.
const PBKDF2_ROUNDS_MAX: u64 = 10_000_000;
const SALT_BYTES_MAX: usize = 1_024;

/// The hash of a built-in user, with the arguments of [`matches`].
pub(super) struct StoredHash {
    pub scheme: HashScheme,
    pub hash: Vec<u8>,
    pub salt: Vec<u8>,
}

impl StoredHash {
    /// Returns `None` if the text has another format, or if its costs are too high.
    pub fn parse(text: &str) -> Option<StoredHash> {
        let Some(rest) = text.strip_prefix(FORMAT) else {
            let cost = bcrypt_cost(text).filter(|cost| HashScheme::BCRYPT_COSTS.contains(cost))?;
            let scheme = HashScheme::Bcrypt { has_salt: false, cost };
            return Some(StoredHash { scheme, hash: text.into(), salt: Vec::new() });
        };
        let ["", scheme, salt, hash] = rest.split(':').collect::<Vec<_>>()[..] else { return None };
        let scheme = HashScheme::parse(scheme).ok().filter(|scheme| is_bounded(*scheme))?;
        let hash = match scheme {
            HashScheme::Bcrypt { .. } => return None,
            HashScheme::Digest(DigestAlgorithm::Plain, _) => unhex(hash)?,
            _ => hash.into(),
        };
        Some(StoredHash { scheme, hash, salt: unhex(salt).filter(|salt| salt.len() <= SALT_BYTES_MAX)? })
    }
}

/// True if the scheme takes milliseconds or more.
pub fn is_slow(scheme: HashScheme) -> bool {
    !matches!(scheme, HashScheme::Digest(..))
}

/// Returns whether a stored hash was made from this salt and password. Hexadecimal digits may have either case. bcrypt ignores `salt`.
///
/// # Errors
/// The cost of a bcrypt hash is too high.
pub fn matches(scheme: HashScheme, stored: &[u8], salt: &[u8], password: &[u8]) -> Result<bool, String> {
    match scheme {
        HashScheme::Bcrypt { .. } => {
            let (stored, most) = (str::from_utf8(stored).unwrap_or_default(), *HashScheme::BCRYPT_COSTS.end());
            match bcrypt_cost(stored) {
                Some(cost) if cost > most => {
                    Err(format!("a bcrypt hash has the cost {cost}; at most {most} is accepted"))
                }
                Some(_) => Ok(bcrypt::verify(password, stored).unwrap_or(false)),
                None => Ok(false),
            }
        }
        HashScheme::Pbkdf2 { key_bytes, .. } if stored.len() != 2 * key_bytes => Ok(false),
        HashScheme::Digest(DigestAlgorithm::Plain, _) => Ok(constant_time_eq(&compute(scheme, salt, password), stored)),
        _ => Ok(constant_time_eq(&compute(scheme, salt, password), &stored.to_ascii_lowercase())),
    }
}

/// Hashes a password with a new salt, and returns the stored form. Returns `None` if the scheme is too costly.
pub(super) fn hash(scheme: HashScheme, password: &[u8]) -> Option<String> {
    let random = platform::random::bytes::<16>();
    let salt = match scheme {
        _ if !is_bounded(scheme) => return None,
        HashScheme::Bcrypt { cost, .. } => {
            return Some(
                bcrypt::hash_with_salt(password, cost, random).ok()?.format_for_version(bcrypt::Version::TwoB),
            );
        }
        HashScheme::Digest(DigestAlgorithm::Plain, _) | HashScheme::Digest(_, SaltPosition::None) => &[][..],
        _ => &random[..],
    };
    import_hash(scheme, &compute(scheme, salt, password), salt).ok()
}

/// Returns the stored form of a hash and a salt that another program has made by that scheme.
///
/// # Errors
/// The scheme cannot have made this hash, or its costs are too high. The message has no part of the hash.
pub fn import_hash(scheme: HashScheme, hash: &[u8], salt: &[u8]) -> Result<String, String> {
    let text = str::from_utf8(hash).unwrap_or_default();
    let digits = match scheme {
        HashScheme::Digest(algorithm, _) => digits_of(algorithm),
        HashScheme::Pbkdf2 { key_bytes, .. } => Some(2 * key_bytes),
        HashScheme::Bcrypt { .. } if is_self_describing(text) => return Ok(text.to_owned()),
        HashScheme::Bcrypt { .. } => {
            let most = HashScheme::BCRYPT_COSTS.end();
            return Err(format!("the hash is none of bcrypt with a cost of at most {most}, such as $2b$10$…"));
        }
    };
    if salt.len() > SALT_BYTES_MAX || hash.len() > PASSWORD_BYTES_MAX + SALT_BYTES_MAX || !is_bounded(scheme) {
        return Err(format!("the hash or its salt is too long, or {scheme} takes too much time"));
    }
    let hash = match digits {
        None => hex(hash),
        Some(digits) if digits == hash.len() && hash.iter().all(u8::is_ascii_hexdigit) => text.to_ascii_lowercase(),
        Some(_) if is_self_describing(text) => return Ok(text.to_owned()),
        Some(digits) => return Err(format!("the hash is not the {digits} hexadecimal digits that {scheme} makes")),
    };
    Ok(format!("{FORMAT}:{scheme}:{}:{hash}", hex(salt)))
}

/// Returns the digest in hexadecimal digits. For `plain`, the digest is the text itself.
pub fn digest(algorithm: DigestAlgorithm, text: &[u8]) -> Vec<u8> {
    match algorithm {
        DigestAlgorithm::Plain => text.to_vec(),
        DigestAlgorithm::Md5 => hex(&md5::Md5::digest(text)).into_bytes(),
        DigestAlgorithm::Sha => hex(&sha1::Sha1::digest(text)).into_bytes(),
        DigestAlgorithm::Sha256 => hex(&sha2::Sha256::digest(text)).into_bytes(),
        DigestAlgorithm::Sha512 => hex(&sha2::Sha512::digest(text)).into_bytes(),
    }
}

/// Returns the length of a [`digest`]; `None` for `plain`.
pub(super) fn digits_of(algorithm: DigestAlgorithm) -> Option<usize> {
    match algorithm {
        DigestAlgorithm::Plain => None,
        DigestAlgorithm::Md5 => Some(32),
        DigestAlgorithm::Sha => Some(40),
        DigestAlgorithm::Sha256 => Some(64),
        DigestAlgorithm::Sha512 => Some(128),
    }
}

/// Returns the hash of a scheme whose salt is stored apart.
fn compute(scheme: HashScheme, salt: &[u8], password: &[u8]) -> Vec<u8> {
    match scheme {
        HashScheme::Digest(algorithm, SaltPosition::None) => digest(algorithm, password),
        HashScheme::Digest(algorithm, SaltPosition::Before) => digest(algorithm, &[salt, password].concat()),
        HashScheme::Digest(algorithm, SaltPosition::After) => digest(algorithm, &[password, salt].concat()),
        HashScheme::Pbkdf2 { mac, rounds, key_bytes } => {
            let derive = match mac {
                Mac::Md4 => pbkdf2::pbkdf2_hmac::<md4::Md4>,
                Mac::Md5 => pbkdf2::pbkdf2_hmac::<md5::Md5>,
                Mac::Ripemd160 => pbkdf2::pbkdf2_hmac::<ripemd::Ripemd160>,
                Mac::Sha => pbkdf2::pbkdf2_hmac::<sha1::Sha1>,
                Mac::Sha224 => pbkdf2::pbkdf2_hmac::<sha2::Sha224>,
                Mac::Sha256 => pbkdf2::pbkdf2_hmac::<sha2::Sha256>,
                Mac::Sha384 => pbkdf2::pbkdf2_hmac::<sha2::Sha384>,
                Mac::Sha512 => pbkdf2::pbkdf2_hmac::<sha2::Sha512>,
            };
            let mut key = vec![0; key_bytes];
            derive(password, salt, rounds, &mut key);
            hex(&key).into_bytes()
        }
        HashScheme::Bcrypt { .. } => unreachable!("a bcrypt hash contains its salt"),
    }
}

pub(super) fn is_bounded(scheme: HashScheme) -> bool {
    let HashScheme::Pbkdf2 { mac, rounds, key_bytes } = scheme else { return true };
    u64::from(rounds) * key_bytes.div_ceil(mac.key_bytes()) as u64 <= PBKDF2_ROUNDS_MAX
}

fn bcrypt_cost(text: &str) -> Option<u32> {
    text.is_ascii().then(|| text.parse::<HashParts>().ok()).flatten().map(|parts| parts.get_cost())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::{is_fast, verify};

    const BCRYPT: &str = "$2a$06$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe";
    const SHA256: &str = "5d5b09f6dcb2d53a5fffc60c4ac0d55fabdf556069d6631545f42aa6e3500f2e";

    fn import(scheme: &str, hash: &str, salt: &str) -> Result<String, String> {
        import_hash(HashScheme::parse(scheme).expect("a scheme"), hash.as_bytes(), salt.as_bytes())
    }

    #[test]
    fn imported_hashes_match_their_password_alone() {
        for (scheme, hash, salt, password) in [
            ("salt,plain", "p:w", "", "p:w"),
            ("plain,salt", "pwsalt", "salt", "pw"),
            ("md5", "1bc29b36f623ba82aaf6724fd3b16718", "unused", "md5"),
            ("sha", "d8f4590320e1343a915b6394170650a8f35d6926", "", "sha"),
            ("salt,sha256", SHA256, "sha", "256"),
            ("sha256,salt", &SHA256.to_uppercase(), "256", "sha"),
            ("bcrypt", BCRYPT, BCRYPT, "a"),
            ("sha256,salt", BCRYPT, "", "a"),
            ("pbkdf2,sha,2", "ea6c014dc72d6f8ccd1ed92ace1d41f0d8de8957", "salt", "password"),
        ] {
            let stored = import(scheme, hash, salt).expect(scheme);
            assert!(is_self_describing(&stored) && verify(&stored, password.as_bytes()), "{scheme}");
            for wrong in [String::new(), format!("{password}x"), format!("X{}", &password[1..])] {
                assert!(!verify(&stored, wrong.as_bytes()), "{scheme}");
            }
        }
        assert!(!verify(&import("plain", "secret", "").expect("any text"), b"SECRET"));
    }

    #[test]
    fn new_hashes_have_a_salt_of_their_own() {
        for (text, is_quick) in
            [("salt,sha512", true), ("md5,salt", true), ("bcrypt,4", false), ("pbkdf2,md4,3", false)]
        {
            let new = || hash(HashScheme::parse(text).expect("a scheme"), b"secret").expect("cheap enough");
            let stored = new();
            assert!(verify(&stored, b"secret") && !verify(&stored, b"other") && stored != new(), "{text}");
            assert_eq!(is_fast(&stored), is_quick, "{text}");
        }
    }

    #[test]
    fn hashes_of_another_scheme_or_with_huge_costs_are_refused() {
        let costly = BCRYPT.replace("$06$", "$31$");
        for (scheme, hash) in
            [("md5", SHA256), ("bcrypt", SHA256), ("bcrypt", &costly), ("pbkdf2,sha256,99999999", SHA256)]
        {
            assert!(!import(scheme, hash, "").expect_err(scheme).contains(hash));
        }
        for text in [costly, format!("hash1:pbkdf2,sha256,4000000000::{SHA256}"), format!("hash2:sha256::{SHA256}")] {
            assert!(!is_self_describing(&text) && !verify(&text, b"sha256"), "{text}");
        }
    }
}
