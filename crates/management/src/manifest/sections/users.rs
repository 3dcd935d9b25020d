//! The built-in users in a manifest.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use auth::passwords::{self, LegacyHash, PASSWORD_BYTES_MAX, RANDOM_PASSWORD_BYTES_MIN};
use auth::{Kind, ScramKeys, User};
use config::secrets::HIDDEN;
use config::{ClusterValues, UserHash};
use node::{Node, RecordWrite};
use platform::Clock;

use super::login_of;
use crate::access::users::{self, UserStore};
use crate::access::{moved_users, records};
use crate::manifest::entries::UserEntry;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::manifest::progress;
use crate::refusal::Mistake;
use crate::{Refusal, Result};

const SECTION: Section = Section::Users;
/// Number of users that are hashed before they are written. A crash loses no more work than that.
const BATCH: usize = 2_000;

/// A valid entry.
pub struct Declared {
    index: usize,
    key: EntryKey,
    kind: Kind,
    entry: UserEntry,
    /// The stored form of `password_hash`.
    hash: Option<String>,
}

pub struct Writes {
    /// Each with its present record, and true if its password is new.
    written: Vec<(Declared, Option<User>, bool)>,
    removed: Vec<EntryKey>,
    /// The users whose clients must log in again.
    pub disconnected: Vec<(Kind, String)>,
}

pub fn check(entries: Vec<UserEntry>, legacy: LegacyHash, plan: &mut Plan) -> Vec<Declared> {
    let (mut tenants, mut valid) = (HashMap::new(), Vec::new());
    for (index, entry) in entries.into_iter().enumerate() {
        let outcome = check_one(index, entry, legacy, plan).and_then(|user| {
            let is_alike = *tenants.entry(user.key.1.clone()).or_insert(user.entry.tenant.clone()) == user.entry.tenant;
            if is_alike { Ok(user) } else { Err(foreign_name()) }
        });
        valid.extend(plan.checked(SECTION, index, outcome));
    }
    valid
}

fn foreign_name() -> Mistake {
    ("tenant", "a login of another tenant has this name".to_owned())
}

fn check_one(
    index: usize,
    entry: UserEntry,
    legacy: LegacyHash,
    plan: &mut Plan,
) -> std::result::Result<Declared, Mistake> {
    let (kind, name) = login_of(&entry.username, &entry.clientid)?.ok_or(("", "username is missing".to_owned()))?;
    let key = EntryKey(SECTION, name.to_owned(), kind.as_str().to_owned(), entry.group.clone());
    plan.declare(&key)?;
    plan.check_tenant(entry.tenant.as_deref())?;
    let refuse = |field, why: &str| Err((field, why.to_owned()));
    let hash = match (&entry.password, &entry.password_hash) {
        _ if entry.is_platform && entry.tenant.is_some() => {
            return refuse("is_platform", "the user of a tenant cannot be a client of the platform");
        }
        _ if entry.group.contains('\0') => return refuse("group", "a group has no NUL in its name"),
        (Some(_), Some(_)) => return refuse("password_hash", "a user has either password or password_hash"),
        (Some(password), _) if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) => {
            return refuse("password", &format!("a password has 1 to {PASSWORD_BYTES_MAX} bytes"));
        }
        (_, Some(_)) if entry.scram => return refuse("scram", "SCRAM needs the password, and not its hash"),
        (_, Some(text)) if text != HIDDEN => match stored_hash(text, legacy) {
            None => return refuse("password_hash", "it is no hash of argon2id or bcrypt, nor the base64 of an export"),
            hash => hash,
        },
        _ => None,
    };
    let password = entry.password.clone().filter(|password| password != HIDDEN);
    Ok(Declared { index, key, kind, entry: UserEntry { password, ..entry }, hash })
}

/// Returns `None` for a text that no password could match.
fn stored_hash(text: &str, legacy: LegacyHash) -> Option<String> {
    if passwords::is_self_describing(text) {
        return Some(text.to_owned());
    }
    let bytes = emqx4::lenient::base64(text)?;
    let is_digest = bytes.len() >= 32 && bytes[4..].iter().all(u8::is_ascii_hexdigit);
    passwords::import_legacy_hash(legacy, &bytes)
        .filter(|hash| is_digest || legacy == LegacyHash::Plain || !passwords::is_legacy(hash))
}

fn store_of(node: &Node, EntryKey(_, _, kind, group): &EntryKey) -> UserStore {
    UserStore::of_group(&node.settings(), group, Kind::parse(kind).unwrap_or(Kind::Username))
}

/// `settings` are those of the manifest, which may name a new group.
pub async fn plan(
    node: &Arc<Node>,
    entries: Vec<UserEntry>,
    settings: &ClusterValues,
    plan: &mut Plan,
) -> Result<Writes> {
    let declared = check(entries, LegacyHash::from_settings(&node.settings()), plan);
    let mut groups = BTreeMap::from_iter(declared.iter().rev().map(|user| (user.key.3.clone(), user.index)));
    groups.retain(|group, _| !UserStore::is_known_group(node, group) && !settings.values().any(|it| it == group));
    for (group, index) in groups {
        plan.add_problem(SECTION, Some(index), "group", format!("no zone or source has the group {group}"));
    }
    progress::begin_step("comparing users", declared.len());
    let reader = node.clone();
    let compared = progress::map_in_parallel(declared, move |user| compare(&reader, user)).await?;
    let (mut written, mut disconnected, mut former_tenant) = (Vec::new(), Vec::new(), None);
    for (user, outcome) in compared {
        let Some(present) = plan.checked(SECTION, user.index, outcome) else { continue };
        let (known, fields) = present.unzip();
        let has = |name: &str| fields.iter().flatten().any(|field| field == name);
        if ["tenant", "is_superuser", "is_platform", "bound_clientid"].into_iter().any(has) {
            disconnected.push((user.kind, user.key.1.clone()));
        }
        if has("tenant") {
            former_tenant = known.as_ref().map(|known| known.tenant.clone());
        }
        let has_new_password = known.is_none() || has("password") || (has("scram") && user.entry.scram);
        if plan.compare(&user.key, fields) {
            written.push((user, known, has_new_password));
        }
    }
    if let Some(former) = former_tenant {
        plan.warn(moved_users::left_behind(node, former.as_deref()));
    }
    let exists = |key: &EntryKey| store_of(node, key).find(node, &key.1).is_some();
    let removed = plan.removals(SECTION, exists);
    // An interrupted run may have removed a user whose clients are still connected.
    let gone = plan.dropped(SECTION).filter(|key| plan.prunes && !exists(key));
    disconnected.extend(gone.chain(&removed).filter_map(|key| Some((Kind::parse(&key.2)?, key.1.clone()))));
    Ok(Writes { written, removed, disconnected })
}

/// Returns the present record of a user, and the fields that differ.
fn compare(node: &Node, user: &Declared) -> std::result::Result<Option<(User, Vec<String>)>, Mistake> {
    let (Declared { key: EntryKey(_, name, ..), entry, hash, .. }, store) = (user, store_of(node, &user.key));
    let known = store.find(node, name);
    let is_moved = known.as_ref().is_none_or(|known| known.tenant != entry.tenant);
    if is_moved && store.is_foreign_name(node, name, entry.tenant.as_deref()) {
        return Err(foreign_name());
    }
    let Some(known) = known else {
        let missing = || ("", "a new user needs password, password_env, password_file or password_hash".to_owned());
        return (entry.password.is_some() || hash.is_some()).then_some(None).ok_or_else(missing);
    };
    if is_moved && entry.password.is_none() && hash.is_none() {
        return Err(super::moved_without_secret("password"));
    }
    if entry.scram && known.scram.is_none() && entry.password.is_none() {
        return Err(("scram", "SCRAM needs the password again".to_owned()));
    }
    let has_other_password = match (&entry.password, hash) {
        (Some(password), _) => !store.has_password(node, name, &known, password),
        (_, hash) => hash.as_ref().is_some_and(|hash| *hash != known.hash),
    };
    let fields = differing([
        ("password", has_other_password),
        ("scram", store.scram_rounds.is_none() && entry.scram != known.scram.is_some()),
        ("tenant", entry.tenant != known.tenant),
        ("is_superuser", entry.is_superuser != known.is_superuser),
        ("is_platform", entry.is_platform != known.is_platform),
        ("bound_clientid", entry.bound_clientid != known.client_id),
    ]);
    Ok(Some((known, fields)))
}

/// Returns the record of a user, and the digest of its new password.
fn records_of(
    node: &Node,
    (user, known, has_new_password): &(Declared, Option<User>, bool),
) -> Option<Vec<RecordWrite>> {
    let (Declared { key: EntryKey(_, name, ..), entry, .. }, store) = (user, store_of(node, &user.key));
    let password = entry.password.as_deref().filter(|_| *has_new_password);
    let (hash, scram) = match password {
        Some(password) => {
            let is_strong = entry.password_is_random && password.len() >= RANDOM_PASSWORD_BYTES_MIN;
            let scram = match store.scram_rounds {
                Some(rounds) => Some(ScramKeys::with_rounds(password, rounds)?),
                None if entry.scram => Some(ScramKeys::from_password(password)?),
                None => None,
            };
            (passwords::hash_with(if is_strong { UserHash::Sha256 } else { store.hash }, password)?, scram)
        }
        None if *has_new_password => (user.hash.clone()?, None),
        None => {
            let User { hash, scram, .. } = known.clone()?;
            (hash, scram.filter(|_| entry.scram || store.scram_rounds.is_some()))
        }
    };
    let record = User {
        hash,
        scram,
        created_at: known.as_ref().map_or(Clock::epoch().0, |known| known.created_at),
        is_superuser: entry.is_superuser,
        client_id: entry.bound_clientid.clone(),
        tenant: entry.tenant.clone(),
        is_platform: entry.is_platform,
    };
    let digest = password.and_then(|password| store.digest(node, name, &record, password));
    let all = [(store.key(name), serde_json::to_vec(&record).ok()?)].into_iter().chain(digest);
    Some(all.map(|(key, value)| (key, Some(value))).collect())
}

impl Writes {
    pub async fn write(&mut self, node: &Arc<Node>) -> Result<()> {
        progress::begin_step("writing users", self.written.len());
        while !self.written.is_empty() {
            let (batch, reader) = (self.written.split_off(self.written.len().saturating_sub(BATCH)), node.clone());
            let mut writes = Vec::new();
            for ((user, ..), records) in progress::map_in_parallel(batch, move |it| records_of(&reader, it)).await? {
                let failed =
                    || Refusal::bad_parameter(format!("the password of {} cannot be hashed", user.key.title()));
                writes.extend(records.ok_or_else(failed)?);
            }
            let _turn = users::TURN.lock().await;
            records::write_many(node, writes).await?;
        }
        Ok(())
    }

    pub async fn remove(&self, node: &Arc<Node>) -> Result<()> {
        let _turn = users::TURN.lock().await;
        records::write_many(
            node,
            self.removed.iter().flat_map(|key| store_of(node, key).removal(node, &key.1)).collect(),
        )
        .await
    }
}

pub fn dump(node: &Node) -> Vec<UserEntry> {
    let (lists, mut all) = (node.access_control().lists(), Vec::new());
    for (group, kind) in lists.user_groups().flat_map(|group| [(group, Kind::Username), (group, Kind::ClientId)]) {
        all.extend(lists.users_in(group, kind).map(|(name, user)| {
            let User { scram, is_superuser, client_id, tenant, is_platform, .. } = user.decode();
            UserEntry {
                username: (kind == Kind::Username).then(|| name.to_owned()),
                clientid: (kind == Kind::ClientId).then(|| name.to_owned()),
                group: group.to_owned(),
                tenant,
                scram: scram.is_some(),
                is_superuser,
                is_platform,
                bound_clientid: client_id,
                ..UserEntry::default()
            }
        }));
    }
    drop(lists);
    all.sort_by(|a, b| (&a.group, &a.clientid, &a.username).cmp(&(&b.group, &b.clientid, &b.username)));
    all
}
