//! Authentication of the built-in users, which `emqx_ctl users` and the settings define, each with a password hash.

mod verified;

use std::sync::{Arc, LazyLock};

use broker::access::Grant;
use config::BuiltInSource;
use parking_lot::RwLock;

use crate::lists::{Kind, Lists, User};
use crate::method::{Answer, CheckOutcome, CheckWork, Denial, LoginRequest, Method};
use crate::passwords::{is_fast, verify};
use verified::VerifiedPasswordCache;

/// A dummy hash that no password matches. Comparing with it takes as long as comparing with a newly created hash.
const STAND_IN: &str = "$argon2id$v=19$m=19456,t=2,p=1$c3RhbmRpbnN0YW5kaW4$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

const WRONG_PASSWORD: Answer = Answer::Deny(Denial::BadUserNameOrPassword);

/// The authentication method for the built-in users, which are replicated in the cluster.
pub(crate) struct BuiltInUsers {
    lists: Arc<RwLock<Lists>>,
    group: String,
    /// The only name by which a named source finds a user. `None`: the client id and the user name both count.
    only: Option<Kind>,
}

impl BuiltInUsers {
    /// Returns the method of the plugin, whose refusals do not reveal whether a user exists.
    pub fn new(lists: Arc<RwLock<Lists>>) -> BuiltInUsers {
        BuiltInUsers { lists, group: String::new(), only: None }
    }

    /// Returns the method of a named source. Its reason codes tell unknown users apart, so it compares no dummy hashes.
    pub fn named(lists: Arc<RwLock<Lists>>, source: &BuiltInSource) -> BuiltInUsers {
        BuiltInUsers { lists, group: source.group.clone(), only: Some(Kind::of_users(source)) }
    }
}

impl Method for BuiltInUsers {
    fn name(&self) -> &'static str {
        "mnesia"
    }

    fn check(&self, request: &LoginRequest<'_>, zone: &config::Zone) -> CheckOutcome {
        let group = if self.only.is_some() { &self.group } else { &zone.user_group };
        // Another client id fails like a wrong password, in the same time.
        let hash_of = |user: &User| match &user.client_id {
            Some(bound) if bound != request.client_id => STAND_IN.to_owned(),
            _ => user.hash.clone(),
        };
        let names = [(Kind::ClientId, Some(request.client_id)), (Kind::Username, request.username)];
        let lists = self.lists.read();
        let (hashes, superusers): (Vec<String>, Vec<bool>) = (names.into_iter())
            .filter(|(kind, _)| self.only.is_none_or(|only| only == *kind))
            .filter_map(|(kind, name)| lists.user_in(group, kind, name?))
            .map(|user| (hash_of(user), user.is_superuser))
            .unzip();
        drop(lists);
        if hashes.is_empty() {
            return CheckOutcome::Done(Answer::Unknown);
        }
        let Some(password) = request.password else { return CheckOutcome::Done(WRONG_PASSWORD) };
        // A digest costs less than a hand-over to a worker, and the workers' queue would refuse a part of a large fleet.
        if let Some(index) = hashes.iter().position(|hash| is_fast(hash) && verify(hash, password)) {
            return CheckOutcome::Done(answer_for(Some(index), &superusers));
        }
        match self.only {
            None => CheckOutcome::Slow(compare_later(pad_for(hashes, request), superusers, password)),
            Some(_) if hashes.iter().all(|hash| is_fast(hash)) => CheckOutcome::Done(WRONG_PASSWORD),
            Some(_) => CheckOutcome::Slow(compare_later(hashes, superusers, password)),
        }
    }
}

/// Returns the work that compares the client's password with the hashes. The login succeeds if any hash matches.
pub(crate) fn password_check_work(hashes: Vec<String>, request: &LoginRequest<'_>) -> CheckWork {
    compare_later(pad_for(hashes, request), Vec::new(), request.password.unwrap_or_default())
}

fn compare_later(hashes: Vec<String>, superusers: Vec<bool>, password: &[u8]) -> CheckWork {
    let password = password.to_vec();
    Box::new(move |callback| callback(answer_for(matching_hash(&hashes, &password), &superusers)))
}

/// Returns the answer for the user whose password has matched. The other name of the client grants nothing.
fn answer_for(matching: Option<usize>, superusers: &[bool]) -> Answer {
    let Some(index) = matching else { return WRONG_PASSWORD };
    let is_superuser = superusers.get(index) == Some(&true);
    Answer::Allow(is_superuser.then(|| Arc::new(Grant { is_superuser, ..Grant::default() })))
}

fn pad_for(hashes: Vec<String>, request: &LoginRequest<'_>) -> Vec<String> {
    pad_with_dummy_hashes(hashes, 1 + usize::from(request.username.is_some()))
}

/// Adds dummy hashes until there is an argon2id hash for each name that the client gave. So the duration of a failed login
/// reveals neither whether the user exists nor which algorithm made its hash.
fn pad_with_dummy_hashes(mut hashes: Vec<String>, names: usize) -> Vec<String> {
    let costly = hashes.iter().filter(|hash| !is_fast(hash)).count();
    hashes.extend(std::iter::repeat_n(STAND_IN.to_owned(), names.saturating_sub(costly)));
    hashes
}

fn matching_hash(hashes: &[String], password: &[u8]) -> Option<usize> {
    static VERIFIED: LazyLock<VerifiedPasswordCache> = LazyLock::new(VerifiedPasswordCache::new);
    VERIFIED.matching_hash(hashes, password)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authentication::tests::request;
    use crate::passwords::{LegacyHash, hash, import_legacy_hash, quick_hash};

    #[test]
    fn a_source_knows_one_group_and_one_kind_and_verifies_a_digest_at_once() {
        let mut lists = Lists::default();
        for (group, kind, name, password, is_superuser) in [
            ("", Kind::ClientId, "c", "of-client", false),
            ("", Kind::Username, "u", "of-user", true),
            ("other", Kind::Username, "u", "of-other", false),
        ] {
            let user = User { is_superuser, ..User::new(quick_hash(password), 1) };
            lists.apply(&User::key_in(group, kind, name), Some(&serde_json::to_vec(&user).expect("JSON")));
        }
        let lists = Arc::new(RwLock::new(lists));
        let answer = |group: &str, only, password: &str| {
            let method = BuiltInUsers { lists: lists.clone(), group: group.to_owned(), only };
            match method.check(&request(Some(password.as_bytes())), &config::Zone::default()) {
                CheckOutcome::Done(answer) => Some(answer),
                _ => None,
            }
        };
        let superuser = Answer::Allow(Some(Arc::new(Grant { is_superuser: true, ..Grant::default() })));
        assert_eq!(answer("", None, "of-user"), Some(superuser));
        assert_eq!(answer("", None, "of-client"), Some(Answer::Allow(None)), "the user name is not proved");
        assert_eq!(answer("", None, "of-other"), None, "dummy hashes are compared");
        assert_eq!(answer("", Some(Kind::Username), "of-client"), Some(WRONG_PASSWORD));
        assert_eq!(answer("other", Some(Kind::Username), "of-other"), Some(Answer::Allow(None)));
        assert_eq!(answer("other", Some(Kind::ClientId), "of-client"), Some(Answer::Unknown));
    }

    #[test]
    fn a_zone_chooses_the_group_and_a_user_may_be_bound_to_a_client_id() {
        let mut lists = Lists::default();
        let user = User { client_id: Some("c".into()), ..User::new(quick_hash("secret"), 1) };
        lists.apply(&User::key_in("plant", Kind::Username, "u"), Some(&serde_json::to_vec(&user).expect("JSON")));
        let method = BuiltInUsers::new(Arc::new(RwLock::new(lists)));
        let answer = |group: &str, client_id| {
            let zone = config::Zone { user_group: group.into(), ..config::Zone::default() };
            let (sender, answers) = std::sync::mpsc::channel();
            match method.check(&LoginRequest { client_id, ..request(Some(b"secret")) }, &zone) {
                CheckOutcome::Done(answer) => return answer,
                CheckOutcome::Slow(work) | CheckOutcome::Asked(work) => {
                    work(Box::new(move |answer| sender.send(answer).expect("the test waits")));
                }
            }
            answers.recv().expect("an answer")
        };
        assert_eq!(answer("plant", "c"), Answer::Allow(None));
        assert_eq!(answer("plant", "other"), WRONG_PASSWORD);
        assert_eq!(answer("", "c"), Answer::Unknown);
    }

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
        assert_eq!(matching_hash(&pad_with_dummy_hashes(vec![new], 2), b"public"), Some(0));
        assert_eq!(matching_hash(&pad_with_dummy_hashes(vec![], 2), b"public"), None);
        let stand_in = argon2::password_hash::PasswordHash::new(STAND_IN);
        assert!(stand_in.is_ok(), "a hash that cannot be parsed would cost nothing");
    }
}
