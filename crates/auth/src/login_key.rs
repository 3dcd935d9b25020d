//! The secret of `node.login_key_file`, and the password digests that it keys (decisions/access.md#password-hashes-and-keyed-digests).

use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use config::Settings;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

const FILE_BYTES_MIN: usize = 32;
const FILE_BYTES_MAX: usize = 1 << 20;

/// A key for digests. It cannot be printed or serialized.
pub(crate) struct LoginKey {
    mac: Hmac<Sha256>,
    /// A public fingerprint, which tells keys apart.
    pub id: u64,
}

impl LoginKey {
    pub fn new(secret: &[u8]) -> LoginKey {
        let mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
        let id = u64::from_be_bytes(prefix(&mac.clone().chain_update(b"id").finalize().into_bytes()));
        LoginKey { mac, id }
    }

    /// Reads the key, if the settings name one. The error is a text for the operator.
    pub fn from_settings(settings: &Settings) -> Result<Option<LoginKey>, String> {
        let Some(path) = &settings.node.login_key_file else { return Ok(None) };
        let explain =
            |why| format!("node.login_key_file {} is not used, so first logins are slow: {why}", path.display());
        LoginKey::read(path, &settings.node.data_dir).map(Some).map_err(explain)
    }

    fn read(path: &Path, data_dir: &Path) -> Result<LoginKey, String> {
        let path = path.canonicalize().map_err(|error| error.to_string())?;
        // A pipe might never open, and a device gives other bytes each time.
        if !path.is_file() {
            return Err("it is no regular file".into());
        }
        if data_dir.canonicalize().is_ok_and(|data| path.starts_with(data)) {
            return Err("it is in the data directory, so each copy of the data would have it".into());
        }
        let mut secret = Vec::new();
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut secret));
        match read.map_err(|error| error.to_string())? {
            bytes @ ..FILE_BYTES_MIN => Err(format!("it has {bytes} bytes, and a key needs {FILE_BYTES_MIN}")),
            FILE_BYTES_MIN..=FILE_BYTES_MAX => Ok(LoginKey::new(&secret)),
            _ => Err("it is larger than 1 MB, so it is hardly a key".into()),
        }
    }

    /// Returns the digest of a password. It is valid only with this stored hash.
    pub fn digest(&self, hash: &str, password: &[u8]) -> u128 {
        let parts = [&(hash.len() as u64).to_be_bytes()[..], hash.as_bytes(), &significant_bytes(hash, password)];
        u128::from_be_bytes(prefix(&parts.iter().fold(self.mac.clone(), Mac::chain_update).finalize().into_bytes()))
    }
}

/// Returns a fingerprint of a stored hash. It needs no key, so every node can tell that a digest is out of date.
pub(crate) fn hash_id(hash: &str) -> u128 {
    u128::from_be_bytes(prefix(&Sha256::digest(hash)))
}

/// Returns the password as its hash sees it, so that a digest accepts the same passwords. bcrypt repeats or cuts a password to
/// 72 bytes, and PBKDF2 pads it with zeros to a block.
fn significant_bytes<'a>(hash: &str, password: &'a [u8]) -> Cow<'a, [u8]> {
    let block = || if hash.contains(",sha384") || hash.contains(",sha512") { 128 } else { 64 };
    if hash.starts_with("$2") {
        password.iter().copied().chain([0]).cycle().take(72).collect()
    } else if password.ends_with(&[0]) && hash.contains(":pbkdf2,") && password.len() <= block() {
        password[..password.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)].into()
    } else {
        password.into()
    }
}

fn prefix<const N: usize>(digest: &[u8]) -> [u8; N] {
    std::array::from_fn(|at| digest[at])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::{hash_with, verify};

    #[test]
    fn any_file_of_32_bytes_is_a_key_and_each_refusal_has_its_cause() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = dir.path().join("data");
        std::fs::create_dir(&data).expect("a directory");
        for (name, bytes) in [("key", 32), ("long", 1 << 20), ("short", 31), ("huge", 2 << 20), ("data/key", 32)] {
            std::fs::write(dir.path().join(name), vec![0xff; bytes]).expect("a file");
        }
        let read = |name| LoginKey::read(&dir.path().join(name), &data).map(|key| key.id);
        assert_ne!(read("key").expect("a key"), read("long").expect("a key"));
        for (name, cause) in [
            ("short", "31 bytes"),
            ("huge", "larger than 1 MB"),
            ("missing", "No such file"),
            ("/dev/urandom", "no regular file"),
            (".", "no regular file"),
            ("data/key", "in the data directory"),
        ] {
            assert!(read(name).expect_err(name).contains(cause), "{name}");
        }
    }

    #[test]
    fn a_digest_accepts_the_same_passwords_as_its_hash() {
        let key = LoginKey::new(b"key");
        let passwords = ["x".into(), "x\0".into(), "x\0x".into(), "x".repeat(71), "x".repeat(72), "x".repeat(73)];
        for scheme in ["bcrypt,4", "pbkdf2,sha256,2", "pbkdf2,sha512,2"] {
            for set in &passwords {
                let hash = hash_with(config::UserHash::parse(scheme).expect(scheme), set).expect(scheme);
                for given in passwords.iter().chain([&format!("{set}\0")]).map(String::as_bytes) {
                    let is_same = key.digest(&hash, given) == key.digest(&hash, set.as_bytes());
                    assert_eq!(is_same, verify(&hash, given), "{scheme} {set:?} {given:?}");
                }
            }
        }
    }
}
