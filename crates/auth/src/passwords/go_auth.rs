//! The PBKDF2 hashes of the plugin mosquitto-go-auth (decisions/migration.md#readers-bound-their-work).
//!
//! A setting of that plugin says whether a salt is Base64 or counts as it is written. The hash does not, so both are tried.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use config::HashScheme;

use super::{hex, scheme};

const TEXT_BYTES_MAX: usize = 1_024;
/// Wrong passwords would match a shorter key by chance.
const KEY_BYTES_MIN: usize = 8;
const TOO_COSTLY: &str = "a PBKDF2 hash has too many iterations";

pub struct GoAuthHash {
    text: Vec<u8>,
    scheme: HashScheme,
    /// The possible salts, the plugin's default first.
    salts: Vec<Vec<u8>>,
    /// The key in hexadecimal digits.
    key: String,
}

impl GoAuthHash {
    /// Parses `PBKDF2$MAC$ROUNDS$SALT$KEY` or `$pbkdf2-sha512$i=ROUNDS,l=BYTES$SALT$KEY`. The salt need not be UTF-8.
    pub fn parse(text: &[u8]) -> Option<GoAuthHash> {
        let rest = text.strip_prefix(b"$").unwrap_or(text);
        if text.len() > TEXT_BYTES_MAX || !rest.get(..6)?.eq_ignore_ascii_case(b"pbkdf2") {
            return None;
        }
        let fields: Vec<&[u8]> = rest.split(|byte| *byte == b'$').collect();
        let (mac, rounds, salt, key, base64) = match fields[..] {
            [b"PBKDF2", mac @ (b"sha256" | b"sha512"), rounds, salt, key] => {
                (str::from_utf8(mac).ok()?, str::from_utf8(rounds).ok()?, salt, key, &STANDARD)
            }
            [b"pbkdf2-sha512", options, salt, key] => {
                let rounds = str::from_utf8(options).ok()?.split(',').find_map(|it| it.strip_prefix("i="))?;
                ("sha512", rounds, salt, key, &STANDARD_NO_PAD)
            }
            _ => return None,
        };
        let rounds: u32 = rounds.parse().ok()?;
        let key = base64.decode(key.trim_ascii_end()).ok().filter(|key| key.len() >= KEY_BYTES_MIN)?;
        let scheme = HashScheme::parse(&format!("pbkdf2,{mac},{rounds},{}", key.len())).ok()?;
        let salts = base64.decode(salt).into_iter().chain([salt.to_vec()]).collect();
        Some(GoAuthHash { text: text.to_vec(), scheme, salts, key: hex(&key) })
    }

    pub(super) fn is_bounded(&self) -> bool {
        scheme::is_bounded(self.scheme)
    }

    /// Returns the stored form for a built-in user: the text itself, unless its salt has only one meaning.
    ///
    /// # Errors
    /// The costs are too high.
    pub fn import(&self) -> Result<String, String> {
        match &self.salts[..] {
            _ if !self.is_bounded() => Err(TOO_COSTLY.to_owned()),
            [salt] => scheme::import_hash(self.scheme, self.key.as_bytes(), salt),
            _ => Ok(String::from_utf8_lossy(&self.text).into_owned()),
        }
    }

    pub(crate) fn matches(&self, password: &[u8]) -> Result<bool, String> {
        if !self.is_bounded() {
            return Err(TOO_COSTLY.to_owned());
        }
        Ok(self.salts.iter().any(|salt| scheme::matches(self.scheme, self.key.as_bytes(), salt, password) == Ok(true)))
    }
}

#[cfg(test)]
mod tests {
    use config::UserHash;

    use super::*;
    use crate::Kind;
    use crate::back_end::password_hash::{PasswordHash, matches_scheme};
    use crate::passwords::{is_fast, is_self_describing, verify};
    use crate::user_file::{self, Format, RowSecret, SecretColumn, SuperuserWords};

    /// Python's `hashlib` has made these of `secret`. The salts of the third and the fourth count as they are written.
    const HASHES: [&str; 5] = [
        "PBKDF2$sha512$3$MDEyMzQ1Njc4OWFiY2RlZg==$rvmWU+Pqlce4HK4Gks74s4zCmehHLTS2qqnN4ODdxcN9WVkNq+PPC1Z1w+3KV3QQhQHvja3cNCqDM/anTRTkNg==",
        "PBKDF2$sha256$3$MDEyMzQ1Njc4OWFiY2RlZg==$p6BNsVh7s4B2CbFZYAtwjhZyDerK2a2uvUnyPdkLU/k=",
        "PBKDF2$sha256$3$0123456789abcdef$p6BNsVh7s4B2CbFZYAtwjhZyDerK2a2u",
        "PBKDF2$sha512$3$a-salt!$9DbxX9hNFFSHx4UdLoGtt3/JXGif3e/mus4wKnlwl5I=",
        "$pbkdf2-sha512$i=3,l=32$MDEyMzQ1Njc4OWFiY2RlZg$rvmWU+Pqlce4HK4Gks74s4zCmehHLTS2qqnN4ODdxcM",
    ];

    #[tokio::test]
    async fn back_ends_accept_each_form_whatever_their_scheme_is() {
        for setting in ["plain", "sha256", "salt,sha256", "bcrypt", "pbkdf2,sha,1,16"] {
            let (plugin, named) = (PasswordHash::parse(setting).unwrap(), HashScheme::parse(setting).unwrap());
            for hash in HASHES.map(str::as_bytes) {
                for (password, is_right) in [(&b"secret"[..], true), (&b"Secret"[..], false), (hash, false)] {
                    assert_eq!(plugin.matches(hash, None, Some(password)).await, Ok(is_right), "{setting}");
                    assert_eq!(matches_scheme(named, hash, b"", password).await, Ok(is_right), "{setting}");
                }
            }
        }
    }

    #[test]
    fn a_file_of_users_may_have_each_form() {
        let rows = HASHES.map(|hash| format!("u,\"{hash}\"\n")).concat();
        for scheme in ["argon2id", "sha256", "bcrypt"] {
            let (hash, superusers) = (UserHash::parse(scheme).unwrap(), SuperuserWords::OnlyTrue);
            let format = Format { kind: Kind::Username, column: SecretColumn::Any, hash, superusers };
            let file = user_file::read(format!("user_id,password_hash\n{rows}").as_bytes(), format).unwrap();
            assert_eq!(file.users.len(), HASHES.len());
            for user in file.users {
                let RowSecret::Hash(hash) = user.secret else { panic!("line {} has no hash", user.line) };
                assert!(is_self_describing(&hash) && !is_fast(&hash), "{hash}");
                assert!(verify(&hash, b"secret") && !verify(&hash, b""), "{hash}");
            }
        }
    }

    #[test]
    fn a_hash_without_a_key_or_with_huge_costs_matches_nothing() {
        let with_rounds = |rounds: &str| HASHES[0].replace("$3$", rounds);
        for hash in [with_rounds("$4000000000$"), with_rounds("$0$"), "PBKDF2$sha512$3$c2FsdA==$".to_owned()] {
            assert!(!is_self_describing(&hash) && !verify(&hash, b"secret"), "{hash}");
            assert!(GoAuthHash::parse(hash.as_bytes()).is_none_or(|parsed| parsed.import().is_err()));
        }
    }
}
