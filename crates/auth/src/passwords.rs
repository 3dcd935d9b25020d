//! Password hashes: argon2id for new ones by default, and the formats of EMQ X 4.4 for imported ones.
//!
//! Hashing and verifying take milliseconds on purpose: never call them on a shard thread or the control thread.

use argon2::password_hash::{PasswordHash, PasswordHasher, PasswordVerifier, SaltString};
use argon2::{Algorithm, Argon2, Params, Version};
use config::Settings;
use sha2::Digest;

/// Longest accepted password, in bytes.
pub const PASSWORD_BYTES_MAX: usize = 4_096;
/// First word of a hash in a format of EMQ X 4.4: `emqx4:ALGORITHM:HEX`.
const LEGACY: &str = "emqx4";
/// Length of the salt that precedes a digest of EMQ X 4.4. Digests from version 4.0 have no salt.
const LEGACY_SALT_BYTES: usize = 4;

/// Fast hash algorithm of EMQ X 4.4, as in `auth.mnesia.password_hash`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LegacyHash {
    Plain,
    Md5,
    Sha,
    Sha256,
    Sha512,
}

impl LegacyHash {
    fn as_str(self) -> &'static str {
        match self {
            LegacyHash::Plain => "plain",
            LegacyHash::Md5 => "md5",
            LegacyHash::Sha => "sha",
            LegacyHash::Sha256 => "sha256",
            LegacyHash::Sha512 => "sha512",
        }
    }

    /// Returns the algorithm that the settings name.
    pub fn from_settings(settings: &Settings) -> LegacyHash {
        LegacyHash::parse(&settings.access.password_hash).expect("the setting allows only these names")
    }

    /// Returns the algorithm of that name.
    pub fn parse(word: &str) -> Option<LegacyHash> {
        [LegacyHash::Plain, LegacyHash::Md5, LegacyHash::Sha, LegacyHash::Sha256, LegacyHash::Sha512]
            .into_iter()
            .find(|algorithm| algorithm.as_str() == word)
    }

    /// Returns whether `stored` has the format of a digest of this algorithm, with or without salt.
    fn matches_digest_format(self, stored: &[u8]) -> bool {
        let digits = match self {
            LegacyHash::Plain => return false,
            LegacyHash::Md5 => 32,
            LegacyHash::Sha => 40,
            LegacyHash::Sha256 => 64,
            LegacyHash::Sha512 => 128,
        };
        let salt = stored.len().checked_sub(digits).filter(|salt| [0, LEGACY_SALT_BYTES].contains(salt));
        salt.and_then(|salt| stored.get(salt..)).is_some_and(|digest| digest.iter().all(u8::is_ascii_hexdigit))
    }

    /// Returns the digest in hexadecimal digits, as EMQ X 4.4 stores it. For `plain`, the digest is the text itself.
    pub fn digest(self, text: &[u8]) -> Vec<u8> {
        match self {
            LegacyHash::Plain => text.to_vec(),
            LegacyHash::Md5 => hex(&md5::Md5::digest(text)).into_bytes(),
            LegacyHash::Sha => hex(&sha1::Sha1::digest(text)).into_bytes(),
            LegacyHash::Sha256 => hex(&sha2::Sha256::digest(text)).into_bytes(),
            LegacyHash::Sha512 => hex(&sha2::Sha512::digest(text)).into_bytes(),
        }
    }
}

/// Converts a hash stored by EMQ X 4.4: usually four bytes of salt, then the digest. Returns `None` if there is no digest.
///
/// `algorithm` comes from the settings. If the digest has the format of another algorithm, that algorithm is used, because
/// the old cluster may have had different settings. Hashes from [`export_hash`] are recognised.
pub fn import_legacy_hash(algorithm: LegacyHash, stored: &[u8]) -> Option<String> {
    if let Some(own) = std::str::from_utf8(stored).ok().filter(|text| is_bounded_argon2id_hash(text)) {
        return Some(own.to_owned());
    }
    let others = [LegacyHash::Md5, LegacyHash::Sha, LegacyHash::Sha256, LegacyHash::Sha512];
    let algorithm = match algorithm {
        LegacyHash::Plain => algorithm,
        named if named.matches_digest_format(stored) => named,
        named => others.into_iter().find(|other| other.matches_digest_format(stored)).unwrap_or(named),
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
        _ => std::str::from_utf8(stored).ok().filter(|text| is_bounded_argon2id_hash(text)).map(str::to_owned),
    }
}

/// Returns a hash in the format that EMQ X 4.4 stores. An argon2id hash has no such format and is returned as text, so in
/// 4.4 no password matches it.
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
    params.is_some_and(|params| params.m_cost() <= 65_536 && params.t_cost() <= 10 && params.p_cost() <= 4)
}

/// True if the hash has a format of EMQ X 4.4. Such a hash is verified in microseconds.
pub fn is_legacy(hash: &str) -> bool {
    hash.starts_with(LEGACY)
}

/// The hash algorithm for new passwords of built-in users and client ids: `auth.mnesia.new_passwords`.
#[derive(Clone, Copy)]
pub enum UserHash {
    Argon2id,
    Sha256,
}

impl UserHash {
    pub fn from_settings(settings: &Settings) -> UserHash {
        if settings.access.new_passwords == "sha256" { UserHash::Sha256 } else { UserHash::Argon2id }
    }

    /// Hashes a password with this algorithm. Returns `None` if the password is too long.
    pub fn hash(self, password: &str) -> Option<String> {
        match self {
            UserHash::Argon2id => hash(password.as_bytes()),
            UserHash::Sha256 => (password.len() <= PASSWORD_BYTES_MAX).then(|| quick_hash(password)),
        }
    }
}

/// Hashes a password with salted SHA-256, as 4.4 does. That is enough for a random password, or one in the configuration.
pub fn quick_hash(password: &str) -> String {
    let salt = platform::random::bytes::<LEGACY_SALT_BYTES>();
    let digest = LegacyHash::Sha256.digest(&[&salt, password.as_bytes()].concat());
    format!("{LEGACY}:{}:{}", LegacyHash::Sha256.as_str(), hex(&[&salt[..], &digest].concat()))
}

/// Hashes a password. This takes some milliseconds and 19 MiB. Returns `None` if the password is too long.
pub fn hash(password: &[u8]) -> Option<String> {
    if password.len() > PASSWORD_BYTES_MAX {
        return None;
    }
    let salt = SaltString::encode_b64(&platform::random::bytes::<16>()).ok()?;
    Some(hasher().hash_password(password, &salt).ok()?.to_string())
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
    let Ok(parsed) = PasswordHash::new(hash) else { return false };
    hasher().verify_password(password, &parsed).is_ok()
}

fn verify_legacy(algorithm: LegacyHash, stored: &[u8], password: &[u8]) -> bool {
    let Some((salt, digest)) = stored.split_at_checked(LEGACY_SALT_BYTES) else { return false };
    let salted = algorithm.digest(&[salt, password].concat());
    let has_no_salt = salted.len() == stored.len();
    let (given, stored) = if has_no_salt { (algorithm.digest(password), stored) } else { (salted, digest) };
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
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let pairs = text.as_bytes().chunks(2);
    pairs.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
