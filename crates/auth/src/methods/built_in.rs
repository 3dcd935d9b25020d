//! Authentication of the built-in users, which `emqx_ctl users` and the settings define, each with a password hash.

use std::sync::Arc;

use config::BuiltInSource;
use model::access::Grant;
use parking_lot::RwLock;

use crate::lists::{Kind, Lists, User};
use crate::method::{Answer, CheckOutcome, CheckWork, Comparison, Denial, LoginRequest, Method};
use crate::passwords::{is_fast, verify};
use crate::verified::VerifiedPasswords;

const WRONG_PASSWORD: Answer = Answer::Deny(Denial::BadUserNameOrPassword);

/// A user, and the name by which it was found.
type FoundUser<'a> = (Kind, &'a str, User);

/// The authentication method for the built-in users, which are replicated in the cluster.
pub(crate) struct BuiltInUsers {
    lists: Arc<RwLock<Lists>>,
    verified: Arc<VerifiedPasswords>,
    group: String,
    /// The only name by which a named source finds a user. `None`: the client id and the user name both count.
    only: Option<Kind>,
}

impl BuiltInUsers {
    /// Returns the method of the plugin, whose refusals do not reveal whether a user exists.
    pub fn new(lists: Arc<RwLock<Lists>>, verified: Arc<VerifiedPasswords>) -> BuiltInUsers {
        BuiltInUsers { lists, verified, group: String::new(), only: None }
    }

    /// Returns the method of a named source. Its reason codes tell unknown users apart.
    pub fn named(lists: Arc<RwLock<Lists>>, verified: Arc<VerifiedPasswords>, source: &BuiltInSource) -> BuiltInUsers {
        BuiltInUsers { lists, verified, group: source.group.clone(), only: Some(Kind::of_users(source)) }
    }

    fn group_for<'a>(&'a self, zone: &'a config::Zone) -> &'a str {
        if self.only.is_some() { &self.group } else { &zone.user_group }
    }

    /// Returns the users whose password would admit a client, and whether it has a user name beside its client id.
    fn users_of<'a>(
        &self,
        lists: &Lists,
        group: &str,
        request: &LoginRequest<'a>,
    ) -> ([Option<FoundUser<'a>>; 2], bool) {
        // A password that fits both names proves the user name, so that comes first.
        let mut users =
            [(Kind::Username, request.username), (Kind::ClientId, Some(request.client_id))].map(|(kind, name)| {
                let name = name.filter(|_| self.only.is_none_or(|only| only == kind))?;
                Some((kind, name, lists.user_in(group, kind, name)?))
            });
        // Tenants share client ids, so the password of a client id does not count for the user of another tenant.
        if matches!(&users, [Some((.., of_name)), Some((.., of_id))] if of_id.tenant != of_name.tenant) {
            users[1] = None;
        }
        // A client id that is sent as the user name too proves that name, unless a user has it.
        let has_other_name = request
            .username
            .is_some_and(|name| name != request.client_id || lists.user_in(group, Kind::Username, name).is_some());
        (users, has_other_name)
    }
}

impl Method for BuiltInUsers {
    fn check(&self, request: &LoginRequest<'_>, zone: &config::Zone) -> CheckOutcome {
        let (group, lists) = (self.group_for(zone), self.lists.read());
        let (users, has_other_name) = self.users_of(&lists, group, request);
        if users.iter().all(Option::is_none) {
            return CheckOutcome::Done(Answer::Unknown);
        }
        let allow = |kind, user: &User| allow(kind, user, has_other_name);
        let Some(password) = request.password else { return CheckOutcome::Done(WRONG_PASSWORD) };
        // Another client id fails like a wrong password, in the same time.
        let hashes = users.iter().flatten().flat_map(|found @ (.., user)| {
            let old = user.valid_old_password().map(|old| (found, &old.hash, true));
            [(found, &user.hash, false)].into_iter().chain(old)
        });
        let usable = || hashes.clone().filter(|((.., user), ..)| is_for_client(user, request));
        // A digest costs less than a hand-over to a worker, and the workers' queue would refuse a part of a large fleet.
        if let Some(((kind, _, user), ..)) = usable().find(|(_, hash, _)| is_fast(hash) && verify(hash, password)) {
            return CheckOutcome::Done(allow(*kind, user));
        }
        if self.only.is_some()
            && hashes.clone().all(|((.., user), hash, _)| is_for_client(user, request) && is_fast(hash))
        {
            return CheckOutcome::Done(WRONG_PASSWORD);
        }
        let (address, mut undecided, mut delayed) = (request.peer.ip(), Vec::new(), None);
        for (&(kind, name, ref user), hash, is_old) in usable().filter(|(_, hash, _)| !is_fast(hash)) {
            let mut key = User::digest_key(group, kind, name);
            // The cluster keeps one digest for each user, which is that of its new password.
            let record = if is_old { Vec::new() } else { key.clone() };
            key.extend(is_old.then_some(0));
            match self.verified.look_up(&lists, &record, hash, password) {
                Some(true) if delayed.is_some() => {}
                Some(true) if self.verified.may_be_guess(address, &key) => delayed = Some(allow(kind, user)),
                Some(true) => return CheckOutcome::Done(allow(kind, user)),
                Some(false) => self.verified.record_failure(address, &key),
                None => undecided.push((key, record, hash.clone(), allow(kind, user))),
            }
        }
        let mut comparison = match undecided.last() {
            Some((key, ..)) => Comparison::with_hash(key),
            None => Comparison::without_hash(request),
        };
        comparison.is_right = delayed.is_some();
        let (verified, password) =
            (self.verified.clone(), if comparison.needs_hash { password.to_vec() } else { Vec::new() });
        let work: CheckWork = Box::new(move |callback| {
            let matching = undecided.iter().find(|(_, record, hash, _)| verified.verify(record, hash, &password));
            callback(delayed.or(matching.map(|(.., answer)| answer.clone())).unwrap_or(WRONG_PASSWORD));
        });
        CheckOutcome::Slow(work, comparison)
    }

    fn check_without_password(&self, request: &LoginRequest<'_>, zone: &config::Zone) -> CheckOutcome {
        let request = &LoginRequest { client_id: mqtt::tenant::device_name(request.client_id), ..*request };
        let (users, has_other_name) = self.users_of(&self.lists.read(), self.group_for(zone), request);
        CheckOutcome::Done(match users.iter().flatten().find(|(.., user)| is_for_client(user, request)) {
            Some((kind, _, user)) => allow(*kind, user, has_other_name),
            None if users.iter().all(Option::is_none) => Answer::Unknown,
            None => Answer::Deny(Denial::NotAuthorized),
        })
    }
}

fn is_for_client(user: &User, request: &LoginRequest<'_>) -> bool {
    user.client_id.as_ref().is_none_or(|bound| bound == request.client_id)
}

/// Returns the work for a password that is known to be wrong. The workers delay its answer like that of a slow hash.
pub(crate) fn refusal() -> CheckWork {
    Box::new(|callback| callback(WRONG_PASSWORD))
}

/// Returns the answer for the user whose password has matched. The other name of the client grants nothing.
fn allow(kind: Kind, user: &User, has_other_name: bool) -> Answer {
    let grant = Grant {
        is_superuser: user.is_superuser,
        has_unproved_username: kind == Kind::ClientId && has_other_name,
        has_proved_client_id: kind == Kind::ClientId || user.client_id.is_some(),
        ..Grant::default()
    };
    let mut grant = (grant != Grant::default()).then(|| Arc::new(grant));
    user.membership().add_to(&mut grant);
    Answer::Allow(grant)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authentication::tests::request;
    use crate::login_key::LoginKey;
    use crate::passwords::{hash, quick_hash};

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
            let method = BuiltInUsers { lists: lists.clone(), verified: Arc::default(), group: group.to_owned(), only };
            match method.check(&request(Some(password.as_bytes())), &config::Zone::default()) {
                CheckOutcome::Done(answer) => Some(answer),
                _ => None,
            }
        };
        let superuser = Answer::Allow(Some(Arc::new(Grant { is_superuser: true, ..Grant::default() })));
        assert_eq!(answer("", None, "of-user"), Some(superuser));
        let by_client_id = Grant { has_unproved_username: true, has_proved_client_id: true, ..Grant::default() };
        assert_eq!(answer("", None, "of-client"), Some(Answer::Allow(Some(Arc::new(by_client_id)))));
        assert_eq!(answer("", None, "of-other"), None, "the refusal is delayed");
        assert_eq!(answer("", Some(Kind::Username), "of-client"), Some(WRONG_PASSWORD));
        assert_eq!(answer("other", Some(Kind::Username), "of-other"), Some(Answer::Allow(None)));
        assert_eq!(answer("other", Some(Kind::ClientId), "of-client"), Some(Answer::Unknown));
    }

    #[test]
    fn a_zone_chooses_the_group_and_a_user_may_be_bound_to_a_client_id() {
        let mut lists = Lists::default();
        let user = User { client_id: Some("c".into()), ..User::new(quick_hash("secret"), 1) };
        lists.apply(&User::key_in("plant", Kind::Username, "u"), Some(&serde_json::to_vec(&user).expect("JSON")));
        let method = BuiltInUsers::new(Arc::new(RwLock::new(lists)), Arc::default());
        let answer = |group: &str, client_id| {
            let zone = config::Zone { user_group: group.into(), ..config::Zone::default() };
            let (sender, answers) = std::sync::mpsc::channel();
            match method.check(&LoginRequest { client_id, ..request(Some(b"secret")) }, &zone) {
                CheckOutcome::Done(answer) => return answer,
                CheckOutcome::Slow(work, _) | CheckOutcome::Asked(work) => {
                    work(Box::new(move |answer| sender.send(answer).expect("the test waits")));
                }
            }
            answers.recv().expect("an answer")
        };
        let bound = Grant { has_proved_client_id: true, ..Grant::default() };
        assert_eq!(answer("plant", "c"), Answer::Allow(Some(Arc::new(bound))));
        assert_eq!(answer("plant", "other"), WRONG_PASSWORD);
        assert_eq!(answer("", "c"), Answer::Unknown);
    }

    /// Starts a node of the cluster that has these lists.
    fn node(lists: &Arc<RwLock<Lists>>, key: Option<&str>) -> BuiltInUsers {
        let key = key.map(|key| LoginKey::new(key.as_bytes()));
        BuiltInUsers::new(lists.clone(), Arc::new(VerifiedPasswords::new(Ok(key))))
    }

    fn set_password(lists: &RwLock<Lists>, password: &str) {
        let user = User { client_id: Some("c".into()), ..User::new(hash(password.as_bytes()).expect("short"), 1) };
        lists.write().apply(&User::key(Kind::Username, "u"), Some(&serde_json::to_vec(&user).expect("JSON")));
    }

    /// Logs in, writes the learned digest, and returns the steps.
    fn log_in(node: &BuiltInUsers, client_id: &str, password: &str) -> String {
        let request = LoginRequest { client_id, ..request(Some(password.as_bytes())) };
        let (way, answer) = match node.check(&request, &config::Zone::default()) {
            CheckOutcome::Done(answer) => ("at once", answer),
            CheckOutcome::Slow(work, comparison) => {
                let (sender, answers) = std::sync::mpsc::channel();
                work(Box::new(move |answer| sender.send(answer).expect("the test waits")));
                (if comparison.needs_hash { "by hash" } else { "later" }, answers.recv().expect("an answer"))
            }
            CheckOutcome::Asked(_) => panic!("there is no back end"),
        };
        let mut steps = format!("{} {way}", if matches!(answer, Answer::Allow(_)) { "allowed" } else { "refused" });
        for (record, value) in node.verified.take_learned() {
            node.lists.write().apply(&record, Some(&value));
            steps += ", written";
        }
        steps
    }

    #[test]
    fn without_a_key_each_process_hashes_once_and_writes_nothing() {
        let lists = Arc::new(RwLock::default());
        set_password(&lists, "right");
        for node in [node(&lists, None), node(&lists, None)] {
            let steps = ["wrong", "right", "right", "wrong"].map(|password| log_in(&node, "c", password));
            assert_eq!(steps, ["refused by hash", "allowed by hash", "allowed at once", "refused later"]);
        }
    }

    #[test]
    fn only_without_a_key_a_wrong_password_delays_the_right_one_from_its_address() {
        let lists = Arc::new(RwLock::default());
        set_password(&lists, "right");
        for (key, expected) in [(None, "allowed later"), (Some("a"), "allowed at once")] {
            let node = node(&lists, key);
            let [.., last] = ["right", "wrong", "right", "right"].map(|password| log_in(&node, "c", password));
            assert_eq!(last, expected);
            let elsewhere = LoginRequest { peer: ([10, 0, 0, 2], 1).into(), ..request(Some(b"right")) };
            assert!(matches!(node.check(&elsewhere, &config::Zone::default()), CheckOutcome::Done(Answer::Allow(_))));
        }
    }

    #[test]
    fn a_digest_counts_on_other_nodes_but_only_for_its_hash_and_client_id() {
        let lists = Arc::new(RwLock::default());
        let [first, second] = [Some("a"); 2].map(|key| node(&lists, key));
        let stale = || lists.read().stale_digests().len();
        set_password(&lists, "old");
        assert_eq!(log_in(&first, "c", "old"), "allowed by hash, written");
        assert_eq!(log_in(&second, "c", "old"), "allowed at once");
        assert_eq!([log_in(&second, "other", "old"), log_in(&second, "c", "new")], ["refused later"; 2]);
        set_password(&lists, "new");
        assert_eq!((&*log_in(&first, "c", "old"), stale()), ("refused by hash", 1));
        assert_eq!((&*log_in(&first, "c", "new"), stale()), ("allowed by hash, written", 0));
        lists.write().apply(&User::key(Kind::Username, "u"), None);
        assert_eq!((&*log_in(&first, "c", "new"), stale()), ("refused at once", 1));
        lists.write().apply(&User::digest_key("", Kind::Username, "u"), None);
        assert!(stale() == 0 && lists.read().digest_counts().is_empty());
    }

    #[test]
    fn nodes_with_different_keys_write_once_each() {
        let lists = Arc::new(RwLock::default());
        set_password(&lists, "right");
        let nodes = ["a", "b"].map(|key| node(&lists, Some(key)));
        for steps in ["allowed by hash, written", "allowed at once", "allowed at once"] {
            assert_eq!(nodes.each_ref().map(|node| log_in(node, "c", "right")), [steps; 2]);
        }
    }

    #[test]
    fn the_record_keeps_its_format_and_no_import_can_bring_one() {
        let verified = node(&Arc::default(), Some("a")).verified;
        let (key, value) =
            verified.record_for(User::digest_key("g", Kind::Username, "u"), "hash", "secret").expect("a key");
        assert_eq!(key, b"user_digest1\0username\0u\0g");
        assert_eq!(value, b"512d24812bfeb3fd d04b98f48e8f8bcc15c6ae5ac050801c d63f6cf5142bc83cf2c827faa9f6bd03");
        assert!(!Lists::is_valid_record(&key, &value));
        assert_eq!(verified.record_for(key, &quick_hash("secret"), "secret"), None);
    }
}
