//! Hashes of argon2id with a salt of more than 48 bytes. libargon2 writes them, and the parser of the crate `argon2` refuses them.

use argon2::{Algorithm, Argon2, Params, Version};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::constant_time_eq;

const TEXT_BYTES_MAX: usize = 1_024;

pub(super) struct LongSaltHash {
    pub params: Params,
    salt: Vec<u8>,
    hash: Vec<u8>,
}

impl LongSaltHash {
    /// Parses `$argon2id$v=19$m=…,t=…,p=…$SALT$HASH`.
    pub fn parse(text: &str) -> Option<LongSaltHash> {
        let rest = text.strip_prefix("$argon2id$v=19$m=").filter(|_| text.len() <= TEXT_BYTES_MAX)?;
        let [costs, salt, hash] = rest.split('$').collect::<Vec<_>>()[..] else { return None };
        let (memory, rest) = costs.split_once(",t=")?;
        let (rounds, lanes) = rest.split_once(",p=")?;
        let (salt, hash) = (STANDARD_NO_PAD.decode(salt).ok()?, STANDARD_NO_PAD.decode(hash).ok()?);
        let lanes: u8 = lanes.parse().ok()?;
        let params = Params::new(memory.parse().ok()?, rounds.parse().ok()?, lanes.into(), Some(hash.len())).ok()?;
        (salt.len() > 48).then_some(LongSaltHash { params, salt, hash })
    }

    pub fn matches(self, password: &[u8]) -> bool {
        let mut given = vec![0; self.hash.len()];
        let hasher = Argon2::new(Algorithm::Argon2id, Version::V0x13, self.params);
        hasher.hash_password_into(password, &self.salt, &mut given).is_ok() && constant_time_eq(&given, &self.hash)
    }
}

#[cfg(test)]
mod tests {
    use crate::passwords::{is_self_describing, verify};

    /// libargon2 has made this hash.
    const HASH: &str = "$argon2id$v=19$m=64,t=1,p=1$vuDO5hhnTDHLheISI9PrM456iO3M+xYV+mvPBJsYbuxu+sBowakMgWPiOSDC5dDvzkwo+T7v2GcXdQvMiqbSaA$EwSVdARt2/DfmTEtQz3md03ItAtZ+ynHIUfdyzUxjVugnQGD4PHQVwkA5PUQ0ucYwoXicfwCNy4djuIbZw48Xg";

    #[test]
    fn a_hash_with_a_salt_of_64_bytes_is_verified_within_the_same_limits() {
        assert!(is_self_describing(HASH) && verify(HASH, b"secret") && !verify(HASH, b"Secret"));
        assert!(!is_self_describing(&HASH.replace("m=64", "m=4194304")));
    }
}
