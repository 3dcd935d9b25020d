//! Password hashes: argon2id for new ones by default, any [`config::HashScheme`], and the formats of EMQ X 4.4.
//!
//! Hashing and verifying take milliseconds on purpose: never call them on a shard thread or the control thread, unless the hash
//! [`is_fast`].

mod go_auth;
mod long_salt;
pub mod scheme;

use argon2::{Algorithm, Argon2, Params, PasswordHash, PasswordHasher, PasswordVerifier, Version};
pub use config::DigestAlgorithm as LegacyHash;
use config::{HashScheme, SaltPosition, UserHash};

pub use go_auth::GoAuthHash;
use long_salt::LongSaltHash;
pub use scheme::import_hash;
use scheme::{StoredHash, digest};

/// Longest accepted password, in bytes.
pub const PASSWORD_BYTES_MAX: usize = 4_096;
/// Shortest password that may be declared random, and so gets no slow hash: 128 bits as hexadecimal digits.
pub const RANDOM_PASSWORD_BYTES_MIN: usize = 32;
/// First word of a hash in a format of EMQ X 4.4: `emqx4:ALGORITHM:HEX`.
const LEGACY: &str = "emqx4";
/// Length of the salt that precedes a digest of EMQ X 4.4. Digests from version 4.0 have no salt.
const LEGACY_SALT_BYTES: usize = 4;

/// Returns whether `stored` has the format of a digest of this algorithm in EMQ X 4.4, with or without salt.
fn has_legacy_format(algorithm: LegacyHash, stored: &[u8]) -> bool {
    let salt = scheme::digits_of(algorithm).and_then(|digits| stored.len().checked_sub(digits));
    let salt = salt.filter(|salt| [0, LEGACY_SALT_BYTES].contains(salt));
    salt.and_then(|salt| stored.get(salt..)).is_some_and(|digest| digest.iter().all(u8::is_ascii_hexdigit))
}

/// Converts a hash stored by EMQ X 4.4: usually four bytes of salt, then the digest. Returns `None` if there is no digest.
///
/// `algorithm` comes from the settings. If the digest has the format of another algorithm, that algorithm is used, because
/// the old cluster may have had different settings. Hashes from [`export_hash`] are recognised.
pub fn import_legacy_hash(algorithm: LegacyHash, stored: &[u8]) -> Option<String> {
    if let Some(own) = std::str::from_utf8(stored).ok().filter(|text| is_self_describing(text)) {
        return Some(own.to_owned());
    }
    let others = [LegacyHash::Md5, LegacyHash::Sha, LegacyHash::Sha256, LegacyHash::Sha512];
    let algorithm = match algorithm {
        LegacyHash::Plain => algorithm,
        named if has_legacy_format(named, stored) => named,
        named => others.into_iter().find(|other| has_legacy_format(*other, stored)).unwrap_or(named),
    };
    (stored.len() > LEGACY_SALT_BYTES).then(|| format!("{LEGACY}:{}:{}", algorithm.as_str(), hex(stored)))
}

/// Converts a dashboard user's password hash stored by EMQ X 4.4: four bytes of salt, then the 16 bytes of an MD5 digest.
/// Hashes from [`export_hash`] are recognised.
pub fn import_dashboard_hash(stored: &[u8]) -> Option<String> {
    match stored.split_at_checked(LEGACY_SALT_BYTES) {
        Some((salt, digest)) if digest.len() == 16 => {
            Some(format!("{LEGACY}:md5:{}", hex(&[salt, hex(digest).as_bytes()].concat())))
        }
        _ => std::str::from_utf8(stored).ok().filter(|text| is_self_describing(text)).map(str::to_owned),
    }
}

/// Converts four bytes of salt, followed by the 32 bytes of the SHA-256 digest of salt and password.
pub fn import_salted_sha256(stored: &[u8]) -> Option<String> {
    let (salt, digest) = stored.split_at_checked(LEGACY_SALT_BYTES)?;
    import_hash(HashScheme::Digest(LegacyHash::Sha256, SaltPosition::Before), hex(digest).as_bytes(), salt).ok()
}

/// Returns a hash in the format that EMQ X 4.4 stores. Our other hashes have no such format and are returned as text, so in
/// 4.4 no password matches them.
pub fn export_hash(hash: &str) -> Vec<u8> {
    let digits = hash.strip_prefix(LEGACY).and_then(|rest| rest.rsplit_once(':'));
    digits.and_then(|(_, digits)| unhex(digits)).unwrap_or_else(|| hash.as_bytes().to_vec())
}

/// Like [`export_hash`], for the password hash of a dashboard user.
pub fn export_dashboard_hash(hash: &str) -> Vec<u8> {
    let stored = export_hash(hash);
    let raw = |stored: &[u8]| {
        let (salt, digits) = stored.split_at_checked(LEGACY_SALT_BYTES)?;
        let digest = std::str::from_utf8(digits).ok().filter(|digits| digits.len() == 32).and_then(unhex)?;
        Some([salt, &digest].concat())
    };
    raw(&stored).unwrap_or(stored)
}

/// Returns whether the text is an argon2id hash with bounded time and memory costs. The text may come from an imported file.
pub fn is_bounded_argon2id_hash(text: &str) -> bool {
    let parsed = PasswordHash::new(text).ok().filter(|hash| hash.algorithm == Algorithm::Argon2id.ident());
    let params = parsed.filter(|hash| hash.hash.is_some()).and_then(|hash| Params::try_from(&hash).ok());
    let params = params.or_else(|| LongSaltHash::parse(text).map(|hash| hash.params));
    params.is_some_and(|params| params.m_cost() <= 65_536 && params.t_cost() <= 10 && params.p_cost() <= 4)
}

/// True if the hash has a format of EMQ X 4.4. Such a hash is verified in microseconds.
pub fn is_legacy(hash: &str) -> bool {
    hash.starts_with(LEGACY)
}

/// Returns whether the text is a hash that names its scheme and has bounded costs. The text may come from an imported file.
pub fn is_self_describing(text: &str) -> bool {
    StoredHash::parse(text).is_some()
        || is_bounded_argon2id_hash(text)
        || GoAuthHash::parse(text.as_bytes()).is_some_and(|hash| hash.is_bounded())
}

/// True if the hash is verified in microseconds.
pub fn is_fast(hash: &str) -> bool {
    is_legacy(hash) || StoredHash::parse(hash).is_some_and(|stored| !scheme::is_slow(stored.scheme))
}

/// Hashes the password of a built-in user. Returns `None` if the password is too long, or the scheme too costly.
pub fn hash_with(algorithm: UserHash, password: &str) -> Option<String> {
    match algorithm {
        _ if password.len() > PASSWORD_BYTES_MAX => None,
        UserHash::Argon2id => hash(password.as_bytes()),
        UserHash::Sha256 => Some(quick_hash(password)),
        UserHash::Scheme(scheme) => scheme::hash(scheme, password.as_bytes()),
    }
}

/// Hashes a password with salted SHA-256, as 4.4 does. That is enough for a random password, or one in the configuration.
pub fn quick_hash(password: &str) -> String {
    let salt = platform::random::bytes::<LEGACY_SALT_BYTES>();
    let digest = digest(LegacyHash::Sha256, &[&salt, password.as_bytes()].concat());
    format!("{LEGACY}:{}:{}", LegacyHash::Sha256.as_str(), hex(&[&salt[..], &digest].concat()))
}

/// Hashes a password. This takes some milliseconds and 19 MiB. Returns `None` if the password is too long.
pub fn hash(password: &[u8]) -> Option<String> {
    if password.len() > PASSWORD_BYTES_MAX {
        return None;
    }
    Some(hasher().hash_password_with_salt(password, &platform::random::bytes::<16>()).ok()?.to_string())
}

/// True if the hash was made from this password. No password matches a hash in an unknown format.
pub fn verify(hash: &str, password: &[u8]) -> bool {
    if password.len() > PASSWORD_BYTES_MAX {
        return false;
    }
    if let Some(rest) = hash.strip_prefix(LEGACY).and_then(|rest| rest.strip_prefix(':')) {
        let parsed = rest.split_once(':').and_then(|(word, stored)| Some((LegacyHash::parse(word)?, unhex(stored)?)));
        return parsed.is_some_and(|(algorithm, stored)| verify_legacy(algorithm, &stored, password));
    }
    if let Some(stored) = StoredHash::parse(hash) {
        return scheme::matches(stored.scheme, &stored.hash, &stored.salt, password) == Ok(true);
    }
    if let Some(stored) = GoAuthHash::parse(hash.as_bytes()) {
        return stored.matches(password) == Ok(true);
    }
    let Ok(parsed) = PasswordHash::new(hash) else {
        return LongSaltHash::parse(hash).is_some_and(|hash| hash.matches(password));
    };
    hasher().verify_password(password, &parsed).is_ok()
}

fn verify_legacy(algorithm: LegacyHash, stored: &[u8], password: &[u8]) -> bool {
    let Some((salt, rest)) = stored.split_at_checked(LEGACY_SALT_BYTES) else { return false };
    let salted = digest(algorithm, &[salt, password].concat());
    let has_no_salt = salted.len() == stored.len();
    let (given, stored) = if has_no_salt { (digest(algorithm, password), stored) } else { (salted, rest) };
    constant_time_eq(&given, stored)
}

/// Compares in constant time, so that the duration does not reveal the position of the first difference.
pub(crate) fn constant_time_eq(given: &[u8], stored: &[u8]) -> bool {
    given.len() == stored.len() && given.iter().zip(stored).fold(0, |diff, (a, b)| diff | (a ^ b)) == 0
}

fn hasher() -> Argon2<'static> {
    Argon2::new(Algorithm::Argon2id, Version::V0x13, Params::default())
}

/// Returns lower-case hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

#[cfg(test)]
mod tests {
    use sha2::Digest;

    use super::*;

    #[test]
    fn a_salted_raw_digest_is_verified_and_survives_an_export() {
        let stored = [b"4f95".as_slice(), &sha2::Sha256::digest(b"4f95public")].concat();
        let hash = import_salted_sha256(&stored).expect("36 bytes");
        assert!(verify(&hash, b"public") && !verify(&hash, b"Public") && is_fast(&hash));
        assert_eq!(import_dashboard_hash(&export_dashboard_hash(&hash)).as_ref(), Some(&hash));
        assert_eq!(import_legacy_hash(LegacyHash::Plain, &export_hash(&hash)), Some(hash));
        assert_eq!(import_salted_sha256(&stored[1..]), None);
    }

    #[test]
    fn only_the_right_password_matches_a_hash() {
        let hashed = hash(b"public").expect("short enough");
        assert!(hashed.starts_with("$argon2id$"));
        assert!(verify(&hashed, b"public"));
        assert!(!verify(&hashed, b"Public"));
        assert!(!verify("", b""));
        assert!(!verify("emqx4:sha256:zz", b""));
        assert!(hash(&[b'x'; PASSWORD_BYTES_MAX + 1]).is_none());
    }

    #[test]
    fn hashes_of_emqx_4_4_are_verified() {
        let stored = [b"salt".as_slice(), hex(&sha2::Sha256::digest(b"saltpublic")).as_bytes()].concat();
        let sha256 = import_legacy_hash(LegacyHash::Sha256, &stored).expect("long enough");
        assert!(verify(&sha256, b"public"));
        assert!(!verify(&sha256, b"publik"));
        let unsalted = hex(&sha2::Sha256::digest(b"public")).into_bytes();
        let unsalted = import_legacy_hash(LegacyHash::Sha256, &unsalted).expect("long enough");
        assert!(verify(&unsalted, b"public") && !verify(&unsalted, b"publik"));
        // The salt is before the text that is not hashed, and part of it.
        let plain = import_legacy_hash(LegacyHash::Plain, b"saltsaltpublic").expect("long enough");
        assert!(verify(&plain, b"public"));
        assert!(!verify(&plain, b"saltpublic") && !verify(&plain, b"saltsaltpublic"));
        assert_eq!(import_legacy_hash(LegacyHash::Md5, b"salt"), None);
    }

    #[test]
    fn the_settings_name_the_hash_of_4_4() {
        let root = tempfile::tempdir().expect("a directory");
        for (variables, expected) in
            [(vec![], LegacyHash::Sha256), (vec![("EMQX_AUTH__MNESIA__PASSWORD_HASH", "md5")], LegacyHash::Md5)]
        {
            let settings = config::load(root.path(), &config::Environment::from_pairs(variables));
            assert_eq!(LegacyHash::from_settings(&settings.expect("valid settings")), expected);
        }
    }

    #[test]
    fn exported_hashes_come_back_whatever_the_settings_are() {
        let own = hash(b"public").expect("short enough");
        let salted = |digits: String| [b"salt".as_slice(), digits.as_bytes()].concat();
        let old = salted(hex(&sha2::Sha256::digest(b"saltpublic")));
        let old = import_legacy_hash(LegacyHash::Sha256, &old).expect("long enough");
        let short =
            import_legacy_hash(LegacyHash::Md5, &salted(hex(&md5::Md5::digest(b"saltpublic")))).expect("long enough");
        for hash in [&own, &old, &short] {
            let again = import_legacy_hash(LegacyHash::Sha512, &export_hash(hash)).expect("it was a hash");
            assert!(again == *hash && verify(&again, b"public"), "{again}");
        }
        let of_dashboard = [b"salt".as_slice(), &md5::Md5::digest(b"saltpublic")].concat();
        let hash = import_dashboard_hash(&of_dashboard).expect("20 bytes");
        assert!(verify(&hash, b"public") && !verify(&hash, b"Public"));
        assert_eq!(export_dashboard_hash(&hash), of_dashboard);
        assert_eq!(import_dashboard_hash(&export_dashboard_hash(&own)), Some(own.clone()));
        assert_eq!(import_dashboard_hash(b"short"), None);
        let costly = own.replace("m=19456", "m=4194304");
        assert!(!is_bounded_argon2id_hash(&costly) && import_dashboard_hash(costly.as_bytes()).is_none());
    }
}
