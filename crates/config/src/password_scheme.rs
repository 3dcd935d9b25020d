//! The names of password hashes in settings, such as `sha256,salt`. The crate `auth` computes them.

use std::fmt;
use std::ops::RangeInclusive;

/// Cost of new bcrypt hashes, unless the setting names one.
const BCRYPT_COST: u32 = 10;
/// Longest accepted key of pbkdf2, in bytes.
const KEY_BYTES_MAX: usize = 1_024;

/// The way in which a password and a salt become a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashScheme {
    Digest(DigestAlgorithm, SaltPosition),
    /// A bcrypt hash contains its salt and cost, so `cost` counts only for new hashes. If `has_salt`, a back end also returns the
    /// salt in a separate column.
    Bcrypt {
        has_salt: bool,
        cost: u32,
    },
    Pbkdf2 {
        mac: Mac,
        rounds: u32,
        key_bytes: usize,
    },
}

/// A fast hash function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestAlgorithm {
    Plain,
    Md5,
    Sha,
    Sha256,
    Sha512,
}

/// Position of the salt in the text that is hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaltPosition {
    None,
    Before,
    After,
}

/// Hash function in the message authentication code of pbkdf2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mac {
    Md4,
    Md5,
    Ripemd160,
    Sha,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

/// The hash of new passwords of built-in users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserHash {
    #[default]
    Argon2id,
    /// Salted SHA-256, stored as EMQ X 4.4 does.
    Sha256,
    Scheme(HashScheme),
}

impl HashScheme {
    /// Accepted costs of bcrypt. Each increment doubles the time; a cost of 15 takes some seconds.
    pub const BCRYPT_COSTS: RangeInclusive<u32> = 4..=15;

    /// Parses a setting such as `sha256`, `salt,md5` or `bcrypt,10`.
    ///
    /// # Errors
    /// A message for the operator, which the caller puts after the name of the setting.
    pub fn parse(setting: &str) -> Result<HashScheme, String> {
        let words: Vec<&str> = setting.split(',').map(str::trim).collect();
        let digest = |word: &str, salt| DigestAlgorithm::parse(word).map(|hash| HashScheme::Digest(hash, salt));
        let parsed = match *words {
            ["bcrypt"] => Some(HashScheme::Bcrypt { has_salt: false, cost: BCRYPT_COST }),
            ["salt", "bcrypt"] | ["bcrypt", "salt"] => Some(HashScheme::Bcrypt { has_salt: true, cost: BCRYPT_COST }),
            ["bcrypt", cost] => {
                let cost = cost.parse().ok().filter(|cost| HashScheme::BCRYPT_COSTS.contains(cost));
                cost.map(|cost| HashScheme::Bcrypt { has_salt: false, cost })
            }
            ["pbkdf2", mac, rounds] => parse_pbkdf2(mac, rounds, None),
            ["pbkdf2", mac, rounds, bytes] => parse_pbkdf2(mac, rounds, Some(bytes)),
            [word] | [word, "unsalted"] => digest(word, SaltPosition::None),
            ["salt", word] => digest(word, SaltPosition::Before),
            [word, "salt"] => digest(word, SaltPosition::After),
            _ => None,
        };
        parsed.ok_or_else(|| {
            format!(
                "{setting} is no password hash; use plain, md5, sha, sha256, sha512 or bcrypt, each also with a salt \
                 (salt,sha256 or sha256,salt), or pbkdf2,MAC,ROUNDS,BYTES such as pbkdf2,sha256,1000,20"
            )
        })
    }
}

fn parse_pbkdf2(mac: &str, rounds: &str, bytes: Option<&str>) -> Option<HashScheme> {
    let mac = Mac::parse(mac)?;
    let rounds = rounds.parse().ok().filter(|rounds| *rounds > 0)?;
    let key_bytes = bytes.map_or(Some(mac.key_bytes()), |bytes| bytes.parse().ok());
    Some(HashScheme::Pbkdf2 { mac, rounds, key_bytes: key_bytes.filter(|bytes| (1..=KEY_BYTES_MAX).contains(bytes))? })
}

/// Writes a text that [`HashScheme::parse`] and [`UserHash::parse`] both read as this scheme. It is part of stored hashes.
impl fmt::Display for HashScheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            HashScheme::Digest(hash, SaltPosition::None) => write!(f, "{},unsalted", hash.as_str()),
            HashScheme::Digest(hash, SaltPosition::Before) => write!(f, "salt,{}", hash.as_str()),
            HashScheme::Digest(hash, SaltPosition::After) => write!(f, "{},salt", hash.as_str()),
            HashScheme::Bcrypt { has_salt: true, .. } => f.write_str("salt,bcrypt"),
            HashScheme::Bcrypt { cost, .. } => write!(f, "bcrypt,{cost}"),
            HashScheme::Pbkdf2 { mac, rounds, key_bytes } => write!(f, "pbkdf2,{},{rounds},{key_bytes}", mac.as_str()),
        }
    }
}

impl DigestAlgorithm {
    pub fn as_str(self) -> &'static str {
        match self {
            DigestAlgorithm::Plain => "plain",
            DigestAlgorithm::Md5 => "md5",
            DigestAlgorithm::Sha => "sha",
            DigestAlgorithm::Sha256 => "sha256",
            DigestAlgorithm::Sha512 => "sha512",
        }
    }

    /// Returns the algorithm of that name.
    pub fn parse(word: &str) -> Option<DigestAlgorithm> {
        [Self::Plain, Self::Md5, Self::Sha, Self::Sha256, Self::Sha512].into_iter().find(|it| it.as_str() == word)
    }
}

impl Mac {
    /// Each function with its name and the length of its output in bytes.
    const ALL: [(Mac, &'static str, usize); 8] = [
        (Mac::Md4, "md4", 16),
        (Mac::Md5, "md5", 16),
        (Mac::Ripemd160, "ripemd160", 20),
        (Mac::Sha, "sha", 20),
        (Mac::Sha224, "sha224", 28),
        (Mac::Sha256, "sha256", 32),
        (Mac::Sha384, "sha384", 48),
        (Mac::Sha512, "sha512", 64),
    ];

    /// Returns the function of that name.
    pub fn parse(word: &str) -> Option<Mac> {
        Mac::ALL.into_iter().find(|(_, name, _)| *name == word).map(|(mac, ..)| mac)
    }

    pub fn as_str(self) -> &'static str {
        Mac::ALL[self as usize].1
    }

    /// Returns the length of the function's output, which is the default length of the key.
    pub fn key_bytes(self) -> usize {
        Mac::ALL[self as usize].2
    }
}

impl UserHash {
    /// Parses `argon2id`, `sha256` or a [`HashScheme`].
    ///
    /// # Errors
    /// A message for the operator.
    pub fn parse(setting: &str) -> Result<UserHash, String> {
        let unknown = || {
            format!(
                "{setting} is no hash for new passwords; use argon2id, sha256, bcrypt,COST, pbkdf2,MAC,ROUNDS, or md5, \
                 sha, sha256, sha512 or plain with the place of the salt (salt,sha512 or sha512,salt or sha512,unsalted)"
            )
        };
        match setting {
            "argon2id" => Ok(UserHash::Argon2id),
            "sha256" => Ok(UserHash::Sha256),
            // The word `sha256` has a salt, so `sha512` must not silently lack one.
            word if DigestAlgorithm::parse(word).is_some() => Err(unknown()),
            scheme => HashScheme::parse(scheme).map(UserHash::Scheme).map_err(|_| unknown()),
        }
    }
}

impl fmt::Display for UserHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UserHash::Argon2id => f.write_str("argon2id"),
            UserHash::Sha256 => f.write_str("sha256"),
            UserHash::Scheme(scheme) => scheme.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheme_is_read_back_from_its_text() {
        for text in ["sha256,unsalted", "salt,md5", "plain,salt", "bcrypt,5", "salt,bcrypt", "pbkdf2,sha384,4096,20"] {
            assert_eq!(HashScheme::parse(text).map(|scheme| scheme.to_string()).as_deref(), Ok(text));
            assert_eq!(UserHash::parse(text), HashScheme::parse(text).map(UserHash::Scheme));
        }
        for (mac, name, bytes) in Mac::ALL {
            let scheme = HashScheme::parse(&format!("pbkdf2,{name},2"));
            assert_eq!((mac.as_str(), scheme), (name, Ok(HashScheme::Pbkdf2 { mac, rounds: 2, key_bytes: bytes })));
        }
    }

    #[test]
    fn words_that_are_no_hash_are_refused() {
        for text in ["", "sha-256", "salt", "salt,salt", "bcrypt,31", "pbkdf2,sha", "pbkdf2,sha,0", "pbkdf2,sha,1,0"] {
            assert!(HashScheme::parse(text).expect_err("no hash").contains(text));
        }
        assert!(UserHash::parse("sha512").is_err(), "the place of the salt is missing");
    }
}
