//! Password hashes stored in external back ends, as their setting `password_hash` describes them.

use std::sync::LazyLock;

use config::{HashScheme, SaltPosition};
use connectors::Fault;
use tokio::sync::Semaphore;

use crate::passwords::{self, GoAuthHash, PASSWORD_BYTES_MAX, scheme};

/// Characters of the version, the cost and the salt at the beginning of a bcrypt hash.
const BCRYPT_SALT_CHARS: usize = 29;

/// Limits the number of slow hashes that are computed concurrently. Half of the cores stay free for the shards.
static SLOW: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2))));

/// The password hashing scheme of a plugin, which is as strict about the answer as EMQ X 4.4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PasswordHash(HashScheme);

impl PasswordHash {
    /// Parses a `password_hash` setting, such as `sha256` or `salt,md5`.
    ///
    /// # Errors
    /// A message for the operator, which the caller puts after the name of the setting.
    pub fn parse(setting: &str) -> Result<PasswordHash, String> {
        HashScheme::parse(setting).map(PasswordHash)
    }

    /// Returns whether a stored hash was made from this password, like [`matches_scheme`]. A missing password never matches.
    ///
    /// # Errors
    /// The setting needs a salt that the system has not sent, or the hash takes too long to compute.
    pub async fn matches(self, stored: &[u8], salt: Option<&[u8]>, password: Option<&[u8]>) -> Result<bool, Fault> {
        let Some(password) = password.filter(|password| password.len() <= PASSWORD_BYTES_MAX) else {
            return Ok(false);
        };
        if let Some(matches) = matches_own_scheme(stored, password).await {
            return matches;
        }
        let needs_salt =
            !matches!(self.0, HashScheme::Digest(_, SaltPosition::None) | HashScheme::Bcrypt { has_salt: false, .. });
        let salt = match salt {
            // An unexpected salt means that the query and the setting do not match. EMQ X 4.4 refuses such clients too.
            Some(_) if !needs_salt => return Ok(false),
            None if needs_salt => {
                return Err(Fault::BadAnswer("password_hash needs a salt, but the answer has none".into()));
            }
            salt => salt.unwrap_or_default(),
        };
        let is_well_formed = match self.0 {
            HashScheme::Bcrypt { has_salt, .. } => {
                !has_salt || (salt.len() == BCRYPT_SALT_CHARS && stored.starts_with(salt))
            }
            HashScheme::Digest(config::DigestAlgorithm::Plain, _) => true,
            _ => !stored.iter().any(u8::is_ascii_uppercase),
        };
        Ok(is_well_formed && matches_scheme(self.0, stored, salt, password).await?)
    }
}

/// Returns whether a stored hash was made from this password. A salt that the scheme does not need is ignored.
/// A hash of mosquitto-go-auth names its own scheme.
///
/// bcrypt and pbkdf2 are slow on purpose, so they run on other threads, using at most half of the cores. Needs a tokio runtime.
///
/// # Errors
/// The hash takes too long to compute.
pub(crate) async fn matches_scheme(
    hash: HashScheme,
    stored: &[u8],
    salt: &[u8],
    password: &[u8],
) -> Result<bool, Fault> {
    if password.len() > PASSWORD_BYTES_MAX {
        return Ok(false);
    }
    if let Some(matches) = matches_own_scheme(stored, password).await {
        return matches;
    }
    let matches = if scheme::is_slow(hash) {
        let [stored, salt, password] = [stored, salt, password].map(<[u8]>::to_vec);
        compute_slow_hash(move || scheme::matches(hash, &stored, &salt, &password)).await?
    } else {
        scheme::matches(hash, stored, salt, password)
    };
    matches.map_err(Fault::BadAnswer)
}

/// Like [`matches_scheme`], for a hash of mosquitto-go-auth that names its scheme. Returns `None` for any other.
async fn matches_own_scheme(stored: &[u8], password: &[u8]) -> Option<Result<bool, Fault>> {
    if let Some(hash) = GoAuthHash::parse(stored) {
        return Some(matches_go_auth(hash, password).await);
    }
    let hash = str::from_utf8(stored).ok().filter(|it| it.starts_with("$argon2id$"))?.trim_end().to_owned();
    if !passwords::is_bounded_argon2id_hash(&hash) {
        return Some(Err(Fault::BadAnswer("an argon2id hash is damaged, or costs more than m=65536,t=10,p=4".into())));
    }
    let password = password.to_vec();
    Some(compute_slow_hash(move || passwords::verify(&hash, &password)).await)
}

/// Like [`matches_scheme`], for a hash that is parsed.
pub(crate) async fn matches_go_auth(hash: GoAuthHash, password: &[u8]) -> Result<bool, Fault> {
    let password = password.to_vec();
    compute_slow_hash(move || hash.matches(&password)).await?.map_err(Fault::BadAnswer)
}

/// Computes a slow hash on a blocking thread, once the concurrency limit allows it.
async fn compute_slow_hash<T: Send + 'static>(compute: impl FnOnce() -> T + Send + 'static) -> Result<T, Fault> {
    let failed = || Fault::BadAnswer("a password hash could not be computed".into());
    let turn = SLOW.acquire().await.map_err(|_| failed())?;
    let work = move || {
        // Hold the permit until the hash is computed, even if the caller no longer waits.
        let _turn = turn;
        compute()
    };
    platform::task::spawn_blocking(work).await.map_err(|_| failed())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(setting: &str, stored: &str, salt: Option<&str>, password: &str) -> Option<bool> {
        let hash = PasswordHash::parse(setting).expect("a hash");
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(hash.matches(stored.as_bytes(), salt.map(str::as_bytes), Some(password.as_bytes()))).ok()
    }

    #[test]
    fn an_argon2id_hash_needs_no_setting_and_has_bounded_costs() {
        let hash = "$argon2id$v=19$m=4096,t=3,p=2$MDEyMzQ1Njc4OWFiY2RlZg$8xZBAjs5BhUhxHy4N4TlCNrvIKP3ibOJL+9/J/zsHwY";
        for setting in ["plain", "sha256", "salt,sha256", "bcrypt"] {
            let outcomes = ["secret", "other", hash].map(|password| matches(setting, hash, None, password));
            assert_eq!(outcomes, [Some(true), Some(false), Some(false)], "{setting}");
        }
        assert_eq!(matches("sha256", &hash.replace("4096", "4194304"), None, "secret"), None);
    }

    #[test]
    fn passwords_match_hashes_that_other_programs_have_made() {
        let bcrypt = "$2a$06$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe";
        let sha256 = "5d5b09f6dcb2d53a5fffc60c4ac0d55fabdf556069d6631545f42aa6e3500f2e";
        let key = "cdedb5281bb2f801565a1122b2563515";
        let athena = Some("ATHENA.MIT.EDUraeburn");
        for (setting, stored, salt, password) in [
            ("plain", "p, w", None, "p, w"),
            ("md5", "1bc29b36f623ba82aaf6724fd3b16718", None, "md5"),
            ("sha", "d8f4590320e1343a915b6394170650a8f35d6926", None, "sha"),
            ("sha256", sha256, None, "sha256"),
            ("salt,sha256", sha256, Some("sha"), "256"),
            ("sha256, salt", sha256, Some("256"), "sha"),
            ("salt,plain", "saltpw", Some("salt"), "pw"),
            ("bcrypt", bcrypt, None, "a"),
            ("bcrypt", &bcrypt.replace("2a", "2y"), None, "a"),
            ("salt,bcrypt", bcrypt, Some(&bcrypt[..29]), "a"),
            ("pbkdf2,sha,1,16", key, athena, "password"),
        ] {
            assert_eq!(matches(setting, stored, salt, password), Some(true), "{setting}");
            assert_eq!(matches(setting, stored, salt, "other"), Some(false), "{setting}");
            assert_eq!(matches(setting, stored, salt, ""), Some(false), "{setting}");
            assert_eq!(matches(setting, "", salt, ""), Some(setting == "plain"), "{setting}");
        }
        assert_eq!(matches("sha256", &sha256.to_uppercase(), None, "sha256"), Some(false));
        assert_eq!(matches("sha256", sha256, Some("x"), "sha256"), Some(false));
        assert_eq!(matches("salt,bcrypt", bcrypt, Some("$2a$06$"), "a"), Some(false));
        assert_eq!(matches("salt,sha256", sha256, None, "sha256"), None);
        assert_eq!(matches("bcrypt", &bcrypt.replace("$06$", "$31$"), None, "a"), None);
    }

    #[test]
    fn pbkdf2_works_with_each_mac() {
        for (mac, key) in [
            ("md5", "042407b552be345ad6eee2cf2f7ed01dd9662d8f"),
            ("ripemd160", "768dcc27b7bfdef794a1ff9d935090fcf598555e"),
            ("sha", "ea6c014dc72d6f8ccd1ed92ace1d41f0d8de8957"),
            ("sha224", "93200ffa96c5776d38fa10abdf8f5bfc0054b971"),
            ("sha256", "ae4d0c95af6b46d32d0adff928f06dd02a303f8e"),
            ("sha384", "54f775c6d790f21930459162fc535dbf04a93918"),
            ("sha512", "e1d9c16aa681708a45f5c7c4e215ceb66e011a2e"),
        ] {
            let setting = format!("pbkdf2,{mac},2,20");
            assert_eq!(matches(&setting, key, Some("salt"), "password"), Some(true), "{mac}");
        }
        assert!(PasswordHash::parse("pbkdf2,md4,2,20").is_ok());
    }

    #[test]
    fn words_that_are_no_hash_are_refused() {
        for setting in ["", "sha-256", "salt", "salt,salt", "salt,sha256,salt", "pbkdf2,sha256", "pbkdf2,sha3,1,20"] {
            assert!(PasswordHash::parse(setting).expect_err("no hash").contains(setting));
        }
        assert!(PasswordHash::parse("pbkdf2,sha,0,20").is_err());
        assert!(PasswordHash::parse("pbkdf2,sha,1,0").is_err());
    }

    #[tokio::test]
    async fn a_client_without_a_password_is_refused() {
        for setting in ["plain", "sha256", "salt,sha256", "bcrypt", "pbkdf2,sha,1,16"] {
            let hash = PasswordHash::parse(setting).expect("a hash");
            assert_eq!(hash.matches(b"", None, None).await, Ok(false), "{setting}");
        }
    }
}
