//! The one form, check and write of a built-in user (decisions/management.md#one-writer-for-each-kind-of-entry).
//!
//! Changes are admitted, hashed, and then admitted again and written under one lock. Hashing can take minutes, in which another
//! owner may have taken a name.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use auth::passwords::{self, LegacyHash, PASSWORD_BYTES_MAX, RANDOM_PASSWORD_BYTES_MIN};
use auth::{Kind, OldPassword, ScramKeys, StoredUser, User};
use config::{HashScheme, UserHash};
use node::{Node, RecordWrite};
use platform::Clock;
use tokio::sync::Mutex;

use super::{TENANT_HASHING, UserStore};
use crate::access::tenant_state::check_tenant;
use crate::access::{check_name, hashing, records};
use crate::refusal::run_blocking;
use crate::{Policy, Refusal, Result};

/// Number of users that [`UserStore::write_each`] hashes before it writes them.
const BATCH: usize = 2_000;
const SLOW_BATCH: usize = 32;

/// Locked between the read of a user and the write that depends on it.
static TURN: Mutex<()> = Mutex::const_new(());

/// A new user, or the change of one. A missing field keeps its value.
#[derive(Clone, Default)]
pub struct UserChange {
    pub name: String,
    pub secret: Option<Secret>,
    /// The time for which the present password counts beside a new one. A new one without this ends all others.
    pub keep_old: Option<Duration>,
    /// True if the user may also log in by SCRAM.
    pub scram: Option<bool>,
    pub is_superuser: Option<bool>,
    pub tenant: Option<Option<String>>,
    pub is_platform: Option<bool>,
    /// The only client id with which the user may log in.
    pub bound_clientid: Option<Option<String>>,
}

#[derive(Clone)]
pub enum Secret {
    Password(String),
    /// A password from a random generator. A long one gets no slow hash.
    RandomPassword(String),
    /// A hash for [`passwords::verify`] that the sender has made.
    Hash(String),
    /// A hash that a node has made, with the keys for SCRAM, its time, and the record of its keyed digest
    /// (decisions/access.md#password-hashes-and-keyed-digests).
    Stored {
        hash: String,
        scram: Option<Box<ScramKeys>>,
        created_at: u64,
        digest: Option<(Vec<u8>, Vec<u8>)>,
    },
}

impl Secret {
    pub fn password(text: String, is_random: bool) -> Secret {
        if is_random { Secret::RandomPassword(text) } else { Secret::Password(text) }
    }

    /// Reads a hash of argon2id or bcrypt, or the base64 of an export. Refuses a text that no password could match.
    pub fn parse_hash(text: &str, legacy: LegacyHash) -> Result<Secret> {
        let exported = || {
            let bytes = emqx4::lenient::base64(text)?;
            let is_digest = bytes.len() >= 32 && bytes[4..].iter().all(u8::is_ascii_hexdigit);
            let hash = passwords::import_legacy_hash(legacy, &bytes)?;
            (is_digest || legacy == LegacyHash::Plain || !passwords::is_legacy(&hash)).then_some(hash)
        };
        let hash = if passwords::is_self_describing(text) { Some(text.to_owned()) } else { exported() };
        let why = "password_hash is no hash of argon2id or bcrypt, nor the base64 of an export";
        hash.map(Secret::Hash).ok_or_else(|| Refusal::of_field("password_hash", why))
    }
}

impl UserChange {
    pub fn new(name: &str, secret: Secret) -> UserChange {
        UserChange { name: name.to_owned(), secret: Some(secret), ..UserChange::default() }
    }

    /// Returns the change that restores a user of an export.
    pub fn of_stored(name: String, user: User) -> UserChange {
        let User { hash, scram, created_at, is_superuser, client_id, tenant, is_platform, .. } = user;
        UserChange {
            name,
            secret: Some(Secret::Stored { hash, scram: scram.map(Box::new), created_at, digest: None }),
            keep_old: None,
            scram: None,
            is_superuser: Some(is_superuser),
            tenant: Some(tenant),
            is_platform: Some(is_platform),
            bound_clientid: Some(client_id),
        }
    }

    pub fn password(&self) -> Option<&str> {
        let (Secret::Password(text) | Secret::RandomPassword(text)) = self.secret.as_ref()? else { return None };
        Some(text)
    }

    pub fn hash(&self) -> Option<&str> {
        let (Secret::Hash(hash) | Secret::Stored { hash, .. }) = self.secret.as_ref()? else { return None };
        Some(hash)
    }

    /// Finds the mistakes that need no cluster.
    pub fn check(&self, kind: Kind) -> Result<()> {
        check_name(kind, &self.name)?;
        if self.password().is_some_and(|text| !(1..=PASSWORD_BYTES_MAX).contains(&text.len())) {
            return Err(Refusal::of_field("password", format!("a password has 1 to {PASSWORD_BYTES_MAX} bytes")));
        }
        if matches!(self.secret, Some(Secret::Hash(_))) && self.scram == Some(true) {
            return Err(Refusal::of_field("scram", "SCRAM needs the password, and not its hash"));
        }
        if self.keep_old.is_some() && self.secret.is_none() {
            return Err(Refusal::of_field("keep_old", "keep_old needs a new password"));
        }
        check_platform(self.is_platform == Some(true), self.tenant.as_ref().and_then(Option::as_deref))
    }
}

fn check_platform(is_platform: bool, tenant: Option<&str>) -> Result<()> {
    match is_platform && tenant.is_some() {
        true => Err(Refusal::of_field("is_platform", "the user of a tenant cannot be a client of the platform")),
        false => Ok(()),
    }
}

/// The user after a change; `None` if the policy keeps the stored one.
type Admitted = Result<Option<User>>;

impl UserStore {
    /// Checks a change against the user of its name, but not that its tenant exists. Returns the changed user, which lacks the hash of
    /// a new password.
    pub fn admit(&self, node: &Node, change: &UserChange, known: Option<&User>) -> Result<User> {
        change.check(self.kind)?;
        let mut user = known.cloned().unwrap_or_else(|| User::new(String::new(), 0));
        match change.secret.clone() {
            None if known.is_none() => return Err(Refusal::bad_parameter("a new user needs a password or its hash")),
            None if change.scram == Some(true) && user.scram.is_none() => {
                return Err(Refusal::of_field("scram", "SCRAM needs the password again"));
            }
            None => user.scram = user.scram.filter(|_| change.scram != Some(false) || self.scram_rounds.is_some()),
            // All tenants share the threads that check passwords.
            Some(Secret::Hash(hash)) if self.namespace.is_by_tenant() && !passwords::is_fast(&hash) => {
                return Err(Refusal::of_field("password_hash", "only the platform can import slow hashes"));
            }
            Some(Secret::Hash(hash)) => (user.hash, user.scram, user.created_at) = (hash, None, Clock::epoch().0),
            Some(Secret::Stored { hash, scram, created_at, .. }) => {
                (user.hash, user.scram, user.created_at) = (hash, scram.map(|keys| *keys), created_at);
            }
            Some(Secret::Password(_) | Secret::RandomPassword(_)) => {}
        }
        let is_repeated = change.keep_old.is_some() && known.is_some_and(|known| change.hash() == Some(&known.hash));
        if change.secret.is_some() && !is_repeated {
            user.old_password = known.zip(change.keep_old).map(|(known, time)| OldPassword {
                hash: known.hash.clone(),
                until: Clock::epoch().0.saturating_add(time.as_secs().saturating_mul(1_000)),
            });
        }
        user.tenant = self.owner_after(node, change, known)?;
        user.is_superuser = change.is_superuser.unwrap_or(user.is_superuser);
        user.is_platform = change.is_platform.unwrap_or(user.is_platform);
        user.client_id = change.bound_clientid.clone().unwrap_or(user.client_id);
        check_platform(user.is_platform, user.tenant.as_deref()).map(|()| user)
    }

    /// Returns the outcome that each change would have now. A change sees the earlier ones.
    pub fn admit_all(&self, node: &Node, changes: &[UserChange], policy: Policy) -> Vec<Admitted> {
        let (mut outcomes, mut latest, mut added) = (Vec::<Admitted>::new(), HashMap::<&str, usize>::new(), 0);
        for change in changes {
            let earlier = latest.get(change.name.as_str()).and_then(|at| outcomes[*at].clone().ok().flatten());
            let known = earlier.or_else(|| self.find(node, &change.name));
            let outcome = self.admit_by(node, change, known.as_ref(), policy, added);
            if matches!(outcome, Ok(Some(_))) {
                added += usize::from(known.is_none());
                latest.insert(&change.name, outcomes.len());
            }
            outcomes.push(outcome);
        }
        outcomes
    }

    fn admit_by(
        &self,
        node: &Node,
        change: &UserChange,
        known: Option<&User>,
        policy: Policy,
        added: usize,
    ) -> Admitted {
        if !policy.admits(known.is_some(), self.kind.as_str(), &change.name)? {
            return Ok(None);
        }
        if known.is_none() {
            self.check_addition(node, &change.name, added)?;
        }
        let user = self.admit(node, change, known)?;
        user.tenant.as_deref().map_or(Ok(()), |tenant| check_tenant(node, tenant)).map_err(Refusal::bad_parameter)?;
        Ok(Some(user))
    }

    /// Replaces the passwords by their hashes. `goes_on` hears of each password before its hash, and can end the work.
    pub async fn hash(
        &self,
        node: &Arc<Node>,
        mut changes: Vec<UserChange>,
        goes_on: impl Fn(&UserChange) -> bool + Send + Sync + 'static,
    ) -> Result<Vec<UserChange>> {
        let (store, node) = (self.clone(), node.clone());
        let hash_all = move || {
            let hash = |change: &UserChange| match change.password() {
                Some(password) => goes_on(change).then(|| store.hash_password(&node, change, password))?.map(Some),
                None => Some(None),
            };
            let secrets = match changes.len() > 1 && store.is_slow() {
                true => hashing::map_in_parallel(&changes, hash),
                false => changes.iter().map(hash).collect(),
            };
            for (change, secret) in changes.iter_mut().zip(secrets) {
                change.secret = secret?.or(change.secret.take());
            }
            Some(changes)
        };
        run_blocking(hash_all).await?.ok_or_else(|| Refusal::bad_parameter("a password cannot be hashed"))
    }

    fn is_slow(&self) -> bool {
        self.scram_rounds.is_some() || !matches!(self.hash, UserHash::Sha256 | UserHash::Scheme(HashScheme::Digest(..)))
    }

    fn hash_password(&self, node: &Node, change: &UserChange, password: &str) -> Option<Secret> {
        // A repeated rotation must not push the old password out, so the hash stays as it is.
        let known = change.keep_old.and_then(|_| self.find(node, &change.name));
        let same = known.filter(|known| self.has_password(node, &change.name, known, password));
        let had_scram = || self.find(node, &change.name).is_some_and(|known| known.scram.is_some());
        let scram = match self.scram_rounds {
            Some(rounds) => Some(ScramKeys::with_rounds(password, rounds)?),
            None if change.scram.unwrap_or_else(had_scram) => Some(ScramKeys::from_password(password)?),
            None => None,
        };
        let is_random = matches!(change.secret, Some(Secret::RandomPassword(_)));
        let is_strong = is_random && password.len() >= RANDOM_PASSWORD_BYTES_MIN;
        let scheme = if is_strong { UserHash::Sha256 } else { self.hash };
        let hash = same.map(|known| known.hash).or_else(|| passwords::hash_with(scheme, password))?;
        let key = User::digest_key(&self.group, self.kind, &change.name);
        let digest = node.access_control().verified_passwords().record_for(key, &hash, password);
        Some(Secret::Stored { hash, scram: scram.map(Box::new), created_at: Clock::epoch().0, digest })
    }

    pub async fn write_one(&self, node: &Arc<Node>, change: UserChange, policy: Policy) -> Result<User> {
        let written = self.write_each(node, vec![change], policy).await?.pop().transpose()?.flatten();
        written.ok_or_else(|| Refusal::bad_parameter("the stored user is kept"))
    }

    /// Writes the changes that are admitted, and returns the outcome of each.
    pub async fn write_each(
        &self,
        node: &Arc<Node>,
        changes: Vec<UserChange>,
        policy: Policy,
    ) -> Result<Vec<Admitted>> {
        let size = match (self.is_slow(), self.namespace.is_by_tenant()) {
            (false, _) => BATCH,
            (true, false) => SLOW_BATCH,
            // The tenants take turns.
            (true, true) => 1,
        };
        let mut all = Vec::with_capacity(changes.len());
        for batch in changes.chunks(size) {
            let mut outcomes = self.admit_all(node, batch, policy);
            let is_admitted = |outcome: &Admitted| matches!(outcome, Ok(Some(_)));
            let admitted = batch.iter().zip(&outcomes).filter(|(_, it)| is_admitted(it)).map(|(it, _)| it.clone());
            let turn = if self.namespace.is_by_tenant() { Some(TENANT_HASHING.lock().await) } else { None };
            let hashed = self.hash(node, admitted.collect(), |_| true).await?;
            drop(turn);
            let written = self.commit(node, hashed, policy, Refused::Skip).await?;
            outcomes.iter_mut().filter(|it| is_admitted(it)).zip(written).for_each(|(outcome, last)| *outcome = last);
            all.append(&mut outcomes);
        }
        Ok(all)
    }

    /// Writes all changes, or none. The inner error is the position and the refusal of the first one that is not admitted.
    pub async fn write_all(
        &self,
        node: &Arc<Node>,
        changes: Vec<UserChange>,
        policy: Policy,
    ) -> Result<std::result::Result<(), (usize, Refusal)>> {
        let outcomes = self.commit(node, self.hash(node, changes, |_| true).await?, policy, Refused::Abort).await?;
        Ok(outcomes.into_iter().enumerate().find_map(|(at, outcome)| Some((at, outcome.err()?))).map_or(Ok(()), Err))
    }

    /// Admits and writes changes whose passwords are hashed.
    async fn commit(
        &self,
        node: &Arc<Node>,
        hashed: Vec<UserChange>,
        policy: Policy,
        refused: Refused,
    ) -> Result<Vec<Admitted>> {
        let (_turn, store, reader) = (TURN.lock().await, self.clone(), node.clone());
        let (outcomes, writes) = run_blocking(move || {
            let (outcomes, mut writes) = (store.admit_all(&reader, &hashed, policy), Vec::<RecordWrite>::new());
            for (change, outcome) in hashed.into_iter().zip(&outcomes) {
                let Ok(Some(user)) = outcome else { continue };
                writes.push((store.key(&change.name), records::encode(user)));
                if let Some(Secret::Stored { digest: Some((key, value)), .. }) = change.secret {
                    writes.push((key, Some(value)));
                }
            }
            (outcomes, writes)
        })
        .await?;
        if refused == Refused::Skip || outcomes.iter().all(Result::is_ok) {
            records::write_by(node, writes, policy).await?;
        }
        Ok(outcomes)
    }

    /// Removes a user. Returns `false` if there is none.
    pub async fn delete(&self, node: &Arc<Node>, name: &str) -> Result<bool> {
        let _turn = TURN.lock().await;
        if self.find(node, name).is_none() {
            return Ok(false);
        }
        records::write_many(node, removal(node, &self.group, self.kind, name).collect()).await.map(|()| true)
    }
}

/// The effect of a refused change on the others of its batch.
#[derive(Clone, Copy, PartialEq)]
enum Refused {
    Skip,
    Abort,
}

/// Returns the writes that remove a user and the digest of its password.
fn removal(node: &Node, group: &str, kind: Kind, name: &str) -> impl Iterator<Item = RecordWrite> + use<> {
    let digest = User::digest_key(group, kind, name);
    let digest = node.access_control().lists().has_digest(&digest).then_some(digest);
    [User::key_in(group, kind, name)].into_iter().chain(digest).map(|key| (key, None))
}

/// Removes the users of these groups, kinds and names.
pub async fn remove(node: &Arc<Node>, users: Vec<(String, Kind, String)>) -> Result<()> {
    let _turn = TURN.lock().await;
    records::write_many(node, users.iter().flat_map(|(group, kind, name)| removal(node, group, *kind, name)).collect())
        .await
}

/// Removes all users of a group.
pub async fn delete_group(node: &Arc<Node>, group: &str) -> Result<()> {
    let (_turn, mut writes) = (TURN.lock().await, Vec::new());
    for kind in [Kind::ClientId, Kind::Username] {
        let lists = node.access_control().lists();
        writes.extend(lists.users_in(group, kind).map(|(name, _)| (User::key_in(group, kind, name), None)));
    }
    records::write_many(node, writes).await
}

/// Turns the user names of a group into client ids, or the reverse. The passwords stay.
pub async fn change_kind(node: &Arc<Node>, group: &str, from: Kind, to: Kind) -> Result<()> {
    let (_turn, reader, group) = (TURN.lock().await, node.clone(), group.to_owned());
    let writes = run_blocking(move || {
        let owned = |(name, user): (&str, &StoredUser)| (name.to_owned(), user.decode());
        let users: Vec<_> = reader.access_control().lists().users_in(&group, from).map(owned).collect();
        let moved = |(name, user): (String, User)| {
            let value = records::encode(&user);
            [(User::key_in(&group, to, &name), value), (User::key_in(&group, from, &name), None)]
        };
        users.into_iter().filter(|_| from != to).flat_map(moved).collect()
    });
    records::write_many(node, writes.await?).await
}
