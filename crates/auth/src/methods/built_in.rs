//! Authentication of the built-in users, which `emqx_ctl users` and the settings define, each with a password hash.

mod verified;

use std::sync::{Arc, LazyLock};

use parking_lot::RwLock;

use crate::lists::Lists;
use crate::method::{Answer, CheckOutcome, CheckWork, Denial, LoginRequest, Method};
use crate::passwords::is_legacy;
use verified::VerifiedPasswordCache;

/// A dummy hash that no password matches. Comparing with it takes as long as comparing with a newly created hash.
const STAND_IN: &str = "$argon2id$v=19$m=19456,t=2,p=1$c3RhbmRpbnN0YW5kaW4$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// The authentication method for the built-in users, which are replicated in the cluster.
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

    fn check(&self, request: &LoginRequest<'_>, _: &config::Zone) -> CheckOutcome {
        let hashes = self.0.read().password_hashes(request.client_id, request.username);
        if hashes.is_empty() {
            CheckOutcome::Done(Answer::Unknown)
        } else if request.password.is_none() {
            CheckOutcome::Done(Answer::Deny(Denial::BadUserNameOrPassword))
        } else {
            CheckOutcome::Slow(password_check_work(hashes, request))
        }
    }
}

/// Returns the work that compares the client's password with the hashes. The login succeeds if any hash matches.
pub(crate) fn password_check_work(hashes: Vec<String>, request: &LoginRequest<'_>) -> CheckWork {
    let hashes = pad_with_dummy_hashes(hashes, 1 + usize::from(request.username.is_some()));
    let password = request.password.unwrap_or_default().to_vec();
    Box::new(move |callback| {
        let matches = matches_any_hash(&hashes, &password);
        callback(if matches { Answer::Allow(None) } else { Answer::Deny(Denial::BadUserNameOrPassword) });
    })
}

/// Adds dummy hashes until there is an argon2id hash for each name that the client gave. So the duration of a failed login
/// reveals neither whether the user exists nor which algorithm made its hash.
fn pad_with_dummy_hashes(mut hashes: Vec<String>, names: usize) -> Vec<String> {
    let costly = hashes.iter().filter(|hash| !is_legacy(hash)).count();
    hashes.extend(std::iter::repeat_n(STAND_IN.to_owned(), names.saturating_sub(costly)));
    hashes
}

fn matches_any_hash(hashes: &[String], password: &[u8]) -> bool {
    static VERIFIED: LazyLock<VerifiedPasswordCache> = LazyLock::new(VerifiedPasswordCache::new);
    VERIFIED.matches_any_hash(hashes, password)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::{LegacyHash, hash, import_legacy_hash};

    #[test]
    fn a_failed_login_takes_the_same_time_for_known_and_unknown_users() {
        let new = hash(b"public").expect("short enough");
        let old = import_legacy_hash(LegacyHash::Sha256, b"salt0123").expect("long enough");
        let cost = |hash: &String| hash.rsplitn(3, '$').nth(2).unwrap_or_default().to_owned();
        let unknown: Vec<String> = pad_with_dummy_hashes(vec![], 2).iter().map(cost).collect();
        assert_eq!(unknown, [cost(&new), cost(&new)], "the stand-in has the parameters of a new hash");
        for known in [vec![new.clone()], vec![old.clone()], vec![new.clone(), old], vec![new.clone(), new.clone()]] {
            let argon2 = |hashes: Vec<String>| {
                let costly = hashes.iter().filter(|hash| hash.starts_with("$argon2id$"));
                costly.map(cost).collect::<Vec<_>>()
            };
            assert_eq!(argon2(pad_with_dummy_hashes(known.clone(), 2)), unknown, "{known:?}");
        }
        assert!(matches_any_hash(&pad_with_dummy_hashes(vec![new], 2), b"public"));
        assert!(!matches_any_hash(&pad_with_dummy_hashes(vec![], 2), b"public"));
        let stand_in = argon2::password_hash::PasswordHash::new(STAND_IN);
        assert!(stand_in.is_ok(), "a hash that cannot be parsed would cost nothing");
    }
}
