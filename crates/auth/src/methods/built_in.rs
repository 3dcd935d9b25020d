//! The login method of the built-in users: those that `emqx_ctl users` and the settings name, with a password hash for each.

mod verified;

use std::sync::{Arc, LazyLock};

use parking_lot::RwLock;

use crate::lists::Lists;
use crate::method::{Answer, Check, Denial, LoginRequest, Method, Work};
use crate::passwords::is_legacy;
use verified::Verified;

/// Hash that no password matches. A comparison with it costs as much as one with a new hash.
const STAND_IN: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$c3RhbmRpbnN0YW5kaW4$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// The users that the cluster keeps.
pub(crate) struct BuiltInUsers(Arc<RwLock<Lists>>);

impl BuiltInUsers {
    pub fn new(lists: Arc<RwLock<Lists>>) -> BuiltInUsers {
        BuiltInUsers(lists)
    }
}

impl Method for BuiltInUsers {
    fn name(&self) -> &'static str {
        "mnesia"
    }

    fn check(&self, request: &LoginRequest<'_>, _: &config::Zone) -> Check {
        let hashes = self.0.read().password_hashes(request.client_id, request.username);
        if hashes.is_empty() {
            Check::Done(Answer::Unknown)
        } else if request.password.is_none() {
            Check::Done(Answer::Deny(Denial::BadUserNameOrPassword))
        } else {
            Check::Slow(compare(hashes, request))
        }
    }
}

/// Compares the client's password with the hashes: one of them has to match.
pub(crate) fn compare(hashes: Vec<String>, request: &LoginRequest<'_>) -> Work {
    let hashes = pad(hashes, 1 + usize::from(request.username.is_some()));
    let password = request.password.unwrap_or_default().to_vec();
    Box::new(move |callback| {
        let matches = matches_one(&hashes, &password);
        callback(if matches { Answer::Allow(None) } else { Answer::Deny(Denial::BadUserNameOrPassword) });
    })
}

/// Adds stand-ins until there is an argon2id hash for each of the names that the client gave. So the time of a failed login
/// tells neither whether there is such a user nor which algorithm made its hash.
fn pad(mut hashes: Vec<String>, names: usize) -> Vec<String> {
    let costly = hashes.iter().filter(|hash| !is_legacy(hash)).count();
    hashes.extend(std::iter::repeat_n(STAND_IN.to_owned(), names.saturating_sub(costly)));
    hashes
}

fn matches_one(hashes: &[String], password: &[u8]) -> bool {
    static VERIFIED: LazyLock<Verified> = LazyLock::new(Verified::new);
    VERIFIED.matches_one(hashes, password)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::{LegacyHash, hash, legacy_hash};

    #[test]
    fn a_failed_login_takes_the_same_time_for_known_and_unknown_users() {
        let new = hash(b"public").expect("short enough");
        let old = legacy_hash(LegacyHash::Sha256, b"salt0123").expect("long enough");
        let cost = |hash: &String| hash.rsplitn(3, '$').nth(2).unwrap_or_default().to_owned();
        let unknown: Vec<String> = pad(vec![], 2).iter().map(cost).collect();
        assert_eq!(unknown, [cost(&new), cost(&new)], "the stand-in has the parameters of a new hash");
        for known in
            [vec![new.clone()], vec![old.clone()], vec![new.clone(), old], vec![new.clone(), new.clone()]]
        {
            let argon2 = |hashes: Vec<String>| {
                let costly = hashes.iter().filter(|hash| hash.starts_with("$argon2id$"));
                costly.map(cost).collect::<Vec<_>>()
            };
            assert_eq!(argon2(pad(known.clone(), 2)), unknown, "{known:?}");
        }
        assert!(matches_one(&pad(vec![new], 2), b"public"));
        assert!(!matches_one(&pad(vec![], 2), b"public"));
        let stand_in = argon2::password_hash::PasswordHash::new(STAND_IN);
        assert!(stand_in.is_ok(), "a hash that cannot be parsed would cost nothing");
    }
}
